//! `managed_launch`: a launch in cluster mode survives the faults of the cluster manager.
//!
//! | check | assumes |
//! | --- | --- |
//! | a launch that waits for its driver has an application (M1) | its server runs; no fault of the manager within [`SOON`] |
//! | a launch does not fail while its last application is alive (M1) | the manager lost no worker; a holder that took over again did not repeat the launch |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::ensure;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::FaultKind;
use crate::trace::observation::{Observation, TaskObservation};
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::jobs::application::is_cluster_mode;
use doyen_core::output::{Effect, Output};
use doyen_core::records::context::IntentNumber;
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "managed_launch";
/// A new master's workers register within 7 s, and a missing submission is repeated after 5 s.
const SOON: Duration = Duration::from_secs(16);

/// The oracle `managed_launch`.
#[derive(Debug, Default)]
pub(crate) struct ManagedLaunch {
    launches: BTreeMap<(ContextId, IntentNumber), Launch>,
}

#[derive(Debug)]
struct Launch {
    server: Incarnation,
    /// The driver of its last application, while that is alive.
    application: Option<Incarnation>,
    /// Since when it has had none.
    since: Time,
    is_repeated: bool,
}

impl Oracle for ManagedLaunch {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::EFFECT | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        if let Observation::Output { node, output } = observation {
            if let (Output::Effect(Effect::Launch { context, intent }), Some(server)) =
                (output, facts.at_node(*node))
                && is_cluster_mode(&context.settings)
            {
                let key = (context.id.clone(), *intent);
                let launch = Launch {
                    is_repeated: self.launches.contains_key(&key),
                    server: server.identity.incarnation,
                    application: None,
                    since: at,
                };
                self.launches.insert(key, launch);
            }
            return Ok(());
        }
        self.launches.retain(|(context, intent), _| {
            let record = facts
                .records
                .owners
                .get(context)
                .map(|stored| &stored.value);
            record.is_some_and(|record| record.owner.is_none() && record.intent == *intent)
        });
        for ((context, _), launch) in &self.launches {
            let server = facts
                .process(launch.server)
                .filter(|server| server.is_alive());
            let is_undisturbed = server.is_some_and(|server| facts.sound(server.node, SOON))
                && facts.envelope.free_of(at, SOON, envelope::LAUNCH);
            ensure!(
                NAME,
                at,
                launch.application.is_some() || at.since(launch.since) <= SOON || !is_undisturbed,
                "not submitted",
                "context {context} waits for its driver, and the manager has no application for it"
            );
        }
        Ok(())
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match observation {
            TaskObservation::ApplicationAccepted {
                context,
                intent,
                driver,
            } => {
                if let Some(launch) = self.launches.get_mut(&((*context).clone(), *intent)) {
                    launch.application = Some(*driver);
                }
            }
            TaskObservation::ApplicationEnded { driver } => {
                for launch in self
                    .launches
                    .values_mut()
                    .filter(|launch| launch.application == Some(*driver))
                {
                    (launch.application, launch.since) = (None, at);
                }
            }
            TaskObservation::LaunchFailed { context, intent } => {
                let launch = self.launches.remove(&((*context).clone(), *intent));
                let loses_worker = |fault: &FaultKind| matches!(fault, FaultKind::Manager { how } if how.loses_worker());
                ensure!(
                    NAME,
                    at,
                    launch.is_none_or(|launch| launch.application.is_none() || launch.is_repeated)
                        || facts.faults.iter().any(loses_worker),
                    "failed",
                    "the launch for context {context} failed while its application is alive"
                );
            }
            _ => {}
        }
        Ok(())
    }
}
