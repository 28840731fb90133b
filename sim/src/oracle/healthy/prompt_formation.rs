//! `prompt_formation`: servers that start on a healthy site form a cluster without waiting for a
//! timeout.
//!
//! | check | assumes |
//! | --- | --- |
//! | the first seed node bootstraps once all its seed nodes run (F3) | a healthy site |
//! | a server joins within a few heartbeats (F1) | the same, and room in the cluster |
//! | then every member is ready, and reports convergence (R2) | the same |
//! | a server confirms the heartbeats of a new driver (E8) | a healthy site |

use super::{STEP_MAX, is_healthy};
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::identity::Role;
use doyen_core::input::Input;
use doyen_core::time::Time;
use doyen_core::view::ClusterView;
use doyen_core::wire::Message;
use std::collections::BTreeSet;
use std::time::Duration;

const NAME: &str = "prompt_formation";
/// The longest pause between two dials of a server that did not run yet.
const REDIAL_MAX: Duration = Duration::from_secs(1);

/// The oracle `prompt_formation`.
#[derive(Debug, Default)]
pub(crate) struct PromptFormation {
    /// The drivers with a confirmed heartbeat.
    confirmed: BTreeSet<NodeId>,
}

impl Oracle for PromptFormation {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::VIEWS | kinds::MESSAGE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input {
                node,
                input:
                    Input::Message {
                        message: Message::DriverHeard { .. },
                        ..
                    },
                ..
            } => _ = self.confirmed.insert(*node),
            Observation::Views { views } if is_healthy(facts) => {
                check_servers(at, views, facts)?;
                let limit = STEP_MAX + REDIAL_MAX + facts.times.driver_heartbeat_interval();
                for driver in facts
                    .living()
                    .filter(|process| process.role == Role::Driver)
                {
                    ensure!(
                        NAME,
                        at,
                        at.since(driver.began) <= limit || self.confirmed.contains(&driver.node),
                        "driver",
                        "no server has confirmed a heartbeat of {}",
                        driver.name
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn check_servers(at: Time, views: &[(NodeId, ClusterView)], facts: &Facts) -> CheckResult {
    let Some(cluster) = &facts.records.cluster else {
        return check_bootstrap(at, facts);
    };
    let roster = &cluster.value.roster;
    let limit = STEP_MAX + facts.times.member_heartbeat_interval().max(REDIAL_MAX) * 2;
    let starts = facts.servers().map(|server| server.began);
    let waited = at.since(starts.fold(cluster.at, Time::max));
    if waited <= limit || facts.seeds.len() > facts.limits.members_max {
        return Ok(());
    }
    for server in facts.servers() {
        ensure!(
            NAME,
            at,
            roster.lists(&server.identity),
            "join",
            "{} has not joined after {waited:.3?}",
            server.name
        );
    }
    for (node, view) in views
        .iter()
        .filter(|(_, view)| roster.lists(&view.identity))
    {
        ensure!(
            NAME,
            at,
            view.ready && view.converged,
            "convergence",
            "{} is not ready or has not converged, {waited:.3?} after the last join",
            facts.name_at(*node)
        );
    }
    Ok(())
}

fn check_bootstrap(at: Time, facts: &Facts) -> CheckResult {
    let has_started = |name: &String| {
        let server = facts.servers().find(|server| server.name == *name);
        server.is_some_and(|server| at.since(server.began) > STEP_MAX + REDIAL_MAX)
    };
    for (name, seeds) in &facts.seeds {
        ensure!(
            NAME,
            at,
            seeds.first() != Some(name) || !seeds.iter().all(has_started),
            "bootstrap",
            "{name} has not bootstrapped a cluster, though all its seed nodes run"
        );
    }
    Ok(())
}
