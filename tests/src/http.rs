//! An HTTP client of one server, with connections that are kept.

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::HeaderMap;
use hyper::{Method, Request};
use hyper_util::client::legacy::{Client as Pool, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// Longer than a server holds a request (`request-timeout`, 40 s): it always answers first.
pub(crate) const DEADLINE: Duration = Duration::from_secs(45);

/// A client of one server.
#[derive(Clone, Debug)]
pub struct Client {
    pool: Pool<HttpConnector, Full<Bytes>>,
    server: SocketAddr,
    /// Replaces the pool if the server speaks TLS.
    tls: Option<reqwest::Client>,
    authorization: Option<String>,
}

/// A call: what goes to the server.
#[derive(Clone, Debug)]
pub struct Call {
    /// The method.
    pub method: Method,
    /// Path and query, percent-encoded.
    pub path: String,
    /// Further headers.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub body: Bytes,
}

impl Call {
    /// A call without a body.
    #[must_use]
    pub fn new(method: Method, path: impl Into<String>) -> Self {
        Self {
            method,
            path: path.into(),
            headers: Vec::new(),
            body: Bytes::new(),
        }
    }

    /// GET.
    #[must_use]
    pub fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path)
    }

    /// DELETE.
    #[must_use]
    pub fn delete(path: impl Into<String>) -> Self {
        Self::new(Method::DELETE, path)
    }

    /// POST with a body.
    #[must_use]
    pub fn post(path: impl Into<String>, body: impl Into<Bytes>) -> Self {
        let mut call = Self::new(Method::POST, path);
        call.body = body.into();
        call
    }

    /// With a further header.
    #[must_use]
    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }
}

/// An answer.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl Reply {
    /// The body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON; null when it is none.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or(Value::Null)
    }

    /// The member `result` of the body, as text.
    #[must_use]
    pub fn result(&self) -> String {
        match &self.json()["result"] {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    }

    /// The header `Doyen-Error`, or `other`.
    #[must_use]
    pub fn code(&self) -> &str {
        let code = self.headers.get("doyen-error");
        code.and_then(|code| code.to_str().ok()).unwrap_or("other")
    }

    /// Status and the beginning of the body, for messages.
    #[must_use]
    pub fn brief(&self) -> String {
        let text: String = self.text().chars().take(300).collect();
        format!("{} {text}", self.status)
    }

    /// Itself, if its status is one of these.
    ///
    /// # Errors
    /// Another status; the error shows the answer.
    pub fn expect(self, statuses: &[u16]) -> Result<Self> {
        ensure!(
            statuses.contains(&self.status),
            "expected status {statuses:?}, got {}",
            self.brief()
        );
        Ok(self)
    }
}

async fn over_tls(client: &reqwest::Client, request: Request<Bytes>) -> reqwest::Result<Reply> {
    let response = client.execute(request.try_into()?).await?;
    Ok(Reply {
        status: response.status().as_u16(),
        headers: response.headers().clone(),
        body: response.bytes().await?,
    })
}

impl Client {
    /// A client of this address. A call is sent once and never repeated behind the caller's back, so
    /// that each failure is seen.
    #[must_use]
    pub fn new(server: SocketAddr) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let pool = Pool::builder(TokioExecutor::new())
            .retry_canceled_requests(false)
            // Below a server's idle timeout (60 s), so that no request races with the server's
            // close.
            .pool_idle_timeout(Duration::from_secs(20))
            .pool_timer(hyper_util::rt::TokioTimer::new())
            .build(connector);
        Self {
            pool,
            server,
            tls: None,
            authorization: None,
        }
    }

    /// The same client over TLS, trusting the authority in this file.
    ///
    /// # Errors
    /// The file holds no certificate.
    pub fn trusting(mut self, ca_file: &Path) -> Result<Self> {
        let roots = reqwest::Certificate::from_pem_bundle(&std::fs::read(ca_file)?);
        let client =
            roots.and_then(|roots| reqwest::Client::builder().tls_certs_only(roots).build());
        self.tls = Some(client?);
        Ok(self)
    }

    /// The same client with this `Authorization` header on every call.
    #[must_use]
    pub fn authorized(mut self, authorization: &str) -> Self {
        self.authorization = Some(authorization.to_owned());
        self
    }

    /// The address with this path.
    #[must_use]
    pub fn url(&self, path: &str) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}{path}", self.server)
    }

    /// Makes a call.
    ///
    /// # Errors
    /// The connection fails, breaks, or gives no answer within 45 s.
    pub async fn call(&self, call: Call) -> Result<Reply> {
        self.call_within(call, DEADLINE).await
    }

    /// The same with another timeout than 45 s.
    ///
    /// # Errors
    /// The connection fails, breaks, or gives no answer by then ([`tokio::time::error::Elapsed`]).
    pub async fn call_within(&self, call: Call, limit: Duration) -> Result<Reply> {
        let what = format!("{} {}", call.method, self.url(&call.path));
        let mut request = Request::builder()
            .method(call.method)
            .uri(self.url(&call.path));
        let login = self
            .authorization
            .clone()
            .map(|value| ("authorization", value));
        for (name, value) in call.headers.into_iter().chain(login) {
            request = request.header(name, value.as_bytes());
        }
        let request = request.body(call.body).with_context(|| what.clone())?;
        let exchange = async {
            if let Some(client) = &self.tls {
                let reply = over_tls(client, request).await;
                return reply.map_err(|error| anyhow!("{what}: {error:?}"));
            }
            let response = self
                .pool
                .request(request.map(Full::new))
                .await
                .with_context(|| what.clone())?;
            let (parts, body) = response.into_parts();
            let body = body
                .collect()
                .await
                .with_context(|| format!("{what}: body"))?;
            Ok(Reply {
                status: parts.status.as_u16(),
                headers: parts.headers,
                body: body.to_bytes(),
            })
        };
        let reply = tokio::time::timeout(limit, exchange).await;
        reply.with_context(|| format!("{what}: no answer within {limit:?}"))?
    }
}
