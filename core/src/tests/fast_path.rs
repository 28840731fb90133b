//! Inputs without news take the fast path; inputs with news do not.

use super::world::World;
use crate::cluster::Service;
use crate::input::Input;
use crate::records::layout::cluster_key;
use crate::store::transaction::{Change, ReadOutcome};

/// Only the holder decides anything about drivers.
#[test]
fn a_server_without_the_office_has_nothing_to_decide_when_a_driver_beats() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.driver_beats(1, 0);
    assert!(!world.server.node.service().needs_step());
}

/// B1: the event came after the read was sent, so its change is still unknown.
#[test]
fn b1_what_changed_during_a_read_that_failed_is_read_at_once() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.slow_reads = true;
    let changed = || Input::StoreChanged(Change::Record(cluster_key()));
    world.tell(changed());
    for _ in 0..3 {
        world.tell(changed());
        let Some(Input::Read { ticket, .. }) = world.slow.pop_front() else {
            panic!("no read is under way");
        };
        let reason = "refused".to_owned();
        let outcome = ReadOutcome::Failed { reason };
        world.tell(Input::Read { ticket, outcome });
        assert_eq!(world.slow.len(), 1);
    }
}
