//! `GET /version`.

use crate::description::{Description, schema};
use crate::http::reply;
use axum::http::StatusCode;
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

/// The release of Livy whose API this is. Clients compare it as text, and choose features by it.
const LIVY_VERSION: &str = "0.9.0-doyen";

/// The version of Livy's API. Of Livy's other fields, only `revision` has a value.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct LivyVersion {
    version: &'static str,
    /// Doyen's own version.
    revision: &'static str,
    user: Option<String>,
    branch: Option<String>,
    date: Option<String>,
    url: Option<String>,
}

pub(crate) fn get() -> Response {
    let version = LivyVersion {
        version: LIVY_VERSION,
        revision: concat!("doyen ", env!("CARGO_PKG_VERSION")),
        ..LivyVersion::default()
    };
    reply::json(StatusCode::OK, &version)
}

pub(crate) fn describe() -> Description {
    super::operation("Get the version of Livy's API").json(
        200,
        &schema("LivyVersion"),
        "The version.",
    )
}
