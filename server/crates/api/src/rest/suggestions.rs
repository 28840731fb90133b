//! Adds "did you mean" to a 404 about the name of a binary or context.

use crate::App;
use crate::http::reply;
use crate::http::request::ApiRequest;
use axum::http::StatusCode;
use axum::response::Response;
use doyen_service::{Missing, suggestions};

pub(crate) async fn add(app: &App, request: &ApiRequest, mut response: Response) -> Response {
    let Some(Missing {
        message,
        name: Some(name),
    }) = response.extensions_mut().remove()
    else {
        return response;
    };
    let Some(meant) = suggestions::suggest(&app.service, &request.caller, &name).await else {
        return response;
    };
    let message = format!("{message}; did you mean {meant}?");
    let (longer, body) = reply::error(StatusCode::NOT_FOUND, &message).into_parts();
    response.extensions_mut().extend(longer.extensions);
    response.map(|_| body)
}
