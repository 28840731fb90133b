//! The interface between a node and the application that runs on it.
//!
//! # Rules
//!
//! **W1** A writer whose fence has failed confirms that by a read behind a barrier, and then gives
//! up its role. A singleton holder steps down and keeps serving requests. A driver stops its engine
//! and exits. After any other failed guard, the writer reads again and decides again.
//!
//! **W2** † Every deciding write of the singleton holder is fenced on the record `singleton`. Every
//! write of a driver is fenced on `owner/<context>`.

use super::pending::Pending;
use super::protocol::Protocol;
use super::singleton::succession::is_alive;
use super::store_queue::StoreQueue;
use crate::config::{Limits, Times};
use crate::gossip::Status;
use crate::identity::Identity;
use crate::input::Input;
use crate::load::Priority;
use crate::output::{ClusterEvent, Output};
use crate::planted::planted;
use crate::records::cluster::Generation;
use crate::records::layout::Layout;
use crate::records::singleton::Epoch;
use crate::store::Versioned;
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::transaction::{
    Change, CommitOutcome, Operation, Query, ReadOutcome, Snapshot, Transaction, Version,
};
use crate::time::{Stamp, Time};
use crate::wire::Message;
use std::fmt::Debug;

/// An application on a [`Node`](super::Node). It runs on every member, and learns when its member
/// holds the singleton. Every method has a default; `()` is the service that does nothing.
///
/// A holder can be replaced before it learns so. The store then refuses its
/// [fenced](Handle::fenced) transactions, and only that keeps two holders from both taking effect.
#[expect(unused_variables, reason = "the defaults name their parameters")]
pub trait Service {
    /// The service's note on each of its store operations; it comes back with the outcome.
    type Tag: Clone + Debug;

    /// The turn of an operation when the store is slow. By default none waits.
    #[doc(hidden)]
    fn store_priority(tag: &Self::Tag) -> Priority
    where
        Self: Sized,
    {
        Priority::Immediate
    }

    /// This node has become the holder of the singleton.
    fn acquired(&mut self, node: &mut Handle<'_, Self::Tag>) {}

    /// The tenure that [`Self::acquired`] began is over: there is a later epoch, the node stops, or
    /// the [limit](crate::config::ValidConfig::with_tenure_limit) of the tenure has passed.
    fn released(&mut self) {}

    /// The outcome of [`Handle::commit`]. It may belong to an earlier tenure: see [`Pending::epoch`],
    /// and [`Pending::sent`] if a tenure has a limit, since it can then resume with the same epoch.
    fn committed(
        &mut self,
        node: &mut Handle<'_, Self::Tag>,
        pending: &Pending<Self::Tag>,
        outcome: &CommitOutcome,
    ) {
    }

    /// The outcome of [`Handle::read`].
    fn was_read(
        &mut self,
        node: &mut Handle<'_, Self::Tag>,
        pending: &Pending<Self::Tag>,
        outcome: &ReadOutcome,
    ) {
    }

    /// Something changed in the store. Such events may be merged or lost.
    fn changed(&mut self, node: &mut Handle<'_, Self::Tag>, change: &Change) {}

    /// A message, command or effect report that is not the cluster's own. Returns true if the input
    /// changed only deadlines, so that [`Self::step`] can be skipped.
    fn input(&mut self, node: &mut Handle<'_, Self::Tag>, input: Input) -> bool {
        false
    }

    /// The last connection to this peer broke.
    fn disconnected(&mut self, peer: &Identity) {}

    /// The process did not run for ten seconds or more; its whole host may have been suspended.
    fn resumed(&mut self, now: Time) {}

    /// Does what is due. Called when [`Self::deadline`] has come, when [`Self::needs_step`] is true,
    /// and after every outcome of the service's store operations.
    fn step(&mut self, node: &mut Handle<'_, Self::Tag>) {}

    /// When [`Self::step`] must be called at the latest.
    fn deadline(&self) -> Option<Time> {
        None
    }

    /// Whether the last input left work for [`Self::step`].
    fn needs_step(&self) -> bool {
        false
    }

    /// Whether nothing is in progress, so that the last member can leave without `drain-delay`.
    fn is_idle(&self) -> bool {
        true
    }

    /// The node stops. This is the last chance for outputs.
    fn stopping(&mut self, node: &mut Handle<'_, Self::Tag>) {}
}

impl Service for () {
    type Tag = ();
}

/// The right to write until the singleton has a successor. The store enforces it, so it can be
/// passed to other tasks and needs no lease or clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    epoch: Epoch,
    key: Key,
    version: Version,
}

impl Fence {
    /// The tenure's number. Each later holder has a higher one, so it serves as a fencing token for
    /// other systems too.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Makes the fence the transaction's first operation. Once the singleton has moved, the outcome
    /// is `Refused { operation: 0 }`.
    #[must_use]
    pub fn guard(&self, mut transaction: Transaction) -> Transaction {
        let key = self.key.clone();
        let version = self.version;
        transaction
            .operations
            .insert(0, Operation::Check { key, version });
        transaction
    }
}

/// A [`Service`]'s access to its node.
pub struct Handle<'a, T> {
    pub(super) protocol: &'a mut Protocol,
    pub(super) operations: &'a mut StoreQueue<T>,
}

impl<T> Handle<'_, T> {
    /// The time of the input that is being handled.
    #[must_use]
    pub const fn now(&self) -> Time {
        self.protocol.state.now
    }

    /// This node.
    #[must_use]
    pub const fn me(&self) -> &Identity {
        &self.protocol.state.me
    }

    /// The members, oldest first.
    #[must_use]
    pub fn members(&self) -> &[Identity] {
        self.protocol.state.members()
    }

    /// Whether this node is among them.
    #[must_use]
    pub const fn is_member(&self) -> bool {
        self.protocol.state.is_member()
    }

    /// The last known holder of the singleton.
    #[must_use]
    pub fn holder(&self) -> Option<&Identity> {
        self.protocol.state.holder()
    }

    /// The last known epoch of the singleton.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.protocol.state.epoch()
    }

    /// The keys of this cluster's records, once the cluster is known.
    #[must_use]
    pub fn layout(&self) -> Option<Layout> {
        self.protocol.state.layout()
    }

    /// The fence of this node's tenure; `None` outside of one.
    #[must_use]
    pub fn fence(&self) -> Option<Fence> {
        let state = &self.protocol.state;
        let is_holder = state.holds_singleton() && state.is_tenure_confirmed();
        let (key, version) = state.fence().filter(|_| is_holder)?;
        Some(Fence {
            epoch: state.epoch(),
            key,
            version,
        })
    }

    /// Starts a transaction that takes effect only before a successor's tenure; `None` outside of this
    /// node's tenure.
    pub fn fenced(&mut self) -> Option<Transaction> {
        let state = &mut self.protocol.state;
        let is_holder = state.holds_singleton() && state.is_tenure_confirmed();
        planted!(EpochNotRaised => let is_holder = true);
        if is_holder { state.fenced() } else { None }
    }

    /// Starts a transaction without a fence.
    pub fn transaction(&mut self) -> Transaction {
        self.protocol.state.outbox.transaction()
    }

    /// Commits a transaction; [`Service::committed`] gets the outcome.
    pub fn commit(&mut self, transaction: Transaction, tag: T) {
        self.operations
            .push(&mut self.protocol.state, Some(transaction), None, tag);
    }

    /// Reads; [`Service::was_read`] gets the outcome.
    pub fn read(&mut self, query: Query, tag: T) {
        self.operations
            .push(&mut self.protocol.state, None, Some(query), tag);
    }

    /// Decodes one record of a snapshot. A damaged one is reported as a warning that calls it `what`,
    /// and is treated as absent.
    pub fn decode<R: Record>(
        &mut self,
        snapshot: &Snapshot,
        key: &Key,
        what: &'static str,
    ) -> Option<Versioned<R>> {
        self.protocol.state.decode(snapshot, key, what)
    }

    /// Reports something to the operator.
    pub fn warn(&mut self, text: &impl ToString) {
        self.protocol.state.warn(text);
    }

    pub(crate) fn emit(&mut self, output: Output) {
        self.protocol.state.outbox.push(output);
    }

    pub(crate) fn event(&mut self, event: ClusterEvent) {
        self.protocol.state.outbox.event(event);
    }

    pub(crate) fn send(&mut self, to: &Identity, message: Message) {
        self.protocol.state.outbox.send(to, message);
    }

    /// Reads the cluster's records soon, to learn whether the singleton moved.
    pub(crate) fn refresh(&mut self) {
        self.protocol
            .follower
            .request_read(&mut self.protocol.state);
    }

    /// The last known generation of the roster.
    pub(crate) fn generation(&self) -> Generation {
        self.protocol.state.generation()
    }

    pub(crate) const fn times(&self) -> &Times {
        self.protocol.state.times()
    }

    pub(crate) const fn cleanup_times(&self) -> crate::config::CleanupTimes {
        self.protocol.state.config.cleanup()
    }

    pub(crate) const fn limits(&self) -> &Limits {
        self.protocol.state.limits()
    }

    /// The store's time, extrapolated from its last answer.
    pub(crate) fn store_time(&self) -> Stamp {
        self.protocol.state.store.clock().now(self.now())
    }

    /// The time that the store's clock has reached for certain.
    pub(crate) const fn store_time_reached(&self) -> Stamp {
        self.protocol.state.store.clock().reached()
    }

    /// When the last outage of the store ended; `None` during one.
    pub(crate) fn store_reachable_since(&self) -> Option<Time> {
        let store = &self.protocol.state.store;
        store.is_reachable().then(|| store.reachable_since())
    }

    /// What the store seems to take for an operation without load (rule A9).
    pub(crate) fn store_distance(&self) -> std::time::Duration {
        self.operations.distance()
    }

    /// What an operation has steadily taken of late, whether by distance or by load.
    pub(crate) fn store_round_trip(&self) -> std::time::Duration {
        self.operations.round_trip()
    }

    pub(crate) fn is_connected(&self, peer: &Identity) -> bool {
        self.protocol.links.connected().contains(peer)
    }

    /// Whether a member is this node, or reachable and connected. A dead one stays among the
    /// [members](Self::members) until it is downed.
    #[must_use]
    pub fn is_alive(&self, member: &Identity) -> bool {
        let is_reachable = self.protocol.topology.connectivity.is_reachable(member);
        member == self.me() || (is_reachable && self.is_connected(member))
    }

    /// Whether a member is known to drain before it leaves.
    pub(crate) fn is_leaving(&self, member: &Identity) -> bool {
        self.protocol.peers().membership.status(member) >= Some(Status::Leaving)
    }

    /// Whether what this node observes reaches the current holder (E8). Without the store, the
    /// holder that we know may be a former one on our side of a partition. That is ruled out while
    /// the holder has the store, and unlikely while a majority is on our side.
    pub(crate) fn reaches_holder(&self) -> bool {
        let state = &self.protocol.state;
        let peers = self.protocol.peers();
        if !state.is_member() {
            return false;
        }
        planted!(ConfirmsBlindly => return true);
        if state.has_store() {
            return true;
        }
        let connected = peers.connectivity.connected();
        let is_majority = 2 * connected.len() > state.members().len();
        planted!(PastHolderTrusted => let is_majority = true);
        let has_store = |holder: &Identity| {
            peers.neighbours.contains(&state.me, holder) && is_alive(state, peers, holder)
        };
        let holder = state.holder().filter(|holder| connected.contains(*holder));
        holder.is_some_and(|holder| is_majority || has_store(holder))
    }
}

#[cfg(debug_assertions)]
impl<T> Handle<'_, T> {
    /// The service's store operations that have no outcome yet.
    pub(crate) fn pending(&self) -> impl Iterator<Item = &T> {
        self.operations.tags()
    }
}
