//! The REST API. A resource has its handlers, the types of its responses and their description.

mod applications;
mod binaries;
mod cluster;
mod connect_sessions;
mod contexts;
mod data;
mod drains;
mod events;
mod grants;
pub(super) mod jobs;
mod logs;
pub mod metrics;
mod openapi;
mod quotas;
pub mod responses;
pub(super) mod routes;
mod spares;
pub(super) mod suggestions;
mod tokens;

use super::http::reply::{self, Failure, Outcome};
use super::http::request::ApiRequest;
use axum::http::StatusCode;

/// Whether the client can read more than spark-jobserver's form of a response.
fn wants_details(request: &ApiRequest) -> Result<bool, Failure> {
    Ok(request.query.boolean("details")? == Some(true))
}

/// The response to a reset without its parameter, as in spark-jobserver.
fn missing_reset() -> Outcome {
    let text = "Request is missing required query parameter 'reset'";
    Ok(reply::text(StatusCode::NOT_FOUND, text))
}
