//! Copies progress and named objects from the JVM to the store, and drops objects on request.

use crate::driver_launcher::DriverLauncher;
use crate::held;
use anyhow::Context as _;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::context::IntentNumber;
use doyen_stores::logs::SharedStores;
use doyen_stores::logs::status::{
    ObjectList, ObjectsRecord, Progress, ProgressRecord, objects_key, progress_key,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// A client's request to drop an object can come between a read and a write.
const TRIES_AFTER_JOB: usize = 3;

pub(super) struct Publisher {
    launcher: Arc<DriverLauncher>,
    stores: SharedStores,
    context: ContextId,
    attempt: IntentNumber,
    /// What the store holds; `None` while that is not known. Its lock admits one writer.
    progress: tokio::sync::Mutex<Option<BTreeMap<JobId, Progress>>>,
    objects: Mutex<Option<ObjectList>>,
}

impl Publisher {
    pub(super) fn new(
        launcher: Arc<DriverLauncher>,
        stores: SharedStores,
        context: ContextId,
        attempt: IntentNumber,
    ) -> Self {
        Self {
            launcher,
            stores,
            context,
            attempt,
            progress: tokio::sync::Mutex::default(),
            objects: Mutex::default(),
        }
    }

    /// Whoever learns that a job has ended finds the objects that it left.
    pub(super) async fn after_job(&self) {
        let Some(now) = self.launcher.inspect(&BTreeSet::new()).await else {
            return;
        };
        if held(&self.objects).as_ref() != Some(&now.named) {
            for _ in 0..TRIES_AFTER_JOB {
                if self.publish().await.is_ok() {
                    return;
                }
            }
        }
    }

    /// One round. It touches the store only if something changed, or there are objects to drop.
    pub(super) async fn publish(&self) -> anyhow::Result<()> {
        let mut progress = self.progress.lock().await;
        let key = objects_key(&self.stores.layout, &self.context);
        let has_none = held(&self.objects).as_ref().is_some_and(|o| o.total == 0);
        let stored = match has_none {
            true => None,
            false => self.stores.read::<ObjectsRecord>(&key).await?,
        };
        let version = stored.as_ref().map(|stored| stored.version);
        let (list, to_drop) = match stored.map(|stored| stored.value) {
            Some(stored) if stored.attempt > self.attempt => return Ok(()),
            Some(stored) if stored.attempt == self.attempt => (Some(stored.list), stored.to_drop),
            Some(_) => (None, BTreeSet::new()),
            None => (Some(ObjectList::default()), BTreeSet::new()),
        };
        let now = self.launcher.inspect(&to_drop).await;
        let now = now.context("the JVM does not respond")?;
        if list.as_ref() != Some(&now.named) || !to_drop.is_empty() {
            held(&self.objects).take();
            let record = (now.named.total > 0).then(|| ObjectsRecord {
                attempt: self.attempt,
                list: now.named.clone(),
                to_drop: BTreeSet::new(),
            });
            self.stores.write(&key, version, record.as_ref()).await?;
        }
        *held(&self.objects) = Some(now.named);
        if progress.take().as_ref() != Some(&now.progress) {
            self.write_progress(&now.progress).await?;
        }
        *progress = Some(now.progress);
        Ok(())
    }

    async fn write_progress(&self, jobs: &BTreeMap<JobId, Progress>) -> anyhow::Result<()> {
        let key = progress_key(&self.stores.layout, &self.context);
        let stored = self.stores.read::<ProgressRecord>(&key).await?;
        if (stored.as_ref()).is_some_and(|stored| stored.value.attempt > self.attempt) {
            return Ok(());
        }
        let record = (!jobs.is_empty()).then(|| ProgressRecord {
            attempt: self.attempt,
            jobs: jobs.clone(),
        });
        let version = stored.map(|stored| stored.version);
        let written = self.stores.write(&key, version, record.as_ref());
        written.await.map(drop)
    }
}
