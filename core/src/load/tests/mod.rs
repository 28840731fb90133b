//! Tests of the admission and of the limit. The simulator's suite `overload` tests them in a cluster.

mod model;
mod sites;

use super::admission::WAITING_MAX;
use super::flow::Flow;
use super::limit::{INITIAL, Limit, MAX, MIN, Scope, Target};
use super::*;
use crate::config::Times;
use crate::records::singleton::Epoch;
use crate::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

/// A server whose store always has one read in flight.
struct Server {
    admission: Admission,
    now: Time,
    decided: BTreeMap<EntryId, Decision>,
}

const ROUND_TRIP: Duration = Duration::from_millis(150);

impl Server {
    /// With every seat taken by the user `flood`.
    fn full() -> (Self, Vec<EntryId>) {
        let mut server = Self {
            admission: Admission::new(&Times::default()),
            now: Time::ZERO,
            decided: BTreeMap::new(),
        };
        server.admission.store_called(Time::ZERO);
        server.run(50);
        let seated = server.send(INITIAL, "flood", Class::Write);
        assert_eq!(server.count(&seated, Some(Ok(()))), INITIAL);
        (server, seated)
    }

    fn send(&mut self, count: usize, user: &str, class: Class) -> Vec<EntryId> {
        let arrive = |_| self.admission.arrive(self.now, user, class);
        (0..count).map(arrive).collect()
    }

    fn run(&mut self, round_trips: u32) {
        (0..round_trips).for_each(|_| self.respond_after(ROUND_TRIP));
    }

    fn respond_after(&mut self, took: Duration) {
        let sent = self.now;
        self.now = sent.after(took);
        self.admission.store_responded(self.now, Access::Read, sent);
        self.admission.store_called(self.now);
    }

    fn pause_store(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.now = self.now.after(Duration::from_millis(100));
            self.admission.step(self.now);
        }
    }

    fn count(&mut self, ids: &[EntryId], decision: Option<Decision>) -> usize {
        while let Some((id, decision)) = self.admission.poll_decision() {
            assert_eq!(self.decided.insert(id, decision), None, "decided twice");
        }
        let has = |id: &&EntryId| self.decided.get(id).copied() == decision;
        ids.iter().filter(has).count()
    }
}

#[test]
fn burst_waits_and_is_served() {
    let (mut server, _) = Server::full();
    let burst = server.send(70, "flood", Class::Write);
    assert_eq!(server.count(&burst, None), 70);
    server.run(20);
    assert_eq!(server.count(&burst, Some(Ok(()))), 70);
    assert!(!server.admission.status(server.now).is_overloaded);
    assert_eq!(server.admission.deadline(server.now), None);
}

#[test]
fn standing_queue_refuses_only_its_flow() {
    let (mut server, _) = Server::full();
    let flood = server.send(500, "flood", Class::Write);
    server.run(10);
    let late = server.send(1, "flood", Class::Write);
    assert_eq!(server.count(&late, Some(Err(Refusal::Delay))), 1);
    assert!(server.admission.status(server.now).is_overloaded);
    for (user, class) in [
        ("other", Class::Write),
        ("flood", Class::Read),
        ("flood", Class::Stop),
    ] {
        let other = server.send(1, user, class);
        assert_eq!(server.count(&other, Some(Ok(()))), 1, "{user} {class:?}");
    }
    server.run(20);
    assert_eq!(server.count(&flood, None), 0, "none waits for ever");
    server.run(80);
    assert!(!server.admission.status(server.now).is_overloaded);
}

#[test]
fn interruption_defers_refusals() {
    let interruptions: [fn(&mut Server); 3] = [
        |server| server.admission.see_epoch(server.now, Epoch(2)),
        |server| {
            server
                .admission
                .store_failed(server.now, Access::Read, server.now);
        },
        |server| server.respond_after(ROUND_TRIP * 4),
    ];
    for (interrupt, earlier) in interruptions.into_iter().zip([54, 0, 0]) {
        let (mut server, _) = Server::full();
        server.admission.see_epoch(server.now, Epoch(1));
        interrupt(&mut server);
        server.run(earlier);
        server.send(1_000, "flood", Class::Write);
        for decision in [None, Some(Err(Refusal::Delay))] {
            server.run(14);
            let late = server.send(1, "flood", Class::Write);
            assert_eq!(server.count(&late, decision), 1);
        }
    }
}

/// A kill needs no free seat.
#[test]
fn fewest_seats_go_first() {
    let (mut server, seated) = Server::full();
    let flood = server.send(100, "flood", Class::Write);
    let other = server.send(10, "other", Class::Write);
    let kill = server.send(1, "third", Class::Stop);
    assert_eq!(server.count(&kill, Some(Ok(()))), 1);
    assert_eq!(server.count(&other, None), 6);
    for id in &seated[..6] {
        server.admission.leave(server.now, *id);
    }
    assert_eq!(server.count(&other, Some(Ok(()))), 10);
    assert_eq!(server.count(&flood, None), 100);
}

#[test]
fn abandoned_request_is_never_admitted() {
    let (mut server, _) = Server::full();
    let waiting = server.send(2, "flood", Class::Write);
    server.admission.leave(server.now, waiting[0]);
    server.run(20);
    assert_eq!(server.count(&waiting[..1], None), 1);
    assert_eq!(server.count(&waiting[1..], Some(Ok(()))), 1);
}

#[test]
fn full_queue_drops_from_longest_flow() {
    let (mut server, _) = Server::full();
    let flood = server.send(WAITING_MAX + 1, "flood", Class::Write);
    let full = Some(Err(Refusal::QueueFull));
    assert_eq!(server.count(&flood, full), 1);
    let other = server.send(14, "other", Class::Write);
    assert_eq!(server.count(&other, full), 0);
    assert_eq!(server.count(&flood, full), 11);
    assert_eq!(server.admission.status(server.now).waiting, WAITING_MAX);
}

#[test]
fn deferred_writes_yield_to_new() {
    let (mut server, _) = Server::full();
    let mut old = server.send(100, "flood", Class::Write);
    server.pause_store(10);
    old.extend(server.send(100, "flood", Class::Write));
    let reads = server.send(10, "flood", Class::Read);
    let unavailable = Some(Err(Refusal::StoreUnavailable));
    assert_eq!(server.count(&reads, unavailable), 6);
    assert_eq!(server.count(&old, None), 200);
    server.run(1);
    let new = server.send(1, "flood", Class::Write);
    server.run(9);
    assert_eq!(server.count(&new, Some(Ok(()))), 1);
    assert!(server.count(&old, None) > 100);
    server.run(60);
    assert_eq!(server.count(&old, Some(Ok(()))), 200);
}

/// Four requests get a seat during the outage.
#[test]
fn outage_prefers_newest_impatient_request() {
    let (mut server, seated) = Server::full();
    server.pause_store(2);
    for id in seated {
        server.admission.leave(server.now, id);
    }
    let sent = server.send(100, "flood", Class::Write);
    assert_eq!(server.count(&sent, Some(Ok(()))), 4);
    server.admission.leave(server.now, sent[4]);
    server.run(1);
    assert_eq!(server.count(&sent[99..], Some(Ok(()))), 1);
    assert_eq!(server.count(&sent[5..50], None), 45);
}

#[test]
fn outage_wait_times_out() {
    let (mut server, _) = Server::full();
    let waiting = server.send(3, "flood", Class::Write);
    server.pause_store(29);
    assert_eq!(server.count(&waiting, None), 3);
    server.pause_store(2);
    assert_eq!(
        server.count(&waiting, Some(Err(Refusal::StoreUnavailable))),
        3
    );
    assert!(!server.admission.status(server.now).is_overloaded);
}

#[test]
fn limit_follows_slower_operation() {
    let millis = Duration::from_millis;
    let mut limit = Limit::default();
    let mut now = Time::ZERO;
    let target = Target {
        scope: Scope::Seats,
        timeout: millis(500),
    };
    for (commit_ms, demand, expected) in [
        (1, 1_000, MAX),
        (1, 2, INITIAL),
        (300, 2, INITIAL),
        (300, 1_000, MAX),
        (500, 1_000, MIN),
        (1, 2, INITIAL),
    ] {
        for _ in 0..50 {
            now = now.after(millis(100));
            (0..20).for_each(|_| limit.measure(Access::Read, millis(1), target));
            limit.measure(Access::Commit, millis(commit_ms), target);
            if demand > limit.get() {
                limit.reached();
            }
            limit.adjust(now, target, demand.min(limit.get()));
        }
        assert_eq!(limit.get(), expected, "{commit_ms} ms, {demand} at once");
    }
}

#[test]
fn modest_user_keeps_four_seats() {
    let (mut server, _) = Server::full();
    for _ in 0..200 {
        server.send(INITIAL, "flood", Class::Write);
        server.respond_after(Times::default().store_timeout());
    }
    assert_eq!(server.admission.status(server.now).limit, MIN);
    let modest = server.send(4, "modest", Class::Write);
    assert_eq!(server.count(&modest, Some(Ok(()))), 4);
}

#[test]
fn a5_few_requests_wait_behind_those_of_an_outage() {
    for (has_waited, refused, short) in [
        (true, None, 16),
        (true, Some(Time::ZERO), 4),
        (false, None, 4),
    ] {
        let mut flow = Flow::default();
        flow.refused = refused;
        if has_waited {
            flow.push(EntryId(0), Time::ZERO);
            flow.defer();
        }
        let first = (1..100).position(|id| {
            flow.push(EntryId(id), Time::ZERO);
            !flow.expected_wait(Time::from_millis(1_000)).is_zero()
        });
        assert_eq!(first, Some(short), "{has_waited} {refused:?}");
    }
}
