//! Same schedule, same run.

use super::trace::{base_schedule, run, target, with_fault};
use doyen_core::time::Time;
use doyen_sim::backend::Backend;
use doyen_sim::backend::direct::Direct;
use doyen_sim::judge::Judge;
use doyen_sim::schedule::generate::generate;
use doyen_sim::schedule::generate::profile::Profile;
use doyen_sim::schedule::model::{At, FaultKind, Setting};
use doyen_sim::schedule::settings::config_of;
use doyen_sim::trace::observation::{Observation, Phase, Sink};
use doyen_sim::trace::trail::Tracker;

/// It passes every phase, and every job can be read at every server.
#[test]
fn fault_free_run_completes() {
    let (trace, ran) = run(&base_schedule());
    assert!(trace.serves());
    assert_eq!(trace.phases, [Phase::WarmUp, Phase::Converge, Phase::Final]);
    let reads = trace.count("read", 80_000, u64::MAX);
    assert_eq!(
        reads,
        3 * (16 + 1),
        "each job and the context at each server"
    );
    assert_eq!(trace.count("not-read", 0, u64::MAX), 0);
    assert!(ran.events > 1_000);
}

#[test]
fn same_schedule_same_run() {
    let profile = Profile::default().validate().unwrap();
    for seed in 0..12 {
        let schedule = generate(seed, &profile);
        let config = config_of(&schedule, None).unwrap();
        let once = || {
            let mut tracker = Tracker::default();
            let mut judge = Judge::new(&schedule, config.get()).recorded_by(&mut tracker);
            let ran = Direct.run(&schedule, &mut judge).unwrap();
            (tracker.trail(), ran.events, ran.store)
        };
        let first = once();
        let second = once();
        assert_eq!(first.0, second.0, "seed {seed}");
        assert_eq!((first.1, first.2), (second.1, second.2), "seed {seed}");
    }
}

/// A sink gets all observations in the order of time.
#[derive(Default)]
struct Order(Time);

impl Sink for Order {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        assert!(at >= self.0, "{at} after {}: {observation:?}", self.0);
        self.0 = at;
    }

    fn is_settled(&self) -> bool {
        true
    }
}

#[test]
fn time_is_monotonic_despite_pauses() {
    for name in ["s1", "s2"] {
        let target = target(name);
        let schedule = with_fault(FaultKind::Pause { target });
        Direct.run(&schedule, &mut Order::default()).unwrap();
    }
}

#[test]
fn purpose_seed_changes_the_run() {
    let mut schedule = base_schedule();
    let (first, _) = run(&schedule);
    schedule.seeds.insert("latency".to_owned(), 8);
    let (second, _) = run(&schedule);
    assert_ne!(first.words, second.words);
}

#[test]
fn unknown_setting_is_an_error() {
    let mut schedule = base_schedule();
    let at = Setting::Time(At::from_secs(1));
    schedule.settings.insert("nonsense".to_owned(), at);
    let mut judge = Judge::new(
        &base_schedule(),
        config_of(&base_schedule(), None).unwrap().get(),
    );
    let error = Direct.run(&schedule, &mut judge).unwrap_err();
    assert!(error.0.contains("nonsense"), "{error}");
}
