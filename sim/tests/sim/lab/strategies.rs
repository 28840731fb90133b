//! Split-brain strategies: who survives a partition, their settings, and the suite that varies them.

use doyen_core::config::Strategy;
use doyen_core::output::StopReason;
use doyen_core::time::Time;
use doyen_sim::backend::direct::Direct;
use doyen_sim::judge::Verdict;
use doyen_sim::run::suite::Suite;
use doyen_sim::run::trial::recorded;
use doyen_sim::schedule::format;
use doyen_sim::schedule::generate::generate;
use doyen_sim::schedule::generate::profile::Profile;
use doyen_sim::schedule::model::{Schedule, Setting};
use doyen_sim::schedule::settings::config_of;
use doyen_sim::trace::observation::{Ended, Observation, Sink};
use std::collections::BTreeSet;
use std::path::Path;

/// The servers that were downed.
#[derive(Default)]
struct Downed(BTreeSet<String>);

impl Sink for Downed {
    fn seen(&mut self, _: Time, observation: &Observation<'_>) {
        if let Observation::Ended { identity, how, .. } = observation
            && matches!(how, Ended::Stopped(StopReason::LeftOut { .. }))
        {
            self.0.insert(identity.address.host().to_owned());
        }
    }

    fn is_settled(&self) -> bool {
        true
    }
}

/// Servers named by letters, oldest first, and partitioned at the slashes: `ab/cde`.
fn schedule(settings: &str, sides: &str) -> Result<Schedule, String> {
    let names = |side: &str| side.chars().map(String::from).collect::<Vec<_>>();
    let sides: Vec<_> = sides.split('/').map(names).collect();
    let servers = sides.iter().flatten().enumerate();
    let servers = servers.map(|(age, name)| format!("{{ name = {name:?}, start = \"{age}s\" }}"));
    let text = format!(
        r#"format = 1
        rules = 24
        seed = 1
        settings = {{ unreachable-after = "2s", stable-after = "5s", {settings} }}
        phases = {{ heal = "25s", end = "600s" }}
        servers = [{}]
        faults = [{{ at = "10s", until = "25s", kind = "partition", topology.sides = {sides:?} }}]"#,
        servers.collect::<Vec<_>>().join(", ")
    );
    format::read("test.toml", &text).map_err(|error| error.to_string())
}

/// Without a preferred side, exactly one survives.
#[test]
fn preferred_side_survives() {
    let oldest = "strategy = 'keep-oldest'";
    let majority = "strategy = 'keep-majority'";
    let quorum = |size| format!("strategy = 'static-quorum', quorum-size = {size}");
    for (settings, sides, may_be_downed) in [
        (oldest, "ab/cde", &["cde"][..]),
        (majority, "ab/cde", &["ab"]),
        (&quorum(3), "ab/cde", &["ab"]),
        (oldest, "cd/ab", &["ab"]),
        (majority, "cd/ab", &["cd"]),
        (&quorum(2), "a/bcde", &["a"]),
        (&quorum(2), "ab/cd", &["ab", "cd"]),
        (&quorum(3), "ab/cd", &["ab", "cd"]),
        (majority, "a/b/c", &["ab", "ac", "bc"]),
    ] {
        let mut downed = Downed::default();
        let trial = recorded(&Direct, &schedule(settings, sides).unwrap(), &mut downed);
        assert_eq!(trial.unwrap().verdict, Verdict::Pass, "{settings}: {sides}");
        let downed: String = downed.0.into_iter().collect();
        let is_expected = may_be_downed.contains(&downed.as_str());
        assert!(is_expected, "{settings}: of {sides}, {downed} were downed");
    }
}

#[test]
fn invalid_strategy_is_refused() {
    for (settings, words) in [
        (
            "strategy = 'down-all'",
            "`down-all`: expected `keep-oldest`",
        ),
        ("strategy = 'random'", "`random`: expected `keep-oldest`"),
        ("strategy = 2", "`2`: expected `keep-oldest`"),
        ("strategy = 'static-quorum'", "needs `quorum-size`"),
        ("quorum-size = 0", "`0`: expected a whole number"),
        ("join-retry = 'soon'", "`soon`: expected a time"),
    ] {
        let error = schedule(settings, "a/b").unwrap_err();
        assert!(error.contains(words), "{error}");
    }
    let profile: Profile = toml::from_str("settings.strategy = 'static-quorum'").unwrap();
    let error = profile.validate().unwrap_err().to_string();
    assert!(error.contains("needs `quorum-size`"), "{error}");
}

#[test]
fn faults_are_independent_of_strategy() {
    let with = |text: &str| toml::from_str::<Profile>(text).unwrap().validate().unwrap();
    for strategy in ["keep-majority", "random"] {
        let profile = with(&format!("settings.strategy = '{strategy}'"));
        for seed in 0..50 {
            let mut schedule = generate(seed, &profile);
            let own = schedule
                .servers
                .iter_mut()
                .map(|server| &mut server.settings);
            for settings in own.chain([&mut schedule.settings]) {
                assert_ne!(
                    settings.remove("strategy"),
                    Some(Setting::Word("random".into()))
                );
                settings.remove("quorum-size");
            }
            let plain = generate(seed, &with("weights.strategies = 0"));
            assert_eq!(schedule, plain, "{strategy}");
        }
    }
}

#[test]
fn suite_draws_all_and_mixed_strategies() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("suites/strategies.toml");
    let profile = Suite::read(&file).unwrap().profile().unwrap();
    let mut names = BTreeSet::new();
    let mut disagreeing = 0;
    for seed in 0..100 {
        let schedule = generate(seed, &profile);
        let text = format::write(&schedule).unwrap();
        assert_eq!(format::read("drawn.toml", &text).unwrap(), schedule);
        let strategy = |server| config_of(&schedule, Some(server)).unwrap().strategy();
        let strategies: BTreeSet<_> = schedule.servers.iter().map(strategy).collect();
        disagreeing += usize::from(strategies.len() > 1);
        names.extend(strategies.into_iter().map(Strategy::name));
    }
    assert_eq!(names.len(), Strategy::NAMES.len());
    assert!((10..50).contains(&disagreeing), "{disagreeing}");
}
