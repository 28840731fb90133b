//! What a node tells its service, and what the service's handle knows.

use super::host::{Host, failed_read, new_node};
use crate::cluster::Action;
use crate::input::{Command, Input, LinkEvent, RequestId};
use crate::load::Priority;
use crate::output::ClusterEvent;
use crate::store::transaction::{CommitOutcome, Query};
use crate::tests::world::{ms, s};
use crate::time::Stamp;

#[test]
fn a_new_node_has_a_timer() {
    assert!(new_node().poll_timeout().is_some());
}

#[test]
fn stopping_holder_releases_the_singleton() {
    let mut host = Host::new(&[1], 1);
    host.tell(Input::Command(Command::Leave));
    host.run_until(10_000);
    assert_eq!(host.probe().calls, ["acquired", "released"]);
}

#[test]
fn request_is_delivered_and_followed_by_a_step() {
    let mut host = Host::new(&[1, 2], 2);
    let steps = host.probe().steps;
    let now = host.now.after(ms(1));
    host.node.request(now, RequestId(7), ());
    assert_eq!(
        host.node.poll_action(),
        Some(Action::Response(RequestId(7), now))
    );
    assert_eq!(host.probe().steps, steps + 1);
}

#[test]
fn s1_non_member_acquires_nothing() {
    let mut host = Host::new(&[2], 1);
    assert_eq!(host.handle().fence(), None);
    assert!(host.probe().calls.is_empty());
}

#[test]
fn only_long_pauses_are_reported() {
    for (pause, calls) in [(9_000, &[][..]), (11_000, &["resumed"])] {
        let mut host = Host::new(&[1, 2], 2);
        host.now = host.now.after(ms(pause));
        host.tell(Input::Timeout);
        assert_eq!(host.probe().calls, calls);
    }
}

#[test]
fn w2_fence_ends_with_its_tenure() {
    let mut host = Host::new(&[1, 2], 1);
    let fence = host.handle().fence().unwrap();
    let write = fence.guard(host.handle().transaction());
    let (outcome, _) = host.store.commit(&write, Stamp(1_000));
    assert!(matches!(outcome, CommitOutcome::Committed { .. }));
    host.move_singleton(2);
    let (outcome, _) = host.store.commit(&write, Stamp(1_000));
    assert_eq!(outcome, CommitOutcome::Refused { operation: 0 });
}

#[test]
fn alive_needs_heartbeats_and_connection() {
    let mut host = Host::new(&[1, 2, 3, 4], 1);
    for peer in [2, 3] {
        host.heartbeat(peer, &[1]);
    }
    for peer in [2, 4].map(s) {
        host.tell(Input::Link(LinkEvent::Up { peer }));
    }
    let alive = [1, 2, 3, 4].map(|member| host.handle().is_alive(&s(member)));
    assert_eq!(alive, [true, true, false, false]);
}

#[test]
fn handle_knows_leaving_members() {
    let mut host = Host::new(&[1, 2], 2);
    host.tell(Input::Command(Command::Leave));
    assert_eq!(
        [1, 2].map(|member| host.handle().is_leaving(&s(member))),
        [true, false]
    );
}

#[test]
fn e8_store_reaches_the_holder() {
    assert!(Host::new(&[1, 2, 3], 2).handle().reaches_holder());
}

#[test]
fn s7_any_failure_begins_an_outage() {
    for failed in 0..3 {
        // The holder's first store heartbeat is in flight.
        let mut host = Host::new(&[1], 1);
        let write = host.handle().transaction();
        host.handle().commit(write, Priority::New);
        host.handle().read(Query::default(), Priority::New);
        let ticket = host.take_tickets()[failed];
        host.tell(match failed {
            2 => Input::Read {
                ticket,
                outcome: failed_read(),
            },
            _ => Input::Committed {
                ticket,
                outcome: CommitOutcome::Unknown,
            },
        });
        assert!(
            host.has_reported(ClusterEvent::StoreReachable { reachable: false }),
            "{failed}"
        );
    }
}

#[test]
fn only_the_holder_gets_a_fence() {
    for holder in [1, 2] {
        let mut host = Host::new(&[1, 2], holder);
        assert_eq!(host.handle().fenced().is_some(), holder == 1);
    }
}
