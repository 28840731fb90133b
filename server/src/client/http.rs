//! The HTTP client that all commands share.

use super::connection::{ConnectionArgs, is_exposed};
use super::error::Error;
use super::failover::{Failure, Retries, Verdict, verdict};
use super::message::{Body, Request, Response};
use super::progress::Progress;
use super::starts::AwaitedStart;
use doyen_support::net::dial::SITE_NAMES;
use doyen_support::net::request::{self, RequestFailure};
use futures_util::{FutureExt, StreamExt};
use reqwest::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use std::cell::Cell;
use std::fmt::Display;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_util::io::ReaderStream;
use url::Url;

/// While a response is awaited, `/livez` is asked this often and must answer within the timeout.
/// That tells a slow request from a frozen or vanished server, whatever the request.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// A server answers every request within its `request-timeout`, 40 s by default.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// From one request to the next. In a pause, an older server would forget a start that fails.
const IN_PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// Far above the largest result of a job.
const RESPONSE_BYTES_MAX: usize = 1 << 30;
const UPLOAD_CHUNK_BYTES: usize = 256 * 1024;
/// A server refuses a file by the head of its request, so a large one is held back for a moment. That is
/// `Expect: 100-continue` without its answer, which reqwest does not show.
const HELD_BACK_BYTES_MIN: u64 = 16 << 20;
const HELD_BACK_FOR: Duration = Duration::from_millis(250);

/// Sends requests to the first of several servers that takes them.
pub(crate) struct Client {
    http: reqwest::Client,
    servers: Vec<Url>,
    current: Cell<usize>,
    /// Whether the request waits for a retry, and no server can have carried it out.
    pub(crate) is_without_effect: Cell<bool>,
    authorization: Option<HeaderValue>,
    pub(crate) retry_for: Duration,
    pub(crate) progress: Progress,
}

impl Client {
    /// `retry_for` applies unless the user has chosen a time.
    pub(crate) fn new(args: &ConnectionArgs, retry_for: Duration) -> Result<Self, Error> {
        let servers = args.servers()?;
        let authorization = args.authorization()?;
        let progress = Progress::default();
        if authorization.is_some()
            && let Some(server) = servers.iter().find(|server| is_exposed(server))
        {
            progress.note(&format!(
                "warning: the login is sent unencrypted to {server}; use https://"
            ));
        }
        Ok(Self {
            http: args.http_client(&servers)?,
            servers,
            current: Cell::new(0),
            is_without_effect: Cell::new(false),
            authorization,
            retry_for: args.retry_for.unwrap_or(retry_for),
            progress,
        })
    }

    /// A client of one server that does not retry, and takes no login from the environment.
    pub(crate) fn anonymous(server: &str) -> Result<Self, Error> {
        let servers = vec![Url::parse(server).map_err(|error| Error::Usage(error.to_string()))?];
        Ok(Self {
            http: ConnectionArgs::default().http_client(&servers)?,
            servers,
            current: Cell::new(0),
            is_without_effect: Cell::new(false),
            authorization: None,
            retry_for: Duration::ZERO,
            progress: Progress::default(),
        })
    }

    /// A client for a request that runs beside this one's, and fails over by itself.
    pub(crate) fn sibling(&self) -> Self {
        Self {
            http: self.http.clone(),
            servers: self.servers.clone(),
            current: self.current.clone(),
            is_without_effect: Cell::new(false),
            authorization: self.authorization.clone(),
            retry_for: self.retry_for,
            progress: Progress::default(),
        }
    }

    /// Sends a request until a server gives a final response, which may be a refusal.
    pub(crate) async fn send(&self, request: &Request) -> Result<Response, Error> {
        let mut retries = Retries::new(self);
        let mut stale = None;
        let mut start = AwaitedStart::default();
        let mut was_in_progress = false;
        loop {
            let sent = tokio::time::Instant::now();
            self.is_without_effect.set(false);
            let attempt = match self.open(request).await? {
                Ok(opened) => self.read(opened).await?,
                Err(failure) => Err(failure),
            };
            let failure = match attempt {
                Err(failure) => failure,
                Ok(response) => match verdict(&response, request.idempotency_key.is_some()) {
                    Verdict::Retry(failure) => failure,
                    Verdict::InProgress => {
                        start.check(&response.message())?;
                        self.progress.note(&start.note(&response.message()));
                        retries.reset();
                        was_in_progress = true;
                        tokio::time::sleep_until(sent + IN_PROGRESS_INTERVAL).await;
                        continue;
                    }
                    Verdict::Final if response.header("doyen-stale").is_some() => {
                        stale = Some(response);
                        Failure::new("a stale response".to_owned())
                    }
                    Verdict::Final => {
                        return Ok(Response {
                            is_repeat: was_in_progress || retries.may_have_effect(),
                            ..response
                        });
                    }
                },
            };
            if retries.is_last_of_round()
                && let Some(stale) = stale.take()
            {
                let note = "warning: no server reaches the store, so this may be out of date";
                self.progress.note(note);
                return Ok(stale);
            }
            let had_effect = was_in_progress || retries.may_have_effect();
            self.is_without_effect
                .set(!had_effect && failure.is_without_effect());
            retries.after(failure).await?;
        }
    }

    /// Like [`Self::send`], but a refusal is an error.
    pub(crate) async fn call(&self, request: &Request) -> Result<Response, Error> {
        match (self.send(request).await?.success(), &request.body) {
            (Err(Error::Failed(why)), Body::File { path, .. }) => Err(Error::Failed(format!(
                "cannot upload {}: {why}",
                path.display()
            ))),
            (outcome, _) => outcome,
        }
    }

    /// One attempt at the current server, up to the head of the response.
    pub(crate) async fn open(
        &self,
        request: &Request,
    ) -> Result<Result<reqwest::Response, Failure>, Error> {
        let url = request.url(self.server());
        // The look-up must not count as the server's silence.
        request::await_lookup(&SITE_NAMES, &url).await;
        let mut builder = self.http.request(request.method.clone(), url);
        if let Some(login) = &self.authorization {
            builder = builder.header(AUTHORIZATION, login.clone());
        }
        if let Some(key) = &request.idempotency_key {
            builder = builder
                .header("idempotency-key", key.as_bytes())
                .header("prefer", "progress");
        }
        let builder = match &request.body {
            Body::Empty => builder,
            Body::Text(text) => builder
                .header(CONTENT_TYPE, "text/plain; charset=utf-8")
                .body(text.clone()),
            Body::File { path, content_type } => {
                let builder = builder.header(CONTENT_TYPE, *content_type);
                return self.upload(builder, path).await;
            }
        };
        let sent = tokio::time::timeout(RESPONSE_TIMEOUT, self.watched(request::send(builder)));
        Ok(sent.await.unwrap_or_else(|_| Err(self.silence())))
    }

    /// The same with a file as the body. It may take any time.
    async fn upload(
        &self,
        builder: reqwest::RequestBuilder,
        path: &Path,
    ) -> Result<Result<reqwest::Response, Failure>, Error> {
        let unreadable =
            |why: &dyn Display| Error::Usage(format!("cannot read {}: {why}", path.display()));
        let file = tokio::fs::File::open(path).await;
        let file = file.map_err(|error| unreadable(&error))?;
        let found = file.metadata().await;
        let length = found.map_err(|error| unreadable(&error))?.len();
        let chunks =
            ReaderStream::with_capacity(self.progress.count(file, length), UPLOAD_CHUNK_BYTES);
        // To the transport, an error of the file is one of the connection, and worth a retry.
        let read_error = Arc::new(OnceLock::new());
        let noted = Arc::clone(&read_error);
        let chunks = chunks.inspect(move |chunk| {
            if let Err(error) = chunk {
                noted.get_or_init(|| error.to_string());
            }
        });
        let chunks = async move {
            if length >= HELD_BACK_BYTES_MIN {
                tokio::time::sleep(HELD_BACK_FOR).await;
            }
            chunks
        };
        let builder = builder
            .header(CONTENT_LENGTH, length)
            .body(reqwest::Body::wrap_stream(chunks.flatten_stream()));
        let sent = self.watched(request::send(builder)).await;
        read_error
            .get()
            .map_or(Ok(sent), |why| Err(unreadable(why)))
    }

    /// The rest of a response.
    pub(crate) async fn read(
        &self,
        mut response: reqwest::Response,
    ) -> Result<Result<Response, Failure>, Error> {
        let mut body = Vec::new();
        loop {
            match self.watched(response.chunk()).await {
                Ok(Some(chunk)) if body.len() + chunk.len() > RESPONSE_BYTES_MAX => {
                    let url = response.url();
                    return Err(Error::Failed(format!("{url} answers with over 1 GiB")));
                }
                Ok(Some(chunk)) => body.extend_from_slice(&chunk),
                Ok(None) => break,
                Err(failure) => return Ok(Err(failure)),
            }
        }
        Ok(Ok(Response {
            url: response.url().clone(),
            status: response.status(),
            headers: response.headers().clone(),
            body: body.into(),
            is_repeat: false,
        }))
    }

    /// Waits for a step of an exchange as long as the current server is alive.
    pub(crate) async fn watched<T, E: Into<RequestFailure>>(
        &self,
        step: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            done = step => done.map_err(|error| Failure::of_transport(self.server(), &error.into())),
            () = self.until_silent() => Err(self.silence()),
        }
    }

    async fn until_silent(&self) {
        let url = Request::get(&["livez"]).url(self.server());
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let probe = self.http.get(url.clone()).timeout(PROBE_TIMEOUT);
            // An upload that fills a slow line may starve the probe.
            let counted = self.progress.counted();
            if probe.send().await.is_err() && self.progress.counted() == counted {
                return;
            }
        }
    }

    fn silence(&self) -> Failure {
        let server = self.server().as_str().trim_end_matches('/');
        Failure::new(format!("{server} does not respond"))
    }

    pub(crate) fn use_next_server(&self) {
        let next = (self.current.get() + 1) % self.servers.len();
        self.current.set(next);
    }

    /// The server that gets the next request.
    pub(crate) fn server(&self) -> &Url {
        &self.servers[self.current.get()]
    }

    pub(crate) fn servers(&self) -> &[Url] {
        &self.servers
    }
}
