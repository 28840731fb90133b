//! Checks the model with Stateright, and shows what each guard is for.
//!
//! A check also fails if a step never commits, or if one of ten situations never arises, such as
//! two servers that both act as the holder. `cargo xtask ci --part model` runs the larger models.

mod cluster;
mod promises;
mod state;

use cluster::{Cluster, Size, Without};
use doyen_model::Record;
use promises::Promise;
use state::Kind;
use stateright::{Checker, HasDiscoveries, Model};
use std::collections::BTreeSet;

const TWO: Size = size(2, 1, 1);
/// The longest counterexample that is searched for.
const DEPTH_MAX: usize = 11;

/// For each guard, a promise that is broken without it.
const NEEDED: &[(Kind, Record, Promise)] = {
    use Kind::*;
    use Promise::*;
    use Record::{Cluster, Pulse, Singleton, Split};
    &[
        (Bootstrap, Cluster, NoSplitBrain),
        (Rebootstrap, Cluster, NoSplitBrain),
        (Rebootstrap, Singleton, OneHolderPerEpoch),
        (Rebootstrap, Pulse, LiveClusterStays),
        (Admit, Cluster, NoSplitBrain),
        (Admit, Singleton, HolderIsMember),
        (Remove, Cluster, NoSplitBrain),
        (Remove, Singleton, HolderIsMember),
        (RemoveUnlessAnswered, Cluster, NoSplitBrain),
        (RemoveUnlessAnswered, Singleton, HolderIsMember),
        (RemoveUnlessAnswered, Split, AnswersCount),
        (Announce, Cluster, DownedServersDecideNothing),
        (Announce, Split, AnswersCount),
        (Challenge, Singleton, SilentHolderIsReplaceable),
        (Challenge, Pulse, SilentHolderIsReplaceable),
        (TakeFromSilent, Cluster, HolderIsMember),
        (TakeFromSilent, Pulse, ResponsiveHolderStays),
        (TakeFromDead, Cluster, HolderIsMember),
        (TakeFromDead, Singleton, OneHolderPerEpoch),
        (HandOver, Cluster, HolderIsMember),
        (HandOver, Singleton, OneHolderPerEpoch),
        (Heartbeat, Singleton, SingleEffectiveSingleton),
        (Decide, Singleton, SingleEffectiveSingleton),
    ]
};

const REDUNDANT: [(Kind, Record); 2] = [
    // One heartbeat answers all challenges of an epoch, so they may overwrite each other.
    (Kind::Challenge, Record::Challenge),
    // The challenge checked `singleton`, and every move since has advanced `pulse` (S9).
    (Kind::TakeFromSilent, Record::Singleton),
];

const fn size(servers: usize, restarts: usize, delays: usize) -> Size {
    Size {
        servers,
        restarts,
        delays,
    }
}

/// Visits every state, and returns their number.
fn verify(size: Size, without: &[Without]) -> usize {
    let checker = Cluster::new(size, without).checker();
    let checker = checker
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    checker.assert_properties();

    let taken = checker.model().taken.lock().expect("no panic");
    let guards = taken
        .iter()
        .flat_map(|(kind, records)| records.iter().map(|record| (*kind, *record)));
    let explained = NEEDED.iter().map(|(kind, record, _)| (*kind, *record));
    assert_eq!(
        guards.collect::<BTreeSet<_>>(),
        explained.chain(REDUNDANT).collect(),
        "every step must commit, and each of its guards must be needed or redundant"
    );
    checker.unique_state_count()
}

/// Also compares the number of states with the book, so that the search cannot shrink unnoticed.
fn verify_as_documented(servers: usize, restarts: usize, delays: usize) {
    let states = verify(size(servers, restarts, delays), &[]);
    let row = format!("| {servers} | {restarts} | {delays} | {states} |");
    let page = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/src/simulation/coverage.md"
    );
    let text = std::fs::read_to_string(page).expect("the book's page");
    assert!(
        text.replace(',', "").contains(&row),
        "{page} lacks the row {row}"
    );
}

/// Prints a shortest run that breaks the promise.
fn refute(without: Without, promise: Promise) {
    let mut names = promises::promises()
        .into_iter()
        .map(|property| property.name);
    let name = names
        .find(|name| *name == format!("{promise:?}"))
        .expect("a property");
    // Stateright reports the last counterexample that it met, so the depth grows step by step.
    let run = (1..=DEPTH_MAX).find_map(|depth| {
        let mut model = Cluster::new(TWO, &[without]);
        model.is_exact = true;
        let checker = model.checker().target_max_depth(depth);
        checker.spawn_bfs().join().discovery(name)
    });
    let run = run.unwrap_or_else(|| panic!("{name} holds without {without:?}"));
    eprintln!(
        "without {without:?}, {name} fails: {:?}",
        run.into_actions()
    );
}

#[test]
fn two_servers() {
    verify_as_documented(2, 1, 1);
}

#[test]
fn three_servers() {
    verify_as_documented(3, 0, 1);
}

#[test]
fn guards_are_needed() {
    for &(kind, record, promise) in NEEDED {
        refute(Without::Guard(kind, record), promise);
    }
}

#[test]
fn other_rules_are_needed() {
    refute(Without::JoinGeneration, Promise::NoResurrection);
    refute(Without::NewIncarnation, Promise::NoResurrection);
    refute(
        Without::Write(Kind::Remove, Record::Singleton),
        Promise::HolderIsMember,
    );
    refute(
        Without::Write(Kind::TakeFromDead, Record::Pulse),
        Promise::LiveClusterStays,
    );
}

#[test]
fn two_guards_are_redundant() {
    let without = REDUNDANT.map(|(kind, record)| Without::Guard(kind, record));
    verify(TWO, &without);
    verify(size(3, 0, 1), &without);
}

#[test]
#[ignore = "large bounds"]
fn two_servers_with_two_restarts() {
    verify_as_documented(2, 2, 1);
}

#[test]
#[ignore = "large bounds"]
fn two_servers_with_two_delays() {
    verify_as_documented(2, 1, 2);
}

#[test]
#[ignore = "large bounds"]
fn two_servers_with_three_delays() {
    verify_as_documented(2, 0, 3);
}

#[test]
#[ignore = "large bounds"]
fn three_servers_with_a_restart() {
    verify_as_documented(3, 1, 1);
}

#[test]
#[ignore = "large bounds"]
fn three_servers_with_two_delays() {
    verify_as_documented(3, 0, 2);
}
