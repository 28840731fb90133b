//! Makes a new site of the records of a backup.
//!
//! The marker is written first and becomes the `cluster` record last, so the site is there whole or
//! not at all. A task that finds the marker deletes the records of the one before, and starts over.

use super::marker::Marker;
use super::site::{Outcome, Site};
use super::target::Target;
use super::{Failure, Recovery};
use crate::identity::ClusterId;
use crate::records::Rest;
use crate::records::restore::{Callbacks, Restoration, StartContexts, Survey};
use crate::store::transaction::Snapshot;
use crate::time::Stamp;
use std::time::Duration;

/// The task of `doyen restore`.
pub type Restore = Recovery<Result<Restored, Failure>>;

/// A backup that was read once, and what is to become of it.
#[derive(Debug)]
pub struct Backup {
    /// The survey of all its records.
    pub survey: Survey,
    /// The cluster that it was made of.
    pub cluster: ClusterId,
    /// What a newer release added to that cluster's record.
    pub cluster_fields: Rest,
    /// When it was made.
    pub created: Stamp,
    /// Which contexts start again.
    pub contexts: StartContexts,
    /// What becomes of pending callbacks.
    pub callbacks: Callbacks,
    /// How long the new site keeps its history.
    pub retention: Duration,
}

/// What a restore did.
#[derive(Debug)]
pub struct Restored {
    /// The new cluster.
    pub cluster: ClusterId,
    /// The names of the contexts that start again.
    pub started_contexts: Vec<String>,
    /// Jobs that are older than the new site keeps them.
    pub expired_jobs: u64,
}

impl Restore {
    /// `found` shows a store without a `cluster` record, or with the marker of an interrupted restore.
    #[must_use]
    pub fn restore(found: Snapshot, backup: Backup) -> Self {
        Self::of(|host| async move {
            let site = Site(host);
            let marker = match Marker::of(&found) {
                Some(marker) => marker,
                None => Marker {
                    restoring: site.draw().await.0.cluster,
                    repair: None,
                },
            };
            let target = Target::claim(&site, &found, marker, None).await;
            let restored = copy(target.map_err(Failure::Refused)?, backup).await;
            restored.map_err(Failure::Interrupted)
        })
    }
}

async fn copy<O>(mut target: Target<'_, O>, backup: Backup) -> Outcome<Restored> {
    // The objects of an interrupted run stay: their names stand for their content.
    target.clear().await?;
    let cluster = target.id();
    let now = target.now;
    let mut restoration = Restoration::new(
        backup.survey,
        &backup.cluster,
        backup.created,
        &cluster,
        now,
    )
    .with(backup.contexts, backup.callbacks);
    let mut expired_jobs = 0_u64;
    while let Some(records) = target.site.records().await? {
        for record in &records {
            let modified = target.place(&mut restoration, record).await?;
            let is_expired = record.kind() == "done" && modified.after(backup.retention) < now;
            expired_jobs = expired_jobs.saturating_add(is_expired.into());
        }
    }
    let started_contexts = restoration.started_contexts().to_vec();
    target.finish(restoration).await?;
    target.publish(backup.cluster_fields, Vec::new()).await?;
    Ok(Restored {
        cluster,
        started_contexts,
        expired_jobs,
    })
}
