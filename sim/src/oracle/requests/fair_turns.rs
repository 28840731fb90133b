//! `fair_turns`: the users with queued jobs take turns, and each user's oldest job is first.
//!
//! | check | assumes |
//! | --- | --- |
//! | while a user waits, no other has two turns | the driver has read or written the queued job |
//! | no job starts before an older one of its user | the driver has queued the older one |
//!
//! Jobs with numbered attempts are not judged: they start in the order of their commits (J6). Rule Q6.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Kind, kind};
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::{Incarnation, JobId, Role};
use doyen_core::input::Input;
use doyen_core::output::{Effect, Output};
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::store::transaction::ReadOutcome;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "fair_turns";

/// The oracle `fair_turns`.
#[derive(Debug, Default)]
pub(crate) struct FairTurns {
    queues: BTreeMap<Incarnation, Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    read: BTreeSet<JobId>,
    started: BTreeSet<JobId>,
    /// For each waiting job: how many jobs each other user has started since its user's last turn.
    overtakes: BTreeMap<JobId, BTreeMap<String, u64>>,
}

impl Oracle for FairTurns {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::EFFECT | kinds::SNAPSHOT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let (Observation::Input { node, .. } | Observation::Output { node, .. }) = observation
        else {
            return Ok(());
        };
        let Some(driver) = facts
            .at_node(*node)
            .filter(|process| process.role == Role::Driver)
        else {
            return Ok(());
        };
        let driver = driver.identity.incarnation;
        let queue = self.queues.entry(driver).or_default();
        match observation {
            Observation::Input {
                input:
                    Input::Read {
                        outcome: ReadOutcome::Snapshot(found),
                        ..
                    },
                ..
            } => {
                let jobs = found.records.keys().filter(|key| kind(key) == Kind::Job);
                let is_queued = |id: &JobId| {
                    facts
                        .records
                        .jobs
                        .get(id)
                        .is_some_and(|job| job.value.queued)
                };
                queue
                    .read
                    .extend(jobs.map(|key| JobId::new(key.name())).filter(is_queued));
                Ok(())
            }
            Observation::Output {
                output: Output::Effect(Effect::StartJob { job }),
                ..
            } if job.attempt().is_none() => queue.start(at, driver, job, facts),
            _ => Ok(()),
        }
    }
}

impl Queue {
    fn start(
        &mut self,
        at: Time,
        driver: Incarnation,
        job: &JobRecord,
        facts: &Facts,
    ) -> CheckResult {
        self.started.insert(job.id.clone());
        // Jobs that get their slots together start in the order of their ids, not of their turns.
        let overtakes_max = (2 * u64::from(facts.limits.jobs_per_context)).saturating_sub(1);
        for (id, stored) in &facts.records.jobs {
            let other = &stored.value;
            let waits = other.queued && other.state == JobState::Submitted && !other.kill;
            if !waits
                || self.started.contains(id)
                || !(stored.by == driver || self.read.contains(id))
            {
                continue;
            }
            if other.user == job.user {
                self.overtakes.remove(id);
                ensure!(
                    NAME,
                    at,
                    stored.by != driver || *id > job.id,
                    "order",
                    "job {} of {} started before the older job {id}",
                    job.id,
                    job.user
                );
                continue;
            }
            let overtakes = self.overtakes.entry(id.clone()).or_default();
            let count = overtakes.entry(job.user.clone()).or_default();
            *count += 1;
            ensure!(
                NAME,
                at,
                *count <= overtakes_max,
                "turn",
                "{count} jobs of {} started while {} waited for a turn with job {id}",
                job.user,
                other.user
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, driver, job_record, layout};
    use doyen_core::store::encode;

    /// Queues these jobs and starts them in this order. A job's first letter is its user.
    fn started(ids: [&str; 3]) -> History {
        let mut history = History::cluster(FairTurns::default(), vec![]);
        history.facts.limits.jobs_per_context = 1;
        history.launches(1, "c", 1, 1);
        let jobs = ids.map(|id| {
            let mut job = job_record("c", id, JobState::Submitted);
            job.user = id[..1].to_owned();
            job.queued = true;
            let transaction = history
                .transaction()
                .create(layout().job(&job.context, &job.id), encode(&job));
            history.writes(&driver(1), &transaction);
            Box::new(job)
        });
        for job in jobs {
            history.output(101, &Output::Effect(Effect::StartJob { job }));
        }
        history
    }

    #[test]
    fn users_alternate_with_oldest_jobs() {
        assert_eq!(started(["a1", "b1", "a2"]).verdict(), Ok(()));
        assert_eq!(started(["a1", "a2", "b1"]).fails(), "fair_turns/turn");
        assert_eq!(started(["a2", "b1", "a1"]).fails(), "fair_turns/order");
    }
}
