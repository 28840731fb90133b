//! Checks of the `Host` and `Origin` headers.

use super::error_code::ErrorCode;
use super::reply;
use super::server::Peer;
use crate::App;
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, HOST, HeaderValue, ORIGIN, VARY,
};
use axum::http::{HeaderMap, Method, Request, StatusCode, Uri};
use axum::response::Response;
use procfs::net::TcpNetEntry;
use std::net::{IpAddr, SocketAddr};

/// Refuses a request that a foreign page may have made a browser send.
pub(crate) fn refusal<B>(app: &App, request: &Request<B>) -> Option<Response> {
    let headers = request.headers();
    let bound_to_loopback = request
        .extensions()
        .get::<Peer>()
        .is_some_and(|peer| peer.bound.ip().is_loopback());
    let names = &app.settings.host_names;
    // A proxy on this host passes on the name that its clients use.
    let is_known = |host| is_loopback_host(host) || is_one_of(names, name_of(host));
    if bound_to_loopback && !host_of(headers, request.uri()).is_some_and(is_known) {
        let text = "This server listens on loopback: the Host header must name localhost or one of \
                    doyen.host-names.";
        return Some(reply::text(StatusCode::FORBIDDEN, text));
    }
    if !names.is_empty()
        // Browsers always send `Host`.
        && !host_of(headers, request.uri())
            .is_none_or(|host| is_address(host) || is_one_of(names, name_of(host)))
    {
        let text = "The Host header names neither an address nor one of doyen.host-names.";
        return Some(reply::text(StatusCode::FORBIDDEN, text));
    }
    let origin = headers.get(ORIGIN)?;
    if is_own(origin, host_of(headers, request.uri())) || is_allowed_origin(app, origin) {
        return None;
    }
    let text = "Requests of web pages of this origin are not allowed: send no Origin header.";
    Some(ErrorCode::OriginRefused.mark(reply::text(StatusCode::FORBIDDEN, text)))
}

/// Whether the request comes from this host and names it so, through no proxy, and from this server's own
/// user or root: a proxy on this host may not say that it is one.
pub(crate) fn is_of_operator(peer: Option<Peer>, headers: &HeaderMap, uri: &Uri) -> bool {
    let proxied = ["forwarded", "x-forwarded-for", "via"]
        .iter()
        .any(|name| headers.contains_key(*name));
    !proxied
        && host_of(headers, uri).is_some_and(is_loopback_host)
        && peer.is_some_and(|peer| peer.remote.ip().to_canonical().is_loopback())
        && peer
            .and_then(user_of)
            .is_some_and(|user| user == 0 || user == rustix::process::geteuid().as_raw())
}

/// The user id of the local process at the other end; `None` if that has exited.
fn user_of(peer: Peer) -> Option<u32> {
    let plain = |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
    // What is left of a closed socket is shown as root's, and has no inode.
    let is_theirs = |socket: &TcpNetEntry| {
        socket.inode != 0
            && plain(socket.local_address) == plain(peer.remote)
            && socket.remote_address.port() == peer.bound.port()
    };
    let tables = [procfs::net::tcp(), procfs::net::tcp6()];
    let mut all = tables.into_iter().flatten().flatten();
    all.find(is_theirs).map(|socket| socket.uid)
}

/// The response to a CORS preflight. Unlike spark-jobserver, it allows PUT and DELETE.
pub(crate) fn preflight(headers: &HeaderMap) -> Option<Response> {
    headers.get(ORIGIN)?;
    headers.get(ACCESS_CONTROL_REQUEST_METHOD)?;
    let mut response = Response::default();
    let out = response.headers_mut();
    out.insert(
        ACCESS_CONTROL_ALLOW_METHODS,
        HeaderValue::from_static("GET, POST, PUT, DELETE, HEAD, OPTIONS"),
    );
    out.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("1800"));
    if let Some(wanted) = headers.get(ACCESS_CONTROL_REQUEST_HEADERS) {
        out.insert(ACCESS_CONTROL_ALLOW_HEADERS, wanted.clone());
    }
    Some(response)
}

/// The headers that a page of another origin needs for paging, logs and repeats.
const EXPOSED_HEADERS: &str = "Link, Doyen-Next-Cursor, Doyen-Stale, Doyen-Log-Offset, Doyen-Log-End, Doyen-Log-State, \
     Doyen-Error, Doyen-Log-Stream, Doyen-Log-Mixed, Doyen-Log-Loss, Doyen-Submitted";

/// Allows this origin to read the response.
pub(crate) fn allow_origin(origin: Option<HeaderValue>, response: &mut Response) {
    let Some(origin) = origin else {
        return;
    };
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        ACCESS_CONTROL_ALLOW_CREDENTIALS,
        HeaderValue::from_static("true"),
    );
    headers.insert(
        ACCESS_CONTROL_EXPOSE_HEADERS,
        HeaderValue::from_static(EXPOSED_HEADERS),
    );
    headers.append(VARY, HeaderValue::from_static("Origin"));
}

fn host_of<'a>(headers: &'a HeaderMap, uri: &'a Uri) -> Option<&'a str> {
    match uri.authority() {
        Some(authority) => Some(authority.as_str()),
        None => headers.get(HOST).and_then(|host| host.to_str().ok()),
    }
}

/// What `host` or `host:port` names.
fn name_of(host: &str) -> &str {
    match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or(rest),
        None => host.split(':').next().unwrap_or(host),
    }
}

/// Whether `host` or `host:port` names this machine's loopback.
fn is_loopback_host(host: &str) -> bool {
    let name = name_of(host);
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Whether `host` or `host:port` is an address, to which nobody else can give a name, or `localhost`.
fn is_address(host: &str) -> bool {
    is_loopback_host(host) || name_of(host).parse::<IpAddr>().is_ok()
}

fn is_one_of(list: &[String], text: &str) -> bool {
    list.iter().any(|item| item.eq_ignore_ascii_case(text))
}

/// Whether the request comes from a page of this server. Another site can point its name at our
/// address (DNS rebinding), so only an address proves that.
fn is_own(origin: &HeaderValue, host: Option<&str>) -> bool {
    let origin = origin.to_str().ok();
    let named = origin.and_then(|text| text.split_once("://").map(|(_, rest)| rest));
    named.is_some_and(|named| {
        host.is_some_and(|host| named.eq_ignore_ascii_case(host) && is_address(host))
    })
}

fn is_allowed_origin(app: &App, origin: &HeaderValue) -> bool {
    let origins = &app.settings.allowed_origins;
    origin.to_str().is_ok_and(|text| is_one_of(origins, text))
}

/// The methods of HTTP, for `_method`.
pub(crate) fn known_method(name: &str) -> Option<Method> {
    let name = name.to_ascii_uppercase();
    match name.as_str() {
        "GET" | "HEAD" | "POST" | "PUT" | "DELETE" | "PATCH" | "OPTIONS" | "TRACE" | "CONNECT" => {
            Method::from_bytes(name.as_bytes()).ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_pass() {
        for host in [
            "localhost",
            "LOCALHOST:8090",
            "127.0.0.1:8090",
            "127.8.8.8",
            "[::1]:8090",
        ] {
            assert!(is_loopback_host(host), "{host}");
        }
        for host in [
            "evil.example",
            "localhost.evil.example:80",
            "10.0.0.1",
            "[::2]:80",
            "",
        ] {
            assert!(!is_loopback_host(host), "{host}");
        }
    }
}
