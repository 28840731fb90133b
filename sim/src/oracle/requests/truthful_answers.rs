//! `truthful_answers`: a client can act on a refusal. Its reason is true, and the refused job never
//! runs, so submitting it again cannot run it twice.
//!
//! | check | assumes |
//! | --- | --- |
//! | the code of a job whose submission was refused never runs, before or after (J2, W4) | nothing |
//! | a context operation that was refused never succeeds (C5, W4) | nothing |
//! | "validation failed" is answered only for an invalid job (J2) | nothing |
//! | "key used for another request" follows a different request with that key (C5) | nothing |
//! | "too many requests" comes from a server that holds its limit of them (C6), eight submissions to that context (A8), or a backlog of context operations (A11) | equal settings |
//! | an answer without an idempotency key is about the request's own job | nothing |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure, violation};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::trace::describe;
use crate::trace::observation::{NodeId, Observation, PerformedEffect};
use doyen_core::identity::{CallId, JobId};
use doyen_core::input::{Command, Input, RequestId};
use doyen_core::output::{Answer, Output};
use doyen_core::records::call::CallState;
use doyen_core::records::job::JobRefusal;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "truthful_answers";
/// With fewer pending submissions, no context is too busy for another.
const BUSY_CONTEXT_JOBS: usize = 8;
/// A server that has never held so many requests has no backlog of context operations.
const BACKLOG_REQUESTS: usize = 128;
/// With so few requests left, such a backlog has drained.
const DRAINED_REQUESTS: usize = 8;

/// The oracle `truthful_answers`.
#[derive(Debug, Default)]
pub(crate) struct TruthfulAnswers {
    requests: BTreeMap<RequestId, ClientRequest>,
    /// The unanswered requests of each server. A server may keep one whose client has gone.
    held: BTreeMap<NodeId, BTreeSet<RequestId>>,
    /// The servers that have held a backlog, which has not drained.
    backlogs: BTreeSet<NodeId>,
    /// The jobs whose code has run.
    started: BTreeSet<JobId>,
    /// The jobs whose submission was refused, with the answer.
    refused: BTreeMap<JobId, Answer>,
    /// The context operation of each unanswered request that makes one.
    calls: BTreeMap<RequestId, CallId>,
    /// The context operations that were refused, with the answer.
    refused_calls: BTreeMap<CallId, Answer>,
}

#[derive(Debug)]
struct ClientRequest {
    what: Request,
    key: Option<String>,
    job: Option<JobId>,
}

impl Oracle for TruthfulAnswers {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::CLIENT
            | kinds::COMMAND
            | kinds::ANSWER
            | kinds::PERFORMED
            | kinds::LIFECYCLE
            | kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Asked {
                request,
                what,
                key,
                job,
                ..
            } if !matches!(what, Request::ReadJob { .. } | Request::ReadContext { .. }) => {
                let what = (*what).clone();
                let key = key.map(str::to_owned);
                let job = job.cloned();
                self.requests
                    .insert(*request, ClientRequest { what, key, job });
            }
            Observation::Began { node, .. } => _ = self.held.remove(node),
            Observation::Input {
                node,
                input: Input::Command(command),
                ..
            } if !matches!(command, Command::Forget { .. }) => {
                let held = self.held.entry(*node).or_default();
                if held.len() >= BACKLOG_REQUESTS {
                    self.backlogs.insert(*node);
                } else if held.len() <= DRAINED_REQUESTS {
                    self.backlogs.remove(node);
                }
                held.extend(command.request());
                if let Command::Call { request, call } = command.unpinned() {
                    self.calls.insert(*request, call.id.clone());
                }
            }
            Observation::Output {
                node,
                output: Output::Answer { request, answer },
            } => {
                self.held.entry(*node).or_default().remove(request);
                self.check_reason(at, *node, *request, answer, facts)?;
                if let Some(call) = self.calls.remove(request).filter(|_| refuses_call(answer)) {
                    self.refused_calls.insert(call, answer.clone());
                }
                if let Some(job) = self.refused_job(*request, answer) {
                    self.refused.insert(job.clone(), answer.clone());
                    self.check_never_runs(at, &job)?;
                }
            }
            Observation::Deed {
                deed: PerformedEffect::JobStarted { job, .. },
                ..
            } => {
                self.started.insert(job.clone());
                self.check_never_runs(at, job)?;
            }
            Observation::Store(_) => self.check_never_succeeds(at, facts)?,
            _ => {}
        }
        Ok(())
    }
}

/// Whether this answer means that a context operation has no effect.
const fn refuses_call(answer: &Answer) -> bool {
    match answer {
        Answer::Call(outcome) => !outcome.keeps_key(),
        Answer::KeyMismatch
        | Answer::QuotaExceeded(_)
        | Answer::TooMany { .. }
        | Answer::NotReady { .. } => true,
        _ => false,
    }
}

impl TruthfulAnswers {
    fn check_never_succeeds(&self, at: Time, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            if let Change::Settled(id, step) = change
                && let Some(answer) = self.refused_calls.get(id)
                && let Some(CallState::Settled { outcome }) = step.now().map(|call| &call.progress)
            {
                ensure!(
                    NAME,
                    at,
                    !outcome.keeps_key(),
                    "refused and carried out",
                    "the operation {id} was answered with \"{}\", but it succeeded",
                    describe::answer(answer)
                );
            }
        }
        Ok(())
    }

    /// The job that this answer refuses.
    fn refused_job(&self, request: RequestId, answer: &Answer) -> Option<JobId> {
        let request = self.requests.get(&request)?;
        let refuses = matches!(
            answer,
            Answer::JobRefused(_)
                | Answer::ContextNotFound
                | Answer::JobNotFound
                | Answer::KeyMismatch
                | Answer::TooMany { .. }
                | Answer::QuotaExceeded(_)
                | Answer::NotReady { .. }
                | Answer::CallInProgress { .. }
                | Answer::Call(_)
        );
        let submits = matches!(request.what, Request::Submit { .. });
        request.job.clone().filter(|_| submits && refuses)
    }

    /// Whether a server holds many submissions to the context that this one is for.
    fn fills_context(&self, node: NodeId, what: &Request) -> bool {
        let Request::Submit { context: name, .. } = what else {
            return false;
        };
        let held = self.held.get(&node).into_iter().flatten();
        let held = held.filter_map(|id| self.requests.get(id));
        let rivals = held.filter(
            |held| matches!(&held.what, Request::Submit { context, .. } if context == name),
        );
        rivals.count() >= BUSY_CONTEXT_JOBS
    }

    fn check_never_runs(&self, at: Time, job: &JobId) -> CheckResult {
        let Some(answer) = self.refused.get(job) else {
            return Ok(());
        };
        ensure!(
            NAME,
            at,
            !self.started.contains(job),
            "refused and run",
            "the submission of job {job} was answered with \"{}\", but its code ran",
            describe::answer(answer)
        );
        Ok(())
    }

    fn check_reason(
        &self,
        at: Time,
        node: NodeId,
        request: RequestId,
        answer: &Answer,
        facts: &Facts,
    ) -> CheckResult {
        let Some(request) = self.requests.get(&request) else {
            return Ok(());
        };
        let name = facts.name_at(node);
        let what = &request.what;
        let is_own = |job: &JobId| request.key.is_some() || request.job.as_ref() == Some(job);
        let conflicts = |other: &ClientRequest| {
            other.key.is_some() && other.key == request.key && other.what != *what
        };
        let held = self.held.get(&node).map_or(0, BTreeSet::len);
        let (rule, truth) = match answer {
            Answer::JobRefused(JobRefusal::ValidationFailed { .. })
                if !matches!(what, Request::Submit { invalid: true, .. }) =>
            {
                ("valid", "the job is valid".to_owned())
            }
            Answer::KeyMismatch if !self.requests.values().any(conflicts) => {
                ("no conflict", "no different request had its key".to_owned())
            }
            Answer::TooMany { .. }
                if held < facts.limits.held_max
                    && !facts.mixed
                    && !self.fills_context(node, what)
                    && !(self.backlogs.contains(&node) && needs_singleton(what)) =>
            {
                ("not full", format!("it holds only {held} requests"))
            }
            Answer::JobAccepted(job) | Answer::JobDone(job) if !is_own(&job.id) => {
                ("other job", format!("job {} is another request's", job.id))
            }
            Answer::JobWaiting { job } if !is_own(job) => {
                ("other job", format!("job {job} is another request's"))
            }
            _ => return Ok(()),
        };
        let what = describe::request(what);
        let answer = describe::answer(answer);
        let text = format!("{name} answered a request {what} with \"{answer}\", but {truth}");
        Err(violation(NAME, at, rule, text))
    }
}

const fn needs_singleton(what: &Request) -> bool {
    matches!(
        what,
        Request::CreateContext { .. }
            | Request::DeleteContext { .. }
            | Request::Submit { adhoc: true, .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, driver};
    use crate::schedule::model::At;
    use doyen_core::records::job::JobError;

    fn history() -> History {
        History::cluster(TruthfulAnswers::default(), vec![])
    }

    /// Request `number` submits the job `j<number>`, which its client calls `name`.
    fn submit(history: &mut History, number: u64, name: &str, key: Option<&str>, invalid: bool) {
        let what = Request::Submit {
            context: "a".into(),
            job: name.into(),
            lasts: At(1),
            sync: false,
            fails: false,
            invalid,
            adhoc: false,
        };
        history.sees(&Observation::Asked {
            node: NodeId(1),
            request: RequestId(number),
            what: &what,
            key,
            job: Some(&JobId::new(format!("j{number}"))),
            deadline: Time::from_millis(99_000),
        });
    }

    /// Answers request 1.
    fn answer(history: &mut History, answer: Answer) {
        let request = RequestId(1);
        history.output(1, &Output::Answer { request, answer });
    }

    /// The rule that the history violates.
    fn broken(history: &mut History) -> Option<String> {
        let fingerprint = history.verdict().err()?.fingerprint;
        Some(fingerprint.replace("truthful_answers/", ""))
    }

    #[test]
    fn refused_job_never_runs() {
        let started = PerformedEffect::JobStarted {
            job: JobId::new("j1"),
            driver: driver(9).incarnation,
        };
        for runs_first in [false, true] {
            for (given, rule) in [
                (Answer::Unknown, None),
                (Answer::ContextNotFound, Some("refused and run")),
                (
                    Answer::JobRefused(JobRefusal::ContextGone),
                    Some("refused and run"),
                ),
                (
                    Answer::JobRefused(JobRefusal::ContextStopping),
                    Some("refused and run"),
                ),
            ] {
                let mut history = history();
                submit(&mut history, 1, "x", None, false);
                if runs_first {
                    answer(history.performed_effect(109, &started), given);
                } else {
                    answer(&mut history, given);
                    assert_eq!(broken(&mut history), None);
                    history.performed_effect(109, &started);
                }
                assert_eq!(broken(&mut history).as_deref(), rule);
            }
        }
    }

    #[test]
    fn only_invalid_job_fails_validation() {
        for (invalid, rule) in [(true, None), (false, Some("valid"))] {
            let mut history = history();
            submit(&mut history, 1, "x", None, invalid);
            let error = JobError::new("", "no");
            answer(
                &mut history,
                Answer::JobRefused(JobRefusal::ValidationFailed { error }),
            );
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }

    #[test]
    fn key_mismatch_needs_conflict() {
        for (name, key, rule) in [
            ("y", "k", None),
            ("x", "k", Some("no conflict")),
            ("y", "l", Some("no conflict")),
        ] {
            let mut history = history();
            submit(&mut history, 2, name, Some(key), false);
            submit(&mut history, 1, "x", Some("k"), false);
            answer(&mut history, Answer::KeyMismatch);
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }

    #[test]
    fn too_many_needs_full_server() {
        for (others, rule) in [(2, None), (1, Some("not full"))] {
            let mut history = history();
            history.facts.limits.held_max = 2;
            submit(&mut history, 1, "x", None, false);
            for number in 1..=others + 1 {
                let request = RequestId(number);
                let job = JobId::new("j");
                history.input(1, &Input::Command(Command::KillJob { request, job }));
            }
            let limit = "2 requests".into();
            answer(&mut history, Answer::TooMany { limit });
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }

    #[test]
    fn too_many_operations_need_a_backlog() {
        for (others, rule) in [(128, None), (127, Some("not full"))] {
            let mut history = history();
            history.sees(&Observation::Asked {
                node: NodeId(1),
                request: RequestId(1),
                what: &Request::DeleteContext {
                    context: "a".into(),
                },
                key: None,
                job: None,
                deadline: Time::from_millis(99_000),
            });
            for number in (1..=others + 1).rev() {
                let request = RequestId(number);
                let job = JobId::new("j");
                history.input(1, &Input::Command(Command::KillJob { request, job }));
            }
            let limit = "operations".into();
            answer(&mut history, Answer::TooMany { limit });
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }

    #[test]
    fn foreign_job_needs_key() {
        for (job, key, rule) in [
            ("j1", None, None),
            ("j2", Some("k"), None),
            ("j2", None, Some("other job")),
        ] {
            let mut history = history();
            submit(&mut history, 1, "x", key, false);
            let job = JobId::new(job);
            answer(&mut history, Answer::JobWaiting { job });
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }
}
