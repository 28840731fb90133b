//! `lost_drivers_killed`: a driver that was declared lost does not survive the next search of a
//! server on its host, even if the holder could not reach that host (E8).
//!
//! | check | assumes |
//! | --- | --- |
//! | a search kills only drivers that were declared lost | nothing |
//! | no lost driver, or its engine, survives a search | see below |
//! | a search reports no failed kill for a context that runs again on the same host | its reads succeed; the successor owns the context throughout |
//!
//! The second check assumes that the search's reads succeed, and that the attempt holds its lock file.
//! The context must have restarted or ended before the search began, and still have that record. The
//! record names only the last lost driver; the lease ends the engine of an earlier one (E7).

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{Observation, TaskObservation};
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::input::Verdict;
use doyen_core::records::context::Owner;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "lost_drivers_killed";

/// The oracle `lost_drivers_killed`.
#[derive(Debug, Default)]
pub(crate) struct LostDriversKilled {
    lost: BTreeSet<Incarnation>,
    /// The last driver that each context has lost, and when.
    last: BTreeMap<ContextId, (Owner, Time)>,
}

impl Oracle for LostDriversKilled {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            if let Change::Owner(context, step) = change
                && let Some(lost) = step.now().and_then(|record| record.given_up.as_ref())
                && self.lost.insert(lost.owner.driver)
            {
                self.last.insert(context.clone(), (lost.owner.clone(), at));
            }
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
            TaskObservation::DriverSearchKills { node, driver } => ensure!(
                NAME,
                at,
                self.lost.contains(&driver),
                "not lost",
                "{} kills {driver}, which was not declared lost",
                facts.name_at(node)
            ),
            TaskObservation::DriverSearchEnded {
                node,
                began,
                has_store_errors: false,
                survivors,
                verdicts,
            } => {
                let server = facts.name_at(node);
                for (context, (lost, since)) in &self.last {
                    let driver = lost.driver;
                    let is_due = *since < began && has_moved_on(context, began, facts);
                    ensure!(
                        NAME,
                        at,
                        !is_due || !survivors.contains(&driver),
                        "survived",
                        "{driver} was declared lost at {since}, and has survived a search of {server}"
                    );
                    ensure!(
                        NAME,
                        at,
                        !has_successor_on_host(context, lost, began, facts)
                            || !verdicts.contains(&(context.clone(), Verdict::Alive)),
                        "false alarm",
                        "{server} warns that it cannot kill {driver}, whose successor runs in its place"
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Whether a context that has lost a driver goes on without it, or has ended before this time.
fn has_moved_on(context: &ContextId, before: Time, facts: &Facts) -> bool {
    match facts.records.contexts.get(context) {
        Some(live) => live.value.ending.is_none(),
        None => facts
            .records
            .ended
            .get(context)
            .is_some_and(|ended| ended.since < before),
    }
}

fn has_successor_on_host(context: &ContextId, lost: &Owner, since: Time, facts: &Facts) -> bool {
    let record = facts.records.owners.get(context);
    let record = record.filter(|record| record.at < since);
    let owner = record.and_then(|record| record.value.owner.as_ref());
    owner.is_some_and(|owner| owner.process.host == lost.process.host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, driver, layout, owner_of, server};
    use crate::trace::observation::NodeId;
    use doyen_core::records::context::{GivenUp, IntentNumber, OwnerRecord};
    use doyen_core::store::encode;

    /// The context `a` has just lost driver 1.
    fn after_a_loss() -> History {
        let mut history = History::cluster(LostDriversKilled::default(), Vec::new());
        history
            .creates_context(&server(1, 1), "a")
            .launches(1, "a", 1, 1);
        let record = OwnerRecord {
            intent: IntentNumber(2),
            owner: None,
            given_up: Some(GivenUp {
                intent: IntentNumber(1),
                owner: owner_of(1),
            }),
            rest: Default::default(),
        };
        let loss = history
            .takes_context(1, "a")
            .fenced()
            .put_any(layout().owner(&ContextId::new("a")), encode(&record));
        history.writes(&server(1, 1), &loss);
        history
    }

    fn search(history: &mut History, survivors: &[Incarnation], verdicts: &[(ContextId, Verdict)]) {
        let began = history.now();
        history
            .wait(100)
            .sees_task(&TaskObservation::DriverSearchEnded {
                node: NodeId(1),
                began,
                has_store_errors: false,
                survivors,
                verdicts,
            });
    }

    #[test]
    fn search_kills_only_lost_drivers() {
        let kills = |number| TaskObservation::DriverSearchKills {
            node: NodeId(1),
            driver: driver(number).incarnation,
        };
        let mut history = after_a_loss();
        history.sees_task(&kills(1));
        assert_eq!(history.verdict(), Ok(()));
        history.sees_task(&kills(2));
        assert_eq!(history.fails(), "lost_drivers_killed/not lost");
    }

    #[test]
    fn lost_driver_survives_no_later_search() {
        let mut history = after_a_loss();
        search(&mut history, &[driver(1).incarnation], &[]);
        search(&mut history, &[driver(2).incarnation], &[]);
        assert_eq!(history.verdict(), Ok(()));
        search(&mut history, &[driver(1).incarnation], &[]);
        assert_eq!(history.fails(), "lost_drivers_killed/survived");
    }

    #[test]
    fn successor_is_no_failed_kill() {
        let alive = [(ContextId::new("a"), Verdict::Alive)];
        let mut history = after_a_loss();
        search(history.wait(100), &[], &alive);
        history.launches(2, "a", 2, 1);
        search(history.takes_context(2, "a"), &[], &alive);
        assert_eq!(history.verdict(), Ok(()));
        search(&mut history, &[], &alive);
        assert_eq!(history.fails(), "lost_drivers_killed/false alarm");
    }
}
