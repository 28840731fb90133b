//! `outsiders_wait`: a server that is not a member downs no member for an outage that is shorter than
//! `stable-after`.
//!
//! It reads only the true state of processes and store access. A member has an outage while it is
//! paused or lacks the store. Those since the last store heartbeat count as one, from the first to
//! the last.
//!
//! Assumes the model's limits: no slow or lossy store, and no wrong clock, since the last store
//! heartbeat. Rule F4.

use crate::oracle::support::envelope::{CLOCK, STORE};
use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure_unless, judged};
use crate::oracle::support::truth::{Failure, is_degraded};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::time::Time;
use std::time::Duration;

const NAME: &str = "outsiders_wait";

/// The oracle `outsiders_wait`.
#[derive(Debug, Default)]
pub(crate) struct OutsidersWait {
    last_store_heartbeat: Time,
}

impl Oracle for OutsidersWait {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let Observation::Store(written) = observation else {
            return Ok(());
        };
        for change in &facts.changes {
            if let Change::Cluster(step) = change
                && let (Some(old), Some(new)) = (step.was(), step.now())
                && !old.roster.lists(written.by)
                && let Some(outsider) = facts.process(written.by.incarnation)
            {
                judged!(NAME, "short outage");
                let downed = old.roster.listed.iter().filter(|it| !new.roster.lists(it));
                let downed = downed.filter_map(|member| facts.process(member.incarnation));
                for member in downed.filter(|member| member.is_alive()) {
                    self.check_downing(outsider, member, facts)?;
                }
            }
        }
        let is_store_heartbeat = |change: &Change| matches!(change, Change::Pulse(_));
        if facts.changes.iter().any(is_store_heartbeat) {
            self.last_store_heartbeat = at;
        }
        Ok(())
    }
}

impl OutsidersWait {
    fn check_downing(&self, outsider: &Process, member: &Process, facts: &Facts) -> CheckResult {
        let from = self.last_store_heartbeat;
        let degraded = |it: &Process| is_degraded(facts, it.node, STORE | CLOCK, from, facts.at);
        let outage = outage(member, from, facts);
        ensure_unless!(
            facts.truth.store_queues || degraded(outsider) || degraded(member),
            NAME,
            facts.at,
            outage >= facts.truth.shortest(|times| times.stable_after),
            "short outage",
            "{}, which was not a member, downed {} for an outage of {outage:.3?}",
            outsider.name,
            member.name
        );
        Ok(())
    }
}

/// The span of the member's outages that lasted until `from`, or came later.
fn outage(member: &Process, from: Time, facts: &Facts) -> Duration {
    let failures = [Failure::Stall(member.node), Failure::Store(member.node)];
    let periods = failures.map(|failure| facts.truth.periods(failure, from, facts.at));
    let periods: Vec<_> = periods.into_iter().flatten().collect();
    let began = periods.iter().map(|period| period.from).min();
    let ended = periods.iter().map(|period| period.until).max();
    let span = began.zip(ended);
    span.map_or(Duration::ZERO, |(began, ended)| {
        ended.min(facts.at).since(began)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server};

    fn cluster() -> History {
        let mut history = History::cluster(OutsidersWait::default(), vec![]);
        history.begins(4, 1);
        history
    }

    fn outsider_downs_all(history: &mut History) -> CheckResult {
        history.rosters(&server(4, 1), 4, vec![server(4, 1)]);
        history.verdict()
    }

    #[test]
    fn outage_must_last_stable_after() {
        for (millis, good) in [(19_999, false), (20_000, true)] {
            let mut history = cluster();
            history.store_outage(&[1, 2], true).pauses(3, true);
            history.wait(millis).store_outage(&[1, 2], false);
            let found = outsider_downs_all(history.wait(10_000)).err();
            let expected = (!good).then(|| "outsiders_wait/short outage".to_owned());
            assert_eq!(found.map(|found| found.fingerprint), expected);
        }
    }

    #[test]
    fn dead_members_may_be_downed() {
        let mut history = cluster();
        for number in 1..=3 {
            history.dies(&server(number, 1));
        }
        assert_eq!(outsider_downs_all(&mut history), Ok(()));
    }

    #[test]
    fn members_are_not_judged() {
        let mut history = cluster();
        history.rosters(&server(2, 1), 4, vec![server(2, 1)]);
        assert_eq!(history.verdict(), Ok(()));
    }
}
