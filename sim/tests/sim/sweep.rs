//! The crash-point sweep on the direct backend: every point of an undisturbed run is hit, and none
//! violates an oracle.

use doyen_core::input::Input;
use doyen_core::splitmix::mix;
use doyen_core::store::transaction::CommitOutcome;
use doyen_core::time::Time;
use doyen_sim::backend::Backend;
use doyen_sim::backend::direct::Direct;
use doyen_sim::env::store::EPOCH_MS;
use doyen_sim::judge::Verdict;
use doyen_sim::run::sweep::{Counter, Plan, sweep};
use doyen_sim::run::trial::trial;
use doyen_sim::schedule::fairness;
use doyen_sim::schedule::format::{read, write};
use doyen_sim::schedule::model::{At, CrashAction, FaultKind, OperationKind, Setting};
use doyen_sim::trace::observation::{Ended, Observation, Sink};

const BASE: &str = r#"
format = 1
rules = 1
name = "base"
seed = 5
phases.heal = "20s"
phases.end = "300s"
servers = [
  { name = "s1" },
  { name = "s2", start = "300ms" },
]
workload = [
  { at = "2s", of = "s1", ask = "create-context", context = "c1" },
  { at = "4s", of = "s2", ask = "submit", context = "c1", job = "j1", lasts = "300ms" },
  { at = "8s", of = "s2", ask = "delete-context", context = "c1" },
]
"#;

/// The visible effects of a crash point.
#[derive(Default)]
struct CrashEffects {
    killed: usize,
    paused: usize,
    untold: usize,
    /// Commits that took effect without their senders learning of it.
    unsure: usize,
    /// Commits whose store timestamp is in the future.
    ahead: usize,
}

impl Sink for CrashEffects {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        match observation {
            Observation::Ended {
                how: Ended::Killed, ..
            } => self.killed += 1,
            Observation::Paused { paused: true, .. } => self.paused += 1,
            Observation::Store(written) => {
                self.untold += usize::from(!written.told);
                let soon = EPOCH_MS + at.as_millis() + 60_000;
                self.ahead += usize::from(written.stamp.0 > soon);
            }
            Observation::Input {
                input:
                    Input::Committed {
                        outcome: CommitOutcome::Unknown | CommitOutcome::NotSent { .. },
                        ..
                    },
                ..
            } => self.unsure += 1,
            _ => {}
        }
    }

    fn is_settled(&self) -> bool {
        true
    }
}

#[test]
fn every_point_is_hit() {
    let base = read("base", BASE).unwrap();
    let mut counter = Counter::default();
    Direct.run(&base, &mut counter).unwrap();
    let acts = counter.acts();
    let names: Vec<String> = acts.iter().map(|acts| acts.target.to_string()).collect();
    assert_eq!(names, ["s1", "s2", "driver-of(c1)"]);
    assert!(
        acts.iter()
            .all(|acts| acts.count(OperationKind::Commit) > 0)
    );
    let plan = Plan {
        pauses: vec![At::from_secs(2)],
        acts_max: 2,
        ..Plan::default()
    };
    let mut points = 0;
    for schedule in sweep(&base, &acts, &plan) {
        let mut accidents = CrashEffects::default();
        Direct.run(&schedule, &mut accidents).unwrap();
        let FaultKind::AtAct { act, what, .. } = schedule.faults[0].kind else {
            panic!("{}: no accident", schedule.name);
        };
        let seen = match (what, act) {
            (CrashAction::KillBefore | CrashAction::KillAfter, _) => accidents.killed,
            (CrashAction::PauseBefore | CrashAction::PauseAfter, _) => accidents.paused,
            (CrashAction::LoseAnswer | CrashAction::ActLate, OperationKind::Commit) => {
                accidents.untold
            }
            (CrashAction::Never | CrashAction::StoreLost | CrashAction::CommitsFail, _) => {
                accidents.unsure
            }
            (CrashAction::StampLeaps, _) => accidents.ahead,
            // Lost answers of reads are not shown.
            (CrashAction::LoseAnswer | CrashAction::ActLate, _) => 1,
        };
        assert!(seen > 0, "{}: nothing happened", schedule.name);
        points += 1;
    }
    assert!(points > 40, "{points}");
}

/// Three servers, contexts and jobs, and nothing goes wrong.
const STORY: &str = include_str!("../../../tests/corpus/seed-join-02-all-at-once.toml");
/// About so many points of its sweep are judged, spread over all: half a minute.
const JUDGED: u64 = 200;

#[test]
fn no_point_violates_an_oracle() {
    let mut base = read("story", STORY).unwrap();
    // Some runs last until a driver is lost.
    for (name, millis) in [("driver-lost-after", 20_000), ("driver-stamp", 2_500)] {
        let time = Setting::Time(At::from_millis(millis));
        base.settings.insert(name.to_owned(), time);
    }
    base.phases.end = fairness::end(&base);
    let mut counter = Counter::default();
    Direct.run(&base, &mut counter).unwrap();
    let acts = counter.acts();
    let plan = Plan {
        pauses: vec![At::from_secs(3)],
        ..Plan::default()
    };
    let count = u64::try_from(sweep(&base, &acts, &plan).count()).unwrap();
    let mut passed = 0;
    let mut wrong = Vec::new();
    for (number, schedule) in (0..).zip(sweep(&base, &acts, &plan)) {
        if mix(number) % count >= JUDGED {
            continue;
        }
        match trial(&Direct, &schedule).unwrap().verdict {
            Verdict::Pass => passed += 1,
            Verdict::Undecided(why) => eprintln!("{}: undecided: {why}", schedule.name),
            Verdict::Violation(violation) => {
                let text = write(&schedule).unwrap();
                wrong.push(format!("{violation:?}\n{text}"));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{} wrong:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
    assert!(passed > 100, "{passed} passed");
}
