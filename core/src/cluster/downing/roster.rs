//! Changes of the roster: admitting joiners, removing exiting members, and resolving a split brain
//! (rules F2, R).
//!
//! | state | on | then |
//! |---|---|---|
//! | all members connected | a member disconnects | unstable, since now |
//! | unstable | the set of disconnected members changes | unstable, since now |
//! | unstable | all members connected | stable; an announcement is void |
//! | unstable for `stable-after`, preferred | | replace the roster |
//! | unstable for `stable-after`, not preferred | | announce, wait `downing-delay`, replace |

use super::is_preferred;
use super::joiners::Joiners;
use crate::cluster::membership::Membership;
use crate::cluster::reachability::connectivity::Peers;
use crate::cluster::reachability::detector::UNNOTICED;
use crate::cluster::singleton::candidates::is_alive;
use crate::cluster::state::{Purpose, RosterOp, State};
use crate::gossip::Status;
use crate::identity::Identity;
use crate::planted::planted;
use crate::records::cluster::{Generation, Roster};
use crate::records::layout::cluster_key;
use crate::records::singleton::{SingletonRecord, SplitRecord};
use crate::store::encode;
use crate::store::transaction::{CommitOutcome, Transaction, Version};
use crate::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

const RETRY: Duration = Duration::from_millis(500);
/// How long a joiner waits for each older server that may be able to admit it.
const ADMISSION_DELAY: Duration = Duration::from_secs(1);

/// This partition's announcement that it will down the others (R4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Announcement {
    generation: Generation,
    committed: Option<Time>,
}

/// Decides which member changes the roster, and when.
#[derive(Clone, Debug, Default)]
pub(crate) struct RosterKeeper {
    pub(crate) joiners: Joiners,
    /// The members that this server is connected with, and those that it is not.
    connected: BTreeSet<Identity>,
    unconnected: BTreeSet<Identity>,
    /// Whether a member waits to be removed from the roster.
    exiting: bool,
    since: Option<Time>,
    /// When a member last reconnected.
    returned: Option<Time>,
    announcement: Option<Announcement>,
    split_read: Option<Version>,
    /// A `split` record of this generation was read. `stable-after` is skipped until all members are
    /// connected again or the roster changes (R4).
    hurried: Option<Generation>,
    /// Until when reachability is not yet known: after this process was paused (S5), or began to
    /// exchange heartbeats with other members.
    settled_at: Time,
    committing: bool,
    retry_at: Option<Time>,
}

impl RosterKeeper {
    /// Whether a server waits to be admitted, removed or forgotten, which may become possible at any
    /// time.
    pub(crate) fn has_waiting(&self) -> bool {
        self.exiting || self.joiners.are_known()
    }

    /// This process was paused, so it neither sent nor received heartbeats. That silence says nothing
    /// about the others: no member is downed for one detection time (S5).
    pub(crate) fn restart_timers(&mut self, now: Time, late: Duration, detection: Duration) {
        self.since = self.since.map(|since| since.after(late).min(now));
        planted!(WakesDeciding => return);
        if late >= UNNOTICED {
            self.settle(now, detection);
        }
    }

    /// Reachability is known after one detection time; no member is downed before that.
    pub(crate) fn settle(&mut self, now: Time, detection: Duration) {
        self.settled_at = now.after(detection);
    }

    /// The store's `split` record was read (R4).
    pub(crate) fn split_was_read(&mut self, state: &State) {
        let Some(split) = &state.records.split else {
            return;
        };
        let changed = self.split_read.is_some_and(|read| read != split.version);
        self.split_read = Some(split.version);
        let by_other = split
            .value
            .writer
            .as_ref()
            .is_some_and(|writer| *writer != state.me);
        let ours = split.value.generation == state.generation();
        planted!(SplitNeverHurries => return);
        if changed && by_other && ours {
            self.hurried = Some(split.value.generation);
        }
    }

    pub(crate) fn committed(&mut self, state: &State, op: RosterOp, outcome: &CommitOutcome) {
        self.committing = false;
        let done = matches!(outcome, CommitOutcome::Committed { .. });
        if done && op == RosterOp::Announce {
            if let Some(announcement) = &mut self.announcement {
                announcement.committed = Some(state.now);
            }
        } else if !done {
            self.announcement = None;
            self.retry_at = Some(state.now.after(RETRY));
        }
    }

    /// Advances the state. `changes` is true if heartbeats, roster or membership changed since the
    /// last step.
    pub(crate) fn step(&mut self, state: &mut State, peers: Peers<'_>, changes: bool) {
        let Some(roster) = state.roster() else {
            return;
        };
        if !state.is_member() {
            return;
        }
        self.watch_stability(state, roster, peers, changes);
        if changes {
            self.exiting = exiting(roster, peers.membership).next().is_some();
        }
        if self.committing || self.retry_at.is_some_and(|at| state.now < at) {
            return;
        }
        let next = self
            .admission(state, roster, peers)
            .or_else(|| self.removal(state, roster, peers));
        if let Some(next) = next {
            self.change(state, next);
        } else {
            self.decide(state);
        }
    }

    pub(crate) fn deadline(&self, state: &State) -> Option<Time> {
        if self.committing || state.leaving {
            return None;
        }
        let since = self.since?;
        let due = match self.announcement {
            Some(Announcement {
                committed: Some(at),
                ..
            }) => at.after(state.times().witness_delay),
            Some(_) => return None,
            // When one member reconnects, others probably follow: they get most of the announced time.
            None if self.hurried == Some(state.generation()) => {
                let pause = state.times().witness_delay * 3 / 4;
                self.returned.map_or(since, |at| at.after(pause))
            }
            None => since.after(state.times().stable_after),
        };
        let due = due.max(self.settled_at);
        Some(self.retry_at.map_or(due, |at| due.max(at)))
    }

    fn watch_stability(&mut self, state: &State, roster: &Roster, peers: Peers<'_>, changes: bool) {
        let mut moved = false;
        if changes {
            self.connected.clone_from(peers.connectivity.connected());
            let others = roster.listed.iter();
            let others = others.filter(|one| !self.connected.contains(*one));
            let unconnected: BTreeSet<_> = others.cloned().collect();
            moved = unconnected != self.unconnected;
            let back = |one: &Identity| !unconnected.contains(one) && roster.lists(one);
            if moved && self.unconnected.iter().any(back) {
                self.returned = Some(state.now);
            }
            self.unconnected = unconnected;
        }
        planted!(QuietNotRestarted => let moved = false);
        if self.unconnected.is_empty() {
            // An announcement is void if all members were connected at some time after it was sent
            // (R4).
            let announcement = None;
            planted!(AnnouncementNotVoided => let announcement = self.announcement);
            self.announcement = announcement;
            self.since = None;
            self.hurried = None;
        } else if moved || self.since.is_none() {
            self.since = Some(state.now);
        }
        if self
            .announcement
            .is_some_and(|one| one.generation != roster.generation)
        {
            self.announcement = None;
        }
    }

    /// F2: the leader admits a joiner of this generation that is connected with every member that the
    /// leader is connected with. The leader may have lost the store unnoticed, so other members admit
    /// it in turn, if it is also connected with every member that an older one can reach.
    fn admission(&self, state: &State, roster: &Roster, peers: Peers<'_>) -> Option<Roster> {
        if !self.joiners.are_waiting() || state.leaving {
            return None;
        }
        let older = leaders(state, roster, peers);
        let older: Vec<_> = older.take_while(|one| **one != state.me).collect();
        planted!(LeaderAloneLists if !older.is_empty() => return None);
        let turn = ADMISSION_DELAY.saturating_mul(u32::try_from(older.len()).unwrap_or(u32::MAX));
        let (now, detection, me) = (state.now, state.times().detection, &state.me);
        let detector = peers.detector;
        let known = |joiner: &Identity| {
            let theirs = detector.heard(joiner).map(|(_, beat)| beat);
            let is_connected = detector.connected(now, detection, me, joiner);
            planted!(ListsUnconnected => return is_connected);
            is_connected
                && theirs.is_some_and(|theirs| {
                    let counts = |one: &&Identity| self.counts(me, one, &older, peers);
                    roster.listed.iter().filter(counts).all(|one| {
                        let replaced = one.address == joiner.address;
                        let hears = theirs.hears.contains(one);
                        replaced || (hears && can_reach(me, one, joiner, peers))
                    })
                })
        };
        let mut room = free_slots(state, roster);
        let mut fits = |joiner: &Identity| {
            let place = usize::from(!replaces(roster, joiner));
            let left = room.checked_sub(place);
            room = left.unwrap_or(room);
            left.is_some()
        };
        let joiners: Vec<_> = self
            .joiners
            .iter()
            .filter(|(id, one)| {
                let current = one.generation == roster.generation;
                planted!(ListsAnyGeneration => let current = true);
                current && now >= one.asked.after(turn) && !roster.lists(id) && known(id)
            })
            .map(|(id, _)| id.clone())
            .filter(|id| fits(id))
            .collect();
        (!joiners.is_empty()).then(|| roster.joined_by(&joiners))
    }

    /// Whether a joiner must be connected with this member: this server is, or an older one can reach
    /// it.
    fn counts(&self, me: &Identity, one: &Identity, older: &[&Identity], peers: Peers<'_>) -> bool {
        let heard = |by: &&Identity| *by == one || can_reach(me, by, one, peers);
        one != me && (self.connected.contains(one) || older.iter().any(heard))
    }

    /// Resolves a network partition (R4).
    fn decide(&mut self, state: &mut State) {
        if state.leaving || self.deadline(state).is_none_or(|due| state.now < due) {
            return;
        }
        let Some(roster) = state.roster() else {
            return;
        };
        let preferred = is_preferred(&state.config, roster, &self.connected);
        planted!(SplitUnannounced => let preferred = true);
        if preferred || self.announcement.is_some() {
            // `connected` is current: it is recomputed on every change.
            let next = roster.keeping(&self.connected);
            planted!(SplitNotRecomputed if self.announcement.is_some() => let next = match &state.records.split {
                Some(split) => roster.keeping(&split.value.connected),
                None => next,
            });
            self.change(state, next);
        } else {
            let generation = roster.generation;
            self.announce(state, generation);
        }
    }

    fn announce(&mut self, state: &mut State, generation: Generation) {
        debug_assert!(
            self.announcement.is_none(),
            "R4: an announcement is acted on"
        );
        let (Some(layout), Some(split), Some(cluster)) = (
            state.layout(),
            state.records.split.clone(),
            state.cluster_version(),
        ) else {
            // An unreadable record has been reported, and may be repaired.
            self.retry_at = Some(state.now.after(RETRY));
            return;
        };
        let record = SplitRecord {
            generation,
            writer: Some(state.me.clone()),
            connected: self.connected.clone(),
            rest: split.value.rest,
        };
        let transaction = state
            .outbox
            .transaction()
            .check(cluster_key(), cluster)
            .put(layout.split(), encode(&record), split.version);
        self.announcement = Some(Announcement {
            generation,
            committed: None,
        });
        self.committing = true;
        state.commit(transaction, Purpose::Roster(RosterOp::Announce));
    }

    /// R1: no change waits for convergence; the leader removes an Exiting member at once. A leaving
    /// server removes itself if the leader does not do so in time.
    fn removal(&self, state: &State, roster: &Roster, peers: Peers<'_>) -> Option<Roster> {
        if !self.exiting {
            return None;
        }
        let leaves: BTreeSet<_> = exiting(roster, peers.membership).cloned().collect();
        let mine = leaves.contains(&state.me);
        if !(leads(state, roster, peers) || mine) {
            return None;
        }
        let gone = if mine {
            BTreeSet::from([state.me.clone()])
        } else {
            leaves
        };
        let stay = roster.listed.iter().filter(|one| !gone.contains(*one));
        Some(roster.keeping(&stay.cloned().collect()))
    }

    fn change(&mut self, state: &mut State, next: Roster) {
        assert!(!self.committing, "one change of the roster at a time");
        assert!(state.is_member(), "only members change the roster");
        assert_eq!(
            next.generation,
            state.generation().next(),
            "R1: generations are consecutive"
        );
        if let Some(transaction) = roster_change(state, next) {
            self.committing = true;
            state.commit(transaction, Purpose::Roster(RosterOp::Change));
        } else {
            self.retry_at = Some(state.now.after(RETRY));
        }
    }
}

/// Whether a member can reach another member or a joiner, which sends heartbeats to all. Its own
/// heartbeats say so; if it sends none to this server, it is enough that it does not report the other
/// unreachable (R3).
fn can_reach(me: &Identity, by: &Identity, one: &Identity, peers: Peers<'_>) -> bool {
    if peers.neighbours.contains(me, by) {
        let heard = peers.detector.heard(by);
        heard.is_some_and(|(_, beat)| beat.hears.contains(one))
    } else {
        !peers.membership.observers_of(one).contains(by)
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
    roster.listed.iter().filter(move |one| {
        **one == state.me || (peers.connectivity.is_reachable(one) && is_alive(state, peers, one))
    })
}

fn leads(state: &State, roster: &Roster, peers: Peers<'_>) -> bool {
    leader(state, roster, peers).as_ref() == Some(&state.me)
}

/// How many more members the roster can hold.
pub(crate) fn free_slots(state: &State, roster: &Roster) -> usize {
    let most = state.limits().members_max;
    most.saturating_sub(roster.listed.len())
}

/// Whether a joiner replaces an earlier incarnation of itself.
pub(crate) fn replaces(roster: &Roster, joiner: &Identity) -> bool {
    let mut listed = roster.listed.iter();
    listed.any(|one| one.address == joiner.address)
}

/// The members that wait to be removed.
fn exiting<'a>(
    roster: &'a Roster,
    membership: &'a Membership,
) -> impl Iterator<Item = &'a Identity> {
    let waits = |one: &&Identity| membership.status(one) == Some(Status::Exiting);
    roster.listed.iter().filter(waits)
}

/// The transaction that replaces the roster. If it removes a member, it is also guarded by `singleton`;
/// if it removes the holder, its writer takes the singleton (R5). A holder that removes itself leaves
/// the singleton to the oldest remaining member, and its outstanding fenced writes are refused from
/// then on (S3, W2).
fn roster_change(state: &mut State, next: Roster) -> Option<Transaction> {
    let layout = state.layout()?;
    let cluster = state.records.cluster.clone()?;
    let singleton = state.records.singleton.clone()?;
    let leaves_out = cluster
        .value
        .roster
        .listed
        .iter()
        .any(|one| !next.lists(one));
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
            .put_any(layout.pulse(), state.raised_pulse(epoch, 0));
    } else if leaves_out {
        planted!(LeavesOutUnguarded => return Some(transaction));
        transaction = transaction.check(layout.singleton(), singleton.version);
    }
    Some(transaction)
}

#[cfg(debug_assertions)]
impl RosterKeeper {
    pub(crate) fn check_invariants(&self, state: &State, in_flight: usize) {
        assert_eq!(in_flight, usize::from(self.committing));
        assert_eq!(self.since.is_some(), !self.unconnected.is_empty(), "R4");
        if self.announcement.is_some_and(|own| own.committed.is_none()) {
            assert!(self.committing, "R4: a failed announcement is void");
        }
        if self.since.is_some() && !self.committing && !state.leaving {
            assert!(
                self.deadline(state).is_some(),
                "R4: a partition has a timer"
            );
        }
        planted!(AnnouncementNotVoided => return);
        assert!(
            self.since.is_some() || self.announcement.is_none(),
            "R4: a healed partition voids its announcement"
        );
    }
}
