//! What the requests at one server share: their number, memory, disk, and a thread for parsing.
//!
//! A job reserves four times the length of its body, and a statement three times. Parsing needs
//! about 340 bytes more for each value and 2,600 for each object, except for a job's own keys in
//! JSON. One request may have 31/32 of the budget. When it is used up, a body or a list of Livy's
//! waits for half of the request timeout. Logs, results, rows, data files and statements are
//! streamed.
//!
//! Outside the budget are small bodies, about 128 KiB of buffers for a stalled connection, and
//! 256 KiB for a stalled follower of a log.

pub mod deadline;
pub mod hang_up;
mod parsing;
mod pool;
mod spool;
mod worker;

pub use parsing::ParsedText;
pub use pool::{Pool, Share};
pub(super) use spool::SpoolFile;

use super::turns::Turns;
use super::{Error, Overload, Settings};
use doyen_auth::caller::Caller;
use doyen_config::features::application_files::FileLimits;
use doyen_config::features::memory::{REQUEST_MEMORY, RequestMemory};
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use worker::Worker;

/// A body or a response up to this size needs no share of the memory, so it never waits for one.
pub const SMALL_BYTES: usize = 32 * 1024;
/// Open requests, without probes and followers.
const REQUESTS_MAX: usize = 1_024;
/// Further ones that stop or delete something.
const STOPS_MAX: usize = 64;
/// Further ones that poll a batch or a session of Livy's.
const POLLS_MAX: usize = 64;
/// How long a new reader waits for memory that slow ones hold, before it is sent elsewhere.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(5);
const SPOOL_BYTES_MIN: usize = 4_000 << 20;

pub struct Limits {
    requests: Pool,
    stops: Pool,
    polls: Pool,
    pub memory: Pool,
    /// The spool, except for the files of applications.
    pub(super) disk: Pool,
    file_disk: Pool,
    spool_dir: PathBuf,
    worker: Worker,
    /// By user.
    long_lists: Turns<String>,
    /// By user.
    poll_turns: Turns<String>,
    /// How long a request waits for memory or disk.
    pub(super) timeout: Duration,
}

impl Limits {
    pub(super) fn new(settings: &Settings, memory: RequestMemory) -> Self {
        Self {
            requests: Pool::new(REQUESTS_MAX),
            stops: Pool::new(STOPS_MAX),
            polls: Pool::new(POLLS_MAX),
            memory: Pool::new(memory.bytes()),
            disk: Pool::new(settings.payload_bytes_max.max(SPOOL_BYTES_MIN)),
            file_disk: Pool::new(SPOOL_BYTES_MIN),
            spool_dir: settings.spool_dir.clone(),
            worker: Worker::start(),
            long_lists: Turns::default(),
            poll_turns: Turns::default(),
            timeout: settings.request_timeout / 2,
        }
    }

    /// The spool for the files of applications, with room for two of the largest. It is apart from
    /// the other, so that long uploads never keep a job or a statement out.
    pub(super) fn file_disk(&self, limits: FileLimits) -> &Pool {
        let largest = usize::try_from(limits.uploaded.max(limits.local)).unwrap_or(usize::MAX);
        let capacity = largest.saturating_mul(2).max(self.disk.capacity());
        self.file_disk.resize(capacity);
        &self.file_disk
    }

    /// A place among the open requests.
    pub fn admit(&self, caller: &Caller) -> Result<Share, Error> {
        self.requests
            .try_take(caller.name(), 1)
            .ok_or(Overload::Requests.retry_after(1))
    }

    /// The same for a request that stops or deletes something, which may be what ends the others.
    pub fn admit_stop(&self, caller: &Caller) -> Result<Share, Error> {
        self.admit(caller)
            .or_else(|full| self.stops.try_take(caller.name(), 1).ok_or(full))
    }

    /// The same for a poll, whose client takes a refusal for the failure of what it polls.
    pub fn admit_poll(&self, caller: &Caller) -> Result<Share, Error> {
        self.admit(caller)
            .or_else(|full| self.polls.try_take(caller.name(), 1).ok_or(full))
    }

    /// A user's polls ask for their seats in order, so that none loses against later ones.
    pub(super) async fn take_poll_turn(&self, caller: &Caller) -> OwnedMutexGuard<()> {
        self.poll_turns.take(caller.owner().to_owned()).await
    }

    /// A user's long lists take turns. Together their reads would time out, as in an outage of the store.
    pub async fn take_list_turn(&self, caller: &Caller) -> Result<OwnedMutexGuard<()>, Error> {
        let turn = self.long_lists.take(caller.owner().to_owned());
        let turn = tokio::time::timeout(self.timeout.min(READ_TIMEOUT), turn).await;
        turn.map_err(|_| Overload::Lists.retry_after(2))
    }

    /// Waits for memory. Transfers name [`Caller::owner`] and lists [`Caller::name`], so that without
    /// logins the transfers count as one user, and leave room for lists.
    pub async fn reserve(&self, user: Option<&str>, bytes: usize) -> Result<Share, Error> {
        self.check_size(bytes)?;
        let share = self.memory.take(user, bytes, self.timeout).await;
        share.ok_or(Overload::Memory.retry_after(1))
    }

    /// The same for a read, whose client times out sooner and can repeat it at no cost.
    pub async fn reserve_briefly(&self, user: Option<&str>, bytes: usize) -> Result<Share, Error> {
        let share = self
            .memory
            .take(user, bytes, self.timeout.min(READ_TIMEOUT))
            .await;
        share.ok_or(Overload::Memory.retry_after(1))
    }

    /// Runs long work off the thread that serves HTTP. It must own the share of the memory that it
    /// uses, since it goes on if the client leaves.
    pub async fn compute<T: Send + 'static>(
        &self,
        caller: &Caller,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.worker.run(caller.owner(), work).await
    }

    /// Refuses what could wait forever.
    fn check_size(&self, bytes: usize) -> Result<(), Error> {
        if bytes > self.memory.claim_max() {
            return Err(Error::Invalid(format!(
                "this request needs more than the {} MiB of memory that this server has for one: \
                 make it smaller, or raise {REQUEST_MEMORY}",
                self.memory.claim_max() >> 20
            )));
        }
        Ok(())
    }
}

/// Adds to a share of the memory, without a wait.
pub fn charge(memory: &Share, bytes: usize) -> Result<(), Error> {
    memory
        .try_grow(bytes)
        .then_some(())
        .ok_or(Overload::Memory.retry_after(1))
}
