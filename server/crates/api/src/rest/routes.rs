//! The table of routes of the REST API and of Livy's. Routing, permissions, limits, metrics and the
//! OpenAPI document all come from it.
//!
//! ```text
//! OperationId: METHOD "/path", permission, Demand, Content, Charge,
//!     handler, description;
//! ```
//!
//! No column has a default; [`Route`] explains those of the first line. A 405 response lists the
//! methods of a path in the order of their rows.

use super::{
    applications, binaries, cluster, connect_sessions, contexts, data, drains, events, grants,
    jobs, logs, metrics, openapi, quotas, spares, tokens,
};
use crate::description::Description;
use crate::http::reply::{self, Outcome};
use crate::http::request::ApiRequest;
use crate::http::route::{Charge, Content, Demand, OperationId, Route, matches};
use crate::http::server::Peer;
use crate::http::stale;
use crate::{App, livy};
use axum::body::Body;
use axum::http::{Method, StatusCode};
use doyen_auth::Permission::{self, *};
use doyen_core::records::livy::Kind as LivyKind;
use doyen_service::grants::Kind;

/// The permission of a route that needs no login.
const PUBLIC: Option<Permission> = None;

macro_rules! routes {
    (|$app:ident, $request:ident, $body:ident, $peer:ident| $(
        $name:ident: $method:ident $path:literal, $permission:expr,
        $demand:ident, $content:ident, $charge:ident, $handler:expr, $description:expr;
    )*) => {
        /// A row of the table.
        #[derive(Clone, Copy)]
        pub(crate) enum Operation { $($name),* }

        const OPERATIONS: &[Operation] = &[$(Operation::$name),*];

        pub(crate) const ROUTES: &[Route] = &[$(Route {
            id: OperationId { row: Operation::$name as usize, name: stringify!($name) },
            method: Method::$method,
            path: $path,
            permission: $permission,
            demand: Demand::$demand,
            content: Content::$content,
            charge: Charge::$charge,
        }),*];

        impl Operation {
            /// Runs the handler.
            pub(crate) async fn perform(
                self,
                $app: &App,
                $request: &ApiRequest,
                $body: Body,
                $peer: Option<Peer>,
            ) -> Outcome {
                match self { $(Self::$name => $handler),* }
            }

            fn describe(self) -> Description {
                match self { $(Self::$name => $description),* }
            }
        }

        #[deny(unreachable_patterns, reason = "two rows have the same method and path")]
        const _: fn(&str) = |route| match route {
            $(concat!(stringify!($method), " ", $path) => {})*
            _ => {}
        };
    };
    ($($incomplete:tt)*) => {
        compile_error!(
            "a row is incomplete; write `Name: METHOD \"/path\", permission, Demand, Content, Charge, \
             handler, description;`"
        );
    };
}

/// Calls a handler that only reads. While the store is unavailable, the response may be stale.
macro_rules! or_stale {
    ($handler:path, $app:ident, $request:ident) => {
        Ok(stale::read($app, $request, || $handler($app, $request)).await)
    };
}

routes! {
    |app, request, body, peer|

    // Binaries
    ListBinaries: GET "/binaries", Some(BinariesRead), List, Json, Free,
        or_stale!(binaries::list, app, request), binaries::describe_list();
    GetBinary: GET "/binaries/{name}", Some(BinariesRead), Plain, Json, Free,
        or_stale!(binaries::get, app, request), binaries::describe_get();
    UploadBinary: POST "/binaries/{name}", Some(BinariesUpload), Plain, Json, Charged,
        binaries::upload(app, request, body).await, binaries::describe_upload();
    DeleteBinary: DELETE "/binaries/{name}", Some(BinariesDelete), Plain, Json, Free,
        binaries::delete(app, request).await, binaries::describe_delete();

    // Contexts
    ListContexts: GET "/contexts", Some(ContextsRead), List, Json, Free,
        or_stale!(contexts::list, app, request), contexts::openapi::list();
    ResetContexts: PUT "/contexts", Some(ContextsReset), Stop, Json, Free,
        contexts::reset(app, request).await, contexts::openapi::reset();
    GetContext: GET "/contexts/{name}", Some(ContextsRead), Plain, Json, Free,
        or_stale!(contexts::get, app, request), contexts::openapi::get();
    CreateContext: POST "/contexts/{name}", Some(ContextsStart), Plain, Json, Charged,
        contexts::create(app, request, body).await, contexts::openapi::create();
    DeleteContext: DELETE "/contexts/{name}", Some(ContextsDelete), Stop, Json, Free,
        contexts::delete(app, request).await, contexts::openapi::delete();
    GetContextConfig: GET "/contexts/{name}/config", Some(ContextsRead), List, Json, Free,
        or_stale!(contexts::config, app, request), contexts::openapi::config();
    GetContextLog: GET "/contexts/{name}/log", Some(ContextsLog), Download, Stream, Free,
        logs::of_context(app, request).await, contexts::openapi::log();
    ListNamedObjects: GET "/contexts/{name}/objects", Some(ObjectsRead), Plain, Json, Free,
        contexts::list_objects(app, request).await, contexts::openapi::list_objects();
    DropNamedObject: DELETE "/contexts/{name}/objects/{object}", Some(ObjectsDelete), Plain, Json, Free,
        contexts::drop_object(app, request).await, contexts::openapi::drop_object();
    ListSpares: GET "/spares", Some(ClusterRead), List, Json, Free,
        or_stale!(spares::list, app, request), spares::describe();

    // Jobs, applications and queries
    ListJobs: GET "/jobs", Some(JobsRead), LongList, Json, Free,
        or_stale!(jobs::list::list, app, request), jobs::openapi::list();
    SubmitJob: POST "/jobs", Some(JobsStart), Plain, Json, Charged,
        jobs::submit::submit(app, request, body).await, jobs::openapi::submit();
    GetJob: GET "/jobs/{id}", Some(JobsRead), Plain, Json, Free,
        or_stale!(jobs::get, app, request), jobs::openapi::get();
    KillJob: DELETE "/jobs/{id}", Some(JobsDelete), Stop, Json, Free,
        jobs::kill(app, request).await, jobs::openapi::kill();
    RerunJob: POST "/jobs/{id}/rerun", Some(JobsStart), Plain, Json, Charged,
        jobs::rerun::rerun(app, request, body).await, jobs::rerun::describe();
    GetJobConfig: GET "/jobs/{id}/config", Some(JobsRead), Plain, Json, Free,
        or_stale!(jobs::config, app, request), jobs::openapi::config();
    GetJobLog: GET "/jobs/{id}/log", Some(JobsLog), Download, Stream, Free,
        logs::of_job(app, request).await, jobs::openapi::log();
    SubmitApplication: POST "/applications", Some(JobsStart), Plain, Json, Charged,
        applications::submit(app, request, body).await, applications::describe_submit();
    ListApplicationFiles: GET "/applications/files", Some(BinariesRead), List, Json, Free,
        applications::list_files(app, request).await, applications::describe_list_files();
    FindApplicationFile: GET "/applications/files/{name}", Some(BinariesUpload), Plain, Json, Free,
        applications::find_file(app, request).await, applications::describe_find_file();
    UploadApplicationFile: POST "/applications/files/{name}", Some(BinariesUpload), Plain, Json, Charged,
        applications::upload(app, request, body).await, applications::describe_upload();
    DeleteApplicationFile: DELETE "/applications/files", Some(BinariesDelete), Plain, Json, Free,
        applications::delete_file(app, request).await, applications::describe_delete_file();
    GetJobFiles: GET "/jobs/{id}/files", Some(JobsRead), Download, Raw, Free,
        jobs::fetched::get(app, request).await, jobs::fetched::describe();
    SubmitQuery: POST "/contexts/{name}/sql", Some(JobsStart), Plain, Json, Charged,
        jobs::query::submit(app, request, body).await, jobs::openapi::query();
    SubmitPersonalQuery: POST "/sql", Some(JobsStart), Plain, Json, Charged,
        jobs::query::submit(app, request, body).await, jobs::openapi::personal_query();
    GetJobRows: GET "/jobs/{id}/rows", Some(JobsRead), Plain, Stream, Free,
        jobs::rows::get(app, request).await, jobs::openapi::rows();
    ListConnectSessions: GET "/connect/sessions", Some(JobsRead), List, Json, Free,
        connect_sessions::list(app, request).await, connect_sessions::describe_list();
    EndConnectSession: DELETE "/connect/sessions/{id}", Some(JobsDelete), Stop, Json, Free,
        connect_sessions::end(app, request).await, connect_sessions::describe_end();
    KillConnectQuery: DELETE "/connect/queries/{id}", Some(JobsDelete), Stop, Json, Free,
        connect_sessions::kill(app, request).await, connect_sessions::describe_kill();

    // Data files
    ListData: GET "/data", Some(DataRead), List, Json, Free,
        or_stale!(data::list, app, request), data::describe_list();
    ResetData: PUT "/data", Some(DataReset), Plain, Json, Free,
        data::reset(app, request).await, data::describe_reset();
    GetData: GET "/data/{name}", Some(DataRead), Download, Raw, Free,
        data::get(app, request).await, data::describe_get();
    UploadData: POST "/data/{name}", Some(DataUpload), Plain, Json, Charged,
        data::upload(app, request, body).await, data::describe_upload();
    DeleteData: DELETE "/data/{name}", Some(DataDelete), Plain, Json, Free,
        data::delete(app, request).await, data::describe_delete();

    // Versions, grants and owners
    ListBinaryVersions: GET "/binaries/{name}/versions", Some(BinariesRead), Plain, Json, Free,
        or_stale!(binaries::versions, app, request), binaries::describe_versions();
    ListBinaryGrants: GET "/binaries/{name}/grants", Some(BinariesRead), Plain, Json, Free,
        or_stale!(grants::list, app, request), grants::describe_list(Kind::Binary);
    ShareBinary: POST "/binaries/{name}/grants", Some(BinariesUpload), Plain, Json, Free,
        grants::share(app, request).await, grants::describe_share(Kind::Binary);
    UnshareBinary: DELETE "/binaries/{name}/grants", Some(BinariesUpload), Stop, Json, Free,
        grants::unshare(app, request).await, grants::describe_unshare(Kind::Binary);
    ListContextGrants: GET "/contexts/{name}/grants", Some(ContextsRead), Plain, Json, Free,
        or_stale!(grants::list, app, request), grants::describe_list(Kind::Context);
    ShareContext: POST "/contexts/{name}/grants", Some(ContextsStart), Plain, Json, Free,
        grants::share(app, request).await, grants::describe_share(Kind::Context);
    UnshareContext: DELETE "/contexts/{name}/grants", Some(ContextsStart), Stop, Json, Free,
        grants::unshare(app, request).await, grants::describe_unshare(Kind::Context);
    ListDataGrants: GET "/data/{name}/grants", Some(DataRead), Plain, Json, Free,
        or_stale!(grants::list, app, request), grants::describe_list(Kind::DataFile);
    ShareData: POST "/data/{name}/grants", Some(DataUpload), Plain, Json, Free,
        grants::share(app, request).await, grants::describe_share(Kind::DataFile);
    UnshareData: DELETE "/data/{name}/grants", Some(DataUpload), Stop, Json, Free,
        grants::unshare(app, request).await, grants::describe_unshare(Kind::DataFile);
    // These names are released: they are operation ids and labels of metrics.
    HandOverBinary: PUT "/binaries/{name}/owner", Some(BinariesUpload), Plain, Json, Free,
        grants::transfer(app, request).await, grants::describe_transfer(Kind::Binary);
    HandOverContext: PUT "/contexts/{name}/owner", Some(ContextsStart), Plain, Json, Free,
        grants::transfer(app, request).await, grants::describe_transfer(Kind::Context);
    HandOverData: PUT "/data/{name}/owner", Some(DataUpload), Plain, Json, Free,
        grants::transfer(app, request).await, grants::describe_transfer(Kind::DataFile);

    // Quotas, tokens and users
    ListQuotas: GET "/quotas", Some(JobsRead), List, Json, Free,
        or_stale!(quotas::list, app, request), quotas::describe_list();
    ListTokens: GET "/tokens", Some(Tokens), List, Json, Free,
        tokens::list(app, request).await, tokens::describe_list();
    AddToken: PUT "/tokens/{id}", Some(Tokens), Plain, Json, Free,
        tokens::add(app, request).await, tokens::describe_add();
    RevokeToken: DELETE "/tokens/{id}", Some(Tokens), Stop, Json, Free,
        tokens::revoke(app, request).await, tokens::describe_revoke();
    RevokeUserTokens: DELETE "/users/{user}/tokens", Some(Tokens), Stop, Json, Free,
        tokens::revoke_of_user(app, request).await, tokens::describe_revoke_of_user();
    ListUserObjects: GET "/users/{user}/objects", Some(Tokens), List, Json, Free,
        tokens::objects(app, request).await, tokens::describe_objects();

    // Monitoring
    Events: GET "/events", Some(EventsRead), Follower, Stream, Free,
        events::follow(app, request).await, events::describe();
    Health: GET "/healthz", PUBLIC, Probe, Json, Free,
        Ok(reply::success(StatusCode::OK, None)), cluster::describe_live();
    Live: GET "/livez", PUBLIC, Probe, Json, Free,
        Ok(reply::success(StatusCode::OK, None)), cluster::describe_live();
    Ready: GET "/readyz", PUBLIC, Probe, Json, Free,
        Ok(cluster::ready(app)), cluster::describe_ready();
    Metrics: GET "/metrics", Some(MetricsRead), Probe, Raw, Free,
        Ok(metrics::prometheus::get(app).await), metrics::describe_prometheus();
    Metricz: GET "/metricz", Some(MetricsRead), Probe, Raw, Free,
        Ok(metrics::get(app, ROUTES)), metrics::describe_metrics();
    OpenApi: GET "/openapi.json", PUBLIC, Probe, Json, Free,
        Ok(openapi::get(descriptions())), openapi::describe();

    // The cluster
    GetCluster: GET "/cluster", Some(ClusterRead), Probe, Json, Free,
        cluster::get(app, request).await, cluster::describe_get();
    Leave: POST "/cluster/leave", Some(ClusterLeave), Probe, Json, Free,
        cluster::leave(app, request, peer), cluster::describe_leave();
    GetDrain: GET "/cluster/drains/{server}", Some(Drain), List, Json, Free,
        drains::get(app, request).await, drains::describe_get();
    DrainServer: PUT "/cluster/drains/{server}", Some(Drain), Stop, Json, Free,
        drains::begin(app, request).await, drains::describe_begin();
    UndoDrain: DELETE "/cluster/drains/{server}", Some(Drain), Stop, Json, Free,
        drains::undo(app, request).await, drains::describe_undo();

    // Livy's API
    LivyVersion: GET "/version", PUBLIC, Probe, Json, Free,
        Ok(livy::version::get()), livy::version::describe();
    ListBatches: GET "/batches", Some(JobsRead), List, Json, Free,
        livy::batches::list(app, request).await, livy::batches::describe_list();
    CreateBatch: POST "/batches", Some(JobsStart), Plain, Json, Charged,
        livy::batches::create(app, request, body).await, livy::batches::describe_create();
    GetBatch: GET "/batches/{id}", Some(JobsRead), Poll, Json, Free,
        livy::batches::get(app, request).await, livy::batches::describe_get();
    DeleteBatch: DELETE "/batches/{id}", Some(JobsDelete), Stop, Json, Free,
        livy::delete(app, request, LivyKind::Batch).await, livy::batches::describe_delete();
    GetBatchState: GET "/batches/{id}/state", Some(JobsRead), Poll, Json, Free,
        livy::state(app, request, LivyKind::Batch).await, livy::batches::describe_state();
    GetBatchLog: GET "/batches/{id}/log", Some(JobsLog), LogPoll, Json, Free,
        livy::log::get(app, request, LivyKind::Batch).await, livy::batches::describe_log();
    ListSessions: GET "/sessions", Some(JobsRead), List, Json, Free,
        livy::sessions::list(app, request).await, livy::sessions::describe_list();
    CreateSession: POST "/sessions", Some(JobsStart), Plain, Json, ChargedWithoutKey,
        livy::sessions::create(app, request, body).await, livy::sessions::describe_create();
    GetSession: GET "/sessions/{id}", Some(JobsRead), Poll, Json, Free,
        livy::sessions::get(app, request).await, livy::sessions::describe_get();
    DeleteSession: DELETE "/sessions/{id}", Some(JobsDelete), Stop, Json, Free,
        livy::delete(app, request, LivyKind::Session).await, livy::sessions::describe_delete();
    GetSessionState: GET "/sessions/{id}/state", Some(JobsRead), Poll, Json, Free,
        livy::state(app, request, LivyKind::Session).await, livy::sessions::describe_state();
    GetSessionLog: GET "/sessions/{id}/log", Some(JobsLog), LogPoll, Json, Free,
        livy::log::get(app, request, LivyKind::Session).await, livy::sessions::describe_log();
    StopSession: POST "/sessions/{id}/stop", Some(JobsDelete), Stop, Json, Free,
        livy::sessions::stop(app, request).await, livy::sessions::describe_stop();
    InterruptSession: POST "/sessions/{id}/interrupt", Some(JobsDelete), Stop, Json, Free,
        livy::sessions::interrupt(app, request).await, livy::sessions::describe_interrupt();
    ListStatements: GET "/sessions/{id}/statements", Some(JobsRead), List, Json, Free,
        livy::statements::list(app, request).await, livy::statements::describe_list();
    PostStatement: POST "/sessions/{id}/statements", Some(JobsStart), Plain, Json, ChargedWithoutKey,
        livy::statements::post(app, request, body).await, livy::statements::describe_post();
    GetStatement: GET "/sessions/{id}/statements/{statement}", Some(JobsRead), Poll, Json, Free,
        livy::statements::get(app, request).await, livy::statements::describe_get();
    CancelStatement: POST "/sessions/{id}/statements/{statement}/cancel", Some(JobsDelete), Stop, Json, Free,
        livy::statements::cancel(app, request).await, livy::statements::describe_cancel();
    CompleteCode: POST "/sessions/{id}/completion", Some(JobsStart), Plain, Json, Charged,
        livy::statements::complete(app, request, body).await, livy::statements::describe_complete();
}

impl Operation {
    /// The operations of a path, given as its decoded segments.
    pub(crate) fn at(segments: &[String]) -> impl Iterator<Item = Self> {
        // As in spark-jobserver, anything may follow `/healthz`.
        let segments = match segments {
            [first, ..] if first == "healthz" => &segments[..1],
            _ => segments,
        };
        let all = OPERATIONS.iter().copied();
        all.filter(move |operation| matches(operation.route().path, segments))
    }

    pub(crate) fn find(method: &Method, segments: &[String]) -> Option<Self> {
        Self::at(segments).find(|operation| operation.route().method == method)
    }

    pub(crate) const fn route(self) -> &'static Route {
        &ROUTES[self as usize]
    }
}

fn descriptions() -> impl Iterator<Item = (&'static Route, Description)> {
    OPERATIONS
        .iter()
        .map(|operation| (operation.route(), operation.describe()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `/jobs/count` must stand before `/jobs/{id}`.
    #[test]
    fn no_row_hides_a_later_one() {
        for route in ROUTES {
            let segments = route.path.split('/').filter(|segment| !segment.is_empty());
            let segments: Vec<_> = segments.map(str::to_owned).collect();
            let found = Operation::find(&route.method, &segments).unwrap();
            assert_eq!(found.route().path, route.path);
        }
    }
}
