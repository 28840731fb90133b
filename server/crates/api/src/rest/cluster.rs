//! The probes, `/cluster` and `/cluster/leave`.

use super::drains::{self, Drain};
use crate::App;
use crate::description::{Description, schema};
use crate::http::guard;
use crate::http::reply::{self, Outcome};
use crate::http::request::ApiRequest;
use crate::http::server::Peer;
use axum::http::StatusCode;
use axum::response::Response;
use doyen_core::gossip::Status;
use doyen_core::identity::{self, Incarnation, Role};
use doyen_core::view::MemberView;
use doyen_service::cluster;
use doyen_support::health::Problem;
use serde::Serialize;
use std::num::NonZeroUsize;
use utoipa::ToSchema;

const TAG: &str = "monitoring";

/// Whether a proxy should send requests to this server.
#[derive(Serialize, ToSchema)]
pub(super) struct Readiness {
    #[schema(pattern = "^(ready|degraded|not ready)$")]
    status: &'static str,
    warnings: Vec<String>,
    /// Why it is not ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reason: Option<String>,
    /// A problem with the metadata store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    store: Option<String>,
    /// A problem with the binary store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    binaries: Option<String>,
    /// The gravest first. Each is also among the warnings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<SiteProblem>,
}

/// Something that is wrong with a store, a host or the network.
#[derive(Serialize, ToSchema)]
struct SiteProblem {
    /// Also the label of the metric `doyen_problem`. Later releases may add causes.
    cause: &'static str,
    #[schema(pattern = "^(outage|critical|warning|info)$")]
    severity: &'static str,
    title: &'static str,
    evidence: String,
    remedy: &'static str,
    /// When this server noticed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    since: Option<String>,
}

impl From<Problem> for SiteProblem {
    fn from(problem: Problem) -> Self {
        Self {
            cause: problem.cause.name(),
            severity: problem.cause.severity().name(),
            title: problem.cause.title(),
            evidence: problem.evidence,
            remedy: problem.cause.remedy(),
            since: problem.since.map(doyen_support::time::instant),
        }
    }
}

/// One server's view of the cluster.
#[derive(Serialize, ToSchema)]
pub(super) struct Cluster {
    #[serde(rename = "self")]
    this_server: Identity,
    /// The cluster's id, once it is known.
    cluster: Option<String>,
    /// The singleton holder.
    holder: Option<Identity>,
    /// The singleton's fencing epoch.
    epoch: u64,
    leader: Option<Identity>,
    /// The generation of the member list in the store.
    generation: u64,
    /// Whether all reachable members have seen this view.
    converged: bool,
    ready: bool,
    /// Why it is not ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    not_ready: Option<String>,
    /// Whether it accepts writes, which it still does while draining.
    takes_calls: bool,
    /// The time since its last successful store operation.
    store_age_ms: Option<u64>,
    /// Whether it has lost the store while another server has it.
    others_have_store: bool,
    /// Its `spark.jobserver.ha.masters`, in order.
    seeds: Vec<String>,
    /// Its split-brain strategy: `keep-oldest`, `keep-majority` or `static-quorum`.
    strategy: &'static str,
    /// The quorum, under `static-quorum`.
    #[schema(value_type = Option<u64>)]
    quorum_size: Option<usize>,
    /// Servers by age, then drivers.
    members: Vec<Member>,
    /// The drained servers, members or not; null if the store does not answer at once.
    drains: Option<Vec<Drain>>,
}

/// One run of a process.
#[derive(Serialize, ToSchema)]
struct Identity {
    /// `HOST:PORT` of its cluster port.
    address: String,
    #[schema(value_type = String)]
    incarnation: Incarnation,
}

/// A server or a driver.
#[derive(Serialize, ToSchema)]
struct Member {
    address: String,
    #[schema(value_type = String)]
    incarnation: Incarnation,
    #[schema(pattern = "^(server|driver)$")]
    role: &'static str,
    status: MemberStatus,
    /// 0 for the oldest server; null for drivers.
    #[schema(value_type = Option<u64>)]
    age: Option<usize>,
    reachable: bool,
    version: String,
    /// The context of a driver.
    context: Option<String>,
}

#[derive(Serialize, ToSchema)]
enum MemberStatus {
    Joining,
    WeaklyUp,
    Up,
    Leaving,
    Exiting,
    Down,
}

impl From<identity::Identity> for Identity {
    fn from(identity: identity::Identity) -> Self {
        let address = identity.address.to_string();
        let incarnation = identity.incarnation;
        Self {
            address,
            incarnation,
        }
    }
}

impl From<MemberView> for Member {
    fn from(member: MemberView) -> Self {
        let Identity {
            address,
            incarnation,
        } = member.identity.into();
        Self {
            address,
            incarnation,
            role: match member.role {
                Role::Server => "server",
                Role::Driver => "driver",
            },
            status: match member.status {
                Status::Joining => MemberStatus::Joining,
                Status::WeaklyUp => MemberStatus::WeaklyUp,
                Status::Up => MemberStatus::Up,
                Status::Leaving => MemberStatus::Leaving,
                Status::Exiting => MemberStatus::Exiting,
                Status::Down => MemberStatus::Down,
            },
            age: member.age,
            reachable: member.reachable,
            version: member.version,
            context: member.context,
        }
    }
}

pub(super) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let drains = drains::all(app, request).await;
    let view = cluster::view(&app.service, &request.caller).await?;
    let body = Cluster {
        this_server: view.identity.into(),
        cluster: view.cluster.map(|id| id.as_str().to_owned()),
        holder: view.holder.map(Identity::from),
        epoch: view.epoch.0,
        leader: view.leader.map(Identity::from),
        generation: view.generation.0,
        converged: view.converged,
        ready: view.ready,
        not_ready: view.not_ready,
        takes_calls: view.takes_calls,
        store_age_ms: view.store_age_ms,
        others_have_store: view.others_have_store,
        seeds: app.extras.seeds.iter().map(ToString::to_string).collect(),
        strategy: app.extras.strategy.name(),
        quorum_size: app.extras.strategy.quorum_size().map(NonZeroUsize::get),
        members: view.members.into_iter().map(Member::from).collect(),
        drains,
    };
    Ok(reply::json(StatusCode::OK, &body))
}

pub(super) fn ready(app: &App) -> Response {
    let health = app.health();
    let (code, status, reason) = match health.readiness {
        cluster::Readiness::Ready => (StatusCode::OK, "ready", None),
        cluster::Readiness::Degraded(reason) => (StatusCode::OK, "degraded", Some(reason)),
        cluster::Readiness::NotReady(reason) => {
            (StatusCode::SERVICE_UNAVAILABLE, "not ready", Some(reason))
        }
    };
    let mut warnings = app.settings.warnings.clone();
    warnings.extend(app.service.backlog().warning());
    warnings.extend(
        app.service
            .headroom()
            .warnings()
            .iter()
            .map(ToString::to_string),
    );
    warnings.extend(app.service.overload_warning());
    warnings.extend(health.problems.iter().map(ToString::to_string));
    warnings.extend(app.extras.reload.get().warnings());
    warnings.extend(app.extras.credentials.get().warnings());
    let body = Readiness {
        status,
        warnings,
        reason,
        store: health.store,
        binaries: health.binaries,
        problems: health.problems.into_iter().map(SiteProblem::from).collect(),
    };
    reply::json(code, &body)
}

/// Only for somebody who could stop this process anyway.
pub(super) fn leave(app: &App, request: &ApiRequest, peer: Option<Peer>) -> Outcome {
    if !guard::is_of_operator(peer, &request.headers, &request.uri) {
        let text = "A server leaves only when its own user or root asks, on its own host.";
        return Ok(reply::text(StatusCode::FORBIDDEN, text));
    }
    cluster::leave(&app.service, &request.caller)?;
    Ok(reply::success(StatusCode::ACCEPTED, Some("leaving")))
}

pub(super) fn describe_live() -> Description {
    Description::new(TAG, "Check that the server runs").success(200, "It does.")
}

pub(super) fn describe_ready() -> Description {
    Description::new(TAG, "Check that the server should get requests")
        .json(
            200,
            &schema("Readiness"),
            "It is ready, or degraded: writes wait for the store.",
        )
        .json(503, &schema("Readiness"), "It is not ready.")
}

pub(super) fn describe_get() -> Description {
    let text = "This server's view.";
    Description::new("cluster", "Get the members of the cluster").json(
        200,
        &schema("Cluster"),
        text,
    )
}

pub(super) fn describe_leave() -> Description {
    Description::new("cluster", "Make this server leave the cluster and exit")
        .success(202, "It is leaving. Contexts and jobs keep running.")
        .error(
            403,
            "The request did not come over loopback from the server's user or root.",
        )
}
