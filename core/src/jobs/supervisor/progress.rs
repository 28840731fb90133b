//! The holder's in-memory state about a context. A new holder safely starts without it.

use super::ending::Ending;
use super::placement::Delegation;
use super::start_grace::StartGrace;
use crate::identity::Incarnation;
use crate::jobs::compilation::Compilation;
use crate::output::ClusterEvent;
use crate::records::context::IntentNumber;
use crate::records::host_fault::JobFault;
use crate::records::job::JobError;
use crate::store::key::Key;
use crate::store::transaction::{CommitOutcome, Page, Version};
use crate::time::{Stamp, Time};
use std::collections::{BTreeMap, BTreeSet};

/// The holder's timers and pending work for one context.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// When this holder first saw the current intent or owner.
    pub(super) since: Time,
    pub(super) since_of: Option<(IntentNumber, Option<Incarnation>)>,
    /// The latest version of the driver status, and when it was first seen (E8).
    pub(super) life: Option<(Version, Time)>,
    /// Whether it was a spare when it was last evaluated.
    pub(super) is_spare: bool,
    pub(super) launched: Option<IntentNumber>,
    /// The launch that this holder recorded itself.
    pub(super) placed: Option<IntentNumber>,
    /// When it did so, until the context has proved its host to be well.
    pub(super) placed_at: Option<Time>,
    /// When it left each server that could not prepare its jobs. Its back-off may outlast their marks.
    pub(super) left_hosts: BTreeMap<String, Time>,
    /// Whether `over` is the launcher's own error.
    pub(super) is_launch_refused: bool,
    /// The last one that this holder has learnt from.
    pub(super) job_fault: Option<JobFault>,
    pub(super) delegation: Option<Delegation>,
    pub(super) verify_at: Option<Time>,
    /// The turn of its latest check.
    pub(super) check_turn: Option<Time>,
    pub(super) kill_at: Option<Time>,
    /// The driver, declared lost, whose kill this holder has requested.
    pub(super) killed: Option<Incarnation>,
    /// The same driver, once a server has reported its death.
    pub(super) confirmed_dead: Option<Incarnation>,
    /// Why the attempt is over: its death was proven, or its launch failed.
    pub(super) over: Option<JobError>,
    /// When the owner's death was proven. A store outage can delay the end of its attempt.
    pub(super) proven_dead: Option<Stamp>,
    pub(super) start_grace: StartGrace,
    /// What the launch is waiting for, as last reported by the launcher (M1).
    pub(super) waiting: Option<String>,
    /// That of the launch until a driver takes the context, and then that of the driver (E16).
    pub(super) compilation: Compilation,
    pub(super) busy: bool,
    pub(super) retry_at: Option<Time>,
    pub(super) ending: Option<Ending>,
    /// The event to emit once the step in flight is committed.
    pub(super) news: Option<ClusterEvent>,
    /// The page of jobs at which to resume; all jobs before it have ended.
    pub(super) ended_to: Option<Page>,
    /// Records that are already deleted. Deleting them again would make the store refuse every step
    /// of the ending.
    pub(super) gone: BTreeSet<Key>,
}

impl Progress {
    /// Whether this holder has just created the context, and has not read it back yet. Forgetting
    /// it now would make the launch look like an earlier holder's, which is not requested again.
    pub(super) fn is_placed_but_unread(&self, now: Time) -> bool {
        self.placed.is_some()
            && self.since_of.is_none()
            && now < self.since.after(super::VERIFY_EVERY)
    }

    /// Handles the outcome of the step in flight, and returns the event to emit. If the step was
    /// not committed, the next one waits until `retry`.
    pub(super) fn answered(
        &mut self,
        outcome: &CommitOutcome,
        retry: Time,
    ) -> Option<ClusterEvent> {
        self.busy = false;
        // The remaining records are read again after each step.
        self.ending = None;
        if matches!(outcome, CommitOutcome::Committed { .. }) {
            return self.news.take();
        }
        self.retry_at = Some(retry);
        if *outcome != CommitOutcome::Unknown {
            self.news = None;
        }
        None
    }
}
