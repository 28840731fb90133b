//! Jobs and engines across the damage.
//!
//! No attempt of a job starts twice (`rerun`). Another driver of the damaged cluster is excused: until
//! the seal, nothing tells it what its predecessor ran. A context that the repair starts again has no
//! engine while its predecessor has one (`overlap`); this assumes accurate clocks.
//!
//! No job starts after its end was stored, whatever became of that record (`ended-rerun`). Until the
//! seal this assumes that the store's clients detect the loss.

use super::NAME;
use super::site::Site;
use crate::oracle::CheckResult;
use crate::oracle::support::envelope;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::{Kind, kind};
use crate::oracle::support::report::ensure_unless;
use crate::trace::observation::{NodeId, Observation, PerformedEffect, Written};
use doyen_core::identity::{ContextId, Incarnation, JobId};
use doyen_core::output::{Effect, Output};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Runs {
    /// The driver that started each attempt of a job.
    jobs: BTreeMap<(JobId, Option<u32>), NodeId>,
    /// The jobs whose end was stored at any time.
    ended: BTreeSet<JobId>,
    /// The engines that run now.
    engines: BTreeMap<Incarnation, ContextId>,
}

/// The part of a context's id after its time, which a repair keeps.
fn lineage(context: &ContextId) -> &str {
    context.as_str().get(13..).unwrap_or(context.as_str())
}

impl Runs {
    pub(super) fn written(&mut self, written: &Written<'_>) {
        let done = written.changed.iter().filter(|key| kind(key) == Kind::Done);
        self.ended.extend(done.map(|key| JobId::new(key.name())));
    }

    pub(super) fn seen(
        &mut self,
        observation: &Observation<'_>,
        site: Option<&Site>,
        facts: &Facts,
    ) -> CheckResult {
        let at = facts.at;
        match observation {
            Observation::Output {
                node,
                output: Output::Effect(Effect::StartJob { job }),
            } => {
                let earlier = self.jobs.insert((job.id.clone(), job.attempt()), *node);
                let Some(site) = site else { return Ok(()) };
                ensure_unless!(
                    earlier.is_some_and(|earlier| earlier != *node) && !site.is_new(&job.context),
                    NAME,
                    at,
                    earlier.is_none(),
                    "rerun",
                    "{} started job {} again after the damage",
                    facts.name_at(*node),
                    job.id
                );
                ensure_unless!(
                    !site.is_detected && !site.is_new(&job.context),
                    NAME,
                    at,
                    !self.ended.contains(&job.id),
                    "ended-rerun",
                    "{} started job {}, which had ended",
                    facts.name_at(*node),
                    job.id
                );
            }
            Observation::Deed {
                deed: PerformedEffect::EngineStarted { context, driver },
                ..
            } => {
                if site.is_some_and(|site| site.is_new(context)) {
                    let mut running = self.engines.values();
                    ensure_unless!(
                        !facts
                            .envelope
                            .free_of(at, at.since(Time::ZERO), envelope::CLOCK),
                        NAME,
                        at,
                        running.all(|other| lineage(other) != lineage(context)),
                        "overlap",
                        "{driver} started an engine for context {context}, whose predecessor runs"
                    );
                }
                self.engines.insert(*driver, context.clone());
            }
            Observation::Deed {
                deed: PerformedEffect::EngineEnded { driver, .. },
                ..
            } => {
                self.engines.remove(driver);
            }
            _ => {}
        }
        Ok(())
    }
}
