//! Requests that can be sent more than once, and their responses.

use super::error::Error;
use bytes::Bytes;
use doyen_api::rest::responses::{ErrorReason, ErrorResponse};
use reqwest::header::{CONTENT_TYPE, HeaderMap, WWW_AUTHENTICATE};
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use std::path::PathBuf;
use url::Url;

const ERROR_CODE: &str = "doyen-error";
/// They begin a 413 on spark-jobserver's routes, and mislead.
const AKKAS_WORDS: &str = "The request content was malformed:\n";
/// The routes that refusals recommend, with their commands.
const LISTINGS: [(&str, &str); 2] = [
    ("/data", "data"),
    ("/applications/files", "application-files"),
];
/// The remedy if something else than the REST API answers.
pub(super) const CHECK_URL: &str =
    "check that --url or DOYEN_URL names Doyen's REST API, by default http://HOST:8090";

/// A request to any of the servers.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: Method,
    segments: Vec<String>,
    query: Vec<(String, String)>,
    pub(crate) idempotency_key: Option<String>,
    /// Whether the user has chosen that key, so that another command may have used it.
    pub(crate) has_users_key: bool,
    pub(crate) body: Body,
}

/// What a request carries.
#[derive(Clone, Debug)]
pub(crate) enum Body {
    Empty,
    Text(Bytes),
    /// Streamed, and opened again for each attempt.
    File {
        path: PathBuf,
        content_type: &'static str,
    },
}

impl Request {
    pub(crate) fn new(method: Method, segments: &[&str]) -> Self {
        Self {
            method,
            segments: segments.iter().map(|&part| part.to_owned()).collect(),
            query: Vec::new(),
            idempotency_key: None,
            has_users_key: false,
            body: Body::Empty,
        }
    }

    pub(crate) fn get(segments: &[&str]) -> Self {
        Self::new(Method::GET, segments)
    }

    /// Adds a query parameter, unless it has no value.
    pub(crate) fn query(mut self, name: &str, value: Option<impl ToString>) -> Self {
        let pair = value.map(|value| (name.to_owned(), value.to_string()));
        self.query.extend(pair);
        self
    }

    /// Makes a POST safe to repeat, with the user's key or else a random one.
    pub(crate) fn idempotent(mut self, key: Option<&str>) -> Self {
        self.has_users_key = key.is_some();
        let key = key.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned);
        self.idempotency_key = Some(key);
        self
    }

    pub(crate) fn body(mut self, body: Body) -> Self {
        self.body = body;
        self
    }

    /// Its URL at this server, whose own path is a prefix.
    pub(crate) fn url(&self, server: &Url) -> Url {
        let mut url = server.clone();
        // The URL drops tabs and line breaks from segments unless they are escaped first.
        let escape = |part: &String| {
            percent_encoding::utf8_percent_encode(part, ESCAPED_IN_PATH).to_string()
        };
        let segments: Vec<String> = self.segments.iter().map(escape).collect();
        let prefix = server.path().trim_end_matches('/');
        url.set_path(&format!("{prefix}/{}", segments.join("/")));
        if !self.query.is_empty() {
            url.query_pairs_mut().extend_pairs(&self.query);
        }
        url
    }
}

const ESCAPED_IN_PATH: &percent_encoding::AsciiSet = &percent_encoding::NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// A complete response.
#[derive(Clone, Debug)]
pub(crate) struct Response {
    pub(crate) url: Url,
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// Whether an earlier attempt may have taken effect: its response was lost, or was `in progress`.
    pub(crate) is_repeat: bool,
}

impl Response {
    /// Itself if it is a success, else what the server said.
    pub(crate) fn success(self) -> Result<Self, Error> {
        if is_success(self.status, &self.headers) {
            Ok(self)
        } else {
            Err(self.error())
        }
    }

    /// What the server said in its refusal, and what to do about it.
    pub(crate) fn error(&self) -> Error {
        let status = self.status.as_u16();
        let mut message = self.message();
        let code = self.code();
        // An older server names these causes only in headers.
        let cause = match self.header("doyen-required-permission") {
            Some(name) => Some(format!(": it lacks the permission {name}")),
            None => (code == "token-expired").then(|| ": the token has expired".to_owned()),
        };
        message.extend(cause.filter(|_| self.header(ERROR_CODE).is_none()));
        let remedy = match (code, status) {
            ("token-expired", _) => "; get a new one",
            (_, 401) if message.starts_with("The supplied authentication is invalid") => {
                "; check the password or the token, which may have been revoked"
            }
            (_, 401) => "; log in with --token-file, or --user and --password-file",
            _ if self.is_misdirected() => &format!("; {CHECK_URL}"),
            (_, 404 | 405) if self.reason().is_none() => {
                &format!("; {CHECK_URL}, and that the server is not older than this command")
            }
            ("unknown-binary", _) => "; `doyen binaries` lists the uploaded binaries",
            ("unknown-context", _) => "; `doyen contexts` lists the running contexts",
            _ if message.ends_with("within context-init-timeout") => {
                "; on a busy host, raise spark.context-settings.context-init-timeout on the servers"
            }
            _ => "",
        };
        let text = format!("{message} (HTTP {status}){remedy}");
        match status {
            401 | 403 if code != "in-use" => Error::Denied(text),
            _ => Error::Failed(text),
        }
    }

    /// The header `Doyen-Error`. For a server that is older than that, what it would be.
    pub(crate) fn code(&self) -> &str {
        if let Some(code) = self.header(ERROR_CODE) {
            return code;
        }
        let mut challenges = self.headers.get_all(WWW_AUTHENTICATE).iter();
        if challenges.any(|value| value.to_str().is_ok_and(|it| it.contains("has expired"))) {
            return "token-expired";
        }
        let message = self.reason().unwrap_or_else(|| self.message());
        let beginnings = [
            ("in progress", "in-progress"),
            ("Ask timed out", "wait-timeout"),
            ("Request timed out", "request-timeout"),
            ("Binary is in use", "in-use"),
        ];
        let found = beginnings
            .iter()
            .find(|(text, _)| message.starts_with(text));
        found.map_or("other", |&(_, code)| code)
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.body).map_err(|error| {
            let url = &self.url;
            Error::Failed(format!(
                "{url} does not answer as a doyen server: {error}; {CHECK_URL}"
            ))
        })
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The reason in an error response, whichever shape it has. It is never the source of a page.
    pub(crate) fn message(&self) -> String {
        let server = self.url.origin().ascii_serialization();
        if let Some(target) = self
            .header("location")
            .filter(|_| self.status.is_redirection())
        {
            let target = target.split('?').next().unwrap_or_default();
            return format!("{server} answers with a redirect to {target}");
        }
        if is_page(&self.headers) {
            let title = self.status.canonical_reason().unwrap_or_default();
            return match self.is_misdirected() {
                true => format!("{server} answers with a web page"),
                false => format!("{server} answers: {title}"),
            };
        }
        self.reason().map(in_plain_words).unwrap_or_else(|| {
            let mut text = doyen_support::text::cut(&String::from_utf8_lossy(&self.body), 1_000);
            if self.status == StatusCode::PAYLOAD_TOO_LARGE {
                text = text.replacen(AKKAS_WORDS, "", 1);
            }
            match text.split_whitespace().collect::<Vec<_>>().as_slice() {
                [] => self.status.to_string(),
                words => words.join(" "),
            }
        })
    }

    /// The reason, if the body is an error of the REST API.
    fn reason(&self) -> Option<String> {
        let body: ErrorResponse = serde_json::from_slice(&self.body).ok()?;
        let reason = match body.result {
            ErrorReason::Message(message) => message,
            ErrorReason::Exception(exception) => exception.message,
        };
        Some(match body.status.as_str() {
            "ERROR" | "" => reason,
            label => format!("{label}: {reason}"),
        })
    }

    /// The REST API sends no redirects and no pages, but a proxy before it has pages for its limits.
    fn is_misdirected(&self) -> bool {
        let is_limit = matches!(self.status.as_u16(), 408 | 413 | 414 | 429 | 431);
        self.status.is_redirection() || (is_page(&self.headers) && !is_limit)
    }
}

/// Whether the REST API has done what was asked. Many web sites have a page for any request.
pub(crate) fn is_success(status: StatusCode, headers: &HeaderMap) -> bool {
    status.is_success() && !is_page(headers)
}

/// Without Akka's words for the end of a wait, and without advice for callers of the REST API.
fn in_plain_words(reason: String) -> String {
    for (route, command) in LISTINGS {
        if let Some(cause) = reason.strip_suffix(&format!("GET {route} lists yours")) {
            return format!("{cause}`doyen {command}` lists yours");
        }
    }
    let rest = match reason.split_once(": ") {
        Some(("in progress", _)) => reason.as_str(),
        Some((start, rest)) if start.starts_with("Ask timed out") => rest,
        _ => return reason,
    };
    let (state, advice) = rest.split_once("; ask GET ").unwrap_or((rest, ""));
    format!("{state}{}", advice.trim_start_matches(|c| c != '.'))
}

fn is_page(headers: &HeaderMap) -> bool {
    headers
        .get(CONTENT_TYPE)
        .is_some_and(|it| it.as_bytes().starts_with(b"text/html"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_is_reported_plainly() {
        let body = r#"{"result": "Ask timed out: job j is still running; ask GET /jobs/j. Why"}"#;
        let response = Response {
            url: Url::parse("http://host").unwrap(),
            status: StatusCode::INTERNAL_SERVER_ERROR,
            headers: HeaderMap::new(),
            body: body.into(),
            is_repeat: false,
        };
        assert_eq!(response.message(), "job j is still running. Why");
        assert_eq!(response.code(), "wait-timeout");
    }

    #[test]
    fn only_a_caller_without_credentials_is_told_to_log_in() {
        for (body, remedy) in [
            ("The resource requires authentication", "; log in with"),
            ("The supplied authentication is invalid", "been revoked"),
        ] {
            let response = Response {
                url: Url::parse("http://host").unwrap(),
                status: StatusCode::UNAUTHORIZED,
                headers: HeaderMap::new(),
                body: body.into(),
                is_repeat: false,
            };
            assert!(matches!(response.error(), Error::Denied(text) if text.contains(remedy)));
        }
    }

    #[test]
    fn advice_names_command_not_route() {
        let advice = in_plain_words("no such file: GET /data lists yours".to_owned());
        assert_eq!(advice, "no such file: `doyen data` lists yours");
    }

    #[test]
    fn names_stay_one_path_segment() {
        let request = Request::get(&["contexts", "a/../b?\n%2e ü"]).query("k&", Some("v=+"));
        let url = request.url(&Url::parse("https://host/spark/").unwrap());
        assert_eq!(
            url.as_str(),
            "https://host/spark/contexts/a%2F..%2Fb%3F%0A%252e%20%C3%BC?k%26=v%3D%2B"
        );
    }
}
