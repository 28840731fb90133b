//! Moves the records of a damaged cluster to a new one in the same store (rule F11).
//!
//! | step | a task that takes over after it |
//! | --- | --- |
//! | the marker replaces `cluster` | begins with the next step |
//! | the fences are deleted: `singleton`, and every `owner` | repeats it |
//! | the records are copied | deletes the copy, and repeats both steps |
//! | the marker says that the copy is whole | goes on with the next step |
//! | the old records are deleted | repeats it |
//! | the new `cluster` replaces the marker | finds nothing to do |
//!
//! # Rules
//!
//! **F11** `doyen repair` replaces `cluster` with a marker, deletes the same records as a seal, and
//! moves all others to a new cluster id, as a restore does. The id must be new because versions
//! cannot be set, and the highest epoch that was lost may be unknown. Under a new id, no epoch,
//! intent or fence is used twice. The new cluster serves at once, but the holder launches a context
//! again only after its old lease (E7). The new `cluster` record names the old id, so that the old
//! cluster's applications are killed (M4).

use super::marker::{Marker, RepairPlan};
use super::problems::Problems;
use super::site::{FolderWalk, Outcome, Site, saved};
use super::target::Target;
use super::{Failure, Recovery};
use crate::identity::ClusterId;
use crate::records::cluster::ClusterRecord;
use crate::records::layout::{Layout, cluster_key};
use crate::records::restore::{
    Callbacks, Contents, READ_FIRST, Restoration, SavedRecord, StartContexts, Survey,
};
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot};
use serde::Serialize;
use std::time::Duration;

/// The folder for records that a restore would leave out.
const UNREADABLE: &str = "unreadable/";

/// A driver that uses the store through a waiting server needs this long to read that it is fenced.
/// The servers of the new cluster will not talk to it.
const NOTICE: Duration = Duration::from_secs(3);

/// The task of `doyen repair`.
pub type Repair = Recovery<Result<Repaired, Failure>>;

/// The choices of a repair.
#[derive(Clone, Debug, Default)]
pub struct RepairOptions {
    /// Which contexts start again.
    pub contexts: StartContexts,
    /// What becomes of pending callbacks.
    pub callbacks: Callbacks,
    /// Whether a cluster that has all its records is repaired too.
    pub is_forced: bool,
    /// The cluster to keep, if the store has records of several.
    pub cluster: Option<ClusterId>,
}

/// What a repair did. The names of the fields are those of `--json`.
#[derive(Clone, Debug, Serialize)]
pub struct Repaired {
    /// The damaged cluster.
    pub former_cluster: ClusterId,
    /// Its successor.
    pub cluster: ClusterId,
    /// What the site lacks.
    pub problems: Vec<String>,
    /// `None` if an interrupted task had copied everything.
    #[serde(flatten)]
    pub copied: Option<Copied>,
}

/// What a repair has copied.
#[derive(Clone, Debug, Serialize)]
pub struct Copied {
    /// What the damaged cluster held.
    pub contents: Contents,
    /// The names of the contexts that start again.
    pub started_contexts: Vec<String>,
}

impl Repair {
    /// Begins a repair, or takes over the one that has begun.
    #[must_use]
    pub fn repair(options: RepairOptions) -> Self {
        Self::of(|host| async move {
            let site = Site(host);
            let target = claim(&site, &options).await.map_err(Failure::Refused)?;
            carry_out(target, &options)
                .await
                .map_err(Failure::Interrupted)
        })
    }
}

async fn claim<'a, O>(site: &'a Site<O>, options: &RepairOptions) -> Outcome<Target<'a, O>> {
    let found = site.read(Query::keys([cluster_key()])).await?;
    let mut marker = match Marker::of(&found) {
        Some(marker) => marker,
        None => Marker {
            repair: Some(plan(site, &found, options).await?),
            restoring: site.draw().await.0.cluster,
        },
    };
    let unfinished = marker.unfinished();
    let plan = marker.repair.as_mut().ok_or(unfinished)?;
    if options.cluster.as_ref().is_some_and(|id| *id != plan.from) {
        return Err(format!(
            "the repair of cluster {} has begun; finish it first, without --cluster",
            plan.from
        ));
    }
    // No server must go on with other choices than this person's.
    plan.automatic = None;
    Target::claim(site, &found, marker, None).await
}

/// Chooses the cluster to repair, or says why there is none.
pub(super) async fn plan<O>(
    site: &Site<O>,
    found: &Snapshot,
    options: &RepairOptions,
) -> Outcome<RepairPlan> {
    let stored = found.records.get(&cluster_key());
    let is_damaged = stored.is_some_and(|stored| stored.value.read::<ClusterRecord>().is_err());
    let record = stored.and_then(|stored| ClusterRecord::salvage(&stored.value));
    let (current, fields) = record.map(|record| (record.id, record.rest)).unzip();
    let from = match (&options.cluster, &current) {
        (None, Some(current)) => current.clone(),
        (wanted, _) => choose(site, wanted.as_ref()).await?,
    };
    if let Some(id) = &current
        && !options.is_forced
        && !is_damaged
    {
        let own = Layout::new(id).own().map(Key::clone);
        if own.len() == site.read(Query::keys(own)).await?.records.len() {
            return Err(format!(
                "cluster {id} has all its records, and no server has found that its store went \
                 back. If you have put back an earlier copy of the store, pass --force; that ends all \
                 contexts and jobs. Nothing was written"
            ));
        }
    }
    Ok(RepairPlan {
        displaced: current.filter(|id| *id != from),
        from,
        fields: fields.unwrap_or_default(),
        is_copied: false,
        problems: Vec::from_iter(is_damaged.then(|| "the record `cluster` was damaged".to_owned())),
        automatic: None,
    })
}

/// The wanted one, or the only one, of the clusters that have records in the store.
async fn choose<O>(site: &Site<O>, wanted: Option<&ClusterId>) -> Outcome<ClusterId> {
    let top = Layout::clusters();
    let folders = site.folders(&top).await?;
    let roots = folders.iter().filter(|folder| folder.is_in(&top));
    let ids: Vec<&str> = roots.map(Key::name).collect();
    match (wanted, ids.as_slice()) {
        (Some(id), _) if ids.contains(&id.as_str()) => Ok(id.clone()),
        (None, [id]) => Ok(ClusterId::new(*id)),
        (_, []) => {
            Err("the store holds no site; pass the servers' configuration with --config".to_owned())
        }
        _ => Err(format!(
            "pass --cluster with one of the clusters that have records in the store: {}. Nothing \
             was written",
            ids.join(", ")
        )),
    }
}

/// Takes the steps that the marker has left.
pub(super) async fn carry_out<O>(
    mut target: Target<'_, O>,
    options: &RepairOptions,
) -> Outcome<Repaired> {
    let unfinished = target.marker.unfinished();
    let mut plan = target.marker.repair.clone().ok_or(unfinished)?;
    let former = Vec::from_iter(plan.displaced.iter().chain([&plan.from]).cloned());
    let old = Layout::new(&plan.from);
    let mut copied = None;
    if !plan.is_copied {
        for id in &former {
            seal(&mut target, &Layout::new(id)).await?;
        }
        let contexts = Query::default().with_page(old.contexts(), 1);
        if !target.site.read(contexts).await?.records.is_empty() {
            target.site.wait(NOTICE).await;
        }
        target.clear().await?;
        copied = Some(copy(&mut target, &mut plan, options).await?);
        plan.is_copied = true;
        target.marker.repair = Some(plan.clone());
        target.write_marker().await?;
    }
    target.delete_below(old.root()).await?;
    target.publish(plan.fields, former).await?;
    Ok(Repaired {
        former_cluster: plan.from,
        cluster: target.id(),
        problems: plan.problems,
        copied,
    })
}

/// Deletes the records that fences name, as a server's seal does (F10).
async fn seal<O>(target: &mut Target<'_, O>, layout: &Layout) -> Outcome<()> {
    target.delete(&layout.singleton()).await?;
    let mut walk = FolderWalk::new(layout.owners());
    while let Some(owners) = target.site.page(&mut walk).await? {
        for (owner, _) in &owners {
            target.delete(owner).await?;
            target.advance("ending contexts", 1).await?;
        }
    }
    Ok(())
}

/// Copies the records of a cluster whose fences have ended.
async fn copy<O>(
    target: &mut Target<'_, O>,
    plan: &mut RepairPlan,
    options: &RepairOptions,
) -> Outcome<Copied> {
    let old = Layout::new(&plan.from);
    let folders = in_order(&old, target.site.folders(old.root()).await?);
    let (survey, problems) = survey(target, &old, &folders).await?;
    plan.problems.extend(problems);
    let contents = survey.contents();
    let unreadable = survey.unreadable().to_vec();
    let mut restoration =
        Restoration::new(survey, &plan.from, target.now, &target.id(), target.now)
            .with(options.contexts, options.callbacks)
            .for_repair();
    for folder in folders {
        let mut walk = FolderWalk::new(folder);
        while let Some(page) = target.site.page(&mut walk).await? {
            for (key, stored) in &page {
                let mut record = saved(&old, key, stored);
                if unreadable.contains(&record.path) {
                    // Unlike a backup, the original does not remain.
                    record.path.insert_str(0, UNREADABLE);
                }
                target.place(&mut restoration, &record).await?;
            }
            target.advance("copying", page.len()).await?;
        }
    }
    let started_contexts = restoration.started_contexts().to_vec();
    target.finish(restoration).await?;
    Ok(Copied {
        contents,
        started_contexts,
    })
}

/// The folders of a cluster, in the order that a survey needs.
fn in_order(layout: &Layout, mut folders: Vec<Key>) -> Vec<Key> {
    let first = READ_FIRST.concat();
    folders.retain(|folder| folder != layout.root());
    folders.sort_by_key(|folder| {
        let kind = layout
            .path_of(folder)
            .and_then(|path| path.split('/').next());
        let place = first.iter().position(|first| Some(*first) == kind);
        place.unwrap_or(first.len())
    });
    folders.push(layout.root().clone());
    folders
}

/// Also lists the objects that were deleted after the state that the store went back to.
async fn survey<O>(
    target: &mut Target<'_, O>,
    layout: &Layout,
    folders: &[Key],
) -> Outcome<(Survey, Vec<String>)> {
    let mut survey = Survey::default();
    let mut problems = Problems::default();
    for folder in folders {
        let mut walk = FolderWalk::new(folder.clone());
        while let Some(page) = target.site.page(&mut walk).await? {
            let records: Vec<SavedRecord> =
                Vec::from_iter(page.iter().map(|(key, stored)| saved(layout, key, stored)));
            for record in &records {
                survey.see(record);
            }
            for problem in target.site.missing_objects(records).await {
                problems.add(&problem);
            }
            target.advance("reading", page.len()).await?;
        }
    }
    for path in survey.unreadable() {
        problems.add(&format!(
            "{path} cannot be read, and is now {UNREADABLE}{path}"
        ));
    }
    Ok((survey, problems.lines()))
}
