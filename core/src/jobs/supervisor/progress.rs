//! The holder's in-memory state about one context. A new holder safely starts without it.
//!
//! The records decide what is to be done next: see the stages in `contexts`. [`Progress`] holds
//! what they do not show, in six independent machines. Each starts in the state of its first row,
//! and ignores an input that has no row.
//!
//! | machine | from | input | to |
//! |---|---|---|---|
//! | [`Health`] | `Presumed` | a host proves that the attempt's processes are gone | `Dead` |
//! | | any | this server cannot launch the current intent, which no driver has taken | `LaunchFailed` |
//! | | `Dead`, `LaunchFailed` | a proof of death | the same, with the proof's error |
//! | | any | the records show another intent or owner: a new [`Attempt`] | `Presumed` |
//! | [`Placement`] | `Inherited`, any other | this holder chooses the server for an intent | `Unproven` |
//! | | `Unproven` | the context is ready; an ad-hoc one has finished | `Proven` |
//! | [`Delegation`] | none, or of another intent | this holder asks the chosen server to launch | `Requested` |
//! | | any | that server has launched | `Confirmed` |
//! | | any | that server reports an error | `Refused` |
//! | [`LostDriver`] | `None`, or of another driver | the owner record names a driver that was declared lost | `KillRequested` |
//! | | `KillRequested` | a host proves that driver's death | `Dead` |
//! | [`Commit`] | `Idle`, `InDoubt` | a transaction is sent | `InFlight` |
//! | | `InFlight` | committed: its event is emitted | `Idle` |
//! | | `InFlight` | refused, or not sent: its event is dropped | `Idle` |
//! | | `InFlight` | the outcome is unknown | `InDoubt`; `Idle` without an event |
//! | | `InDoubt` | the context is evaluated, and is not ending: the event is dropped | `Idle` |
//! | [`Leftovers`] | `Unread` | an ending context is evaluated: a read is sent | `Reading` |
//! | | any | the read succeeds | `Read` |
//! | | any | the read fails | `Unread` |
//! | | `Read` | evaluated: no unfinished job, but another page, which is read | `Reading` |
//! | | `Read` | evaluated otherwise: the next step of the ending is committed | `Unread` |
//! | | any | a transaction has its outcome | `Unread` |
//!
//! A context is not evaluated while its commit is `InFlight`, nor before [`Progress::retry_at`].

use super::VERIFY_EVERY;
use super::start_grace::StartGrace;
use crate::identity::Incarnation;
use crate::jobs::compilation::Compilation;
use crate::output::ClusterEvent;
use crate::records::context::IntentNumber;
use crate::records::host_fault::JobFault;
use crate::records::job::JobError;
use crate::store::key::Key;
use crate::store::transaction::{CommitOutcome, Page, Query, Snapshot, Version};
use crate::time::{Stamp, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};

/// The holder's timers and pending work for one context.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    pub(super) attempt: Attempt,
    pub(super) launch: Launch,
    pub(super) lost_driver: LostDriver,
    pub(super) commit: Commit,
    pub(super) ending: Ending,
    /// The end of the pause after a commit or a read that has failed.
    pub(super) retry_at: Time,
    /// The latest version of the driver status, and when this holder first saw it (E8).
    pub(super) status_seen: Option<(Version, Time)>,
    /// The turn that its latest check got from [`super::checks::Checks`].
    pub(super) check_turn: Option<Time>,
    pub(super) start_grace: StartGrace,
    /// Whether the context was a spare when it was last evaluated.
    was_spare: bool,
}

impl Progress {
    /// Notes what the records show. Timeouts run on this holder's clock, from when it first saw a
    /// change.
    pub(super) fn observe(&mut self, now: Time, subject: Subject, status: Version, is_spare: bool) {
        if self.status_seen.is_none_or(|(seen, _)| seen != status) {
            self.status_seen = Some((status, now));
        }
        // For a spare, the start timeout runs from the hand-out, when a client begins to wait.
        if replace(&mut self.was_spare, is_spare) && !is_spare {
            self.attempt.since = now;
        }
        if self.attempt.subject != subject {
            self.attempt = Attempt {
                subject,
                since: now,
                ..Attempt::default()
            };
        }
    }

    /// This holder has chosen the server for this intent. The choice is not committed yet.
    pub(super) fn place(&mut self, now: Time, intent: IntentNumber) {
        self.launch.placement = Placement::Unproven { intent, at: now };
        if self.attempt.subject == Subject::Unread {
            self.attempt.since = now;
        }
    }

    /// Handles the outcome of the transaction in flight, and returns the event to emit. If it was
    /// not committed, the next one waits until `retry_at`.
    pub(super) fn on_commit_outcome(
        &mut self,
        outcome: &CommitOutcome,
        retry_at: Time,
    ) -> Option<ClusterEvent> {
        self.ending.forget_read();
        let event = take(&mut self.commit).into_event();
        match outcome {
            CommitOutcome::Committed { .. } => return event,
            CommitOutcome::Unknown => self.commit = event.map_or(Commit::Idle, Commit::InDoubt),
            CommitOutcome::Refused { .. } | CommitOutcome::NotSent { .. } => {}
        }
        self.retry_at = retry_at;
        None
    }

    /// Whether this holder has just created the context, and has not read it back yet. Forgetting
    /// it now would make the launch look like an earlier holder's, which is not requested again.
    pub(super) fn is_placed_but_unread(&self, now: Time) -> bool {
        self.launch.placement != Placement::Inherited
            && self.attempt.subject == Subject::Unread
            && now < self.attempt.since.after(VERIFY_EVERY)
    }

    /// Whether no transaction is in flight, and no failure waits to be recorded.
    pub(super) const fn is_undisturbed(&self) -> bool {
        !self.commit.is_in_flight() && matches!(self.attempt.health, Health::Presumed)
    }
}

/// What is known about one [`Subject`]. All of it is forgotten when the records show another.
#[derive(Clone, Debug, Default)]
pub(super) struct Attempt {
    subject: Subject,
    /// When its timeouts began. A spare's hand-out and a pause of this server restart them.
    pub(super) since: Time,
    pub(super) health: Health,
    /// When the owner's death was first handled. A store outage can delay the end of its attempt.
    pub(super) dead_since: Option<Stamp>,
    /// When its host is next asked whether its processes are gone (E3).
    pub(super) verify_at: Option<Time>,
    /// When the kill of a driver that does not stop is next requested (E5).
    pub(super) kill_at: Option<Time>,
    /// What the launch is waiting for, as last reported by the launcher (M1).
    pub(super) waiting_for: Option<String>,
    /// The launch's compilation until a driver takes the context, and then the driver's (E16).
    pub(super) compilation: Compilation,
}

/// The intent and the owner that the records showed when the context was last evaluated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Subject {
    /// The context has not been evaluated yet.
    #[default]
    Unread,
    Unowned(IntentNumber),
    Owned(IntentNumber, Incarnation),
}

/// What hosts have reported about an attempt. The next evaluation records a failure.
#[derive(Clone, Debug, Default)]
pub(super) enum Health {
    /// No failure was reported.
    #[default]
    Presumed,
    /// The launcher itself has reported an error, so the host is not blamed for a missing driver.
    LaunchFailed(JobError),
    /// The attempt's processes are proven to be gone (E3).
    Dead(JobError),
}

impl Health {
    pub(super) fn on_death(&mut self, error: JobError) {
        *self = match self {
            Self::LaunchFailed(_) => Self::LaunchFailed(error),
            Self::Presumed | Self::Dead(_) => Self::Dead(error),
        };
    }

    pub(super) fn into_error(self) -> Option<JobError> {
        match self {
            Self::Presumed => None,
            Self::LaunchFailed(error) | Self::Dead(error) => Some(error),
        }
    }
}

/// Where drivers were launched, and how their hosts did (E10). Each part names its own intent: a
/// placement precedes its commit, which may fail, and a response may arrive after the next launch.
#[derive(Clone, Debug, Default)]
pub(super) struct Launch {
    pub(super) placement: Placement,
    /// The last intent that this server has launched itself.
    pub(super) local: Option<IntentNumber>,
    /// The last launch that this holder has requested from another server.
    pub(super) delegation: Option<Delegation>,
    /// When the context left each server that could not prepare its jobs. Its back-off may outlast
    /// the marks of those servers.
    pub(super) left_hosts: BTreeMap<String, Time>,
    /// The last fault in the driver status that this holder has handled.
    pub(super) job_fault: Option<JobFault>,
}

impl Launch {
    pub(super) fn delegation_of(&self, intent: IntentNumber) -> Option<&Delegation> {
        self.delegation
            .as_ref()
            .filter(|known| known.intent == intent)
    }
}

/// This holder's last choice of a server for the context.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Placement {
    /// It has made none: an earlier holder has chosen, or the settings leave no choice.
    #[default]
    Inherited,
    /// The context has yet to show that the host works.
    Unproven {
        intent: IntentNumber,
        at: Time,
    },
    Proven {
        intent: IntentNumber,
    },
}

impl Placement {
    pub(super) fn is_of(self, number: IntentNumber) -> bool {
        match self {
            Self::Inherited => false,
            Self::Unproven { intent, .. } | Self::Proven { intent } => intent == number,
        }
    }

    /// The context works. The first time, returns when it was placed.
    pub(super) const fn prove(&mut self) -> Option<Time> {
        let Self::Unproven { intent, at } = *self else {
            return None;
        };
        *self = Self::Proven { intent };
        Some(at)
    }
}

/// A launch that this holder has requested from another server.
#[derive(Clone, Debug)]
pub(super) struct Delegation {
    pub(super) intent: IntentNumber,
    /// When it counts as failed, unless a driver has taken the context.
    pub(super) until: Time,
    pub(super) state: DelegationState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DelegationState {
    Requested,
    Confirmed,
    /// The server has started no driver, for this reason.
    Refused(String),
}

/// The kill of the driver that was last declared lost (E8). A restart waits for `Dead`, for a
/// limited time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LostDriver {
    #[default]
    None,
    KillRequested(Incarnation),
    Dead(Incarnation),
}

impl LostDriver {
    pub(super) const fn driver(self) -> Option<Incarnation> {
        match self {
            Self::None => None,
            Self::KillRequested(driver) | Self::Dead(driver) => Some(driver),
        }
    }
}

/// The context's one transaction, with the event to emit once it is committed.
#[derive(Clone, Debug, Default)]
pub(super) enum Commit {
    #[default]
    Idle,
    InFlight(Option<ClusterEvent>),
    /// The outcome is unknown. The next transaction takes this event over, unless it has its own.
    InDoubt(ClusterEvent),
}

impl Commit {
    pub(super) fn begin(&mut self, event: Option<ClusterEvent>) {
        assert!(
            !self.is_in_flight(),
            "a context has one transaction at a time"
        );
        *self = Self::InFlight(event.or(take(self).into_event()));
    }

    pub(super) const fn is_in_flight(&self) -> bool {
        matches!(self, Self::InFlight(_))
    }

    fn into_event(self) -> Option<ClusterEvent> {
        match self {
            Self::Idle => None,
            Self::InFlight(event) => event,
            Self::InDoubt(event) => Some(event),
        }
    }
}

/// How far the context's ending has come.
#[derive(Clone, Debug, Default)]
pub(super) struct Ending {
    pub(super) leftovers: Leftovers,
    /// The last query for the leftovers.
    pub(super) query: Query,
    /// The page of jobs at which to resume; all jobs before it have ended.
    pub(super) resume_at: Option<Page>,
    /// Records that are already deleted. Deleting them again would make the store refuse every step
    /// of the ending.
    pub(super) deleted: BTreeSet<Key>,
}

impl Ending {
    /// The leftovers are read again after each step.
    pub(super) fn forget_read(&mut self) {
        self.leftovers = Leftovers::Unread;
        self.query = Query::default();
    }
}

/// The read of an ending context's remaining records.
#[derive(Clone, Debug, Default)]
pub(super) enum Leftovers {
    #[default]
    Unread,
    Reading,
    Read(Snapshot),
}
