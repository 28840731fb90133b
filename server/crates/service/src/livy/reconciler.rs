//! Runs core's [`Reconciler`], which launches, stops and removes batches and sessions.

use super::writer;
use crate::Service;
use doyen_core::jobs::livy::{Notifications, Reconciler, ReconcilerRequest};
use doyen_runtime::store::Changes;
use doyen_support::task_runner::run_task;
use futures_util::{FutureExt, StreamExt};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Notifications that one response carries, so that a busy store cannot hold up the work.
const CHANGES_MAX: usize = 1_024;

/// Starts it, unless it runs.
pub(crate) fn start(service: &Arc<Service>) {
    let spawn = || {
        service
            .extras
            .tasks
            .spawn("Livy's objects", reconcile(Arc::clone(service)));
    };
    service.livy.reconciler.call_once(spawn);
}

async fn reconcile(service: Arc<Service>) {
    // A server that has not joined yet may get another cluster, whose records lie elsewhere.
    let writer = loop {
        match service.check_ready().and_then(|()| writer(&service)) {
            Ok(writer) => break writer,
            Err(_) => sleep(JOIN_POLL_INTERVAL).await,
        }
    };
    let changes = Mutex::new(service.metadata.watch().await);
    let perform = |request| respond(&service, &changes, request);
    run_task(&mut Reconciler::new(writer), &*service, perform).await;
}

async fn respond(
    service: &Service,
    stream: &Mutex<Changes>,
    request: ReconcilerRequest,
) -> Notifications {
    let wait = match request {
        ReconcilerRequest::Await(wait) => wait,
        ReconcilerRequest::Warn(text) => {
            tracing::warn!("a batch or session of Livy's API cannot go on: {text}");
            Duration::ZERO
        }
        other => unreachable!("this server does not know {other:?}"),
    };
    let mut stream = stream.lock().await;
    let mut changes = Vec::new();
    while changes.len() < CHANGES_MAX {
        let next = match changes.is_empty() && !wait.is_zero() {
            true => timeout(wait, stream.next()).await.ok(),
            false => stream.next().now_or_never(),
        };
        match next {
            Some(Some(change)) => changes.push(change),
            // The store is closed: the server stops.
            Some(None) => pending().await,
            None => break,
        }
    }
    let view = service.gateway.view();
    let is_holder = view.holder.as_ref() == Some(&view.identity);
    Notifications { changes, is_holder }
}
