//! `join_liveness`: a starting server becomes a member in time, even if other servers cannot reach
//! or write to the store.
//!
//! Assumes only store faults, and that the joiner and one member reach the store. Rules F1, F2.

use crate::oracle::support::envelope;
use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::kinds;
use crate::oracle::support::report::{ensure_unless, excused};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "join_liveness";
/// Slack for store operations, heartbeats and this oracle's one-second sampling.
const SLACK: Duration = Duration::from_secs(5);

/// The oracle `join_liveness`.
#[derive(Debug, Default)]
pub(crate) struct JoinLiveness {
    /// Since when each node has had a joiner that could be admitted, across incarnations.
    waits: BTreeMap<NodeId, Time>,
}

impl Oracle for JoinLiveness {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::VIEWS
    }

    fn seen(&mut self, at: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        let Some(roster) = facts.roster() else {
            return Ok(());
        };
        let span = facts.times.unreachable_after();
        let has_store = |process: &&Process| {
            facts
                .envelope
                .spared(at, span, envelope::STORE, process.node)
        };
        let with_store = facts.servers().filter(has_store);
        let (members, new): (Vec<_>, Vec<_>) =
            with_store.partition(|process| roster.lists(&process.identity));
        let limit = facts.times.join_retry.saturating_add(SLACK);
        let is_excused = members.is_empty() || facts.mixed || !only_the_store(at, span, facts);
        for joiner in facts
            .servers()
            .filter(|process| !roster.lists(&process.identity))
        {
            if is_excused || !has_store(&joiner) {
                excused!(NAME, "kept out");
            }
        }
        if is_excused {
            self.waits.clear();
            return Ok(());
        }
        self.waits
            .retain(|node, _| new.iter().any(|process| process.node == *node));
        for process in new {
            let since = *self.waits.entry(process.node).or_insert(at);
            ensure_unless!(
                process.leaves,
                NAME,
                at,
                at.since(since) <= limit,
                "kept out",
                "{} has been trying to join for {:.3?}, though the only fault is that other \
                 servers lack the store",
                process.name,
                at.since(since)
            );
        }
        Ok(())
    }
}

/// Whether the only injected faults within `span` were store faults.
fn only_the_store(at: Time, span: Duration, facts: &Facts) -> bool {
    facts.envelope.disruptions().iter().all(|disruption| {
        let is_over = disruption.until.is_some_and(|until| until.after(span) < at);
        is_over || disruption.classes == envelope::STORE || disruption.classes & envelope::SELF != 0
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server};
    use crate::schedule::model::FaultKind;

    #[test]
    fn admitted_while_others_lack_store() {
        for (without, waits, members, good) in [
            (&[2][..], 10_000, false, true),
            (&[2], 30_000, false, false),
            (&[2], 30_000, true, true),
            // The joiner has no store; no server has; another fault is active.
            (&[4], 30_000, false, true),
            (&[1, 2, 3], 30_000, false, true),
        ] {
            let outage = FaultKind::StoreAway {
                targets: Vec::new(),
                refuses: false,
            };
            let mut history = History::cluster(JoinLiveness::default(), vec![outage]);
            history.fault(0, true, without);
            history.begins(4, 1).wait(20_000).looks();
            if members {
                let all = [1, 2, 3, 4].map(|number| server(number, 1));
                history.rosters(&server(1, 1), 4, all.to_vec());
            }
            history.wait(waits).looks();
            assert_eq!(
                history.verdict().is_ok(),
                good,
                "{without:?} {waits} {members}"
            );
        }
    }
}
