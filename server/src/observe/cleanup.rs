//! Deletes what drivers published, once its job or context is gone from the history.

use super::log::{LogRecord, log_key, owner_of};
use super::{SharedStores, StoreResult, folder};
use doyen_core::identity::{ContextId, JobId, hour_of};
use doyen_core::records::key::Key;
use doyen_core::records::transaction::{Query, Stored};
use doyen_core::time::Stamp;
use std::collections::BTreeMap;
use std::time::Duration;

/// The records of one read. With each go four records of its owner, which may be large.
const PAGE_RECORDS: usize = 16;

/// Cleans one of the 256 folders. Returns how many records it deleted.
pub(crate) async fn clean_shard(
    stores: &SharedStores,
    shard: u8,
    retention: Duration,
) -> StoreResult<usize> {
    let folder = folder(&stores.layout, &format!("{shard:02x}"));
    let retention = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
    let mut next = Some(Query::default().with_page(folder.clone(), PAGE_RECORDS));
    let mut deleted = 0;
    while let Some(query) = next {
        let found = stores.query(query.clone()).await?;
        let newest_hour = Stamp(found.stamp.0.saturating_sub(retention)).hour();
        let is_old = |key: &Key| hour_of(owner(key)).unwrap_or(0) <= newest_hour;
        let mut past: Vec<_> = found.in_folder(&folder).collect();
        let has_young = past.iter().any(|(key, _)| !is_old(key));
        past.retain(|(key, _)| is_old(key));
        // Twice: a read of ZooKeeper can miss an owner in both places at the moment when it ends.
        for _ in 0..2 {
            keep_orphans(stores, &mut past).await?;
        }
        for (key, stored) in past {
            delete(stores, key, stored).await?;
            deleted += 1;
        }
        next = query.next_pages(&found).filter(|_| !has_young);
    }
    Ok(deleted)
}

/// Those of these objects that are segments which no log names, as a driver's crash leaves them.
/// They must be old: a segment is stored before the record that names it.
pub(crate) async fn unnamed_segments(
    stores: &SharedStores,
    objects: &[String],
) -> StoreResult<Vec<String>> {
    let mut by_owner: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
    for object in objects {
        if let Some(owner) = owner_of(object) {
            by_owner.entry(owner).or_default().push(object);
        }
    }
    let mut unnamed = Vec::new();
    for (owner, mut objects) in by_owner {
        let key = log_key(&stores.layout, owner);
        if let Some(log) = stores.read::<LogRecord>(&key).await? {
            for segment in log.value.segments {
                let name = segment.object(owner);
                objects.retain(|object| **object != name);
            }
        }
        unnamed.extend(objects.into_iter().cloned());
    }
    Ok(unnamed)
}

fn owner(key: &Key) -> &str {
    key.name().rsplit_once('-').map_or("", |(owner, _)| owner)
}

async fn keep_orphans(
    stores: &SharedStores,
    records: &mut Vec<(&Key, &Stored)>,
) -> StoreResult<()> {
    if records.is_empty() {
        return Ok(());
    }
    let layout = &stores.layout;
    let places = |key: &Key| {
        let (job, context) = (JobId::new(owner(key)), ContextId::new(owner(key)));
        [
            layout.job_context(&job),
            layout.done(&job),
            layout.context(&context),
            layout.ended(&context),
        ]
    };
    let query = Query::keys(records.iter().flat_map(|(key, _)| places(key)));
    let owners = stores.query(query).await?.records;
    records.retain(|(key, _)| !places(key).iter().any(|place| owners.contains_key(place)));
    Ok(())
}

/// The segments go first, so that an interrupted cleanup finds them again.
async fn delete(stores: &SharedStores, key: &Key, stored: &Stored) -> StoreResult<()> {
    let segments = stored.value.read::<LogRecord>().map(|log| log.segments);
    for segment in segments.unwrap_or_default() {
        let deleted = stores.binaries.delete(&segment.object(owner(key))).await;
        deleted.map_err(|error| error.to_string())?;
    }
    let deleted = stores.write::<LogRecord>(key, Some(stored.version), None);
    deleted.await.map(drop)
}
