//! Requests that can be sent more than once, and their responses.

use super::error::Error;
use bytes::Bytes;
use reqwest::header::{HeaderMap, WWW_AUTHENTICATE};
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::path::PathBuf;
use url::Url;

const ERROR_CODE: &str = "doyen-error";

/// A request to any of the servers.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: Method,
    segments: Vec<String>,
    query: Vec<(String, String)>,
    pub(crate) idempotency_key: Option<String>,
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
    /// Whether an earlier attempt may have taken effect although its response was lost.
    pub(crate) is_repeat: bool,
}

impl Response {
    /// Itself if it is a success, else what the server said.
    pub(crate) fn success(self) -> Result<Self, Error> {
        if self.status.is_success() {
            Ok(self)
        } else {
            Err(self.error())
        }
    }

    /// What the server said in its refusal, and what to do about it.
    pub(crate) fn error(&self) -> Error {
        let (status, mut message) = (self.status.as_u16(), self.message());
        let code = self.code();
        // An older server names these causes only in headers.
        let cause = match self.header("doyen-required-permission") {
            Some(name) => Some(format!(": it lacks the permission {name}")),
            None => (code == "token-expired").then(|| ": the token has expired".to_owned()),
        };
        message.extend(cause.filter(|_| self.header(ERROR_CODE).is_none()));
        let remedy = match (code, status) {
            ("token-expired", _) => "; get a new one",
            (_, 401) => "; log in with --token-file, or --user and --password-file",
            (_, 405) => "; the server is probably older than this command",
            ("unknown-binary", _) => "; `doyen binaries` lists the uploaded binaries",
            ("unknown-context", _) => "; `doyen contexts` lists the running contexts",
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
        let message = self.message();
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
            Error::Failed(format!("{url} does not answer as a doyen server: {error}"))
        })
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The reason in an error response, whichever shape it has.
    pub(crate) fn message(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let result = &body["result"];
        let reason = result.as_str().or(result["message"].as_str());
        match (body["status"].as_str(), reason) {
            (Some("ERROR") | None, Some(reason)) => reason.to_owned(),
            (Some(label), Some(reason)) => format!("{label}: {reason}"),
            (_, None) => match String::from_utf8_lossy(&self.body).trim() {
                "" => self.status.to_string(),
                text => doyen_support::text::cut(text, 1_000),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_one_segment_below_the_prefix_of_the_server() {
        let request = Request::get(&["contexts", "a/../b?\n%2e ü"]).query("k&", Some("v=+"));
        let url = request.url(&Url::parse("https://host/spark/").unwrap());
        assert_eq!(
            url.as_str(),
            "https://host/spark/contexts/a%2F..%2Fb%3F%0A%252e%20%C3%BC?k%26=v%3D%2B"
        );
    }
}
