//! `abandoned_applications`: in cluster mode, no application is killed while its context may need
//! it, and none is kept after that. For the first two checks every driver stands for an application.
//!
//! | check | assumes |
//! | --- | --- |
//! | a driver whose application was abandoned never owns its context, so a late kill is safe (M4) | nothing |
//! | an application is kept only for a context that runs in it or waits for it (M4) | nothing |
//! | the reaper kills no driver that owns its context or may still take it (M4) | nothing |
//! | all other applications and executors end (M4, E14) | the faults end |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{Observation, PerformedEffect, TaskObservation};
use doyen_core::identity::{ClusterId, ContextId, Incarnation};
use doyen_core::jobs::application::{Standing, Tag};
use doyen_core::records::context::IntentNumber;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "abandoned_applications";

/// The oracle `abandoned_applications`.
#[derive(Debug, Default)]
pub(crate) struct AbandonedApplications {
    /// By driver, until its context is gone.
    applications: BTreeMap<Incarnation, Application>,
    /// The context and launch of each driver that the cluster manager knows of.
    managed: BTreeMap<Incarnation, (ContextId, IntentNumber)>,
    /// What is alive at the manager: a driver's "application" and its "executors".
    alive: BTreeSet<(Incarnation, &'static str)>,
    /// One of these that no context wants, as of the last sample.
    unwanted: Option<(Incarnation, &'static str)>,
}

impl AbandonedApplications {
    /// Whether a driver owns its context, or its launch is still waited for.
    fn is_wanted(&self, driver: Incarnation, facts: &Facts) -> bool {
        let Some((context, intent)) = self.managed.get(&driver) else {
            return false;
        };
        let record = facts
            .records
            .owners
            .get(context)
            .map(|stored| &stored.value);
        record.is_some_and(|record| match &record.owner {
            Some(owner) => owner.driver == driver,
            None => record.intent == *intent,
        })
    }
}

#[derive(Debug)]
struct Application {
    context: ContextId,
    tag: Tag,
    was_abandoned: bool,
}

impl Oracle for AbandonedApplications {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::PERFORMED | kinds::STORE | kinds::VIEWS
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match *observation {
            TaskObservation::ApplicationAccepted {
                context,
                intent,
                driver,
            } => {
                self.managed.insert(driver, (context.clone(), intent));
                self.alive.insert((driver, "application"));
            }
            TaskObservation::ExecutorsStarted { driver, .. } => {
                let launch = facts.launched.get(&driver);
                self.managed
                    .extend(launch.map(|launch| (driver, (launch.context.clone(), launch.intent))));
                self.alive.insert((driver, "executors"));
            }
            TaskObservation::ApplicationEnded { driver } => {
                self.alive.remove(&(driver, "application"));
            }
            TaskObservation::ExecutorsEnded { driver } => {
                _ = self.alive.remove(&(driver, "executors"));
            }
            TaskObservation::Reaped { node, driver } => ensure!(
                NAME,
                at,
                !self.is_wanted(driver, facts),
                "reaped",
                "{} killed the application of {driver}, which its context still wants",
                facts.name_at(node)
            ),
            _ => {}
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.unwanted.is_none()
    }

    fn waits_for(&self) -> Option<String> {
        let (driver, what) = self.unwanted?;
        Some(format!(
            "no context wants the {what} of {driver}, and no server kills it"
        ))
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        if let Observation::Views { .. } = observation {
            let mut alive = self.alive.iter().copied();
            self.unwanted = alive.find(|(driver, _)| !self.is_wanted(*driver, facts));
            return Ok(());
        }
        if let Observation::Deed { deed: effect, .. } = observation
            && let PerformedEffect::DriverStarted {
                context,
                intent,
                driver,
            } = effect
        {
            let application = Application {
                context: context.clone(),
                tag: Tag::new(&ClusterId::new("simulated"), context, *intent, *driver),
                was_abandoned: false,
            };
            self.applications.insert(*driver, application);
        }
        for (driver, application) in &mut self.applications {
            let id = &application.context;
            let owner = facts.records.owners.get(id).map(|record| &record.value);
            let is_abandoned = application.tag.standing_by(owner) == Standing::Abandoned;
            ensure!(
                NAME,
                at,
                is_abandoned || !application.was_abandoned,
                "killed too early",
                "context {id} wants {driver} again, whose application was abandoned"
            );
            application.was_abandoned = is_abandoned;
            let context = facts.records.contexts.get(id).map(|record| &record.value);
            let is_taken = owner.and_then(|record| record.owner.as_ref());
            let is_needed = context.is_some_and(|context| match is_taken {
                Some(owner) => owner.driver == *driver,
                None => context.intent.is_some(),
            });
            ensure!(
                NAME,
                at,
                is_abandoned || is_needed,
                "forgotten",
                "the application of {driver} is kept, and context {id} does not need it"
            );
        }
        // A driver that has ended may still have a write on its way, until its context is gone.
        let contexts = &facts.records.contexts;
        self.applications
            .retain(|_, application| contexts.contains_key(&application.context));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, context_record, layout, owner, server};
    use doyen_core::records::context::ContextState;
    use doyen_core::store::encode;

    /// The owner of a launched context changes to these intents and drivers in turn.
    fn history(owners: &[(u64, Option<u16>)]) -> History {
        let mut history = History::cluster(AbandonedApplications::default(), vec![]);
        history.creates_context(&server(1, 1), "a");
        history.launches(1, "a", 1, 1);
        for (intent, driver) in owners {
            let key = layout().owner(&ContextId::new("a"));
            let write = history.fenced().put_any(key, owner(*intent, *driver));
            history.writes(&server(1, 1), &write);
        }
        history
    }

    #[test]
    fn abandoned_driver_never_owns_context() {
        assert!(
            history(&[(1, Some(1)), (2, None), (2, Some(2))])
                .verdict()
                .is_ok()
        );
        assert!(history(&[(2, None), (2, Some(1))]).verdict().is_err());
    }

    /// An ending that keeps the intent leaves its application forgotten.
    #[test]
    fn ending_with_same_intent() {
        let mut history = history(&[]);
        let record = encode(&context_record("a", ContextState::Started, None));
        let write = history
            .fenced()
            .put_any(layout().context(&ContextId::new("a")), record);
        assert!(history.writes(&server(1, 1), &write).verdict().is_err());
    }
}
