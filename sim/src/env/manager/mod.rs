//! A cluster manager with its workers. It places the drivers of contexts in cluster mode, and the
//! executors of all contexts that have a `spark.master`.
//!
//! What it lists and what really runs are kept apart, so that its faults can make them differ.

mod applications;
mod executors;
mod faults;

pub(crate) use applications::Submission;

use super::Env;
use super::events::Event;
use super::executor::Executor;
use super::hosts::{AttemptId, HostId, Hosts};
use super::random::Random;
use crate::schedule::model::ManagerFault;
use crate::trace::observation::Sink;
use applications::ManagedApplication;
use doyen_core::jobs::application::executors::Executors;
use doyen_core::jobs::application::{Application, Tag};
use doyen_core::time::Time;
use executors::ManagedExecutors;

const WORKERS: usize = 3;

/// The manager of a run.
#[derive(Debug)]
pub(crate) struct Manager {
    workers: Vec<HostId>,
    applications: Vec<ManagedApplication>,
    executors: Vec<ManagedExecutors>,
    /// The active faults: each one's index in the schedule, and the worker that it hit.
    faults: Vec<(usize, ManagerFault, HostId)>,
    /// The lists that it gives while they are stale.
    stale: (Vec<Application>, Vec<Executors>),
    random: Random,
}

/// What happens next in the manager or on a worker.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ManagerEvent {
    /// The application with this index gets a worker, if one is free.
    Place(usize),
    /// Its JVM exits.
    JvmExits(usize),
    /// The sidecar kills the driver of a JVM that has exited (rule M2).
    SidecarKills(AttemptId),
    /// The executors with this index exit.
    ExecutorsExit(usize),
}

impl Manager {
    pub(super) fn new(hosts: &mut Hosts, random: Random) -> Self {
        let workers = (1..=WORKERS).map(|number| hosts.add(&format!("worker-{number}")));
        Self {
            workers: workers.collect(),
            applications: Vec::new(),
            executors: Vec::new(),
            faults: Vec::new(),
            stale: Default::default(),
            random,
        }
    }

    fn has(&self, fault: ManagerFault) -> bool {
        self.faults.iter().any(|(_, active, _)| *active == fault)
    }

    fn has_lost(&self, worker: HostId) -> bool {
        self.faults
            .iter()
            .any(|(_, fault, hit)| fault.loses_worker() && *hit == worker)
    }

    /// A worker that it reaches.
    fn choose_worker(&mut self) -> Option<HostId> {
        let mut reachable = self.workers.clone();
        reachable.retain(|worker| !self.has_lost(*worker));
        let index = self.random.below(reachable.len().max(1) as u64);
        reachable.get(usize::try_from(index).ok()?).copied()
    }

    /// Whether a request gets a response.
    fn responds(&mut self) -> bool {
        !(self.has(ManagerFault::Restart)
            || self.has(ManagerFault::LostResponses) && self.random.permille(300))
    }

    /// Whether its lists show what has this tag, and has been known to it since `listed_from`.
    fn shows(&self, tag: Tag, listed_from: Time, now: Time) -> bool {
        let is_hidden = self.has(ManagerFault::FilteredLists) && !tag.driver().0.is_multiple_of(3);
        listed_from <= now && !is_hidden
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn manager_event(&mut self, event: ManagerEvent) {
        match event {
            ManagerEvent::Place(index) => self.place_application(index),
            ManagerEvent::JvmExits(index) => self.jvm_exits(index),
            ManagerEvent::SidecarKills(attempt) => self.kill_driver(attempt),
            ManagerEvent::ExecutorsExit(index) => self.executors_exit(index),
        }
    }

    /// Plans an event after a random delay, in milliseconds.
    fn plan_manager(&mut self, (min, max): (u64, u64), event: ManagerEvent) {
        let after = self.manager().random.micros(min * 1_000, max * 1_000);
        self.queue
            .push(self.now.after(after), Event::Manager(event));
    }

    fn manager(&mut self) -> &mut Manager {
        let Some(manager) = &mut self.manager else {
            unreachable!("a schedule that uses a cluster manager has one");
        };
        manager
    }
}
