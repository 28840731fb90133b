//! A server, a store model, and peers that send heartbeats; time passes only when the test says so.

use super::store::writes;
use crate::cluster::Founding;
use crate::config::Config;
use crate::identity::{Address, ClusterId, Identity, Incarnation};
use crate::input::{Input, LinkEvent, Ticket};
use crate::jobs::server::ServerProcess;
use crate::output::{Answer, BeatPlan, ClusterEvent, Credentials, Effect, Output, StopReason};
use crate::records::Rest;
use crate::records::cluster::{ClusterRecord, Generation, Roster, Secret};
use crate::records::layout::{Layout, cluster_key};
use crate::records::singleton::{
    ChallengeRecord, Epoch, PulseRecord, SingletonRecord, SplitRecord,
};
use crate::store::encode;
use crate::store::key::Key;
use crate::store::model::StoreModel;
use crate::store::transaction::{
    Change, CommitOutcome, Operation, Query, ReadOutcome, Transaction, TransactionId,
};
use crate::time::{Stamp, Time};
use crate::wire::{Beat, Message};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The peers' heartbeat interval: at least as fast as a holder or a neighbour must send.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// The cluster's id.
pub(crate) const ID: &str = "one";

/// The store's response to a commit that the test held back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreResponse {
    /// Carries it out, if its guards hold.
    Commit,
    /// Refuses the operation with this index, whatever it is.
    Refuse(usize),
    /// Carries it out, and the answer is lost.
    Lost,
    /// Does not carry it out, and the answer is lost.
    Unknown,
    /// It was never sent.
    NotSent,
}

/// The content of a peer's heartbeats.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) sends_heartbeats: bool,
    pub(super) reaches: BTreeSet<Identity>,
    pub(super) store_age_ms: u64,
    pub(super) vacant: bool,
}

pub(super) struct World {
    pub(super) server: ServerProcess,
    pub(super) store: StoreModel,
    pub(super) now: Time,
    /// The store's clock at the start, in milliseconds.
    pub(super) store_clock: u64,
    pub(super) peers: BTreeMap<Identity, Peer>,
    /// Nothing is answered: reads fail, commits are not sent.
    pub(super) store_unavailable: bool,
    /// Reads are answered, commits are not sent.
    pub(super) read_only: bool,
    pub(super) page_max: usize,
    /// Whether the watch reports the writes of others.
    pub(super) watched: bool,
    /// A holder that sends heartbeats advances `pulse` every 2 s, as it must.
    pub(super) holder_writes_heartbeats: bool,
    /// The next read that asks for this record misses it: it was written while the read went on.
    pub(super) torn: Option<Key>,
    /// Answers of reads wait for [`World::release_reads`].
    pub(super) slow_reads: bool,
    /// How many pages of folders were read, other than those of the holder's view.
    pub(super) pages: usize,
    pub(super) holding: BTreeSet<Key>,
    pub(super) held: VecDeque<(Ticket, Transaction)>,
    /// Outcomes of held commits that were carried out already.
    pub(super) early: BTreeMap<TransactionId, CommitOutcome>,
    pub(super) slow: VecDeque<Input>,
    pub(super) queue: VecDeque<Input>,
    heartbeat_count: u64,
    pub(super) others: u64,
    pub(super) me: Identity,
    pub(super) commits: Vec<(Transaction, Option<CommitOutcome>)>,
    pub(super) queries: Vec<Query>,
    pub(super) sent: Vec<(Identity, Message)>,
    pub(super) events: Vec<ClusterEvent>,
    pub(super) effects: Vec<Effect>,
    pub(super) answers: Vec<(u64, Answer)>,
    pub(super) plan: BeatPlan,
    pub(super) dials: BTreeSet<Address>,
    pub(super) credentials: Option<Credentials>,
    pub(super) stops: Vec<StopReason>,
    /// Checks every commit when it is sent, before it is applied.
    pub(super) check: Option<fn(&Self, &Transaction)>,
}

pub(crate) fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// The first incarnation of the n-th server.
pub(crate) fn s(n: u16) -> Identity {
    Identity::new(Address::new("10.0.0.1", n), Incarnation(u64::from(n)))
}

/// A later incarnation of the n-th server.
pub(super) fn reincarnated(n: u16) -> Identity {
    Identity::new(s(n).address, Incarnation(u64::from(n) + 100))
}

pub(crate) fn layout() -> Layout {
    Layout::new(&ClusterId::new(ID))
}

/// The cluster as others made it: this roster, this holder, epoch 5.
pub(crate) fn cluster(store: &mut StoreModel, generation: u64, members: &[u16], holder: &Identity) {
    let record = ClusterRecord {
        id: ClusterId::new(ID),
        secret: Secret("secret".into()),
        roster: Roster {
            generation: Generation(generation),
            listed: members.iter().map(|n| s(*n)).collect(),
        },
        rest: Rest::new(),
    };
    let singleton = SingletonRecord {
        epoch: Epoch(5),
        holder: holder.clone(),
        rest: Rest::new(),
    };
    let heartbeat = PulseRecord {
        epoch: Epoch(5),
        count: 0,
        rest: Rest::new(),
    };
    let fill = Transaction::new(TransactionId("fill".into()))
        .create(cluster_key(), encode(&record))
        .create(layout().singleton(), encode(&singleton))
        .create(layout().pulse(), encode(&heartbeat))
        .create(layout().challenge(), encode(&ChallengeRecord::default()))
        .create(layout().split(), encode(&SplitRecord::default()));
    store.commit(&fill, Stamp(1_000));
}

pub(crate) fn config() -> Config {
    Config::new((1..=3).map(|n| s(n).address).collect())
}

impl World {
    /// A server that has just started on this store, and has had no input yet.
    pub(super) fn start(me: &Identity, store: StoreModel, config: Config) -> Self {
        let founding = Founding {
            cluster: ClusterId::new(ID),
            secret: Secret("secret".into()),
        };
        let server =
            ServerProcess::new(config.validate().unwrap(), me.clone(), founding, Time::ZERO);
        Self {
            server,
            store,
            now: Time::ZERO,
            store_clock: 1_700_000_000_000,
            peers: BTreeMap::new(),
            store_unavailable: false,
            read_only: false,
            page_max: usize::MAX,
            watched: true,
            holder_writes_heartbeats: true,
            torn: None,
            slow_reads: false,
            pages: 0,
            holding: BTreeSet::new(),
            held: VecDeque::new(),
            early: BTreeMap::new(),
            slow: VecDeque::new(),
            queue: VecDeque::new(),
            heartbeat_count: 0,
            others: 0,
            me: me.clone(),
            commits: Vec::new(),
            queries: Vec::new(),
            sent: Vec::new(),
            events: Vec::new(),
            effects: Vec::new(),
            answers: Vec::new(),
            plan: BeatPlan::default(),
            dials: BTreeSet::new(),
            credentials: None,
            stops: Vec::new(),
            check: None,
        }
    }

    /// A starting server with an empty store.
    pub(super) fn without_cluster(me: &Identity) -> Self {
        let mut world = Self::start(me, StoreModel::new(), config());
        world.run();
        world
    }

    /// A starting server that is not in the roster (generation 3).
    pub(super) fn newcomer(me: &Identity, members: &[u16], holder: u16) -> Self {
        let mut store = StoreModel::new();
        cluster(&mut store, 3, members, &s(holder));
        let mut world = Self::start(me, store, config());
        world.run();
        world
    }

    /// A member (generation 3) that is linked and connected with all others, which all send
    /// heartbeats.
    pub(super) fn member(n: u16, members: &[u16], holder: u16) -> Self {
        Self::member_with(n, members, holder, config())
    }

    pub(super) fn member_with(n: u16, members: &[u16], holder: u16, config: Config) -> Self {
        let mut store = StoreModel::new();
        cluster(&mut store, 3, members, &s(holder));
        let mut world = Self::start(&s(n), store, config);
        world.run();
        for other in members.iter().filter(|other| **other != n) {
            world.meets(&s(*other));
        }
        world.pass(secs(1));
        world.forget();
        world
    }

    /// A peer is linked, sends heartbeats, and reaches every server that sends them.
    pub(super) fn meets(&mut self, peer: &Identity) {
        self.handle(Input::Link(LinkEvent::Up { peer: peer.clone() }));
        self.reaches(peer);
    }

    /// A peer starts to send heartbeats, and all servers reach each other.
    pub(super) fn reaches(&mut self, peer: &Identity) {
        let new = Peer {
            sends_heartbeats: true,
            reaches: BTreeSet::new(),
            store_age_ms: 0,
            vacant: false,
        };
        self.peers.insert(peer.clone(), new);
        let all: BTreeSet<_> = self.peers.keys().chain([&self.me]).cloned().collect();
        for peer in self.peers.values_mut() {
            peer.reaches.clone_from(&all);
        }
        self.heartbeat(peer);
    }

    pub(super) fn peer(&mut self, peer: &Identity) -> &mut Peer {
        self.peers.get_mut(peer).unwrap()
    }

    /// This peer's heartbeats stop.
    pub(super) fn silence(&mut self, peer: &Identity) {
        self.peer(peer).sends_heartbeats = false;
    }

    pub(super) fn heartbeat(&mut self, from: &Identity) {
        let peer = self.peers[from].clone();
        self.heartbeat_count += 1;
        let (generation, epoch, holder) = match self.roster() {
            Some(roster) => {
                let singleton = self.singleton();
                (
                    roster.generation,
                    singleton.epoch,
                    Some(singleton.holder.incarnation),
                )
            }
            None => (Generation(0), Epoch(0), None),
        };
        self.handle(Input::Beat(Beat {
            from: from.clone(),
            sequence: self.heartbeat_count,
            generation,
            epoch,
            holder,
            hears: Arc::new(peer.reaches),
            store_age_ms: peer.store_age_ms,
            vacant: peer.vacant,
        }));
    }

    pub(super) fn stamp(&self) -> Stamp {
        Stamp(self.store_clock + self.now.as_millis())
    }

    /// Carries out the server's outputs and feeds back their outcomes until there are none left.
    pub(super) fn run(&mut self) {
        for _ in 0..10_000 {
            while let Some(output) = self.server.poll_output() {
                assert!(
                    self.stops.is_empty(),
                    "an output after the last: {output:?}"
                );
                self.carry_out(output);
            }
            if self.heartbeat_count.is_multiple_of(32) {
                self.server.node.assert_fast_path_skips_nothing();
            }
            let Some(input) = self.queue.pop_front() else {
                return;
            };
            self.server.handle(self.now, input);
        }
        panic!("the server does not get quiet");
    }

    pub(super) fn handle(&mut self, input: Input) {
        self.queue.push_back(input);
        self.run();
    }

    pub(super) fn says(&mut self, from: &Identity, message: Message) {
        let from = from.clone();
        self.handle(Input::Message { from, message });
    }

    /// Lets time pass: timeouts fire when due, and peers send heartbeats.
    pub(super) fn pass(&mut self, duration: Duration) {
        let end = self.now.after(duration);
        loop {
            let heartbeat = self.next_heartbeat();
            let due = self.server.poll_timeout();
            if let Some(due) = due {
                assert!(
                    due > self.now,
                    "due at {due}, and it is {} already",
                    self.now
                );
            }
            let next = due.map_or(heartbeat, |due| due.min(heartbeat));
            if next > end {
                break;
            }
            self.now = next;
            if due == Some(next) {
                self.handle(Input::Timeout);
            }
            if heartbeat == next {
                self.send_heartbeats();
            }
        }
        self.now = end;
    }

    /// Lets this time pass without the store.
    pub(super) fn outage(&mut self, duration: Duration) {
        self.store_unavailable = true;
        self.pass(duration);
        self.store_unavailable = false;
    }

    /// The process is paused for this long; then its timeout fires late.
    pub(super) fn pause(&mut self, duration: Duration) {
        self.now = self.now.after(duration);
        self.handle(Input::Timeout);
    }

    fn next_heartbeat(&self) -> Time {
        let past = self.now.as_millis() / 100 + 1;
        Time::ZERO.after(HEARTBEAT_INTERVAL.saturating_mul(u32::try_from(past).unwrap()))
    }

    fn send_heartbeats(&mut self) {
        let sending = self.peers.iter().filter(|(_, peer)| peer.sends_heartbeats);
        for peer in sending.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.heartbeat(&peer);
        }
        if self.holder_writes_heartbeats
            && self.now.as_millis().is_multiple_of(2_000)
            && self.roster().is_some()
        {
            let holder = self.singleton().holder;
            if self
                .peers
                .get(&holder)
                .is_some_and(|holder| holder.sends_heartbeats)
            {
                self.store_heartbeat();
            }
        }
    }

    fn carry_out(&mut self, output: Output) {
        match output {
            Output::Commit {
                ticket,
                transaction,
            } => {
                if let Some(check) = self.check {
                    check(self, &transaction);
                }
                let holds = |operation: &Operation| self.holding.contains(operation.key());
                if writes(&transaction).into_iter().any(holds) {
                    self.commits.push((transaction.clone(), None));
                    self.held.push_back((ticket, transaction));
                } else {
                    let response = if self.store_unavailable || self.read_only {
                        StoreResponse::NotSent
                    } else {
                        StoreResponse::Commit
                    };
                    self.answer_commit(ticket, &transaction, response);
                }
            }
            Output::Read { ticket, query } => {
                let folders = query.pages.keys();
                self.pages += folders
                    .filter(|key| !["call", "context", "owner", "life"].contains(&key.name()))
                    .count();
                self.answer_read(ticket, query);
            }
            Output::Send { to, message } => self.sent.push((to, message)),
            Output::Dial { addresses } => self.dials = addresses,
            Output::Credentials(credentials) => self.credentials = credentials,
            Output::Beat(plan) => self.plan = *plan,
            Output::Effect(effect) => self.effects.push(effect),
            Output::Answer { request, answer } => self.answers.push((request.0, answer)),
            Output::Event(event) => self.events.push(event),
            Output::Stop(reason) => self.stops.push(reason),
        }
    }

    fn answer_read(&mut self, ticket: Ticket, query: Query) {
        let page = query.pages.values().map(|page| page.records).max();
        let outcome = if self.store_unavailable || page > Some(self.page_max) {
            ReadOutcome::Failed {
                reason: "unavailable".into(),
            }
        } else {
            let mut snapshot = self.store.read(&query, self.stamp());
            if let Some(torn) = self.torn.take_if(|torn| query.keys.contains(torn)) {
                Arc::make_mut(&mut snapshot.records).remove(&torn);
            }
            ReadOutcome::Snapshot(snapshot)
        };
        self.queries.push(query);
        let answer = Input::Read { ticket, outcome };
        if self.slow_reads {
            self.slow.push_back(answer);
        } else {
            self.queue.push_back(answer);
        }
    }

    pub(super) fn answer_commit(
        &mut self,
        ticket: Ticket,
        transaction: &Transaction,
        response: StoreResponse,
    ) {
        let stamp = self.stamp();
        let mut changed = BTreeSet::new();
        let early = self.early.remove(&transaction.id);
        let outcome = match response {
            StoreResponse::Commit if early.is_some() => early.unwrap(),
            StoreResponse::Commit | StoreResponse::Lost => {
                let (outcome, keys) = self.store.commit(transaction, stamp);
                changed = keys;
                if response == StoreResponse::Lost {
                    CommitOutcome::Unknown
                } else {
                    outcome
                }
            }
            StoreResponse::Refuse(operation) => CommitOutcome::Refused { operation },
            StoreResponse::Unknown => CommitOutcome::Unknown,
            StoreResponse::NotSent => CommitOutcome::NotSent {
                reason: "unavailable".into(),
            },
        };
        let entry = (transaction.clone(), Some(outcome.clone()));
        match self
            .commits
            .iter_mut()
            .find(|(known, _)| known.id == transaction.id)
        {
            Some(known) => *known = entry,
            None => self.commits.push(entry),
        }
        self.queue.push_back(Input::Committed { ticket, outcome });
        self.notify(changed);
    }

    pub(super) fn notify(&mut self, changed: BTreeSet<Key>) {
        if self.watched && !self.store_unavailable {
            let changes = changed.into_iter().map(Change::Record);
            self.queue.extend(changes.map(Input::StoreChanged));
        }
    }
}
