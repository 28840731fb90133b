//! `fenced_drivers_exit`: a driver that does not own its context exits, and its engine with it.
//!
//! | check | assumes |
//! | --- | --- |
//! | a driver that lost its context, or started too late, exits within [`EXIT_LIMIT`] (W1, E2, E4) | it runs and reaches the store |
//! | an engine ends within [`KEEPER`] of its driver (E4) | no launcher fault, no pause |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::ensure;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{Observation, PerformedEffect};
use doyen_core::identity::{ContextId, Incarnation, Role};
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "fenced_drivers_exit";
/// A driver reads its records on every change and every ten seconds, then waits up to five seconds
/// for its engine.
const EXIT_LIMIT: Duration = Duration::from_secs(20);
/// The keeper's timeout of five seconds, with slack.
const KEEPER: Duration = Duration::from_secs(7);

/// The oracle `fenced_drivers_exit`.
#[derive(Debug, Default)]
pub(crate) struct FencedDriversExit {
    /// Since when each live driver has not owned its context.
    fenced_since: BTreeMap<Incarnation, Time>,
    /// Running engines.
    engines: BTreeMap<Incarnation, ContextId>,
}

impl Oracle for FencedDriversExit {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::PERFORMED | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Deed { deed: effect, .. } => match effect {
                PerformedEffect::EngineStarted { context, driver } => {
                    self.engines.insert(*driver, context.clone());
                }
                PerformedEffect::EngineEnded { driver, .. } => {
                    self.engines.remove(driver);
                }
                _ => {}
            },
            Observation::Views { .. } => {
                self.check_drivers(at, facts)?;
                self.check_engines(at, facts)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.fenced_since.is_empty()
    }

    fn waits_for(&self) -> Option<String> {
        let (driver, _) = self.fenced_since.first_key_value()?;
        Some(format!("{driver} is still running without a context"))
    }
}

impl FencedDriversExit {
    fn check_drivers(&mut self, at: Time, facts: &Facts) -> CheckResult {
        self.fenced_since.retain(|driver, _| {
            facts
                .process(*driver)
                .is_some_and(|process| process.is_alive())
        });
        for process in facts
            .living()
            .filter(|process| process.role == Role::Driver)
        {
            let me = process.identity.incarnation;
            let Some(launched) = facts.launched.get(&me) else {
                continue;
            };
            if facts.is_current(me) {
                self.fenced_since.remove(&me);
                continue;
            }
            let since = *self.fenced_since.entry(me).or_insert(at);
            let sound = facts.sound(process.node, EXIT_LIMIT);
            ensure!(
                NAME,
                at,
                !sound || at.since(since) <= EXIT_LIMIT,
                "goes on",
                "{} has not owned context {} for {:.3?} and is still running",
                process.name,
                launched.context,
                at.since(since)
            );
        }
        Ok(())
    }

    fn check_engines(&self, at: Time, facts: &Facts) -> CheckResult {
        let classes = envelope::STOPPED | envelope::CLOCK | envelope::LAUNCH;
        if self.engines.is_empty() || !facts.envelope.free_of(at, KEEPER, classes) {
            return Ok(());
        }
        for (driver, context) in &self.engines {
            let process = facts.process(*driver);
            let ended = process.and_then(|process| process.ended);
            ensure!(
                NAME,
                at,
                ended.is_none_or(|ended| at.since(ended) <= KEEPER),
                "orphan",
                "the engine of context {context} has outlived {driver} by {:.3?}",
                at.since(ended.unwrap_or(at))
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, context_record, driver, layout, owner, server};
    use doyen_core::records::context::ContextState;
    use doyen_core::store::encode;

    fn owned() -> History {
        let mut history = History::cluster(FencedDriversExit::default(), vec![]);
        history.creates_context(&server(1, 1), "a");
        history.launches(1, "a", 1, 1);
        history.takes_context(1, "a");
        history
    }

    #[test]
    fn fenced_driver_exits_in_time() {
        let id = ContextId::new("a");
        for (millis, good) in [(10_000, true), (30_000, false)] {
            let mut history = owned();
            history.wait(60_000).looks();
            let mut record = context_record("a", ContextState::Started, None);
            record.ending = Some(ContextState::Killed);
            let clear = history
                .fenced()
                .put_any(layout().owner(&id), owner(2, None))
                .put_any(layout().context(&id), encode(&record));
            history.writes(&server(1, 1), &clear).looks();
            history.wait(millis).looks();
            assert_eq!(history.verdict().is_ok(), good, "{millis} ms");
        }
    }

    #[test]
    fn engine_ends_with_driver() {
        let engine = || PerformedEffect::EngineStarted {
            context: ContextId::new("a"),
            driver: driver(1).incarnation,
        };
        let ended = PerformedEffect::EngineEnded {
            context: ContextId::new("a"),
            driver: driver(1).incarnation,
        };
        let mut history = owned();
        history
            .performed_effect(101, &engine())
            .dies(&driver(1))
            .wait(5_000)
            .looks();
        history.performed_effect(101, &ended).wait(10_000).looks();
        assert_eq!(history.verdict(), Ok(()));
        let mut history = owned();
        history
            .performed_effect(101, &engine())
            .dies(&driver(1))
            .wait(10_000)
            .looks();
        assert_eq!(history.fails(), "fenced_drivers_exit/orphan");
    }
}
