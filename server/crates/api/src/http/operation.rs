//! The table of operations. Routing, permissions and the OpenAPI document all work from it.

use axum::http::Method;

/// One method on one path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    ListBinaries,
    GetBinary,
    UploadBinary,
    DeleteBinary,
    ListContexts,
    ResetContexts,
    GetContext,
    CreateContext,
    DeleteContext,
    GetContextConfig,
    GetContextLog,
    ListNamedObjects,
    DropNamedObject,
    ListSpares,
    ListJobs,
    SubmitJob,
    GetJob,
    KillJob,
    RerunJob,
    GetJobConfig,
    GetJobLog,
    SubmitApplication,
    ListApplicationFiles,
    UploadApplicationFile,
    DeleteApplicationFile,
    SubmitQuery,
    GetJobRows,
    ListData,
    ResetData,
    GetData,
    UploadData,
    DeleteData,
    ListBinaryVersions,
    ListBinaryGrants,
    ShareBinary,
    UnshareBinary,
    ListContextGrants,
    ShareContext,
    UnshareContext,
    ListDataGrants,
    ShareData,
    UnshareData,
    HandOverBinary,
    HandOverContext,
    HandOverData,
    ListQuotas,
    ListTokens,
    AddToken,
    RevokeToken,
    RevokeUserTokens,
    ListUserObjects,
    Events,
    Health,
    Live,
    Ready,
    Metrics,
    Metricz,
    OpenApi,
    GetCluster,
    Leave,
    GetDrain,
    DrainServer,
    UndoDrain,
    LivyVersion,
    ListBatches,
    CreateBatch,
    GetBatch,
    DeleteBatch,
    GetBatchState,
    GetBatchLog,
    ListSessions,
    CreateSession,
    GetSession,
    DeleteSession,
    GetSessionState,
    GetSessionLog,
    StopSession,
    InterruptSession,
    ListStatements,
    PostStatement,
    GetStatement,
    CancelStatement,
    CompleteCode,
}

/// Every operation with its method and path. The methods of a path are in the order in which a 405
/// response lists them.
#[rustfmt::skip]
pub(crate) const OPERATIONS: &[(Operation, Method, &str)] = &[
    (Operation::ListBinaries, Method::GET, "/binaries"),
    (Operation::GetBinary, Method::GET, "/binaries/{name}"),
    (Operation::UploadBinary, Method::POST, "/binaries/{name}"),
    (Operation::DeleteBinary, Method::DELETE, "/binaries/{name}"),
    (Operation::ListContexts, Method::GET, "/contexts"),
    (Operation::ResetContexts, Method::PUT, "/contexts"),
    (Operation::GetContext, Method::GET, "/contexts/{name}"),
    (Operation::CreateContext, Method::POST, "/contexts/{name}"),
    (Operation::DeleteContext, Method::DELETE, "/contexts/{name}"),
    (Operation::GetContextConfig, Method::GET, "/contexts/{name}/config"),
    (Operation::GetContextLog, Method::GET, "/contexts/{name}/log"),
    (Operation::ListNamedObjects, Method::GET, "/contexts/{name}/objects"),
    (Operation::DropNamedObject, Method::DELETE, "/contexts/{name}/objects/{object}"),
    (Operation::ListSpares, Method::GET, "/spares"),
    (Operation::ListJobs, Method::GET, "/jobs"),
    (Operation::SubmitJob, Method::POST, "/jobs"),
    (Operation::GetJob, Method::GET, "/jobs/{id}"),
    (Operation::KillJob, Method::DELETE, "/jobs/{id}"),
    (Operation::RerunJob, Method::POST, "/jobs/{id}/rerun"),
    (Operation::GetJobConfig, Method::GET, "/jobs/{id}/config"),
    (Operation::GetJobLog, Method::GET, "/jobs/{id}/log"),
    (Operation::SubmitApplication, Method::POST, "/applications"),
    (Operation::ListApplicationFiles, Method::GET, "/applications/files"),
    (Operation::DeleteApplicationFile, Method::DELETE, "/applications/files"),
    (Operation::UploadApplicationFile, Method::POST, "/applications/files/{name}"),
    (Operation::SubmitQuery, Method::POST, "/contexts/{name}/sql"),
    (Operation::GetJobRows, Method::GET, "/jobs/{id}/rows"),
    (Operation::ListData, Method::GET, "/data"),
    (Operation::ResetData, Method::PUT, "/data"),
    (Operation::GetData, Method::GET, "/data/{name}"),
    (Operation::UploadData, Method::POST, "/data/{name}"),
    (Operation::DeleteData, Method::DELETE, "/data/{name}"),
    (Operation::ListBinaryVersions, Method::GET, "/binaries/{name}/versions"),
    (Operation::ListBinaryGrants, Method::GET, "/binaries/{name}/grants"),
    (Operation::ShareBinary, Method::POST, "/binaries/{name}/grants"),
    (Operation::UnshareBinary, Method::DELETE, "/binaries/{name}/grants"),
    (Operation::ListContextGrants, Method::GET, "/contexts/{name}/grants"),
    (Operation::ShareContext, Method::POST, "/contexts/{name}/grants"),
    (Operation::UnshareContext, Method::DELETE, "/contexts/{name}/grants"),
    (Operation::ListDataGrants, Method::GET, "/data/{name}/grants"),
    (Operation::ShareData, Method::POST, "/data/{name}/grants"),
    (Operation::UnshareData, Method::DELETE, "/data/{name}/grants"),
    (Operation::HandOverBinary, Method::PUT, "/binaries/{name}/owner"),
    (Operation::HandOverContext, Method::PUT, "/contexts/{name}/owner"),
    (Operation::HandOverData, Method::PUT, "/data/{name}/owner"),
    (Operation::ListQuotas, Method::GET, "/quotas"),
    (Operation::ListTokens, Method::GET, "/tokens"),
    (Operation::AddToken, Method::PUT, "/tokens/{id}"),
    (Operation::RevokeToken, Method::DELETE, "/tokens/{id}"),
    (Operation::RevokeUserTokens, Method::DELETE, "/users/{user}/tokens"),
    (Operation::ListUserObjects, Method::GET, "/users/{user}/objects"),
    (Operation::Events, Method::GET, "/events"),
    (Operation::Health, Method::GET, "/healthz"),
    (Operation::Live, Method::GET, "/livez"),
    (Operation::Ready, Method::GET, "/readyz"),
    (Operation::Metrics, Method::GET, "/metrics"),
    (Operation::Metricz, Method::GET, "/metricz"),
    (Operation::OpenApi, Method::GET, "/openapi.json"),
    (Operation::GetCluster, Method::GET, "/cluster"),
    (Operation::Leave, Method::POST, "/cluster/leave"),
    (Operation::GetDrain, Method::GET, "/cluster/drains/{server}"),
    (Operation::DrainServer, Method::PUT, "/cluster/drains/{server}"),
    (Operation::UndoDrain, Method::DELETE, "/cluster/drains/{server}"),
    (Operation::LivyVersion, Method::GET, "/version"),
    (Operation::ListBatches, Method::GET, "/batches"),
    (Operation::CreateBatch, Method::POST, "/batches"),
    (Operation::GetBatch, Method::GET, "/batches/{id}"),
    (Operation::DeleteBatch, Method::DELETE, "/batches/{id}"),
    (Operation::GetBatchState, Method::GET, "/batches/{id}/state"),
    (Operation::GetBatchLog, Method::GET, "/batches/{id}/log"),
    (Operation::ListSessions, Method::GET, "/sessions"),
    (Operation::CreateSession, Method::POST, "/sessions"),
    (Operation::GetSession, Method::GET, "/sessions/{id}"),
    (Operation::DeleteSession, Method::DELETE, "/sessions/{id}"),
    (Operation::GetSessionState, Method::GET, "/sessions/{id}/state"),
    (Operation::GetSessionLog, Method::GET, "/sessions/{id}/log"),
    (Operation::StopSession, Method::POST, "/sessions/{id}/stop"),
    (Operation::InterruptSession, Method::POST, "/sessions/{id}/interrupt"),
    (Operation::ListStatements, Method::GET, "/sessions/{id}/statements"),
    (Operation::PostStatement, Method::POST, "/sessions/{id}/statements"),
    (Operation::GetStatement, Method::GET, "/sessions/{id}/statements/{statement}"),
    (Operation::CancelStatement, Method::POST, "/sessions/{id}/statements/{statement}/cancel"),
    (Operation::CompleteCode, Method::POST, "/sessions/{id}/completion"),
];

/// The operations of a path, given as its decoded segments.
pub(crate) fn at(segments: &[String]) -> impl Iterator<Item = (Operation, &'static Method)> {
    // As in spark-jobserver, anything may follow `/healthz`.
    let segments = match segments {
        [first, ..] if first == "healthz" => &segments[..1],
        _ => segments,
    };
    OPERATIONS
        .iter()
        .filter(move |(_, _, path)| matches(path, segments))
        .map(|(operation, method, _)| (*operation, method))
}

pub(crate) fn matches(path: &str, segments: &[String]) -> bool {
    let mut given = segments.iter();
    let mut parts = path.split_terminator('/').skip(1);
    let fits = |part: &str| {
        given
            .next()
            .is_some_and(|segment| part.starts_with('{') || part == segment)
    };
    parts.all(fits) && given.next().is_none()
}

impl Operation {
    /// Probes and descriptions of the server answer at once, also while the server joins.
    pub(crate) const fn needs_cluster(self) -> bool {
        !matches!(
            self,
            Self::Health
                | Self::Live
                | Self::Ready
                | Self::Metrics
                | Self::Metricz
                | Self::OpenApi
                | Self::GetCluster
                | Self::Leave
                | Self::LivyVersion
        )
    }

    /// Whether it belongs to Livy's API, which has errors of its own and no stale responses.
    pub(crate) fn is_of_livy(self) -> bool {
        let roots = ["/batches", "/sessions", "/version"];
        OPERATIONS.iter().any(|(operation, _, path)| {
            *operation == self && roots.iter().any(|root| path.starts_with(root))
        })
    }

    /// Whether it creates something for clients that repeat it after any 5xx, without a key.
    pub(crate) const fn is_repeated_blindly(self) -> bool {
        matches!(self, Self::CreateSession | Self::PostStatement)
    }

    /// Whether it creates a context, a job or an upload, which a quota may refuse.
    pub(crate) const fn is_charged(self) -> bool {
        matches!(
            self,
            Self::UploadBinary
                | Self::CreateContext
                | Self::SubmitJob
                | Self::RerunJob
                | Self::SubmitApplication
                | Self::UploadApplicationFile
                | Self::SubmitQuery
                | Self::UploadData
                | Self::CreateBatch
                | Self::CreateSession
                | Self::PostStatement
                | Self::CompleteCode
        )
    }

    /// Whether a successful response is JSON.
    pub(crate) const fn returns_json(self) -> bool {
        !matches!(
            self,
            Self::GetContextLog
                | Self::GetJobLog
                | Self::GetJobRows
                | Self::GetData
                | Self::Events
                | Self::Metrics
                | Self::Metricz
        )
    }
}
