//! What surrounds every page: the navigation, the style sheet, the script and the security headers.

use super::{Navigation, PAGES, Page};
use crate::App;
use crate::http::request::ApiRequest;
use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine};
use doyen_auth::Permission;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::sync::LazyLock;

// Both are inline, so a page never meets the script of another release behind a load balancer.
const STYLE: &str = include_str!("console.css");
const SCRIPT: &str = include_str!("console.js");
const ICON: &str = "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 32 32'%3E\
    %3Crect width='32' height='32' rx='8' fill='%234f5bd5'/%3E\
    %3Cpath d='M11 9h4a7 7 0 0 1 0 14h-4z' fill='none' stroke='white' stroke-width='3.5'/%3E%3C/svg%3E";

/// Allows the two inline blocks, by hash, and requests to this server.
static POLICY: LazyLock<String> = LazyLock::new(|| {
    let [style, script] = [STYLE, SCRIPT].map(|text| BASE64_STANDARD.encode(Sha256::digest(text)));
    format!(
        "default-src 'none'; style-src 'sha256-{style}'; script-src 'sha256-{script}'; \
         img-src data:; connect-src 'self'; form-action 'self'; base-uri 'none'; \
         frame-ancestors 'none'"
    )
});

/// Replaces the body of `response` with a whole page.
pub(super) fn page(
    app: &App,
    page: Page,
    request: &ApiRequest,
    content: &Markup,
    response: Response,
) -> Response {
    with_document(response, document(app, page, request, content))
}

pub(super) fn with_document(response: Response, document: Markup) -> Response {
    let mut response = response.map(|_| Body::from(document.into_string()));
    let headers = [
        (CONTENT_TYPE, "text/html; charset=UTF-8"),
        (CONTENT_SECURITY_POLICY, POLICY.as_str()),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
        (CACHE_CONTROL, "no-store"),
    ];
    for (name, value) in headers {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

/// An error of the API as a page.
pub(super) async fn failure(
    app: &App,
    wanted: Page,
    request: &ApiRequest,
    mut response: Response,
) -> Response {
    let status = response.status();
    let text = message(&mut response).await;
    let content = html! {
        section id="failure" class="card failure" {
            h1 { (status.as_u16()) " " (status.canonical_reason().unwrap_or_default()) }
            p id="reason" { (text) }
            (missing_permission(&response))
            @if let Some(cookies) = app.extras.access.cookies().filter(|_| request.caller.name().is_none()) {
                p {
                    "Log in " a href=(cookies.sign_on.url("/console/login")) { "by single sign-on" }
                    ", or " a href="/?login=password" { "with a token or password" } "."
                }
            }
            @if status == 401 {
                p { "Reload the page to log in. A token goes into the password field." }
            }
        }
    };
    page(app, wanted, request, &content, response)
}

pub(super) fn missing_permission(response: &Response) -> Markup {
    let permission = response.headers().get("doyen-required-permission");
    html! {
        @if let Some(name) = permission.and_then(|name| name.to_str().ok()) {
            p { "This page needs the permission " code { (name) } "." }
        }
    }
}

/// Takes the text out of an error response.
pub(super) async fn message(response: &mut Response) -> String {
    let body = axum::body::to_bytes(std::mem::take(response.body_mut()), usize::MAX).await;
    let text = String::from_utf8_lossy(&body.unwrap_or_default()).into_owned();
    let json: Value = serde_json::from_str(&text).unwrap_or_default();
    json["result"].as_str().map_or(text, str::to_owned)
}

pub(super) fn head(title: &str) -> Markup {
    html! {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            title { (title) " · Doyen" }
            link rel="icon" href=(ICON);
            style { (PreEscaped(STYLE)) }
        }
    }
}

/// The pages of the navigation bar, each with its label and path.
fn sections() -> impl Iterator<Item = (Page, &'static str, &'static str)> {
    PAGES.iter().filter_map(|route| match route.navigation {
        Navigation::Section(label) => Some((route.page, label, route.paths[0])),
        Navigation::Below(_) => None,
    })
}

fn document(app: &App, page: Page, request: &ApiRequest, content: &Markup) -> Markup {
    let current = match page.route().navigation {
        Navigation::Section(_) => page,
        Navigation::Below(section) => section,
    };
    let caller = &request.caller;
    let is_offered = |section: Page| {
        let required = section.route().api.permission;
        section == Page::Overview || required.is_none_or(|required| caller.has(required))
    };
    let section = sections().find(|(section, ..)| *section == current);
    let section_title = section.map_or("", |(_, title, _)| title);
    let title = request
        .segments
        .get(1)
        .map_or(section_title, String::as_str);
    let cookies = app.extras.access.cookies();
    let is_signed_on = cookies.is_some_and(|cookies| cookies.are_used(&request.headers));
    let events = caller.has(Permission::EventsRead).then_some("/events");
    html! {
        (DOCTYPE)
        html lang="en" {
            (head(title))
            body data-events=[events] {
                header class="top" {
                    a class="brand" href="/" { img src=(ICON) alt=""; "Doyen" }
                    nav {
                        @for (section, label, path) in sections() {
                            @if is_offered(section) {
                                a href=(path) aria-current=[(section == current).then_some("page")] {
                                    (label)
                                }
                            }
                        }
                    }
                    div class="session" {
                        @if let Some(user) = caller.name() { span class="user" { (user) } }
                        @if is_signed_on { button id="logout" type="button" { "Log out" } }
                        span id="live" class="badge" role="status" hidden {}
                    }
                }
                main {
                    p id="outage" class="notice bad" role="alert" hidden {}
                    @if cookies.is_some() {
                        p id="expired" class="notice warn" role="alert" hidden {
                            strong { "Your login has expired." }
                            span { a href="/console/login" target="_blank" { "Log in again" } " in a new tab. This page keeps what you have typed." }
                        }
                    }
                    noscript { p class="notice warn" { "Updates, logs and actions need JavaScript." } }
                    (content)
                }
                p id="toast" role="alert" hidden {}
                footer {
                    "Doyen " (env!("CARGO_PKG_VERSION")) " · Times are in UTC · "
                    a href="/openapi.json" { "OpenAPI" }
                }
                script type="module" { (PreEscaped(SCRIPT)) }
            }
        }
    }
}
