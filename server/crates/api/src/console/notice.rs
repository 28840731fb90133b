//! A page with one message and no script, for routes that otherwise redirect.

use super::frame;
use crate::http::reply::Failure;
use axum::http::StatusCode;
use axum::http::header::REFRESH;
use axum::response::Response;
use maud::{DOCTYPE, Markup, html};

const RETRY_SECONDS: u32 = 5;

pub(crate) fn page(status: StatusCode, content: &Markup) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    fill(response, content)
}

/// A failure as a page, with its status and headers. The page of a transient failure reloads
/// itself.
pub(crate) async fn of_failure(failure: Failure, more: Markup) -> Response {
    let mut response = failure.into_response();
    let text = frame::message(&mut response).await;
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(REFRESH, RETRY_SECONDS.into());
    }
    let content = html! {
        p id="reason" { (text) }
        (frame::missing_permission(&response))
        (more)
    };
    fill(response, &content)
}

pub(crate) fn link_to_console() -> Markup {
    html! { p { a href="/" { "Open the console" } ", or " a href="/?login=password" { "log in with a token or password" } } }
}

fn fill(response: Response, content: &Markup) -> Response {
    let status = response.status();
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            (frame::head("Notice"))
            body { main { section id="notice" class="card failure" {
                @if !status.is_success() { h1 { (status) } }
                (content)
            } } }
        }
    };
    frame::with_document(response, document)
}
