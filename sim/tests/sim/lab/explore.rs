//! `doyen-sim explore`, as its users call it.

use super::compare::{call, command_after, succeed};
use std::fs;

/// The cells of each row of a Markdown table that is about two servers.
fn rows_of_two(text: &str) -> Vec<Vec<&str>> {
    let rows = text
        .lines()
        .map(|line| line.split('|').map(str::trim).collect());
    rows.filter(|cells: &Vec<_>| cells.get(1) == Some(&"2"))
        .collect()
}

/// The smallest graphs can be run again.
#[test]
fn two_servers_match_the_book() {
    let folder = tempfile::tempdir().unwrap();
    let called = succeed(folder.path(), "explore --servers 2");
    let page = include_str!("../../../../docs/src/simulation/compare.md");
    assert_eq!(rows_of_two(&called.out), rows_of_two(page));
    assert!(
        called.err.contains("4 graphs, each held for 81s; 16 runs"),
        "{}",
        called.err
    );
    let csv = fs::read_to_string(folder.path().join("doyen-sim-explore/runs.csv")).unwrap();
    assert!(
        csv.contains("graph-2-3,2,s1->s2 s2->s1,keep-oldest,fewest-downed\n"),
        "{csv}"
    );
    assert!(
        csv.contains("graph-2-3,2,s1->s2 s2->s1,classic,split-brain\n"),
        "{csv}"
    );

    let replay = command_after(&called.err, "smallest fewest-downed for keep-oldest");
    assert!(
        succeed(folder.path(), replay)
            .err
            .contains("graph-2-1: pass")
    );
    succeed(folder.path(), &replay.replace("replay", "explain"));
    let again = command_after(&called.err, "smallest split-brain for classic");
    let log = succeed(folder.path(), again);
    let log = log.out + &log.err;
    assert!(log.contains("s2 starts the singleton"), "{log}");
}

#[test]
fn short_hold_downs_nobody() {
    let folder = tempfile::tempdir().unwrap();
    let called = succeed(
        folder.path(),
        "explore --servers 2 --variant doyen --hold 10s",
    );
    let outcomes: Vec<_> = rows_of_two(&called.out)
        .iter()
        .map(|row| (row[2], row[3]))
        .collect();
    assert_eq!(
        outcomes,
        [("nobody-downed", "1"), ("unresolved", "3"), ("total", "4")]
    );
}

#[test]
fn second_fault_shard_passes() {
    let folder = tempfile::tempdir().unwrap();
    let called = succeed(
        folder.path(),
        "explore --second-fault --servers 2 --shard 7/12",
    );
    assert!(
        called.err.contains("8 of 96 cases; 24 runs"),
        "{}",
        called.err
    );
    let stalls = ["", "2", "stall", "fewest-downed", "2", "2", "2", ""];
    assert!(
        rows_of_two(&called.out).contains(&stalls.to_vec()),
        "{}",
        called.out
    );
    let csv = fs::read_to_string(folder.path().join("doyen-sim-explore/runs.csv")).unwrap();
    assert!(
        csv.contains("2,s1-s2,stall,s1,23900,keep-oldest,fewest-downed\n"),
        "{csv}"
    );
}

#[test]
fn bad_input_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    for (arguments, words) in [
        ("--servers 5", "2..=4"),
        ("--second-fault --servers 6", "2..=5"),
        ("--shard 1/2", "--second-fault"),
        ("--second-fault --variant classic", "remove that variant"),
        ("--second-fault --servers 2 --shard 97/97", "only 96 cases"),
        (
            "--second-fault --servers 2 --variant doyen --variant stable-after=30s",
            "other times",
        ),
        ("--hold 0s", "above 0s"),
        ("--variant stable-after=1000s", "up to 2400s"),
        (
            "--servers 3 --variant members-max=2",
            "3 servers have not formed",
        ),
    ] {
        let called = call(folder.path(), &format!("explore {arguments}"));
        assert_eq!(called.code, 3, "{arguments}");
        assert!(called.err.contains(words), "{arguments}: {}", called.err);
    }
}
