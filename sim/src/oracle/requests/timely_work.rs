//! `timely_work`: without faults, work is done promptly. No context operation stays open, no job
//! waits for a driver that could take it, the holder writes its store heartbeat and answers
//! challenges, and every server polls the store.
//!
//! Assumes a quiet period in which membership has converged. Rules C1, C2, J1, J2, S1, S5, S7.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::{ago, ensure, or_none};
use crate::oracle::support::{kinds, liveness};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::Role;
use doyen_core::records::call::CallState;
use doyen_core::records::context::ContextState;
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::time::Time;
use std::time::Duration;

const NAME: &str = "timely_work";
/// The limit for an immediate decision. A lost hint costs one `store-heartbeat-interval`, and a
/// lost notification one poll of the gateway.
const SOON: Duration = Duration::from_secs(8);
/// A driver lists its jobs at least every ten seconds.
const JOB_SOON: Duration = Duration::from_secs(15);
/// The same, plus the escalation steps of a kill.
const KILL_SOON: Duration = Duration::from_secs(30);

/// The oracle `timely_work`.
#[derive(Debug, Default)]
pub(crate) struct TimelyWork;

impl Oracle for TimelyWork {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let Observation::Views { views } = observation else {
            return Ok(());
        };
        let Some(quiet) = facts.envelope.calm_since().filter(|_| !facts.mixed) else {
            return Ok(());
        };
        let settled = quiet.after(liveness::membership_limit(facts));
        if at < settled || facts.records.cluster.is_none() {
            return Ok(());
        }
        // Older work counts from when membership had converged.
        let age = |since: Time| at.since(since.max(settled));
        let serves = facts.records.singleton.as_ref().is_some_and(|tenure| {
            let process = facts.process(tenure.value.holder.incarnation);
            process.is_some_and(|process| process.is_alive() && age(tenure.at) >= SOON)
        });
        // `timely_failover` checks how soon a dead holder is replaced.
        if serves {
            check_holder(at, facts, age)?;
            check_work(at, facts, age)?;
        }
        for (_, view) in *views {
            let live = facts
                .process(view.identity.incarnation)
                .filter(|process| process.is_alive() && process.role == Role::Server);
            let old = live.is_none_or(|process| age(process.began) < SOON);
            ensure!(
                NAME,
                at,
                old || view.store_age_ms.is_none_or(|age| age < 5_000),
                "store",
                "{} has had no response from the store for {} ms",
                view.identity,
                or_none(view.store_age_ms)
            );
        }
        Ok(())
    }
}

fn check_holder(at: Time, facts: &Facts, age: impl Fn(Time) -> Duration) -> CheckResult {
    let records = &facts.records;
    let holder = records.singleton.as_ref().and_then(|tenure| {
        let process = facts.process(tenure.value.holder.incarnation)?;
        (process.is_alive() && age(tenure.at) >= SOON).then_some(process)
    });
    let Some(holder) = holder else {
        return Ok(());
    };
    let slow = facts
        .times
        .store_heartbeat_interval()
        .saturating_mul(2)
        .saturating_add(SOON);
    let last = records.pulse.as_ref().map(|stored| stored.at);
    ensure!(
        NAME,
        at,
        last.is_none_or(|last| age(last) <= slow),
        "pulse",
        "the singleton holder {} last wrote its store heartbeat {}",
        holder.name,
        ago(last.map(|last| at.since(last)))
    );
    let challenge = records.challenge.as_ref().filter(|challenge| {
        let epoch = records.singleton.as_ref().map(|tenure| tenure.value.epoch);
        challenge.value.challenger.is_some() && Some(challenge.value.epoch) == epoch
    });
    let answered = |sent: Time| last.is_some_and(|last| last >= sent);
    ensure!(
        NAME,
        at,
        challenge.is_none_or(|challenge| answered(challenge.at) || age(challenge.at) <= SOON),
        "challenge",
        "the singleton holder {} has not answered a challenge",
        holder.name
    );
    Ok(())
}

fn check_work(at: Time, facts: &Facts, age: impl Fn(Time) -> Duration) -> CheckResult {
    let records = &facts.records;
    let open = records
        .calls
        .iter()
        .find(|(_, call)| call.value.progress == CallState::Open && age(call.since) > SOON);
    ensure!(
        NAME,
        at,
        open.is_none(),
        "open call",
        "the operation on context {} was requested {} and is still undecided",
        or_none(open.map(|(id, _)| id)),
        ago(open.map(|(_, call)| at.since(call.since)))
    );
    for (id, job) in &records.jobs {
        let open = job.value.state == JobState::Submitted && !job.value.queued;
        // One that an earlier attempt began waits for a slot like a queued one.
        let open = open && job.value.attempt().is_none();
        let waits = open && age(job.since) > JOB_SOON && !facts.is_moving(&job.value.context);
        ensure!(
            NAME,
            at,
            !(waits && could_run(&job.value, facts, &age)),
            "waiting job",
            "job {id} has waited for {:.3?}, though its driver could run or refuse it",
            at.since(job.since)
        );
    }
    for (id, job) in &records.jobs {
        let is_alive = records.owners.get(&job.value.context).is_some_and(|owner| {
            let driver = owner
                .value
                .owner
                .as_ref()
                .and_then(|owner| facts.process(owner.driver));
            driver.is_some_and(|process| process.is_alive() && age(process.began) > KILL_SOON)
        });
        let waits = job.value.kill && !job.value.state.is_final() && age(job.at) > KILL_SOON;
        ensure!(
            NAME,
            at,
            !(waits && is_alive),
            "kill",
            "the kill of job {id} has been pending for {:.3?}, though its driver is alive",
            at.since(job.at)
        );
    }
    for (id, context) in &records.contexts {
        let owner = records.owners.get(id);
        let ending = context.value.ending;
        let stays = ending.is_some() && age(context.at) > SOON;
        ensure!(
            NAME,
            at,
            !stays,
            "ending context",
            "context {id} has been about to end as {} for {:.3?} (owner: {})",
            or_none(ending.map(ContextState::name)),
            at.since(context.at),
            or_none(
                owner
                    .and_then(|record| record.value.owner.as_ref())
                    .map(|owner| owner.driver)
            )
        );
    }
    Ok(())
}

/// Whether a live driver has owned the job's context for a while.
fn could_run(job: &JobRecord, facts: &Facts, age: &impl Fn(Time) -> Duration) -> bool {
    let records = &facts.records;
    let context = records.contexts.get(&job.context);
    let owner = records.owners.get(&job.context);
    let driver = owner.and_then(|record| record.value.owner.as_ref());
    let is_alive = driver
        .and_then(|owner| facts.process(owner.driver))
        .is_some_and(|process| process.is_alive());
    let runs = context.is_some_and(|context| {
        context.value.state == ContextState::Running && age(context.at) > JOB_SOON
    });
    is_alive && runs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server};

    fn cluster() -> History {
        let mut history = History::cluster(TimelyWork, vec![]);
        history.wait(120_000);
        history
    }

    fn writes_heartbeat(history: &mut History) {
        let version = history.facts.records.singleton.as_ref().unwrap().version;
        let layout = crate::oracle::support::history::layout();
        let count = history.facts.records.pulse.as_ref().unwrap().value.count + 1;
        let raise = history
            .transaction()
            .check(layout.singleton(), version)
            .put_any(
                layout.pulse(),
                crate::oracle::support::history::store_heartbeat(1, count),
            );
        history.writes(&server(1, 1), &raise);
    }

    #[test]
    fn operation_is_decided_soon() {
        for (millis, good) in [(5_000, true), (9_000, false)] {
            let mut history = cluster();
            history.creates_call(&server(2, 1), "c");
            writes_heartbeat(&mut history);
            history.wait(millis).looks();
            let found = history
                .verdict()
                .err()
                .map(|violation| violation.fingerprint);
            assert_eq!(found.is_none(), good, "{millis} ms: {found:?}");
        }
    }

    #[test]
    fn holder_writes_store_heartbeat() {
        let mut history = cluster();
        history.looks();
        assert_eq!(history.fails(), "timely_work/pulse");
        let mut history = cluster();
        writes_heartbeat(&mut history);
        history.wait(5_000).looks();
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn challenge_is_answered() {
        let mut history = cluster();
        writes_heartbeat(&mut history);
        history
            .wait(1_000)
            .challenges(&server(2, 1))
            .wait(9_000)
            .looks();
        assert_eq!(history.fails(), "timely_work/challenge");
    }

    #[test]
    fn unchecked_before_convergence() {
        let mut history = History::cluster(TimelyWork, vec![]);
        history
            .creates_call(&server(2, 1), "c")
            .wait(20_000)
            .looks();
        assert_eq!(history.verdict(), Ok(()));
    }
}
