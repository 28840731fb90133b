//! The REST API. A resource has its handlers, the types of its responses and their description.

mod applications;
mod binaries;
mod cluster;
mod contexts;
mod data;
mod drains;
mod events;
mod grants;
pub(super) mod jobs;
mod logs;
pub mod metrics;
mod openapi;
mod quotas;
pub mod responses;
mod spares;
pub(super) mod suggestions;
mod tokens;

use super::App;
use super::http::operation::Operation;
use super::http::reply::{self, Failure, Outcome};
use super::http::request::ApiRequest;
use super::http::server::Peer;
use super::http::stale;
use super::livy;
use axum::body::Body;
use axum::http::StatusCode;
use doyen_core::records::livy::Kind as LivyKind;

/// Runs the handler of an operation.
#[expect(
    clippy::too_many_lines,
    reason = "a table with one arm for each operation"
)]
pub(super) async fn perform(
    app: &App,
    operation: Operation,
    request: &ApiRequest,
    body: Body,
    peer: Option<Peer>,
) -> Outcome {
    // These reads may get a stale response.
    macro_rules! read {
        ($handler:path) => {
            Ok(stale::read(app, request, || $handler(app, request)).await)
        };
    }
    match operation {
        Operation::ListBinaries => read!(binaries::list),
        Operation::GetBinary => read!(binaries::get),
        Operation::UploadBinary => binaries::upload(app, request, body).await,
        Operation::DeleteBinary => binaries::delete(app, request).await,
        Operation::ListContexts => read!(contexts::list),
        Operation::ResetContexts => contexts::reset(app, request).await,
        Operation::GetContext => read!(contexts::get),
        Operation::CreateContext => contexts::create(app, request, body).await,
        Operation::DeleteContext => contexts::delete(app, request).await,
        Operation::GetContextConfig => read!(contexts::config),
        Operation::GetContextLog => logs::of_context(app, request).await,
        Operation::ListNamedObjects => contexts::list_objects(app, request).await,
        Operation::DropNamedObject => contexts::drop_object(app, request).await,
        Operation::ListSpares => read!(spares::list),
        Operation::ListJobs => read!(jobs::list::list),
        Operation::SubmitJob => jobs::submit::submit(app, request, body).await,
        Operation::GetJob => read!(jobs::get),
        Operation::KillJob => jobs::kill(app, request).await,
        Operation::RerunJob => jobs::rerun::rerun(app, request, body).await,
        Operation::GetJobConfig => read!(jobs::config),
        Operation::GetJobLog => logs::of_job(app, request).await,
        Operation::SubmitApplication => applications::submit(app, request, body).await,
        Operation::ListApplicationFiles => applications::list_files(app, request).await,
        Operation::DeleteApplicationFile => applications::delete_file(app, request).await,
        Operation::UploadApplicationFile => applications::upload(app, request, body).await,
        Operation::SubmitQuery => jobs::query::submit(app, request, body).await,
        Operation::GetJobRows => jobs::rows::get(app, request).await,
        Operation::ListData => read!(data::list),
        Operation::ResetData => data::reset(app, request).await,
        Operation::GetData => data::get(app, request).await,
        Operation::UploadData => data::upload(app, request, body).await,
        Operation::DeleteData => data::delete(app, request).await,
        Operation::ListBinaryVersions => read!(binaries::versions),
        Operation::ListBinaryGrants | Operation::ListContextGrants | Operation::ListDataGrants => {
            read!(grants::list)
        }
        Operation::ShareBinary | Operation::ShareContext | Operation::ShareData => {
            grants::share(app, request).await
        }
        Operation::UnshareBinary | Operation::UnshareContext | Operation::UnshareData => {
            grants::unshare(app, request).await
        }
        Operation::HandOverBinary | Operation::HandOverContext | Operation::HandOverData => {
            grants::hand_over(app, request).await
        }
        Operation::ListQuotas => read!(quotas::list),
        Operation::ListTokens => tokens::list(app, request).await,
        Operation::AddToken => tokens::add(app, request).await,
        Operation::RevokeToken => tokens::revoke(app, request).await,
        Operation::RevokeUserTokens => tokens::revoke_of_user(app, request).await,
        Operation::ListUserObjects => tokens::objects(app, request).await,
        Operation::Events => events::follow(app, request).await,
        Operation::Health | Operation::Live => Ok(reply::success(StatusCode::OK, None)),
        Operation::Ready => Ok(cluster::ready(app)),
        Operation::Metrics => Ok(metrics::prometheus::get(app).await),
        Operation::Metricz => Ok(metrics::get(app)),
        Operation::OpenApi => Ok(openapi::get()),
        Operation::GetCluster => cluster::get(app, request).await,
        Operation::Leave => cluster::leave(app, request, peer),
        Operation::GetDrain => drains::get(app, request).await,
        Operation::DrainServer => drains::begin(app, request).await,
        Operation::UndoDrain => drains::undo(app, request).await,
        Operation::LivyVersion => Ok(livy::version::get()),
        Operation::ListBatches => livy::batches::list(app, request).await,
        Operation::CreateBatch => livy::batches::create(app, request, body).await,
        Operation::GetBatch => livy::batches::get(app, request).await,
        Operation::DeleteBatch => livy::delete(app, request, LivyKind::Batch).await,
        Operation::GetBatchState => livy::state(app, request, LivyKind::Batch).await,
        Operation::GetBatchLog => livy::log::get(app, request, LivyKind::Batch).await,
        Operation::ListSessions => livy::sessions::list(app, request).await,
        Operation::CreateSession => livy::sessions::create(app, request, body).await,
        Operation::GetSession => livy::sessions::get(app, request).await,
        Operation::DeleteSession => livy::delete(app, request, LivyKind::Session).await,
        Operation::GetSessionState => livy::state(app, request, LivyKind::Session).await,
        Operation::GetSessionLog => livy::log::get(app, request, LivyKind::Session).await,
        Operation::StopSession => livy::sessions::stop(app, request).await,
        Operation::InterruptSession => livy::sessions::interrupt(app, request).await,
        Operation::ListStatements => livy::statements::list(app, request).await,
        Operation::PostStatement => livy::statements::post(app, request, body).await,
        Operation::GetStatement => livy::statements::get(app, request).await,
        Operation::CancelStatement => livy::statements::cancel(app, request).await,
        Operation::CompleteCode => livy::statements::complete(app, request, body).await,
    }
}

/// Whether the client can read more than spark-jobserver's form of a response.
fn wants_details(request: &ApiRequest) -> Result<bool, Failure> {
    Ok(request.query.boolean("details")? == Some(true))
}

/// The response to a reset without its parameter, as in spark-jobserver.
fn missing_reset() -> Outcome {
    let text = "Request is missing required query parameter 'reset'";
    Ok(reply::text(StatusCode::NOT_FOUND, text))
}
