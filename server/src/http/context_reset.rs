//! `PUT /contexts?reset`.

use super::App;
use super::reply::{self, Outcome};
use super::request::Asked;
use std::sync::Arc;

pub(crate) async fn put(_app: &Arc<App>, asked: &Asked) -> Outcome {
    if asked.query.get("reset").is_none() {
        let text = "Request is missing required query parameter 'reset'";
        return Ok(reply::text(axum::http::StatusCode::NOT_FOUND, text));
    }
    Ok(reply::not_built("PUT /contexts?reset is"))
}
