//! The holder shows through the store that it is alive (rules S5, S6).
//!
//! It writes a store heartbeat, the record `pulse`, every `store-heartbeat-interval` (2 s). It also
//! writes one for each challenge that it reads: that is its answer.
//!
//! | [`StoreHeartbeat`] | on | next |
//! |---|---|---|
//! | `Idle` | the interval is over, or a challenge is unanswered | `Committing` |
//! | `Committing` | committed | `Idle` |
//! | `Committing` | any other outcome | `Idle`; the challenge is answered again after 100 ms |
//!
//! Only a later epoch ends this role. The write is fenced, so the store refuses it once the singleton
//! has moved, and the read after that refusal shows the epoch at the latest. A holder without the store
//! stays the holder, and only marks its heartbeats `vacant` (S7, in `cluster::heartbeat`).
//!
//! A leaving holder goes on with this while it hands over, which has its own states in
//! [`super::hand_over`].

use super::RETRY;
use super::hand_over::HandOverState;
use crate::cluster::state::{Purpose, SingletonOp, State};
use crate::planted::planted;
use crate::store::transaction::{CommitOutcome, Version};
use crate::time::Time;

#[derive(Clone, Debug, Default)]
pub(super) struct Holder {
    store_heartbeat: StoreHeartbeat,
    pub(super) hand_over: HandOverState,
    /// The store heartbeats sent in this epoch.
    count: u64,
    /// When the next periodic one is due; `None` means at once.
    due: Option<Time>,
    /// The version of the last challenge whose answer is committed or in flight.
    answered: Option<Version>,
    /// After a failed commit, no answer and no hand-over is sent before this time.
    retry_at: Option<Time>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum StoreHeartbeat {
    #[default]
    Idle,
    Committing,
}

impl Holder {
    pub(super) fn step(&mut self, state: &mut State) {
        if self.store_heartbeat == StoreHeartbeat::Committing {
            return;
        }
        let challenge = self.unanswered_challenge(state);
        let challenge = challenge.filter(|_| self.may_retry(state.now));
        if !self.is_heartbeat_due(state.now) && challenge.is_none() {
            return;
        }
        let (Some(layout), Some(transaction)) = (state.layout(), state.fenced()) else {
            return;
        };
        self.store_heartbeat = StoreHeartbeat::Committing;
        self.count = self.count.saturating_add(1);
        self.due = Some(next_due(state));
        self.answered = challenge.or(self.answered);
        let record = state.store_heartbeat_record(state.epoch(), self.count);
        let transaction = transaction.put_any(layout.pulse(), record);
        state.commit(transaction, Purpose::Singleton(SingletonOp::StoreHeartbeat));
    }

    pub(super) fn on_outcome(&mut self, state: &State, op: SingletonOp, outcome: &CommitOutcome) {
        let has_failed = !matches!(outcome, CommitOutcome::Committed { .. });
        if has_failed {
            self.retry_at = Some(state.now.after(RETRY));
        }
        match op {
            SingletonOp::StoreHeartbeat => {
                self.store_heartbeat = StoreHeartbeat::Idle;
                if has_failed {
                    self.due = Some(next_due(state));
                    planted!(LostAnswerCounts => return);
                    self.answered = None;
                }
            }
            // One that is committed has ended this role already.
            SingletonOp::HandOver => self.hand_over = HandOverState::Idle,
            SingletonOp::Challenge | SingletonOp::TakeOver(_) => {}
        }
    }

    pub(super) fn deadline(&self, state: &State) -> Option<Time> {
        if self.store_heartbeat == StoreHeartbeat::Committing {
            return None;
        }
        let periodic = self.due.unwrap_or(state.now);
        let answer = self.unanswered_challenge(state).and(self.retry_at);
        Some(answer.map_or(periodic, |answer| answer.min(periodic)))
    }

    /// Whether the pause after the last failed commit is over.
    pub(super) fn may_retry(&self, now: Time) -> bool {
        self.retry_at.is_none_or(|at| now >= at)
    }

    fn is_heartbeat_due(&self, now: Time) -> bool {
        self.due.is_none_or(|due| now >= due)
    }

    /// The version of this epoch's challenge, unless it is answered.
    fn unanswered_challenge(&self, state: &State) -> Option<Version> {
        planted!(AnswersOnce if self.answered.is_some() => return None);
        let challenge = state.records.challenge.as_ref()?;
        let is_current =
            challenge.value.challenger.is_some() && challenge.value.epoch == state.epoch();
        (is_current && self.answered != Some(challenge.version)).then_some(challenge.version)
    }

    /// The numbers of store heartbeats and of hand-overs.
    #[cfg(debug_assertions)]
    pub(super) fn commits_in_flight(&self) -> (usize, usize) {
        (
            usize::from(self.store_heartbeat == StoreHeartbeat::Committing),
            usize::from(self.hand_over == HandOverState::Committing),
        )
    }
}

/// When the next store heartbeat is due: half-way between two of the holder's periodic scans of all
/// records, so that these need not wait for the write.
fn next_due(state: &State) -> Time {
    let interval = state.times().store_heartbeat_interval();
    let half = interval / 2;
    state.now.after(half).next(interval).before(half)
}
