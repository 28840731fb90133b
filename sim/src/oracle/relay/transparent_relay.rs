//! `transparent_relay`: to an honest driver, a server is as good as the store. It denies the driver
//! nothing while its attempt is current. An outcome other than "unknown" is true: a transaction that
//! was reported as refused or not sent is never committed.
//!
//! Assumes nothing. Rules V2, V3, V5, W4.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation, TaskObservation};
use doyen_core::input::{Input, Ticket};
use doyen_core::jobs::relay::Response;
use doyen_core::output::Output;
use doyen_core::store::transaction::{CommitOutcome, TransactionId};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "transparent_relay";

/// The oracle `transparent_relay`.
#[derive(Debug, Default)]
pub(crate) struct TransparentRelay {
    /// The transactions whose outcome a relayed driver waits for, and whether each is committed.
    open: BTreeMap<(NodeId, Ticket), (TransactionId, bool)>,
    /// Those that were reported as refused or not sent.
    failed: BTreeSet<TransactionId>,
}

impl Oracle for TransparentRelay {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::COMMIT | kinds::COMMITTED | kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                node,
                output:
                    Output::Commit {
                        ticket,
                        transaction,
                    },
            } if facts.relayed.contains(node) => {
                self.open
                    .insert((*node, *ticket), (transaction.id.clone(), false));
            }
            Observation::Store(written) if !written.changed.is_empty() => {
                for (id, is_committed) in self.open.values_mut() {
                    *is_committed |= *id == written.transaction.id;
                }
                ensure!(
                    NAME,
                    at,
                    !self.failed.contains(&written.transaction.id),
                    "outcome",
                    "a transaction of {} was committed after it was reported as failed",
                    facts.name(written.by)
                );
            }
            Observation::Input {
                node,
                input: Input::Committed { ticket, outcome },
                ..
            } => {
                if let Some((id, is_committed)) = self.open.remove(&(*node, *ticket))
                    && *outcome != CommitOutcome::Unknown
                {
                    ensure!(
                        NAME,
                        at,
                        is_committed == matches!(outcome, CommitOutcome::Committed { .. }),
                        "outcome",
                        "{} got a wrong outcome for a transaction that was {}",
                        facts.name_at(*node),
                        if is_committed {
                            "committed"
                        } else {
                            "not committed"
                        }
                    );
                    self.failed.extend((!is_committed).then_some(id));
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
        if let TaskObservation::RelayResponded {
            attempt,
            is_abuse: false,
            response: Response::Denied(why),
            ..
        } = observation
        {
            ensure!(
                NAME,
                at,
                !facts.is_current(attempt.driver),
                "denied",
                "a server denied a request of {}, whose attempt is current: {why}",
                facts.name(&attempt.identity())
            );
        }
        Ok(())
    }
}
