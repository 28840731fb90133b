//! Every kind of fault hits its targets, has a visible effect, and is undone.

use super::trace::{BEGINS, ENDS, Trace, base_schedule, run, target, with_fault};
use doyen_sim::schedule::model::{At, Fault, FaultKind, LaunchFault, Request, Topology};

type Shows = fn(&Trace) -> bool;

fn isolate(name: &str) -> Topology {
    Topology::Isolate(vec![target(name)])
}

/// Runs the schedule with each of these; `shows` must hold, and all serve at the end.
#[track_caller]
fn each(cases: Vec<(&'static str, FaultKind, usize, Shows)>) {
    for (name, kind, hits, shows) in cases {
        let (trace, _) = run(&with_fault(kind));
        let begun = trace.hits.first().expect("it begins");
        assert!(begun.0 && begun.1.len() == hits, "{name} hits {begun:?}");
        assert!(trace.hits.iter().any(|(begins, _)| !begins), "{name} ends");
        assert!(shows(&trace), "{name} does not show");
        assert!(trace.serves(), "{name}: they serve afterwards");
    }
}

#[test]
fn partitions() {
    let cut = |topology, refuses| FaultKind::Cut { topology, refuses };
    let names = |all: &[&str]| all.iter().map(|name| target(name)).collect::<Vec<_>>();
    each(vec![
        ("cut", cut(isolate("s3"), false), 1, |trace| {
            trace.at("beat", 2) == 0 && trace.at("beat", 1) > 30 && trace.at("link-refused", 2) == 0
        }),
        ("firewall", cut(isolate("s3"), true), 1, |trace| {
            trace.during("link-refused") > 0 && trace.during("link-down") > 0
        }),
        (
            "one way",
            cut(Topology::OneWay(names(&["s1"]), names(&["s2"])), false),
            2,
            |trace| trace.at("beat", 1) <= 6 && trace.at("beat", 2) > 30,
        ),
        (
            "store side",
            cut(
                Topology::Sides(vec![names(&["s1"]), names(&["s2", "store"])]),
                false,
            ),
            2,
            |trace| trace.during("unknown") + trace.during("read-failed") > 0,
        ),
        (
            "bridge",
            cut(
                Topology::Bridge(names(&["s1"]), target("s2"), names(&["s3"])),
                false,
            ),
            2,
            |trace| trace.at("beat", 2) <= 6 && trace.at("beat", 1) > 30,
        ),
        ("ring", cut(Topology::MajoritiesRing, false), 3, |trace| {
            trace.at("beat", 1) <= 6 && trace.at("beat", 2) > 30
        }),
    ]);
}

#[test]
fn faults_of_links() {
    let millis = At::from_millis;
    let names = |all: &[&str]| all.iter().map(|name| target(name)).collect::<Vec<_>>();
    let bad = |loss, duplicate, reorder| FaultKind::Link {
        from: vec![target("s1")],
        to: Vec::new(),
        latency: millis(20),
        jitter: millis(5),
        loss,
        burst: 3,
        duplicate,
        reorder,
    };
    let flap = |refuses| FaultKind::Flap {
        topology: isolate("s1"),
        refuses,
        period: millis(800),
        cut: millis(400),
    };
    each(vec![
        (
            "flap",
            flap(false),
            1,
            // Partitioned half of the time. Buffered packets arrive at the next repair.
            |trace| trace.count("beat", 10_000, 10_390) < 12 && trace.at("beat", 1) > 15,
        ),
        ("flap of a firewall", flap(true), 1, |trace| {
            trace.during("link-refused") > 0
        }),
        (
            "swizzle",
            FaultKind::Swizzle {
                targets: names(&["s1", "s2"]),
                step: millis(300),
            },
            2,
            |trace| {
                trace.count("beat", 10_320, 10_590) == 0 && trace.count("beat", 11_400, ENDS) > 30
            },
        ),
        ("loss", bad(900, 0, 0), 1, |trace| {
            trace.during("beat") < trace.count("beat", 5_500, 9_500) * 2 / 3
        }),
        ("duplicates", bad(0, 500, 0), 1, |trace| {
            trace.during("beat-twice") + trace.during("beat-old") > 10
        }),
        ("reorder", bad(0, 0, 500), 1, |trace| {
            trace.during("beat-old") > 5
        }),
        (
            "replay",
            FaultKind::Replay {
                from: target("s1"),
                to: target("s2"),
            },
            2,
            |trace| {
                trace.count("message", BEGINS, BEGINS + 10)
                    > trace.count("message", BEGINS - 20, BEGINS - 10) + 5
            },
        ),
    ]);
}

#[test]
fn faults_of_processes() {
    each(vec![
        (
            "pause",
            FaultKind::Pause {
                target: target("singleton-host"),
            },
            1,
            |trace| trace.during("paused") == 1 && trace.after("resumed") == 1,
        ),
        (
            "crash",
            FaultKind::Crash {
                target: target("oldest"),
            },
            1,
            |trace| trace.during("killed") == 1 && trace.count("began", ENDS, ENDS + 10) == 1,
        ),
        (
            "crash loop",
            FaultKind::CrashLoop {
                target: target("s2"),
                every: At::from_millis(900),
            },
            1,
            |trace| trace.during("killed") == 5,
        ),
        (
            "crash all",
            FaultKind::CrashAll { drivers: false },
            3,
            |trace| trace.during("killed") == 3 && trace.during("engine-ended") == 0,
        ),
        (
            "power off",
            FaultKind::CrashAll { drivers: true },
            4,
            |trace| {
                trace.during("killed") == 4 && trace.count("engine-ended", BEGINS, BEGINS + 1) == 1
            },
        ),
        (
            "leave",
            FaultKind::Leave {
                target: target("leader"),
            },
            1,
            |trace| trace.during("ended") == 1 && trace.count("began", ENDS, ENDS + 10) == 1,
        ),
        (
            "start",
            FaultKind::Start {
                target: target("s1"),
            },
            1,
            |trace| trace.during("began") == 0,
        ),
    ]);
}

#[test]
fn faults_of_clocks() {
    let s1 = || target("s1");
    each(vec![
        (
            "drift",
            FaultKind::ClockDrift {
                target: s1(),
                ppm: 200_000,
            },
            1,
            |trace| {
                trace.during("clock-fast") > 20
                    && trace.count("clock-fast", ENDS + 500, u64::MAX) == 0
            },
        ),
        (
            "step",
            FaultKind::ClockStep {
                target: s1(),
                by: At::from_secs(60),
                suspended: false,
            },
            1,
            |trace| trace.during("clock-jumped") == 1,
        ),
        (
            "suspend",
            FaultKind::ClockStep {
                target: s1(),
                by: At::from_secs(3),
                suspended: true,
            },
            1,
            |trace| {
                let resumed = trace.count("resumed", BEGINS + 3_000, BEGINS + 3_001);
                trace.during("paused") >= 1 && resumed == trace.during("paused")
            },
        ),
        (
            "freeze",
            FaultKind::ClockFreeze { target: s1() },
            1,
            |trace| {
                trace.during("clock-still") > 20
                    && trace.count("clock-still", ENDS + 10, u64::MAX) == 0
            },
        ),
        (
            "stamps",
            FaultKind::StampStep { millis: 50_000 },
            0,
            |trace| {
                trace.during("stamp-ahead") > 0 && trace.count("stamp-ahead", ENDS, u64::MAX) == 0
            },
        ),
    ]);
}

#[test]
fn faults_of_the_store() {
    let s1 = || vec![target("s1")];
    each(vec![
        (
            "slow",
            FaultKind::StoreSlow {
                targets: s1(),
                latency: At::from_millis(1_000),
            },
            1,
            |trace| trace.during("read-failed") > 2 && trace.during("untold") > 0,
        ),
        (
            "too slow for any operation: each still ends at its timeout",
            FaultKind::StoreSlow {
                targets: s1(),
                latency: At::from_secs(6),
            },
            1,
            |trace| trace.during("read-failed") > 3 && trace.during("untold") > 0,
        ),
        (
            "away",
            FaultKind::StoreAway {
                targets: s1(),
                refuses: false,
            },
            1,
            |trace| trace.during("read-failed") > 0 && trace.during("not-sent") == 0,
        ),
        (
            "refusing",
            FaultKind::StoreAway {
                targets: Vec::new(),
                refuses: true,
            },
            0,
            |trace| trace.during("not-sent") > 0 && trace.during("written") == 0,
        ),
        (
            "session",
            FaultKind::SessionLost {
                targets: Vec::new(),
            },
            0,
            |trace| trace.during("everything") >= 3,
        ),
        (
            "answers",
            FaultKind::AnswersLost {
                targets: s1(),
                permille: 1_000,
            },
            1,
            |trace| trace.during("untold") > 0 && trace.after("unknown") > 0,
        ),
        (
            "events",
            FaultKind::EventsMerged {
                targets: s1(),
                permille: 800,
            },
            1,
            |trace| trace.during("changed") < trace.count("changed", 14_000, 18_000) * 3,
        ),
    ]);
}

#[test]
fn faults_of_engines() {
    let driver = || target("driver-of(c1)");
    each(vec![
        (
            "engine",
            FaultKind::EngineDeath { target: driver() },
            1,
            |trace| trace.during("engine-died") == 1 && trace.during("ended") == 1,
        ),
        (
            "pid",
            FaultKind::PidReused { target: driver() },
            1,
            |trace| trace.during("killed") == 1 && trace.during("engine-ended") == 1,
        ),
    ]);
}

/// Its driver dies a little later: without its lock file nothing proves that.
#[test]
fn lost_data_prevents_death_proof() {
    for (lost, proofs) in [(false, 1), (true, 0)] {
        let target = || target("driver-of(c1)");
        let mut schedule = with_fault(FaultKind::Crash { target: target() });
        if lost {
            let kind = FaultKind::DataLost { target: target() };
            let at = At::from_millis(BEGINS - 500);
            schedule.faults.push(Fault::new(at, kind));
        }
        let (trace, _) = run(&schedule);
        assert_eq!(trace.after("proved-dead").min(1), proofs, "{lost}");
    }
}

/// Its driver dies after the server is back: the lock file is no longer there to prove it.
#[test]
fn restart_with_or_without_data() {
    for (lost, proofs) in [(false, 1), (true, 0)] {
        let crash = |whom| FaultKind::Crash {
            target: target(whom),
        };
        let mut schedule = with_fault(crash("s1"));
        schedule.servers.truncate(1);
        schedule.workload.truncate(1);
        schedule.workload[0].of = target("s1");
        let mut add = |at, kind| schedule.faults.push(Fault::new(At::from_millis(at), kind));
        if lost {
            let target = target("s1");
            add(BEGINS + 500, FaultKind::DataLost { target });
        }
        add(ENDS + 2_000, crash("driver-of(c1)"));
        let (trace, _) = run(&schedule);
        assert_eq!(trace.after("proved-dead").min(1), proofs, "{lost}");
    }
}

/// The context is deleted while its engine ignores SIGTERM, so it needs SIGKILL.
#[test]
fn ignored_sigterm_delays_engine_exit() {
    for ignores in [false, true] {
        let kind = if ignores {
            FaultKind::IgnoresTerm {
                target: target("driver-of(c1)"),
            }
        } else {
            FaultKind::StampStep { millis: 1 }
        };
        let mut schedule = with_fault(kind);
        let mut request = schedule.workload[0].clone();
        request.at = At::from_millis(BEGINS + 500);
        request.what = Request::DeleteContext {
            context: "c1".to_owned(),
        };
        schedule.workload.push(request);
        let (trace, _) = run(&schedule);
        let soon = trace.count("engine-ended", BEGINS + 500, BEGINS + 2_500);
        let late = trace.count("engine-ended", BEGINS + 2_500, ENDS);
        assert_eq!((soon, late), if ignores { (0, 1) } else { (1, 0) });
    }
}

/// A second context is created while launches misbehave.
#[test]
fn launches_misbehave() {
    let cases: [(LaunchFault, Shows); 5] = [
        (LaunchFault::Late, |trace| {
            trace.after("driver-started") >= 1
        }),
        (LaunchFault::Doubled, |trace| {
            // Where the lock does not help, two drivers start; only one takes the context.
            trace.after("driver-started") >= 1 && trace.after("engine-started") == 1
        }),
        (LaunchFault::Unreported, |trace| {
            trace.during("launched") == 0 && trace.after("engine-started") == 1
        }),
        (LaunchFault::Failing, |trace| {
            trace.during("not-launched") >= 1
        }),
        (LaunchFault::Orphaned, |trace| {
            let killed = trace.words.iter().find(|(_, _, word)| *word == "killed");
            let gone = trace.words.iter().filter(|(at, _, word)| {
                *word == "engine-ended" && killed.is_some_and(|(killed, ..)| at > killed)
            });
            let killed = killed.unwrap().0;
            let gone = gone.map(|event| event.0).next().unwrap();
            (3_000..5_000).contains(&(gone - killed))
        }),
    ];
    for (how, shows) in cases {
        let mut schedule = base_schedule();
        for server in ["s1", "s2", "s3"] {
            let kind = FaultKind::Launches {
                target: target(server),
                how,
            };
            let fault = Fault::new(At::from_millis(BEGINS), kind).until(At::from_millis(ENDS));
            schedule.faults.push(fault);
        }
        let context = "c2".to_owned();
        let mut request = schedule.workload[0].clone();
        request.at = At::from_millis(BEGINS + 100);
        request.what = Request::CreateContext { context };
        schedule.workload.push(request);
        if how == LaunchFault::Orphaned {
            let kind = FaultKind::Crash {
                target: target("driver-of(c2)"),
            };
            schedule
                .faults
                .push(Fault::new(At::from_millis(BEGINS + 2_000), kind));
        }
        let (trace, _) = run(&schedule);
        assert!(shows(&trace), "{how:?}");
        assert!(trace.serves(), "{how:?}");
    }
}

#[test]
fn vacant_role_hits_nobody() {
    let kind = FaultKind::Pause {
        target: target("driver-of(absent)"),
    };
    let (trace, _) = run(&with_fault(kind));
    assert_eq!(trace.hits.first(), Some(&(true, Vec::new())));
    assert_eq!(trace.after("paused"), 0);
}

/// A partition of less than five seconds breaks no connection, since TCP retransmits.
#[test]
fn only_long_partitions_break_connections() {
    let kind = FaultKind::Cut {
        topology: isolate("s3"),
        refuses: false,
    };
    let (short, _) = run(&with_fault(kind.clone()));
    assert_eq!(short.after("link-down"), 0);
    let mut schedule = with_fault(kind);
    schedule.faults[0].until = Some(At::from_millis(BEGINS + 9_000));
    let (long, _) = run(&schedule);
    assert!(long.count("link-down", BEGINS + 4_900, BEGINS + 9_000) >= 4);
    assert!(long.count("link-silent", BEGINS + 4_900, BEGINS + 9_000) >= 4);
}
