//! What a starting server does before it may change the roster: it searches the store for evidence
//! of a lost history, and repairs the site if there is any (rules F12, F13).
//!
//! | the store shows | the server |
//! | --- | --- |
//! | a loss that was found since the cluster began | repairs |
//! | a server's repair | waits for it, and takes over when its marker stalls |
//! | work that would run again, in a cluster that it does not remember and that was not stopped gracefully | waits for a heartbeat of the holder or of that work's driver; repairs when their leases have expired |
//! | another timeline than the cluster last used, or such a cluster without that work | is admitted, and warns unless another server saw the change |
//! | nothing, although it remembers a site | is admitted, and warns |
//! | anything else, also damage that needs a person (F9) | is admitted |
//!
//! No server is admitted before the record `history` is current. So every copy of a site that has
//! served has that record, and a doubt outlasts the server that has found it.
//!
//! # Rules
//!
//! **F12** The store in PostgreSQL counts its commits. A process that finds a gap records it there,
//! and every process that used the store before then exits. A starting server writes no roster
//! until it has compared the store's losses with the record `history`. If a loss is newer than the
//! cluster, the server repairs the site itself (F11), and writes the marker every 2 s meanwhile.
//! Another server takes over when the marker has stalled for 10 s. That time doubles with each of
//! the first five take-overs, and after twelve a person must run the repair.
//!
//! **F13** A server whose watermark lacks the cluster cannot apply F9. It suspects an old copy of
//! the store if the roster is not empty, and a context is starting or has both unfinished jobs and
//! a restart policy. It then waits for a heartbeat of the holder or of those contexts' drivers.
//! When their leases have expired without one, it repairs as in F12. If the roster has other
//! members, it gives them 60 s to start, and each 20 s more to bootstrap.
//!
//! `history` also names PostgreSQL's system identifier and timeline. A running server that sees
//! them change notes it there. If none has, the next server to start warns.

use super::history::{Doubt, HistoryRecord, Lineage, history_key};
use super::marker::{AutomaticRepair, Marker};
use super::repair::{RepairOptions, carry_out, plan};
use super::site::{FolderWalk, Outcome, Site};
use super::target::Target;
use super::{Evidence, Recovery, Report, StoreHistory};
use crate::identity::ContextId;
use crate::planted::planted;
use crate::records::cluster::ClusterRecord;
use crate::records::context::{ContextRecord, ContextState};
use crate::records::job::JobRecord;
use crate::records::layout::{Layout, cluster_key};
use crate::records::restart::{RestartPolicy, RestartWhen};
use crate::store::key::Key;
use crate::store::transaction::{Operation, Query, Snapshot, Transaction, TransactionId, Version};
use crate::time::Stamp;
use std::collections::BTreeMap;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A repair's marker may stall for this long. The time doubles with each take-over, up to 32 times
/// as much, so that a repair whose steps are slower still ends.
const TAKE_OVER_AFTER: Duration = Duration::from_secs(10);
const DOUBLINGS_MAX: u32 = 5;
/// After so many, the repair is left to a person.
const TAKE_OVERS_MAX: u32 = 12;
/// The time in which a server that has lived through a failover notes the new timeline.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(5);
/// After an outage of all hosts, another member may remember the site. They get this long to start,
/// and each this long to bootstrap, since older releases take turns of that length (F4).
const PEERS_START_TIMEOUT: Duration = Duration::from_secs(60);
const PEER_TURN: Duration = Duration::from_secs(20);
/// How long operators are warned that commits may have been lost.
const DOUBT_LASTS: Duration = Duration::from_secs(3_600);
/// The jobs that are read of each context, and the drivers whose heartbeats are awaited.
const JOBS_READ_MAX: usize = 16;
const DRIVERS_WATCHED_MAX: usize = 256;

const LOST: &str = "the store has lost acknowledged commits";
const COPY: &str = "no server remembers this site, and its drivers' leases have expired: the store may \
     be an earlier copy, in which jobs that have ended still run";
const EMPTIED: &str = "the store was empty, although a server had seen a site, so a new one has begun, \
     in which Livy's ids start again. If you did not mean that, stop the servers and restore it";
const AS_REPAIR: &str =
    "The servers repair the site by themselves, so you need not run `doyen repair`";
const REMEDY: &str =
    "Check what clients did last. If it is an earlier copy, run `doyen repair --force`";

/// The task that each server runs from its start. It ends if the store has no lineage to follow.
pub type Guard = Recovery<()>;

/// The result of one inspection of the store.
enum Finding {
    /// The server may serve.
    Sound(Suspicion),
    /// Something has changed, or was repaired.
    InspectAgain,
}

/// What ends the wait for a process that remembers the site.
enum Sign {
    Heartbeat,
    /// Another server may have begun the repair.
    ClusterChanged,
    None,
}

/// Why commits may have been lost, although nothing shows that they were.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Suspicion {
    None,
    /// The site was not stopped gracefully, so a change of the lineage may have cut off commits.
    Lineage,
    /// The same, long ago, and this server does not remember the site.
    Forgotten,
    /// The store is empty, and this server remembers a site.
    Emptied,
}

impl Guard {
    /// Whether the host must refuse this commit of the server's own until [`Report::Admitted`].
    #[must_use]
    pub fn holds_back(transaction: &Transaction) -> bool {
        transaction.operations.iter().any(|operation| {
            matches!(operation, Operation::Create { key, .. } | Operation::Put { key, .. }
                if *key == cluster_key())
        })
    }

    /// Begins with the first inspection of the store.
    #[must_use]
    pub fn guard() -> Self {
        Self::of(|host| async move {
            let site = Site(host);
            let noted = loop {
                match admit(&site).await {
                    Ok(Some(noted)) => break noted,
                    Ok(None) => {}
                    Err(_) => site.wait(POLL_INTERVAL).await,
                }
            };
            site.report(Report::Admitted).await;
            follow_lineage(&site, noted).await;
        })
    }
}

async fn read_cluster(site: &Site<()>) -> Outcome<(Snapshot, Option<ClusterRecord>)> {
    let found = site
        .read(Query::keys([cluster_key(), history_key()]))
        .await?;
    let stored = found.records.get(&cluster_key());
    let cluster = stored.and_then(|stored| stored.value.read().ok());
    Ok((found, cluster))
}

/// Returns the record `history` if the server may serve, and `None` if it must inspect the store
/// again.
async fn admit(site: &Site<()>) -> Outcome<Option<HistoryRecord>> {
    match inspect(site).await? {
        Finding::Sound(suspicion) => note_history(site, suspicion).await,
        Finding::InspectAgain => Ok(None),
    }
}

async fn inspect(site: &Site<()>) -> Outcome<Finding> {
    let (found, cluster) = read_cluster(site).await?;
    let evidence = site.evidence(cluster.as_ref().map(|it| &it.id)).await?;
    let has_had_cluster = found.records.contains_key(&cluster_key())
        || HistoryRecord::read(&found).is_some_and(|record| record.cluster.is_some());
    match (&cluster, Marker::of(&found)) {
        (Some(cluster), _) => examine(site, &found, cluster, &evidence).await,
        (None, Some(marker)) => await_repair(site, &found, marker).await,
        (None, None) if evidence.is_remembered && !has_had_cluster => {
            Ok(Finding::Sound(Suspicion::Emptied))
        }
        (None, None) => Ok(Finding::Sound(Suspicion::None)),
    }
}

async fn examine(
    site: &Site<()>,
    found: &Snapshot,
    cluster: &ClusterRecord,
    evidence: &Evidence,
) -> Outcome<Finding> {
    // A record from before the bootstrap also fits a cluster that a repair has made since.
    let record = HistoryRecord::of(found, &cluster.id).filter(|it| it.cluster.is_some());
    let layout = Layout::new(&cluster.id);
    let was_graceful = cluster.roster.listed.is_empty();
    // Without any record, the servers were of a release that may have kept no watermark.
    let keeps_watermarks = HistoryRecord::read(found).is_some();
    let is_forgotten = keeps_watermarks && !evidence.is_remembered && !was_graceful;
    let ordinary = Finding::Sound(match was_graceful {
        true => Suspicion::None,
        false => Suspicion::Lineage,
    });
    if evidence.history.losses == 0 && !is_forgotten {
        return Ok(ordinary);
    }
    let heartbeat_read = site.read(Query::keys([layout.pulse()])).await?;
    let store_heartbeat = modified(&heartbeat_read, &layout.pulse());
    let is_lost =
        evidence
            .history
            .has_new_loss(record.as_ref(), store_heartbeat, heartbeat_read.stamp);
    planted!(LossIgnored => let is_lost = false);
    let cause = if is_lost {
        LOST
    } else if !is_forgotten {
        return Ok(ordinary);
    } else {
        let leases = restartable_work(site, &layout).await?;
        if leases.is_empty() {
            let is_old = store_heartbeat.after(RestartPolicy::new(RestartWhen::Always).lease())
                < heartbeat_read.stamp;
            return Ok(match is_old {
                true => Finding::Sound(Suspicion::Forgotten),
                false => ordinary,
            });
        }
        let peers = cluster.roster.listed.len().saturating_sub(1);
        match await_heartbeat(site, &layout, leases, peers).await? {
            Sign::Heartbeat => return Ok(ordinary),
            Sign::ClusterChanged => return Ok(Finding::InspectAgain),
            Sign::None => {}
        }
        COPY
    };
    begin_repair(site, found, &evidence.history, cause).await
}

fn version(found: &Snapshot, key: &Key) -> Option<Version> {
    found.records.get(key).map(|it| it.version)
}

fn modified(found: &Snapshot, key: &Key) -> Stamp {
    found.records.get(key).map_or(Stamp(0), |it| it.modified)
}

/// The status and the lease of the driver of each context that would start, or would run its
/// unfinished jobs again.
async fn restartable_work(site: &Site<()>, layout: &Layout) -> Outcome<BTreeMap<Key, Duration>> {
    let mut leases = BTreeMap::new();
    let mut walk = FolderWalk::new(layout.contexts());
    while let Some(page) = site.page(&mut walk).await? {
        for (_, stored) in &page {
            let context = stored.value.read::<ContextRecord>().ok();
            let Some(context) = context.filter(|_| leases.len() < DRIVERS_WATCHED_MAX) else {
                continue;
            };
            let lease = context.restart_policy().map(|policy| policy.lease());
            let is_starting = context.state == ContextState::Started && !context.is_spare();
            if is_starting || (lease.is_some() && has_open_job(site, layout, &context.id).await?) {
                let lease = lease.unwrap_or(RestartPolicy::LEASE_MIN);
                leases.insert(layout.life(&context.id), lease);
            }
        }
    }
    Ok(leases)
}

async fn has_open_job(site: &Site<()>, layout: &Layout, id: &ContextId) -> Outcome<bool> {
    let jobs = layout.jobs(id);
    let query = Query::default().with_page(jobs.clone(), JOBS_READ_MAX);
    let found = site.read(query).await?;
    let has_job = found.in_folder(&jobs).any(|(_, stored)| {
        let job = stored.value.read::<JobRecord>();
        !job.is_ok_and(|job| job.state.is_final())
    });
    Ok(has_job || !found.more.is_empty())
}

/// Waits until a holder or one of these drivers writes, or their leases have expired. Such a process
/// remembers the site, and would have noticed a loss (F9).
async fn await_heartbeat(
    site: &Site<()>,
    layout: &Layout,
    mut leases: BTreeMap<Key, Duration>,
    peers: usize,
) -> Outcome<Sign> {
    leases.insert(layout.pulse(), RestartPolicy::LEASE_MIN);
    let query = Query::keys(leases.keys().cloned().chain([cluster_key()]));
    let first = site.read(query.clone()).await?;
    let left = leases.iter().map(|(key, lease)| {
        let expiry = modified(&first, key).after(*lease);
        // The store's clock may be behind the one that has dated the record.
        Duration::from_millis(expiry.0.saturating_sub(first.stamp.0)).min(*lease)
    });
    let turns = PEER_TURN.saturating_mul(u32::try_from(peers).unwrap_or(u32::MAX));
    let for_peers = (peers > 0).then(|| PEERS_START_TIMEOUT.saturating_add(turns));
    let left = left.chain(for_peers).max().unwrap_or_default();
    let mut waited = Duration::ZERO;
    while waited < left {
        if waited == WITNESS_TIMEOUT {
            let text = format!(
                "this server does not remember the site, whose store may be an earlier copy. It waits \
                 up to {} s for a server or a driver that does, and then does what `doyen repair` does",
                left.as_secs()
            );
            site.report(Report::Waiting(text)).await;
        }
        site.wait(POLL_INTERVAL).await;
        waited = waited.saturating_add(POLL_INTERVAL);
        let found = site.read(query.clone()).await?;
        let is_written =
            |key: &Key| version(&found, key).is_some_and(|it| Some(it) != version(&first, key));
        if leases.keys().any(is_written) {
            return Ok(Sign::Heartbeat);
        }
        if version(&found, &cluster_key()) != version(&first, &cluster_key()) {
            return Ok(Sign::ClusterChanged);
        }
    }
    Ok(Sign::None)
}

async fn begin_repair(
    site: &Site<()>,
    found: &Snapshot,
    history: &StoreHistory,
    cause: &str,
) -> Outcome<Finding> {
    site.report(Report::Waiting(format!("{cause}. {AS_REPAIR}")))
        .await;
    // The server reads the old cluster's secret meanwhile, which it needs to notify its drivers.
    site.wait(POLL_INTERVAL).await;
    let options = RepairOptions {
        is_forced: true,
        ..RepairOptions::default()
    };
    let mut repair = plan(site, found, &options).await?;
    repair.automatic = Some(AutomaticRepair {
        cause: cause.to_owned(),
        take_overs: 0,
    });
    let marker = Marker {
        restoring: site.draw().await.0.cluster,
        repair: Some(repair),
    };
    // From here on, one more loss needs one more repair: the lost commits may be the new cluster's.
    let record = HistoryRecord::new(Some(marker.restoring.clone()), history);
    let target = Target::claim(site, found, marker, Some(record.write(found))).await?;
    repair_as(target).await
}

/// Waits for another server's repair, or takes it over.
async fn await_repair(site: &Site<()>, found: &Snapshot, mut marker: Marker) -> Outcome<Finding> {
    let automatic = marker.repair.as_mut().and_then(|it| it.automatic.as_mut());
    let Some(automatic) = automatic.filter(|it| it.take_overs < TAKE_OVERS_MAX) else {
        return Ok(Finding::Sound(Suspicion::None));
    };
    let text = format!("{}. {AS_REPAIR}", automatic.cause);
    site.report(Report::Waiting(text)).await;
    let factor = 2_u32.pow(automatic.take_overs.min(DOUBLINGS_MAX));
    let due = site.now().after(TAKE_OVER_AFTER.saturating_mul(factor));
    automatic.take_overs = automatic.take_overs.saturating_add(1);
    loop {
        site.wait(POLL_INTERVAL).await;
        let (current, _) = read_cluster(site).await?;
        if version(&current, &cluster_key()) != version(found, &cluster_key()) {
            return Ok(Finding::InspectAgain);
        }
        planted!(RepairAbandoned => continue);
        if site.now() >= due {
            return repair_as(Target::claim(site, &current, marker, None).await?).await;
        }
    }
}

async fn repair_as(target: Target<'_, ()>) -> Outcome<Finding> {
    let site = target.site;
    let report = match carry_out(target, &RepairOptions::default()).await {
        Ok(repaired) => Report::Repaired(Box::new(repaired)),
        Err(error) => Report::Retrying(format!("this server's repair has stopped: {error}")),
    };
    site.report(report).await;
    Ok(Finding::InspectAgain)
}

/// Keeps the record `history` current. A server that lives through a change of the lineage is its
/// witness: it would have exited if commits had been lost.
async fn follow_lineage(site: &Site<()>, mut noted: HistoryRecord) {
    loop {
        let is_current = match &noted.cluster {
            Some(_) if noted.lineage.is_none() => return,
            Some(id) => (site.evidence(Some(id)).await)
                .map_or(true, |evidence| evidence.history.lineage == noted.lineage),
            None => false,
        };
        if !is_current && let Ok(Some(current)) = note_history(site, Suspicion::None).await {
            noted = current;
        }
        site.wait(POLL_INTERVAL).await;
    }
}

/// Brings the record up to date, and reports its doubt. Returns `None` if another server has written
/// it meanwhile.
async fn note_history(site: &Site<()>, suspicion: Suspicion) -> Outcome<Option<HistoryRecord>> {
    let (mut found, cluster) = read_cluster(site).await?;
    let id = cluster.map(|cluster| cluster.id);
    let history = site.evidence(id.as_ref()).await?.history;
    let stored = |found: &Snapshot| match &id {
        Some(id) => HistoryRecord::of(found, id),
        None => HistoryRecord::read(found),
    };
    let fresh = HistoryRecord::new(id.clone(), &history);
    if id.is_none() && stored(&found).is_some_and(|record| record.cluster.is_some()) {
        // It belongs to a repair, or to a cluster that needs one.
        return Ok(Some(fresh));
    }
    let former = |found: &Snapshot| {
        let lineage = stored(found)?.lineage?;
        Some(lineage).filter(|it| history.lineage.as_ref().is_some_and(|now| now != it))
    };
    let due = site.now().after(WITNESS_TIMEOUT);
    while suspicion == Suspicion::Lineage && former(&found).is_some() && site.now() < due {
        site.wait(POLL_INTERVAL).await;
        let (current, cluster) = read_cluster(site).await?;
        if cluster.map(|cluster| cluster.id) != id {
            return Ok(None);
        }
        found = current;
    }
    let doubt = doubt(suspicion, former(&found).zip(history.lineage.clone()));
    let since = found.stamp;
    let mut record = stored(&found).unwrap_or_else(|| fresh.clone());
    record.cluster = fresh.cluster;
    record.losses = fresh.losses;
    record.lineage = fresh.lineage;
    record.doubt = doubt.map(|text| Doubt { since, text }).or(record.doubt);
    if stored(&found).as_ref() != Some(&record) {
        let id = TransactionId(format!("history/{:x}", site.draw().await.1));
        let mut transaction = Transaction::new(id);
        transaction.operations.push(record.write(&found));
        if !site.commit(transaction).await? {
            return Ok(None);
        }
    }
    if let Some(doubt) = &record.doubt {
        let left = doubt.since.after(DOUBT_LASTS).0.saturating_sub(since.0);
        if left > 0 {
            let lasts = Duration::from_millis(left).min(DOUBT_LASTS);
            site.report(Report::InDoubt(doubt.text.clone(), lasts))
                .await;
        }
    }
    Ok(Some(record))
}

/// The warning for operators. `change` is the former and the current lineage, if they differ.
fn doubt(suspicion: Suspicion, change: Option<(Lineage, Lineage)>) -> Option<String> {
    match (suspicion, change) {
        (Suspicion::None, _) | (Suspicion::Lineage, None) => None,
        (Suspicion::Emptied, _) => Some(EMPTIED.to_owned()),
        (_, Some((former, current))) => Some(format!(
            "the site was last written on {former}, and is on {current} now. No running server saw \
             that change, so the last commits before it may be lost. {REMEDY}"
        )),
        (Suspicion::Forgotten, None) => Some(format!(
            "this server does not remember the site, which was not stopped gracefully, so it cannot \
             tell whether the store has all commits. {REMEDY}"
        )),
    }
}
