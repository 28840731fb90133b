//! `exact_resets`: a reset stops the contexts of its caller and no others, and names each one that it
//! could not stop (C10).
//!
//! | check | assumes |
//! | --- | --- |
//! | a context is reset only if the caller owned it when the reset began, or is an administrator; a spare never is | nothing |
//! | when the reset ends, each such context has ended or is named | nothing |
//! | the reset ends | its server lives; the faults end |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::{Oracle, Violation};
use crate::schedule::users::ADMINISTRATOR;
use crate::trace::seen::{NodeId, Seen, TaskSeen};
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
        kinds::STORE | kinds::LIFE
    }

    fn seen(&mut self, at: Time, seen: &Seen<'_>, facts: &Facts) -> Result<(), Violation> {
        match (seen, &self.covered) {
            (Seen::Ended { node, .. }, _) => self.open.retain(|_, (server, _)| server != node),
            (Seen::Store(_), Some(covered)) => {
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

    fn task_seen(&mut self, at: Time, seen: &TaskSeen<'_>, facts: &Facts) -> Result<(), Violation> {
        match *seen {
            TaskSeen::ResetRequested {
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
            TaskSeen::ResetEnded { id, remaining, .. } => {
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
