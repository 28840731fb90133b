//! `GET /spares`.

use crate::App;
use crate::description::{Description, array, schema};
use crate::http::reply::{self, Exception, Outcome};
use crate::http::request::ApiRequest;
use axum::http::StatusCode;
use doyen_service::contexts::spares::{self, PoolStatus, SpareState, SpareStatus};
use doyen_support::time::instant;
use serde::Serialize;
use utoipa::ToSchema;

/// A pool of warm spares.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct SparePool {
    name: String,
    /// In this server's configuration; 0 if that has no such pool.
    size: u32,
    /// How many of its spares are ready.
    ready: usize,
    spares: Vec<Spare>,
    /// While a spare is missing: why the last one failed, or why the template is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    error: Option<Exception>,
    /// When that spare failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = DateTime)]
    error_time: Option<String>,
}

/// A context that nobody has taken.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Spare {
    /// The context keeps it when it is handed out.
    id: String,
    name: String,
    #[schema(pattern = "^(STARTING|READY|STOPPING)$")]
    state: &'static str,
    #[schema(format = DateTime)]
    start_time: String,
    /// The server that launched its driver.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    server: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    application_id: Option<String>,
}

impl From<PoolStatus> for SparePool {
    fn from(pool: PoolStatus) -> Self {
        let ready = pool.count(SpareState::Ready);
        let (time, error) = pool.failure.unzip();
        Self {
            name: pool.name,
            size: pool.size,
            ready,
            spares: pool.spares.into_iter().map(Spare::from).collect(),
            error: error.map(Exception::from),
            error_time: time.flatten().map(instant),
        }
    }
}

impl From<SpareStatus> for Spare {
    fn from(spare: SpareStatus) -> Self {
        Self {
            id: spare.id,
            name: spare.name,
            state: spare.state.name(),
            start_time: instant(spare.started),
            server: spare.server,
            application_id: spare.application_id,
        }
    }
}

pub(super) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let pools = spares::list(&app.service, &request.caller).await?;
    let pools: Vec<SparePool> = pools.into_iter().map(SparePool::from).collect();
    Ok(reply::json(StatusCode::OK, &pools))
}

pub(super) fn describe() -> Description {
    let pools = array(&schema("SparePool"));
    Description::new("contexts", "List the pools of warm spares").json(
        200,
        &pools,
        "By name; none without the permission `all-users`.",
    )
}
