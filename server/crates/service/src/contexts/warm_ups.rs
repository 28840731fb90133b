//! Lets an application wait for a spare that is almost warm, in a pool with `wait`.
//!
//! A warm JVM saves a run about half the time of its warm-up. So the wait is the sooner way once the
//! warm-up is half done, as judged by the pool's previous one, and lasts no longer than that half. It
//! comes before the creation, which then gets a spare or starts cold like any other (rule P2).

use super::spares::{PoolStatus, SpareState, of_contexts};
use crate::limits::deadline;
use crate::{Error, Service, idempotency};
use doyen_core::input::RequestKey;
use doyen_core::records::spare::fit_of;
use doyen_support::lock::lock;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The duration of a pool's warm-up until one was measured.
const ASSUMED_DURATION: Duration = Duration::from_secs(20);
/// Shorter warm-ups vary by more than half of their duration.
const WAIT_MIN: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// While an application waits.
const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What this server has seen of the pools with `wait`, by name.
#[derive(Default)]
pub(crate) struct WarmUps(watch::Sender<BTreeMap<String, Progress>>);

#[derive(Default)]
struct Progress {
    ready: usize,
    /// By the id of the spare.
    starting: BTreeMap<String, WarmUp>,
    last_duration: Option<Duration>,
}

struct WarmUp {
    since: Instant,
    /// A spare serves one run. This stays set after a wait in vain, so a hung spare delays only one.
    is_awaited: bool,
}

impl Progress {
    fn observe(&mut self, pool: &PoolStatus, now: Instant) {
        let mut before = std::mem::take(&mut self.starting);
        self.ready = pool.count(SpareState::Ready);
        for spare in &pool.spares {
            match (spare.state, before.remove(&spare.id)) {
                (SpareState::Ready, Some(known)) => self.last_duration = Some(now - known.since),
                // A cold start would wait for the compiler too.
                (SpareState::Starting, known) if !spare.is_compiling => {
                    let warm_up = known.unwrap_or(WarmUp {
                        since: now,
                        is_awaited: false,
                    });
                    self.starting.insert(spare.id.clone(), warm_up);
                }
                _ => {}
            }
        }
    }

    /// Reserves the spare that is worth waiting for, and returns its id with the limit of the wait.
    fn reserve(&mut self, now: Instant) -> Option<(String, Duration)> {
        let expected = self.last_duration.unwrap_or(ASSUMED_DURATION);
        let free = self.starting.iter_mut().filter(|(_, it)| !it.is_awaited);
        let (id, oldest) = free.min_by_key(|(_, it)| it.since)?;
        oldest.is_awaited = self.ready == 0 && now - oldest.since >= expected / 2;
        let limit = (expected / 2).clamp(WAIT_MIN, WAIT_MAX);
        oldest.is_awaited.then(|| (id.clone(), limit))
    }
}

/// Follows the spares for ever. It reads the store only while a pool has `wait`.
pub(super) async fn follow(service: &Service) {
    let known = &service.warm_ups.0;
    loop {
        // While the store is unavailable, no creation succeeds either.
        let pools = awaited_pools(service).await.unwrap_or_default();
        known.send_modify(|known| {
            known.retain(|name, _| pools.iter().any(|pool| pool.name == *name));
            for pool in &pools {
                let progress = known.entry(pool.name.clone()).or_default();
                progress.observe(pool, Instant::now());
            }
        });
        let is_awaited = known.receiver_count() > 0;
        sleep(if is_awaited {
            SHORT_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        })
        .await;
    }
}

async fn awaited_pools(service: &Service) -> Result<Vec<PoolStatus>, Error> {
    let settings = service.extras.spares.pools.get();
    if !settings.iter().any(|pool| pool.is_awaited) {
        return Ok(Vec::new());
    }
    let (contexts, _) = service.read_contexts().await?;
    let mut pools = of_contexts(service, &contexts).await?;
    pools.retain(|pool| {
        settings
            .iter()
            .any(|it| it.is_awaited && it.name == pool.name)
    });
    Ok(pools)
}

/// Waits for a spare that fits these resolved settings, if that is worth it. Returns how long it took.
pub(crate) async fn wait(service: &Service, settings: &str, key: Option<&RequestKey>) -> Duration {
    let known = &service.warm_ups.0;
    let is_starting = |pool: &String| {
        let known = known.borrow();
        known.get(pool).is_some_and(|it| !it.starting.is_empty())
    };
    let Some(pool) = fitting_pool(service, settings).filter(is_starting) else {
        return Duration::ZERO;
    };
    let begun = Instant::now();
    // A repeat has its context already.
    if let Some(key) = key
        && !matches!(idempotency::is_known(service, key).await, Ok(false))
    {
        return begun.elapsed();
    }
    let mut reserved = None;
    known.send_modify(|known| {
        reserved = known.get_mut(&pool).and_then(|it| it.reserve(begun));
    });
    if let Some((spare, limit)) = reserved {
        tracing::info!(
            pool,
            spare,
            "an application waits for a spare that is almost warm"
        );
        let limit = limit.min(deadline::left_of(service.settings.request_timeout) / 2);
        let mut changes = known.subscribe();
        let is_over = |known: &BTreeMap<String, Progress>| {
            let progress = known.get(&pool);
            progress.is_none_or(|it| !it.starting.contains_key(&spare))
        };
        drop(timeout(limit, changes.wait_for(is_over)).await);
    }
    begun.elapsed()
}

fn fitting_pool(service: &Service, settings: &str) -> Option<String> {
    let fit = fit_of(settings)?;
    let templates = lock(&service.templates);
    let mut pools = templates.values().flatten().map(|it| &it.pool);
    Some(pools.find(|pool| pool.fit == fit)?.name.clone())
}

#[cfg(test)]
mod tests {
    use super::super::spares::SpareStatus;
    use super::*;
    use doyen_core::time::Stamp;

    #[test]
    fn one_run_waits_once_a_warm_up_is_half_done() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let pool = |id: &str, state, is_compiling| PoolStatus {
            spares: vec![SpareStatus {
                id: id.to_owned(),
                name: String::new(),
                state,
                is_compiling,
                started: Stamp(0),
                server: None,
                application_id: None,
            }],
            ..PoolStatus::default()
        };
        let mut progress = Progress::default();
        progress.observe(&pool("a", SpareState::Starting, true), at(0));
        assert_eq!(progress.reserve(at(60)), None);
        progress.observe(&pool("a", SpareState::Starting, false), at(60));
        assert_eq!(progress.reserve(at(69)), None);
        assert_eq!(
            progress.reserve(at(70)),
            Some(("a".to_owned(), Duration::from_secs(10)))
        );
        assert_eq!(progress.reserve(at(71)), None);
        progress.observe(&pool("a", SpareState::Ready, false), at(100));

        progress.observe(&pool("b", SpareState::Starting, false), at(200));
        assert_eq!(progress.reserve(at(219)), None);
        assert_eq!(progress.reserve(at(220)), Some(("b".to_owned(), WAIT_MAX)));
    }
}
