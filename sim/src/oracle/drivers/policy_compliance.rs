//! `policy_compliance`: a context is restarted as its policy says, and a forced deletion does not
//! wait for the driver.
//!
//! | check | assumes |
//! | --- | --- |
//! | a context restarts only with a policy, and only after a fault | nothing |
//! | it restarts no more often than its limit | the store's clock does not jump |
//! | a launch waits for the back-off | accurate clocks |
//! | a context that has run does not fail while it has restarts left | nothing |
//! | no driver fails an asynchronous job for the end of an attempt that another may follow | nothing |
//! | a driver restarts a failed application only after the back-off, and within its limit | accurate clocks |
//! | a supervised application does not end with its own error while it has restarts left | nothing |
//! | an accepted forced deletion ends with its context | nothing |
//!
//! Rules E12, E13, J6, J8.

use crate::oracle::support::facts::{Facts, percent};
use crate::oracle::support::records::{Change, StoredRecord};
use crate::oracle::support::report::ensure;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::FaultKind;
use crate::schedule::properties::Tag;
use crate::trace::observation::{NodeId, Observation};
use doyen_core::identity::{ContextId, JobId, Role};
use doyen_core::input::{EffectReport, Input};
use doyen_core::output::{Effect, Output};
use doyen_core::records::call::{CallOutcome, CallRecord, CallState};
use doyen_core::records::context::{ContextRecord, ContextState, DriverPhase, IntentKind};
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::JobRecord;
use doyen_core::records::restart::RestartPolicy;
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "policy_compliance";

/// The oracle `policy_compliance`.
#[derive(Debug, Default)]
pub(crate) struct PolicyCompliance {
    /// How often each context was restarted.
    restarts: BTreeMap<ContextId, u32>,
    /// How often each was moved off a drained server, which `drained_servers` judges.
    moves: BTreeMap<ContextId, u32>,
    /// How often each job has failed under each driver, and when last.
    failures: BTreeMap<(JobId, NodeId), (u32, Time)>,
}

impl Oracle for PolicyCompliance {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::EFFECT | kinds::REPORT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let written = match observation {
            Observation::Store(written) => written,
            Observation::Input {
                node,
                input: Input::EffectReport(EffectReport::JobFailed { job, .. }),
                ..
            } => {
                let failures = self.failures.entry((job.clone(), *node)).or_default();
                *failures = (failures.0 + 1, at);
                return Ok(());
            }
            Observation::Output {
                node,
                output: Output::Effect(Effect::StartJob { job }),
            } => return self.job_starts(at, *node, job, facts),
            _ => return Ok(()),
        };
        for change in &facts.changes {
            match change {
                Change::Context(_, step) => {
                    if let (Some(old), Some(new)) = (&step.before, step.now()) {
                        self.context(at, old, new, facts)?;
                    }
                }
                Change::Done(_, step) => {
                    let by = facts.process(written.by.incarnation);
                    let by_driver = by.is_some_and(|process| process.role == Role::Driver);
                    if let Some(job) = step.now().filter(|_| by_driver) {
                        job_ended(at, job, facts)?;
                    }
                }
                Change::Call(_, step) if step.after.is_none() => {
                    if let Some(call) = step.was() {
                        call_settled(at, call, facts)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl PolicyCompliance {
    fn job_starts(&self, at: Time, node: NodeId, job: &JobRecord, facts: &Facts) -> CheckResult {
        let failures = self.failures.get(&(job.id.clone(), node));
        let (Some(policy), Some(&(count, last))) = (job.supervision(), failures) else {
            return Ok(());
        };
        let waited = at.since(last);
        let complies = policy.max_restarts.is_none_or(|max| count <= max)
            && waited >= percent(policy.backoff(count), 95);
        ensure!(
            NAME,
            at,
            complies || !facts.true_times() || may_reset(&policy, facts),
            "application restart",
            "job {} started {waited:.3?} after its failure {count}, which its policy does not allow",
            job.id
        );
        Ok(())
    }

    fn context(
        &mut self,
        at: Time,
        before: &StoredRecord<ContextRecord>,
        new: &ContextRecord,
        facts: &Facts,
    ) -> CheckResult {
        let old = &before.value;
        let id = &new.id;
        let policy = new.restart_policy();
        if leaves_broken_host(old, new, facts) {
            return Ok(());
        }
        if is_moved_by_drain(old, new, facts) {
            *self.moves.entry(id.clone()).or_default() += 1;
            return Ok(());
        }
        if new.state == ContextState::Restarting
            && (old.state != new.state || new.attempt() > old.attempt())
        {
            return self.restarted(at, new, policy, facts);
        }
        let Some(policy) = policy else { return Ok(()) };
        let count = self.restarts.get(id).copied().unwrap_or_default();
        let kind = new.intent.as_ref().map(|intent| &intent.kind);
        if old.intent.is_none() && matches!(kind, Some(IntentKind::Launch { .. })) {
            let request = new.last_move().filter(|_| new.has_just_moved());
            let count = request.map_or(count, |request| request.retries + 1);
            let waited = at.since(before.at);
            let due = policy.backoff(count);
            ensure!(
                NAME,
                at,
                waited >= percent(due, 95) || !facts.true_times() || may_reset(&policy, facts),
                "back-off",
                "restart {count} of context {id} began after {waited:.3?}; its back-off is {due:?}"
            );
        }
        let has_run = matches!(old.state, ContextState::Running | ContextState::Restarting);
        let fails = new.ending.is_some_and(|end| end != ContextState::Finished);
        let lease = facts
            .records
            .driver_status(id)
            .and_then(|status| status.value.lease());
        let declined = lease.is_some_and(|lease| lease.declines_restart);
        let is_spent = policy.max_restarts.is_some_and(|max| count >= max);
        ensure!(
            NAME,
            at,
            !(has_run && fails) || declined || is_spent,
            "not restarted",
            "context {id} failed permanently after {count} restarts, though its policy allows more"
        );
        Ok(())
    }

    fn restarted(
        &mut self,
        at: Time,
        context: &ContextRecord,
        policy: Option<RestartPolicy>,
        facts: &Facts,
    ) -> CheckResult {
        let id = &context.id;
        let moves = self.moves.get(id).copied().unwrap_or_default();
        let count = self.restarts.entry(id.clone()).or_default();
        *count += 1;
        let is_allowed = policy.is_some_and(|policy| {
            policy.max_restarts.is_none_or(|max| *count <= max) || may_reset(&policy, facts)
        });
        ensure!(
            NAME,
            at,
            is_allowed && context.attempt() == *count + moves + 1,
            "too many",
            "context {id} began restart {count} as attempt {}, which its policy does not allow",
            context.attempt()
        );
        let faults = envelope::ANY & !envelope::ORDERLY;
        let leaves = |fault: &FaultKind| matches!(fault, FaultKind::Leave { .. });
        let stops_on_error = context.settings.contains("stop-context-on-job-error");
        ensure!(
            NAME,
            at,
            !facts.envelope.free_of(at, at.since(Time::ZERO), faults)
                || facts.faults.iter().any(leaves)
                || context.is_of_supervised_application()
                || stops_on_error,
            "in calm",
            "context {id} was restarted without any fault: {}",
            context.restarts().cause
        );
        Ok(())
    }
}

/// Whether an attempt may have seemed stable for long enough to reset the count.
fn may_reset(policy: &RestartPolicy, facts: &Facts) -> bool {
    let jumps = |fault: &FaultKind| {
        fault.is(Tag::StoreClock) || matches!(fault, FaultKind::ClockStep { .. })
    };
    facts.at.since(Time::ZERO) >= Duration::from_millis(policy.reset_after_ms)
        || facts.faults.iter().any(jumps)
}

/// E10: an ad-hoc context whose driver has ended with a fault of its host is launched elsewhere, as
/// the same attempt.
fn leaves_broken_host(old: &ContextRecord, new: &ContextRecord, facts: &Facts) -> bool {
    let phase = facts
        .records
        .driver_status(&new.id)
        .map(|status| &status.value.phase);
    new.adhoc
        && (old.state, new.state) == (ContextState::Running, ContextState::Restarting)
        && new.attempt() == old.attempt()
        && new.server() != old.server()
        && matches!(phase, Some(DriverPhase::Ended { error: Some(error), .. }) if HostFault::of(error).is_some())
}

/// E20: the attempt followed a request to move, or ended after its deadline; or it is a start after
/// such a move that has failed because of its host.
fn is_moved_by_drain(old: &ContextRecord, new: &ContextRecord, facts: &Facts) -> bool {
    let is_next = new.attempt() == old.attempt() + 1 && new.has_just_moved();
    let Some((before, after)) = old.last_move().zip(new.last_move()).filter(|_| is_next) else {
        return false;
    };
    if old.state == ContextState::Restarting {
        let blame = format!("server {} ", old.server().unwrap_or_default());
        return old.has_just_moved()
            && after.retries == before.retries + 1
            && new.restarts().cause.contains(&blame);
    }
    let status = facts.records.driver_status(&new.id);
    let has_followed = status.is_some_and(|status| status.value.is_moving(old.attempt()));
    before.attempt == old.attempt()
        && (has_followed || (before.deadline.is_some() && after.ended >= before.deadline))
}

fn job_ended(at: Time, job: &JobRecord, facts: &Facts) -> CheckResult {
    let is_interrupted = job.error.as_ref().is_some_and(|error| {
        ["doyen.EngineEnded", "doyen.Drained"].contains(&error.error_class.as_str())
            || error.message.starts_with("Unexpected")
    });
    ensure!(
        NAME,
        at,
        !is_interrupted || job.sync || facts.restart_policy(&job.context).is_none(),
        "job not resumed",
        "job {} failed with the attempt of its context, which has a restart policy",
        job.id
    );
    let Some(policy) = job.supervision() else {
        return Ok(());
    };
    let is_own = job
        .error
        .as_ref()
        .is_some_and(|error| error.error_class == "java.lang.RuntimeException");
    let context = facts.records.contexts.get(&job.context);
    let attempt = job
        .attempt()
        .max(context.map(|context| context.value.attempt()));
    ensure!(
        NAME,
        at,
        !is_own || is_interrupted || job.kill || attempt > policy.max_restarts,
        "application not restarted",
        "job {} failed permanently, though its policy allows more restarts",
        job.id
    );
    Ok(())
}

fn call_settled(at: Time, call: &CallRecord, facts: &Facts) -> CheckResult {
    let settled = facts.records.settled.get(&call.id);
    let waited = settled.is_some_and(|settled| {
        matches!(
            settled.value.progress,
            CallState::Settled {
                outcome: CallOutcome::StopInProgress { .. }
            }
        )
    });
    ensure!(
        NAME,
        at,
        !(call.is_forced() && call.progress != CallState::Open && waited),
        "force waits",
        "the forced deletion of context {} waited for its driver",
        call.operation.context_name()
    );
    Ok(())
}
