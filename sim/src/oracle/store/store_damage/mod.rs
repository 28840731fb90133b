//! `store_damage`: a store that went back or lost a record of the cluster is noticed and named, its
//! fences end for good, and the repaired site serves.
//!
//! | checks | promise | excused |
//! | --- | --- | --- |
//! | `false-alarm` | no process reports damage before there is any, or if it started after the repair; this applies to every run | never |
//! | `ready`, `member`, `unnamed` | a server is not ready, exits if it is a member, and names the cause | it cannot know, is paused, or has a fault of its store or clock |
//! | `unsealed` | it has deleted the fences of a cluster that went back | likewise |
//! | `fence` | after that, no holder, leader or driver of that cluster commits a decision | never |
//! | `hidden` | no server bootstraps a cluster beside the records of one that it remembers | never |
//! | `overwritten` | only a repair replaces the record of another cluster, or the marker of the repair | never |
//! | `rerun` | no attempt of a job starts twice; a retry whose idempotency key was lost is a new job | another driver of the damaged cluster starts it |
//! | `ended-rerun` | no job starts after its end was stored, even if that record was lost | the loss is not `detected`, and the damaged cluster starts it |
//! | `overlap` | a context that the repair starts again does not run beside its predecessor | a clock fault |
//! | `stuck` | in the end all servers are ready in a new cluster, no old driver runs, and no operation or job is open | the run is undecided |
//!
//! All other oracles but `no_panic` assume one history, so the damage suspends them. `other-oracles`
//! counts those runs as excused. Rules F9 to F12.

mod runs;
mod servers;
mod site;
#[cfg(test)]
mod tests;

use crate::backend::Ran;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::{ensure, excused, judged};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::properties::Tag;
use crate::trace::observation::{NodeId, Observation, TaskObservation};
use doyen_core::output::{ClusterEvent, Output, StopReason};
use doyen_core::time::Time;
use runs::Runs;
use servers::Servers;
use site::Site;

const NAME: &str = "store_damage";
/// Part of every message that reports damage.
const ALARM: &str = "the store went back";

/// The oracle `store_damage`.
#[derive(Debug, Default)]
pub(crate) struct StoreDamage {
    /// Whether the schedule damages the store. Otherwise only false alarms are looked for.
    is_expected: bool,
    servers: Servers,
    runs: Runs,
    /// From the damage on.
    site: Option<Site>,
    waits_for: Option<String>,
}

impl StoreDamage {
    pub(crate) const fn has_happened(&self) -> bool {
        self.site.is_some()
    }

    fn alarm(&self, at: Time, node: NodeId, output: &Output, facts: &Facts) -> CheckResult {
        let (text, is_alarm) = match output {
            Output::Stop(StopReason::ClusterChanged { what }) => (what, true),
            Output::Stop(StopReason::DriverFenced { what: text })
            | Output::Event(ClusterEvent::Warning { text }) => (text, text.contains(ALARM)),
            _ => return Ok(()),
        };
        let began = facts.last_at_node(node).map_or(at, |process| process.began);
        let has_met = |site: &Site| site.repaired.is_none_or(|repaired| began <= repaired);
        ensure!(
            NAME,
            at,
            !is_alarm || self.site.as_ref().is_some_and(has_met),
            "false-alarm",
            "{} reports damage of a sound store: {text}",
            facts.name_at(node)
        );
        Ok(())
    }
}

impl Oracle for StoreDamage {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        match self.is_expected {
            true => {
                !(kinds::HEARTBEAT | kinds::MESSAGE | kinds::TIMEOUT | kinds::SEND | kinds::PLAN)
            }
            false => kinds::LIFECYCLE | kinds::EVENT | kinds::STOP,
        }
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        self.servers.observe(observation, facts);
        if let Observation::Store(written) = observation {
            self.runs.written(written);
        }
        match (observation, &mut self.site) {
            (Observation::Began { .. }, _) => {
                self.is_expected = facts.faults.iter().any(|fault| fault.is(Tag::Damage));
            }
            (
                Observation::Output {
                    node,
                    output: Output::Commit { transaction, .. },
                },
                Some(site),
            ) => self.servers.commits(*node, transaction, site, facts)?,
            (Observation::Output { node, output }, _) => self.alarm(at, *node, output, facts)?,
            (Observation::Store(written), Some(site)) => site.written(at, written, facts)?,
            (Observation::Views { views }, Some(site)) => {
                for (node, view) in *views {
                    self.servers.check(*node, view, site, facts)?;
                }
                self.waits_for = site.waits_for(views, facts);
            }
            _ => {}
        }
        self.runs.seen(observation, self.site.as_ref(), facts)
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match (observation, &mut self.site) {
            (TaskObservation::StoreDamaged { cluster, store }, _) => {
                excused!(NAME, "other-oracles");
                self.site = Some(Site::new(cluster, store));
            }
            (TaskObservation::LossDetected, Some(site)) => site.is_detected = true,
            (TaskObservation::StoreRepaired { store, is_complete }, Some(site)) => {
                site.store.clone_from(store);
                site.repaired = site.repaired.or(is_complete.then_some(at));
            }
            (TaskObservation::Store(written), Some(site)) => site.written(at, written, facts)?,
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self, _: Time, _: &Ran, _: &Facts) -> CheckResult {
        match self.site {
            Some(_) => judged!(NAME, "stuck"),
            None => judged!(NAME, "other-oracles"),
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.waits_for.is_none()
    }

    fn waits_for(&self) -> Option<String> {
        self.waits_for.clone()
    }
}
