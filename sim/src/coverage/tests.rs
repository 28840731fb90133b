//! Tests of the coverage counters.

use super::*;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::history::{History, server};
use crate::oracle::support::kinds;
use crate::oracle::{Oracle, Violation};
use crate::trace::observation::Observation;
use doyen_core::input::{Command, Input};
use doyen_core::records::job::JobState;
use doyen_core::store::transaction::Change;
use doyen_core::time::Time;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

#[test]
fn names_and_descriptions_are_unique() {
    let words: BTreeSet<_> = CoveragePoint::ALL
        .iter()
        .map(|point| point.word())
        .collect();
    let sentences: BTreeSet<_> = CoveragePoint::ALL
        .iter()
        .map(|point| point.sentence())
        .collect();
    assert_eq!(words.len(), CoveragePoint::ALL.len());
    assert_eq!(sentences.len(), CoveragePoint::ALL.len());
}

#[test]
fn counters_of_runs_are_added() {
    let mut total = Counters::default();
    let mut other = Counters::default();
    total.note(CoveragePoint::Founded);
    other.note(CoveragePoint::Founded);
    other.note(CoveragePoint::Left);
    total.merge(&other);
    assert_eq!(
        (
            total.of(CoveragePoint::Founded),
            total.of(CoveragePoint::Left)
        ),
        (2, 1)
    );
    assert!(total.never().all(|point| total.of(point) == 0));
    assert_eq!(total.never().count() + 2, CoveragePoint::ALL.len());
}

/// Feeds a scripted history to a tracker.
struct Counting(Rc<RefCell<Tracker>>);

impl Oracle for Counting {
    fn name(&self) -> &'static str {
        "counting"
    }

    fn listens(&self) -> u32 {
        u32::MAX
    }

    fn seen(
        &mut self,
        _: Time,
        observation: &Observation<'_>,
        facts: &Facts,
    ) -> Result<(), Violation> {
        self.0
            .borrow_mut()
            .seen(kinds::of(observation), observation, facts);
        Ok(())
    }
}

/// A cluster of three servers, and its counters.
fn cluster() -> (History, impl Fn(CoveragePoint) -> u64) {
    let tracker = Rc::new(RefCell::new(Tracker::default()));
    let history = History::cluster(Counting(tracker.clone()), vec![]);
    (history, move |point| tracker.borrow().counters.of(point))
}

#[test]
fn graceful_leave_is_no_split() {
    for (leaves, splits) in [(true, 0), (false, 1)] {
        let (mut history, counted) = cluster();
        if leaves {
            history.input(3, &Input::Command(Command::Leave));
        }
        history.rosters(&server(1, 1), 4, vec![server(1, 1), server(2, 1)]);
        assert_eq!(
            counted(CoveragePoint::SplitDecided),
            splits,
            "leaves: {leaves}"
        );
    }
}

#[test]
fn job_outlives_only_a_split() {
    for (leaves_out, outlived) in [(false, 0), (true, 1)] {
        let (mut history, counted) = cluster();
        history.creates_context(&server(1, 1), "a");
        history.launches(1, "a", 1, 1);
        history.takes_context(1, "a");
        history.creates_job(&server(2, 1), "a", "j");
        history.moves_job(1, "a", "j", JobState::Running);
        history.begins(4, 1);
        let mut members: Vec<_> = (1..=3).map(|number| server(number, 1)).collect();
        if leaves_out {
            members.pop();
        } else {
            members.push(server(4, 1));
        }
        history.rosters(&server(1, 1), 4, members);
        history.moves_job(1, "a", "j", JobState::Finished);
        assert_eq!(counted(CoveragePoint::JobOutlivedSplit), outlived);
    }
}

#[test]
fn first_notification_loses_no_session() {
    let (mut history, counted) = cluster();
    let everything = Input::StoreChanged(Change::Everything);
    history.wait(50).input(1, &everything).input(2, &everything);
    assert_eq!(counted(CoveragePoint::SessionLost), 0);
    history.input(1, &everything);
    assert_eq!(counted(CoveragePoint::SessionLost), 1);
}
