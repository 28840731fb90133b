//! `valid_timestamps`: no job or context ends in the future, and no context operation expires
//! before its deadline (rule C4).
//!
//! Both are judged by the writer's estimate of the store's clock: the latest timestamp that it
//! received, advanced by its own clock. A jump of more than [`LEAP`] counts only when the next
//! response confirms it.
//!
//! Assumes nothing.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure, or_none};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::identity::Identity;
use doyen_core::input::Input;
use doyen_core::records::call::{CallOutcome, CallState};
use doyen_core::store::transaction::{CommitOutcome, ReadOutcome};
use doyen_core::time::{Stamp, Time};
use std::time::Duration;

const NAME: &str = "valid_timestamps";
/// The most that a sound clock gains between two responses, in milliseconds.
const LEAP: u64 = 5_000;
/// How late a commit may arrive.
const COMMIT_DELAY_MAX: Duration = Duration::from_secs(10);
/// Slack in milliseconds, for rounding and a commit in flight.
const SLACK: u64 = 2_000;

/// The oracle `valid_timestamps`.
#[derive(Debug, Default)]
pub(crate) struct ValidTimestamps {
    nodes: Vec<ClockEstimate>,
}

/// One process's estimate of the store's clock.
#[derive(Clone, Copy, Debug, Default)]
struct ClockEstimate {
    /// The store's time minus its own at the last response, in milliseconds.
    ahead: Option<u64>,
    /// The largest offset that it ever believed. An end may be written long after it happened.
    max: u64,
    /// The largest offset since the store's clock last stepped back.
    recent: u64,
    /// When that step happened, by its own clock, and the offset before it. Decisions from then may
    /// still be in flight.
    before: Option<(Time, u64)>,
    /// The offset of the last response, if it was a jump.
    leapt: Option<u64>,
}

impl ClockEstimate {
    fn on_timestamp(&mut self, clock: Time, stamp: Stamp) {
        let ahead = stamp.0.saturating_sub(clock.as_millis());
        let leaps = self
            .ahead
            .is_some_and(|known| ahead > known.saturating_add(LEAP));
        // Any second response counts as a confirmation: the check is only about a single jump.
        let confirmed = self.leapt.is_some();
        self.leapt = leaps.then_some(ahead);
        if !leaps || confirmed {
            self.ahead = Some(ahead);
            if ahead.saturating_add(LEAP) < self.recent {
                self.before = Some((clock, self.recent));
                self.recent = ahead;
            }
            self.recent = self.recent.max(ahead);
            self.max = self.max.max(ahead);
        }
    }

    /// The latest time that it may ever have believed.
    const fn latest(&self, clock: Time) -> u64 {
        counted_on(self.max, clock)
    }

    /// The latest time that it may have believed when it decided what is committed now.
    fn present(&self, clock: Time) -> u64 {
        let before = self
            .before
            .filter(|(at, _)| clock.since(*at) < COMMIT_DELAY_MAX);
        let max = before.map_or(self.recent, |(_, before)| before.max(self.recent));
        counted_on(max, clock)
    }
}

const fn counted_on(ahead: u64, clock: Time) -> u64 {
    ahead
        .saturating_add(clock.as_millis())
        .saturating_add(SLACK)
}

impl Oracle for ValidTimestamps {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::LIFECYCLE | kinds::COMMITTED | kinds::SNAPSHOT | kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Began { node, .. } => *self.of(*node) = ClockEstimate::default(),
            Observation::Input { node, clock, input } => {
                let stamp = match input {
                    Input::Committed {
                        outcome: CommitOutcome::Committed { stamp },
                        ..
                    } => *stamp,
                    Input::Read {
                        outcome: ReadOutcome::Snapshot(found),
                        ..
                    } => found.stamp,
                    _ => return Ok(()),
                };
                self.of(*node).on_timestamp(*clock, stamp);
            }
            Observation::Store(written) if !facts.changes.is_empty() => {
                return self.written(at, written.by, facts);
            }
            _ => {}
        }
        Ok(())
    }
}

impl ValidTimestamps {
    fn of(&mut self, node: NodeId) -> &mut ClockEstimate {
        let place = usize::from(node.0);
        if self.nodes.len() <= place {
            self.nodes.resize(place + 1, ClockEstimate::default());
        }
        &mut self.nodes[place]
    }

    fn written(&self, at: Time, by: &Identity, facts: &Facts) -> CheckResult {
        // A commit that outlives its writer was decided long before.
        let Some(process) = facts
            .process(by.incarnation)
            .filter(|process| process.is_alive())
        else {
            return Ok(());
        };
        let Some(estimate) = self.nodes.get(usize::from(process.node.0)) else {
            return Ok(());
        };
        let latest = estimate.latest(process.clock);
        let present = estimate.present(process.clock);
        let ended = facts.changes.iter().find_map(|change| match change {
            Change::Done(_, step) => step.now().and_then(|job| job.ended),
            Change::Ended(_, step) => step.now().and_then(|context| context.ended),
            _ => None,
        });
        ensure!(
            NAME,
            at,
            ended.is_none_or(|ended| ended.0 <= latest),
            "future",
            "{} recorded an end at {} ms, in the future: its estimate of the store's clock is at \
             most {latest} ms",
            process.name,
            or_none(ended.map(|ended| ended.0))
        );
        let expires = facts.changes.iter().any(|change| match change {
            Change::Settled(_, step) => step.now().is_some_and(|call| {
                let outcome = CallOutcome::Expired;
                call.progress == CallState::Settled { outcome }
            }),
            _ => false,
        });
        let deadline = facts.changes.iter().find_map(|change| match change {
            Change::Call(_, step) => {
                let call = step.before.as_ref()?;
                Some(call.created.0.saturating_add(call.value.deadline_ms))
            }
            _ => None,
        });
        ensure!(
            NAME,
            at,
            !expires || deadline.is_none_or(|deadline| deadline <= present),
            "early",
            "{} expired a context operation before its deadline of {} ms: its estimate of the \
             store's clock is at most {present} ms (rule C4)",
            process.name,
            or_none(deadline)
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, call_record, layout, server};
    use doyen_core::identity::CallId;
    use doyen_core::input::Ticket;
    use doyen_core::store::encode;

    /// A response stamped with the history's store clock plus so many milliseconds.
    fn answer(history: &mut History, ahead: u64) {
        let stamp = Stamp(1_000_000 + history.now().as_millis() + ahead);
        let outcome = CommitOutcome::Committed { stamp };
        let ticket = Ticket(1);
        history.input(2, &Input::Committed { ticket, outcome });
    }

    #[test]
    fn expiry_needs_confirmed_clock() {
        // Its deadline is after 30 s.
        for (leaps, waits, good) in [
            (vec![0], 31_000, true),
            (vec![0], 1_000, false),
            (vec![0, 60_000], 1_000, false),
            (vec![0, 60_000, 60_000], 1_000, true),
        ] {
            let mut history = History::cluster(ValidTimestamps::default(), vec![]);
            history.creates_call(&server(2, 1), "c");
            for ahead in &leaps {
                answer(&mut history, *ahead);
            }
            history.wait(waits);
            answer(&mut history, 0);
            let id = CallId::new("c");
            let outcome = CallOutcome::Expired;
            let settled = call_record("c", CallState::Settled { outcome });
            let expires = history
                .transaction()
                .delete_any(layout().call(&id))
                .create(layout().settled(&id), encode(&settled));
            history.writes(&server(2, 1), &expires);
            assert_eq!(history.verdict().is_ok(), good, "{leaps:?} {waits}");
        }
    }
}
