//! Stops all contexts of a caller, as [`Reset`] decides.

use super::configured;
use crate::grants::SharedContexts;
use crate::{Error, GatewayRequest, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::jobs::reset::{
    ContextStop, Deletion, DeletionResponse, NotEnded, Reset, ResetMode, ResetRequest,
    ResetResponse, StopPolicy,
};
use doyen_core::output::Answer;
use doyen_core::records::call::DeletionMode;
use doyen_support::task_runner::run_task;
use futures_util::{StreamExt, stream};
use std::sync::Arc;

/// Stops the contexts, and then starts those of the configuration.
pub async fn reset(service: &Arc<Service>, caller: &Caller) -> Result<(), Error> {
    let reset = prepare(service, caller, ResetMode::Sync).await?;
    let left = run(Arc::clone(service), reset, caller.owner().to_owned()).await;
    if left.is_empty() {
        return Ok(());
    }
    service.check_disk()?;
    let left = left.join(", ");
    Err(Error::Internal(format!(
        "these contexts did not stop in time: {left}"
    )))
}

/// Stops them in the background and, as spark-jobserver does, starts none.
pub async fn begin(service: &Arc<Service>, caller: &Caller) -> Result<(), Error> {
    let reset = prepare(service, caller, ResetMode::Background).await?;
    let stopping = run(Arc::clone(service), reset, caller.owner().to_owned());
    tokio::spawn(async move {
        for name in stopping.await {
            tracing::warn!(name, "a reset did not stop this context in time");
        }
    });
    Ok(())
}

async fn prepare(service: &Service, caller: &Caller, mode: ResetMode) -> Result<Reset, Error> {
    caller.require(Permission::ContextsReset)?;
    let read =
        || async { tokio::try_join!(service.read_contexts(), SharedContexts::of(service, caller)) };
    let ((contexts, _), shared) = service
        .patiently(service.settings.operation_timeout, read)
        .await?;
    let with_owner = |context| {
        let owner = shared.owners.of(&context);
        (context, owner)
    };
    let contexts: Vec<_> = contexts.into_iter().map(with_owner).collect();
    let policy = StopPolicy::new(
        service.layout()?,
        service.settings.context_creation_timeout,
        service.settings.operation_timeout,
    );
    Ok(Reset::new(caller, &contexts, mode, &policy))
}

/// Returns the names of the contexts that have not ended.
async fn run(service: Arc<Service>, mut reset: Reset, user: String) -> Vec<String> {
    run_task(&mut reset, &*service, |request| {
        perform(&service, &user, request)
    })
    .await
}

async fn perform(service: &Arc<Service>, user: &str, request: ResetRequest) -> ResetResponse {
    match request {
        ResetRequest::Stop(tasks) => {
            let stops = stream::iter(tasks).map(|task| stop(service, user, task));
            ResetResponse::Stopped(stops.buffer_unordered(Reset::STOPS_AT_ONCE).collect().await)
        }
        ResetRequest::StartConfigured => {
            configured::start(service);
            ResetResponse::Starting
        }
        other => unreachable!("this server does not know {other:?}"),
    }
}

async fn stop(service: &Service, user: &str, mut task: ContextStop) -> Result<(), NotEnded> {
    run_task(&mut task, service, |deletion| {
        delete(service, user, deletion)
    })
    .await
}

async fn delete(service: &Service, user: &str, deletion: Deletion) -> DeletionResponse {
    let call = super::deletion(service, user, &deletion.name, DeletionMode::Graceful);
    let answer = service.gateway.send(GatewayRequest::DeleteContext {
        call: call.for_reset(),
        pin: Some(deletion.pin),
    });
    match service.unless_full(answer).await {
        Answer::Unknown if service.metadata.full_disk().is_some() => DeletionResponse::DiskFull,
        answer => DeletionResponse::Answered(answer),
    }
}
