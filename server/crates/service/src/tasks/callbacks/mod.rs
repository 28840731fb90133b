//! Follows the cluster's pending callbacks, each in a task of its own, and carries out core's steps.

mod post;

use super::Supervisor;
use doyen_auth::signature::Signer;
use doyen_config::features::callbacks::{ALLOWED_HOSTS, CallbackSettings};
use doyen_core::identity::JobId;
use doyen_core::jobs::callback::{Attempt, Delivery, RetryPolicy, Step, turn};
use doyen_core::records::callback::{CallbackReport, CallbackStatus};
use doyen_core::records::layout::Layout;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    Change, CommitOutcome, Query, ReadOutcome, Snapshot, Transaction, TransactionId,
};
use doyen_runtime::host::HostHandle;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_support::lock::lock;
use doyen_support::net::client::LazyClient;
use futures_util::{FutureExt, StreamExt};
use post::Poster;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use url::Url;

/// Requests of one server that are under way at once, and those to one origin: a receiver that hangs
/// must not hold up the others.
const REQUESTS_MAX: usize = 128;
const REQUESTS_PER_ORIGIN_MAX: usize = 8;
/// Reads under way at once. Thousands of callbacks may wake together, and the singleton needs the store.
const READS_MAX: usize = 4;
const PAGE_RECORDS: usize = 500;
/// The pause after a store operation that failed.
const STORE_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a damaged record, and between two listings of the folder.
const LONG_PAUSE: Duration = Duration::from_secs(300);

/// What the sender is started with.
pub struct Parts {
    pub settings: CallbackSettings,
    pub signer: Signer,
    pub ca_file: Option<PathBuf>,
    pub metadata: Arc<dyn MetaDataDao>,
    pub binaries: Arc<dyn BinaryDao>,
    pub handle: HostHandle,
}

/// Figures of this server's sender.
#[derive(Default)]
pub struct Counts {
    /// Pending callbacks of the whole cluster.
    pub pending: AtomicUsize,
    pub delivered: AtomicU64,
    pub failed_attempts: AtomicU64,
    pub abandoned: AtomicU64,
}

struct Sender {
    metadata: Arc<dyn MetaDataDao>,
    handle: HostHandle,
    policy: RetryPolicy,
    poster: Poster,
    counts: Arc<Counts>,
    reads: Semaphore,
    requests: Arc<Semaphore>,
    origins: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

/// The right to make one request.
type Permits = [Option<OwnedSemaphorePermit>; 2];

/// Delivers callbacks for as long as the server runs.
pub fn start(parts: Parts, tasks: &Supervisor) -> Arc<Counts> {
    let CallbackSettings {
        allowed_hosts,
        policy,
        ..
    } = parts.settings;
    let counts = Arc::<Counts>::default();
    let sender = Sender {
        metadata: parts.metadata,
        handle: parts.handle,
        policy,
        poster: Poster {
            // Connecting ends before the attempt does, also after a slow look-up.
            client: LazyClient::new(parts.ca_file, policy.timeout * 2 / 5, |client| {
                client.redirect(reqwest::redirect::Policy::none())
            }),
            signer: parts.signer,
            allowed_hosts,
            timeout: policy.timeout,
            binaries: parts.binaries,
        },
        counts: Arc::clone(&counts),
        reads: Semaphore::new(READS_MAX),
        requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
        origins: Mutex::default(),
    };
    tasks.spawn("callbacks", follow_all(Arc::new(sender)));
    counts
}

/// Why a callback to this URL is refused.
pub(crate) fn not_allowed(url: &Url) -> String {
    format!("{} is not in the server's {ALLOWED_HOSTS}", origin(url))
}

/// Scheme, host and port: the part of a URL that holds no secret.
pub(crate) fn origin(url: &Url) -> String {
    url.origin().ascii_serialization()
}

/// The task of each pending callback, by the id of its job.
struct Deliveries {
    sender: Arc<Sender>,
    layout: Layout,
    wakers: BTreeMap<String, Arc<Notify>>,
    tasks: JoinSet<String>,
}

impl Deliveries {
    fn wake_or_start(&mut self, job: &str) {
        if let Some(waker) = self.wakers.get(job) {
            return waker.notify_one();
        }
        let waker = Arc::new(Notify::new());
        self.wakers.insert(job.to_owned(), Arc::clone(&waker));
        let sender = Arc::clone(&self.sender);
        let layout = self.layout.clone();
        let job = job.to_owned();
        self.tasks.spawn(async move {
            sender
                .follow(layout, JobId::new(job.as_str()), &waker)
                .await;
            job
        });
    }

    /// A change that came while the task ended may be the creation of a record that it did not see.
    fn ended(&mut self, job: &str) {
        let waker = self.wakers.remove(job);
        if waker.is_some_and(|waker| waker.notified().now_or_never().is_some()) {
            self.wake_or_start(job);
        }
    }
}

async fn follow_all(sender: Arc<Sender>) {
    let mut views = sender.handle.watch_view();
    // Until this server is a member, the records may be those of an earlier copy (F13).
    let view = views.wait_for(|view| view.takes_calls).await;
    let Some(layout) = view
        .ok()
        .and_then(|view| view.cluster.as_ref().map(Layout::new))
    else {
        return;
    };
    let folder = layout.callbacks();
    let mut changes = sender.metadata.watch().await;
    let mut followed = Deliveries {
        sender: Arc::clone(&sender),
        layout,
        wakers: BTreeMap::new(),
        tasks: JoinSet::new(),
    };
    let mut list_at = Instant::now();
    loop {
        sender.counts.pending.store(followed.wakers.len(), Relaxed);
        tokio::select! {
            biased;
            Some(ended) = followed.tasks.join_next() => match ended {
                Ok(job) => followed.ended(&job),
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => return,
            },
            () = sleep_until(list_at) => {
                let jobs = sender.list(&folder).await;
                list_at = Instant::now() + if jobs.is_some() { LONG_PAUSE } else { STORE_PAUSE };
                for job in jobs.unwrap_or_default() {
                    followed.wake_or_start(&job);
                }
            }
            change = changes.next() => match change {
                // Every record of a job is named after it.
                Some(Change::Record(key)) => {
                    if key.is_in(&folder) || followed.wakers.contains_key(key.name()) {
                        followed.wake_or_start(key.name());
                    }
                }
                Some(Change::Everything) => list_at = list_at.min(Instant::now() + STORE_PAUSE),
                None => return,
            },
        }
    }
}

impl Sender {
    async fn follow(&self, layout: Layout, job: JobId, waker: &Notify) {
        let identity = self.handle.view().identity.to_string();
        let mut delivery = Delivery::new(layout, job.clone(), self.policy, identity);
        let mut permits = None;
        // Boxed, so that a callback takes little memory while it waits.
        while let Some(wait) = Box::pin(self.step(&job, &mut delivery, &mut permits)).await {
            if !wait.is_zero() {
                permits = None;
                let _ = timeout(wait, waker.notified()).await;
            }
        }
    }

    /// Reads, decides and acts once. Returns how long to wait then; `None` when delivery has ended.
    async fn step(
        &self,
        job: &JobId,
        delivery: &mut Delivery,
        permits: &mut Option<Permits>,
    ) -> Option<Duration> {
        let found = loop {
            // A claim must not expire in the queue. Its permits limit these reads already.
            let queued = match permits {
                Some(_) => None,
                None => self.reads.acquire().await.ok(),
            };
            match self.read(delivery.query()).await {
                Some(found) => break found,
                None => drop(queued),
            }
            sleep(STORE_PAUSE).await;
        };
        let view = self.handle.view();
        let id = TransactionId(format!(
            "{}/callback/{}",
            view.identity,
            uuid::Uuid::now_v7()
        ));
        match delivery.next(&found, turn(job, &view), id) {
            Ok(Step::Wait(wait)) => return Some(wait),
            Ok(Step::Claim { url, transaction }) => {
                if permits.is_some() {
                    self.commit(transaction).await;
                } else {
                    // The wait may be long, so the claim is decided again after it.
                    *permits = Some(self.permits(&url).await);
                }
            }
            Ok(Step::Send { url, subject }) => {
                let attempt = self.poster.post(&url, job, &subject).await;
                *permits = None;
                self.count(job, &url, &attempt);
                delivery.attempted(attempt);
            }
            Ok(Step::Commit {
                transaction,
                report,
            }) => {
                if self.commit(transaction).await
                    && let Some(report) = report
                {
                    self.recorded(job, &report);
                }
            }
            Ok(_) => return None,
            Err(error) => {
                tracing::error!(%job, %error, "a callback cannot be delivered");
                return Some(LONG_PAUSE);
            }
        }
        Some(Duration::ZERO)
    }

    fn count(&self, job: &JobId, url: &str, attempt: &Attempt) {
        let receiver = origin_of(url);
        if let Attempt::Failed(why) | Attempt::Rejected(why) = attempt {
            self.counts.failed_attempts.fetch_add(1, Relaxed);
            tracing::info!(%job, receiver, why, "an attempt to deliver a callback failed");
        } else {
            self.counts.delivered.fetch_add(1, Relaxed);
            tracing::debug!(%job, receiver, "a callback was delivered");
        }
    }

    fn recorded(&self, job: &JobId, report: &CallbackReport) {
        if report.status == CallbackStatus::Failed {
            self.counts.abandoned.fetch_add(1, Relaxed);
            tracing::warn!(
                event = "callback-failed",
                %job,
                receiver = origin_of(&report.url),
                attempts = report.attempts,
                why = report.last_error.as_deref(),
                "a callback was given up"
            );
        }
    }

    async fn permits(&self, url: &str) -> Permits {
        let of_origin = {
            let mut origins = lock(&self.origins);
            origins.retain(|_, limit| limit.strong_count() > 0);
            let known = origins.entry(origin_of(url)).or_default();
            known.upgrade().unwrap_or_else(|| {
                let limit = Arc::new(Semaphore::new(REQUESTS_PER_ORIGIN_MAX));
                *known = Arc::downgrade(&limit);
                limit
            })
        };
        [
            of_origin.acquire_owned().await.ok(),
            Arc::clone(&self.requests).acquire_owned().await.ok(),
        ]
    }

    /// The ids of the jobs with pending callbacks.
    async fn list(&self, folder: &Key) -> Option<Vec<String>> {
        let mut jobs = Vec::new();
        let mut next = Some(Query::default().with_page(folder.clone(), PAGE_RECORDS));
        while let Some(query) = next {
            let snapshot = self.read(query.clone()).await?;
            jobs.extend(
                snapshot
                    .in_folder(folder)
                    .map(|(key, _)| key.name().to_owned()),
            );
            next = query.next_pages(&snapshot);
        }
        Some(jobs)
    }

    async fn read(&self, query: Query) -> Option<Snapshot> {
        match self.metadata.read(query).await {
            ReadOutcome::Snapshot(snapshot) => Some(snapshot),
            ReadOutcome::Failed { .. } => None,
        }
    }

    /// Whether it is known to be committed.
    async fn commit(&self, transaction: Transaction) -> bool {
        let outcome = self.metadata.commit(transaction).await;
        let is_committed = matches!(outcome, CommitOutcome::Committed { .. });
        if !is_committed {
            sleep(STORE_PAUSE).await;
        }
        is_committed
    }
}

fn origin_of(url: &str) -> String {
    url.parse().map(|url| origin(&url)).unwrap_or_default()
}
