//! `failure_detection`: a server's reports of reachability match the heartbeats that it received.
//! Downing rests on these reports, so one server's wrong report can down another.
//!
//! | check | assumes |
//! | --- | --- |
//! | a reachable member sent a new heartbeat within `unreachable-after` (R3) | no clock fault, no pause |
//! | an unreachable member was silent for `unreachable-after`, or is proved dead (R3, S4) | nothing |
//! | silence during the observer's own pause does not count (S5) | no clock fault |
//! | a member is reachable again only after a new heartbeat (R3) | no clock fault |
//!
//! A heartbeat is new if its sequence number is the highest so far. Assumes equal settings.

use crate::oracle::support::facts::{Facts, Process, percent};
use crate::oracle::support::report::{ago, ensure_unless, or_none};
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::cluster::reachability::detector::FOLLOWED_MAX;
use doyen_core::identity::{Address, Identity, Incarnation};
use doyen_core::input::{Input, LinkEvent};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::time::Time;
use doyen_core::wire::Beat;
use std::time::Duration;

const NAME: &str = "failure_detection";
/// A heartbeat's content may lag behind the sender's state by this much.
const SLACK: Duration = Duration::from_millis(500);
/// A process notices a pause of this length, because its timers fire late.
const LONG: Duration = Duration::from_millis(1_700);

/// The oracle `failure_detection`.
#[derive(Debug, Default)]
pub(crate) struct FailureDetection {
    nodes: Vec<Observer>,
}

/// What one server incarnation has received.
#[derive(Debug, Default)]
struct Observer {
    received: Vec<Heartbeat>,
    /// When its current pause began, in simulated time.
    stopped: Option<Time>,
    /// When it last resumed from a long pause, and its own clock when that pause began.
    resumed: Option<(Time, Time)>,
    /// An address that refused a connection or answered as another incarnation, and when.
    proof: Option<(Address, Time)>,
}

/// The latest new heartbeat from another server.
#[derive(Debug)]
struct Heartbeat {
    sender: Incarnation,
    sequence: u64,
    at: Time,
    /// Like `at`, but counting old heartbeats that look new to a receiver that forgot the sender.
    latest_possible: Time,
    /// No heartbeat arrived since the sender was marked unreachable.
    missed: bool,
    /// The receiver may have forgotten the sender's earlier heartbeats.
    forgotten: bool,
}

impl Oracle for FailureDetection {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::LIFECYCLE | kinds::HEARTBEAT | kinds::LINK | kinds::EVENT | kinds::PLAN
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Began { node, .. } => *self.of(*node) = Observer::default(),
            Observation::Paused { node, paused } => {
                let observer = self.of(*node);
                if *paused {
                    observer.stopped = Some(at);
                } else if let Some(since) = observer.stopped.take()
                    && at.since(since) >= LONG
                {
                    let paused_at = facts.last_at_node(*node).map(|process| process.clock);
                    observer.resumed = Some((at, paused_at.unwrap_or_default()));
                }
            }
            Observation::Input { node, clock, input } => {
                let observer = self.of(*node);
                match input {
                    Input::Beat(heartbeat) => observer.on_heartbeat(*clock, heartbeat, facts),
                    Input::Link(LinkEvent::Refused { address }) => {
                        observer.proof = Some((address.clone(), *clock));
                    }
                    Input::Link(LinkEvent::Up { peer }) => {
                        observer.proof = Some((peer.address.clone(), *clock));
                    }
                    _ => {}
                }
            }
            Observation::Output { node, output } => {
                let Some(process) = facts.last_at_node(*node) else {
                    return Ok(());
                };
                match output {
                    Output::Event(event) => {
                        self.of(*node).check_event(at, process, event, facts)?;
                    }
                    Output::Beat(plan) => {
                        if let Some(heartbeat) = &plan.beat {
                            self.of(*node)
                                .check_heartbeat(at, process, heartbeat, facts)?;
                        }
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl FailureDetection {
    fn of(&mut self, node: NodeId) -> &mut Observer {
        let place = usize::from(node.0);
        if self.nodes.len() <= place {
            self.nodes.resize_with(place + 1, Observer::default);
        }
        &mut self.nodes[place]
    }
}

impl Observer {
    fn last(&self, sender: &Identity) -> Option<&Heartbeat> {
        self.received
            .iter()
            .find(|heartbeat| heartbeat.sender == sender.incarnation)
    }

    fn on_heartbeat(&mut self, clock: Time, beat: &Beat, facts: &Facts) {
        // A full detector forgets the incarnations that are not members.
        let may_be_evicted = self.received.len() + facts.seeds.len() >= FOLLOWED_MAX
            && facts
                .roster()
                .is_none_or(|roster| !roster.lists(&beat.from));
        let mut received = self.received.iter_mut();
        let new = Heartbeat {
            sender: beat.from.incarnation,
            sequence: beat.sequence,
            at: clock,
            latest_possible: clock,
            missed: false,
            forgotten: false,
        };
        match received.find(|heartbeat| heartbeat.sender == new.sender) {
            Some(last) if last.sequence >= new.sequence => {
                if last.forgotten || may_be_evicted {
                    last.latest_possible = clock;
                    last.missed = false;
                }
            }
            Some(last) => *last = new,
            None => self.received.push(new),
        }
    }

    fn check_event(
        &mut self,
        at: Time,
        process: &Process,
        event: &ClusterEvent,
        facts: &Facts,
    ) -> CheckResult {
        let clock = process.clock;
        let span = facts.times.unreachable_after().saturating_mul(2);
        let node = process.node;
        let true_clock = || facts.envelope.spared(at, span, envelope::CLOCK, node);
        match event {
            ClusterEvent::RosterChanged { .. } | ClusterEvent::SingletonMoved { .. } => {
                for heartbeat in &mut self.received {
                    heartbeat.forgotten = true;
                }
            }
            ClusterEvent::Unreachable { member } => {
                let timeout = percent(facts.times.unreachable_after(), 95);
                let proved = self
                    .proof
                    .as_ref()
                    .is_some_and(|(address, when)| *address == member.address && *when == clock);
                let silent = self.last(member).map(|last| clock.since(last.at));
                ensure_unless!(
                    facts.mixed,
                    NAME,
                    at,
                    proved || silent.is_none_or(|silent| silent >= timeout),
                    "heard lately",
                    "{} marked {member} unreachable, though its last heartbeat arrived {}",
                    process.name,
                    ago(silent)
                );
                // A member that was already silent before the pause stays silent.
                let last = self.last(member).map(|last| last.at);
                let received = last.or(process.began_clock).unwrap_or_default();
                let missed = |paused_at: Time| paused_at.since(received) >= timeout;
                let resumed = self.resumed.filter(|(_, paused_at)| !missed(*paused_at));
                let resumed = resumed.map(|(resumed, _)| at.since(resumed));
                if resumed.is_some() {
                    ensure_unless!(
                        facts.mixed || !true_clock(),
                        NAME,
                        at,
                        proved || resumed >= Some(timeout),
                        "own standstill",
                        "{} marked {member} unreachable, though it had itself been paused until {} \
                         (rule S5)",
                        process.name,
                        ago(resumed)
                    );
                }
                let mut received = self.received.iter_mut();
                if let Some(last) =
                    received.find(|heartbeat| heartbeat.sender == member.incarnation)
                {
                    last.missed = true;
                    last.forgotten |= proved;
                }
            }
            ClusterEvent::Reachable { member } => {
                let missed = self.last(member).is_none_or(|last| last.missed);
                // The observer's own pause does not make a member reachable either.
                ensure_unless!(
                    facts.mixed || !true_clock(),
                    NAME,
                    at,
                    !missed,
                    "no new beat",
                    "{} marked {member} reachable again without a new heartbeat from it",
                    process.name
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn check_heartbeat(
        &self,
        at: Time,
        process: &Process,
        heartbeat: &Beat,
        facts: &Facts,
    ) -> CheckResult {
        let limit = facts.times.unreachable_after().saturating_add(SLACK);
        let silent = |member: &&Identity| {
            let last = self.last(member);
            last.is_none_or(|last| process.clock.since(last.latest_possible) > limit)
        };
        let silent = heartbeat.hears.iter().find(silent);
        ensure_unless!(
            facts.mixed || !runs(at, process, facts),
            NAME,
            at,
            silent.is_none(),
            "silent",
            "{} reports {} as reachable, without a new heartbeat from it for more than {limit:.3?}",
            process.name,
            or_none(silent)
        );
        Ok(())
    }
}

/// Whether a process had no pause and no clock fault recently enough to matter.
fn runs(at: Time, process: &Process, facts: &Facts) -> bool {
    let span = facts.times.unreachable_after().saturating_mul(2);
    let classes = envelope::STOPPED | envelope::CLOCK;
    facts.envelope.spared(at, span, classes, process.node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server};
    use doyen_core::output::BeatPlan;
    use doyen_core::records::cluster::Generation;
    use doyen_core::records::singleton::Epoch;
    use std::sync::Arc;

    fn heartbeat(from: u16, sequence: u64, hears: &[u16]) -> Beat {
        Beat {
            from: server(from, 1),
            sequence,
            generation: Generation(3),
            epoch: Epoch(1),
            holder: None,
            hears: Arc::new(hears.iter().map(|number| server(*number, 1)).collect()),
            store_age_ms: 0,
            vacant: false,
        }
    }

    fn history() -> History {
        let mut history = History::cluster(FailureDetection::default(), vec![]);
        history.input(1, &Input::Beat(heartbeat(2, 7, &[])));
        history
    }

    fn reports_reachable(history: &mut History) {
        let plan = BeatPlan {
            beat: Some(heartbeat(1, 0, &[2])),
            targets: Arc::default(),
        };
        history.output(1, &Output::Beat(plan.into()));
    }

    const fn unreachable(member: Identity) -> ClusterEvent {
        ClusterEvent::Unreachable { member }
    }

    #[test]
    fn reachable_needs_recent_heartbeat() {
        for (sequence, good) in [(8, true), (7, false), (6, false)] {
            let mut history = history();
            history
                .wait(4_000)
                .input(1, &Input::Beat(heartbeat(2, sequence, &[])));
            history.wait(3_000).input(1, &Input::Timeout);
            reports_reachable(&mut history);
            assert_eq!(history.verdict().is_ok(), good, "{sequence}");
        }
    }

    #[test]
    fn unreachable_needs_silence_or_proof() {
        let mut good = history();
        good.wait(5_000).input(1, &Input::Timeout);
        good.event(1, unreachable(server(2, 1)));
        assert_eq!(good.verdict(), Ok(()));
        let mut hasty = history();
        hasty.wait(3_000).input(1, &Input::Timeout);
        hasty.event(1, unreachable(server(2, 1)));
        assert_eq!(hasty.fails(), "failure_detection/heard lately");
        let mut proved = history();
        let address = server(2, 1).address;
        let refused = Input::Link(LinkEvent::Refused { address });
        proved.wait(1_000).input(1, &refused);
        proved.event(1, unreachable(server(2, 1)));
        assert_eq!(proved.verdict(), Ok(()));
    }

    #[test]
    fn own_pause_is_no_silence() {
        for (millis, good) in [(10, false), (5_000, true)] {
            let mut history = history();
            history.pauses(1, true).wait(9_000).pauses(1, false);
            history
                .input(1, &Input::Beat(heartbeat(3, 1, &[])))
                .wait(millis);
            history.input(1, &Input::Beat(heartbeat(3, 2, &[])));
            history.event(1, unreachable(server(2, 1)));
            assert_eq!(history.verdict().is_ok(), good, "{millis}");
        }
    }

    #[test]
    fn reachable_again_needs_new_heartbeat() {
        for (heartbeats, good) in [(true, true), (false, false)] {
            let mut history = history();
            history.wait(30_000).input(1, &Input::Timeout);
            history.event(1, unreachable(server(2, 1)));
            if heartbeats {
                history.input(1, &Input::Beat(heartbeat(2, 8, &[])));
            }
            let member = server(2, 1);
            history.event(1, ClusterEvent::Reachable { member });
            assert_eq!(history.verdict().is_ok(), good);
        }
    }
}
