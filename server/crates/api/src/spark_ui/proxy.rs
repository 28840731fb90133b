//! One request to a driver's UI. No header of the browser reaches the driver, and only the type, the
//! encoding and the target of a redirect come back.

use super::Visit;
use super::keys::Proof;
use crate::ui_link::UiPage;
use axum::body::{Body, Bytes};
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, HOST, LOCATION,
};
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use doyen_support::net::tunnel::Tunnel;
use futures_util::{StreamExt, stream};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;
use url::{Position, Url};

const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Without `allow-same-origin`, each page has an origin of its own. Its requests are then
/// cross-origin too, and carry no cookie. With `*`, no script could read the response to one that
/// did.
const HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "sandbox allow-scripts allow-forms allow-modals allow-downloads; \
         default-src 'self' data: 'unsafe-inline' 'unsafe-eval'; form-action 'self'; \
         frame-src 'none'; object-src 'none'; frame-ancestors 'none'",
    ),
    ("access-control-allow-origin", "*"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
];

/// Spark's scripts add a header to their requests, so a browser asks first.
pub(super) fn preflight() -> Response {
    [
        ("access-control-allow-origin", "*"),
        ("access-control-allow-headers", "*"),
    ]
    .into_response()
}

pub(super) async fn get(tunnel: Tunnel, visit: &Visit) -> anyhow::Result<Response> {
    let Visit {
        sealed: pass, page, ..
    } = visit;
    // A page gets a prelude, so it must not be compressed.
    let encoding = if visit.takes_gzip && page.is_static() {
        "gzip"
    } else {
        "identity"
    };
    let mut builder = hyper::client::conn::http1::Builder::new();
    let handshake = builder
        .max_buf_size(HEAD_BYTES_MAX)
        .handshake(TokioIo::new(tunnel));
    let (mut sender, connection) = handshake.await?;
    let mut task = JoinSet::new();
    task.spawn(connection);
    // Spark puts this prefix before its links.
    let request = Request::get(format!("/{page}"))
        .header(HOST, "localhost")
        .header(ACCEPT_ENCODING, encoding)
        .header("x-forwarded-context", format!("/{pass}"));
    let (head, body) = sender
        .send_request(request.body(Body::empty())?)
        .await?
        .into_parts();
    anyhow::ensure!(
        !head.status.is_informational(),
        "it answered {}",
        head.status
    );
    let content_type = head.headers.get(CONTENT_TYPE);
    let is_page =
        !page.is_static() && content_type.is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
    let mut response = Response::new(crate::http::held::until_sent(Body::new(body), task));
    *response.status_mut() = head.status;
    let headers = response.headers_mut();
    for name in [CONTENT_TYPE, CONTENT_ENCODING] {
        headers.extend(head.headers.get(&name).map(|value| (name, value.clone())));
    }
    if let Some(target) = head.headers.get(LOCATION) {
        headers.insert(
            LOCATION,
            confined(pass, page, target.to_str()?)?.try_into()?,
        );
    }
    let caching = match page.is_static() && head.status == StatusCode::OK {
        true => "private, max-age=900",
        false => "no-store",
    };
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(caching));
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    Ok(match is_page {
        true => with_prelude(response, &visit.proof),
        false => response,
    })
}

/// A browser ignores the page's own doctype, and adds its head to this one.
fn with_prelude(mut page: Response, proof: &Proof) -> Response {
    let key = match proof {
        Proof::Cookie { script_key } => script_key.as_str(),
        Proof::Header | Proof::Missing => "",
    };
    let script = include_str!("sandbox.js");
    let prelude = format!("<!DOCTYPE html><script data-key=\"{key}\">{script}</script>");
    // In an encoding of the driver's choice, the prelude would be text that its scripts can read.
    let html = HeaderValue::from_static("text/html;charset=utf-8");
    page.headers_mut().insert(CONTENT_TYPE, html);
    page.headers_mut().remove(CONTENT_ENCODING);
    let prelude = stream::iter([Ok(Bytes::from(prelude))]);
    page.map(|body| Body::from_stream(prelude.chain(body.into_data_stream())))
}

/// The target of a redirect, which stays below the pass.
fn confined(pass: &str, page: &UiPage, target: &str) -> anyhow::Result<String> {
    let target = Url::parse(&format!("http://localhost/{page}"))?.join(target)?;
    anyhow::ensure!(
        target.scheme().starts_with("http") && target.is_special(),
        "it redirects to no web page"
    );
    let prefix = format!("/{pass}/");
    let path = &target[Position::BeforePath..];
    Ok(match path.starts_with(&prefix) {
        true => path.to_owned(),
        false => format!("/{pass}{path}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn driver_cannot_choose_charset() {
        let page = [
            (CONTENT_TYPE, "text/html;charset=utf-16"),
            (CONTENT_ENCODING, "br"),
        ];
        let page = with_prelude(page.into_response(), &Proof::Header);
        assert_eq!(page.headers()[CONTENT_TYPE], "text/html;charset=utf-8");
        assert!(!page.headers().contains_key(CONTENT_ENCODING));
    }

    #[test]
    fn redirect_stays_below_pass() {
        let page = UiPage::parse("jobs/job?id=1").unwrap();
        for (target, expected) in [
            ("http://localhost/jobs/job/?id=1", "/P/jobs/job/?id=1"),
            ("/P/jobs/", "/P/jobs/"),
            ("//example.org/a", "/P/a"),
            ("/P/%2e%2e/Q/", "/P/Q/"),
        ] {
            assert_eq!(confined("P", &page, target).unwrap(), expected);
        }
        assert!(confined("P", &page, "a:b/../../Q").is_err());
    }
}
