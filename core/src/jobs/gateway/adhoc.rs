//! Creates the ad-hoc context of a job that was submitted without a context (rule C5).
//!
//! One idempotency key covers both steps, so a repeated request, on any server, finds the context
//! or the job of the first request.
//!
//! | the gateway finds | it then |
//! | --- | --- |
//! | a job under the key | follows that job |
//! | no job | writes the context operation under the key `<digest>-context`, guarded by the absence of the job's key |
//! | another request's operation under that key | waits for that context |
//! | the context running | writes the job under its key |
//! | another request's context stopping or ended, and no job | waits for its end and starts again; a different request gets 422 if its time runs out first |
//!
//! Without the derived key, two concurrent retries would create two contexts. Without the guard, so
//! would a slow retry that writes after the first context has ended. A context *name* derived from
//! the key would refuse retries while a refused job's context is still stopping.
//!
//! The derived key is deleted when the context ends (see `supervisor::ending`), unless its start
//! failed (C12). The job's key is freed like that of any job. An ad-hoc context that gets no job
//! stops after `adhoc-idle-timeout`.

use super::Next;
use super::calls::CallRequest;
use crate::identity::ContextId;
use crate::input::{NewAdhoc, NewCall, NewJob, RequestKey};
use crate::jobs::purpose::NodeHandle;
use crate::output::Answer;
use crate::records::call::{CallOperation, CallOutcome};
use crate::store::transaction::{CommitOutcome, Snapshot};
use crate::time::Time;

/// The creation of a job's own context.
#[derive(Clone, Debug)]
pub(super) struct Creation {
    new: NewCall,
    /// The job's idempotency key. No context is created while it is taken.
    job_key: Option<RequestKey>,
    call: Box<CallRequest>,
    /// The context that our own call got. A spare has an id of its own (P2).
    own: Option<ContextId>,
}

/// A creation's next action.
pub(super) enum CreationStep {
    /// The context exists. Our call created it, or the call that our idempotency key belongs to.
    Context(ContextId),
    /// The creation is still in progress, or has failed.
    Next(Next),
}

impl Creation {
    pub(super) fn new(job: &NewJob, adhoc: &NewAdhoc, deadline: Time) -> Self {
        let new = NewCall {
            id: adhoc.call.clone(),
            user: job.user.clone(),
            route: "POST /jobs".to_owned(),
            key: job.key.as_ref().map(key_of_context),
            operation: CallOperation::CreateContext {
                name: job.context_name.clone(),
                settings: adhoc.settings.clone(),
                adhoc: true,
            },
            wait: adhoc.wait,
        };
        Self {
            call: Box::new(CallRequest::unless(new.clone(), deadline, job.key.clone())),
            new,
            job_key: job.key.clone(),
            own: None,
        }
    }

    pub(super) fn into_call(self) -> Box<CallRequest> {
        self.call
    }

    pub(super) fn is_accepted(&self) -> bool {
        self.call.is_accepted()
    }

    /// Whether another request created this context.
    pub(super) fn is_foreign(&self, context: &ContextId) -> bool {
        self.new.id.as_str() != context.as_str() && self.own.as_ref() != Some(context)
    }

    /// Restarts our call after the context that was found has ended, unless the call's id is
    /// already used. Returns whether it restarted.
    pub(super) fn start_over(&mut self, deadline: Time) -> bool {
        let may = !self.call.is_used();
        if may {
            *self.call = CallRequest::unless(self.new.clone(), deadline, self.job_key.clone());
        }
        may
    }

    pub(super) fn advance(&mut self, node: &mut NodeHandle<'_>) -> CreationStep {
        let next = self.call.advance(node);
        self.step(next)
    }

    pub(super) fn on_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        snapshot: &Snapshot,
    ) -> CreationStep {
        let next = self.call.on_read(node, snapshot);
        self.step(next)
    }

    pub(super) fn on_commit(
        &mut self,
        node: &mut NodeHandle<'_>,
        withdrawn: bool,
        outcome: &CommitOutcome,
    ) -> CreationStep {
        let next = self.call.on_commit(node, withdrawn, outcome);
        self.step(next)
    }

    pub(super) fn on_deadline(&mut self, node: &mut NodeHandle<'_>) -> CreationStep {
        let next = self.call.on_deadline(node);
        self.step(next)
    }

    fn step(&mut self, next: Next) -> CreationStep {
        match next {
            Next::Answer(Answer::Call(CallOutcome::ContextCreated { context })) => {
                if self.call.is_own() {
                    self.own = Some(context.clone());
                }
                CreationStep::Context(context)
            }
            other => CreationStep::Next(other),
        }
    }
}

/// Derives the creation's idempotency key from the job's. No client key's digest has this suffix.
fn key_of_context(job: &RequestKey) -> RequestKey {
    RequestKey {
        digest: format!("{}-context", job.digest),
        request: job.request.clone(),
    }
}
