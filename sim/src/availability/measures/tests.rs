//! The measures and outcomes of timelines that are written by hand.

use super::*;
use crate::lab::exploration::Outcome;
use Change::{Believes, Downed, Fenced, Joined, Paused, Started, Stopped, Store};
use Singleton::{NotHeld, Serving, Starting};

fn second(second: u64) -> Time {
    Time::from_millis(second * 1_000)
}

/// A formed cluster in which server 0 serves, measured from second 10 to second 100.
fn timeline(servers: usize, changes: &[(u64, Change)]) -> Timeline {
    let formation = (0..servers).flat_map(|server| [Started(server), Joined(server)]);
    let formation = formation
        .chain([Believes(0, Serving)])
        .map(|change| (5, change));
    let changes = formation.chain(changes.iter().copied());
    Timeline {
        servers,
        from: second(10),
        until: second(100),
        changes: changes.map(|(at, change)| (second(at), change)).collect(),
    }
}

fn measures(servers: usize, changes: &[(u64, Change)]) -> Measures {
    Measures::of(&timeline(servers, changes))
}

/// Links from each of `from` to each of `to` break at second 10.
fn cut(from: &[usize], to: &[usize]) -> Vec<(u64, Change)> {
    let works = false;
    let links = |&from| {
        to.iter()
            .map(move |&to| (10, Change::Link { from, to, works }))
    };
    from.iter().flat_map(links).collect()
}

/// The cluster's formation does not count.
#[test]
fn quiet_run_costs_nothing() {
    let expected = Measures {
        recovered: true,
        ..Measures::default()
    };
    assert_eq!(measures(3, &[]), expected);
}

/// Without a successor, it lasts until the schedule ends.
#[test]
fn outage_lasts_until_successor_serves() {
    let crash = (10, Stopped(0, Exit::Other));
    let found = measures(
        2,
        &[
            crash,
            (12, Believes(1, Starting)),
            (15, Believes(1, Serving)),
        ],
    );
    assert_eq!((found.no_singleton.as_secs(), found.recovered), (5, true));
    assert_eq!(measures(2, &[crash]).no_singleton.as_secs(), 90);
}

#[test]
fn no_server_time_counts_apart() {
    let found = measures(
        2,
        &[
            (10, Store(0, false)),
            (13, Paused(1, true)),
            (20, Store(0, true)),
        ],
    );
    assert_eq!(
        (found.no_singleton.as_secs(), found.no_server.as_secs()),
        (3, 7)
    );
}

#[test]
fn two_write_only_without_fence() {
    let overlap = [(20, Believes(1, Serving)), (24, Believes(0, NotHeld))];
    let found = measures(2, &overlap);
    assert_eq!(
        (found.two_believe.as_secs(), found.two_write.as_secs()),
        (4, 4)
    );
    let found = measures(2, &[(19, Fenced(Some(1))), overlap[0], overlap[1]]);
    assert_eq!(
        (found.two_believe.as_secs(), found.two_write.as_secs()),
        (4, 0)
    );
    assert_eq!(found.no_singleton.as_secs(), 1);
}

/// The count is the difference between the sides' sizes.
#[test]
fn downing_larger_side_is_needless() {
    let partition = cut(&[0, 1], &[2, 3, 4]);
    for (downed, needless) in [
        (vec![0, 1], 0),
        (vec![2, 3, 4], 1),
        (vec![4, 0, 2, 1, 3], 3),
    ] {
        let downings: Vec<_> = downed.iter().map(|server| (30, Downed(*server))).collect();
        let found = measures(5, &[partition.clone(), downings].concat());
        assert_eq!((found.downed, found.needless), (downed, needless));
    }
}

#[test]
fn paused_or_storeless_member_not_needed() {
    for (faults, needless) in [
        (vec![], 1),
        (vec![(10, Paused(1, true))], 0),
        (vec![(10, Store(1, false))], 0),
        (vec![(10, Store(0, false)), (10, Store(1, false))], 1),
    ] {
        let downing = vec![(30, Downed(1)), (31, Stopped(1, Exit::Downed))];
        let found = measures(2, &[faults, downing].concat());
        assert_eq!((found.downed, found.needless), (vec![1], needless));
    }
    let dead = measures(2, &[(10, Stopped(1, Exit::Other)), (30, Downed(1))]);
    assert!(dead.downed.is_empty());
}

#[test]
fn downed_last_member_loses_cluster() {
    for (exit, lost) in [(Exit::Downed, 1), (Exit::Other, 0)] {
        let changes = [
            (30, Stopped(1, Exit::Downed)),
            (31, Started(1)),
            (32, Stopped(0, exit)),
        ];
        assert_eq!(measures(2, &changes).clusters_lost, lost);
    }
}

#[test]
fn worst_outcome_wins() {
    let restart = |at, server| vec![(at, Stopped(server, Exit::Downed)), (at, Started(server))];
    let rejoin = |at, server| vec![(at, Joined(server))];
    let serve = |at, server| vec![(at, Believes(server, Serving))];
    for (expected, changes) in [
        (Outcome::Unresolved, vec![]),
        (Outcome::FewestDowned, vec![restart(30, 1), rejoin(70, 1)]),
        (
            Outcome::NeedlessDowning,
            vec![restart(30, 2), restart(30, 1), rejoin(70, 1), rejoin(70, 2)],
        ),
        (
            Outcome::DownedTwice,
            vec![restart(30, 1), rejoin(35, 1), restart(50, 1), rejoin(70, 1)],
        ),
        (
            Outcome::NoSingleton,
            vec![restart(30, 0), rejoin(70, 0), serve(70, 1)],
        ),
        (
            Outcome::SplitBrain,
            vec![serve(30, 1), restart(40, 1), rejoin(70, 1)],
        ),
        (Outcome::NotRecovered, vec![restart(30, 1)]),
    ] {
        let timeline = timeline(3, &[cut(&[0], &[1]), changes.concat()].concat());
        assert_eq!(Outcome::of_timeline(&timeline, second(60)), expected);
    }
}
