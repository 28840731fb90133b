//! The job queue, and the credits with which servers add to it themselves, so that a queued job is
//! acknowledged by its own write (rule J2).
//!
//! The driver status says how many jobs each member may queue, and its version guards each such
//! write. While no job waits, and near the queue's limit, the driver decides about every job.
//!
//! If the driver queued every job, each submission would cost two commits and three reads at one
//! process. So it divides its free queue space among the servers (`room` in its status), and a
//! server with credit writes a job as `QUEUED` in one commit. A paused driver grants nothing. A
//! shared counter would make submissions conflict, and credit sent by message could not be guarded.
//! The queue can exceed its limit by at most the previous credit, or when a server restarts or
//! joins; those jobs still run.

use super::env::Env;
use crate::records::job::JobRecord;

/// The limit of the size of all queued jobs: they are read at once, and a response is limited in
/// size.
const BYTES_MAX: usize = 8 * 1024 * 1024;
/// The size that is reserved for each queue credit.
const JOB_BYTES: usize = 32 * 1024;

/// The jobs that were accepted and wait for a slot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Queue {
    jobs: usize,
    bytes: usize,
}

impl Queue {
    /// Whether the queue has room for this job.
    pub(super) fn has_room(self, job: &JobRecord, env: &Env) -> bool {
        self.jobs < queue_of(env) && self.bytes.saturating_add(job.given_bytes()) <= BYTES_MAX
    }

    /// Adds a job.
    pub(super) fn add(&mut self, job: &JobRecord) {
        self.jobs = self.jobs.saturating_add(1);
        self.bytes = self.bytes.saturating_add(job.given_bytes());
    }

    /// How many more jobs may wait; 0 while the queue is empty.
    fn free(self, env: &Env) -> usize {
        let large = BYTES_MAX.saturating_sub(self.bytes) / JOB_BYTES;
        match self.jobs {
            0 => 0,
            jobs => queue_of(env).saturating_sub(jobs).min(large),
        }
    }
}

/// The last offer of credits, and how much of it is left.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct QueueCredits {
    /// The number of servers at the last offer.
    servers: usize,
    /// An upper limit on the credits that all servers together have left.
    left: usize,
}

impl QueueCredits {
    /// A server queued a job.
    pub(super) const fn taken(&mut self) {
        self.left = self.left.saturating_sub(1);
    }

    /// The credits that each server should get now.
    pub(super) fn places(queue: Queue, env: &Env) -> u32 {
        u32::try_from(queue.free(env) / env.servers.max(1)).unwrap_or(u32::MAX)
    }

    /// Whether this offer should replace the last one. It must if a new server would use credits
    /// that were not counted for it. Otherwise small differences are ignored, and so is an offer
    /// that is mostly unused.
    pub(super) fn is_past(self, places: u32, env: &Env) -> bool {
        let offered = all(places, env);
        let shares_more = (1..env.servers).contains(&self.servers);
        shares_more || (offered > (queue_of(env) / 8).max(1) && offered / 2 > self.left)
    }

    /// Records an offer to each server.
    pub(super) fn offered(&mut self, places: u32, env: &Env) {
        self.left = all(places, env);
        self.servers = if places > 0 { env.servers } else { 0 };
    }
}

fn all(places: u32, env: &Env) -> usize {
    usize::try_from(places)
        .unwrap_or(usize::MAX)
        .saturating_mul(env.servers.max(1))
}

/// How many jobs may wait for a slot.
pub(super) fn queue_of(env: &Env) -> usize {
    usize::try_from(env.config.limits().queued_per_context).unwrap_or(usize::MAX)
}
