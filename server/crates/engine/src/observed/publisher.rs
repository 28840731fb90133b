//! Copies progress, sessions and named objects from the JVM to the store, and drops objects on request.

use super::pace::Pace;
use crate::driver_launcher::DriverLauncher;
use crate::held;
use anyhow::Context as _;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::context::IntentNumber;
use doyen_core::store::transaction::Change;
use doyen_runtime::host::watch_store;
use doyen_stores::logs::SharedStores;
use doyen_stores::logs::status::{
    ConnectSession, ObjectList, ObjectsRecord, Progress, ProgressRecord, objects_key, progress_key,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// A client's request to drop an object can come between a read and a write.
const TRIES_AFTER_JOB: usize = 3;
/// The first poll after this time looks for such requests, since events may be lost and older
/// relays send none. That is within 9 s, and a server waits for 10 s.
const REREAD_AFTER: Duration = Duration::from_millis(4_500);
/// Beyond this, events wait in the store's watch.
const CHANGES_MAX: usize = 16;

/// The progress of jobs, and the sessions of Spark Connect.
type Work = (BTreeMap<JobId, Progress>, Vec<ConnectSession>);

pub(super) struct Publisher {
    launcher: Arc<DriverLauncher>,
    stores: SharedStores,
    context: ContextId,
    attempt: IntentNumber,
    /// What the store holds; `None` while that is not known. Its lock admits one writer.
    progress: tokio::sync::Mutex<Option<Work>>,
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

    /// Publishes at this pace, and at once when a client asks to drop an object.
    pub(super) async fn run(&self, pace: &Pace) {
        let own = Change::Record(objects_key(&self.stores.layout, &self.context));
        let (sender, mut changes) = mpsc::channel(CHANGES_MAX);
        let mut unwatched = Some(sender);
        let mut reread_at = Instant::now();
        loop {
            let outcome = if Instant::now() >= reread_at {
                reread_at = Instant::now() + REREAD_AFTER;
                self.publish().await
            } else {
                self.publish_changes().await
            };
            if let Err(reason) = outcome {
                reread_at = Instant::now();
                tracing::debug!(
                    reason = reason.to_string(),
                    "cannot store progress and named objects"
                );
            }
            let has_objects = held(&self.objects)
                .as_ref()
                .is_some_and(|list| list.total > 0);
            if let Some(sender) = unwatched.take_if(|_| has_objects) {
                tokio::spawn(watch_store(Arc::clone(&self.stores.metadata), sender));
            }
            let changed = async {
                while let Some(change) = changes.recv().await {
                    if change == own || change == Change::Everything {
                        return Some(());
                    }
                }
                None
            };
            tokio::select! {
                biased;
                () = pace.tick() => {}
                Some(()) = changed => reread_at = Instant::now(),
            }
        }
    }

    /// A client that sees a job's end must also find the objects that the job left.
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

    /// One round. It touches the store only if something changed, or there are objects that a client
    /// may have asked to drop.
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
        self.update_progress(&mut progress, (now.progress, now.sessions))
            .await
    }

    /// The same without looking for requests.
    async fn publish_changes(&self) -> anyhow::Result<()> {
        let mut progress = self.progress.lock().await;
        let now = self.launcher.inspect(&BTreeSet::new()).await;
        let now = now.context("the JVM does not respond")?;
        if held(&self.objects).as_ref() != Some(&now.named) {
            drop(progress);
            return self.publish().await;
        }
        self.update_progress(&mut progress, (now.progress, now.sessions))
            .await
    }

    async fn update_progress(&self, stored: &mut Option<Work>, now: Work) -> anyhow::Result<()> {
        if stored.take().as_ref() != Some(&now) {
            self.write_progress(&now).await?;
        }
        *stored = Some(now);
        Ok(())
    }

    async fn write_progress(&self, (jobs, sessions): &Work) -> anyhow::Result<()> {
        let key = progress_key(&self.stores.layout, &self.context);
        let stored = self.stores.read::<ProgressRecord>(&key).await?;
        if stored
            .as_ref()
            .is_some_and(|stored| stored.value.attempt > self.attempt)
        {
            return Ok(());
        }
        let record = (!jobs.is_empty() || !sessions.is_empty()).then(|| ProgressRecord {
            attempt: self.attempt,
            jobs: jobs.clone(),
            sessions: sessions.clone(),
        });
        let version = stored.map(|stored| stored.version);
        let written = self.stores.write(&key, version, record.as_ref());
        written.await.map(drop)
    }
}
