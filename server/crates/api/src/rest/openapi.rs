//! `GET /openapi.json`: the OpenAPI 3.1 document, generated from the table of routes.

use super::jobs::report::JobReport;
use super::jobs::submit::JobOutcome;
use super::{applications, binaries, cluster, contexts, data, grants, jobs, spares};
use crate::description::{Description, common};
use crate::http::error_code::ErrorCode;
use crate::http::reply::{self, ERROR_CLASSES, ErrorResponse, Success};
use crate::http::route::Route;
use crate::livy;
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::response::Response;
use doyen_stores::logs::status::ObjectList;
use serde_json::{Value, json};
use std::sync::OnceLock;
use utoipa::OpenApi;

const INTRODUCTION: &str = "\
The REST API of Doyen, a highly available Spark job server. It is a superset of spark-jobserver's.

Every server serves every operation. After a lost connection or a 503, repeat the request at any \
server; with an `Idempotency-Key`, a repeat creates nothing twice. A login is needed only if the \
server is configured for one.

The header `Doyen-Error` tells errors of one status apart. Treat an unknown or absent code as \
`other`.";

const OF_ERROR_CLASSES: &str = "\
The `errorClass` of a failed job is the Java or Python class that it threw, or one of these:";

/// What holds for all routes. The manual's page on the REST API shows it.
const RULES: &str = "\
## Idempotency-Key

The routes that create a context or a job accept this header. Repeating a request with the same \
key, at any server, returns the same object and creates nothing new. If an earlier request has \
made the job, the header `Doyen-Submitted` has the time of that. A different request with that \
key gets 422.

All clients share the keys of a route; with logins, each user has their own. A key expires a day \
after its job ends or its context is created, even if that context was deleted meanwhile.

A refusal frees the key at once. Of several concurrent requests for a refused job, one gets the \
reason, and the others may get 503. A request that timed out before the refusal names a job that \
now answers 404: repeat it. If a context fails to start, the waiting request or the next repeat \
gets the error, and a further repeat starts a new context.

With a key and the header `Prefer: progress`, the request that starts a context gets 503 `in \
progress` as soon as the context waits for the first compilation of the job API.

## Stale reads

A read sees every write acknowledged before it. If the store does not respond within a second, \
the server repeats its last response to the same URL, with the header `Doyen-Stale`, which has \
its age in seconds. Without such a response it answers 503 after `short-timeout`. A server that \
is not a member also marks its responses stale. Livy's routes are never stale.

## Statuses of any route

| status | cause |
| --- | --- |
| 404, 405 | An unknown path (404 for GET, otherwise 405), or a wrong method. A POST may \
override its method with `_method`. |
| 408 | The body stalled for `idle-timeout`, or after that time arrives at under 16 KiB/s. |
| 415 | An unsupported encoding or compression, or a form as of `curl -F`: use `--data-binary \
@FILE`. |
| 501 | `_method` names no HTTP method. |
| 503 | Any route that needs the store may answer so, with `Retry-After`. The request has had no \
effect, unless its code is `in-progress` or `outcome-unknown`. Either way, repeat it with the \
same key, at any server. |";

/// The types of the responses. The types that they refer to are included automatically.
#[derive(OpenApi)]
#[openapi(components(schemas(
    applications::ApplicationFile,
    applications::Posted,
    applications::Upload,
    binaries::Binary,
    binaries::BinaryList,
    binaries::BinaryVersions,
    cluster::Cluster,
    super::drains::DrainReport,
    cluster::Readiness,
    super::connect_sessions::ConnectSession,
    contexts::ContextConfig,
    contexts::ContextReport,
    contexts::ListedContext,
    data::ListedData,
    data::StoredData,
    grants::GrantList,
    jobs::KillOutcome,
    livy::LivyLog,
    livy::LivyMessage,
    livy::LivyState,
    livy::batches::LivyBatches,
    livy::sessions::LivySessions,
    livy::statements::LivyCompletion,
    livy::statements::LivyStatements,
    livy::version::LivyVersion,
    spares::SparePool,
    super::quotas::Quota,
    super::tokens::Token,
    super::tokens::UserObject,
    ErrorResponse,
    JobOutcome<'_>,
    JobReport<'_>,
    ObjectList,
    Success,
)))]
struct Schemas;

pub(super) fn get(routes: impl Iterator<Item = (&'static Route, Description)>) -> Response {
    static DOCUMENT: OnceLock<Bytes> = OnceLock::new();
    let document = DOCUMENT.get_or_init(|| document(routes).to_string().into());
    reply::json_bytes(StatusCode::OK, document.clone())
}

fn document(routes: impl Iterator<Item = (&'static Route, Description)>) -> Value {
    let mut paths = json!({});
    for (route, description) in routes {
        let method = route.method.as_str().to_lowercase();
        paths[route.path][method] = common::complete(description, route).build();
    }
    let mut components = json!(Schemas::openapi().components);
    components["securitySchemes"] = common::security_schemes();
    let lists = [
        INTRODUCTION,
        ErrorCode::LIST,
        OF_ERROR_CLASSES,
        ERROR_CLASSES,
        RULES,
    ];
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Doyen",
            "version": env!("CARGO_PKG_VERSION"),
            "description": lists.map(str::trim).join("\n\n"),
            "license": {"name": "Apache License 2.0", "identifier": env!("CARGO_PKG_LICENSE")},
        },
        "security": common::security(),
        "paths": paths,
        "webhooks": {"jobEnded": {"post": jobs::openapi::callback().build()}},
        "components": components,
    })
}

pub(super) fn describe() -> Description {
    let document = json!({"type": "object"});
    Description::new("monitoring", "Get this document").json(200, &document, "OpenAPI 3.1.")
}
