//! The state that all parts of a driver share: its launch, the layout, the outbox and the store's
//! health.

use super::DriverLaunch;
use super::listing::Listing;
use super::reader::Reader;
use crate::config::ValidConfig;
use crate::identity::{ContextId, JobId};
use crate::load::Window;
use crate::once::Once;
use crate::outbox::Outbox;
use crate::output::ClusterEvent;
use crate::records::context::ContextRecord;
use crate::records::layout::{Layout, cluster_key};
use crate::records::restart::RestartPolicy;
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::transaction::Snapshot;
use crate::store::{RecordError, Versioned, decode};
use crate::time::{Stamp, StampClock, Time};
use std::time::Duration;

/// The first back-off after the store did not respond.
const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// The longest back-off.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The shared state of a driver's parts.
#[derive(Clone, Debug)]
pub(super) struct Env {
    pub(super) config: ValidConfig,
    pub(super) launch: DriverLaunch,
    pub(super) layout: Layout,
    /// The keys of its own context's records.
    pub(super) keys: Keys,
    pub(super) outbox: Outbox,
    pub(super) now: Time,
    /// When this process last resumed after a pause.
    pub(super) resumed_at: Option<Time>,
    pub(super) store: StoreLink,
    /// The window that limits the commits about jobs in flight.
    pub(super) window: Window,
    /// Reads of the context, its owner, the driver status and the cluster.
    pub(super) records: Reader,
    /// Reads of the context's jobs.
    pub(super) listing: Listing,
    /// The number of members; the highest, if the roster and the servers disagree.
    pub(super) servers: usize,
    /// The context as it was read last.
    pub(super) read: Option<Versioned<ContextRecord>>,
    /// The context's restart policy.
    pub(super) policy: Option<RestartPolicy>,
    /// Until when the seal that this driver has sent may be on its way (F10).
    pub(super) sealing_until: Time,
    /// The damaged records that were already logged.
    warned: Once<Key, 1_000>,
}

/// The keys of a context's records, computed once: each event and each read needs them.
#[derive(Clone, Debug)]
pub(super) struct Keys {
    pub(super) context: Key,
    pub(super) owner: Key,
    pub(super) status: Key,
    /// The report of named objects, which the driver's host reads and writes.
    pub(super) objects: Key,
    /// The folder of its jobs.
    pub(super) jobs: Key,
}

impl Keys {
    pub(super) fn new(layout: &Layout, context: &ContextId) -> Self {
        Self {
            context: layout.context(context),
            owner: layout.owner(context),
            status: layout.life(context),
            objects: layout.report(context.as_str(), "objects"),
            jobs: layout.jobs(context),
        }
    }

    /// The records from which a driver learns whether it owns its context.
    pub(super) fn ownership(&self) -> [Key; 4] {
        let context = &self.context;
        let owner = &self.owner;
        let status = &self.status;
        [
            cluster_key(),
            context.clone(),
            owner.clone(),
            status.clone(),
        ]
    }

    /// Whether a change of this key requires a new read of those records. The driver status does
    /// not: the driver writes it itself. Nor does `cluster`, which changes for all drivers at once
    /// in a failover (E9).
    pub(super) fn affects_ownership(&self, key: &Key) -> bool {
        *key == self.context || *key == self.owner
    }

    /// The key of a job that is not in a terminal state.
    pub(super) fn job(&self, id: &JobId) -> Key {
        self.jobs.child(id.as_str())
    }
}

impl Env {
    pub(super) fn new(config: ValidConfig, launch: DriverLaunch, now: Time) -> Self {
        let layout = Layout::new(&launch.cluster);
        Self {
            keys: Keys::new(&layout, &launch.context),
            layout,
            outbox: Outbox::new(&launch.identity),
            config,
            launch,
            now,
            resumed_at: None,
            store: StoreLink::default(),
            window: Window::default(),
            records: Reader::default(),
            listing: Listing::default(),
            servers: 1,
            read: None,
            policy: None,
            sealing_until: now,
            warned: Once::default(),
        }
    }

    /// Emits an event for the log.
    pub(super) fn warn(&mut self, text: String) {
        self.outbox.event(ClusterEvent::Warning { text });
    }

    /// Reports a damaged record, once.
    pub(super) fn warn_of(&mut self, key: &Key, text: impl Into<String>) {
        if self.warned.is_new(key.clone()) {
            self.warn(text.into());
        }
    }

    /// The store responded.
    pub(super) fn store_answered(&mut self, what: StoreOperation, stamp: Option<Stamp>) {
        if self.store.answered(self.now, what, stamp) {
            self.outbox
                .event(ClusterEvent::StoreReachable { reachable: true });
        }
    }

    /// The store did not respond.
    pub(super) fn store_failed(&mut self, what: StoreOperation) {
        if self.store.failed(self.now, what) {
            self.outbox
                .event(ClusterEvent::StoreReachable { reachable: false });
        }
    }

    /// The current time by the store's clock, as shown to users.
    pub(super) fn stamp(&self) -> Stamp {
        self.store.clock.now(self.now)
    }

    /// The context as it was read last.
    pub(super) fn context(&self) -> Option<&ContextRecord> {
        self.read.as_ref().map(|read| &read.value)
    }

    /// The context's name; empty before it was read.
    pub(super) fn context_name(&self) -> &str {
        self.context().map_or("", |context| context.name.as_str())
    }
}

/// One record of a snapshot.
///
/// # Errors
/// The record exists but cannot be decoded.
pub(super) fn read_record<T: Record>(
    found: &Snapshot,
    key: &Key,
    what: &'static str,
) -> Result<Option<Versioned<T>>, RecordError> {
    found
        .records
        .get(key)
        .map(|stored| decode(key, what, stored))
        .transpose()
}

/// One record of a snapshot, decoded only if it has changed since the last read.
///
/// # Errors
/// The record exists but cannot be decoded; the earlier value stays.
pub(super) fn follow<'a, T: Record>(
    last: &'a mut Option<Versioned<T>>,
    found: &Snapshot,
    key: &Key,
    what: &'static str,
) -> Result<Option<&'a Versioned<T>>, RecordError> {
    let Some(stored) = found.records.get(key) else {
        return Ok(None);
    };
    if last.as_ref().is_none_or(|last| !last.is_of(stored)) {
        *last = Some(decode(key, what, stored)?);
    }
    Ok(last.as_ref())
}

/// A kind of store operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreOperation {
    Read,
    Commit,
}

/// The store's clock, and the back-off after the store did not respond.
#[derive(Clone, Debug)]
pub(super) struct StoreLink {
    pub(super) clock: StampClock,
    last_success: Option<Time>,
    reachable: bool,
    /// Commits get no response, even if reads do.
    commits_fail: bool,
    pause: Duration,
    retry_at: Option<Time>,
}

impl Default for StoreLink {
    fn default() -> Self {
        Self {
            clock: StampClock::default(),
            last_success: None,
            reachable: true,
            commits_fail: false,
            pause: BACKOFF_MIN,
            retry_at: None,
        }
    }
}

impl StoreLink {
    fn answered(&mut self, now: Time, what: StoreOperation, stamp: Option<Stamp>) -> bool {
        if let Some(stamp) = stamp {
            self.clock.observe(now, stamp);
        }
        self.last_success = Some(now);
        self.commits_fail &= what == StoreOperation::Read;
        // A back-off is never shortened by a successful read between two failed commits.
        if !self.commits_fail {
            self.pause = BACKOFF_MIN;
        }
        !std::mem::replace(&mut self.reachable, true)
    }

    fn failed(&mut self, now: Time, what: StoreOperation) -> bool {
        self.commits_fail |= what == StoreOperation::Commit;
        self.delay(now);
        std::mem::replace(&mut self.reachable, false)
    }

    /// Starts a back-off, which doubles until the store responds.
    pub(super) fn delay(&mut self, now: Time) {
        if self.retry_at.is_none() {
            self.retry_at = Some(now.after(self.pause));
            self.pause = self.pause.saturating_mul(2).min(BACKOFF_MAX);
        }
    }

    /// Ends the back-off if it has expired, and returns whether it did.
    pub(super) fn tick(&mut self, now: Time) -> bool {
        self.retry_at.take_if(|at| *at <= now).is_some()
    }

    /// Whether a store operation may be sent: no back-off is running.
    pub(super) const fn is_open(&self) -> bool {
        self.retry_at.is_none()
    }

    pub(super) const fn retry_at(&self) -> Option<Time> {
        self.retry_at
    }

    pub(super) const fn last_success(&self) -> Option<Time> {
        self.last_success
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_off_doubles_and_resets() {
        let mut store = StoreLink::default();
        let mut now = Time::ZERO;
        let mut pauses = Vec::new();
        for _ in 0..5 {
            store.failed(now, StoreOperation::Commit);
            let at = store.retry_at().unwrap();
            pauses.push(at.since(now).as_millis());
            store.answered(now, StoreOperation::Read, None);
            assert!(
                !store.is_open(),
                "reads do not show that commits are answered"
            );
            now = at;
            store.tick(now);
            assert!(store.is_open());
        }
        assert_eq!(pauses, [200, 400, 800, 1000, 1000]);
        store.answered(now, StoreOperation::Commit, None);
        store.failed(now, StoreOperation::Read);
        assert_eq!(store.retry_at().unwrap().since(now).as_millis(), 200);
    }
}
