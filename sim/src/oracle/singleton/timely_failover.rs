//! `timely_failover`: when the holder dies, another member takes the singleton and serves in time.
//! Whatever happens to the holder, the store heartbeat does not stall while a member could take
//! over.
//!
//! Assumes a live member, a quiet period before the death and no other fault after it. The servers'
//! first starts do not count once the roster has been complete for one `store-heartbeat-interval`,
//! since members are then connected (F2). The limit is that of the slowest path, silence:
//! `challenge-after`, the challenge, a step for each candidate, and the store operations. Rules S4
//! to S6, S8, S9.

use crate::oracle::support::envelope::{self, Disruption};
use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure_unless, excused, or_none};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::Incarnation;
use doyen_core::output::{ClusterEvent, Output, StopReason};
use doyen_core::records::cluster::Generation;
use doyen_core::records::singleton::Epoch;
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "timely_failover";
/// Slack for timers and this oracle's one-second sampling.
const SLACK: Duration = Duration::from_millis(2_500);

/// The oracle `timely_failover`.
#[derive(Debug, Default)]
pub(crate) struct TimelyFailover {
    /// The generation that includes every live server, and since when it was seen to.
    complete: Option<(Generation, Time)>,
    ready: BTreeMap<Incarnation, Epoch>,
}

impl Oracle for TimelyFailover {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::VIEWS | kinds::EVENT | kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                node,
                output: Output::Event(ClusterEvent::OfficeReady { epoch }),
            } => {
                if let Some(process) = facts.at_node(*node) {
                    self.ready.insert(process.identity.incarnation, *epoch);
                }
                Ok(())
            }
            Observation::Store(_) => self.committed(at, facts),
            Observation::Views { .. } => {
                self.check_sample(at, facts)?;
                check_stall(at, facts)
            }
            _ => Ok(()),
        }
    }
}

impl TimelyFailover {
    fn check_sample(&mut self, at: Time, facts: &Facts) -> CheckResult {
        let Some(tenure) = facts.records.singleton.as_ref() else {
            return Ok(());
        };
        let holder = tenure.value.holder.incarnation;
        let Some(process) = facts.process(holder) else {
            return Ok(());
        };
        let Some(died) = process.ended else {
            self.note_complete_roster(at, facts);
            let ready = self.ready.get(&holder) == Some(&tenure.value.epoch);
            let span = failover_limit(facts);
            let sound = facts.sound(process.node, span) && !facts.mixed;
            ensure_unless!(
                !sound,
                NAME,
                at,
                ready || at.since(tenure.at) <= span,
                "not served",
                "{} took the singleton in epoch {} {:.3?} ago and still does not serve",
                process.name,
                tenure.value.epoch,
                at.since(tenure.at)
            );
            return Ok(());
        };
        self.check_vacancy(at, process, died, facts)
    }

    /// Judges a take-over at its commit: a timely one is usually over before the next sample.
    fn committed(&self, at: Time, facts: &Facts) -> CheckResult {
        let mut former = None;
        for change in &facts.changes {
            match change {
                Change::Singleton(step) => former = step.was(),
                // A new roster does not show who could have taken over.
                Change::Cluster(_) => return Ok(()),
                _ => {}
            }
        }
        if let Some(holder) = former.and_then(|record| facts.process(record.holder.incarnation))
            && let Some(died) = holder.ended
        {
            self.check_vacancy(at, holder, died, facts)?;
        }
        Ok(())
    }

    fn check_vacancy(&self, at: Time, process: &Process, died: Time, facts: &Facts) -> CheckResult {
        let lasted = at.since(died);
        ensure_unless!(
            facts.mixed || !self.can_move(process, died, facts),
            NAME,
            at,
            lasted <= failover_limit(facts),
            "late",
            "the singleton holder {} died {lasted:.3?} ago, and no member took over in time",
            process.name
        );
        Ok(())
    }

    /// Notes since when the roster has included every live server.
    fn note_complete_roster(&mut self, at: Time, facts: &Facts) {
        let roster = facts.roster();
        let roster = roster.filter(|all| facts.servers().all(|server| all.lists(&server.identity)));
        let known = self.complete;
        self.complete = roster.map(|roster| {
            let same = known.filter(|(generation, _)| *generation == roster.generation);
            same.unwrap_or((roster.generation, at))
        });
    }

    /// Whether the holder's death is the only fault, and a member can take over.
    fn can_move(&self, holder: &Process, died: Time, facts: &Facts) -> bool {
        let complete = self.complete.map(|(_, since)| since);
        let complete =
            complete.filter(|since| since.after(facts.times.store_heartbeat_interval()) <= died);
        let is_old = |at: Time| complete.is_some_and(|complete| at <= complete);
        let others_hit = facts.envelope.disruptions().iter().any(|disruption| {
            let is_holder_death =
                disruption.hits == [holder.node] && disruption.classes & envelope::DEATH != 0;
            let recent = disruption
                .until
                .is_none_or(|until| until.after(quiet_before(facts)) >= died);
            recent
                && !is_holder_death
                && !(is_old(disruption.from) && is_first_start(disruption, facts))
        });
        let candidate = facts.roster().is_some_and(|roster| {
            roster.listed.iter().any(|member| {
                let process = facts
                    .process(member.incarnation)
                    .filter(|process| process.is_alive());
                process.is_some_and(|process| {
                    process.began.after(failover_limit(facts)) < died || is_old(process.began)
                })
            })
        });
        candidate && !others_hit
    }
}

/// Whether a disruption is only a server's first start, or its reincarnation while joining (F2).
fn is_first_start(disruption: &Disruption, facts: &Facts) -> bool {
    let own = envelope::ORDERLY | envelope::SELF;
    let mut processes = facts
        .processes()
        .iter()
        .filter(|process| disruption.hits == [process.node]);
    disruption.index.is_none()
        && disruption.classes & !own == 0
        && processes.all(|process| {
            process.began >= disruption.from || process.stopped == Some(StopReason::Reincarnate)
        })
}

/// S6: a member that sees the store heartbeat stalled for `hung-after` challenges the holder,
/// heartbeats or not. So a running member with the store takes over in time, whatever the network
/// does.
fn check_stall(at: Time, facts: &Facts) -> CheckResult {
    let records = &facts.records;
    let (Some(heartbeat), Some(tenure), Some(cluster)) =
        (&records.pulse, &records.singleton, &records.cluster)
    else {
        return Ok(());
    };
    let span = facts.times.hung_after.saturating_add(failover_limit(facts));
    // Only members can take over, so a roster change restarts the time.
    let stalled = at.since(heartbeat.at.max(tenure.at).max(cluster.at));
    if facts.mixed {
        excused!(NAME, "stands still");
        return Ok(());
    }
    let candidate = cluster.value.roster.listed.iter().find(|member| {
        let process = facts
            .process(member.incarnation)
            .filter(|process| process.is_alive());
        process.is_some_and(|process| {
            let since =
                at.since(process.began) > span.saturating_add(facts.times.unreachable_after());
            **member != tenure.value.holder && since && facts.sound(process.node, span)
        })
    });
    ensure_unless!(
        candidate.is_none(),
        NAME,
        at,
        stalled <= span,
        "stands still",
        "the store heartbeat has not advanced for {stalled:.3?}, though {} is running, reaches the \
         store and could take over (rule S6)",
        or_none(candidate)
    );
    Ok(())
}

/// The quiet period needed before the death.
fn quiet_before(facts: &Facts) -> Duration {
    facts
        .times
        .stable_after
        .saturating_add(facts.times.unreachable_after())
}

fn failover_limit(facts: &Facts) -> Duration {
    let times = &facts.times;
    let servers = u32::try_from(facts.seeds.len()).unwrap_or(u32::MAX);
    times
        .challenge_after()
        .saturating_add(times.challenge_timeout())
        .saturating_add(times.challenge_interval())
        .saturating_add(times.candidate_delay().saturating_mul(servers))
        .saturating_add(times.store_timeout().saturating_mul(2))
        .saturating_add(SLACK)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, layout, server, store_heartbeat};
    use crate::schedule::model::{FaultKind, Target};

    fn cluster() -> History {
        let target = Target::Youngest;
        let faults = vec![FaultKind::Pause { target }];
        let mut history = History::cluster(TimelyFailover::default(), faults);
        history.wait(60_000);
        writes_heartbeat(&mut history, 1);
        history
    }

    fn writes_heartbeat(history: &mut History, holder: u16) {
        let epoch = u64::from(holder);
        let raise = history.fenced();
        let raise = raise.put_any(layout().pulse(), store_heartbeat(epoch, 9));
        history.writes(&server(holder, 1), &raise);
    }

    /// This applies while a member could take over.
    #[test]
    fn store_heartbeat_does_not_stall() {
        for (candidate, good) in [(true, false), (false, true)] {
            let mut history = cluster();
            if !candidate {
                history.pauses(2, true).pauses(3, true);
            }
            // The holder is alive but hangs.
            history.wait(12_000).looks();
            assert_eq!(history.verdict().is_ok(), good);
        }
    }

    #[test]
    fn singleton_moves_soon_after_death() {
        let mut history = cluster();
        history.dies(&server(1, 1)).wait(3_000).looks();
        assert_eq!(history.verdict(), Ok(()));
        history.wait(9_000).looks();
        assert_eq!(history.fails(), "timely_failover/late");
    }

    #[test]
    fn takeover_between_samples_is_judged() {
        for (millis, rule) in [(100, None), (12_000, Some("timely_failover/late"))] {
            let two = server(2, 1);
            let mut history = cluster();
            history.dies(&server(1, 1)).wait(millis).claims(&two, &two);
            let found = history.verdict().err().map(|found| found.fingerprint);
            assert_eq!(found.as_deref(), rule, "{millis} ms");
        }
    }

    #[test]
    fn new_holder_serves_soon() {
        for (ready, good) in [(true, true), (false, false)] {
            let two = server(2, 1);
            let mut history = cluster();
            history.dies(&server(1, 1)).wait(1_000).claims(&two, &two);
            if ready {
                let epoch = Epoch(2);
                history.event(2, ClusterEvent::OfficeReady { epoch });
            }
            history.wait(20_000);
            writes_heartbeat(&mut history, 2);
            history.looks();
            assert_eq!(history.verdict().is_ok(), good);
        }
    }

    /// This applies once the roster was complete.
    #[test]
    fn first_starts_are_no_disruption() {
        for (millis, rule) in [(3_000, Some("timely_failover/late")), (1_000, None)] {
            let mut history = History::cluster(TimelyFailover::default(), vec![]);
            history.looks().wait(millis).dies(&server(1, 1));
            history.wait(8_000).looks();
            let found = history.verdict().err().map(|found| found.fingerprint);
            assert_eq!(found.as_deref(), rule, "{millis} ms");
        }
    }

    #[test]
    fn restart_or_pending_join_disrupts() {
        for again in [true, false] {
            let first = server(1, 1);
            let two = server(2, 1);
            let three = server(3, 1);
            let mut history = History::cluster(TimelyFailover::default(), vec![]);
            if again {
                history.dies(&three).begins(3, 2);
                history.rosters(&first, 4, vec![first.clone(), two, server(3, 2)]);
            } else {
                history.begins(4, 1);
            }
            history.looks().wait(3_000).dies(&first).wait(8_000).looks();
            assert_eq!(history.verdict(), Ok(()));
        }
    }

    #[test]
    fn another_fault_excuses() {
        let mut history = cluster();
        history
            .fault(0, true, &[3])
            .dies(&server(1, 1))
            .wait(10_000)
            .looks();
        assert_eq!(history.verdict(), Ok(()));
    }
}
