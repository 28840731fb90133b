//! The split-brain resolver: when this server's side of a partition downs the others (rules R4, R9).
//!
//! | state | on | then |
//! |---|---|---|
//! | all members connected | a member disconnects | unstable, since now |
//! | unstable | the set of disconnected members changes | unstable, since now |
//! | unstable | all members connected | stable; an announcement is void |
//! | unstable | another server's announcement | due as soon as the side is steady |
//! | due, preferred | | replace the roster |
//! | due, not preferred | | announce, wait `downing-delay`, replace |
//! | not preferred | a higher side's announcement | wait for an extension, announce again |
//! | waiting for any reason | a lower side's announcement | answer with an announcement |
//!
//! None of this matters to safety: the store accepts only one successor of a roster (R1).

use super::{is_preferred, members_among};
use crate::cluster::reachability::detector::UNNOTICED;
use crate::cluster::state::State;
use crate::identity::Identity;
use crate::planted::planted;
use crate::records::cluster::{Generation, Roster};
use crate::store::transaction::Version;
use crate::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// An outage that ends within so many extensions of a contest's start is followed by one more.
const OUTAGE_WAITS_MAX: u32 = 2;
/// For how many extensions a side yields: longer than a higher one can wait because of outages.
const YIELDS_MAX: u32 = OUTAGE_WAITS_MAX + 2;

/// What a side writes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Announce,
    Replace,
}

/// The order in which sides should survive, lowest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_preferred: bool,
    members: usize,
}

impl Rank {
    fn of(state: &State, roster: &Roster, side: &BTreeSet<Identity>) -> Self {
        let is_preferred = is_preferred(&state.config, roster, side);
        planted!(SplitUnannounced => let is_preferred = true);
        let members = members_among(roster, side);
        planted!(AnnouncementOutranksNobody => let members = 0);
        Self {
            is_preferred,
            members,
        }
    }
}

/// This server's announcement that its side will down the others.
#[derive(Clone, Copy, Debug)]
struct Announcement {
    generation: Generation,
    rank: Rank,
    committed: Option<Time>,
}

/// Lasts from the first announcement of a generation until all members are connected again, or the
/// roster changes. Meanwhile nobody waits for `stable-after`.
#[derive(Clone, Copy, Debug)]
struct Contest {
    generation: Generation,
    /// The store's uptime at its start.
    began: Duration,
    /// The side in the current `split` record and when that was read, unless we wrote it.
    rival: Option<(Rank, Time)>,
    /// The highest rank that another side can have, by the last announcement of one.
    others_max: Option<Rank>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Resolver {
    /// The members that this server is connected with, and those that it is not.
    side: BTreeSet<Identity>,
    unconnected: BTreeSet<Identity>,
    rank: Rank,
    /// When `unconnected` last changed; `None` while it is empty.
    since: Option<Time>,
    announcement: Option<Announcement>,
    contest: Option<Contest>,
    split_read: Option<Version>,
    /// Until when reachability is not yet known: after this process was paused (S5), or began to
    /// exchange heartbeats with other members.
    settled_at: Time,
    /// When our connection to the store was last replaced, which others may need longer for.
    reconnected: Time,
}

impl Resolver {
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

    pub(crate) const fn store_reconnected(&mut self, now: Time) {
        self.reconnected = now;
    }

    pub(crate) fn split_was_read(&mut self, state: &State) {
        let (Some(split), Some(roster)) = (&state.records.split, state.roster()) else {
            return;
        };
        let before = self.split_read.replace(split.version);
        planted!(SplitNeverHurries => return);
        let is_new = before.is_some_and(|before| before != split.version);
        if !is_new || split.value.generation != roster.generation {
            return;
        }
        let writer = split.value.writer.as_ref();
        if writer.is_some_and(|writer| *writer != state.me) {
            let theirs = &split.value.connected;
            let rank = Rank::of(state, roster, theirs);
            let rest = Rank::of(state, roster, &(&self.unconnected - theirs));
            let contest = self.enter_contest(state);
            contest.rival = Some((rank, state.now));
            if !theirs.contains(&state.me) {
                contest.others_max = Some(rank.max(rest));
            }
        } else if let Some(contest) = &mut self.contest {
            contest.rival = None;
        }
    }

    /// Heartbeats, roster or membership have changed.
    pub(super) fn set_side(&mut self, state: &State, roster: &Roster, side: &BTreeSet<Identity>) {
        self.side.clone_from(side);
        self.rank = Rank::of(state, roster, side);
        let others = roster.listed.iter().filter(|other| !side.contains(*other));
        let unconnected: BTreeSet<_> = others.cloned().collect();
        let moved = unconnected != self.unconnected;
        planted!(QuietNotRestarted => let moved = self.since.is_none());
        self.unconnected = unconnected;
        if self.unconnected.is_empty() {
            self.since = None;
        } else if moved {
            self.since = Some(state.now);
            if let Some(contest) = &mut self.contest {
                contest.others_max = None;
            }
        }
    }

    /// Ends the contest and voids the announcement, if they no longer hold.
    pub(super) fn drop_outdated(&mut self, state: &State) {
        let generation = state.generation();
        let is_whole = self.since.is_none();
        self.contest
            .take_if(|contest| is_whole || contest.generation != generation);
        planted!(AnnouncementNotVoided => let is_whole = false);
        let yields = state.now < self.yields_until(state);
        let rank = self.rank;
        self.announcement.take_if(|own| {
            // Others may have yielded to the side that it names.
            let has_shrunk = rank < own.rank;
            let is_withdrawn = own.committed.is_some() && (yields || has_shrunk);
            is_whole || own.generation != generation || is_withdrawn
        });
    }

    /// An announcement is sent. An answer does not restart the wait of an earlier one, since older
    /// releases do not yield.
    pub(super) fn announcing(&mut self, generation: Generation) {
        self.announcement = Some(Announcement {
            generation,
            rank: self.rank,
            committed: self.announcement.and_then(|own| own.committed),
        });
    }

    pub(super) fn announced(&mut self, state: &State) {
        if let Some(own) = &mut self.announcement {
            own.committed.get_or_insert(state.now);
            self.enter_contest(state).rival = None;
            // A later record that was read before this outcome arrived counts again at the next read.
            self.split_read = state.records.split.as_ref().map(|split| split.version);
        }
    }

    /// An announcement was refused, or the outcome of either write is unknown.
    pub(super) fn failed(&mut self, action: Action) {
        self.announcement
            .take_if(|own| action == Action::Replace || own.committed.is_none());
    }

    pub(super) const fn side(&self) -> &BTreeSet<Identity> {
        &self.side
    }

    pub(super) const fn has_announced(&self) -> bool {
        self.announcement.is_some()
    }

    /// Whether the side would still yield to a higher one (R9).
    pub(super) fn may_yield(&self, state: &State) -> bool {
        let uptime = state.store.uptime(state.now);
        self.yield_budget(state).is_some_and(|spent| uptime < spent)
    }

    /// Whether a lower side has the last word in `split`, and will act unless it is answered (R9).
    pub(super) fn must_answer(&self) -> bool {
        planted!(StalledSideSilent => return false);
        self.since.is_some() && self.rival().is_some_and(|(rank, _)| rank < self.rank)
    }

    /// The side's next write and its time; `None` without a partition, or while it awaits the store.
    pub(super) fn next(&self, state: &State) -> Option<(Time, Action)> {
        let times = state.times();
        let steady_for = if self.contest.is_some() || self.has_announced() {
            // The members of one change come or go one by one, up to a heartbeat interval apart.
            (times.downing_delay() * 3 / 4).max(times.member_heartbeat_interval() * 3 / 2)
        } else {
            times.stable_after
        };
        let steady = self.since?.after(steady_for.min(times.stable_after));
        let (due, action) = match self.announcement {
            Some(own) if !own.rank.is_preferred => {
                let waited = own.committed?.after(times.downing_delay());
                (waited.max(self.outage_wait_ends(state)?), Action::Replace)
            }
            _ if self.rank.is_preferred => (steady, Action::Replace),
            _ => (self.yields_until(state), Action::Announce),
        };
        Some((due.max(steady).max(self.settled_at), action))
    }

    fn enter_contest(&mut self, state: &State) -> &mut Contest {
        let generation = state.generation();
        self.contest.take_if(|old| old.generation != generation);
        self.contest.get_or_insert(Contest {
            generation,
            began: state.store.uptime(state.now),
            rival: None,
            others_max: None,
        })
    }

    fn rival(&self) -> Option<(Rank, Time)> {
        self.contest?.rival
    }

    /// The store's uptime at which the side stops yielding. Smaller sides stop later, so that the
    /// largest goes first when a higher one answers for ever.
    fn yield_budget(&self, state: &State) -> Option<Duration> {
        let contest = self.contest.filter(|_| !self.rank.is_preferred)?;
        let others = u32::try_from(self.unconnected.len()).unwrap_or(u32::MAX);
        let turn = state.times().downing_delay().saturating_mul(others);
        let budget = extensions(state, YIELDS_MAX).saturating_add(turn);
        Some(contest.began.saturating_add(budget))
    }

    /// Until when the side leaves the roster and `split` to a higher one (R9).
    fn yields_until(&self, state: &State) -> Time {
        match (self.rival(), self.yield_budget(state)) {
            (Some((rank, read)), Some(spent)) if rank > self.rank => {
                let ends = read.after(extensions(state, 1));
                ends.min(state.store.reaches_uptime(spent))
            }
            _ => Time::ZERO,
        }
    }

    /// Until when a higher side may still be reconnecting to the store (R9); `None` in an outage.
    fn outage_wait_ends(&self, state: &State) -> Option<Time> {
        planted!(OutageWithoutGrace => return Some(Time::ZERO));
        let is_highest = |contest: &Contest| {
            self.rank.is_preferred || contest.others_max.is_some_and(|max| max < self.rank)
        };
        let Some(contest) = self.contest.filter(|contest| !is_highest(contest)) else {
            return Some(Time::ZERO);
        };
        let spent = contest
            .began
            .saturating_add(extensions(state, OUTAGE_WAITS_MAX));
        let back = state.store.reachable_since().max(self.reconnected);
        let from = back.min(state.store.reaches_uptime(spent));
        state
            .store
            .is_reachable()
            .then(|| from.after(extensions(state, 1)))
    }
}

/// One extension is long enough for a side that has just resumed to learn who is reachable, and to act.
fn extensions(state: &State, count: u32) -> Duration {
    let times = state.times();
    times
        .unreachable_after()
        .saturating_add(times.downing_delay())
        .saturating_mul(count)
}

#[cfg(debug_assertions)]
impl Resolver {
    pub(super) fn check_invariants(&self, state: &State, committing: bool) {
        assert_eq!(self.since.is_some(), !self.unconnected.is_empty(), "R4");
        if self.announcement.is_some_and(|own| own.committed.is_none()) {
            assert!(committing, "R4: a failed announcement is void");
        }
        if self.since.is_some() && !committing && state.store.is_reachable() {
            assert!(self.next(state).is_some(), "R4: a partition has a timer");
        }
        planted!(AnnouncementNotVoided => return);
        assert!(
            self.since.is_some() || self.announcement.is_none(),
            "R4: a healed partition voids its announcement"
        );
    }
}
