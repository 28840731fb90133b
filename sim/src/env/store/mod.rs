//! The simulated metadata store: its records, its clock, its latency and its faults.

pub(super) mod calls;
pub(super) mod capacity;
pub(crate) mod damage;
pub(super) mod distance;
mod watches;

use super::events::Pid;
use crate::schedule::model::StoreProfile;
use crate::trace::observation::NodeId;
use doyen_core::identity::Identity;
use doyen_core::input::{RequestId, Ticket};
use doyen_core::records::drain::is_drains;
use doyen_core::store::key::Key;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::{CommitOutcome, Query, Snapshot, Stored, Transaction};
use doyen_core::time::{Stamp, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::random::Random;

/// The store's clock at the start of a run: 14 November 2023.
pub const EPOCH_MS: u64 = 1_700_000_000_000;

/// Why a read failed, if its response did not arrive before the timeout.
pub(crate) const TIMED_OUT: &str = "no answer in time";

/// The part of a process that made a store call, and gets its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallOwner {
    Core,
    /// The task that delivers callbacks.
    Callbacks,
    /// Any other background task.
    Task,
    /// A server's relay, for a driver's core.
    RelayForCore,
    /// The same for a driver's task, or for code that misuses its credential.
    RelayForTask,
}

impl CallOwner {
    /// Whether crash points and oracles count the call as a background task's.
    pub(crate) const fn is_background(self) -> bool {
        match self {
            Self::Core | Self::RelayForCore => false,
            Self::Callbacks | Self::Task | Self::RelayForTask => true,
        }
    }

    pub(crate) const fn call(self, ticket: Ticket) -> CallId {
        CallId {
            owner: self,
            ticket,
        }
    }
}

/// Names a store call within its process. Each owner numbers its own tickets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallId {
    pub(crate) owner: CallOwner,
    pub(crate) ticket: Ticket,
}

/// A store operation.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// A transaction of a process.
    Commit(CallId, Transaction),
    /// A query of a process.
    Read(CallId, Query),
    /// The rest of a process's query, after what was found already.
    Rest(CallId, Query, Snapshot),
    /// A query for a client's read.
    Client(RequestId, Query),
}

/// A call in flight.
#[derive(Clone, Debug)]
pub(crate) struct StoreCall {
    pub(crate) pid: Pid,
    pub(crate) by: Rc<Identity>,
    pub(crate) sent: Time,
    pub(crate) what: Call,
    /// Its response is lost on purpose.
    pub(crate) answer_lost: bool,
    /// The store's clock jumps ahead for it.
    pub(crate) is_ahead: bool,
    /// Its sender has timed out already.
    pub(crate) is_late: bool,
    /// It has passed the queue of a store with a capacity.
    pub(crate) was_queued: bool,
}

/// What a process sees of the store's changes.
#[derive(Debug)]
pub(crate) struct Watch {
    /// Whether the watch is set.
    pub(crate) is_set: bool,
    /// Since when the store is unreachable.
    pub(crate) unreachable_since: Option<Time>,
    /// Notifications held back meanwhile.
    pub(crate) held: Vec<Rc<BTreeSet<Key>>>,
    /// When the last event arrives: they keep their order.
    pub(crate) arrives: Time,
    /// Records whose events are merged with a later one that is planned.
    pub(crate) merging: Vec<Key>,
}

impl Watch {
    pub(crate) const fn new(now: Time) -> Self {
        Self {
            is_set: false,
            unreachable_since: None,
            held: Vec::new(),
            arrives: now,
            merging: Vec::new(),
        }
    }
}

/// An active fault of the store.
#[derive(Clone, Debug)]
struct ActiveFault {
    /// Its index in the schedule.
    number: usize,
    /// The nodes that it affects; empty for all.
    nodes: Vec<NodeId>,
    what: StoreFault,
}

/// How the store misbehaves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoreFault {
    /// Calls take this much longer.
    Slow(Duration),
    /// Calls get no response, or an immediate refusal.
    Unavailable {
        /// Refuse instead of dropping.
        refuses: bool,
    },
    /// Commits are lost on their way to it.
    CommitsLost,
    /// This many commits per thousand lose their response.
    AnswersLost(u32),
    /// This many notifications per thousand are merged with a later one.
    EventsMerged(u32),
}

/// Splits a query at random, if at all. ZooKeeper reads one record after another, so a commit may
/// fall between the two parts.
pub(crate) fn torn(
    profile: StoreProfile,
    query: &Query,
    random: &mut Random,
) -> Option<(Query, Query)> {
    // The drains go with the first part uncounted, so that released schedules tear where they did.
    let keys = query.keys.iter().filter(|key| !is_drains(key)).count();
    let count = (keys + query.folders.len() + query.pages.len()) as u64;
    if profile == StoreProfile::Local || count < 2 || random.below(4) != 0 {
        return None;
    }
    let place = usize::try_from(random.below(count - 1)).unwrap_or_default() + 1;
    let mut first = query.clone();
    let mut rest = query.clone();
    let in_first = |index: usize| index < place;
    let mut index = 0..;
    Arc::make_mut(&mut first.keys)
        .retain(|key| is_drains(key) || index.next().is_some_and(in_first));
    first.folders.retain(|_| index.next().is_some_and(in_first));
    first
        .pages
        .retain(|_, _| index.next().is_some_and(in_first));
    rest.pages
        .retain(|folder, _| !first.pages.contains_key(folder));
    Arc::make_mut(&mut rest.keys).retain(|key| !first.keys.contains(key));
    rest.folders
        .retain(|folder| !first.folders.contains(folder));
    Some((first, rest))
}

/// The store.
#[derive(Debug)]
pub struct SimStore {
    /// Its records.
    pub model: StoreModel,
    /// How it behaves without faults.
    pub profile: StoreProfile,
    offset_ms: i64,
    faults: Vec<ActiveFault>,
    /// Cache: the reads since the last write.
    answers: Vec<CachedRead>,
}

/// The result of a read, valid until the next write.
#[derive(Debug)]
struct CachedRead {
    keys: Arc<BTreeSet<Key>>,
    records: Arc<BTreeMap<Key, Arc<Stored>>>,
}

/// The size of the read cache; processes rarely repeat more queries than this.
const ANSWERS_MAX: usize = 16;

impl SimStore {
    /// An empty store.
    #[must_use]
    pub fn new(profile: StoreProfile) -> Self {
        Self {
            model: StoreModel::new(),
            profile,
            offset_ms: 0,
            faults: Vec::new(),
            answers: Vec::new(),
        }
    }

    /// Carries out a transaction, and returns its outcome and the changed keys.
    pub(crate) fn commit(
        &mut self,
        transaction: &Transaction,
        stamp: Stamp,
    ) -> (CommitOutcome, BTreeSet<Key>) {
        let (outcome, changed) = self.model.commit(transaction, stamp);
        if !changed.is_empty() {
            self.answers.clear();
        }
        (outcome, changed)
    }

    /// Carries out a query. Idle servers repeat the same queries, so results are cached until the
    /// next write.
    pub(crate) fn read(&mut self, query: &Query, stamp: Stamp) -> Snapshot {
        if !query.folders.is_empty() || !query.pages.is_empty() {
            return self.model.read(query, stamp);
        }
        let known = self.answers.iter().find(|cached| cached.keys == query.keys);
        let known = known.map(|cached| cached.records.clone());
        let records = known.unwrap_or_else(|| {
            let records = self.model.read(query, stamp).records;
            if self.answers.len() < ANSWERS_MAX {
                let keys = query.keys.clone();
                let records = records.clone();
                self.answers.push(CachedRead { keys, records });
            }
            records
        });
        Snapshot {
            records,
            stamp,
            more: BTreeSet::new(),
        }
    }

    /// The time on its clock.
    #[must_use]
    pub fn stamp(&self, now: Time) -> Stamp {
        let millis = EPOCH_MS.saturating_add(now.as_millis());
        Stamp(millis.saturating_add_signed(self.offset_ms))
    }

    /// Steps its clock forward or back.
    pub fn step(&mut self, millis: i64) {
        self.offset_ms = self.offset_ms.saturating_add(millis);
    }

    pub(crate) fn begin(&mut self, number: usize, nodes: Vec<NodeId>, what: StoreFault) {
        self.faults.push(ActiveFault {
            number,
            nodes,
            what,
        });
    }

    pub(crate) fn end(&mut self, number: usize) {
        self.faults.retain(|fault| fault.number != number);
    }

    fn faults_of(&self, node: NodeId) -> impl Iterator<Item = &StoreFault> {
        let affects =
            move |fault: &&ActiveFault| fault.nodes.is_empty() || fault.nodes.contains(&node);
        self.faults.iter().filter(affects).map(|fault| &fault.what)
    }

    /// The added latency of this node's calls.
    pub(crate) fn slow(&self, node: NodeId) -> Duration {
        let delays = self.faults_of(node).filter_map(|fault| match fault {
            StoreFault::Slow(by) => Some(*by),
            _ => None,
        });
        delays.sum()
    }

    /// If the store is unavailable to this node: whether it refuses connections.
    pub(crate) fn outage(&self, node: NodeId) -> Option<bool> {
        let outages = self.faults_of(node).filter_map(|fault| match fault {
            StoreFault::Unavailable { refuses } => Some(*refuses),
            _ => None,
        });
        // A fault that drops packets also drops the refusal.
        outages.min()
    }

    /// Whether this node's commits are lost on their way.
    pub(crate) fn loses_commits(&self, node: NodeId) -> bool {
        self.faults_of(node)
            .any(|fault| *fault == StoreFault::CommitsLost)
    }

    /// Draws whether a response to this node is lost.
    pub(crate) fn loses_answer(&self, node: NodeId, random: &mut Random) -> bool {
        let rates = self.faults_of(node).filter_map(|fault| match fault {
            StoreFault::AnswersLost(permille) => Some(*permille),
            _ => None,
        });
        rates
            .max()
            .is_some_and(|rate| rate > 0 && random.permille(rate))
    }

    /// Draws whether a notification for this node is merged with a later one.
    pub(crate) fn merges_event(&self, node: NodeId, random: &mut Random) -> bool {
        let rates = self.faults_of(node).filter_map(|fault| match fault {
            StoreFault::EventsMerged(permille) => Some(*permille),
            _ => None,
        });
        rates
            .max()
            .is_some_and(|rate| rate > 0 && random.permille(rate))
    }

    /// The latency of a call to the store, or of its response.
    pub(crate) fn way(&self, random: &mut Random) -> Duration {
        match self.profile {
            StoreProfile::Local => random.micros(60, 400),
            StoreProfile::Zookeeper => random.micros(200, 1_200),
        }
    }

    /// When a response that is sent now arrives. It usually follows the previous one, at `last`;
    /// but each call has its own task in its process, so some are overtaken.
    pub(crate) fn arrives(&self, now: Time, last: &mut Time, random: &mut Random) -> Time {
        let at = now.after(self.way(random));
        if random.below(16) == 0 {
            return at.after(random.micros(100, 20_000));
        }
        *last = at.max(*last);
        *last
    }

    /// How long the store works on a commit.
    pub(crate) fn commits(&self, random: &mut Random) -> Duration {
        match self.profile {
            StoreProfile::Local => random.micros(100, 700),
            StoreProfile::Zookeeper if random.below(100) == 0 => random.micros(10_000, 60_000),
            StoreProfile::Zookeeper => random.micros(1_000, 6_000),
        }
    }

    /// The latency of a change notification.
    pub(crate) fn notification_delay(&self, random: &mut Random) -> Duration {
        match self.profile {
            StoreProfile::Local => random.micros(100, 600),
            StoreProfile::Zookeeper => random.micros(300, 8_000),
        }
    }
}
