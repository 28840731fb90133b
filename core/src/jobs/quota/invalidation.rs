//! Forces the next admission to count, after a server has changed its quotas without a restart
//! (Q8).
//!
//! # Rules
//!
//! **Q8** A reload changes no roster, so Q2 would not notice it. A server whose quotas a reload has
//! changed therefore invalidates the bound and the index in every quota's record, and the next
//! admission at any server counts. It does so at once, and again after the request timeout (at most
//! ten minutes), for requests that were in flight. If it dies before that, the roster changes, and
//! Q2 applies.

use crate::records::layout::Layout;
use crate::records::quota::{QuotaRecord, Resource};
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Query, Snapshot, Transaction, TransactionId};

/// A record with a full index has tens of kilobytes.
const RECORDS_PER_READ: usize = 16;

/// The first page of the quotas' records.
#[must_use]
pub fn quota_records(layout: &Layout) -> Query {
    let folders = Resource::ALL.map(|resource| layout.quotas(resource));
    folders.into_iter().fold(Query::default(), |query, folder| {
        query.with_page(folder, RECORDS_PER_READ)
    })
}

/// Invalidates the bound and the index of one record, and keeps its users. `None` if the record is
/// missing or damaged, which has the same effect.
#[must_use]
pub fn invalidate_bound(found: &Snapshot, key: &Key, id: TransactionId) -> Option<Transaction> {
    let stored = found.records.get(key)?;
    let mut record: QuotaRecord = stored.value.read().ok()?;
    record.members_digest.clear();
    record.index = None;
    Some(Transaction::new(id).put(key.clone(), encode(&record), stored.version))
}
