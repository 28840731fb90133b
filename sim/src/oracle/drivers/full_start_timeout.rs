//! `full_start_timeout`: a starting context gets the whole `context-init-timeout`.
//!
//! | check | assumes |
//! | --- | --- |
//! | a start is aborted no sooner than `context-init-timeout` after a driver took the context and compiled | accurate clocks |
//! | nor during or just after a store outage, when the driver could not report that it is ready, unless it has had three grace periods in parts since the timeout | nothing |
//!
//! Rules W1, E2, E16.

use crate::oracle::support::facts::{Facts, percent};
use crate::oracle::support::kinds;
use crate::oracle::support::records::Kind;
use crate::oracle::support::report::ensure;
use crate::oracle::support::shape::Shape;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::options::compile_time;
use crate::trace::observation::{NodeId, Observation};
use doyen_core::identity::ContextId;
use doyen_core::jobs::compilation;
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::store::transaction::Operation;
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "full_start_timeout";
/// Slightly less than the grace period that a driver gets after a store outage.
const GRACE: Duration = Duration::from_millis(4_750);

/// The oracle `full_start_timeout`.
#[derive(Debug, Default)]
pub(crate) struct FullStartTimeout {
    /// When each process regained the store, by its own clock; `None` during an outage.
    store_returned: BTreeMap<NodeId, Option<Time>>,
    /// When it regained the store each time, and how much of the grace period it had before the next outage.
    graces: BTreeMap<NodeId, Vec<(Time, Duration)>>,
}

impl Oracle for FullStartTimeout {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::LIFECYCLE | kinds::EVENT | kinds::COMMIT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Began { node, .. } => {
                self.store_returned.remove(node);
                self.graces.remove(node);
            }
            Observation::Output {
                node,
                output: Output::Event(ClusterEvent::StoreReachable { reachable }),
            } => {
                let clock = facts.last_at_node(*node).map(|process| process.clock);
                let store_returned = self
                    .store_returned
                    .insert(*node, clock.filter(|_| *reachable));
                let graces = self.graces.entry(*node).or_default();
                if *reachable {
                    graces.push((at, Duration::ZERO));
                } else if let (Some((_, part)), Some(now), Some(store_returned)) =
                    (graces.last_mut(), clock, store_returned.flatten())
                {
                    *part = now.since(store_returned).min(GRACE);
                }
            }
            Observation::Output {
                node,
                output: Output::Commit { transaction, .. },
            } => {
                for (kind, operation) in Shape::new(transaction, facts).operations() {
                    if let (Kind::Context, Operation::Put { key, value, .. }) = (kind, operation)
                        && let Ok(context) = value.read::<ContextRecord>()
                        && context.state == ContextState::Stopping
                        && context.error.is_some()
                    {
                        let id = ContextId::new(key.name());
                        self.check_abort(at, *node, &id, facts)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl FullStartTimeout {
    /// Checks a server that aborts the start of a context for a timeout.
    fn check_abort(&self, at: Time, node: NodeId, id: &ContextId, facts: &Facts) -> CheckResult {
        let starts = facts.records.contexts.get(id);
        let compiles = starts.and_then(|context| compile_time(&context.value.settings));
        // A deposed holder may not know that the attempt has ended. The store refuses its write.
        let starts = starts.is_some_and(|context| {
            context.value.state == ContextState::Started && context.value.ending.is_none()
        });
        let (Some(process), Some(owner)) = (facts.at_node(node), facts.records.owners.get(id))
        else {
            return Ok(());
        };
        if !starts {
            return Ok(());
        }
        let init = facts
            .true_times()
            .then(|| percent(facts.times.context_init, 95));
        let timeout = owner.at.after(init.unwrap_or_default());
        let graces = self.graces.get(&node).into_iter().flatten();
        let parts = graces.map(|(began, part)| part.saturating_sub(timeout.since(*began)));
        let owed = GRACE.min(GRACE.saturating_mul(3).saturating_sub(parts.sum()));
        let has_store = |store_returned: &Option<Time>| {
            store_returned.is_some_and(|at| process.clock.since(at) >= owed)
        };
        ensure!(
            NAME,
            at,
            self.store_returned.get(&node).is_none_or(has_store),
            "without the store",
            "{} aborted the start of context {id} during or just after a store outage, before the \
             driver could report that it is ready",
            process.name
        );
        let compiles = compiles.unwrap_or_default().min(compilation::TIMEOUT);
        let due = percent(facts.times.context_init.saturating_add(compiles), 95);
        let waited = at.since(owner.at);
        ensure!(
            NAME,
            at,
            waited >= due || !facts.true_times(),
            "too soon",
            "{} aborted the start of context {id} after {waited:.3?}, before context-init-timeout",
            process.name
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, context_record, layout, server};
    use doyen_core::input::Input;
    use doyen_core::records::job::JobError;
    use doyen_core::store::encode;

    /// The verdict on a start that is aborted so many milliseconds after the launch and after the
    /// store has returned for each of these times.
    fn may_abort(waits: u64, returns: &[u64]) -> bool {
        let mut history = History::cluster(FullStartTimeout::default(), vec![]);
        history.creates_context(&server(1, 1), "a");
        history.launches(9, "a", 1, 1);
        history.takes_context(9, "a");
        history.wait(waits - returns.iter().sum::<u64>());
        for &store_returned in returns {
            history.input(1, &Input::Timeout);
            for reachable in [false, true] {
                history.event(1, ClusterEvent::StoreReachable { reachable });
            }
            history.wait(store_returned).input(1, &Input::Timeout);
        }
        let mut record = context_record("a", ContextState::Stopping, None);
        record.error = Some(JobError::new("e", "too late"));
        let id = ContextId::new("a");
        let transaction = history
            .fenced()
            .put_any(layout().context(&id), encode(&record));
        history.sends(1, &transaction);
        history.verdict().is_ok()
    }

    #[test]
    fn full_timeout_and_outage_grace() {
        for (waits, store_returned, good) in [
            (61_000, &[][..], true),
            (30_000, &[], false),
            (61_000, &[6_000], true),
            (61_000, &[1_000], false),
            (61_000, &[4_000; 4], false),
            (76_000, &[4_000; 4], true),
        ] {
            assert_eq!(
                may_abort(waits, store_returned),
                good,
                "{waits} {store_returned:?}"
            );
        }
    }
}
