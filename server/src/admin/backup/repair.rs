//! Moves the records of a damaged cluster to a new one in the same store (rule F11).
//!
//! The [`Marker`] says how far a repair has come: the old records are deleted only when their copy is
//! whole, and the new cluster appears last.

use super::Site;
use super::create::{objects_of, saved};
use super::marker::{Marker, Repairing};
use super::problems::{PROBLEMS_MAX, Problems};
use super::progress::Progress;
use super::target::Target;
use anyhow::{Result, anyhow, bail};
use doyen_core::identity::ClusterId;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::records::restart::Lease;
use doyen_core::records::restore::{Callbacks, Contents, Restoration, StartContexts, Survey};
use doyen_core::store::encode;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Snapshot;
use doyen_runtime::store::BinaryError;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The folder for records that a restore would leave out.
const UNREADABLE: &str = "unreadable/";

/// A driver that uses the store through a waiting server needs this long to read that it is fenced.
/// The servers of the new cluster will not talk to it.
const NOTICE: Duration = Duration::from_secs(3);

/// The choices of a repair.
#[derive(Default)]
pub(crate) struct RepairOptions {
    pub(crate) contexts: StartContexts,
    pub(crate) callbacks: Callbacks,
    /// Whether a cluster that has all its records is repaired too.
    pub(crate) is_forced: bool,
    /// The cluster to keep, if the store has records of several.
    pub(crate) cluster: Option<ClusterId>,
}

/// What a repair did. The names of the fields are those of `--json`.
#[derive(Debug, Serialize)]
pub(crate) struct Repaired {
    pub(crate) former_cluster: ClusterId,
    pub(crate) cluster: ClusterId,
    pub(crate) problems: Vec<String>,
    /// `None` if an interrupted run had copied everything.
    #[serde(flatten)]
    pub(crate) copied: Option<Copied>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Copied {
    pub(crate) contents: Contents,
    pub(crate) started_contexts: Vec<String>,
}

pub(crate) fn repair(site: &Site, options: &RepairOptions) -> Result<Repaired> {
    let found = site.read([cluster_key()])?;
    let mut marker = match Marker::of(&found) {
        Some(marker) => marker,
        None => Marker::new(Some(plan(site, &found, options)?)),
    };
    let Some(mut plan) = marker.repair.clone() else {
        bail!(marker.unfinished());
    };
    if options.cluster.as_ref().is_some_and(|id| *id != plan.from) {
        bail!(
            "the repair of cluster {} has begun; finish it first, without --cluster",
            plan.from
        );
    }
    let mut target = Target::claim(site, &found, &marker)?;
    let repaired = (|| {
        let former = Vec::from_iter(plan.displaced.iter().chain([&plan.from]).cloned());
        let mut copied = None;
        if !plan.is_copied {
            for id in &former {
                let layout = Layout::new(id);
                target.delete(&layout.singleton())?;
                site.walk(&layout.owners(), |owner, _| target.delete(owner))?;
            }
            copied = Some(copy(&mut target, &mut plan, options)?);
            plan.is_copied = true;
            marker.repair = Some(plan.clone());
            target.replace_marker(encode(&marker))?;
        }
        target.delete_below(Layout::new(&plan.from).root())?;
        target.publish(plan.fields, former)?;
        Ok(Repaired {
            former_cluster: plan.from,
            cluster: marker.restoring,
            problems: plan.problems,
            copied,
        })
    })();
    repaired.map_err(|error: anyhow::Error| {
        anyhow!("{error}\nUnless another repair finishes, no server serves the site. Remove the cause, and run `doyen repair` again.")
    })
}

/// Chooses the cluster to repair, or says why there is none.
fn plan(site: &Site, found: &Snapshot, options: &RepairOptions) -> Result<Repairing> {
    let stored = found.records.get(&cluster_key());
    let is_damaged = stored.is_some_and(|stored| stored.value.read::<ClusterRecord>().is_err());
    let record = stored.and_then(|stored| ClusterRecord::salvage(&stored.value));
    let (current, fields) = record.map(|record| (record.id, record.rest)).unzip();
    let from = match (&options.cluster, &current) {
        (None, Some(current)) => current.clone(),
        (wanted, _) => choose(site, wanted.as_ref())?,
    };
    if let Some(id) = current
        .as_ref()
        .filter(|_| !options.is_forced && !is_damaged)
    {
        let own = Layout::new(id).own().map(Key::clone);
        if own.len() == site.read(own)?.records.len() {
            bail!(
                "cluster {id} has all its records, and no server has found that its store went \
                 back. If you have put back an earlier copy of the store, pass --force; that ends all \
                 contexts and jobs. Nothing was written"
            );
        }
    }
    Ok(Repairing {
        displaced: current.filter(|id| *id != from),
        from,
        fields: fields.unwrap_or_default(),
        is_copied: false,
        problems: Vec::from_iter(is_damaged.then(|| "the record `cluster` was damaged".to_owned())),
    })
}

/// The wanted one, or the only one, of the clusters that have records in the store.
fn choose(site: &Site, wanted: Option<&ClusterId>) -> Result<ClusterId> {
    let top = Layout::clusters();
    let folders = site.folders(&top)?;
    let roots = folders.iter().filter(|folder| folder.is_in(&top));
    let ids: Vec<&str> = roots.map(Key::name).collect();
    match (wanted, &ids[..]) {
        (Some(id), _) if ids.contains(&id.as_str()) => Ok(id.clone()),
        (None, [id]) => Ok(ClusterId::new(*id)),
        (_, []) => bail!(
            "the {} store holds no site; pass the servers' configuration with --config",
            site.store_kind()
        ),
        _ => bail!(
            "pass --cluster with one of the clusters that have records in the store: {}. Nothing \
             was written",
            ids.join(", ")
        ),
    }
}

/// Copies the records of a cluster whose fences have just ended.
fn copy(target: &mut Target<'_>, plan: &mut Repairing, options: &RepairOptions) -> Result<Copied> {
    let from = &plan.from;
    let (site, old, fenced) = (target.site, Layout::new(from), Instant::now());
    target.delete_below(Layout::new(&target.id).root())?;
    let (survey, problems) = survey(site, &old)?;
    plan.problems.extend(problems);
    let (contents, unreadable) = (survey.contents(), survey.unreadable().to_vec());
    let mut restoration = Restoration::new(survey, from, target.now, &target.id, target.now)
        .with(options.contexts, options.callbacks)
        .for_repair();
    let mut progress = Progress::new("copying");
    site.walk_cluster(&old, |key, stored| {
        progress.add_record();
        let mut record = saved(&old, key, stored);
        if unreadable.contains(&record.path) {
            // Unlike a backup, the original does not remain.
            record.path.insert_str(0, UNREADABLE);
        }
        target.place(&mut restoration, &record).map(drop)
    })?;
    let started_contexts = restoration.started_contexts().to_vec();
    target.finish(restoration)?;
    drop(progress);
    let wait = longest_lease(site, &old)?.saturating_sub(fenced.elapsed());
    if !wait.is_zero() {
        let seconds = wait.as_secs() + 1;
        doyen_support::text::error(&format!(
            "Waiting {seconds} s for the old drivers to exit, or their leases to expire."
        ));
        std::thread::sleep(wait);
    }
    Ok(Copied {
        contents,
        started_contexts,
    })
}

/// Also lists the objects that were deleted after the state that the store went back to.
fn survey(site: &Site, layout: &Layout) -> Result<(Survey, Vec<String>)> {
    let (mut survey, mut problems) = (Survey::default(), Problems::default());
    let mut progress = Progress::new("reading");
    let listed = BTreeSet::from_iter(site.object_names()?);
    site.walk_cluster(layout, |key, stored| {
        let record = saved(layout, key, stored);
        survey.see(&record);
        progress.add_record();
        // The objects of an imported site are not listed.
        let unlisted = objects_of(&record)
            .into_iter()
            .filter(|name| !listed.contains(name));
        for name in unlisted.take(PROBLEMS_MAX) {
            let path = &record.path;
            match site.runtime.block_on(site.binaries.get(&name)) {
                Ok(_) => {}
                Err(BinaryError::NotFound(_)) => {
                    problems.add(&format!(
                        "{path} names {name}, which the binary store lacks"
                    ));
                }
                Err(error) => problems.add(&format!("{path} names {name}: {error}")),
            }
        }
        Ok(())
    })?;
    for path in survey.unreadable() {
        problems.add(&format!(
            "{path} cannot be read, and is now {UNREADABLE}{path}"
        ));
    }
    Ok((survey, problems.lines()))
}

/// How long a driver of this cluster may run on, if it is paused or cut off (E7).
fn longest_lease(site: &Site, layout: &Layout) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    site.walk(&layout.contexts(), |_, stored| {
        if let Ok(context) = stored.value.read::<ContextRecord>() {
            let lease = context.restart_policy().map(|policy| policy.lease());
            longest = longest.max(lease.map_or(NOTICE, |lease| lease + Lease::MARGIN));
        }
        Ok(())
    })?;
    Ok(longest)
}
