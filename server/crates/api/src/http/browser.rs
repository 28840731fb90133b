//! What only browsers need: redirects, cookies, and the address that they have called.

use crate::App;
use axum::http::header::{CACHE_CONTROL, COOKIE, HOST, LOCATION, REFERRER_POLICY, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use url::Url;

pub(crate) fn redirect(target: &str) -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::SEE_OTHER;
    let headers = response.headers_mut();
    headers.extend(HeaderValue::from_bytes(target.as_bytes()).map(|value| (LOCATION, value)));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

/// Other programs on this host may have set cookies that are not text.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all(COOKIE).iter();
    let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.find_map(|pair| {
        str::from_utf8(pair)
            .ok()?
            .trim()
            .strip_prefix(name)?
            .strip_prefix('=')
    })
}

/// No script reads it, and no other site's request carries it, except for a link.
pub(crate) fn set_cookie(response: &mut Response, name: &str, value: &str, attributes: &str) {
    let cookie = format!("{name}={value}; HttpOnly; SameSite=Lax; {attributes}");
    if let Ok(cookie) = cookie.try_into() {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
}

/// Only the sender gets links with it, so its headers can be believed.
pub(crate) fn console_url(app: &App, headers: &HeaderMap) -> Option<Url> {
    app.extras.console_url.clone().or_else(|| {
        let is_https = app.extras.is_https || has(headers, "x-forwarded-proto", "https");
        let scheme = if is_https { "https" } else { "http" };
        let host = headers.get(HOST)?.to_str().ok()?;
        Url::parse(&format!("{scheme}://{host}"))
            .ok()?
            .join("/")
            .ok()
    })
}

pub(crate) fn has(headers: &HeaderMap, name: &str, value: &str) -> bool {
    headers.get(name).is_some_and(|found| found == value)
}
