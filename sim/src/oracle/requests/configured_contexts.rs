//! `configured_contexts`: after a server's start, and after each reset that a client waits for
//! there, every context of that server's configuration is created unless it exists (C11).
//!
//! | check | assumes |
//! | --- | --- |
//! | the server stops asking only when a context of that name has existed since, or with the error of a limit | nothing |
//! | it gets that far | the server stays alive; the faults end; some server is a seed node |
//!
//! The context need not run: it may fail, or be deleted at once.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::support::{kinds, liveness};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation, Phase, TaskObservation};
use doyen_core::jobs::configured::StartOutcome;
use doyen_core::jobs::reset::ResetMode;
use doyen_core::records::call::{CallOutcome, CallState};
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "configured_contexts";

/// The oracle `configured_contexts`.
#[derive(Debug, Default)]
pub(crate) struct ConfiguredContexts {
    configured: BTreeMap<NodeId, Vec<String>>,
    /// The oldest first.
    due: Vec<DueStart>,
}

#[derive(Debug)]
struct DueStart {
    node: NodeId,
    name: String,
    has_existed: bool,
    has_hit_limit: bool,
    /// False if it became due during the final reads, with which the run ends.
    has_time: bool,
}

impl Oracle for ConfiguredContexts {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::LIFECYCLE
    }

    fn seen(&mut self, _: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Ended { node, .. } => self.due.retain(|start| start.node != *node),
            Observation::Store(_) => {
                for start in &mut self.due {
                    start.has_existed |= facts.records.names.contains_key(&start.name);
                    start.has_hit_limit |= facts
                        .changes
                        .iter()
                        .any(|change| hits_limit(change, &start.name));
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
            TaskObservation::ContextsConfigured { node, names }
                if !liveness::cannot_bootstrap(facts) =>
            {
                self.configured.insert(node, names.to_vec());
                self.expect_starts(node, facts);
            }
            TaskObservation::ResetEnded {
                node,
                mode: ResetMode::Sync,
                ..
            } => self.expect_starts(node, facts),
            TaskObservation::ConfiguredStartEnded {
                node,
                name,
                outcome,
            } => {
                let oldest = self
                    .due
                    .iter()
                    .position(|start| start.node == node && start.name == name);
                let start = oldest.map(|index| self.due.remove(index));
                let is_error = matches!(outcome, StartOutcome::Failed(_));
                ensure!(
                    NAME,
                    at,
                    start.is_some_and(|start| start.has_existed || start.has_hit_limit && is_error),
                    "not started",
                    "{} ended the start of {name} with {outcome:?}, but no such context has existed \
                     since a start became due",
                    facts.name_at(node)
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        !self.due.iter().any(|start| start.has_time)
    }

    fn waits_for(&self) -> Option<String> {
        let name = &self.due.iter().find(|start| start.has_time)?.name;
        Some(format!("a start of the configured context {name} is due"))
    }
}

impl ConfiguredContexts {
    fn expect_starts(&mut self, node: NodeId, facts: &Facts) {
        let names = self.configured.get(&node).into_iter().flatten();
        self.due.extend(names.map(|name| DueStart {
            node,
            name: name.clone(),
            has_existed: facts.records.names.contains_key(name),
            has_hit_limit: false,
            has_time: facts.phase.0 != Phase::Final,
        }));
    }
}

/// Whether a limit of the cluster refuses an operation on this name.
fn hits_limit(change: &Change, name: &str) -> bool {
    let Change::Settled(_, step) = change else {
        return false;
    };
    step.now().is_some_and(|call| {
        let CallState::Settled { outcome } = &call.progress else {
            return false;
        };
        call.operation.context_name() == name && matches!(outcome, CallOutcome::TooMany { .. })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, call_record, layout, server};
    use doyen_core::store::encode;

    const NODE: NodeId = NodeId(2);

    fn configured() -> History {
        let mut history = History::cluster(ConfiguredContexts::default(), Vec::new());
        history.sees_task(&TaskObservation::ContextsConfigured {
            node: NODE,
            names: &["a".into()],
        });
        history
    }

    fn end<'a>(history: &'a mut History, outcome: &StartOutcome) -> &'a mut History {
        history.sees_task(&TaskObservation::ConfiguredStartEnded {
            node: NODE,
            name: "a",
            outcome,
        });
        history
    }

    fn refused(outcome: CallOutcome) -> History {
        let mut history = configured();
        let call = call_record("a", CallState::Settled { outcome });
        let refusal = history
            .fenced()
            .create(layout().settled(&call.id), encode(&call));
        history.writes(&server(1, 1), &refusal);
        history
    }

    #[test]
    fn start_ends_once_context_existed() {
        let verdict = |name| {
            end(
                configured().creates_context(&server(1, 1), name),
                &StartOutcome::Started,
            )
            .verdict()
        };
        assert_eq!(verdict("a"), Ok(()));
        assert_eq!(
            verdict("b").unwrap_err().fingerprint,
            "configured_contexts/not started"
        );
    }

    #[test]
    fn only_reported_limit_excuses_start() {
        let full = || refused(CallOutcome::TooMany { limit: "1".into() });
        let failed = StartOutcome::Failed("refused".into());
        assert_eq!(end(&mut full(), &failed).verdict(), Ok(()));
        for (mut history, outcome) in [
            (full(), StartOutcome::Exists),
            (refused(CallOutcome::Expired), failed),
        ] {
            assert_eq!(
                end(&mut history, &outcome).fails(),
                "configured_contexts/not started"
            );
        }
    }

    /// The start is due again for as long as its server is alive.
    #[test]
    fn sync_reset_makes_start_due() {
        let mut history = configured();
        assert!(!history.creates_context(&server(1, 1), "a").is_settled());
        end(&mut history, &StartOutcome::Started);
        for (mode, is_settled) in [(ResetMode::Background, true), (ResetMode::Sync, false)] {
            history.sees_task(&TaskObservation::ResetEnded {
                node: NODE,
                id: "r",
                mode,
                remaining: &[],
            });
            assert_eq!(history.is_settled(), is_settled);
        }
        assert!(history.dies(&server(2, 1)).is_settled());
    }
}
