//! Adds a code and "did you mean" to a 404 about the name of a binary or context.

use crate::App;
use crate::http::error_code::ErrorCode;
use crate::http::reply;
use crate::http::request::ApiRequest;
use axum::http::StatusCode;
use axum::response::Response;
use doyen_service::suggestions::{self, Names, UnknownName};
use doyen_service::{Missing, class_path};

/// For the names in the request's path and query.
pub(crate) async fn add(app: &App, request: &ApiRequest, response: Response) -> Response {
    if response.status() != StatusCode::NOT_FOUND {
        return response;
    }
    let in_path = |root| (request.segment(0) == root).then(|| request.segment(1).to_owned());
    let in_query = |name| request.query.get(name).map(str::to_owned);
    let mut binaries = class_path::split(request.query.get("cp").unwrap_or_default());
    binaries.extend(in_path("binaries").or(in_query("appName")));
    let context = in_path("contexts").or(in_query("context"));
    add_for(app, request, &Names { binaries, context }, response).await
}

/// For names that a handler has found in the body.
pub(super) async fn add_for(
    app: &App,
    request: &ApiRequest,
    names: &Names,
    mut response: Response,
) -> Response {
    let Some(Missing {
        mut message,
        name: Some(name),
    }) = response.extensions_mut().remove()
    else {
        return response;
    };
    let unknown = suggestions::unknown(&app.service, &request.caller, names, &name).await;
    let (code, meant) = match unknown {
        None => return response,
        Some(UnknownName::Binary(meant)) => (ErrorCode::UnknownBinary, meant),
        Some(UnknownName::Context(meant)) => (ErrorCode::UnknownContext, meant),
    };
    message.extend(meant.map(|name| format!("; did you mean {name}?")));
    let (longer, body) = reply::error(StatusCode::NOT_FOUND, &message).into_parts();
    response.extensions_mut().extend(longer.extensions);
    code.mark(response.map(|_| body))
}
