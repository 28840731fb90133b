//! `timely_endings`: the holder ends an attempt as soon as it can know that it must.
//!
//! | check | assumes |
//! | --- | --- |
//! | a launch that failed on the holder ends its attempt at once (E1) | the holder runs and has the store; no load |
//! | a driver that has not stopped in `context-stop` is killed (E5) | the same; accurate clocks |
//! | an owner is killed only while its context stops or moves | nothing |
//! | a crashed driver is proved dead, and not left to `driver-lost-after` (E3, M3) | no other fault so far; no load |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::{FaultKind, Target};
use crate::trace::observation::Observation;
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::input::{EffectReport, Input};
use doyen_core::output::{Effect, Output};
use doyen_core::records::context::{ContextState, IntentNumber};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME: &str = "timely_endings";
/// For a decision and its commit, even after a lost notification.
const SOON: Duration = Duration::from_secs(4);
/// The keeper's sweep, two checks, and the wait before a cluster manager's word counts.
const PROOF_MAX: Duration = Duration::from_secs(25);

/// The oracle `timely_endings`.
#[derive(Debug, Default)]
pub(crate) struct TimelyEndings {
    /// When the holder learned that a launch of its own had failed.
    failed: BTreeMap<(ContextId, IntentNumber), Time>,
    killed: BTreeSet<Incarnation>,
}

impl Oracle for TimelyEndings {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::EFFECT | kinds::REPORT | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input {
                node,
                input:
                    Input::EffectReport(EffectReport::Launched {
                        context,
                        intent,
                        error: Some(_),
                    }),
                ..
            } if facts.is_holder(*node) => {
                self.failed.insert((context.clone(), *intent), at);
            }
            Observation::Output {
                output: Output::Effect(Effect::Kill { context, owner, .. }),
                ..
            } => {
                self.killed.insert(owner.driver);
                let state = facts.records.contexts.get(context).map(|it| it.value.state);
                ensure!(
                    NAME,
                    at,
                    state == Some(ContextState::Stopping)
                        || !facts.is_current(owner.driver)
                        || facts.is_moving(context),
                    "killed",
                    "the driver of context {context} is killed, though the context is not stopping"
                );
            }
            Observation::Views { .. } if facts.load.is_absent() => {
                self.check_attempts(at, facts)?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl TimelyEndings {
    fn check_attempts(&self, at: Time, facts: &Facts) -> CheckResult {
        for (id, record) in &facts.records.owners {
            let Some(owner) = &record.value.owner else {
                let failed = self.failed.get(&(id.clone(), record.value.intent));
                ensure!(
                    NAME,
                    at,
                    !failed.is_some_and(
                        |failed| at.since(*failed) > SOON && has_served(*failed, facts)
                    ),
                    "launch",
                    "the launch of context {id} has failed, and its attempt goes on"
                );
                continue;
            };
            let stop = facts.records.contexts.get(id);
            let stop = stop.filter(|context| context.value.state == ContextState::Stopping);
            let is_overdue = stop
                .map(|stop| stop.at.max(record.at))
                .is_some_and(|since| {
                    at.since(since) > facts.times.context_stop + SOON && has_served(since, facts)
                });
            ensure!(
                NAME,
                at,
                !is_overdue || self.killed.contains(&owner.driver),
                "stop",
                "the driver of context {id} has not stopped in time, and is not killed"
            );
            let died = facts.process(owner.driver).and_then(|driver| driver.ended);
            ensure!(
                NAME,
                at,
                died.is_none_or(|died| at.since(died) <= PROOF_MAX) || !only_drivers_crashed(facts),
                "death",
                "the crashed driver of context {id} is not proved dead after {PROOF_MAX:?}"
            );
        }
        Ok(())
    }
}

/// Whether one holder has been able to decide, from a little before this time until now.
fn has_served(since: Time, facts: &Facts) -> bool {
    let span = facts.at.since(since) + SOON;
    let tenure = facts.records.singleton.as_ref().filter(|it| it.at < since);
    let holder = tenure.and_then(|tenure| facts.process(tenure.value.holder.incarnation));
    facts.true_times()
        && holder.is_some_and(|holder| holder.is_alive() && facts.sound(holder.node, span))
}

fn only_drivers_crashed(facts: &Facts) -> bool {
    let mut begun = facts
        .envelope
        .disruptions()
        .iter()
        .filter_map(|it| it.index);
    begun.all(|index| {
        matches!(
            facts.faults.get(index),
            Some(FaultKind::Crash {
                target: Target::DriverOf(_)
            })
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{
        History, context_record, driver, layout, owner_of, server,
    };
    use doyen_core::records::job::JobError;
    use doyen_core::store::encode;

    fn launched() -> History {
        let mut history = History::cluster(TimelyEndings::default(), Vec::new());
        history
            .wait(1_000)
            .creates_context(&server(1, 1), "a")
            .launches(1, "a", 1, 1);
        history
    }

    fn kill() -> Output {
        Output::Effect(Effect::Kill {
            context: ContextId::new("a"),
            intent: IntentNumber(1),
            owner: owner_of(1),
        })
    }

    #[test]
    fn launch_failure_or_crash_ends_attempt() {
        let failure = EffectReport::Launched {
            context: ContextId::new("a"),
            intent: IntentNumber(1),
            error: Some(JobError::default()),
        };
        let mut history = launched();
        history.input(1, &Input::EffectReport(failure));
        assert_eq!(history.wait(3_000).looks().verdict(), Ok(()));
        assert_eq!(history.wait(3_000).looks().fails(), "timely_endings/launch");

        let mut history = launched();
        history.takes_context(1, "a").dies(&driver(1));
        assert_eq!(history.wait(20_000).looks().verdict(), Ok(()));
        assert_eq!(history.wait(9_000).looks().fails(), "timely_endings/death");
    }

    #[test]
    fn killed_exactly_if_stop_is_late() {
        let mut history = launched();
        history.takes_context(1, "a");
        let stopping = encode(&context_record("a", ContextState::Stopping, None));
        let stop = history
            .fenced()
            .put_any(layout().context(&ContextId::new("a")), stopping);
        history.writes(&server(1, 1), &stop);
        assert_eq!(history.wait(20_000).looks().fails(), "timely_endings/stop");
        assert_eq!(history.output(1, &kill()).looks().verdict(), Ok(()));

        assert_eq!(
            launched().takes_context(1, "a").output(1, &kill()).fails(),
            "timely_endings/killed"
        );
    }
}
