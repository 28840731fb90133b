//! `exact_resets`: a reset stops the contexts of its caller and no others, and names each one that
//! it could not stop (C10).
//!
//! | check | assumes |
//! | --- | --- |
//! | a context is reset only if the caller owned it when the reset began, or is an administrator; a spare never is | nothing |
//! | when the reset ends, each such context has ended or is named | nothing |
//! | the reset ends | its server stays alive; the faults end |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::users::ADMINISTRATOR;
use crate::trace::observation::{NodeId, Observation, TaskObservation};
use doyen_core::identity::ContextId;
use doyen_core::records::grants::Grantee;
use doyen_core::records::history::StopCause;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "exact_resets";

/// The oracle `exact_resets`.
#[derive(Debug, Default)]
pub(crate) struct ExactResets {
    /// The server and the contexts of each reset that has not ended.
    open: BTreeMap<String, (NodeId, Vec<ContextId>)>,
    /// The contexts of all resets so far; `None` before the first.
    covered: Option<BTreeSet<ContextId>>,
}

impl Oracle for ExactResets {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::LIFECYCLE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match (observation, &self.covered) {
            (Observation::Ended { node, .. }, _) => {
                self.open.retain(|_, (server, _)| server != node);
            }
            (Observation::Store(_), Some(covered)) => {
                for change in &facts.changes {
                    if let Change::Context(id, step) = change
                        && let Some(stop) = step.now().and_then(|context| context.stop())
                    {
                        ensure!(
                            NAME,
                            at,
                            stop.cause != StopCause::Reset || covered.contains(id),
                            "foreign",
                            "a reset stops context {id}, which its caller did not own when it began"
                        );
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match *observation {
            TaskObservation::ResetRequested {
                node,
                id,
                user,
                contexts,
            } => {
                let caller = Grantee::User(user.to_owned());
                let own: Vec<_> = contexts
                    .iter()
                    .filter(|(context, _)| !context.is_spare())
                    .filter(|(_, owner)| user == ADMINISTRATOR || *owner == caller)
                    .map(|(context, _)| context.id.clone())
                    .collect();
                self.covered.get_or_insert_default().extend(own.clone());
                self.open.insert(id.to_owned(), (node, own));
            }
            TaskObservation::ResetEnded { id, remaining, .. } => {
                for context in self.open.remove(id).into_iter().flat_map(|(_, own)| own) {
                    let live = facts.records.contexts.get(&context);
                    ensure!(
                        NAME,
                        at,
                        live.is_none_or(|live| remaining.contains(&live.value.name)),
                        "not stopped",
                        "a reset reports that context {context} has ended, but it has not"
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.open.is_empty()
    }

    fn waits_for(&self) -> Option<String> {
        let (id, _) = self.open.first_key_value()?;
        Some(format!("the reset {id} has not ended"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, context_record, layout, server};
    use doyen_core::jobs::reset::ResetMode;
    use doyen_core::records::context::ContextState;
    use doyen_core::store::encode;
    use serde_json::json;

    /// Ann owns the context `a`, and Bob owns `b`.
    fn reset_by(user: &str) -> History {
        let mut history = History::cluster(ExactResets::default(), Vec::new());
        let contexts = &[("a", "ann"), ("b", "bob")].map(|(id, owner)| {
            history.creates_context(&server(1, 1), id);
            (
                context_record(id, ContextState::Started, None),
                Grantee::User(owner.into()),
            )
        });
        history.sees_task(&TaskObservation::ResetRequested {
            node: NodeId(2),
            id: "r",
            user,
            contexts,
        });
        history
    }

    fn stop(mut history: History, id: &str, cause: StopCause) -> History {
        let mut context = context_record(id, ContextState::Stopping, None);
        context.rest.insert("stop".into(), json!({"cause": cause}));
        let stop = history
            .fenced()
            .put_any(layout().context(&context.id), encode(&context));
        history.writes(&server(1, 1), &stop);
        history
    }

    fn end(mut history: History, remaining: &[String]) -> History {
        history.sees_task(&TaskObservation::ResetEnded {
            node: NodeId(2),
            id: "r",
            mode: ResetMode::Sync,
            remaining,
        });
        history
    }

    #[test]
    fn only_administrator_resets_foreign_context() {
        for (user, context, cause) in [
            ("ann", "a", StopCause::Reset),
            ("ann", "b", StopCause::Deleted),
            (ADMINISTRATOR, "b", StopCause::Reset),
        ] {
            assert_eq!(stop(reset_by(user), context, cause).verdict(), Ok(()));
        }
        assert_eq!(
            stop(reset_by("ann"), "b", StopCause::Reset).fails(),
            "exact_resets/foreign"
        );
    }

    #[test]
    fn each_context_ends_or_is_named() {
        assert_eq!(
            end(reset_by("ann"), &[]).fails(),
            "exact_resets/not stopped"
        );
        assert_eq!(end(reset_by("ann"), &["a".into()]).verdict(), Ok(()));
        let mut history = reset_by("ann");
        let removal = history
            .fenced()
            .delete_any(layout().context(&ContextId::new("a")));
        history.writes(&server(1, 1), &removal);
        assert_eq!(end(history, &[]).verdict(), Ok(()));
    }

    #[test]
    fn reset_ends_unless_server_dies() {
        assert!(!reset_by("ann").dies(&server(3, 1)).is_settled());
        assert!(reset_by("ann").dies(&server(2, 1)).is_settled());
        assert!(end(reset_by("ann"), &["a".into()]).is_settled());
    }
}
