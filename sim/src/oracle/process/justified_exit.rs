//! `justified_exit`: the reason that a process gives for stopping is true.
//!
//! | reason | what must be true | assumes |
//! | --- | --- | --- |
//! | downed | it was a member, and a later generation is without it (R6) | nothing |
//! | cluster changed | never: the record is neither deleted nor changed (F7) | nothing |
//! | left | it was asked to leave (S3) | nothing |
//! | reincarnated | it had not read that it is a member (F2) | nothing |
//! | driver fenced | it lost the context, did not take it in time, was isolated for 4/5 of `driver-lost-after`, or its lease expired (W1, E2, E7, E8) | accurate clocks |
//! | driver done | its final status is stored, or its context has ended | nothing |
//!
//! During and shortly after a fault on one of its links, a driver may fence itself 10 s early, to
//! allow for a delayed acknowledgement. With a `driver-lost-after` under 14 s, early fencing then
//! goes undetected.

use crate::oracle::support::facts::{Facts, Process, percent};
use crate::oracle::support::records::{Change, Kind};
use crate::oracle::support::report::{ensure, ensure_unless, judged, list, or_none};
use crate::oracle::support::shape::Shape;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::identity::Incarnation;
use doyen_core::input::{Input, Ticket};
use doyen_core::output::{ClusterEvent, Effect, Output, StopReason};
use doyen_core::records::cluster::Generation;
use doyen_core::records::context::DriverPhase;
use doyen_core::store::transaction::CommitOutcome;
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME: &str = "justified_exit";

/// A TCP retransmission arrives up to five seconds late, and so may the response to it.
const ANSWERS_LATE: Duration = Duration::from_secs(10);

/// The oracle `justified_exit`.
#[derive(Debug, Default)]
pub(crate) struct JustifiedExit {
    /// The first committed generation that included each server.
    admitted_in: BTreeMap<Incarnation, Generation>,
    /// Servers that know that they are members.
    knows: BTreeSet<Incarnation>,
    /// Drivers whose final status is stored.
    ended_status: BTreeSet<Incarnation>,
    /// When each driver was last acknowledged by a server or the store, by its own clock.
    confirmed: BTreeMap<NodeId, Time>,
    /// Each driver's highest acknowledged heartbeat. Lower acknowledgements are old.
    heartbeats: BTreeMap<NodeId, u64>,
    /// Drivers that saw one of their commits succeed. The first commit takes the context.
    committed: BTreeSet<NodeId>,
    /// Drivers' store heartbeats in flight. Other commits do not reach the holder.
    store_heartbeats: BTreeSet<(NodeId, Ticket)>,
    /// For drivers that are stopping their engine, the longest isolation then or since. A late
    /// acknowledgement does not undo the decision to stop.
    ending: BTreeMap<Incarnation, Duration>,
    /// When each driver's lease expires, by its own clock.
    leases: BTreeMap<NodeId, Time>,
}

impl Oracle for JustifiedExit {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
            | kinds::COMMITTED
            | kinds::MESSAGE
            | kinds::EVENT
            | kinds::EFFECT
            | kinds::COMMIT
            | kinds::STOP
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input { node, clock, input } => self.on_input(*node, *clock, input, facts),
            Observation::Store(_) => self.store(facts),
            Observation::Output {
                node,
                output: Output::Effect(Effect::Lease { until }),
            } => {
                self.leases.insert(*node, *until);
            }
            Observation::Output {
                node,
                output: Output::Event(ClusterEvent::Listed { .. }),
            } => {
                let process = facts.last_at_node(*node);
                self.knows
                    .extend(process.map(|process| process.identity.incarnation));
            }
            Observation::Output {
                node,
                output: Output::Effect(Effect::StopEngine),
            } => {
                if let Some(process) = facts.last_at_node(*node) {
                    let alone = self.alone(process, process.clock);
                    self.ending.insert(process.identity.incarnation, alone);
                }
            }
            Observation::Output {
                node,
                output:
                    Output::Commit {
                        ticket,
                        transaction,
                    },
            } if Shape::new(transaction, facts).puts(Kind::Life) => {
                self.store_heartbeats.insert((*node, *ticket));
            }
            Observation::Output {
                node,
                output: Output::Stop(reason),
            } => {
                if let Some(process) = facts.last_at_node(*node) {
                    return self.stops(at, process, reason, facts);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl JustifiedExit {
    fn on_input(&mut self, node: NodeId, clock: Time, input: &Input, facts: &Facts) {
        let confirms = match input {
            Input::Message {
                message: Message::DriverHeard { sequence, .. },
                ..
            } => {
                let last = self.heartbeats.entry(node).or_default();
                let is_news = sequence > last;
                *last = (*last).max(*sequence);
                is_news
            }
            Input::Committed { ticket, outcome } => {
                let is_heartbeat = self.store_heartbeats.remove(&(node, *ticket));
                let is_done = matches!(outcome, CommitOutcome::Committed { .. });
                if is_done {
                    self.committed.insert(node);
                }
                is_done && is_heartbeat
            }
            _ => false,
        };
        if !confirms {
            return;
        }
        if let Some(process) = facts.last_at_node(node).filter(|_| !self.ending.is_empty()) {
            let alone = self.alone(process, clock);
            if let Some(longest) = self.ending.get_mut(&process.identity.incarnation) {
                *longest = alone.max(*longest);
            }
        }
        self.confirmed.insert(node, clock);
    }

    /// How long a driver has had no acknowledgement, by its own clock.
    fn alone(&self, process: &Process, clock: Time) -> Duration {
        let last = self.confirmed.get(&process.node).copied();
        clock.since(last.or(process.began_clock).unwrap_or_default())
    }

    fn store(&mut self, facts: &Facts) {
        for change in &facts.changes {
            match change {
                Change::Cluster(step) => {
                    for member in step.now().iter().flat_map(|cluster| &cluster.roster.listed) {
                        let generation = facts
                            .roster()
                            .map_or(Generation(0), |roster| roster.generation);
                        self.admitted_in
                            .entry(member.incarnation)
                            .or_insert(generation);
                    }
                }
                Change::Life(_, step) => {
                    let ended = step
                        .now()
                        .filter(|status| matches!(status.phase, DriverPhase::Ended { .. }));
                    self.ended_status
                        .extend(ended.and_then(|status| status.driver));
                }
                _ => {}
            }
        }
    }

    fn stops(
        &self,
        at: Time,
        process: &Process,
        reason: &StopReason,
        facts: &Facts,
    ) -> CheckResult {
        let me = process.identity.incarnation;
        let name = &process.name;
        match reason {
            StopReason::LeftOut { generation } => {
                let admitted_in = self.admitted_in.get(&me);
                let roster = facts.roster();
                let out = roster.is_some_and(|roster| {
                    roster.generation >= *generation && !roster.lists(&process.identity)
                });
                ensure!(
                    NAME,
                    at,
                    out && admitted_in.is_some_and(|first| first < generation),
                    "left out",
                    "{name} stopped as downed by generation {generation}, which did not down it \
                     (admitted in generation: {}; members now: {})",
                    or_none(admitted_in),
                    list(roster.iter().flat_map(|roster| &roster.listed))
                );
            }
            StopReason::ClusterChanged { what } => {
                ensure!(
                    NAME,
                    at,
                    false,
                    "cluster changed",
                    "{name} stopped because the cluster changed, which it never does: {what}"
                );
            }
            StopReason::Left => ensure!(
                NAME,
                at,
                facts.leaves(me),
                "left",
                "{name} left without being asked to"
            ),
            StopReason::Reincarnate => ensure!(
                NAME,
                at,
                !self.knows.contains(&me),
                "reincarnated",
                "{name} restarted as a new incarnation, though it knew that it was a member"
            ),
            StopReason::DriverDone => {
                let over = facts.launched.get(&me).is_none_or(|launched| {
                    let owner = facts.records.owners.get(&launched.context);
                    owner.is_none_or(|record| {
                        record
                            .value
                            .owner
                            .as_ref()
                            .is_none_or(|owner| owner.driver != me)
                    })
                });
                ensure!(
                    NAME,
                    at,
                    over || self.ended_status.contains(&me),
                    "done",
                    "{name} stopped as finished before its final status was stored"
                );
            }
            StopReason::DriverFenced { what } => self.fenced(at, process, what, facts)?,
        }
        Ok(())
    }

    fn fenced(&self, at: Time, process: &Process, what: &str, facts: &Facts) -> CheckResult {
        let me = process.identity.incarnation;
        let Some(launched) = facts.launched.get(&me) else {
            return Ok(());
        };
        let owner = facts.records.owners.get(&launched.context);
        let owner = owner.map(|stored| &stored.value);
        let mine = owner.is_some_and(|record| {
            record
                .owner
                .as_ref()
                .is_some_and(|owner| owner.driver == me)
        });
        let free =
            owner.is_some_and(|record| record.owner.is_none() && record.intent == launched.intent);
        if !mine && !free {
            return Ok(());
        }
        // Its age counts from its first input, which may be a store timeout.
        let waited = process
            .age()
            .saturating_add(facts.store_timeout(process.node));
        let late = waited >= percent(facts.times.driver_take, 98);
        if late && !self.committed.contains(&process.node) {
            // It took its context, but the response came too late.
            judged!(NAME, "gave up");
            return Ok(());
        }
        if free || facts.leaves(me) {
            // A pause before its first input hides its age.
            let span = facts.times.driver_take;
            let was_paused = !facts
                .envelope
                .spared(at, span, envelope::STOPPED, process.node);
            ensure_unless!(
                was_paused || facts.mixed,
                NAME,
                at,
                late || facts.leaves(me),
                "gave up",
                "{} stopped after {waited:.3?}, though it could still take its context: {what}",
                process.name
            );
            return Ok(());
        }
        let lease = self.leases.get(&process.node);
        if facts.restart_policy(&launched.context).is_some() && lease <= Some(&process.clock) {
            return Ok(());
        }
        let alone = self.alone(process, process.clock);
        let alone = alone.max(self.ending.get(&me).copied().unwrap_or_default());
        // The driver counts from when it sent the heartbeat: just before the acknowledgement, or
        // long before if the network delayed either.
        let limit = percent(facts.times.driver_lost_after, 72);
        let span = limit.saturating_add(ANSWERS_LATE);
        let soon = facts.envelope.links_spared(at, span, process.node);
        let alone = alone.saturating_add(if soon { Duration::ZERO } else { ANSWERS_LATE });
        // After a host suspend the last acknowledgement is long past.
        let classes = envelope::CLOCK | envelope::STOPPED;
        let true_clock = facts.envelope.spared(at, limit, classes, process.node);
        // A paused server also delays its acknowledgement.
        let answered = facts.envelope.free_of(at, limit, envelope::STOPPED);
        ensure_unless!(
            facts.mixed || !true_clock || !answered,
            NAME,
            at,
            alone >= limit,
            "fenced",
            "{} fenced itself, though it owns context {} and was acknowledged {alone:.3?} ago: \
             {what}",
            process.name,
            launched.context
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, layout, server};
    use doyen_core::identity::ContextId;
    use doyen_core::input::Command;
    use doyen_core::store::transaction::{Transaction, TransactionId};
    use doyen_core::time::Stamp;

    fn cluster() -> History {
        History::cluster(JustifiedExit::default(), vec![])
    }

    fn stops(history: &mut History, node: u16, reason: StopReason) {
        history.output(node, &Output::Stop(reason));
    }

    /// A server acknowledges a heartbeat.
    fn acknowledgement(sequence: u64) -> Input {
        let message = Message::DriverHeard {
            sequence,
            servers: vec![],
        };
        let from = server(1, 1);
        Input::Message { from, message }
    }

    /// A launched driver that may or may not know that it took its context.
    fn taken() -> History {
        let mut history = cluster();
        history.creates_context(&server(1, 1), "a");
        history.launches(1, "a", 1, 1);
        history.takes_context(1, "a");
        history.input(101, &Input::Timeout);
        history
    }

    fn bare() -> Transaction {
        Transaction::new(TransactionId("t".into()))
    }

    /// The driver commits and gets the response.
    fn commits(history: &mut History, transaction: Transaction) {
        let ticket = Ticket(1);
        let commit = Output::Commit {
            ticket,
            transaction,
        };
        history.output(101, &commit);
        let outcome = CommitOutcome::Committed { stamp: Stamp(1) };
        history.input(101, &Input::Committed { ticket, outcome });
    }

    /// A driver that owns its context and has written a store heartbeat.
    fn owned() -> History {
        let mut history = taken();
        let status_key = layout().life(&ContextId::new("a"));
        commits(&mut history, bare().put_any(status_key, "{}".into()));
        history
    }

    fn rule(history: &mut History) -> String {
        history
            .fails()
            .trim_start_matches("justified_exit/")
            .to_owned()
    }

    #[test]
    fn downed_exit_needs_roster_without_it() {
        let generation = Generation(4);
        let mut history = cluster();
        stops(&mut history, 3, StopReason::LeftOut { generation });
        assert_eq!(rule(&mut history), "left out");
        let mut history = cluster();
        history.rosters(&server(1, 1), 4, vec![server(1, 1), server(2, 1)]);
        stops(&mut history, 3, StopReason::LeftOut { generation });
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn unrequested_leave_and_member_reincarnation() {
        let mut history = cluster();
        stops(&mut history, 3, StopReason::Left);
        assert_eq!(rule(&mut history), "left");
        let mut history = cluster();
        history.input(3, &Input::Command(Command::Leave));
        stops(&mut history, 3, StopReason::Left);
        assert_eq!(history.verdict(), Ok(()));
        let mut history = cluster();
        let generation = Generation(3);
        history.event(3, ClusterEvent::Listed { generation });
        stops(&mut history, 3, StopReason::Reincarnate);
        assert_eq!(rule(&mut history), "reincarnated");
    }

    /// The driver's host was suspended right after the launch.
    #[test]
    fn abandoning_context_needs_timeout_or_pause() {
        for was_paused in [false, true] {
            let mut history = cluster();
            history.creates_context(&server(1, 1), "a");
            history.launches(1, "a", 1, 1);
            if was_paused {
                history.pauses(101, true).wait(6_000).pauses(101, false);
            }
            history.input(101, &Input::Timeout);
            stops(
                &mut history,
                101,
                StopReason::DriverFenced { what: "x".into() },
            );
            let found = history.verdict().err().map(|found| found.fingerprint);
            let rule = (!was_paused).then(|| "justified_exit/gave up".to_owned());
            assert_eq!(found, rule, "paused: {was_paused}");
        }
    }

    #[test]
    fn acknowledged_owner_never_fences_itself() {
        let fenced = || StopReason::DriverFenced { what: "x".into() };
        let mut history = owned();
        stops(&mut history, 101, fenced());
        assert_eq!(rule(&mut history), "fenced");
        let mut history = owned();
        history.wait(240_000).input(101, &Input::Timeout);
        stops(&mut history, 101, fenced());
        assert_eq!(history.verdict(), Ok(()));
        // Its writes of jobs do not reach the holder.
        let mut history = owned();
        history.wait(240_000);
        commits(&mut history, bare());
        stops(&mut history, 101, fenced());
        assert_eq!(history.verdict(), Ok(()));
        // It fenced itself, and a server acknowledged it while its engine stopped.
        for (alone, good) in [(240_000, true), (20_000, false)] {
            let mut history = owned();
            history.wait(alone).input(101, &Input::Timeout);
            history.output(101, &Output::Effect(Effect::StopEngine));
            history.wait(50).input(101, &acknowledgement(1));
            history.wait(50).input(101, &Input::Timeout);
            stops(&mut history, 101, fenced());
            assert_eq!(history.verdict().is_ok(), good, "alone for {alone} ms");
        }
        // It was stopped gracefully and then also fenced itself.
        for (alone, good) in [(240_000, true), (20_000, false)] {
            let mut history = owned();
            history.input(101, &acknowledgement(1));
            history.output(101, &Output::Effect(Effect::StopEngine));
            history.wait(alone).input(101, &acknowledgement(2));
            history.wait(50).input(101, &Input::Timeout);
            stops(&mut history, 101, fenced());
            assert_eq!(history.verdict().is_ok(), good, "alone for {alone} ms");
        }
        // It took its context, but the response came too late.
        for (is_answered, good) in [(false, true), (true, false)] {
            let mut history = if is_answered { owned() } else { taken() };
            history.input(101, &acknowledgement(1));
            history.wait(30_000).input(101, &Input::Timeout);
            stops(&mut history, 101, fenced());
            assert_eq!(history.verdict().is_ok(), good, "answered: {is_answered}");
        }
        // A duplicate acknowledgement is no news.
        for (sequence, good) in [(2, true), (3, false)] {
            let mut history = owned();
            history.input(101, &acknowledgement(2));
            history.wait(240_000).input(101, &acknowledgement(sequence));
            stops(&mut history, 101, fenced());
            assert_eq!(history.verdict().is_ok(), good, "heartbeat {sequence}");
        }
        let mut history = owned();
        stops(&mut history, 101, StopReason::DriverDone);
        assert_eq!(rule(&mut history), "done");
    }
}
