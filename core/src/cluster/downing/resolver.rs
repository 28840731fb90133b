//! The split-brain resolver: when this server's side of a partition downs the others (rules R4, R9).
//!
//! A side survives by *replacing* the roster with its own members. The store accepts only one
//! successor of a roster (R1), and a server that reads a roster without itself stops (R6). So nothing
//! here matters to safety: it only decides which side tries first. The side that the strategy prefers
//! goes ahead. Any other first *announces* itself in the record `split`, so that a higher side can act
//! before it.
//!
//! | [`Phase`] | on | next |
//! |---|---|---|
//! | `Connected` | a member is disconnected | `Unstable` |
//! | `Connected` | the writer of an announcement stays silent after it is read | `Contested` |
//! | `Unstable` | the side is unchanged for `stable-after` (20 s), and preferred | replace the roster |
//! | `Unstable` | the same, but not preferred | `Announcing` |
//! | `Unstable` | another server's announcement is read | `Contested` |
//! | `Contested` | the side is steady, and preferred | replace the roster |
//! | `Contested` | the side is steady, not preferred, and does not yield | `Announcing` |
//! | `Contested` | `split` names a lower side | `Announcing` at once, as an answer |
//! | `Announcing` | committed | `Announced` |
//! | `Announcing` | any other outcome | `Unstable`, or `Contested` if an announcement is known |
//! | `Announced` | the side is steady, and `downing-delay` (2 s) is over or it announced as preferred | replace the roster |
//! | `Announced` | `split` names a lower side | `Announced`: it answers, and its wait runs on |
//! | `Announced` | it yields to a higher side, or has lost rank | `Contested` |
//! | `Announced` | any change of the roster is not sent, or has an unknown outcome | `Contested` |
//! | any | the roster changes, and members are still disconnected | `Unstable`; the 20 s restart only if the side changed |
//! | any | all members are connected | `Connected` |
//!
//! "Replace the roster" is a write, not a phase: the phase changes with the roster that is read after
//! it. A replacement that is due goes before an answer. A side is *steady* when it is unchanged for
//! 1.5 s. `contest` ranks the sides, and says how long one yields, and waits after an outage of the store.
//!
//! `roster` sends the writes that [`Resolver::next`] plans, one at a time, and tries a failed one again
//! after 500 ms. A leaving server sends none. Nothing but an answer is sent within `unreachable-after`
//! (5 s) of a pause of this process, or of getting a new neighbour.
//!
//! For example, A is the oldest of A, B and C, and is partitioned from them at 0 s:
//!
//! | time | B and C, preferred | A |
//! |---|---|---|
//! | 5 s | `Unstable` | `Unstable` |
//! | 25 s | replace the roster: `Connected` | `Announcing`; reads that roster, and stops |
//! | 27 s | | had B and C crashed instead: replaces the roster |
//!
//! # Rules
//!
//! **R4** A server's *side* is the members connected to it, so sides may overlap. When the side has
//! been unchanged for `stable-after`, the server's own strategy says whether it is preferred,
//! counting only members of the roster:
//!
//! | strategy | preferred |
//! | --- | --- |
//! | keep-oldest | the side of the oldest member; but if that member is alone against two or more and `down-if-alone` is on, the side of all others |
//! | keep-majority | more than half of the members, or exactly half with the lowest address |
//! | static-quorum | at least `quorum-size` members |
//!
//! No side may be preferred, or several, and every side tries in the end.
//!
//! - A preferred side replaces the roster with its members, as computed in the step that sends the
//!   write.
//! - Any other side first announces itself, waits for `downing-delay` after that commit, computes
//!   its members again, and then replaces the roster. The announcement is void if the side was
//!   connected to all members at any time since it was *sent*.
//! - A server that has announced itself, or reads another's announcement for its generation, skips
//!   `stable-after`. If it is not preferred, it still announces itself and waits. Its side must be
//!   steady: unchanged for 3/4 of `downing-delay` and for one and a half heartbeat intervals,
//!   because the members of one change come or go one by one.
//! - A member counts as connected until its heartbeat is overdue, also after a pause (S5) or a brief
//!   heal. So an announcement that leaves its reader out holds until its writer is heard again.
//!   Only neighbours must send heartbeats, so it also expires twice `unreachable-after` after the reader's
//!   last pause or change of side before the read. Until then, each pause starts that time again.
//! - A reader does not know how old an announcement is. One that is read late, after a store outage, also
//!   counts for a later partition. And a reader that is connected to all members does not answer.

use super::contest::{Contest, Rank, Side};
use crate::cluster::reachability::connectivity::Peers;
use crate::cluster::reachability::detector::{Detector, UNNOTICED};
use crate::cluster::state::State;
use crate::identity::Identity;
use crate::planted::planted;
use crate::records::cluster::{Generation, Roster};
use crate::store::transaction::Version;
use crate::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub(crate) struct Resolver {
    phase: Phase,
    /// The generation that the phase belongs to.
    generation: Generation,
    side: Side,
    /// When the disconnected members last changed.
    side_changed: Time,
    /// The version of `split` that was last read.
    split_version: Option<Version>,
    /// No member is downed before this time, since reachability is not known yet.
    reachability_known: Time,
    /// The end of this process's last pause, plus its short stalls since.
    resumed: Time,
    /// The last announcement, if it leaves this server out.
    left_out: Option<LeftOut>,
    /// When our connection to the store was last replaced, which others may need longer for.
    reconnected: Time,
}

#[derive(Clone, Copy, Debug)]
struct LeftOut {
    read_at: Time,
    /// A writer that still counts as connected at this time has come back.
    expires: Time,
}

impl LeftOut {
    /// One timeout for the heartbeats of a neighbour to become overdue, and one for that to end all paths.
    fn expiry(now: Time, unreachable_after: Duration) -> Time {
        now.after(unreachable_after.saturating_mul(2))
    }
}

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    #[default]
    Connected,
    /// Members are disconnected, and no side has announced itself.
    Unstable,
    /// A side has announced itself, so nobody waits for `stable-after`. No announcement of ours holds.
    Contested(Contest),
    /// Our announcement of a side of this `rank` is in flight.
    Announcing {
        rank: Rank,
        contest: Option<Contest>,
    },
    /// Our announcement was committed `at` that time. `rank` is the one that we last sent.
    Announced {
        rank: Rank,
        contest: Contest,
        at: Time,
    },
}

/// What a side writes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Announce,
    Replace,
}

impl Resolver {
    /// This process was paused, so it neither sent nor received heartbeats. That time says nothing
    /// about the others (S5).
    pub(crate) fn restart_timers(
        &mut self,
        now: Time,
        late: Duration,
        unreachable_after: Duration,
    ) {
        self.side_changed = self.side_changed.after(late).min(now);
        // These move as the detector's timeouts do.
        self.resumed = match late >= UNNOTICED {
            true => now,
            false => self.resumed.after(late).min(now),
        };
        if let Some(left_out) = &mut self.left_out {
            left_out.expires = left_out.expires.after(late);
            if late >= UNNOTICED && now < left_out.expires {
                left_out.expires = LeftOut::expiry(now, unreachable_after);
            }
        }
        planted!(WakesDeciding => return);
        if late >= UNNOTICED {
            self.await_heartbeats(now, unreachable_after);
        }
    }

    /// Downs no member until first heartbeats have had time to arrive: after a pause of this process,
    /// or when it gets a new neighbour.
    pub(crate) fn await_heartbeats(&mut self, now: Time, unreachable_after: Duration) {
        self.reachability_known = now.after(unreachable_after);
    }

    pub(crate) const fn on_store_reconnected(&mut self, now: Time) {
        self.reconnected = now;
    }

    /// Looks for a new announcement after a read of the cluster's records. [`Self::step`] follows, and
    /// ends the contest at once if all members are connected.
    pub(crate) fn on_read(&mut self, state: &State) {
        let (Some(split), Some(roster)) = (&state.records.split, state.roster()) else {
            return;
        };
        let before = self.split_version.replace(split.version);
        planted!(SplitNeverHurries => return);
        let is_new = before.is_some_and(|before| before != split.version);
        if !is_new || split.value.generation != roster.generation || !state.is_member() {
            return;
        }
        self.follow_generation(state);
        let writer = split.value.writer.as_ref();
        if writer.is_some_and(|writer| *writer != state.me) {
            let theirs = &split.value.connected;
            let unchanged_since = self.side_changed.max(self.resumed);
            self.left_out = (!theirs.contains(&state.me)).then(|| LeftOut {
                read_at: state.now,
                expires: LeftOut::expiry(unchanged_since, state.times().unreachable_after()),
            });
            self.on_announcement(state, roster, theirs);
        } else if let Some(mut contest) = self.contest() {
            contest.rival = None;
            self.set_contest(contest);
        }
    }

    fn on_announcement(&mut self, state: &State, roster: &Roster, theirs: &BTreeSet<Identity>) {
        let mut contest = self.contest().unwrap_or_else(|| Contest::new(state));
        contest.on_announcement(state, roster, &self.side, theirs);
        self.set_contest(contest);
    }

    /// Resumes the contest that ended because its rival still counted as connected.
    fn recall_announcement(&mut self, state: &State, roster: &Roster, detector: &Detector) {
        planted!(WakesForgettingAnnouncement => return);
        let left_out = self
            .left_out
            .filter(|left_out| state.now < left_out.expires);
        planted!(AnnouncementNeverExpires => let left_out = self.left_out);
        let (Some(left_out), Some(split)) = (left_out, &state.records.split) else {
            return;
        };
        let is_silent = |writer: &Identity| {
            let heard = detector.last_heard(writer);
            self.side.disconnected.contains(writer)
                && heard.is_some_and(|at| at <= left_out.read_at)
        };
        let split = &split.value;
        if split.generation == roster.generation && split.writer.as_ref().is_some_and(is_silent) {
            self.on_announcement(state, roster, &split.connected);
        }
    }

    /// Heartbeats, roster or membership have changed. [`Self::step`] follows.
    pub(super) fn set_side(&mut self, state: &State, roster: &Roster, peers: Peers<'_>) {
        let side = peers.connectivity.connected();
        // Most heartbeats and gossip change no side.
        if (roster.generation, side) == (self.side.generation, &self.side.connected) {
            return;
        }
        self.side.generation = roster.generation;
        let others = roster.listed.iter().filter(|other| !side.contains(*other));
        let disconnected: BTreeSet<_> = others.cloned().collect();
        let has_changed = disconnected != self.side.disconnected;
        planted!(QuietNotRestarted => let has_changed = self.side.disconnected.is_empty());
        self.side.connected.clone_from(side);
        self.side.disconnected = disconnected;
        self.side.rank = Rank::of(state, roster, side);
        if has_changed {
            self.side_changed = state.now;
            if let Some(mut contest) = self.contest() {
                contest.others_max = None;
                self.set_contest(contest);
            } else {
                self.recall_announcement(state, roster, peers.detector);
            }
        }
    }

    /// Makes the transitions that need no write.
    pub(super) fn step(&mut self, state: &State) {
        self.follow_generation(state);
        planted!(AnnouncementNotVoided if self.side.disconnected.is_empty() && self.has_announced()
            => return);
        self.phase = match self.phase {
            _ if self.side.disconnected.is_empty() => Phase::Connected,
            Phase::Connected => Phase::Unstable,
            // A side that has lost rank must announce again: others may have yielded to its old one.
            Phase::Announced { rank, contest, .. }
                if state.now < contest.yields_until(state, &self.side) || self.side.rank < rank =>
            {
                Phase::Contested(contest)
            }
            Phase::Unstable
            | Phase::Contested(_)
            | Phase::Announcing { .. }
            | Phase::Announced { .. } => self.phase,
        };
    }

    /// The side's next write and its time; `None` without a partition, or while it awaits the store.
    pub(super) fn next(&self, state: &State) -> Option<(Time, Action)> {
        planted!(AnnouncementNotVoided if self.side.disconnected.is_empty() => return None);
        let times = state.times();
        let stable = self.side_changed.after(times.stable_after);
        // The members of one change come or go one by one, up to a heartbeat interval apart.
        let steady = (times.downing_delay() * 3 / 4).max(times.member_heartbeat_interval() * 3 / 2);
        let steady = self.side_changed.after(steady).min(stable);
        let is_preferred = self.side.rank.is_preferred;
        let (due, action) = match self.phase {
            Phase::Connected | Phase::Announcing { .. } => return None,
            Phase::Unstable if is_preferred => (stable, Action::Replace),
            Phase::Unstable => (stable, Action::Announce),
            Phase::Contested(_) if is_preferred => (steady, Action::Replace),
            Phase::Contested(contest) => {
                let yielded = contest.yields_until(state, &self.side);
                (steady.max(yielded), Action::Announce)
            }
            Phase::Announced { rank, .. } if rank.is_preferred => (steady, Action::Replace),
            Phase::Announced { contest, at, .. } => {
                let outage = contest.outage_wait_ends(state, &self.side, self.reconnected)?;
                let waited = at.after(times.downing_delay()).max(outage);
                (steady.max(waited), Action::Replace)
            }
        };
        Some((due.max(self.reachability_known), action))
    }

    /// Whether `split` names a lower side, which will act unless it is answered (R9).
    pub(super) fn must_answer(&self) -> bool {
        planted!(StalledSideSilent => return false);
        let rival = self.contest().and_then(|contest| contest.rival);
        rival.is_some_and(|rival| rival.rank < self.side.rank)
    }

    /// An announcement is sent. An answer does not restart the wait of an earlier one, since older
    /// releases do not yield.
    pub(super) const fn on_announcement_sent(&mut self) {
        let rank = self.side.rank;
        self.phase = match self.phase {
            Phase::Announced { contest, at, .. } => Phase::Announced { rank, contest, at },
            Phase::Connected | Phase::Unstable | Phase::Contested(_) | Phase::Announcing { .. } => {
                let contest = self.contest();
                Phase::Announcing { rank, contest }
            }
        };
    }

    pub(super) fn on_announcement_committed(&mut self, state: &State) {
        let (rank, at) = match self.phase {
            Phase::Announcing { rank, .. } => (rank, state.now),
            Phase::Announced { rank, at, .. } => (rank, at),
            // It became void while it was in flight.
            Phase::Connected | Phase::Unstable | Phase::Contested(_) => return,
        };
        let mut contest = self.contest().unwrap_or_else(|| Contest::new(state));
        contest.rival = None;
        self.phase = Phase::Announced { rank, contest, at };
        // A later record that was read before this outcome arrived counts again at the next read.
        self.split_version = state.records.split.as_ref().map(|split| split.version);
    }

    pub(super) fn on_announcement_failed(&mut self) {
        if let Phase::Announcing { contest, .. } = self.phase {
            self.phase = contest.map_or(Phase::Unstable, Phase::Contested);
        }
    }

    /// A change of the roster was not sent, or its outcome is unknown.
    pub(super) const fn on_replacement_failed(&mut self) {
        if let Phase::Announced { contest, .. } = self.phase {
            self.phase = Phase::Contested(contest);
        }
    }

    /// The members that this server is connected with.
    pub(super) const fn side(&self) -> &BTreeSet<Identity> {
        &self.side.connected
    }

    /// Whether the side would still yield to a higher one (R9).
    pub(super) fn may_yield(&self, state: &State) -> bool {
        let contest = self.contest();
        contest.is_some_and(|contest| contest.may_yield(state, &self.side))
    }

    pub(super) const fn has_announced(&self) -> bool {
        matches!(
            self.phase,
            Phase::Announcing { .. } | Phase::Announced { .. }
        )
    }

    /// A new roster ends the contest, and voids our announcement.
    fn follow_generation(&mut self, state: &State) {
        if self.generation != state.generation() {
            self.generation = state.generation();
            self.phase = Phase::Unstable;
        }
    }

    const fn contest(&self) -> Option<Contest> {
        match self.phase {
            Phase::Connected | Phase::Unstable => None,
            Phase::Contested(contest) | Phase::Announced { contest, .. } => Some(contest),
            Phase::Announcing { contest, .. } => contest,
        }
    }

    const fn set_contest(&mut self, new: Contest) {
        match &mut self.phase {
            Phase::Connected | Phase::Unstable => self.phase = Phase::Contested(new),
            Phase::Contested(contest) | Phase::Announced { contest, .. } => *contest = new,
            Phase::Announcing { contest, .. } => *contest = Some(new),
        }
    }

    #[cfg(debug_assertions)]
    pub(super) fn check_invariants(&self, state: &State, is_committing: bool) {
        planted!(AnnouncementNotVoided => return);
        let is_partitioned = !matches!(self.phase, Phase::Connected);
        assert_eq!(is_partitioned, !self.side.disconnected.is_empty(), "R4");
        if is_partitioned && !is_committing && state.store.is_reachable() {
            assert!(self.next(state).is_some(), "R4: a partition has a timer");
        }
    }
}
