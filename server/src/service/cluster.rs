//! `/readyz`, `/cluster`, `/cluster/leave`.

use super::access::{Caller, owners};
use super::request::Asked;
use super::server::Peer;
use super::{App, guard, reply};
use crate::auth::Permission;
use axum::http::StatusCode;
use axum::response::Response;
use doyen_core::identity::Address;
use doyen_core::process::ClusterView;
use doyen_runtime::store::Reach;
use serde::Serialize;
use serde_json::json;
use std::num::NonZeroUsize;

/// The view has only about 64 bytes of the name of a driver's context.
const CUT_NAME_BYTES_MIN: usize = 60;

/// `GET /cluster`: what this server knows of the cluster, as `doyen members` reads it.
pub(crate) async fn show(app: &App, caller: &Caller) -> Response {
    let mut view = ClusterView::clone(&app.gateway.view());
    let has_drivers = view.members.iter().any(|member| member.context.is_some());
    if has_drivers && !caller.has(Permission::AllUsers) {
        // The route must also work without the store, and then names no context.
        let mut contexts = owners::live_contexts(app).await.unwrap_or_default();
        contexts.retain(|context| caller.visible_name(&context.name, &context.user).is_some());
        for member in &mut view.members {
            member.context.take_if(|shown| {
                !contexts
                    .iter()
                    .any(|context| is_shown_as(&context.name, shown))
            });
        }
    }
    let report = ClusterReport {
        view: &view,
        seeds: &app.services.seeds,
        strategy: app.services.strategy.name(),
        quorum_size: app.services.strategy.quorum_size(),
    };
    reply::json(StatusCode::OK, &report)
}

/// Whether the view shows the context of this stored name so.
pub(super) fn is_shown_as(stored: &str, shown: &str) -> bool {
    match shown.len() < CUT_NAME_BYTES_MIN {
        true => stored == shown,
        false => stored.starts_with(shown),
    }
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
