//! `driver_self_fencing`: a driver that neither a server nor the store has acknowledged for 4/5 of
//! `driver-lost-after` stops its engine.
//!
//! It counts from when it *sent* the acknowledged heartbeat, because the holder declares it lost by
//! the same measure and may launch the context elsewhere. A server therefore acknowledges a driver
//! only while it can reach the store or the holder. A committed store heartbeat counts even if the
//! response was lost, as does a heartbeat sent before the driver knew that it owns its context.
//!
//! Times are by the driver's clock. Assumes that it has not just resumed, and equal settings. Rule
//! E8.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::{Change, Kind};
use crate::oracle::support::report::{ago, ensure};
use crate::oracle::support::shape::Shape;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::identity::{Identity, Incarnation, Role};
use doyen_core::input::Input;
use doyen_core::output::{ClusterEvent, Effect, Output};
use doyen_core::store::transaction::TransactionId;
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

const NAME: &str = "driver_self_fencing";
/// More heartbeats than a driver remembers.
const HEARTBEATS_MAX: usize = 2_048;
/// A resumed driver first checks with the store and the servers, for at most this long.
const CHECK_AFTER_RESUME: Duration = Duration::from_secs(10);
/// The most that a running process's timer fires late.
const LATE: Duration = Duration::from_millis(40);

/// The oracle `driver_self_fencing`.
#[derive(Debug, Default)]
pub(crate) struct DriverSelfFencing {
    drivers: BTreeMap<NodeId, Driver>,
    servers: BTreeMap<NodeId, Reachability>,
}

/// What a server reported about reaching the store and the holder.
#[derive(Debug, Default)]
struct Reachability {
    without_store: Option<Time>,
    holder: Option<Identity>,
    /// Members that it marked unreachable and has had no heartbeat from since.
    unreachable: BTreeSet<Identity>,
}

/// A driver's heartbeats and their acknowledgements.
#[derive(Debug)]
struct Driver {
    incarnation: Incarnation,
    /// Heartbeats that may still be acknowledged: sequence number and send time.
    heartbeats: VecDeque<(u64, Time)>,
    /// Store heartbeats in flight.
    store_heartbeats: Vec<(TransactionId, Time)>,
    /// When the latest acknowledged heartbeat was sent.
    last: Option<Time>,
    /// It received an input after the timeout, so it must know.
    is_overdue: bool,
    /// It knows that it owns its context.
    owns: bool,
    is_stopping: bool,
}

impl Oracle for DriverSelfFencing {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        let outputs = kinds::EVENT | kinds::SEND | kinds::COMMIT | kinds::EFFECT | kinds::STOP;
        kinds::INPUTS | kinds::LIFECYCLE | outputs | kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Began {
                node,
                identity,
                role: Role::Driver,
                ..
            } => {
                let driver = Driver::new(identity.incarnation);
                self.drivers.insert(*node, driver);
            }
            Observation::Ended { node, .. } => {
                self.drivers.remove(node);
                self.servers.remove(node);
            }
            Observation::Input { node, clock, input } => {
                let server = self.servers.get_mut(node);
                if let (Input::Beat(heartbeat), Some(server)) = (input, server) {
                    server.unreachable.remove(&heartbeat.from);
                }
                if let Some(driver) = self.drivers.get_mut(node) {
                    return driver.on_input(at, *node, *clock, input, facts);
                }
            }
            Observation::Output {
                node,
                output: Output::Event(event),
            } => {
                let server = self.servers.entry(*node).or_default();
                server.on_event(clock_of(*node, facts), event);
            }
            Observation::Output {
                node,
                output:
                    Output::Send {
                        message: Message::DriverHeard { .. },
                        ..
                    },
            } => {
                let server = self.servers.get(node);
                let clock = clock_of(*node, facts);
                // A resumed server first treats every member as reachable (S5).
                let span = facts.times.unreachable_after();
                let classes = envelope::STOPPED | envelope::CLOCK;
                let runs = facts.envelope.spared(at, span, classes, *node);
                ensure!(
                    NAME,
                    at,
                    !runs || server.is_none_or(|server| !server.is_lost(clock, facts)),
                    "confirmed blindly",
                    "{} acknowledged a driver's heartbeat, though it reaches neither the store \
                     nor the singleton holder",
                    facts.name_at(*node)
                );
            }
            Observation::Output { node, output } => {
                if let Some(driver) = self.drivers.get_mut(node) {
                    driver.on_output(clock_of(*node, facts), output, facts);
                }
            }
            Observation::Store(written) => {
                let is_status = |change: &Change| matches!(change, Change::Life(..));
                let by = written.by.incarnation;
                if facts.changes.iter().any(is_status)
                    && let Some(driver) = self.drivers.values_mut().find(|it| it.incarnation == by)
                {
                    driver.stored(&written.transaction.id);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// The time by a process's own clock, which may be frozen.
fn clock_of(node: NodeId, facts: &Facts) -> Time {
    let process = facts.last_at_node(node);
    process.map(|process| process.clock).unwrap_or_default()
}

impl Reachability {
    fn on_event(&mut self, clock: Time, event: &ClusterEvent) {
        match event {
            ClusterEvent::StoreReachable { reachable } => {
                self.without_store = (!reachable).then_some(clock);
            }
            ClusterEvent::SingletonMoved { holder, .. } => {
                self.holder = Some(holder.clone());
                self.unreachable.clear();
            }
            // It may now monitor other members.
            ClusterEvent::RosterChanged { .. } => self.unreachable.clear(),
            ClusterEvent::Unreachable { member } => {
                self.unreachable.insert(member.clone());
            }
            ClusterEvent::Reachable { member } => {
                self.unreachable.remove(member);
            }
            _ => {}
        }
    }

    /// One failed operation is no outage: an outage counts from `store-unreachable-after`.
    fn is_lost(&self, clock: Time, facts: &Facts) -> bool {
        let holder = self.holder.as_ref();
        let long = facts.times.store_unreachable_after().saturating_mul(2);
        let without_store = self
            .without_store
            .is_some_and(|since| clock.since(since) > long);
        without_store && holder.is_some_and(|holder| self.unreachable.contains(holder))
    }
}

impl Driver {
    const fn new(incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            heartbeats: VecDeque::new(),
            store_heartbeats: Vec::new(),
            last: None,
            is_overdue: false,
            owns: false,
            is_stopping: false,
        }
    }

    fn on_input(
        &mut self,
        at: Time,
        node: NodeId,
        clock: Time,
        input: &Input,
        facts: &Facts,
    ) -> CheckResult {
        if self.is_stopping || facts.mixed {
            return Ok(());
        }
        let limit = facts.times.driver_lost_after.saturating_mul(4) / 5;
        let check_time = CHECK_AFTER_RESUME.min(limit / 4).saturating_add(LATE);
        let due = self.last.map(|last| last.after(limit));
        let runs_for = |span| {
            let classes = envelope::STOPPED | envelope::CLOCK;
            facts.envelope.spared(at, span, classes, node)
        };
        // A running process is woken in time.
        let late = due.is_some_and(|due| clock > due.after(LATE)) && runs_for(limit);
        ensure!(
            NAME,
            at,
            !self.owns || (!self.is_overdue && !late),
            "goes on",
            "{} has not stopped its engine, though its last acknowledged heartbeat was sent {}",
            facts.name_at(node),
            ago(self.last.map(|last| clock.since(last)))
        );
        if let Input::Message {
            message: Message::DriverHeard { sequence, .. },
            ..
        } = input
        {
            let sent = self
                .heartbeats
                .iter()
                .find(|(number, _)| number == sequence);
            self.last = self.last.max(sent.map(|(_, sent)| *sent));
        }
        self.is_overdue =
            self.last.is_some_and(|last| clock >= last.after(limit)) && runs_for(check_time);
        Ok(())
    }

    fn on_output(&mut self, clock: Time, output: &Output, facts: &Facts) {
        match output {
            Output::Send {
                message: Message::DriverBeat { sequence, .. },
                ..
            } => {
                if self
                    .heartbeats
                    .back()
                    .is_none_or(|(last, _)| last < sequence)
                {
                    self.heartbeats.push_back((*sequence, clock));
                }
                if self.heartbeats.len() > HEARTBEATS_MAX {
                    self.heartbeats.pop_front();
                }
            }
            Output::Commit { transaction, .. }
                if Shape::new(transaction, facts).puts(Kind::Life) =>
            {
                self.store_heartbeats.push((transaction.id.clone(), clock));
            }
            Output::Effect(Effect::StartEngine { .. }) => self.owns = true,
            Output::Effect(Effect::StopEngine) | Output::Stop(_) => self.is_stopping = true,
            _ => {}
        }
    }

    /// The store committed a heartbeat, whether or not the driver learns of it.
    fn stored(&mut self, id: &TransactionId) {
        let sent = self
            .store_heartbeats
            .iter()
            .find(|(pending, _)| pending == id);
        if let Some(sent) = sent.map(|(_, sent)| *sent) {
            self.store_heartbeats.retain(|(_, other)| *other > sent);
            self.last = self.last.max(Some(sent));
            self.is_overdue = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, context_record, driver, server};
    use doyen_core::identity::ContextId;
    use doyen_core::records::context::{ContextState, IntentNumber};
    use doyen_core::records::singleton::Epoch;

    /// A driver that takes its context at once.
    fn taking() -> History {
        let mut history = History::cluster(DriverSelfFencing::default(), vec![]);
        history.creates_context(&server(1, 1), "a");
        history.launches(1, "a", 1, 1);
        history.input(101, &Input::Timeout);
        history.takes_context(1, "a");
        history
    }

    /// It learns that it took the context.
    fn owns(history: &mut History) {
        let context = Box::new(context_record("a", ContextState::Started, None));
        history.output(101, &Output::Effect(Effect::StartEngine { context }));
    }

    /// It sends a heartbeat a second later.
    fn heartbeats(history: &mut History) {
        let heartbeat = Output::Send {
            to: server(1, 1),
            message: Message::DriverBeat {
                sequence: 1,
                context: ContextId::new("a"),
                context_name: String::new(),
                intent: IntentNumber(1),
                owns: true,
            },
        };
        history.wait(1_000).input(101, &Input::Timeout);
        history.output(101, &heartbeat);
    }

    fn owning() -> History {
        let mut history = taking();
        owns(&mut history);
        heartbeats(&mut history);
        history
    }

    fn acknowledge(history: &mut History) {
        let from = driver(1);
        let message = Message::DriverHeard {
            sequence: 1,
            servers: Vec::new(),
        };
        history.input(101, &Input::Message { from, message });
    }

    #[test]
    fn isolation_counts_from_acknowledged_heartbeat() {
        // The timeout is 240 s.
        for (confirmed, ends_after, good) in [
            (None, 240_000 - 1_000, true),
            (None, 240_000, false),
            (Some(100_000), 140_000, true),
            // Acknowledged 100 s late: the heartbeat still counts from when it was sent.
            (Some(100_000), 200_000, false),
        ] {
            let mut history = owning();
            if let Some(millis) = confirmed {
                history.wait(millis);
                acknowledge(&mut history);
            }
            history.wait(ends_after).input(101, &Input::Timeout);
            history.output(101, &Output::Effect(Effect::StopEngine));
            history.wait(10).input(101, &Input::Timeout);
            let found = history.verdict();
            assert_eq!(found.is_ok(), good, "{confirmed:?} {ends_after}");
        }
    }

    #[test]
    fn heartbeat_before_known_ownership_counts() {
        for (confirmed, good) in [(true, true), (false, false)] {
            let mut history = taking();
            history.wait(200_000);
            heartbeats(&mut history);
            if confirmed {
                acknowledge(&mut history);
            }
            history.wait(100_000).input(101, &Input::Timeout);
            owns(&mut history);
            history.wait(10).input(101, &Input::Timeout);
            assert_eq!(history.verdict().is_ok(), good, "{confirmed}");
        }
    }

    #[test]
    fn acknowledgement_needs_store_or_holder() {
        let holder = || server(1, 1);
        let moved = ClusterEvent::SingletonMoved {
            epoch: Epoch(1),
            holder: holder(),
        };
        let without_store = ClusterEvent::StoreReachable { reachable: false };
        let missed = ClusterEvent::Unreachable { member: holder() };
        let acknowledgement = ClusterEvent::Reachable { member: holder() };
        for (events, good) in [
            (vec![&moved, &without_store], true),
            (vec![&moved, &missed], true),
            (vec![&moved, &without_store, &missed], false),
            (
                vec![&moved, &without_store, &missed, &acknowledgement],
                true,
            ),
        ] {
            let mut history = owning();
            for event in &events {
                history.output(2, &Output::Event((*event).clone()));
            }
            history.wait(2_000).input(2, &Input::Timeout);
            let message = Message::DriverHeard {
                sequence: 1,
                servers: Vec::new(),
            };
            let to = driver(1);
            history.output(2, &Output::Send { to, message });
            assert_eq!(history.verdict().is_ok(), good, "{events:?}");
        }
    }
}
