//! Generated schedules over the real runtime: every oracle, and conformance with a bare core.

use doyen_sim::backend::Backend as _;
use doyen_sim::backend::madsim::{Conformance, Madsim};
use doyen_sim::judge::{Judge, Judgement, Verdict};
use doyen_sim::schedule::generate::generate;
use doyen_sim::schedule::generate::profile::Profile;
use doyen_sim::schedule::model::Schedule;
use doyen_sim::schedule::settings::config_of;

/// The result of a schedule, or why it could not be run.
fn judged(schedule: &Schedule) -> Result<(Judgement, Conformance), String> {
    let schedule = schedule.clone();
    let thread = std::thread::spawn(move || {
        let config = config_of(&schedule, schedule.servers.first()).unwrap();
        let mut judge = Judge::new(&schedule, config.get());
        let (ran, recording) = Madsim
            .record(&schedule, &mut judge)
            .map_err(|fault| fault.to_string())?;
        let conformance = recording.check().unwrap_or_else(|error| panic!("{error}"));
        Ok((judge.judge(&ran), conformance))
    });
    thread.join().map_err(|_| "it panicked".to_owned())?
}

/// `MADSIM_SEEDS=200..300` runs others than the first few.
fn seeds() -> std::ops::Range<u64> {
    let variable = std::env::var("MADSIM_SEEDS").ok();
    let range = variable.as_deref().and_then(|text| {
        let (first, end) = text.split_once("..")?;
        Some(first.parse().ok()?..end.parse().ok()?)
    });
    range.unwrap_or(1..13)
}

#[test]
fn generated_schedules_pass_and_conform() {
    let profile = Profile::default().validate().unwrap();
    let mut passed = 0;
    let mut undecided = Vec::new();
    let mut wrong = Vec::new();
    for seed in seeds() {
        match judged(&generate(seed, &profile)) {
            Ok((judgement, _)) => match judgement.verdict {
                Verdict::Pass => passed += 1,
                Verdict::Undecided(why) => undecided.push(format!("{seed}: {why}")),
                Verdict::Violation(violation) => wrong.push(format!("{seed}: {violation:?}")),
            },
            Err(why) => wrong.push(format!("{seed}: {why}")),
        }
    }
    eprintln!("{passed} passed, undecided {undecided:#?}");
    assert!(passed > 0, "nothing was decided");
    assert!(wrong.is_empty(), "{} wrong: {wrong:#?}", wrong.len());
}

#[test]
#[ignore = "prints one seed: MADSIM_SEED=59"]
fn print_one_seed() {
    let seed = std::env::var("MADSIM_SEED").unwrap().parse().unwrap();
    let profile = Profile::default().validate().unwrap();
    let schedule = generate(seed, &profile);
    let thread = std::thread::spawn(move || {
        let config = config_of(&schedule, schedule.servers.first()).unwrap();
        let mut watcher = crate::watcher::Watcher::default();
        let mut judge = Judge::new(&schedule, config.get()).recorded_by(&mut watcher);
        let ran = Madsim.run(&schedule, &mut judge);
        eprintln!("{:?}", ran.map(|ran| judge.judge(&ran).verdict));
        for line in watcher.lines {
            eprintln!("{line}");
        }
    });
    thread.join().unwrap();
}
