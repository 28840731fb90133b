//! `GET /openapi.json`.

use super::{App, reply};
use axum::response::Response;

pub(crate) fn get(_app: &App) -> Response {
    reply::not_built("/openapi.json is")
}
