//! A client of one namespace of the API server, with the credentials of Spark's own settings.

use crate::managers::manager::Target;
use anyhow::{Context, anyhow, bail};
use doyen_support::errors::{has_cause, root_cause};
use doyen_support::named_file;
use doyen_support::net::client::{self, Trust};
use doyen_support::net::request::{self, RequestFailure};
use doyen_support::net::tls::pem;
use reqwest::{Client, Method, StatusCode};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use url::Url;

/// The prefix of Spark's settings for the credentials of a submission.
pub(super) const SUBMISSION: &str = "spark.kubernetes.authenticate.submission.";
/// The same for a driver in client mode.
const CLIENT_MODE: &str = "spark.kubernetes.authenticate.";
/// Where a pod finds the credentials of its service account.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// No `Debug`: it may hold a token.
pub(super) struct ApiClient {
    url: String,
    namespace: String,
    credentials: Credentials,
    client: Client,
}

/// A request that failed.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct ApiError {
    /// `None` without an answer.
    pub(super) status: Option<StatusCode>,
    pub(super) message: String,
}

/// The settings below a prefix, without it; and that prefix.
struct Credentials(BTreeMap<String, String>, &'static str);

impl ApiClient {
    pub(super) fn new(target: &Target, namespace: &str) -> anyhow::Result<Self> {
        let url = server_url(&target.master)?;
        let is_tls = url.starts_with("https:");
        let prefix = if target.is_in_client_mode() {
            CLIENT_MODE
        } else {
            SUBMISSION
        };
        let account = Path::new(SERVICE_ACCOUNT);
        let credentials = Credentials::of(&target.properties, prefix, is_tls, account)?;
        let trust = match credentials.file("caCertFile").map(pem::authorities) {
            Some(read) => Trust::Only(read.map_err(|why| anyhow!("{prefix}caCertFile: {why:#}"))?),
            None if is_tls => Trust::SystemAnd(Vec::new()),
            None => Trust::Nobody,
        };
        let mut client = client::builder_for_users(trust)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT);
        if let Some(key) = credentials.file("clientKeyFile") {
            let identity = pem::identity(key, credentials.file("clientCertFile"));
            let at_keys = |why| anyhow!("{prefix}clientKeyFile and clientCertFile: {why:#}");
            client = client.identity(identity.map_err(at_keys)?);
        }
        let api = Self {
            client: client
                .build()
                .map_err(|error| anyhow!(root_cause(&error)))?,
            namespace: namespace.to_owned(),
            credentials,
            url,
        };
        api.token()?;
        Ok(api)
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// A file is read each time, because Kubernetes rotates the tokens of service accounts.
    pub(super) fn token(&self) -> anyhow::Result<Option<String>> {
        let token = match self.credentials.0.get("oauthToken") {
            Some(token) => Some(token.clone()),
            None => self.credentials.read("oauthTokenFile")?,
        };
        Ok(token.map(|token| token.trim().to_owned()))
    }

    /// The settings that make `spark-submit` use the same certificates.
    pub(super) fn certificate_settings(&self) -> impl Iterator<Item = (String, String)> {
        let settings = self.credentials.0.iter();
        settings
            .filter(|(name, _)| !name.starts_with("oauthToken"))
            .map(|(name, value)| (format!("{SUBMISSION}{name}"), value.clone()))
    }

    /// `path` is relative to the namespace, as `pods/<name>`.
    pub(super) async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, ApiError> {
        let prefix = self.credentials.1;
        let failed = |status, reason: String| ApiError {
            status,
            message: format!("the Kubernetes API server at {} {reason}", self.url),
        };
        let unanswered = |error: RequestFailure| {
            let is_untrusted = has_cause(&error, |cause: &rustls::Error| {
                matches!(cause, rustls::Error::InvalidCertificate(_))
            });
            let hint = if is_untrusted {
                format!(" (check {prefix}caCertFile)")
            } else {
                String::new()
            };
            failed(None, format!("did not answer: {error}{hint}"))
        };
        let url = format!("{}/api/v1/namespaces/{}/{path}", self.url, self.namespace);
        let mut request = self.client.request(method, url);
        let token = self.token();
        if let Some(token) = token.map_err(|e| failed(None, format!("was not asked: {e:#}")))? {
            request = request.bearer_auth(token);
        }
        if let Some(body) = body {
            request = request.json(&body);
        }
        let response = request::send_for_user(request).await.map_err(unanswered)?;
        let status = response.status();
        let body = response
            .bytes()
            .await
            .map_err(|error| unanswered(error.into()))?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let reason = match body["message"].as_str() {
            _ if status.is_success() => return Ok(body),
            _ if status == StatusCode::UNAUTHORIZED => format!(": check {prefix}*"),
            Some(message) => format!(": {message}"),
            None => String::new(),
        };
        Err(failed(Some(status), format!("answered {status}{reason}")))
    }
}

impl Credentials {
    /// Without a login in the settings, a server in a pod uses its service account.
    fn of(
        properties: &BTreeMap<String, String>,
        prefix: &'static str,
        is_tls: bool,
        service_account: &Path,
    ) -> anyhow::Result<Self> {
        let setting = |(key, value): (&String, &String)| {
            Some((key.strip_prefix(prefix)?.to_owned(), value.clone()))
        };
        let settings: BTreeMap<_, _> = properties.iter().filter_map(setting).collect();
        let logins = ["oauthToken", "oauthTokenFile", "clientKeyFile"];
        if !is_tls || logins.iter().any(|name| settings.contains_key(*name)) {
            return Ok(Self(settings, prefix));
        }
        if !service_account.join("token").is_file() {
            bail!(
                "there are no credentials for Kubernetes: set {prefix}oauthTokenFile, or \
                 clientKeyFile and clientCertFile (Doyen does not read a kubeconfig)"
            );
        }
        // Only the cluster's own authority is trusted, so its token goes to no other server.
        let files = [("oauthTokenFile", "token"), ("caCertFile", "ca.crt")];
        Ok(Self(
            BTreeMap::from(files.map(|(name, file)| {
                let path = service_account.join(file);
                (name.to_owned(), path.to_string_lossy().into_owned())
            })),
            prefix,
        ))
    }

    fn file(&self, name: &str) -> Option<&Path> {
        self.0.get(name).map(Path::new)
    }

    /// The text of the file that a setting names.
    fn read(&self, name: &str) -> anyhow::Result<Option<String>> {
        let Some(path) = self.0.get(name) else {
            return Ok(None);
        };
        let text = named_file::read_text(Path::new(path))
            .map_err(|error| anyhow!("cannot read {path} ({}{name}): {error}", self.1))?;
        Ok(Some(text))
    }
}

/// As in Spark, an address without a scheme means HTTPS.
fn server_url(master: &str) -> anyhow::Result<String> {
    let address = master.strip_prefix("k8s://").unwrap_or(master);
    let url = if address.contains("://") {
        Url::parse(address)
    } else {
        Url::parse(&format!("https://{address}"))
    };
    let url = url
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"));
    url.map(|url| url.as_str().trim_end_matches('/').to_owned())
        .with_context(|| format!("spark.master is `{master}`: expected k8s://https://HOST:PORT"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn master_names_api_server() {
        for (master, url) in [
            ("k8s://a:6443", Some("https://a:6443")),
            ("k8s://http://a:8001/", Some("http://a:8001")),
            ("k8s://https://a/clusters/b", Some("https://a/clusters/b")),
            ("k8s://", None),
            ("k8s://ftp://a", None),
        ] {
            assert_eq!(server_url(master).ok().as_deref(), url, "{master}");
        }
    }

    #[test]
    fn token_stays_in_own_cluster() {
        let account = tempfile::tempdir().unwrap();
        let properties = [(format!("{SUBMISSION}caCertFile"), "/other".to_owned())].into();
        let of =
            |is_tls| Credentials::of(&properties, SUBMISSION, is_tls, account.path()).map(|c| c.0);
        assert!(of(true).unwrap_err().to_string().contains("no credentials"));
        std::fs::write(account.path().join("token"), "t").unwrap();
        assert!(of(true).unwrap()["caCertFile"].ends_with("/ca.crt"));
        assert!(!of(false).unwrap().contains_key("oauthTokenFile"));
    }
}
