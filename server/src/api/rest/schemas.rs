//! Schemas for the OpenAPI document, of the JSON that handlers write without a type of their own.
//! Doc comments become descriptions.
#![allow(dead_code, reason = "only the schemas of these types are used")]

use crate::storage::logs::status::{ObjectList, Progress};
use serde_json::Value;
use std::collections::BTreeMap;
use utoipa::{OpenApi, ToSchema};

/// Collects the schemas; those that they refer to come along.
#[derive(OpenApi)]
#[openapi(components(schemas(
    Binary,
    BinaryList,
    CallbackStatus,
    Cluster,
    ContextConfig,
    ContextState,
    ErrorResponse,
    JobOutcome,
    KillOutcome,
    ObjectList,
    Progress,
    Readiness,
    StoredData,
    Success,
)))]
pub(super) struct Schemas;

/// The request was carried out.
#[derive(ToSchema)]
struct Success {
    #[schema(pattern = "^SUCCESS$")]
    status: String,
    /// What was done.
    #[schema(nullable = false)]
    result: Option<String>,
    /// Parts of the request that had no effect.
    #[schema(nullable = false)]
    warnings: Option<Vec<String>>,
}

/// The request was refused or has failed.
#[derive(ToSchema)]
struct ErrorResponse {
    /// `ERROR`, or a more specific label such as `VALIDATION FAILED` or `NO SLOTS AVAILABLE`.
    status: String,
    result: ErrorReason,
}

/// A message, or an exception.
#[derive(ToSchema)]
#[serde(untagged)]
enum ErrorReason {
    Message(String),
    Exception(Exception),
}

/// An exception of a job, a driver or the server.
#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
pub(super) struct Exception {
    message: String,
    error_class: String,
    /// The stack trace, or the end of an executable's output.
    stack: String,
}

#[derive(ToSchema)]
enum BinaryType {
    Jar,
    Egg,
    Wheel,
    Executable,
}

/// The newest version of a binary.
#[derive(ToSchema)]
#[schema(rename_all = "kebab-case")]
struct Binary {
    /// Its name. Absent in the list, where the name is the key.
    #[schema(nullable = false)]
    app_name: Option<String>,
    binary_type: BinaryType,
    #[schema(format = DateTime)]
    upload_time: String,
}

/// The binaries by name.
#[derive(ToSchema)]
struct BinaryList(BTreeMap<String, Binary>);

#[derive(ToSchema)]
#[schema(rename_all = "UPPERCASE")]
pub(super) enum ContextState {
    Started,
    Running,
    Restarting,
    Stopping,
    Finished,
    Killed,
    Error,
}

/// What a context was started with. Secrets are masked.
#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct ContextConfig {
    id: String,
    name: String,
    /// The request's settings, merged with the server's.
    settings: BTreeMap<String, Value>,
    /// Settings that had no effect.
    warnings: Vec<String>,
    #[schema(nullable = false)]
    spark_version: Option<String>,
    #[schema(nullable = false)]
    scala_version: Option<String>,
    /// The configuration that Spark really got.
    #[schema(nullable = false)]
    spark_conf: Option<BTreeMap<String, String>>,
}

#[derive(ToSchema)]
#[schema(rename_all = "UPPERCASE")]
pub(super) enum JobStatus {
    Started,
    Queued,
    Running,
    Restarting,
    Finished,
    Error,
    Killed,
}

#[derive(ToSchema)]
#[schema(rename_all = "UPPERCASE")]
pub(super) enum CallbackStatus {
    Waiting,
    Sending,
    Retrying,
    Delivered,
    Failed,
}

/// How a job has ended.
#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct JobOutcome {
    job_id: String,
    /// Absent if the job has finished.
    #[schema(nullable = false)]
    status: Option<JobStatus>,
    /// Its return value; with `status`, an `Exception`.
    result: Value,
}

/// The job was killed, or had failed before.
#[derive(ToSchema)]
struct KillOutcome {
    #[schema(pattern = "^(KILLED|ERROR)$")]
    status: String,
    #[schema(nullable = false, rename = "ERROR")]
    error: Option<Exception>,
}

/// A data file was stored.
#[derive(ToSchema)]
struct StoredData {
    result: DataFile,
}

#[derive(ToSchema)]
struct DataFile {
    /// The name to read or delete it by.
    filename: String,
}

/// Whether a proxy should send requests to this server.
#[derive(ToSchema)]
struct Readiness {
    #[schema(pattern = "^(ready|degraded|not ready)$")]
    status: String,
    warnings: Vec<String>,
    /// Why it is not ready.
    #[schema(nullable = false)]
    reason: Option<String>,
    /// A problem with the metadata store.
    #[schema(nullable = false)]
    store: Option<String>,
    /// A problem with the binary store.
    #[schema(nullable = false)]
    binaries: Option<String>,
}

/// One server's view of the cluster.
#[derive(ToSchema)]
struct Cluster {
    #[schema(rename = "self")]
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
    strategy: String,
    /// The quorum, under `static-quorum`.
    quorum_size: Option<u64>,
    /// Servers by age, then drivers.
    members: Vec<Member>,
}

/// One run of a process.
#[derive(ToSchema)]
struct Identity {
    /// `HOST:PORT` of its cluster port.
    address: String,
    incarnation: String,
}

/// A server or a driver.
#[derive(ToSchema)]
struct Member {
    address: String,
    incarnation: String,
    #[schema(pattern = "^(server|driver)$")]
    role: String,
    status: MemberStatus,
    /// 0 for the oldest server; null for drivers.
    age: Option<u64>,
    reachable: bool,
    version: String,
    /// The context of a driver.
    context: Option<String>,
}

#[derive(ToSchema)]
enum MemberStatus {
    Joining,
    WeaklyUp,
    Up,
    Leaving,
    Exiting,
    Down,
}
