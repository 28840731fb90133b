//! Forces the next admission to count, after a server has changed its quotas without a restart
//! (Q8).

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
