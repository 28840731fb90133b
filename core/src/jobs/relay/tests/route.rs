//! When a driver moves to another server (rule V5).

use super::*;
use crate::identity::Address;

fn server(port: u16) -> Address {
    Address::new("server", port)
}

/// With the members 1 and 2, and the seed 3.
fn route(driver: u64) -> Route {
    let members = [server(1), server(2)];
    let times = Times::default();
    Route::new(
        Incarnation(driver),
        &times,
        &members,
        &[server(3)],
        Time::ZERO,
    )
}

fn outputs(route: &mut Route) -> Vec<RouteOutput> {
    std::iter::from_fn(|| route.poll_output()).collect()
}

#[track_caller]
fn dialled(route: &mut Route) -> (LinkId, Address) {
    match route.poll_output() {
        Some(RouteOutput::Connect(link, server)) => (link, server),
        other => panic!("{other:?}"),
    }
}

/// Returns the link, and the other member.
fn connect(route: &mut Route) -> (LinkId, Address) {
    let (link, _) = dialled(route);
    route.connected(Time::ZERO, link);
    assert_eq!(route.poll_output(), Some(RouteOutput::Watching));
    (link, route.servers().nth(1).unwrap().clone())
}

#[test]
fn drivers_spread_over_the_members() {
    let on_first = (0..100).filter(|driver| dialled(&mut route(*driver)).1 == server(1));
    assert!((35..=65).contains(&on_first.count()));
}

#[test]
fn move_repeats_reads_but_no_commits() {
    let mut route = route(1);
    let now = Time::ZERO;
    let (old, other) = connect(&mut route);
    let query = Request::Read(Query::default());
    let read = route.request(now, query.clone());
    let commit = route.request(now, Request::Commit(transaction()));
    assert_eq!(outputs(&mut route).len(), 2);
    route.closed(now, old, "reset");
    let unknown = RouteOutput::Complete(commit, Response::Commit(CommitOutcome::Unknown));
    assert_eq!(route.poll_output(), Some(unknown));
    connect(&mut route);
    route.responded(now, old, read, Response::Snapshot(Snapshot::default()));
    route.closed(now, old, "reset");
    assert_eq!(outputs(&mut route), [RouteOutput::Send(read, query)]);
    assert_eq!(route.server(), Some(&other));
}

#[test]
fn members_then_seeds_then_pause() {
    let mut route = route(1);
    let commit = route.request(Time::ZERO, Request::Commit(transaction()));
    for is_seed in [false, false, true] {
        let (link, address) = dialled(&mut route);
        assert_eq!(address == server(3), is_seed);
        route.closed(Time::ZERO, link, "refused");
    }
    assert_eq!(outputs(&mut route), []);
    route.step(route.deadline().unwrap());
    dialled(&mut route);
    route.step(Time::ZERO.after(Route::timeout(&Times::default())));
    let unsent = Response::Unavailable("no server is reachable (server:3: refused)".into());
    assert_eq!(outputs(&mut route), [RouteOutput::Complete(commit, unsent)]);
}

/// But not after a pause of its own.
#[test]
fn idle_driver_leaves_silent_server() {
    let mut route = route(1);
    let (_, other) = connect(&mut route);
    let own = route.server().unwrap().clone();
    for (millis, by) in [
        (60_000, &other),
        (60_000, &own),
        (61_000, &other),
        (62_000, &other),
    ] {
        route.confirmed(Time::from_millis(millis), by);
        assert_eq!(route.server(), Some(&own));
    }
    route.confirmed(Time::from_millis(63_000), &other);
    route.step(route.deadline().unwrap());
    assert_eq!(dialled(&mut route).1, other);
}

#[test]
fn leaves_server_that_cannot_commit() {
    let mut route = route(1);
    let (link, _) = connect(&mut route);
    for (millis, stays) in [(0, true), (1_599, true), (1_600, false)] {
        let now = Time::from_millis(millis);
        let read = route.request(now, Request::Read(Query::default()));
        route.responded(now, link, read, Response::Snapshot(Snapshot::default()));
        let commit = route.request(now, Request::Commit(transaction()));
        route.responded(now, link, commit, Response::Commit(CommitOutcome::Unknown));
        assert_eq!(route.server().is_some(), stays, "{millis}");
    }
}

#[test]
fn prefers_member_that_confirms_heartbeats() {
    let members = [1, 2, 3, 4].map(server);
    for driver in (0..10).map(Incarnation) {
        let mut route = Route::new(driver, &Times::default(), &members, &[], Time::ZERO);
        let (link, other) = connect(&mut route);
        route.confirmed(Time::ZERO, &other);
        route.closed(Time::ZERO, link, "reset");
        route.step(route.deadline().unwrap());
        assert_eq!(dialled(&mut route).1, other);
    }
}

#[test]
fn rare_heartbeats_keep_the_timeout() {
    let mut route = route(1);
    let (_, other) = connect(&mut route);
    for (millis, stays) in [(0, true), (4_000, true), (5_000, true), (6_000, false)] {
        route.confirmed(Time::from_millis(millis), &other);
        assert_eq!(route.server().is_some(), stays, "{millis}");
    }
}

#[test]
fn rare_heartbeats_reveal_a_hung_server() {
    let mut route = route(1);
    let (_, other) = connect(&mut route);
    for (millis, stays) in [(0, true), (4_000, true), (8_000, false)] {
        route.confirmed(Time::from_millis(millis), &other);
        assert_eq!(route.server().is_some(), stays, "{millis}");
    }
}

#[test]
fn rare_heartbeats_spread_the_moves() {
    for (interval_ms, pause_ms) in [(1_010, 899), (3_990, 3_299), (60_000, 3_299)] {
        let mut route = route(3_199);
        let (link, other) = connect(&mut route);
        let own = route.server().unwrap().clone();
        let now = Time::from_millis(interval_ms);
        route.confirmed(Time::ZERO, &own);
        route.confirmed(now, &own);
        route.closed(now, link, "reset");
        assert_eq!(route.deadline().unwrap().since(now).as_millis(), pause_ms);
        route.request(now, Request::Read(Query::default()));
        assert_eq!(dialled(&mut route).1, other);
    }
}
