//! `/readyz`, `/cluster`, `/cluster/leave`.

use super::request::Asked;
use super::server::Peer;
use super::{App, guard, reply};
use axum::http::StatusCode;
use axum::response::Response;
use doyen_core::identity::Address;
use doyen_core::process::ClusterView;
use doyen_runtime::store::Reach;
use serde::Serialize;
use serde_json::json;
use std::num::NonZeroUsize;

/// `GET /cluster`: what this server knows of the cluster, as `doyen members` reads it.
pub(crate) fn show(app: &App) -> Response {
    let report = ClusterReport {
        view: &app.gateway.view(),
        seeds: &app.services.seeds,
        strategy: app.services.strategy.name(),
        quorum_size: app.services.strategy.quorum_size(),
    };
    reply::json(StatusCode::OK, &report)
}

#[derive(Serialize)]
struct ClusterReport<'a> {
    #[serde(flatten)]
    view: &'a ClusterView,
    seeds: &'a [Address],
    strategy: &'static str,
    quorum_size: Option<NonZeroUsize>,
}

/// How a server stands towards its proxy.
enum Readiness {
    Ready,
    /// Nobody has the store: the proxy keeps its backends, reads are marked stale.
    Degraded,
    NotReady(String),
}

fn readiness(app: &App, view: &ClusterView, binaries: &Reach) -> Readiness {
    if !view.ready {
        let why = view
            .not_ready
            .as_deref()
            .unwrap_or("it is not a member of the cluster");
        return Readiness::NotReady(why.to_owned());
    }
    // A server that never had the binaries may be set up wrongly, and others not; when they are
    // lost later, they are lost for all: what needs none goes on.
    if let Reach::NotYet(why) = binaries {
        return Readiness::NotReady(format!("binaries are out of reach: {why}"));
    }
    let lost_after = app.settings.store_lost_after.as_millis();
    let has_store = view
        .store_age_ms
        .is_some_and(|age| u128::from(age) <= lost_after);
    match (has_store, view.others_have_store) {
        (true, _) => Readiness::Ready,
        (false, true) => Readiness::NotReady(String::from(
            "this server does not reach the store, others do",
        )),
        (false, false) => Readiness::Degraded,
    }
}

/// `GET /readyz`.
pub(crate) fn ready(app: &App) -> Response {
    let binaries = app.binaries.reach();
    let (code, status, reason) = match readiness(app, &app.gateway.view(), &binaries) {
        Readiness::Ready => (StatusCode::OK, "ready", None),
        Readiness::Degraded => {
            let reason = "no server reaches the store: reads are marked stale, writes wait";
            (StatusCode::OK, "degraded", Some(reason.to_owned()))
        }
        Readiness::NotReady(reason) => (StatusCode::SERVICE_UNAVAILABLE, "not ready", Some(reason)),
    };
    let mut body = json!({"status": status, "warnings": app.settings.warnings});
    if let Some(reason) = reason {
        body["reason"] = json!(reason);
    }
    if let Some(trouble) = app.metadata.trouble() {
        body["store"] = json!(trouble);
    }
    if let Reach::Lost(why) | Reach::NotYet(why) = binaries {
        body["binaries"] = json!(why);
    }
    reply::json(code, &body)
}

/// `POST /cluster/leave`, from who may stop this process anyway.
pub(crate) fn leave(app: &App, peer: Option<Peer>, asked: &Asked) -> Response {
    if !guard::is_of_operator(peer, &asked.headers, &asked.uri) {
        let text = "A server leaves only when its own user or root asks, on its own host.";
        return reply::text(StatusCode::FORBIDDEN, text);
    }
    app.gateway.leave();
    reply::success(StatusCode::ACCEPTED, Some("leaving"))
}
