//! The event queue. Its order is total: by time, then node, then kind, then insertion.

use super::callbacks::CallbackEvent;
use super::hosts::AttemptId;
use super::launcher::KillInProgress;
use super::load::LoadEvent;
use super::manager::ManagerEvent;
use super::relay::RelayEvent;
use super::store::damage::DamageEvent;
use super::store::{CallOwner, StoreCall};
use super::tasks::TaskEvent;
use crate::trace::observation::NodeId;
use doyen_core::identity::JobId;
use doyen_core::input::{Command, Input, RequestId};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::ReadOutcome;
use doyen_core::time::Time;
use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeSet, BinaryHeap};
use std::convert::Infallible;
use std::rc::Rc;

/// Identifies one incarnation of the process at a node. Events for an earlier one are dropped.
///
/// It is never reused, unlike the id that a simulated host gives to a driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pid {
    pub(crate) node: NodeId,
    /// Counts the node's incarnations, from 1.
    pub(crate) number: u32,
}

/// An event that only one backend knows.
pub(crate) trait BackendEvent: std::fmt::Debug {
    /// Its node and kind, which order simultaneous events. See [`Event::order`].
    fn order(&self) -> (u16, u8);
}

impl BackendEvent for Infallible {
    fn order(&self) -> (u16, u8) {
        match *self {}
    }
}

/// Something that is going to happen.
#[derive(Debug)]
pub(crate) enum Event<E> {
    /// An event of the backend.
    Backend(E),
    /// The pending outputs of a process are carried out.
    CarryOut(Pid),
    /// An input reaches a process.
    Input(Pid, Box<Input>),
    /// The response to a store call, sent at that time, reaches its process.
    StoreAnswer(Pid, Time, CallOwner, Box<Input>),
    /// A driver's route has the outcome of a store call.
    RoutedAnswer(Pid, CallOwner, Box<Input>),
    /// Change notifications reach a process that watches the store.
    Changes(Pid, Rc<BTreeSet<Key>>),
    /// A process sets its watch on the store.
    Watch(Pid),
    /// A call reaches the store.
    Store(Box<StoreCall>),
    /// A client's read reaches its server.
    ReadBegins(Pid, RequestId),
    /// The store responds to a client's read, sent at that time.
    ClientRead(Pid, Time, RequestId, Box<ReadOutcome>),
    /// A client sends the request with this index in the workload.
    Ask(usize),
    /// The next step of a load.
    Load(LoadEvent),
    /// A command reaches a process.
    Request(Pid, Box<Command>),
    /// A client times out.
    Deadline(RequestId),
    /// A server is started.
    Start(NodeId),
    /// A launched driver process starts running.
    DriverStarts(AttemptId),
    /// An engine process takes its next step.
    Engine(AttemptId, EngineStep),
    /// A server continues to kill a driver.
    Kill(Pid, Box<KillInProgress>),
    /// The next step of a server's callback task.
    Callback(Pid, Box<CallbackEvent>),
    /// The next step of another background task.
    Task(Pid, Box<TaskEvent>),
    /// Something happens in the cluster manager or on a worker.
    Manager(ManagerEvent),
    /// Something happens between a driver and the server that it reaches the store through.
    Relay(Box<RelayEvent>),
    /// The fault with this index begins.
    FaultBegins(usize),
    /// It ends.
    FaultEnds(usize),
    /// A repeating fault takes its next step.
    FaultStep(usize, u32),
    /// The store is copied, or its repair goes on.
    Damage(DamageEvent),
    /// The views of all processes are reported.
    Snapshot,
}

/// What happens in an engine child.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EngineStep {
    /// It takes jobs.
    Ready,
    /// It has stopped on request.
    Stopped,
    /// A job's code begins.
    Runs(JobId),
    /// A job's code returns.
    Returns(JobId),
    /// A killed job has ended. The flag says whether that needed SIGKILL.
    Gone(JobId, bool),
    /// The keeper has ended everything of a dead driver.
    Swept,
    /// The lease that lasts until this time of the driver's clock may have expired.
    LeaseDue(Time),
}

impl<E: BackendEvent> Event<E> {
    /// The process that must be running for this event to be handled.
    pub(super) const fn recipient(&self) -> Option<Pid> {
        match self {
            Self::Input(pid, _)
            | Self::StoreAnswer(pid, ..)
            | Self::RoutedAnswer(pid, ..)
            | Self::Changes(pid, _)
            | Self::Watch(pid)
            | Self::ReadBegins(pid, _)
            | Self::ClientRead(pid, ..)
            | Self::Request(pid, _)
            | Self::Callback(pid, _)
            | Self::Task(pid, _)
            | Self::Load(LoadEvent::Step(pid))
            | Self::Kill(pid, _) => Some(*pid),
            Self::Relay(event) => event.recipient(),
            Self::Backend(_)
            | Self::CarryOut(_)
            | Self::Store(_)
            | Self::Ask(_)
            | Self::Load(_)
            | Self::Deadline(_)
            | Self::Start(_)
            | Self::DriverStarts(_)
            | Self::Engine(..)
            | Self::Manager(_)
            | Self::FaultBegins(_)
            | Self::FaultEnds(_)
            | Self::FaultStep(..)
            | Self::Damage(_)
            | Self::Snapshot => None,
        }
    }

    /// Node and kind, which order simultaneous events. The gaps are the direct backend's kinds.
    fn order(&self) -> (u16, u8) {
        match self {
            Self::Backend(event) => event.order(),
            Self::FaultEnds(_) => (0, 0),
            Self::FaultBegins(_) => (0, 1),
            Self::FaultStep(..) | Self::Damage(_) => (0, 2),
            Self::Start(node) => (node.0, 3),
            Self::CarryOut(pid) => (pid.node.0, 4),
            Self::Store(_) => (0, 5),
            Self::StoreAnswer(pid, ..) => (pid.node.0, 6),
            Self::Changes(pid, _) | Self::Watch(pid) => (pid.node.0, 10),
            Self::Input(pid, _) | Self::RoutedAnswer(pid, ..) => (pid.node.0, 11),
            Self::Ask(_) | Self::Load(_) | Self::Deadline(_) => (0, 14),
            Self::Request(pid, _) | Self::ReadBegins(pid, _) | Self::ClientRead(pid, ..) => {
                (pid.node.0, 15)
            }
            Self::DriverStarts(_) | Self::Engine(..) | Self::Manager(_) => (0, 16),
            Self::Kill(pid, _) => (pid.node.0, 17),
            Self::Callback(pid, _) | Self::Task(pid, _) => (pid.node.0, 18),
            Self::Relay(_) => (0, 19),
            Self::Snapshot => (u16::MAX, 255),
        }
    }
}

/// The sort key of an event, and the slot that holds it.
#[derive(Clone, Copy, Debug)]
struct Place {
    at: Time,
    /// Node, kind and sequence in one number.
    tie: u64,
    slot: u32,
}

impl Place {
    /// Its position in the order as one number, for a fast comparison.
    fn number(self) -> u128 {
        (u128::from(self.at.as_nanos()) << 64) | u128::from(self.tie)
    }
}

impl PartialEq for Place {
    fn eq(&self, other: &Self) -> bool {
        self.number() == other.number()
    }
}

impl Eq for Place {}

impl PartialOrd for Place {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Place {
    fn cmp(&self, other: &Self) -> Ordering {
        self.number().cmp(&other.number())
    }
}

/// The length of the sorted list of imminent events.
const NEAR_MAX: usize = 64;

/// The planned events. Only their small keys are sorted; the events stay in reusable slots.
///
/// Most events are due soon. Those are in a short sorted list, where inserting and removing near
/// the end is cheap. The others wait in a heap.
pub(crate) struct Queue<E> {
    /// The imminent events, latest first.
    near: Vec<Place>,
    /// The events after all imminent ones.
    far: BinaryHeap<Reverse<Place>>,
    slots: Vec<Option<Event<E>>>,
    free: Vec<u32>,
    planned: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self {
            near: Vec::new(),
            far: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            planned: 0,
        }
    }
}

impl<E: BackendEvent> Queue<E> {
    /// Plans an event of the backend.
    pub(crate) fn plan(&mut self, at: Time, event: E) {
        self.push(at, Event::Backend(event));
    }

    /// The time of the next event.
    #[cfg(madsim)]
    pub(crate) fn next_at(&self) -> Option<Time> {
        let next = self.near.last().or(self.far.peek().map(|far| &far.0));
        next.map(|place| place.at)
    }

    /// Plans an event.
    pub(crate) fn push(&mut self, at: Time, event: Event<E>) {
        self.planned = self.planned.wrapping_add(1);
        let (node, kind) = event.order();
        let sequence = self.planned & 0x00ff_ffff_ffff;
        let tie = (u64::from(node) << 48) | (u64::from(kind) << 40) | sequence;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            u32::try_from(self.slots.len().saturating_sub(1)).unwrap_or(u32::MAX)
        });
        if let Some(place) = self.slots.get_mut(slot as usize) {
            *place = Some(event);
        }
        self.put(Place { at, tie, slot });
    }

    fn put(&mut self, place: Place) {
        if self.near.first().is_none_or(|last| place > *last) {
            return self.far.push(Reverse(place));
        }
        // Most are due soon, so search from the end.
        let before = self.near.iter().rposition(|other| *other > place);
        let index = before.map_or(0, |at| at + 1);
        self.near.insert(index, place);
        if self.near.len() > NEAR_MAX {
            let last = self.near.drain(..NEAR_MAX / 2);
            self.far.extend(last.map(Reverse));
        }
    }

    /// Takes the next event that happens at `until` or before.
    pub(crate) fn pop_until(&mut self, until: Time) -> Option<(Time, Event<E>)> {
        if self.near.is_empty() {
            let next = std::iter::from_fn(|| self.far.pop());
            self.near
                .extend(next.take(NEAR_MAX / 2).map(|entry| entry.0));
            self.near.reverse();
        }
        let place = self.near.pop_if(|next| next.at <= until)?;
        self.free.push(place.slot);
        let event = self.slots.get_mut(place.slot as usize)?.take()?;
        Some((place.at, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::random::Random;

    #[test]
    fn ties_by_node_kind_insertion() {
        let pid = |node| Pid {
            node: NodeId(node),
            number: 1,
        };
        let mut queue = Queue::<Infallible>::default();
        let at = Time::from_millis(5);
        queue.push(at, Event::Watch(pid(2)));
        queue.push(at, Event::CarryOut(pid(2)));
        queue.push(at, Event::Watch(pid(1)));
        queue.push(Time::from_millis(4), Event::Snapshot);
        let mut seen = Vec::new();
        while let Some((_, event)) = queue.pop_until(at) {
            seen.push(format!("{event:?}"));
        }
        let wanted: [Event<Infallible>; 4] = [
            Event::Snapshot,
            Event::Watch(pid(1)),
            Event::CarryOut(pid(2)),
            Event::Watch(pid(2)),
        ];
        assert_eq!(seen, wanted.map(|event| format!("{event:?}")));
        assert!(queue.pop_until(at).is_none());
    }

    #[test]
    fn distant_events_stay_ordered() {
        let mut queue = Queue::<Infallible>::default();
        let mut random = Random::new(7);
        let mut now = 0;
        let mut planned = BTreeSet::new();
        for round in 0..3_000_usize {
            let ahead = [3, 50, 5_000][round % 3];
            // As many are planned as taken, except in the first and the last thousand rounds.
            for _ in 0..[2, 1, 0][round / 1_000] {
                let at = now + random.below(ahead);
                let number = planned.len() + round;
                planned.insert((at, number));
                queue.push(Time::from_millis(at), Event::Ask(number));
            }
            let popped = queue.pop_until(Time::from_millis(now + 5_000));
            let Some((at, Event::Ask(number))) = popped else {
                panic!("nothing is planned in round {round}");
            };
            now = at.as_millis();
            assert_eq!(planned.pop_first(), Some((now, number)));
        }
        assert!(queue.pop_until(Time::from_millis(now + 5_000)).is_none());
    }
}
