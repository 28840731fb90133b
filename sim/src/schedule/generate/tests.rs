//! Generated schedules are valid, are the same on every machine, and cover every kind of fault.
#![allow(clippy::unwrap_used, reason = "only tests use it")]

use super::generate;
use super::profile::{Profile, ValidProfile};
use crate::fnv::fnv;
use crate::schedule::check::check;
use crate::schedule::format;
use crate::schedule::model::{
    At, FaultKind, Request, Schedule, ScheduledRequest, Server, Setting, StoreProfile, Target,
    Topology,
};
use std::collections::BTreeMap;
use std::collections::BTreeSet;

const SEEDS: std::ops::Range<u64> = 0..2_000;

#[test]
fn valid_and_repeatable() {
    let profile = ValidProfile::default();
    for seed in SEEDS {
        let schedule = generate(seed, &profile);
        check(&schedule).unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}"));
        if seed % 20 == 0 {
            let text = format::write(&schedule).unwrap();
            assert_eq!(
                format::read("drawn", &text).unwrap(),
                schedule,
                "seed {seed}"
            );
            assert_eq!(generate(seed, &profile), schedule, "seed {seed}");
        }
    }
}

/// Change these hashes only on purpose: seeds that people have noted then give other schedules.
#[test]
fn known_seeds_are_stable() {
    let profile = ValidProfile::default();
    let hashes: Vec<_> = [0, 1, 7, 1_000_000, (1 << 62) + 1]
        .map(|seed| generate(seed, &profile))
        // A new version of the rules does not change what a seed generates.
        .map(|schedule| Schedule { rules: 12, ..schedule })
        .map(|schedule| fnv(&format::write(&schedule).unwrap()))
        .map(|hash| format!("{hash:016x}"))
        .to_vec();
    assert_eq!(
        hashes,
        [
            "eb5c00e8c2c9e68a",
            "6f9fac6df7394119",
            "c5a1134a50ccb3fa",
            "0e086c74e2abcbed",
            "05d8c24e3fd596bc"
        ]
    );
}

#[test]
fn every_kind_and_topology_occurs() {
    let profile = ValidProfile::default();
    let mut kinds: BTreeMap<&str, u32> = BTreeMap::new();
    let mut shapes = BTreeMap::new();
    let mut fault_free = 0;
    let mut three = 0;
    let mut two = 0;
    for seed in SEEDS {
        let schedule = generate(seed, &profile);
        let names: BTreeSet<_> = schedule.faults.iter().map(|f| f.kind.name()).collect();
        for name in names {
            *kinds.entry(name).or_default() += 1;
        }
        for fault in &schedule.faults {
            if let FaultKind::Cut { topology, .. } | FaultKind::Flap { topology, .. } = &fault.kind
            {
                *shapes.entry(shape(topology)).or_insert(0) += 1;
            }
        }
        fault_free += u32::from(schedule.faults.is_empty());
        three += u32::from(schedule.servers.len() == 3);
        let creates = schedule
            .workload
            .iter()
            .filter_map(|request| match &request.what {
                // Features add contexts with other names.
                Request::CreateContext { context } if context.starts_with('c') => Some(context),
                _ => None,
            });
        two += u32::from(creates.collect::<BTreeSet<_>>().len() == 2);
    }
    assert_eq!(
        kinds.len(),
        super::swarm::KINDS.len() + ["manager"].len(),
        "{kinds:?}"
    );
    assert!(kinds.values().all(|count| *count >= 20), "{kinds:?}");
    assert_eq!(shapes.len(), 8, "{shapes:?}");
    assert!(shapes.values().all(|count| *count >= 5), "{shapes:?}");
    assert!((20..=400).contains(&fault_free), "{fault_free}");
    assert!(three > 1_000 && two > 800, "{three} {two}");
}

fn shape(topology: &Topology) -> String {
    match topology {
        Topology::Sides(sides) => {
            let has_store = sides.iter().flatten().any(|t| *t == Target::Store);
            let words = ["none", "one side", "two sides", "three sides"];
            let word = words.get(sides.len()).copied().unwrap_or("many sides");
            format!("{word}{}", if has_store { " and the store" } else { "" })
        }
        Topology::Isolate(_) => "isolate".to_owned(),
        Topology::OneWay(..) => "one way".to_owned(),
        Topology::Bridge(..) => "bridge".to_owned(),
        Topology::MajoritiesRing => "ring".to_owned(),
    }
}

#[test]
fn suite_sets_servers_settings_and_weights() {
    let text = "servers = { least = 3, most = 3 }\nnames = [\"a\", \"b\", \"c\"]\n\
                seed-list = [\"b\", \"a\"]\nsettings.stable-after = \"30s\"\nheal = \"50s\"\n\
                store = \"zookeeper\"\nfaults = { least = 2, most = 2 }\nswarm = false\n";
    let mut profile: Profile = toml::from_str(text).unwrap();
    let names = super::swarm::names();
    profile.weights = names.into_iter().map(|name| (name.to_owned(), 0)).collect();
    profile.weights.insert("pause".to_owned(), 1);
    let profile = profile.validate().unwrap();
    for seed in 0..200 {
        let schedule = generate(seed, &profile);
        check(&schedule).unwrap();
        let names: Vec<_> = schedule.servers.iter().map(|s| s.name.as_str()).collect();
        assert_eq!(names, ["a", "b", "c"]);
        assert!(schedule.servers.iter().all(|s| s.seed_list == ["b", "a"]));
        let stable = schedule.settings.get("stable-after").unwrap();
        assert_eq!(*stable, Setting::Time(At::from_secs(30)));
        assert_eq!(schedule.phases.heal, At::from_secs(50));
        assert_eq!(schedule.store, StoreProfile::Zookeeper);
        let kinds: Vec<_> = schedule.faults.iter().map(|f| f.kind.name()).collect();
        assert_eq!(kinds, ["pause", "pause"]);
    }
}

#[test]
fn combinations_omit_excluded_faults() {
    let text = include_str!("../../../suites/own.toml");
    let suite: crate::run::suite::Suite = toml::from_str(text).unwrap();
    let profile = suite.profile().unwrap();
    for seed in 0..200 {
        let text = format::write(&generate(seed, &profile)).unwrap();
        for never in ["\"clock-", "\"stamp-step\"", "\"stamp-leaps\""] {
            assert!(!text.contains(never), "seed {seed}: {never}");
        }
    }
}

#[test]
fn every_allowed_size_occurs() {
    let text = "servers = { least = 4, most = 9 }\ncontexts = { least = 3, most = 7 }\n";
    let profile = toml::from_str::<Profile>(text).unwrap().validate().unwrap();
    let all: Vec<_> = (0..100).map(|seed| generate(seed, &profile)).collect();
    let servers: BTreeSet<_> = all.iter().map(|schedule| schedule.servers.len()).collect();
    assert_eq!(servers, (4..=9).collect());
    let mut requests = all.iter().flat_map(|schedule| &schedule.workload);
    let context = "c7".to_owned();
    let last = Request::CreateContext { context };
    assert!(requests.any(|request| request.what == last));
}

/// Whether a schedule has each of the features that `everything` combines.
fn parts(schedule: &Schedule) -> [(&'static str, bool); 9] {
    let requests = |is_it: fn(&ScheduledRequest) -> bool| schedule.workload.iter().any(is_it);
    let runs = |is_it: fn(&Server) -> bool| schedule.servers.iter().any(is_it);
    let is_mixed = runs(|server| server.options().relays_drivers())
        && runs(|server| !server.options().relays_drivers());
    let mut faults = schedule.faults.iter();
    [
        ("quotas", !schedule.quotas().unwrap().is_empty()),
        ("spares", runs(|server| server.options().pool().is_some())),
        (
            "grants",
            requests(|request| matches!(request.what, Request::Grant { .. })),
        ),
        ("rows", requests(|request| request.options().rows.is_some())),
        (
            "callbacks",
            requests(|request| request.options().callback.is_some()),
        ),
        ("livy", requests(|request| request.what.is_of_livy())),
        ("overload", !schedule.loads().is_empty()),
        ("both kinds of driver", is_mixed),
        (
            "task crash points",
            faults.any(|fault| fault.options().is_in_background()),
        ),
    ]
}

/// Some runs have all of them together.
#[test]
fn default_suite_has_every_feature() {
    let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
    let mut together = 0;
    for seed in SEEDS {
        let schedule = generate(seed, &ValidProfile::default());
        let parts = parts(&schedule);
        together += u32::from(parts.iter().all(|(_, is_there)| *is_there));
        let setting = |name: &str| schedule.settings.get(name);
        let others = [
            (
                "resets",
                schedule
                    .workload
                    .iter()
                    .any(|request| matches!(request.what, Request::ResetContexts { .. })),
            ),
            (
                "lost drivers",
                schedule.servers[0].options().search_interval.is_some(),
            ),
            ("strategies", setting("quorum-size").is_some()),
            (
                "pages",
                setting("contexts-max") == Some(&Setting::Number(5)),
            ),
            (
                "cleanup faults",
                setting("cleanup-after").is_some() && schedule.phases.heal > At::from_secs(120),
            ),
        ];
        for (name, is_there) in parts.into_iter().chain(others) {
            *counts.entry(name).or_default() += u32::from(is_there);
        }
    }
    assert!(counts.values().all(|count| *count >= 5), "{counts:?}");
    assert!(together >= 2, "{together}");
}

#[test]
fn crash_points_cover_background_tasks() {
    let faults = SEEDS.flat_map(|seed| generate(seed, &ValidProfile::default()).faults);
    let in_tasks = faults.filter(|fault| fault.options().is_in_background());
    let aims = in_tasks.filter_map(|fault| match fault.kind {
        FaultKind::AtAct {
            writes: Some(family),
            ..
        } => Some(family.part().to_owned()),
        FaultKind::AtAct { act, .. } => Some(format!("{act:?}")),
        _ => None,
    });
    let expected = "Read Effect binary call callback context-grants data done job livy-batch \
                    livy-session livy-statement observe quota uploads";
    let aims: BTreeSet<_> = aims.collect();
    for aim in expected.split(' ') {
        assert!(aims.contains(aim), "{aim} is not among {aims:?}");
    }
}

#[test]
fn features_keep_fixed_settings() {
    let fixed = "settings = { jobs-per-context = 7, queued-per-context = 3, contexts-max = 9, \
                 strategy = 'keep-majority', cleanup-after = '600s' }";
    for text in [fixed, "vary-settings = false", "heal = '30s'"] {
        let text =
            format!("{text}\nweights = {{ everything = 100, pages = 100, crash = 0, quotas = 0 }}");
        let profile: Profile = toml::from_str(&text).unwrap();
        let valid = profile.clone().validate().unwrap();
        for seed in 0..100 {
            let mut schedule = generate(seed, &valid);
            schedule
                .settings
                .retain(|name, _| !profile.leaves_open(name));
            assert_eq!(schedule.settings, profile.settings, "seed {seed}");
            let mut own = schedule
                .servers
                .iter()
                .flat_map(|server| server.settings.keys());
            assert!(own.all(|name| profile.leaves_open(name)), "seed {seed}");
            assert!(profile.heal.is_none_or(|heal| heal == schedule.phases.heal));
            assert!(
                schedule
                    .faults
                    .iter()
                    .all(|fault| fault.kind.name() != "crash")
            );
            assert!(schedule.quotas().unwrap().is_empty());
        }
    }
}
