//! Inputs that change nothing take the fast path; others do not.

use super::world::World;
use crate::cluster::Service;
use crate::input::Input;
use crate::records::layout::cluster_key;
use crate::store::transaction::{Change, ReadOutcome};

/// Only the holder decides anything about drivers.
#[test]
fn non_holder_skips_driver_heartbeat() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.driver_heartbeat(1, 0);
    assert!(!world.server.node.service().needs_step());
}

/// B1: the event came after the read was sent, so its change is still unknown.
#[test]
fn b1_change_during_failed_read_rereads() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.slow_reads = true;
    let changed = || Input::StoreChanged(Change::Record(cluster_key()));
    world.handle(changed());
    for _ in 0..3 {
        world.handle(changed());
        let Some(Input::Read { ticket, .. }) = world.slow.pop_front() else {
            panic!("no read is under way");
        };
        let reason = "refused".to_owned();
        let outcome = ReadOutcome::Failed { reason };
        world.handle(Input::Read { ticket, outcome });
        assert_eq!(world.slow.len(), 1);
    }
}
