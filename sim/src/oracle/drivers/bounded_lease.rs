//! `bounded_lease`: a driver never lets its engine run for longer than one lease after it *sent*
//! its last committed write of its status. The holder cannot have seen that write any earlier, so
//! the lease ends before the holder's count does, however late the response comes.
//!
//! A spare's first lease counts from when it learns of its owner, before any write with a lease
//! (P3).
//!
//! Times are by the driver's clock. Assumes nothing. Rule E7.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Change, Kind};
use crate::oracle::support::report::{ensure, or_none};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::{Incarnation, Role};
use doyen_core::output::{Effect, Output};
use doyen_core::store::transaction::TransactionId;
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "bounded_lease";

/// The oracle `bounded_lease`.
#[derive(Debug, Default)]
pub(crate) struct BoundedLease {
    /// When each write of its status was sent.
    sent: BTreeMap<TransactionId, Time>,
    /// The end of each driver's lease, as its committed writes allow it.
    expiries: BTreeMap<Incarnation, Time>,
}

impl Oracle for BoundedLease {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::COMMIT | kinds::STORE | kinds::EFFECT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let (node, output) = match observation {
            Observation::Output { node, output } => (*node, output),
            Observation::Store(written) => {
                self.renew(&written.transaction.id, facts);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let process = facts.last_at_node(node);
        let Some(driver) = process.filter(|process| process.role == Role::Driver) else {
            return Ok(());
        };
        match output {
            Output::Commit { transaction, .. } if facts.kinds.contains(&Kind::Life) => {
                self.sent.insert(transaction.id.clone(), driver.clock);
            }
            Output::Effect(Effect::Adopt { context }) => {
                let expiry = context
                    .restart_policy()
                    .map(|policy| driver.clock.after(policy.lease()));
                self.expiries
                    .extend(expiry.map(|expiry| (driver.identity.incarnation, expiry)));
            }
            Output::Effect(Effect::Lease { until }) => {
                let expiry = self.expiries.get(&driver.identity.incarnation);
                let seconds = |time: &Time| format!("{:.3?}", time.since(Time::ZERO));
                ensure!(
                    NAME,
                    at,
                    Some(until) <= expiry,
                    "too long",
                    "{} lets its engine run until {} on its clock; the lease of its last committed \
                     write ends at: {}",
                    driver.name,
                    seconds(until),
                    or_none(expiry.map(seconds))
                );
            }
            _ => {}
        }
        Ok(())
    }
}

impl BoundedLease {
    fn renew(&mut self, transaction: &TransactionId, facts: &Facts) {
        for change in &facts.changes {
            if let Change::Life(_, step) = change
                && let Some(sent) = self.sent.remove(transaction)
                && let Some(lease) = step.now().and_then(|status| status.lease())
            {
                let expiry = self.expiries.entry(lease.driver).or_default();
                *expiry = sent.after(lease.duration()).max(*expiry);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, driver, layout};
    use doyen_core::identity::ContextId;
    use doyen_core::input::Input;
    use doyen_core::records::context::{DriverPhase, LifeRecord};
    use doyen_core::store::content::Content;
    use doyen_core::store::encode;
    use std::time::Duration;

    #[test]
    fn lease_counts_from_sending_write() {
        for (is_committed, millis, is_good) in [
            (true, 10_000, true),
            (true, 10_001, false),
            (false, 10_000, false),
        ] {
            let mut history = History::cluster(BoundedLease::default(), vec![]);
            history.launches(1, "a", 1, 1);
            let renewal = history.transaction().create(
                layout().life(&ContextId::new("a")),
                leased_status(1, 10_000),
            );
            let until = history.now().after(Duration::from_millis(millis));
            history.input(101, &Input::Timeout).sends(101, &renewal);
            history.wait(500).input(101, &Input::Timeout);
            if is_committed {
                history.commits(&driver(1), &renewal);
            }
            history.output(101, &Output::Effect(Effect::Lease { until }));
            assert_eq!(
                history.verdict().is_ok(),
                is_good,
                "{is_committed} {millis}"
            );
        }
    }

    fn leased_status(number: u16, duration_ms: u64) -> Content {
        let driver = driver(number).incarnation;
        let mut status = LifeRecord {
            driver: Some(driver),
            phase: DriverPhase::Starting,
            count: 1,
            room: 0,
            rest: Default::default(),
        };
        let lease = serde_json::json!({ "driver": driver, "duration_ms": duration_ms });
        status.rest.insert("lease".to_owned(), lease);
        encode(&status)
    }
}
