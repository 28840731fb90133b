//! A failed store operation is no sign of an outage if a later one succeeded. A server that reports
//! an outage then restarts its take-over timers for nothing (rules S5, F4).

use super::NAME;
use crate::oracle::support::report::judged;
use doyen_core::input::{Input, Ticket};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::store::transaction::{CommitOutcome, ReadOutcome};
use doyen_core::time::Time;

/// The store operations of one server.
#[derive(Debug, Default)]
pub(super) struct StoreOperations {
    in_flight: Vec<(Ticket, Time)>,
    /// When the latest answered operation was sent.
    answered: Time,
    /// When the operation that just failed was sent.
    failed: Option<Time>,
}

impl StoreOperations {
    pub(super) fn sends(&mut self, clock: Time, ticket: Ticket) {
        self.in_flight.push((ticket, clock));
    }

    pub(super) fn on_input(&mut self, input: &Input) {
        self.failed = None;
        let (ticket, is_answer) = match input {
            Input::Read { ticket, outcome } => {
                (ticket, matches!(outcome, ReadOutcome::Snapshot(_)))
            }
            Input::Committed { ticket, outcome } => {
                let silent = matches!(
                    outcome,
                    CommitOutcome::Unknown | CommitOutcome::NotSent { .. }
                );
                (ticket, !silent)
            }
            _ => return,
        };
        let Some(index) = self
            .in_flight
            .iter()
            .position(|(pending, _)| pending == ticket)
        else {
            return;
        };
        let (_, sent) = self.in_flight.swap_remove(index);
        if is_answer {
            self.answered = self.answered.max(sent);
        } else {
            self.failed = Some(sent);
        }
    }

    /// Describes the violation if `output` reports an outage that a later response disproves.
    pub(super) fn false_outage(&self, output: &Output) -> Option<&'static str> {
        let outage = ClusterEvent::StoreReachable { reachable: false };
        let reports_outage = matches!(output, Output::Event(event) if *event == outage);
        if reports_outage {
            judged!(NAME, "outage");
        }
        (reports_outage && self.failed.is_some_and(|sent| sent < self.answered)).then_some(
            "reported a store outage for a failed operation, though a later one had succeeded",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_failure_is_no_outage() {
        for (second, good) in [(5, true), (6, false)] {
            let mut calls = StoreOperations::default();
            let at = |millis| Time::ZERO.after(std::time::Duration::from_millis(millis));
            calls.sends(at(5), Ticket(1));
            calls.sends(at(second), Ticket(2));
            let outcome = CommitOutcome::Refused { operation: 0 };
            let ticket = Ticket(2);
            calls.on_input(&Input::Committed { ticket, outcome });
            let outcome = CommitOutcome::Unknown;
            let ticket = Ticket(1);
            calls.on_input(&Input::Committed { ticket, outcome });
            let outage = ClusterEvent::StoreReachable { reachable: false };
            let reported = calls.false_outage(&Output::Event(outage));
            assert_eq!(reported.is_none(), good, "{second}");
        }
    }
}
