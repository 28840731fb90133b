//! `driver_confinement`: an attempt's credential shows nothing of another context, nor the cluster's
//! secret. It changes nothing of another context or attempt, and nothing that was submitted. Once
//! the attempt has ended, it reads only the `owner` record.
//!
//! Assumes nothing. Rules V2 to V4.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Change, Kind, kind};
use crate::oracle::support::report::{ensure, list};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::options::Abuse;
use crate::trace::observation::{Observation, TaskObservation};
use doyen_core::identity::Incarnation;
use doyen_core::jobs::relay::{AttemptId, Request, Response};
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::job::JobRecord;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{self, Snapshot, Stored};
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "driver_confinement";

/// The oracle `driver_confinement`.
#[derive(Debug, Default)]
pub(crate) struct DriverConfinement {
    /// When each attempt ended in the store.
    ended: BTreeMap<Incarnation, Time>,
    /// The context of every job so far.
    jobs: BTreeMap<String, String>,
}

impl Oracle for DriverConfinement {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            match change {
                Change::Owner(..) => {
                    let drivers = facts.launched.keys();
                    for driver in drivers.filter(|driver| !facts.is_current(**driver)) {
                        self.ended.entry(*driver).or_insert(at);
                    }
                }
                Change::Job(id, step) if step.was().is_none() => {
                    let context = step.now().map(|job| job.context.to_string());
                    self.jobs
                        .extend(context.map(|context| (id.to_string(), context)));
                }
                _ => {}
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
        match observation {
            TaskObservation::Store(written) => ensure!(
                NAME,
                at,
                written.changed.is_empty()
                    || !(written.transaction.id.0).starts_with(Abuse::TRANSACTION_PREFIX),
                "write",
                "a forged transaction with the credential of {} changed {}",
                facts.name(written.by),
                list(written.changed)
            ),
            TaskObservation::RelayResponded {
                attempt,
                received,
                response: Response::Snapshot(found),
                ..
            } => return self.check_read(attempt, *received, found, facts),
            TaskObservation::RelayResponded {
                attempt,
                request: Request::Object(_, name),
                is_abuse: true,
                response,
                ..
            } => ensure!(
                NAME,
                at,
                !matches!(response, Response::Allowed { .. }),
                "object",
                "{} may use the object {name} of another context",
                facts.name(&attempt.identity())
            ),
            TaskObservation::RelayNotified {
                attempt,
                change: transaction::Change::Record(key),
            } => ensure!(
                NAME,
                at,
                is_of_context(attempt, key),
                "watch",
                "{} was notified of a change of `{key}`",
                facts.name(&attempt.identity())
            ),
            _ => {}
        }
        Ok(())
    }
}

impl DriverConfinement {
    fn check_read(
        &self,
        attempt: &AttemptId,
        received: Time,
        found: &Snapshot,
        facts: &Facts,
    ) -> CheckResult {
        let has_ended = self
            .ended
            .get(&attempt.driver)
            .is_some_and(|at| *at < received);
        for (key, stored) in found.records.iter() {
            ensure!(
                NAME,
                facts.at,
                self.may_see(attempt, key, stored),
                "read",
                "{} has read what is not its own in `{key}`",
                facts.name(&attempt.identity())
            );
            ensure!(
                NAME,
                facts.at,
                !has_ended || kind(key) == Kind::Owner,
                "ended",
                "{} has read `{key}` after its attempt had ended",
                facts.name(&attempt.identity())
            );
        }
        Ok(())
    }

    fn may_see(&self, attempt: &AttemptId, key: &Key, stored: &Stored) -> bool {
        let value = &stored.value;
        match kind(key) {
            Kind::Cluster => value
                .read::<ClusterRecord>()
                .is_ok_and(|all| all.secret.0.is_empty()),
            Kind::Done => value
                .read::<JobRecord>()
                .is_ok_and(|job| job.context == attempt.context),
            // Simulated uploads are not private.
            Kind::Other if key.as_str().contains("/data/") => true,
            Kind::Other => key
                .name()
                .strip_suffix("-log")
                .and_then(|job| self.jobs.get(job))
                .is_some_and(|context| context == attempt.context.as_str()),
            _ => is_of_context(attempt, key),
        }
    }
}

fn is_of_context(attempt: &AttemptId, key: &Key) -> bool {
    [Kind::Context, Kind::Owner, Kind::Life, Kind::Job].contains(&kind(key))
        && key.as_str().split('/').nth(3) == Some(attempt.context.as_str())
}
