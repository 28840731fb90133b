//! Kills a job: writes the request into the job's record, and answers when the job has ended.

use super::job_writes::notify_driver;
use super::{Contacts, Next, watch};
use crate::identity::{ContextId, JobId};
use crate::jobs::purpose::NodeHandle;
use crate::output::Answer;
use crate::planted::planted;
use crate::records::job::{JobContextRecord, JobRecord, JobState};
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Snapshot};

/// A request to kill a job.
#[derive(Clone, Debug)]
pub(super) struct KillRequest {
    job: JobId,
    user: Option<String>,
    context: Option<ContextId>,
    is_kill_stored: bool,
    /// The last read found neither a live nor an ended record of the job.
    missed: bool,
}

impl KillRequest {
    pub(super) const fn new(job: JobId, user: Option<String>) -> Self {
        Self {
            job,
            user,
            context: None,
            is_kill_stored: false,
            missed: false,
        }
    }

    /// The answer at the deadline. The kill is in progress only if it was written.
    pub(super) fn on_deadline(&self) -> Answer {
        if self.is_kill_stored {
            let job = self.job.clone();
            Answer::JobWaiting { job }
        } else {
            Answer::Unknown
        }
    }

    pub(super) fn advance(&mut self, node: &mut NodeHandle<'_>) -> Next {
        node.layout().map_or(Next::Retry, |layout| {
            Next::Read(watch(self.records(&layout)))
        })
    }

    pub(super) fn on_read(&mut self, node: &mut NodeHandle<'_>, snapshot: &Snapshot) -> Next {
        let Some(layout) = node.layout() else {
            return Next::Retry;
        };
        let done = node.decode::<JobRecord>(snapshot, &layout.done(&self.job), "a final job");
        if let Some(done) = done {
            return Next::Answer(Answer::JobDone(Box::new(done.value)));
        }
        let Some(context) = self.context.clone() else {
            let key = layout.job_context(&self.job);
            let live = node.decode::<JobContextRecord>(snapshot, &key, "a job's context");
            let Some(live) = live else {
                return self.confirm_missing(&layout);
            };
            self.missed = false;
            self.context = Some(live.value.context);
            return Next::Read(watch(self.records(&layout)));
        };
        let key = layout.job(&context, &self.job);
        let Some(live) = node.decode::<JobRecord>(snapshot, &key, "a job") else {
            return self.confirm_missing(&layout);
        };
        self.missed = false;
        planted!(UnlistedNotFound if !live.value.is_listed() =>
            return Next::Answer(Answer::JobNotFound));
        if matches!(live.value.state, JobState::Refused { .. }) {
            return Next::Answer(Answer::JobNotFound);
        }
        self.is_kill_stored |= live.value.kill;
        if self.is_kill_stored {
            return Next::Watch(watch(self.records(&layout)));
        }
        let mut record = live.value;
        record.request_kill(self.user.as_deref());
        Next::WriteWatched {
            transaction: node
                .transaction()
                .put(key.clone(), encode(&record), live.version),
            live: key,
            ended: layout.done(&self.job),
        }
    }

    pub(super) fn on_commit(
        &mut self,
        node: &mut NodeHandle<'_>,
        drivers: &Contacts,
        outcome: &CommitOutcome,
    ) -> Next {
        let Some(layout) = node.layout() else {
            return Next::Retry;
        };
        let is_written = matches!(outcome, CommitOutcome::Committed { .. });
        planted!(KillUnknownIsDone if *outcome == CommitOutcome::Unknown => let is_written = true);
        if is_written {
            self.is_kill_stored = true;
            if let Some(context) = &self.context {
                notify_driver(node, drivers, context, &self.job);
            }
            return Next::AwaitChange;
        }
        match outcome {
            // The job's record changed since it was read.
            CommitOutcome::Refused { .. } => Next::Read(watch(self.records(&layout))),
            // Back off: the store may fail each retry at once.
            _ => Next::Retry,
        }
    }

    /// Reads once more if neither a live nor an ended record of the job was found. A read of
    /// several records is not a snapshot on every backend, and may miss both if the job ends
    /// meanwhile.
    fn confirm_missing(&mut self, layout: &Layout) -> Next {
        self.missed = !self.missed;
        if self.missed {
            Next::Read(watch(self.records(layout)))
        } else {
            Next::Answer(Answer::JobNotFound)
        }
    }

    fn records(&self, layout: &Layout) -> Vec<Key> {
        let live = match &self.context {
            Some(context) => layout.job(context, &self.job),
            None => layout.job_context(&self.job),
        };
        vec![live, layout.done(&self.job)]
    }
}
