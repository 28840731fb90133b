//! Hosts the server's [`Guard`], which looks for a lost history before the server may serve (rules
//! F12, F13).

use super::stores::Stores;
use super::watermark::WatermarkFile;
use crate::admin::backup::Requests;
use doyen_core::jobs::recovery::{Evidence, Guard, Repaired, Report, Request, Response};
use doyen_service::tasks::Supervisor;
use doyen_support::health::{self, Cause};
use doyen_support::task_runner::run_task;
use std::sync::Arc;
use tokio::sync::watch;

/// Whether the server may change the roster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Unchecked,
    /// For this reason.
    Waiting(String),
    Admitted,
}

struct GuardHost {
    requests: Requests,
    history: crate::admin::stores::History,
    watermark: WatermarkFile,
    admission: watch::Sender<Admission>,
}

pub(super) fn start(
    stores: &Stores,
    watermark: WatermarkFile,
    tasks: &Supervisor,
) -> watch::Receiver<Admission> {
    let (admission, admitted) = watch::channel(Admission::Unchecked);
    let metadata = Arc::clone(&stores.metadata);
    let host = GuardHost {
        requests: Requests::new(Arc::clone(&stores.folders), Arc::clone(&stores.binaries)),
        history: stores.history.clone(),
        watermark,
        admission,
    };
    tasks.spawn("the search for a lost history", async move {
        run_task(&mut Guard::guard(), &metadata, |it| host.perform(it)).await;
    });
    admitted
}

impl GuardHost {
    async fn perform(&self, request: Request) -> Response {
        match request {
            Request::Evidence(cluster) => {
                let is_remembered = self.watermark.remembers(cluster.as_ref());
                let evidence = (self.history)().map(|history| Evidence {
                    history,
                    is_remembered,
                });
                return Response::Evidence(evidence);
            }
            Request::Report(Report::Waiting(why)) => {
                let waiting = Admission::Waiting(why.clone());
                if self.admission.send_replace(waiting.clone()) != waiting {
                    tracing::warn!("{why}");
                }
            }
            Request::Report(Report::Admitted) => {
                self.admission.send_replace(Admission::Admitted);
            }
            Request::Report(Report::InDoubt(text, lasts)) => {
                health::report(Cause::CommitsInDoubt, "metadata", text, lasts);
            }
            Request::Report(Report::Repaired(repaired)) => {
                self.requests.end_progress();
                log(&repaired);
            }
            // An outage has its own line in the log.
            Request::Report(Report::Retrying(_))
                if !matches!(*self.admission.borrow(), Admission::Waiting(_)) => {}
            other => return self.requests.perform(other).await,
        }
        Response::Noted
    }
}

fn log(repaired: &Repaired) {
    let copied = repaired.copied.as_ref();
    tracing::warn!(
        former_cluster = %repaired.former_cluster,
        cluster = %repaired.cluster,
        unfinished_jobs = copied.map(|copied| copied.contents.unfinished_jobs),
        started_contexts = copied.map(|copied| copied.started_contexts.join(", ")),
        "this server has repaired the site: its unfinished jobs are ERROR, and do not run again"
    );
    for problem in &repaired.problems {
        tracing::warn!("the repaired site lacks something: {problem}");
    }
}
