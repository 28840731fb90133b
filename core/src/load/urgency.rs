//! Recognises the store operations on which membership, the singleton and leases depend. A store's
//! client sends them ahead of the operations that wait in its own queue (rule A6).

use crate::identity::ClusterId;
use crate::records::layout::{Layout, cluster_key};
use crate::store::key::Key;
use crate::store::transaction::{Operation, Query, Transaction};

/// Whether it replaces one of the cluster's own records, or a driver's status.
#[must_use]
pub fn is_urgent_commit(transaction: &Transaction) -> bool {
    transaction.operations.iter().any(|operation| {
        let Operation::Put { key, .. } = operation else {
            return false;
        };
        let is_urgent = |layout: Layout| layout.own().contains(&key) || key.is_in(&layout.lives());
        *key == cluster_key() || layout_of(key).is_some_and(is_urgent)
    })
}

/// Whether it reads the cluster's own records.
#[must_use]
pub fn is_urgent_read(query: &Query) -> bool {
    let layout = || query.keys.iter().find_map(layout_of);
    query.keys.contains(&cluster_key())
        && layout().is_some_and(|layout| query.keys.contains(&layout.pulse()))
}

fn layout_of(key: &Key) -> Option<Layout> {
    let cluster = key.as_str().split('/').nth(1)?;
    Some(Layout::new(&ClusterId::new(cluster)))
}
