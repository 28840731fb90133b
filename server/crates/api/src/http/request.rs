//! A request as the handlers see it: path and query decoded once, parameters typed.

use super::reply::{self, Failure};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use doyen_auth::caller::Caller;
use doyen_core::input::RequestKey;
use doyen_service::idempotency;
use doyen_service::selection::{Criteria, status_named};
use percent_encoding::percent_decode_str;
use std::str::FromStr;
use std::time::Duration;

/// A request without its body.
#[derive(Clone)]
pub(crate) struct ApiRequest {
    /// The method, after `_method`.
    pub(crate) method: Method,
    /// As it came, for digests and the `Location` header.
    pub(crate) uri: Uri,
    /// The parts of the path, each percent-decoded once; without a last empty one.
    pub(crate) segments: Vec<String>,
    /// The query's parameters, in order.
    pub(crate) query: Params,
    /// The headers.
    pub(crate) headers: HeaderMap,
    /// Who sent it.
    pub(crate) caller: Caller,
}

impl ApiRequest {
    /// A segment of the path.
    pub(crate) fn segment(&self, index: usize) -> &str {
        self.segments.get(index).map_or("", String::as_str)
    }

    /// The header `Idempotency-Key`. A repeat must have the same method, path, query and body.
    pub(crate) fn key(&self, route: &str, body: &[u8]) -> Result<Option<RequestKey>, Failure> {
        let Some(key) = self.headers.get("idempotency-key") else {
            return Ok(None);
        };
        let path = self.uri.path();
        let query = self.uri.query().unwrap_or("");
        let request = [
            self.method.as_str().as_bytes(),
            path.as_bytes(),
            query.as_bytes(),
            body,
        ];
        Ok(Some(idempotency::key(
            &self.caller,
            route,
            key.as_bytes(),
            &request,
        )?))
    }
}

/// Query parameters in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Params(Vec<(String, String)>);

impl Params {
    /// Reads a query string; `+` is a space.
    pub fn parse(query: &str) -> Self {
        let pairs = url::form_urlencoded::parse(query.as_bytes());
        Self(pairs.into_owned().collect())
    }

    /// The first value of this name.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.iter()
            .find_map(|(key, value)| (key == name).then_some(value))
    }

    /// All parameters, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Refuses any other parameter, so that a misspelt one is not ignored.
    pub(crate) fn allow_only(&self, known: &[&str]) -> Result<(), Failure> {
        let is_known = |name: &str| name == "_method" || known.contains(&name);
        let Some((name, _)) = self.iter().find(|(name, _)| !is_known(name)) else {
            return Ok(());
        };
        let reason = format!("it is unknown; expected one of {}", known.join(", "));
        Err(reply::bad_parameter(name, &reason).into())
    }

    /// The filters `status`, `context` and `user`.
    pub(crate) fn criteria(&self) -> Criteria {
        let statuses = |list: &str| list.split(',').map(status_named).collect();
        Criteria {
            statuses: self.get("status").map(statuses),
            context: self.get("context").map(str::to_owned),
            user: self.get("user").map(str::to_owned),
        }
    }

    /// A parameter of any type; `what` describes that in the error.
    pub(crate) fn parsed<T: FromStr>(&self, name: &str, what: &str) -> Result<Option<T>, Failure> {
        let refuse = |text| reply::bad_parameter(name, &format!("'{text}' is not {what}")).into();
        let parse = |text| T::from_str(text).map_err(|_| refuse(text));
        self.get(name).map(parse).transpose()
    }

    /// A boolean parameter.
    pub fn boolean(&self, name: &str) -> Result<Option<bool>, Failure> {
        let Some(text) = self.get(name) else {
            return Ok(None);
        };
        match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok(Some(true)),
            "false" | "no" | "off" | "0" => Ok(Some(false)),
            _ => {
                let reason = format!("'{text}' is not a valid Boolean value");
                Err(reply::bad_parameter(name, &reason).into())
            }
        }
    }

    /// A parameter that is a 32-bit number.
    pub fn integer(&self, name: &str) -> Result<Option<i32>, Failure> {
        self.parsed(name, "a valid 32-bit signed integer value")
    }

    /// A parameter in seconds; a negative one counts as zero.
    pub fn seconds(&self, name: &str) -> Result<Option<Duration>, Failure> {
        let seconds = self.integer(name)?;
        Ok(seconds.map(|s| Duration::from_secs(u64::try_from(s).unwrap_or(0))))
    }
}

/// Refuses percent escapes that are not UTF-8, which decoding would replace in silence.
pub fn check_escapes(uri: &Uri) -> Result<(), Failure> {
    let query = uri.query().unwrap_or_default();
    let is_bad = |part: &str| percent_decode_str(part).decode_utf8().is_err();
    if is_bad(uri.path()) {
        let text = "The path has percent escapes that are not UTF-8 (Latin-1?).";
        return Err(reply::text(StatusCode::BAD_REQUEST, text).into());
    }
    let Some(pair) = query.split('&').find(|pair| is_bad(pair)) else {
        return Ok(());
    };
    let name = pair.split('=').next().unwrap_or_default();
    Err(reply::bad_parameter(name, "its percent escapes are not UTF-8 (Latin-1?)").into())
}

/// The parts of a path, each percent-decoded once, so that `%2F` is a slash inside a name.
pub fn segments(path: &str) -> Vec<String> {
    let path = path.strip_prefix('/').unwrap_or(path);
    let mut parts: Vec<String> = path
        .split('/')
        .map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned())
        .collect();
    if parts.last().is_some_and(String::is_empty) {
        parts.pop();
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Dots in a path are ordinary names.
    #[test]
    fn path_is_decoded_once() {
        for (path, parts) in [
            ("/contexts", vec!["contexts"]),
            ("/contexts/", vec!["contexts"]),
            ("/binaries/a%2Fb", vec!["binaries", "a/b"]),
            ("/binaries/..", vec!["binaries", ".."]),
            ("/binaries/%252F", vec!["binaries", "%2F"]),
            ("/contexts/%C3%BC1", vec!["contexts", "ü1"]),
            ("/", vec![]),
        ] {
            assert_eq!(segments(path), parts, "{path}");
        }
    }

    #[test]
    fn typed_and_malformed_parameters() {
        let params = Params::parse("sync=Yes&limit=5&a=b+c%2Cd&timeout=-1&bad=x&flag");
        assert_eq!(params.boolean("sync").unwrap(), Some(true));
        assert_eq!(params.integer("limit").unwrap(), Some(5));
        assert_eq!(params.get("a"), Some("b c,d"));
        assert_eq!(params.seconds("timeout").unwrap(), Some(Duration::ZERO));
        assert_eq!(params.get("flag"), Some(""));
        assert!(params.integer("bad").is_err());
        assert!(params.boolean("bad").is_err());
        assert_eq!(params.boolean("none").unwrap(), None);
    }
}
