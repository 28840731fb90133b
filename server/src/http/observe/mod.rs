//! Logs, events and named objects.

use super::App;
use super::reply::{self, Outcome};
use super::request::Asked;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Observer {}

pub(crate) async fn context_log(_app: &Arc<App>, _name: &str, _asked: &Asked) -> Outcome {
    Ok(reply::not_built("this route is"))
}

pub(crate) async fn job_log(_app: &Arc<App>, _name: &str, _asked: &Asked) -> Outcome {
    Ok(reply::not_built("this route is"))
}

pub(crate) async fn events(_app: &Arc<App>, _asked: &Asked) -> Outcome {
    Ok(reply::not_built("this route is"))
}

pub(crate) async fn list_objects(_app: &Arc<App>, _name: &str, _asked: &Asked) -> Outcome {
    Ok(reply::not_built("this route is"))
}

pub(crate) async fn drop_object(
    _app: &Arc<App>,
    _name: &str,
    _object: &str,
    _asked: &Asked,
) -> Outcome {
    Ok(reply::not_built("this route is"))
}
