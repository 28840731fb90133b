//! Changes of the roster: admitting joiners, removing exiting members, and the writes of the
//! split-brain resolver (rules F2, R).
//!
//! # Rules
//!
//! **F2** The leader admits a joiner by writing the next generation, guarded by the version of
//! `cluster`. Only then is the joiner `Up`. The same write removes an older incarnation of its
//! address.
//!
//! - The joiner must be connected to every member that the leader is connected to. Otherwise one
//!   bad link would down two servers in turn, for ever.
//! - † An incarnation is admitted at most once. A `Join` names the generation that its sender read,
//!   and is valid only for that generation's successor. A late one is refused at once, and its
//!   sender asks again as a new incarnation, without exiting.
//! - The leader may be unable to write, so other members admit the joiner too. Each waits one
//!   second for every older member that seems able to, up to five. It also requires the joiner to be
//!   connected to every member that an older member can reach.
//!
//! **R1** † Every roster change raises the generation, guarded by the version of `cluster`, so a
//! generation has at most one successor. Only F2 and F4 add servers. No change waits for gossip
//! convergence, so an unreachable member blocks neither joining nor leaving. An `Exiting` server is
//! removed by the leader or by itself, whichever writes first, because the leader may be dead.
//! Every change is also guarded by `singleton`, whose key contains the cluster's id: after a repair
//! (F11), the version of `cluster` alone could match the record of another cluster.
//!
//! **R5** † Every change that removes a member is guarded by `cluster` and `singleton`. If it
//! removes the holder, the same transaction gives the singleton to the writer (epoch + 1). A holder
//! that removes itself gives it to the oldest remaining member.
//!
//! **R7** While the store does not respond, nobody decides and nobody goes down.

use super::joiners::Joiners;
use super::resolver::{Action, Resolver};
use crate::cluster::membership::Membership;
use crate::cluster::reachability::connectivity::Peers;
use crate::cluster::reachability::topology::Update;
use crate::cluster::singleton::succession::is_alive;
use crate::cluster::state::{Purpose, RosterOp, State};
use crate::cluster::turns;
use crate::gossip::Status;
use crate::identity::Identity;
use crate::planted::planted;
use crate::records::cluster::Roster;
use crate::records::layout::cluster_key;
use crate::records::singleton::{SingletonRecord, SplitRecord};
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Transaction, Version};
use crate::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

const RETRY: Duration = Duration::from_millis(500);
/// The same for an answer that has lost a race for `split`: the winner's wait is running.
const ANSWER_RETRY: Duration = Duration::from_millis(100);
/// How long a joiner waits for each older server that may be able to admit it.
const ADMISSION_DELAY: Duration = Duration::from_secs(1);

/// Decides which member changes the roster, and when.
#[derive(Clone, Debug, Default)]
pub(crate) struct RosterKeeper {
    pub(crate) joiners: Joiners,
    pub(crate) resolver: Resolver,
    /// Whether a member waits to be removed from the roster.
    exiting: bool,
    /// Whether a change or an announcement is in flight.
    committing: bool,
    /// The earliest times of the next change of the roster, announcement, and answer to one.
    change_at: Time,
    announce_at: Time,
    answer_at: Time,
}

impl RosterKeeper {
    /// Whether a server waits to be admitted, removed or forgotten, which may become possible at any
    /// time.
    pub(crate) fn has_waiting(&self) -> bool {
        self.exiting || self.joiners.are_known()
    }

    pub(crate) fn on_outcome(&mut self, state: &State, op: RosterOp, outcome: &CommitOutcome) {
        self.committing = false;
        let retry = state.now.after(RETRY);
        match (op, outcome) {
            (RosterOp::Change, CommitOutcome::Committed { .. }) => {}
            (RosterOp::Change, CommitOutcome::Refused { .. }) => self.change_at = retry,
            (RosterOp::Change, _) => {
                self.resolver.on_replacement_failed();
                (self.change_at, self.announce_at) = (retry, retry);
            }
            (RosterOp::Announce, CommitOutcome::Committed { .. }) => {
                self.resolver.on_announcement_committed(state);
                // Servers with different strategies may each take the other's side for lower.
                self.answer_at = retry;
            }
            (RosterOp::Announce, CommitOutcome::Refused { .. }) => {
                self.resolver.on_announcement_failed();
                (self.announce_at, self.answer_at) = (retry, state.now.after(ANSWER_RETRY));
            }
            (RosterOp::Announce, _) => {
                self.resolver.on_announcement_failed();
                (self.announce_at, self.answer_at) = (retry, retry);
            }
        }
    }

    /// Sends the write that is due: an admission, a removal, or else the resolver's.
    pub(crate) fn step(&mut self, state: &mut State, peers: Peers<'_>, update: Update) {
        let Some(roster) = state.roster() else {
            return;
        };
        if !state.is_member() {
            return;
        }
        if update.changed {
            self.resolver.set_side(state, roster, peers);
            self.exiting = exiting(roster, peers.membership).next().is_some();
        }
        self.resolver.step(state);
        if self.committing {
            return;
        }
        let next = self
            .admission(state, roster, peers)
            .or_else(|| self.removal(state, roster, peers));
        match next.filter(|_| state.now >= self.change_at) {
            Some(next) => self.change(state, next, None),
            None => self.resolve(state),
        }
    }

    pub(crate) fn deadline(&self, state: &State) -> Option<Time> {
        self.planned(state).map(|(due, _)| due).min()
    }

    /// The resolver's next write and then its answer, each with its time.
    fn planned(&self, state: &State) -> impl Iterator<Item = (Time, Action)> + use<> {
        let next = self.resolver.next(state).map(|(due, action)| match action {
            Action::Announce => (due.max(self.announce_at), action),
            Action::Replace => (due.max(self.change_at), action),
        });
        let answer = self
            .resolver
            .must_answer()
            .then_some((self.answer_at, Action::Announce));
        let is_free = !self.committing && !state.leaving;
        next.into_iter().chain(answer).filter(move |_| is_free)
    }

    /// F2: the leader admits a joiner of this generation that is connected with every member that the
    /// leader is connected with. The leader may have lost the store unnoticed, so other members admit
    /// it in turn, if it is also connected with every member that an older one can reach.
    fn admission(&self, state: &State, roster: &Roster, peers: Peers<'_>) -> Option<Roster> {
        if !self.joiners.are_waiting() || state.leaving {
            return None;
        }
        let older = leaders(state, roster, peers);
        let older: Vec<_> = older.take_while(|member| **member != state.me).collect();
        planted!(LeaderAloneLists if !older.is_empty() => return None);
        let turn = turns::wait(ADMISSION_DELAY, older.len());
        let now = state.now;
        let unreachable_after = state.times().unreachable_after();
        let me = &state.me;
        let detector = peers.detector;
        let is_connected_to_all = |joiner: &Identity| {
            let heartbeat = detector
                .last_heartbeat(joiner)
                .map(|(_, heartbeat)| heartbeat);
            let is_connected = detector.connected(now, unreachable_after, me, joiner);
            planted!(ListsUnconnected => return is_connected);
            is_connected
                && heartbeat.is_some_and(|heartbeat| {
                    let is_required =
                        |member: &&Identity| self.is_required(me, member, &older, peers);
                    roster.listed.iter().filter(is_required).all(|member| {
                        let replaced = member.address == joiner.address;
                        let joiner_reaches = heartbeat.hears.contains(member);
                        replaced || (joiner_reaches && can_reach(me, member, joiner, peers))
                    })
                })
        };
        let mut free = free_slots(state, roster);
        let mut fits = |joiner: &Identity| {
            let needed = usize::from(!replaces(roster, joiner));
            let left = free.checked_sub(needed);
            free = left.unwrap_or(free);
            left.is_some()
        };
        let joiners: Vec<_> = self
            .joiners
            .iter()
            .filter(|(id, joiner)| {
                let current = joiner.generation == roster.generation;
                planted!(ListsAnyGeneration => let current = true);
                current
                    && now >= joiner.first_join.after(turn)
                    && !roster.lists(id)
                    && is_connected_to_all(id)
            })
            .map(|(id, _)| id.clone())
            .filter(|id| fits(id))
            .collect();
        (!joiners.is_empty()).then(|| roster.joined_by(&joiners))
    }

    /// Whether a joiner must be connected with this member: this server is, or an older one can reach
    /// it.
    fn is_required(
        &self,
        me: &Identity,
        member: &Identity,
        older: &[&Identity],
        peers: Peers<'_>,
    ) -> bool {
        let reaches = |by: &&Identity| *by == member || can_reach(me, by, member, peers);
        member != me && (self.resolver.side().contains(member) || older.iter().any(reaches))
    }

    /// Resolves a network partition (R4).
    fn resolve(&mut self, state: &mut State) {
        let due = self.planned(state).find(|(due, _)| state.now >= *due);
        let (Some((_, action)), Some(roster)) = (due, state.roster()) else {
            return;
        };
        if action == Action::Announce {
            return self.announce(state);
        }
        // The side is current: it is recomputed on every change.
        let next = roster.keeping(self.resolver.side());
        planted!(SplitNotRecomputed if self.resolver.has_announced() => let next = match &state.records.split {
            Some(split) => roster.keeping(&split.value.connected),
            None => next,
        });
        // R9: an answer counts from its commit, even if we have not read it yet.
        let split = state.records.split.as_ref().map(|split| split.version);
        let split = split.filter(|_| self.resolver.may_yield(state));
        self.change(state, next, split);
    }

    fn announce(&mut self, state: &mut State) {
        let (Some(layout), Some(split), Some(cluster)) = (
            state.layout(),
            state.records.split.clone(),
            state.cluster_version(),
        ) else {
            // An unreadable record has been reported, and may be repaired.
            let retry = state.now.after(RETRY);
            (self.announce_at, self.answer_at) = (retry, retry);
            return;
        };
        let record = SplitRecord {
            generation: state.generation(),
            writer: Some(state.me.clone()),
            connected: self.resolver.side().clone(),
            rest: split.value.rest,
        };
        let transaction = state
            .outbox
            .transaction()
            .check(cluster_key(), cluster)
            .put(layout.split(), encode(&record), split.version);
        self.resolver.on_announcement_sent();
        self.committing = true;
        state.commit(transaction, Purpose::Roster(RosterOp::Announce));
    }

    /// R1: no change waits for convergence; the leader removes an `Exiting` member at once. That
    /// member also tries to remove itself, since the leader may be dead.
    fn removal(&self, state: &State, roster: &Roster, peers: Peers<'_>) -> Option<Roster> {
        if !self.exiting {
            return None;
        }
        let all: BTreeSet<_> = exiting(roster, peers.membership).cloned().collect();
        let is_exiting = all.contains(&state.me);
        if !(leads(state, roster, peers) || is_exiting) {
            return None;
        }
        let gone = if is_exiting {
            BTreeSet::from([state.me.clone()])
        } else {
            all
        };
        let stay = roster
            .listed
            .iter()
            .filter(|member| !gone.contains(*member));
        Some(roster.keeping(&stay.cloned().collect()))
    }

    fn change(&mut self, state: &mut State, next: Roster, split: Option<Version>) {
        assert!(!self.committing, "one change of the roster at a time");
        assert!(state.is_member(), "only members change the roster");
        assert_eq!(
            next.generation,
            state.generation().next(),
            "R1: generations are consecutive"
        );
        if let Some(mut transaction) = roster_change(state, next) {
            if let Some((layout, version)) = state.layout().zip(split) {
                transaction = transaction.check(layout.split(), version);
            }
            self.committing = true;
            state.commit(transaction, Purpose::Roster(RosterOp::Change));
        } else {
            self.change_at = state.now.after(RETRY);
        }
    }
}

/// Whether a member can reach another member or a joiner, which sends heartbeats to all. Its own
/// heartbeats say so; if it sends none to this server, it is enough that it does not report the other
/// unreachable (R3).
fn can_reach(me: &Identity, by: &Identity, member: &Identity, peers: Peers<'_>) -> bool {
    if peers.neighbours.contains(me, by) {
        let last = peers.detector.last_heartbeat(by);
        last.is_some_and(|(_, heartbeat)| heartbeat.hears.contains(member))
    } else {
        let table = &peers.membership.gossip().reachability;
        !table.says_unreachable(by, member)
    }
}

/// R2: the leader is the oldest reachable member that is not known to have lost the store.
pub(crate) fn leader(state: &State, roster: &Roster, peers: Peers<'_>) -> Option<Identity> {
    leaders(state, roster, peers).next().cloned()
}

/// The leader, followed by its successors.
fn leaders<'a>(
    state: &'a State,
    roster: &'a Roster,
    peers: Peers<'a>,
) -> impl Iterator<Item = &'a Identity> {
    roster.listed.iter().filter(move |member| {
        **member == state.me
            || (peers.connectivity.is_reachable(member) && is_alive(state, peers, member))
    })
}

fn leads(state: &State, roster: &Roster, peers: Peers<'_>) -> bool {
    leader(state, roster, peers).as_ref() == Some(&state.me)
}

/// How many more members the roster can hold.
pub(crate) fn free_slots(state: &State, roster: &Roster) -> usize {
    let max = state.limits().members_max;
    max.saturating_sub(roster.listed.len())
}

/// Whether a joiner replaces an earlier incarnation of itself.
pub(crate) fn replaces(roster: &Roster, joiner: &Identity) -> bool {
    let mut listed = roster.listed.iter();
    listed.any(|member| member.address == joiner.address)
}

/// The members that wait to be removed.
fn exiting<'a>(
    roster: &'a Roster,
    membership: &'a Membership,
) -> impl Iterator<Item = &'a Identity> {
    let waits = |member: &&Identity| membership.status(member) == Some(Status::Exiting);
    roster.listed.iter().filter(waits)
}

/// The transaction that replaces the roster. It is also guarded by `singleton`, since after a repair
/// the version of `cluster` may be that of another cluster's record (F11).
///
/// If it removes the holder, its writer takes the singleton (R5). A holder that removes itself leaves
/// the singleton to the oldest remaining member, and its outstanding fenced writes are refused from
/// then on (S3, W2).
fn roster_change(state: &mut State, next: Roster) -> Option<Transaction> {
    let layout = state.layout()?;
    let cluster = state.records.cluster.clone()?;
    let singleton = state.records.singleton.clone()?;
    let successor = if next.lists(&singleton.value.holder) {
        None
    } else if next.lists(&state.me) {
        Some(state.me.clone())
    } else {
        next.listed.first().cloned()
    };
    planted!(LeftOutKeepsOffice => let successor = None);
    planted!(LeavesWithoutGrant if !next.lists(&state.me) => let successor = None);
    let mut record = cluster.value;
    record.roster = next;
    let mut transaction =
        state
            .outbox
            .transaction()
            .put(cluster_key(), encode(&record), cluster.version);
    if let Some(holder) = successor {
        let epoch = singleton.value.epoch.next();
        let holder_record = SingletonRecord {
            epoch,
            holder,
            rest: singleton.value.rest,
        };
        transaction = transaction
            .put(
                layout.singleton(),
                encode(&holder_record),
                singleton.version,
            )
            .put_any(layout.pulse(), state.store_heartbeat_record(epoch, 0));
    } else {
        planted!(LeavesOutUnguarded => return Some(transaction));
        transaction = transaction.check(layout.singleton(), singleton.version);
    }
    Some(transaction)
}

#[cfg(debug_assertions)]
impl RosterKeeper {
    pub(crate) fn check_invariants(&self, state: &State, in_flight: usize) {
        assert_eq!(in_flight, usize::from(self.committing));
        self.resolver.check_invariants(state, self.committing);
    }
}
