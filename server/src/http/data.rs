//! Data files: `/data`.

use super::App;
use super::reply::{self, Outcome};
use super::request::Asked;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct DataFiles {}

pub(crate) async fn list(_app: &Arc<App>, _asked: &Asked) -> Outcome {
    Ok(reply::not_built("data files (/data) are"))
}

pub(crate) async fn reset(_app: &Arc<App>, _asked: &Asked) -> Outcome {
    Ok(reply::not_built("data files (/data) are"))
}

pub(crate) async fn get(_app: &Arc<App>, _name: &str, _asked: &Asked) -> Outcome {
    Ok(reply::not_built("data files (/data) are"))
}

pub(crate) async fn post(
    _app: &Arc<App>,
    _name: &str,
    _asked: &Asked,
    _body: axum::body::Body,
) -> Outcome {
    Ok(reply::not_built("data files (/data) are"))
}

pub(crate) async fn delete(_app: &Arc<App>, _name: &str, _asked: &Asked) -> Outcome {
    Ok(reply::not_built("data files (/data) are"))
}
