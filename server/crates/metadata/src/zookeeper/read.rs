//! Runs a query as a barrier round: `sync`, then reads on the same connection (rule B2).

use super::children::Names;
use super::clock;
use super::node::decode;
use super::session::Link;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    FOLDER_RECORDS_MAX, Page, PageRoom, Query, Snapshot, Stored, Version,
};
use futures_util::future::{join_all, try_join};
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use zookeeper_client::{Error, MultiReadResult};

/// Records per request.
const BATCH: usize = 64;
/// The same for the start of a page, which ends early if its records are large.
const PAGE_BATCH: usize = 16;
/// How many requests for whole folders are in flight at once.
const BATCHES_AT_ONCE: usize = 4;

/// Why a read failed.
#[derive(Debug)]
pub(super) enum ReadError {
    /// The connection or session broke. A retry may succeed.
    Broken(String),
    /// A retry would fail too.
    Refused(String),
}

impl From<Error> for ReadError {
    fn from(error: Error) -> Self {
        match error {
            Error::NoAuth => Self::Refused(
                "ZooKeeper denies reading: the store's ACL is for another user or password; \
                 give the digest of that user"
                    .to_owned(),
            ),
            Error::BadArguments(_) | Error::Unimplemented => Self::Refused(error.to_string()),
            other => Self::Broken(other.to_string()),
        }
    }
}

/// Runs a query, which sees every commit that was acknowledged before.
pub(super) async fn read(link: &Link, query: &Query) -> Result<Snapshot, ReadError> {
    let mut snapshot = Snapshot {
        stamp: link.clock.now(),
        ..Snapshot::default()
    };
    let are_keys = query.folders.is_empty() && query.pages.is_empty();
    if are_keys && link.view.knows(&query.keys) {
        link.client.sync(link.root.path()).await?;
        if let Some(records) = link.view.find(&query.keys).await {
            snapshot.records = Arc::new(records);
            return Ok(snapshot);
        }
    }
    let pending = link.view.begin_read(&query.keys);
    // All of these go out at once, in this order; ZooKeeper answers a session in order.
    let barrier = link.client.sync(link.root.path());
    let keys: Vec<Key> = query.keys.iter().cloned().collect();
    let single = join_all(keys.chunks(BATCH).map(|keys| batch(link, keys)));
    let folders: Vec<&Key> = query.folders.iter().chain(query.pages.keys()).collect();
    let paths: Vec<String> = folders.iter().map(|key| link.root.folder(key)).collect();
    let lists: Vec<_> = paths
        .iter()
        .map(|path| link.children.list(&link.client, path))
        .collect();
    barrier.await?;
    for found in single.await {
        snapshot.add(found?);
    }
    link.view.keep(pending, &snapshot.records);
    let mut children: BTreeMap<&Key, Names> = BTreeMap::new();
    for (folder, list) in folders.into_iter().zip(join_all(lists).await) {
        children.insert(folder, list?);
    }
    // Together: several folders and a page need not cost a round trip each.
    let mut keys = Vec::new();
    for folder in &query.folders {
        let names = children.get(folder).map_or(&[][..], Names::as_ref);
        keys.extend(whole(folder, names)?);
    }
    let pages = async {
        let mut room = PageRoom::default();
        let mut found = Snapshot::default();
        for (folder, page) in &query.pages {
            let names = children.get(folder).map_or(&[][..], Names::as_ref);
            part(link, folder, page, names, &mut room, &mut found).await?;
        }
        Ok(found)
    };
    let ((), pages) = try_join(add_all(link, &keys, &mut snapshot), pages).await?;
    snapshot.join(&pages);
    snapshot.more = pages.more;
    Ok(snapshot)
}

/// The keys of a folder that is read whole.
fn whole(folder: &Key, names: &[String]) -> Result<Vec<Key>, ReadError> {
    if names.len() > FOLDER_RECORDS_MAX {
        return Err(ReadError::Refused(format!(
            "folder `{folder}` has {} records, more than the limit of {FOLDER_RECORDS_MAX}",
            names.len()
        )));
    }
    Ok(names.iter().map(|name| folder.child(name)).collect())
}

async fn add_all(link: &Link, keys: &[Key], snapshot: &mut Snapshot) -> Result<(), ReadError> {
    let mut batches = stream::iter(keys.chunks(BATCH).map(<[Key]>::to_vec))
        .map(|keys| async move { batch(link, &keys).await })
        .buffered(BATCHES_AT_ONCE);
    while let Some(found) = batches.next().await {
        snapshot.add(found?);
    }
    Ok(())
}

async fn part(
    link: &Link,
    folder: &Key,
    page: &Page,
    names: &[String],
    room: &mut PageRoom,
    snapshot: &mut Snapshot,
) -> Result<(), ReadError> {
    let records_max = page.records.max(1);
    let mut names = behind(page, names).peekable();
    let mut taken = 0;
    let mut largest = 0;
    while names.peek().is_some() {
        if taken == records_max {
            snapshot.more.insert(folder.clone());
            return Ok(());
        }
        let fitting = room.left().checked_div(largest).unwrap_or(0);
        let count = fitting.clamp(PAGE_BATCH, BATCH).min(records_max - taken);
        let some = names.by_ref().take(count);
        let keys: Vec<Key> = some.map(|name| folder.child(name)).collect();
        for (key, stored) in batch(link, &keys).await? {
            largest = largest.max(stored.value.len());
            if !room.takes(key.name(), &stored.value) {
                snapshot.more.insert(folder.clone());
                return Ok(());
            }
            snapshot.add([(key, stored)]);
            taken += 1;
        }
    }
    Ok(())
}

/// The names from the start of a page onwards, in the page's order.
fn behind<'a>(page: &Page, names: &'a [String]) -> impl Iterator<Item = &'a String> + use<'a> {
    let backwards = page.backwards;
    let split = names.partition_point(|name| match backwards {
        true => name.as_str() < page.start(),
        false => name.as_str() <= page.start(),
    });
    let names = if backwards {
        &names[..split]
    } else {
        &names[split..]
    };
    (0..names.len()).map(move |index| match backwards {
        true => &names[names.len() - 1 - index],
        false => &names[index],
    })
}

/// Reads those of the records that exist, in the given order. The request is sent at the call.
fn batch<'a>(
    link: &'a Link,
    keys: &[Key],
) -> impl Future<Output = Result<Vec<(Key, Arc<Stored>)>, ReadError>> + Send + use<'a> {
    let keys = keys.to_vec();
    let mut reader = link.client.new_multi_reader();
    let mut bad = None;
    for key in &keys {
        if let Err(error) = reader.add_get_data(&link.root.record(key)) {
            bad = Some(ReadError::Refused(format!("record `{key}`: {error}")));
        }
    }
    let answer = bad.is_none().then(|| reader.commit());
    async move {
        let results = match (answer, bad) {
            (Some(answer), _) => answer.await?,
            (None, Some(bad)) => return Err(bad),
            (None, None) => Vec::new(),
        };
        let mut found = Vec::with_capacity(keys.len());
        for (key, result) in keys.into_iter().zip(results) {
            match result {
                MultiReadResult::Data { data, stat } => {
                    let (written_by, value) = decode(data);
                    let stored = Stored {
                        value: value.into(),
                        version: Version(stat.version.cast_unsigned()),
                        created: clock::stamp(stat.ctime),
                        modified: clock::stamp(stat.mtime),
                        written_by,
                    };
                    found.push((key, Arc::new(stored)));
                }
                MultiReadResult::Error { err: Error::NoNode } => {}
                MultiReadResult::Error { err } => return Err(err.into()),
                _ => {
                    return Err(ReadError::Broken(
                        "ZooKeeper's responses do not match the requests".into(),
                    ));
                }
            }
        }
        Ok(found)
    }
}
