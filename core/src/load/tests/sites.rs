//! What clients get from a site whose store is distant, stalls or is flooded (rules A4, A9, A10).

use super::model::{BEGIN, Counts, END, Phase, Site};

const PATIENT: u64 = 30_000;

const fn near(from: u64, rate: u64, capacity: u64) -> Phase {
    Phase {
        from,
        rate,
        capacity,
        distance: 1,
        jitter: 0,
        flush: 0,
        batch_interval: 0,
    }
}

#[track_caller]
fn check(phases: &[Phase], patience: u64, holds: impl Fn(Counts) -> bool) {
    for servers in [1, 3] {
        let counts = Site::run(servers, phases, &[patience], 1);
        assert!(
            counts.sent > 0 && holds(counts),
            "{servers} servers, {phases:?}: {counts:?}"
        );
    }
}

#[test]
fn distant_store_serves_all() {
    for (rate, distance, jitter, flush) in [
        (90, 170, 20, 0),
        (20, 690, 0, 0),
        (22, 0, 690, 0),
        (30, 200, 300, 0),
        (40, 1, 0, 400),
    ] {
        let at = |from, percent: u64| Phase {
            distance: distance * percent / 100,
            jitter: jitter * percent / 100,
            flush: flush * percent / 100,
            ..near(from, rate, 4 * rate)
        };
        for phases in [
            vec![at(0, 100)],
            vec![at(0, 0), at(BEGIN, 100)],
            vec![at(0, 0), at(10_000, 100), at(25_000, 0), at(28_000, 100)],
            (0..=20).map(|step| at(step * 1_500, step * 5)).collect(),
        ] {
            check(&phases, PATIENT, |counts| counts.served == counts.sent);
        }
    }
}

/// No usual rate is known yet, and the fall of the distance looks like the effect of a decrease.
#[test]
fn distance_changes_as_load_begins() {
    for (before, peak, after) in [
        (150, 620, 620),
        (150, 620, 420),
        (240, 540, 400),
        (10, 670, 200),
    ] {
        for (begins, lasts) in [(400, 3_000), (400, 4_500), (1_500, 3_000), (2_500, 4_500)] {
            let at = |from, distance| Phase {
                distance,
                ..near(from, 20, 80)
            };
            let phases = [
                at(0, before),
                at(BEGIN + begins, peak),
                at(BEGIN + begins + lasts, after),
            ];
            check(&phases, PATIENT, |counts| counts.served == counts.sent);
        }
    }
}

/// As with PostgreSQL, where the wait for the next batch keeps the time of commits from being level.
#[test]
fn batched_commits_to_a_distant_store_are_no_congestion() {
    for (rate, peak, after) in [(60, 150, 150), (40, 300, 150), (16, 300, 200)] {
        let at = |from, distance| Phase {
            distance,
            jitter: 14,
            batch_interval: 55,
            ..near(from, rate, 800)
        };
        let phases = [at(0, 1), at(BEGIN, peak), at(BEGIN + 2_000, after)];
        for seed in 0..20 {
            let counts = Site::run(1, &phases, &[PATIENT], seed);
            assert_eq!(counts.served, counts.sent, "{phases:?}, {seed}: {counts:?}");
        }
    }
}

#[test]
fn step_refuses_no_impatient_client() {
    for patience in [1_300, 2_000] {
        let at = |from, distance| Phase {
            distance,
            ..near(from, 16, 200)
        };
        let phases = [at(0, 90), at(BEGIN + 300, 480)];
        check(&phases, patience, |counts| counts.refused == 0);
    }
}

/// The step is about as long as the time between a server's operations.
#[test]
fn small_step_refuses_nothing() {
    for (rate, before, after) in [(74, 60, 145), (45, 67, 146), (57, 57, 151)] {
        let at = |from, distance| Phase {
            distance,
            jitter: 50,
            ..near(from, rate, 5 * rate)
        };
        let phases = [at(0, before), at(BEGIN + 650, after)];
        for (servers, seed) in (0..10).flat_map(|seed| [(1, seed), (3, seed)]) {
            let counts = Site::run(servers, &phases, &[PATIENT], seed);
            assert_eq!(counts.refused, 0, "{servers}, {phases:?}, {seed}");
        }
    }
}

/// Several servers keep the queue of such a store level, which looks like distance.
#[test]
fn mild_flood_on_a_tiny_store_is_no_distance() {
    for seed in 0..8 {
        let counts = Site::run(3, &[near(0, 25, 12)], &[5_000], seed);
        let carried = 12 * (END - BEGIN) / 1_000;
        assert!(counts.served >= carried * 3 / 4, "{seed}: {counts:?}");
    }
}

#[test]
fn a_stall_refuses_nothing() {
    let phases = [
        near(0, 200, 600),
        near(6_000, 200, 30),
        near(9_000, 200, 600),
    ];
    check(&phases, PATIENT, |counts| counts.served == counts.sent);
}

#[test]
fn hang_ups_refuse_nothing() {
    for (rate, distance) in [(90, 170), (40, 400), (20, 690)] {
        let far = Phase {
            distance,
            ..near(10_000, rate, 4 * rate)
        };
        for patience in [[PATIENT, 500], [PATIENT, 1_500], [2_000, 5_000]] {
            let counts = Site::run(1, &[near(0, rate, 4 * rate), far], &patience, 1);
            assert!(
                counts.timed_out > 0 && counts.refused == 0,
                "{far:?} {patience:?}: {counts:?}"
            );
        }
    }
}

#[test]
fn pause_refuses_no_new_load() {
    for pause in [700, 1_500, 3_000] {
        let phases = [
            near(0, 150, 300),
            near(BEGIN + 50, 150, 0),
            near(BEGIN + pause, 150, 40),
            near(BEGIN + pause + 1_500, 150, 300),
        ];
        check(&phases, PATIENT, |counts| counts.served == counts.sent);
    }
}

#[test]
fn next_stall_forgets_flood() {
    let phases = [
        near(0, 600, 200),
        near(8_000, 100, 400),
        near(35_000, 100, 20),
        near(38_000, 100, 400),
    ];
    let phases = phases.map(|phase| Phase {
        distance: 30,
        ..phase
    });
    check(&phases, PATIENT, |counts| {
        (BEGIN..35_000).contains(&counts.last_refusal)
    });
}

#[test]
fn flood_is_decided_in_time() {
    for (capacity, distance, patience) in [
        (60, 1, 2_000),
        (30, 1, 2_000),
        (40, 100, 2_000),
        (40, 170, 5_000),
        (40, 400, 5_000),
    ] {
        let carried = capacity * (END - BEGIN) / 1_000;
        check(
            &[Phase {
                distance,
                ..near(0, 200, capacity)
            }],
            patience,
            |counts| counts.served >= carried * 3 / 4 && counts.timed_out <= counts.sent * 3 / 100,
        );
    }
}

#[test]
fn small_store_is_no_stall() {
    let phases = [near(0, 100, 400), near(15_000, 100, 30)];
    check(&phases, 5_000, |counts| {
        counts.timed_out <= counts.sent * 3 / 100
    });
    check(&phases, PATIENT, |counts| {
        counts.refused > 0 && counts.timed_out == 0
    });
    // The seats must grow before this store is late.
    let phases = [near(0, 100, 400), near(15_000, 100, 60)];
    check(&phases, 2_000, |counts| {
        counts.timed_out <= counts.refused / 4
    });
}

#[test]
fn excess_load_is_no_stall() {
    let far = Phase {
        distance: 400,
        ..near(10_000, 180, 4_000)
    };
    let counts = Site::run(1, &[near(0, 180, 4_000), far], &[5_000], 1);
    assert!(counts.timed_out <= counts.sent * 3 / 100, "{counts:?}");
}

#[test]
fn seats_reopen_for_distant_store() {
    let phases = [
        near(0, 300, 60),
        Phase {
            distance: 400,
            ..near(15_000, 20, 60)
        },
    ];
    check(&phases, PATIENT, |counts| counts.last_refusal < 30_000);
}
