//! The pools of warm spares: gives them to core, and shows them to operators.

use super::settings::fit::Template;
use super::settings::{self, Layer};
use super::warm_ups;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_config::features::spares::{PoolKind, PoolSettings};
use doyen_core::output::ClusterEvent;
use doyen_core::records::context::{
    ContextRecord, ContextState, DriverPhase, LifeRecord, NameRecord,
};
use doyen_core::records::job::JobError;
use doyen_core::records::spare::{Pool, slot_names};
use doyen_core::store::transaction::Query;
use doyen_core::time::Stamp;
use doyen_stores::records::record;
use doyen_support::lock::lock;
use doyen_support::reloadable::Reloadable;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A new incarnation of this server gets its pools within this time, well before it stops any spare.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A template may name binaries, which get new versions.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(10);

/// What the configuration says about spares.
#[derive(Default)]
pub struct Spares {
    pub pools: Reloadable<Vec<PoolSettings>>,
    /// What a driver takes from its server, and not from its context's settings. It is part of a fit.
    pub site: String,
    pub counts: Arc<Counts>,
}

/// The creations that this server has decided as singleton holder, by pool and outcome.
#[derive(Default)]
pub struct Counts(Mutex<BTreeMap<(String, &'static str), u64>>);

impl Counts {
    pub fn record(&self, event: ClusterEvent) {
        let key = match event {
            ClusterEvent::SpareTaken { pool, .. } => (pool, "taken"),
            ClusterEvent::SpareMissed { pool, .. } => {
                pool.map_or((String::new(), "no-fit"), |pool| (pool, "empty"))
            }
            _ => return,
        };
        *lock(&self.0).entry(key).or_default() += 1;
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SpareState {
    Starting,
    Ready,
    Stopping,
}

impl SpareState {
    pub const ALL: [Self; 3] = [Self::Starting, Self::Ready, Self::Stopping];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Starting => "STARTING",
            Self::Ready => "READY",
            Self::Stopping => "STOPPING",
        }
    }
}

#[derive(Clone)]
pub struct SpareStatus {
    pub id: String,
    pub name: String,
    pub state: SpareState,
    /// Whether its start waits for the compilation of the JVM part.
    pub(super) is_compiling: bool,
    pub started: Stamp,
    pub server: Option<String>,
    pub application_id: Option<String>,
}

/// A pool of this server's configuration, or one that only has spares in the store.
#[derive(Clone, Default)]
pub struct PoolStatus {
    pub name: String,
    pub size: u32,
    pub spares: Vec<SpareStatus>,
    /// Why a spare is missing, with the time of its end if it was started.
    pub failure: Option<(Option<Stamp>, JobError)>,
}

impl PoolStatus {
    pub fn count(&self, state: SpareState) -> usize {
        let spares = self.spares.iter();
        spares.filter(|spare| spare.state == state).count()
    }
}

pub(crate) fn start(service: &Arc<Service>) {
    let mut settings = service.extras.spares.pools.subscribe();
    let weak = Arc::downgrade(service);
    service.extras.tasks.spawn("doyen.spares", async move {
        let has_pools = settings.wait_for(|pools| !pools.is_empty()).await.is_ok();
        if has_pools && let Some(service) = weak.upgrade() {
            tokio::join!(keep(Arc::clone(&service)), warm_ups::follow(&service));
        }
    });
}

/// Gives core the pools whenever they change, and after each reload and each new incarnation of this server.
async fn keep(service: Arc<Service>) {
    let mut resolve_at = Instant::now();
    let mut pools = None;
    let mut sent = None;
    let mut settings = service.extras.spares.pools.subscribe();
    loop {
        if settings.borrow_and_update().has_changed() {
            // Also unchanged pools: core then tries those again that it has stopped (rule P7).
            (resolve_at, sent) = (Instant::now(), None);
        }
        if Instant::now() >= resolve_at
            && let Some(resolved) = resolve(&service).await
        {
            (pools, resolve_at) = (Some(resolved), Instant::now() + RESOLVE_INTERVAL);
        }
        if let Some(pools) = &pools {
            let current = Some((service.gateway.view().identity.clone(), pools.clone()));
            if sent != current {
                service.gateway.keep_pools(pools.clone()).await;
                sent = current;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Resolves the templates; `None` while the store is unavailable.
async fn resolve(service: &Service) -> Option<Vec<Pool>> {
    let mut templates = BTreeMap::new();
    for pool in &*service.extras.spares.pools.get() {
        let layer = Layer::of_configured(&pool.template);
        let layer = match pool.kind {
            PoolKind::Contexts => layer,
            PoolKind::Applications => layer.for_application(),
        };
        let template = match settings::resolve(service, layer).await {
            Ok(resolved) => Template::new(service, pool, &resolved.text),
            Err(error) if error.is_transient() => return None,
            Err(error) => Err(error),
        };
        if let Err(error) = &template
            && !matches!(lock(&service.templates).get(&pool.name), Some(Err(_)))
        {
            tracing::error!(
                pool = pool.name,
                reason = error.to_string(),
                "a pool of doyen.spares stays empty"
            );
        }
        templates.insert(pool.name.clone(), template);
    }
    let pools = templates.values().flatten();
    let pools = pools.map(|template| template.pool.clone()).collect();
    *lock(&service.templates) = templates;
    Some(pools)
}

/// The samples of [`Counts`]. Those of this server's pools begin at zero.
pub fn counts(service: &Service) -> BTreeMap<(String, &'static str), u64> {
    let spares = &service.extras.spares;
    let mut counts = lock(&spares.counts.0).clone();
    for pool in &*spares.pools.get() {
        for (pool, outcome) in [
            (&*pool.name, "taken"),
            (&*pool.name, "empty"),
            ("", "no-fit"),
        ] {
            counts.entry((pool.to_owned(), outcome)).or_default();
        }
    }
    counts
}

/// All pools with their spares, and why spares are missing. They are no user's, so only a caller who
/// may see everybody's objects gets any.
pub async fn list(service: &Service, caller: &Caller) -> Result<Vec<PoolStatus>, Error> {
    caller.require(Permission::ClusterRead)?;
    if !caller.has(Permission::AllUsers) {
        return Ok(Vec::new());
    }
    let (contexts, _) = service.read_contexts().await?;
    let mut pools = of_contexts(service, &contexts).await?;
    for pool in &mut pools {
        let refused = match lock(&service.templates).get(&pool.name) {
            Some(Err(error)) => Some(JobError::new("doyen.InvalidTemplate", error.to_string())),
            Some(Ok(_)) | None => None,
        };
        pool.failure = match refused {
            Some(error) => Some((None, error)),
            None => last_failure(service, pool).await?,
        };
    }
    Ok(pools)
}

/// The pools, given the live contexts; without their failures.
pub(crate) async fn of_contexts(
    service: &Service,
    contexts: &[ContextRecord],
) -> Result<Vec<PoolStatus>, Error> {
    let mut pools = BTreeMap::<String, PoolStatus>::new();
    for pool in &*service.extras.spares.pools.get() {
        pools.entry(pool.name.clone()).or_default().size = pool.size;
    }
    let spares = contexts
        .iter()
        .filter_map(|it| Some((it.spare()?.pool, it)));
    let spares = spares.collect::<Vec<_>>();
    let layout = service.layout()?;
    if !spares.is_empty() {
        let keys = spares.iter().map(|(_, spare)| layout.life(&spare.id));
        let snapshot = service.read(Query::keys(keys)).await?;
        for (pool, spare) in spares {
            let status =
                record::<LifeRecord>(&snapshot, &layout.life(&spare.id), "a driver's status");
            let status = status_of(spare, status.map(|status| status.value));
            pools.entry(pool).or_default().spares.push(status);
        }
    }
    let named = pools.into_iter().map(|(name, mut pool)| {
        pool.spares.sort_by(|a, b| a.name.cmp(&b.name));
        PoolStatus { name, ..pool }
    });
    Ok(named.collect())
}

fn status_of(spare: &ContextRecord, status: Option<LifeRecord>) -> SpareStatus {
    let state = match &status {
        Some(status) if spare.is_ready_spare(status) => SpareState::Ready,
        _ if spare.state == ContextState::Started && spare.ending.is_none() => SpareState::Starting,
        _ => SpareState::Stopping,
    };
    SpareStatus {
        id: spare.id.to_string(),
        name: spare.name.clone(),
        state,
        is_compiling: status.as_ref().is_some_and(LifeRecord::is_compiling),
        started: spare.started,
        server: spare.server().map(str::to_owned),
        application_id: status.and_then(|status| match status.phase {
            DriverPhase::Ready { application_id, .. } => application_id,
            _ => None,
        }),
    }
}

/// The latest error of the names that have no ready spare.
async fn last_failure(
    service: &Service,
    pool: &PoolStatus,
) -> Result<Option<(Option<Stamp>, JobError)>, Error> {
    let layout = service.layout()?;
    let is_ready = |name: &String| {
        let mut spares = pool.spares.iter();
        spares.any(|spare| spare.name == *name && spare.state == SpareState::Ready)
    };
    let missing = slot_names(&pool.name, pool.size).filter(|name| !is_ready(name));
    let keys: Vec<_> = missing.map(|name| layout.last_context(&name)).collect();
    if keys.is_empty() {
        return Ok(None);
    }
    let snapshot = service.read(Query::keys(keys.clone())).await?;
    let names = keys.iter();
    let names = names.filter_map(|key| record::<NameRecord>(&snapshot, key, "a context's name"));
    let Some(latest) = names.max_by_key(|name| name.modified) else {
        return Ok(None);
    };
    let key = layout.ended(&latest.value.context);
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    let ended = record::<ContextRecord>(&snapshot, &key, "a context");
    Ok(ended.and_then(|ended| Some((ended.value.ended, ended.value.error?))))
}
