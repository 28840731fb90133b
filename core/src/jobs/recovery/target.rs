//! Writes the records of a new cluster, in batches that the [`Marker`] fences.

use super::Report;
use super::marker::Marker;
use super::site::{FolderWalk, Outcome, Site};
use crate::identity::ClusterId;
use crate::records::Rest;
use crate::records::cluster::{ClusterRecord, Roster, Secret};
use crate::records::layout::{Layout, cluster_key};
use crate::records::restore::{Restoration, SavedRecord, transaction_id};
use crate::store::content::Content;
use crate::store::key::Key;
use crate::store::model::over_bounds;
use crate::store::own::encode;
use crate::store::transaction::{Operation, Query, Snapshot, Transaction, Version};
use crate::time::{Stamp, Time};
use std::time::Duration;

const TAKEN_OVER: &str = "another `doyen restore` or `doyen repair`, or a server, has begun to use this \
     store; run only one at a time, and start no server during a restore";

/// How often a server that repairs writes its marker again.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// A store that this restore or repair has marked as its own.
pub(super) struct Target<'a, O> {
    pub(super) site: &'a Site<O>,
    pub(super) marker: Marker,
    pub(super) now: Stamp,
    secret: Secret,
    /// The version of the marker, and when it was written.
    fence: Version,
    marked: Time,
    /// Makes the id of the next transaction unique.
    serial: u64,
    /// Operations that wait for their transaction, and the latest original write among them.
    batch: Vec<Operation>,
    modified: Stamp,
    /// The folder of the last record that was placed.
    folder: String,
}

impl<'a, O> Target<'a, O> {
    /// Writes the marker, if the `cluster` record is still as `found` shows it. `beside` is a part of
    /// that transaction.
    pub(super) async fn claim(
        site: &'a Site<O>,
        found: &Snapshot,
        marker: Marker,
        beside: Option<Operation>,
    ) -> Outcome<Self> {
        let (founding, serial) = site.draw().await;
        let mut claim = Transaction::new(transaction_id(found.stamp, serial));
        claim.operations.extend(beside);
        let version = found.records.get(&cluster_key()).map(|old| old.version);
        let claim = match version {
            Some(version) => claim.put(cluster_key(), encode(&marker), version),
            None => claim.create(cluster_key(), encode(&marker)),
        };
        if !site.commit(claim).await? {
            return Err(TAKEN_OVER.to_owned());
        }
        Ok(Self {
            site,
            marker,
            now: found.stamp,
            secret: founding.secret,
            fence: version.map_or(Version(0), Version::next),
            marked: site.now(),
            serial,
            batch: Vec::new(),
            modified: Stamp(0),
            folder: String::new(),
        })
    }

    pub(super) fn id(&self) -> ClusterId {
        self.marker.restoring.clone()
    }

    /// Shows people, and the servers that wait to take over, that the work goes on.
    pub(super) async fn advance(&mut self, activity: &'static str, records: usize) -> Outcome<()> {
        self.site.report(Report::Progress(activity, records)).await;
        let is_due = self.site.now().since(self.marked) >= HEARTBEAT_INTERVAL;
        if is_due && self.marker.is_automatic() {
            self.write_marker().await?;
        }
        Ok(())
    }

    /// Deletes a record that another process may delete too.
    pub(super) async fn delete(&mut self, key: &Key) -> Outcome<()> {
        let transaction = self.fenced(self.now).delete_any(key.clone());
        if self.site.commit(transaction).await? {
            return Ok(());
        }
        let found = self.site.read(Query::keys([key.clone()])).await?;
        match found.records.is_empty() {
            true => Ok(()),
            false => Err(TAKEN_OVER.to_owned()),
        }
    }

    pub(super) async fn delete_below(&mut self, top: &Key) -> Outcome<()> {
        for folder in self.site.folders(top).await? {
            let mut walk = FolderWalk::new(folder);
            while let Some(page) = self.site.page(&mut walk).await? {
                self.advance("deleting old records", page.len()).await?;
                for (key, _) in page {
                    let version = None;
                    self.add(Operation::Delete { key, version }, self.now)
                        .await?;
                }
            }
        }
        self.flush().await
    }

    /// Deletes what an interrupted task has written.
    pub(super) async fn clear(&mut self) -> Outcome<()> {
        self.delete_below(Layout::new(&self.id()).root()).await?;
        // A deletion whose response was lost may still be on its way, and would hit the new copy.
        self.write_marker().await
    }

    /// Writes what becomes of a record, and returns the time from which its retention counts.
    pub(super) async fn place(
        &mut self,
        restoration: &mut Restoration,
        record: &SavedRecord,
    ) -> Outcome<Stamp> {
        // A transaction has one time, and a folder of history holds one hour.
        if record.folder() != self.folder {
            self.flush().await?;
            record.folder().clone_into(&mut self.folder);
        }
        let modified = restoration.modified(record);
        for (key, value) in restoration.place(record) {
            self.add(Operation::Create { key, value }, modified).await?;
        }
        Ok(modified)
    }

    /// Writes the records that follow all others.
    pub(super) async fn finish(&mut self, restoration: Restoration) -> Outcome<()> {
        self.flush().await?;
        for (key, value) in Vec::from_iter(restoration.finish()) {
            self.add(Operation::Create { key, value }, self.now).await?;
        }
        self.flush().await
    }

    /// Stores the marker as it is now.
    pub(super) async fn write_marker(&mut self) -> Outcome<()> {
        self.replace_marker(encode(&self.marker)).await
    }

    /// Replaces the marker with a cluster that has no members yet.
    pub(super) async fn publish(&mut self, rest: Rest, former: Vec<ClusterId>) -> Outcome<()> {
        let mut cluster = ClusterRecord {
            id: self.id(),
            secret: self.secret.clone(),
            roster: Roster::default(),
            rest,
        };
        for id in former {
            cluster.replaces(id);
        }
        self.replace_marker(encode(&cluster)).await
    }

    async fn add(&mut self, operation: Operation, modified: Stamp) -> Outcome<()> {
        self.batch.push(operation);
        // With the longest id that it can get.
        let id = transaction_id(Stamp(u64::MAX), u64::MAX);
        let mut transaction = Transaction::new(id).check(cluster_key(), self.fence);
        transaction.operations.append(&mut self.batch);
        let is_full = over_bounds(&transaction).is_some();
        self.batch = transaction.operations.split_off(1);
        if is_full {
            let last = self.batch.pop();
            self.flush().await?;
            self.batch.extend(last);
        }
        self.modified = self.modified.max(modified);
        Ok(())
    }

    async fn flush(&mut self) -> Outcome<()> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let modified = std::mem::take(&mut self.modified);
        let mut transaction = self.fenced(modified);
        transaction.operations.append(&mut self.batch);
        if over_bounds(&transaction).is_some() {
            // One record that fills a transaction by itself.
            transaction.operations.remove(0);
        }
        if self.site.commit(transaction).await? {
            return Ok(());
        }
        let found = self.site.read(Query::keys([cluster_key()])).await?;
        let reason = match found.records.get(&cluster_key()) {
            Some(marker) if marker.version == self.fence => {
                "a record is there twice, or has just changed"
            }
            _ => TAKEN_OVER,
        };
        Err(reason.to_owned())
    }

    async fn replace_marker(&mut self, content: Content) -> Outcome<()> {
        let transaction = self.transaction(self.now);
        let transaction = transaction.put(cluster_key(), content, self.fence);
        if !self.site.commit(transaction).await? {
            return Err(TAKEN_OVER.to_owned());
        }
        self.fence = self.fence.next();
        self.marked = self.site.now();
        Ok(())
    }

    fn fenced(&mut self, modified: Stamp) -> Transaction {
        self.transaction(modified).check(cluster_key(), self.fence)
    }

    fn transaction(&mut self, modified: Stamp) -> Transaction {
        self.serial = self.serial.wrapping_add(1);
        Transaction::new(transaction_id(modified, self.serial))
    }
}
