//! `idempotency`: an idempotency key belongs to one request and always gives the same answer.
//!
//! - A successful, open or accepted operation keeps its key. A refusal or an expiry frees it.
//! - A creation that fails with its context keeps its key until a gateway notes it as reported.
//! - Otherwise the key that created an ad-hoc context is freed with that context.
//! - The same key on the same route names the same object, at any server.
//! - Two keys never give the same job.
//! - A different request with a key in use gets no object.
//!
//! Assumes nothing. Rules C5, C12.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure, or_none};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::trace::describe;
use crate::trace::observation::Observation;
use doyen_core::identity::CallId;
use doyen_core::input::RequestId;
use doyen_core::output::Answer;
use doyen_core::records::call::{CallOutcome, CallState, KeyObject};
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "idempotency";

/// The oracle `idempotency`.
#[derive(Debug, Default)]
pub(crate) struct Idempotency {
    asked: BTreeMap<RequestId, (String, Request)>,
    /// For each route and key, the first request and the object that it got.
    given: BTreeMap<String, (Request, String)>,
}

impl Oracle for Idempotency {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::CLIENT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Store(_) => {
                for change in &facts.changes {
                    stored(at, change, facts)?;
                }
            }
            Observation::Asked {
                request,
                what,
                key: Some(key),
                ..
            } => {
                let slot = format!("{}/{key}", route(what));
                self.asked.insert(*request, (slot, (*what).clone()));
            }
            Observation::Answered {
                request, answer, ..
            } => {
                if let Some((slot, what)) = self.asked.remove(request)
                    && let Some(object) = answer.and_then(object)
                {
                    self.gives(at, slot, what, object)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Idempotency {
    fn gives(&mut self, at: Time, slot: String, what: Request, object: String) -> CheckResult {
        let Some((first, known)) = self.given.get(&slot) else {
            let other = self.given.iter().find(|(_, (_, known))| *known == object);
            let other = other.filter(|_| object.starts_with("job "));
            ensure!(
                NAME,
                at,
                other.is_none(),
                "two keys",
                "the idempotency keys {slot} and {} both gave {object}",
                or_none(other.map(|(slot, _)| slot))
            );
            self.given.insert(slot, (what, object));
            return Ok(());
        };
        ensure!(
            NAME,
            at,
            *first == what,
            "other request",
            "idempotency key {slot} belongs to a request {}, but gave {object} to a request {}",
            describe::request(first),
            describe::request(&what)
        );
        ensure!(
            NAME,
            at,
            *known == object,
            "other answer",
            "idempotency key {slot} first gave {known} and now gives {object}"
        );
        Ok(())
    }
}

/// Checks the effect of a committed change on keys.
fn stored(at: Time, change: &Change, facts: &Facts) -> CheckResult {
    match change {
        Change::Settled(id, step) => {
            let Some(call) = step.now() else {
                return Ok(());
            };
            let (Some(digest), CallState::Settled { outcome }) = (&call.key, &call.progress) else {
                return Ok(());
            };
            let kept = belongs(digest, &KeyObject::Call(id.clone()), facts);
            let keeps = !step.only_reports() && keeps_key(outcome, facts);
            ensure!(
                NAME,
                at,
                kept == keeps,
                "kept",
                "the operation on context {id} ended with \"{}\", but its idempotency key {} \
                 (rule C5)",
                describe::outcome(outcome),
                if kept { "was kept" } else { "was freed" }
            );
        }
        Change::Call(id, step) => {
            let digest = step.now().and_then(|call| call.key.as_ref());
            let held = |digest: &String| belongs(digest, &KeyObject::Call(id.clone()), facts);
            ensure!(
                NAME,
                at,
                digest.is_none_or(held),
                "open",
                "the operation on context {id} is open, but does not hold its idempotency key \
                 (rule C5)"
            );
        }
        Change::Job(id, step) => {
            let live = step.now().filter(|job| !job.state.is_final());
            let digest = live.and_then(|job| job.key.as_ref());
            let held = |digest: &String| belongs(digest, &KeyObject::Job(id.clone()), facts);
            ensure!(
                NAME,
                at,
                digest.is_none_or(held),
                "open",
                "job {id} is open, but does not hold its idempotency key (rule C5)"
            );
        }
        Change::Ended(id, step) => {
            let digest = step.now().and_then(|context| context.key.as_ref());
            let creation = step
                .now()
                .map(|context| context.creation())
                .filter(|call| !is_unreported(call, facts))
                .map(KeyObject::Call);
            ensure!(
                NAME,
                at,
                !(digest.zip(creation)).is_some_and(|(digest, call)| belongs(digest, &call, facts)),
                "outlives",
                "context {id} has ended, but the idempotency key that created it remains, so a \
                 repeated job gets no new context (rule C5)"
            );
        }
        _ => {}
    }
    Ok(())
}

/// Whether an operation that has just been settled so must keep its key.
fn keeps_key(outcome: &CallOutcome, facts: &Facts) -> bool {
    match outcome {
        CallOutcome::ContextCreated { .. }
        | CallOutcome::ContextStopped { .. }
        | CallOutcome::StopInProgress { .. } => true,
        CallOutcome::ContextFailed { context, .. } => {
            let ends = |change: &Change| matches!(change, Change::Ended(id, _) if id == context);
            facts.records.contexts.contains_key(context) || facts.changes.iter().any(ends)
        }
        CallOutcome::ContextExists
        | CallOutcome::ContextNotFound
        | CallOutcome::TooMany { .. }
        | CallOutcome::Expired => false,
    }
}

fn is_unreported(call: &CallId, facts: &Facts) -> bool {
    let settled = facts.records.settled.get(call);
    settled.is_some_and(|call| call.value.is_unreported())
}

/// Whether the key with this digest exists and belongs to `to`.
fn belongs(digest: &str, to: &KeyObject, facts: &Facts) -> bool {
    let key = facts.records.keys.get(digest);
    key.is_some_and(|key| key.value.object == *to)
}

/// Keys are scoped by route.
const fn route(what: &Request) -> &'static str {
    match what {
        Request::CreateContext { .. } => "create",
        Request::DeleteContext { .. } => "delete",
        Request::Submit { .. } => "submit",
        Request::Kill { .. } => "kill",
        _ => "other",
    }
}

/// The context or job that a successful answer names.
fn object(answer: &Answer) -> Option<String> {
    match answer {
        Answer::Call(
            CallOutcome::ContextCreated { context }
            | CallOutcome::ContextStopped { context }
            | CallOutcome::StopInProgress { context },
        ) => Some(format!("context {context}")),
        Answer::JobAccepted(job) | Answer::JobDone(job) => Some(format!("job {}", job.id)),
        Answer::CallInProgress { .. }
        | Answer::Call(_)
        | Answer::Unknown
        | Answer::TooMany { .. }
        | Answer::QuotaExceeded(_)
        | Answer::NotReady { .. }
        | Answer::KeyMismatch
        | Answer::ContextNotFound
        | Answer::JobNotFound
        | Answer::JobRefused(_)
        | Answer::JobWaiting { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, call_record, context_record, layout, server};
    use crate::trace::observation::NodeId;
    use doyen_core::identity::ContextId;
    use doyen_core::records::context::ContextState;
    use doyen_core::store::encode;

    fn asks(history: &mut History, request: u64, name: &str, context: &str) {
        let what = Request::CreateContext {
            context: name.into(),
        };
        history.sees(&Observation::Asked {
            node: NodeId(1),
            request: RequestId(request),
            what: &what,
            key: Some("k"),
            job: None,
            deadline: Time::from_millis(99_000),
        });
        let answer = Answer::Call(CallOutcome::ContextCreated {
            context: ContextId::new(context),
        });
        history.sees(&Observation::Answered {
            node: NodeId(1),
            request: RequestId(request),
            answer: Some(&answer),
        });
    }

    #[test]
    fn one_answer_per_key() {
        for (name, context, rule) in [
            ("a", "1", None),
            ("a", "2", Some("idempotency/other answer")),
            ("b", "1", Some("idempotency/other request")),
        ] {
            let mut history = History::cluster(Idempotency::default(), vec![]);
            asks(&mut history, 1, "a", "1");
            asks(&mut history, 2, name, context);
            let found = history
                .verdict()
                .err()
                .map(|violation| violation.fingerprint);
            assert_eq!(found.as_deref(), rule);
        }
    }

    #[test]
    fn refusal_frees_key_success_keeps_it() {
        for (outcome, frees, good) in [
            (CallOutcome::Expired, true, true),
            (CallOutcome::Expired, false, false),
            (
                CallOutcome::StopInProgress {
                    context: ContextId::new("x"),
                },
                true,
                false,
            ),
        ] {
            let mut history = History::cluster(Idempotency::default(), vec![]);
            let id = CallId::new("c");
            let record = |progress| {
                let mut record = call_record("c", progress);
                record.key = Some("abcd".into());
                encode(&record)
            };
            let key = layout().idempotency("abcd");
            let owned = "{\"request\":\"r\",\"object\":{\"call\":\"c\"}}".to_owned();
            let open = history
                .transaction()
                .create(key.clone(), owned.into())
                .create(layout().call(&id), record(CallState::Open));
            history.writes(&server(1, 1), &open);
            let settle = history.transaction();
            let settle = if frees {
                settle.delete_any(key)
            } else {
                settle
            }
            .delete_any(layout().call(&id))
            .create(
                layout().settled(&id),
                record(CallState::Settled { outcome }),
            );
            history.writes(&server(1, 1), &settle);
            assert_eq!(history.verdict().is_ok(), good);
        }
    }

    #[test]
    fn creation_key_ends_with_context() {
        for (frees, good) in [(true, true), (false, false)] {
            let mut history = History::cluster(Idempotency::default(), vec![]);
            let id = ContextId::new("c");
            let key = layout().idempotency("abcd");
            let owned = "{\"request\":\"r\",\"object\":{\"call\":\"c\"}}".to_owned();
            let creates = history.transaction().create(key.clone(), owned.into());
            history.writes(&server(1, 1), &creates);
            let mut record = context_record("c", ContextState::Killed, None);
            record.key = Some("abcd".into());
            let ends = history
                .transaction()
                .create(layout().ended(&id), encode(&record));
            let ends = if frees { ends.delete_any(key) } else { ends };
            history.writes(&server(1, 1), &ends);
            assert_eq!(history.verdict().is_ok(), good);
        }
    }
}
