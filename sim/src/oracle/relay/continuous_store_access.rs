//! `continuous_store_access`: while one member stays reachable and reaches the store, a relayed
//! driver keeps its access, whichever other servers die, hang, restart or lose the store. Its
//! operations fail only for the time of moving, and a lease with room for that never expires, also
//! under load.
//!
//! Assumes that no fault hits the driver itself, that its context does not flood, and that no link or
//! store is slow or lossy. Rules V5, V6.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::relay::time_to_move;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation, TaskObservation};
use doyen_core::input::Input;
use doyen_core::output::{Effect, Output};
use doyen_core::store::transaction::{CommitOutcome, ReadOutcome};
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "continuous_store_access";

/// The oracle `continuous_store_access`.
#[derive(Debug, Default)]
pub(crate) struct ContinuousStoreAccess {
    drivers: BTreeMap<NodeId, Driver>,
}

#[derive(Debug)]
struct Driver {
    /// Its last response from the store, or its start.
    served: Time,
    /// Its first failure since.
    failing: Option<Time>,
    /// The end of its engine's lease, by its own clock.
    lease: Option<Time>,
}

impl Oracle for ContinuousStoreAccess {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::COMMITTED | kinds::SNAPSHOT | kinds::TIMEOUT | kinds::REPORT | kinds::EFFECT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let (Observation::Input { node, .. } | Observation::Output { node, .. }) = observation
        else {
            return Ok(());
        };
        let Some((driver, process)) = self.drivers.get_mut(node).zip(facts.at_node(*node)) else {
            return Ok(());
        };
        let has_failed = driver.observe(at, observation);
        let id = process.identity.incarnation;
        if !facts.is_current(id) {
            return Ok(());
        }
        if let Some(since) = driver.failing.filter(|_| has_failed) {
            let allowed = time_to_move(facts, *node, at.since(driver.served));
            ensure!(
                NAME,
                at,
                allowed.is_none_or(|allowed| at.since(since) <= allowed),
                "no access",
                "the store operations of {} have failed for {:.3?}, though a member could serve them",
                process.name,
                at.since(since)
            );
        }
        if driver.lease.take_if(|end| *end <= process.clock).is_some()
            && let Some(policy) = facts.restart_policy(&facts.launched[&id].context)
        {
            // The first renewal is due after a quarter of the lease.
            let needed = time_to_move(facts, *node, policy.lease());
            ensure!(
                NAME,
                at,
                needed.is_none_or(|needed| needed > policy.lease() * 3 / 4),
                "lease",
                "the lease of {} has expired, though a member could have renewed it",
                process.name
            );
        }
        Ok(())
    }

    fn task_seen(&mut self, at: Time, observation: &TaskObservation<'_>, _: &Facts) -> CheckResult {
        if let TaskObservation::RouteStarted { node } = observation {
            let driver = Driver {
                served: at,
                failing: None,
                lease: None,
            };
            self.drivers.insert(*node, driver);
        }
        Ok(())
    }
}

impl Driver {
    /// Returns whether a store operation has just failed.
    fn observe(&mut self, at: Time, observation: &Observation<'_>) -> bool {
        let has_failed = match observation {
            Observation::Input { input, .. } => match input {
                Input::Read { outcome, .. } => matches!(outcome, ReadOutcome::Failed { .. }),
                Input::Committed { outcome, .. } => {
                    matches!(
                        outcome,
                        CommitOutcome::Unknown | CommitOutcome::NotSent { .. }
                    )
                }
                _ => return false,
            },
            Observation::Output {
                output: Output::Effect(effect),
                ..
            } => {
                match effect {
                    Effect::Lease { until } => self.lease = Some(*until),
                    Effect::StopEngine => self.lease = None,
                    _ => {}
                }
                return false;
            }
            _ => return false,
        };
        if has_failed {
            self.failing.get_or_insert(at);
        } else {
            (self.served, self.failing) = (at, None);
        }
        has_failed
    }
}
