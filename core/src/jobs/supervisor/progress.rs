//! What the holder keeps in memory about a context. A new holder starts without it and loses nothing.

use super::ending::Ending;
use super::placement::Delegation;
use crate::identity::Incarnation;
use crate::output::ClusterEvent;
use crate::records::context::IntentNumber;
use crate::records::job::JobError;
use crate::store::key::Key;
use crate::store::transaction::{CommitOutcome, Page, Version};
use crate::time::Time;
use std::collections::BTreeSet;

/// See the module.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// Since when the present intent or owner is known to this holder.
    pub(super) since: Time,
    pub(super) since_of: Option<(IntentNumber, Option<Incarnation>)>,
    /// The version of `life` that was seen last, and since when (E8).
    pub(super) life: Option<(Version, Time)>,
    /// Whether it was a spare when it was last evaluated.
    pub(super) is_spare: bool,
    pub(super) launched: Option<IntentNumber>,
    /// The launch that this holder recorded itself.
    pub(super) placed: Option<IntentNumber>,
    pub(super) delegation: Option<Delegation>,
    pub(super) verify_at: Option<Time>,
    pub(super) kill_at: Option<Time>,
    /// The given-up driver whose kill this holder has requested.
    pub(super) killed: Option<Incarnation>,
    /// The same driver, once a server has reported its death.
    pub(super) confirmed_dead: Option<Incarnation>,
    /// Proof of the attempt's death, or the failure of its launch: why it is over.
    pub(super) over: Option<JobError>,
    /// What the launcher last said that the launch waits for (M1).
    pub(super) waiting: Option<String>,
    pub(super) busy: bool,
    pub(super) retry_at: Option<Time>,
    pub(super) ending: Option<Ending>,
    /// What is told once the step under way is committed.
    pub(super) news: Option<ClusterEvent>,
    /// The page of its jobs before which all are over.
    pub(super) ended_to: Option<Page>,
    /// Records that went without us: deleting them would refuse every step of its end.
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

    /// The step under way is over; returns what is to be told of it. After one that was not committed the next
    /// one waits until `retry`.
    pub(super) fn answered(
        &mut self,
        outcome: &CommitOutcome,
        retry: Time,
    ) -> Option<ClusterEvent> {
        self.busy = false;
        // What is left is read again after each step.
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
