//! When the cluster's records are read, and reads whose result was seen before (rules B1, F9).

use super::host::{Host, new_node};
use crate::identity::ClusterId;
use crate::input::Input;
use crate::output::Output;
use crate::records::layout::cluster_key;
use crate::store::transaction::{CommitOutcome, Query, ReadOutcome, Snapshot};
use crate::tests::world::{ID, layout};
use crate::time::{Stamp, Time};
use std::sync::Arc;

fn all_records(host: &Host) -> Snapshot {
    let keys = layout()
        .own()
        .map(Clone::clone)
        .into_iter()
        .chain([cluster_key()]);
    host.store.read(&Query::keys(keys), Stamp(1_000))
}

/// Whether the node finds damage in this result of a read.
fn is_damaged(host: &mut Host, snapshot: &Snapshot) -> bool {
    host.read_outcome = Some(ReadOutcome::Snapshot(snapshot.clone()));
    host.read_again();
    host.node.view(host.now).cluster.is_none()
}

#[test]
fn b1_a_refresh_reads_at_once() {
    let mut host = Host::new(&[1], 1);
    host.handle().refresh();
    assert!(matches!(host.node.poll_output(), Some(Output::Read { .. })));
}

#[test]
fn s7_holder_reads_first() {
    for (holder, due) in [(1, 400), (2, 500)] {
        let mut host = Host::new(&[1, 2], holder);
        let protocol = host.protocol();
        assert_eq!(
            protocol.follower.deadline(&protocol.state),
            Some(Time::from_millis(due))
        );
    }
}

#[test]
fn f9_earlier_result_ends_damage() {
    let mut host = Host::new(&[2], 2);
    let whole = all_records(&host);
    let mut partial = whole.clone();
    Arc::make_mut(&mut partial.records).remove(&layout().split());
    let found = [&whole, &partial, &whole].map(|snapshot| is_damaged(&mut host, snapshot));
    assert_eq!(found, [false, true, false]);
}

#[test]
fn f9_own_commit_missing_is_damage() {
    let mut host = Host::new(&[1, 2], 2);
    let before = all_records(&host);
    assert!(!is_damaged(&mut host, &before));
    // It challenges the silent holder.
    host.run_until(700);
    let ticket = host.take_tickets()[0];
    let outcome = CommitOutcome::Committed {
        stamp: Stamp(1_000),
    };
    host.tell(Input::Committed { ticket, outcome });
    assert!(is_damaged(&mut host, &before));
}

#[test]
fn f9_empty_store_is_reported_once() {
    let mut host = Host::new(&[2], 2);
    let former = std::mem::replace(&mut host.node, new_node());
    host.node.remember(former.watermark().clone());
    for _ in 0..3 {
        host.read_outcome = Some(ReadOutcome::Snapshot(Snapshot::default()));
        host.drain();
        host.read_again();
    }
    let outputs = format!("{:?}", host.outputs);
    assert_eq!(outputs.matches("store is empty").count(), 1);
}

#[test]
fn f9_watermark_remembers_only_its_cluster() {
    let host = Host::new(&[1, 2], 2);
    let watermark = host.node.watermark();
    assert!(watermark.remembers(&ClusterId::new(ID)));
    assert!(!watermark.remembers(&ClusterId::new("another")));
}
