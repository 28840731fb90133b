//! `no_lost_request`: a server that stays up answers each request once, in time and as the records
//! say. A server that stops gracefully answers first.
//!
//! | check | assumes |
//! | --- | --- |
//! | a request is answered once, within its timeout by the server's clock | no pause within [`SLACK`] |
//! | the wait for a job in an ad-hoc context counts from when the job is written | the same; accurate clocks; the context was not queued |
//! | a server that stops itself has answered all its requests (R6) | nothing |
//! | an outcome matches the settled record; "in progress" names an accepted context (C2, C4) | nothing |
//! | no "not found" for what existed throughout; no "not ready" for what is written | nothing |
//! | a job that ended without running is answered with that end (J2) | nothing |
//! | under a restart policy an asynchronous submission does not time out (J7) | the store answers |
//! | a server holds no more requests than its limit and the reserve (C6) | equal settings |
//! | no "not ready" (F8) | a quiet period |
//! | no "unknown" or "expired" | the same; with quotas on a slow store, the default timeout or more |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::{ensure, or_none};
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::describe;
use crate::trace::observation::{Ended, NodeId, Observation};
use doyen_core::config::Times;
use doyen_core::identity::{CallId, ContextId, Incarnation, JobId};
use doyen_core::input::{Command, Input, NewCall, RequestId};
use doyen_core::output::{Answer, Output};
use doyen_core::records::call::{CallOutcome, CallState};
use doyen_core::records::context::ContextState;
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

const NAME: &str = "no_lost_request";
/// Slack after a request's timeout, for three store operations.
const SLACK: Duration = Duration::from_secs(5);
/// How long the gateway waits for a kill.
const KILL_HOLD: Duration = Duration::from_secs(3);

/// The oracle `no_lost_request`.
#[derive(Debug, Default)]
pub(crate) struct NoLostRequest {
    held: BTreeMap<RequestId, OpenRequest>,
    answered: BTreeSet<RequestId>,
    /// Incarnations that have decided to stop, and so never see later requests.
    stopped: BTreeSet<Incarnation>,
}

/// A request that a server has not answered yet.
#[derive(Debug)]
struct OpenRequest {
    node: NodeId,
    by: Incarnation,
    asked: Time,
    /// Its deadline, by the server's clock.
    due: Time,
    /// For a job in an ad-hoc context, how long the client waits once the job is written.
    then: Option<Duration>,
    /// The only context that it may reach.
    pin: Option<ContextId>,
    what: RequestKind,
}

impl OpenRequest {
    /// Whether the job was written longer ago than the client waits.
    fn is_done_waiting(&self, at: Time, facts: &Facts) -> bool {
        let (Some(wait), RequestKind::Submit(_, job)) = (self.then, &self.what) else {
            return false;
        };
        // The job of a queued context is written before that starts (N1).
        let written = facts.records.jobs.get(job);
        let written = written.filter(|job| !job.value.has_waited());
        let waits = written.map(|job| at.since(job.since));
        waits.is_some_and(|waits| waits > wait.saturating_add(slack(facts))) && facts.true_times()
    }
}

#[derive(Debug)]
enum RequestKind {
    Call(CallId, Option<String>),
    Submit(String, JobId),
    Kill(JobId),
}

impl RequestKind {
    /// Whether the request is recorded in the store.
    fn is_written(&self, facts: &Facts) -> bool {
        let records = &facts.records;
        match self {
            Self::Call(id, _) => records.calls.contains_key(id) || records.settled.contains_key(id),
            Self::Submit(_, job) => {
                records.jobs.contains_key(job) || records.done.contains_key(job)
            }
            Self::Kill(_) => false,
        }
    }
}

impl fmt::Display for RequestKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call(id, _) => write!(f, "the operation on context {id}"),
            Self::Submit(_, job) => write!(f, "the submission of job {job}"),
            Self::Kill(job) => write!(f, "the kill of job {job}"),
        }
    }
}

impl Oracle for NoLostRequest {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::COMMAND | kinds::ANSWER | kinds::STOP | kinds::LIFECYCLE | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input {
                node,
                clock,
                input: Input::Command(command),
            } => {
                self.check_limit(at, *node, facts)?;
                self.takes(at, *node, *clock, command, facts);
                Ok(())
            }
            Observation::Output {
                node,
                output: Output::Answer { request, answer },
            } => {
                ensure!(
                    NAME,
                    at,
                    self.answered.insert(*request),
                    "twice",
                    "{} answered request {} a second time, with \"{}\"",
                    facts.name_at(*node),
                    request.0,
                    describe::answer(answer)
                );
                match self.held.remove(request) {
                    Some(held) => self.answers(at, *node, &held, answer, facts),
                    None => Ok(()),
                }
            }
            Observation::Output {
                node,
                output: Output::Stop(_),
            } => {
                let process = facts.at_node(*node);
                self.stopped
                    .extend(process.map(|process| process.identity.incarnation));
                Ok(())
            }
            Observation::Ended { identity, how, .. } => {
                let by = identity.incarnation;
                let left = self.held.iter().find(|(_, held)| held.by == by);
                let is_graceful = matches!(how, Ended::Stopped(_));
                ensure!(
                    NAME,
                    at,
                    !is_graceful || left.is_none(),
                    "not answered before the end",
                    "{identity} stopped without answering {}",
                    or_none(left.map(|(_, held)| &held.what))
                );
                self.held.retain(|_, held| held.by != by);
                Ok(())
            }
            Observation::Views { .. } => self.in_time(at, facts),
            _ => Ok(()),
        }
    }

    fn is_settled(&self) -> bool {
        self.held.is_empty()
    }

    fn waits_for(&self) -> Option<String> {
        let (request, held) = self.held.first_key_value()?;
        Some(format!(
            "{} has no answer (request {})",
            held.what, request.0
        ))
    }
}

impl NoLostRequest {
    fn takes(&mut self, at: Time, node: NodeId, clock: Time, command: &Command, facts: &Facts) {
        let Some(process) = facts.at_node(node) else {
            return;
        };
        let by = process.identity.incarnation;
        if self.stopped.contains(&by) {
            return;
        }
        let (pin, command) = match command {
            Command::Pinned { context, command } => (Some(context.clone()), command.unpinned()),
            command => (None, command.unpinned()),
        };
        let (request, wait, what) = match command {
            Command::Call { request, call } => {
                let NewCall { id, key, wait, .. } = &**call;
                let digest = key.as_ref().map(|key| key.digest.clone());
                let hold = facts.times.operation_timeout();
                let hold = if wait.is_zero() {
                    hold
                } else {
                    hold.min(*wait)
                };
                (request, hold, RequestKind::Call(id.clone(), digest))
            }
            Command::Submit { request, job } => {
                // The wait for an ad-hoc context comes first.
                let adhoc = job.adhoc.as_ref().map(|_| facts.times.operation_timeout());
                let wait = job.wait.saturating_add(adhoc.unwrap_or_default());
                let name = job.context_name.clone();
                (request, wait, RequestKind::Submit(name, job.id.clone()))
            }
            Command::KillJob { request, job } | Command::KillJobAs { request, job, .. } => {
                (request, KILL_HOLD, RequestKind::Kill(job.clone()))
            }
            Command::Forget { request } => {
                self.held.remove(request);
                return;
            }
            Command::Leave
            | Command::Pinned { .. }
            | Command::Charged { .. }
            | Command::KeepPools { .. } => return,
        };
        let then = match command {
            Command::Submit { job, .. } => job.adhoc.as_ref().map(|_| job.wait),
            _ => None,
        };
        let held = OpenRequest {
            node,
            by,
            asked: at,
            due: clock.after(wait).after(slack(facts)),
            then,
            pin,
            what,
        };
        self.held.insert(*request, held);
    }

    /// C6: requests beyond the limit are refused at once.
    fn check_limit(&self, at: Time, node: NodeId, facts: &Facts) -> CheckResult {
        let here = self.held.values().filter(|held| held.node == node).count();
        let limit = facts.limits.held_max;
        // The reserve is for those who hold a twentieth of the limit, so a small limit has none.
        let max = limit + if limit >= 20 { limit / 4 } else { 0 };
        ensure!(
            NAME,
            at,
            here <= max || facts.mixed,
            "holds too many",
            "{} holds {here} open requests; the limit with its reserve is {max}",
            facts.name_at(node)
        );
        Ok(())
    }

    fn in_time(&self, at: Time, facts: &Facts) -> CheckResult {
        for (request, held) in &self.held {
            let Some(process) = facts.at_node(held.node).filter(|_| !facts.mixed) else {
                continue;
            };
            let classes = envelope::STOPPED | envelope::CLOCK;
            let runs = facts.envelope.spared(at, SLACK, classes, held.node);
            ensure!(
                NAME,
                at,
                !runs || !(process.clock > held.due || held.is_done_waiting(at, facts)),
                "late",
                "{} has not answered {}, which is request {} and arrived at {}",
                process.name,
                held.what,
                request.0,
                held.asked
            );
        }
        Ok(())
    }

    fn answers(
        &self,
        at: Time,
        node: NodeId,
        held: &OpenRequest,
        answer: &Answer,
        facts: &Facts,
    ) -> CheckResult {
        let name = facts
            .at_node(node)
            .map_or("", |process| process.name.as_str());
        match (answer, &held.what) {
            (Answer::Call(outcome), RequestKind::Call(id, digest)) => {
                as_settled(at, name, id, digest.as_ref(), outcome, facts)?;
            }
            (Answer::CallInProgress { context }, RequestKind::Call(id, _)) => {
                let known = facts.records.contexts.contains_key(context)
                    || facts.records.ended.contains_key(context);
                ensure!(
                    NAME,
                    at,
                    known,
                    "in progress",
                    "{name} answered the operation on context {id} with \"in progress\", but \
                     context {context} does not exist"
                );
            }
            (Answer::ContextNotFound, RequestKind::Submit(context, _)) => {
                let before = looked_since(at, held, facts);
                // The intended context may have ended, and another may have its name now.
                let last = facts.records.last_names.get(context);
                let is_gone = |pin| !facts.records.contexts.contains_key(pin);
                let was_free = last.is_some_and(|ended| ended.at >= held.asked)
                    || held.pin.as_ref().is_some_and(is_gone);
                ensure!(
                    NAME,
                    at,
                    was_free || !was_there(context, before, facts),
                    "false 404",
                    "{name} answered \"not found\" for context {context}, which has been running \
                     since before {before}"
                );
            }
            (Answer::JobNotFound, RequestKind::Kill(job) | RequestKind::Submit(_, job)) => {
                // A submitted job is written after the request.
                let kills = matches!(held.what, RequestKind::Kill(_));
                let before = if kills { held.asked } else { at };
                ensure!(
                    NAME,
                    at,
                    !is_there(job, before, facts),
                    "false 404",
                    "{name} answered \"not found\" for job {job}, which exists"
                );
            }
            (Answer::JobAccepted(job), _) => accepted(at, name, job)?,
            (Answer::JobWaiting { job }, RequestKind::Submit(..)) => {
                may_time_out(at, name, held, job, facts)?;
            }
            (Answer::NotReady { .. }, what) => {
                ensure!(
                    NAME,
                    at,
                    !what.is_written(facts),
                    "written and denied",
                    "{name} answered \"not ready\" to {what}, which is already recorded; a retry \
                     at another server would run it twice"
                );
            }
            _ => {}
        }
        self.check_quiet_period(at, name, held, answer, facts)
    }

    /// In a quiet period no answer is "unknown", "expired" or "not ready".
    fn check_quiet_period(
        &self,
        at: Time,
        name: &str,
        held: &OpenRequest,
        answer: &Answer,
        facts: &Facts,
    ) -> CheckResult {
        let longest = facts.times.operation_timeout().saturating_add(SLACK);
        if !facts.calm_for(longest) || facts.mixed || facts.leaves(held.by) {
            return Ok(());
        }
        let is_member = facts.roster().is_some_and(|roster| {
            roster
                .listed
                .iter()
                .any(|member| member.incarnation == held.by)
        });
        let vague = matches!(answer, Answer::Unknown | Answer::Call(CallOutcome::Expired))
            && !may_time_out_at_quota(facts);
        let refused = matches!(answer, Answer::NotReady { .. });
        ensure!(
            NAME,
            at,
            !is_member || !(vague || refused),
            "vague in calm",
            "{name} answered {} with \"{}\", though there was no fault for {longest:.3?}",
            held.what,
            describe::answer(answer)
        );
        Ok(())
    }
}

/// Requests under one quota are admitted one at a time, with several store operations each (Q1). On a
/// store of limited capacity, a few of them can outlast a shortened `operation-timeout`.
fn may_time_out_at_quota(facts: &Facts) -> bool {
    facts.load.has_quotas
        && facts.load.promised_rate > 0
        && facts.times.operation_timeout() < Times::default().operation_timeout()
}

/// An outcome is that of the operation's settled record, or of one with the same idempotency key.
fn as_settled(
    at: Time,
    name: &str,
    id: &CallId,
    digest: Option<&String>,
    outcome: &CallOutcome,
    facts: &Facts,
) -> CheckResult {
    let settled = &facts.records.settled;
    let own = settled.get(id).map(|call| &call.value);
    // A flood settles thousands of operations, so only a key is worth a search.
    let with_key = digest.into_iter().flat_map(|digest| {
        let calls = settled.values().map(|call| &call.value);
        calls.filter(move |call| call.key.as_ref() == Some(digest))
    });
    let is_stored = own.into_iter().chain(with_key).any(
        |call| matches!(&call.progress, CallState::Settled { outcome: stored } if stored == outcome),
    );
    let stored = || own.map(|call| describe::call_state(&call.progress));
    ensure!(
        NAME,
        at,
        is_stored,
        "outcome",
        "{name} answered the operation on context {id} with \"{}\", but its stored outcome is: {}",
        describe::outcome(outcome),
        or_none(stored())
    );
    Ok(())
}

/// A job that failed or was killed before it ran is answered with that end (J2).
fn accepted(at: Time, name: &str, job: &JobRecord) -> CheckResult {
    ensure!(
        NAME,
        at,
        !job.never_ran,
        "over and accepted",
        "{name} answered \"accepted\" for job {}, which ended as {} without running",
        job.id,
        job.state.name()
    );
    Ok(())
}

/// A client that waits for no result gets a definite answer, whatever happens to the driver (J7).
fn may_time_out(
    at: Time,
    name: &str,
    held: &OpenRequest,
    job: &JobId,
    facts: &Facts,
) -> CheckResult {
    let Some(job) = facts.records.jobs.get(job).map(|job| &job.value) else {
        return Ok(());
    };
    let restarts = facts
        .records
        .contexts
        .get(&job.context)
        .is_some_and(|context| {
            let has_policy = context.value.restart_policy().is_some() && !context.value.adhoc;
            has_policy && context.value.state != ContextState::Stopping
        });
    let classes = envelope::STORE | envelope::NET | envelope::STOPPED | envelope::CLOCK;
    let span = at.since(held.asked).saturating_add(SLACK);
    let is_spared = facts.envelope.spared(at, span, classes, held.node)
        && facts.envelope.free_of(at, span, envelope::STORE);
    ensure!(
        NAME,
        at,
        !restarts || !is_spared || job.sync || job.kill,
        "timed out in a restart",
        "{name} let the submission of job {} time out, though its context has a restart policy",
        job.id
    );
    Ok(())
}

/// The slack after a request's timeout, for this store's latency.
fn slack(facts: &Facts) -> Duration {
    SLACK.max(facts.times.store_timeout().saturating_mul(3) + SLACK / 2)
}

/// The time after which the server has certainly looked for the request's object. A running server
/// polls, and knows when a poll failed.
fn looked_since(at: Time, held: &OpenRequest, facts: &Facts) -> Time {
    let classes = envelope::STOPPED | envelope::CLOCK;
    let slack = slack(facts);
    let runs = facts.envelope.spared(at, slack * 2, classes, held.node);
    held.asked
        .max(if runs { at.before(slack) } else { Time::ZERO })
}

/// Whether a job that was not refused has been recorded since before `before`.
fn is_there(job: &JobId, before: Time, facts: &Facts) -> bool {
    let live = facts.records.jobs.get(job);
    let live = live.filter(|stored| !matches!(stored.value.state, JobState::Refused { .. }));
    let mut found = live.into_iter().chain(facts.records.done.get(job));
    found.any(|stored| stored.since < before)
}

/// Whether a context of this name has run under one driver since before `asked`.
fn was_there(name: &str, asked: Time, facts: &Facts) -> bool {
    let records = &facts.records;
    let Some(id) = records.names.get(name).map(|record| &record.value.context) else {
        return false;
    };
    let context = records.contexts.get(id);
    let owner = records.owners.get(id);
    context
        .is_some_and(|context| context.value.state == ContextState::Running && context.at < asked)
        && owner.is_some_and(|owner| owner.value.owner.is_some() && owner.at < asked)
}

#[cfg(test)]
mod tests;
