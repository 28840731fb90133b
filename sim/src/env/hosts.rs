//! Machines, containers and their processes: reused pids, boots, locks, and the launch attempts of drivers. This is
//! the ground truth that proofs of death and kills are checked against.

use super::events::Pid;
use crate::schedule::options::Container;
use crate::trace::observation::NodeId;
use doyen_core::identity::{ContextId, Incarnation, JobId};
use doyen_core::input::Verdict;
use doyen_core::jobs::application::Tag;
use doyen_core::jobs::driver::DriverLaunch;
use doyen_core::jobs::proof::{Evidence, Lock, Place};
#[cfg(feature = "planted")]
use doyen_core::planted::{Bug, is_planted};
use doyen_core::records::context::{IntentNumber, Owner, ProcessId};
use doyen_core::time::Time;
use std::collections::BTreeMap;

/// The index of a machine in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostId(pub usize);

/// The index of an attempt in a run: one driver process and everything that it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AttemptId(pub usize);

/// A machine, or a container on one.
#[derive(Clone, Debug)]
pub struct Host {
    /// Its id.
    pub name: String,
    /// How often it has booted.
    pub boot: u32,
    pids: u32,
    /// The start time of the process with each pid, and its attempt if it is a driver.
    processes: BTreeMap<u32, (u64, Option<AttemptId>)>,
    /// The drivers that have signed their context's lock file in its data folder.
    signatures: Vec<Incarnation>,
    container: Option<Container>,
    /// How often its container has ended.
    namespace: u32,
    /// The host whose data folder it has: itself, or the first container that shares one with it.
    volume: HostId,
}

/// A job in an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunningJob {
    /// Its code runs.
    pub(crate) runs: bool,
    /// It is being killed.
    pub(crate) dies: bool,
    /// It ends with an error.
    pub(crate) fails: bool,
    /// It fails its validation.
    pub(crate) is_invalid: bool,
    /// Its configuration, result and log are objects of the binary store.
    pub(crate) uses_objects: bool,
    /// How long it runs, in microseconds.
    pub(crate) lasts: u64,
}

/// A driver's engine child under its keeper.
#[derive(Clone, Debug)]
pub(crate) struct EngineChild {
    pub(crate) is_ready: bool,
    /// It was asked to stop.
    pub(crate) is_ending: bool,
    pub(crate) ignores_term: bool,
    pub(crate) jobs: BTreeMap<JobId, RunningJob>,
}

/// One driver process and what it started.
#[derive(Clone, Debug)]
pub struct DriverAttempt {
    pub(crate) context: ContextId,
    pub(crate) context_name: String,
    pub(crate) intent: IntentNumber,
    pub(crate) driver: Incarnation,
    pub(crate) host: HostId,
    pub(crate) process: ProcessId,
    pub(crate) launch: Option<DriverLaunch>,
    pub(crate) launcher: NodeId,
    /// The node of its process, once that has started.
    pub(crate) node: Option<NodeId>,
    /// Its process holds the lock.
    pub(crate) is_driver_alive: bool,
    pub(crate) engine: Option<EngineChild>,
    /// Its lock excludes nothing: it has another data folder, the file was removed, or the file
    /// system has no locks.
    pub(crate) without_lock: bool,
    /// Its child outlives it until the keeper's timeout.
    pub(crate) orphans: bool,
    /// When its keeper kills the engine, by the driver's clock.
    pub(crate) lease: Option<Time>,
    /// Until when it waits for a lock that its predecessor holds.
    pub(crate) waits_for_lock_until: Time,
    /// Its children ignore SIGTERM.
    pub(crate) ignores_term: bool,
    /// The tag of its executors, if it has any.
    pub(crate) tag: Option<Tag>,
    /// The index of its application at the cluster manager, in cluster mode.
    pub(crate) application: Option<usize>,
    /// It has warned that the executors of earlier attempts may still run.
    pub(crate) is_warned: bool,
}

impl DriverAttempt {
    /// Whether any of its processes is alive.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.is_driver_alive || self.engine.is_some()
    }

    /// Whether a live process can be detected by lock and mark, which driver, keeper and child all
    /// have (E3).
    fn is_detectable(&self) -> bool {
        #[cfg(feature = "planted")]
        if is_planted(Bug::ChildWithoutLock) {
            return self.is_driver_alive;
        }
        self.is_alive()
    }
}

/// All machines and attempts.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    hosts: Vec<Host>,
    pub(crate) attempts: Vec<DriverAttempt>,
}

/// The arguments of a launch.
#[derive(Clone, Debug)]
pub(crate) struct NewAttempt {
    pub(crate) context: ContextId,
    pub(crate) context_name: String,
    pub(crate) intent: IntentNumber,
    pub(crate) driver: Incarnation,
    pub(crate) host: HostId,
    pub(crate) launcher: Pid,
}

impl Hosts {
    /// Adds a machine.
    pub fn add(&mut self, name: &str) -> HostId {
        self.hosts.push(Host {
            name: name.to_owned(),
            boot: 1,
            pids: 1_000,
            processes: BTreeMap::new(),
            signatures: Vec::new(),
            container: None,
            namespace: 0,
            volume: HostId(self.hosts.len()),
        });
        HostId(self.hosts.len() - 1)
    }

    /// Turns a new machine into a container.
    pub(crate) fn make_container(&mut self, id: HostId, container: Container) {
        let shares = |other: &Container| {
            other.machine == container.machine && other.shares_data && container.shares_data
        };
        let volume = self
            .hosts
            .iter()
            .position(|host| host.container.as_ref().is_some_and(shares));
        let host = &mut self.hosts[id.0];
        host.volume = volume.map_or(id, HostId);
        host.name.clone_from(&container.machine);
        host.container = Some(container);
    }

    /// Gives a container that ends with its server a new PID namespace. Returns whether it is one.
    pub(crate) fn renew_container(&mut self, id: HostId) -> bool {
        let host = &mut self.hosts[id.0];
        let ends = host
            .container
            .as_ref()
            .is_some_and(|container| container.ends_with_server);
        host.namespace += u32::from(ends);
        ends
    }

    /// Every machine.
    pub fn ids(&self) -> impl Iterator<Item = HostId> + use<> {
        (0..self.hosts.len()).map(HostId)
    }

    /// A machine.
    #[must_use]
    pub fn host(&self, id: HostId) -> &Host {
        &self.hosts[id.0]
    }

    /// Starts the process of a launch. It has a pid, and holds no lock yet.
    pub(crate) fn start(&mut self, now: Time, new: NewAttempt) -> AttemptId {
        let id = AttemptId(self.attempts.len());
        let boot = self.namespace_of(new.host);
        let host = &mut self.hosts[new.host.0];
        host.pids = host.pids.wrapping_add(1);
        let process = ProcessId {
            host: host.name.clone(),
            boot,
            pid: host.pids,
            // Ticks of 10 ms, as the kernel counts them.
            start_time: now.as_millis() / 10,
        };
        host.processes
            .insert(process.pid, (process.start_time, Some(id)));
        self.attempts.push(DriverAttempt {
            context: new.context,
            context_name: new.context_name,
            intent: new.intent,
            driver: new.driver,
            host: new.host,
            process,
            launch: None,
            launcher: new.launcher.node,
            node: None,
            is_driver_alive: false,
            engine: None,
            without_lock: false,
            orphans: false,
            lease: None,
            waits_for_lock_until: now,
            ignores_term: false,
            tag: None,
            application: None,
            is_warned: false,
        });
        id
    }

    /// A driver takes its lock (E2); `false` when another process of the host holds it.
    pub(crate) fn take_lock(&mut self, id: AttemptId) -> bool {
        let context = self[id].context.clone();
        let host = self[id].host;
        let free = self[id].without_lock || !self.is_locked(host, &context);
        self[id].is_driver_alive = free;
        if free {
            let volume = self.hosts[host.0].volume;
            let driver = self[id].driver;
            self.hosts[volume.0].signatures.push(driver);
        } else {
            self.forget_pid(id);
        }
        free
    }

    /// Whether a driver would have to wait for its lock.
    pub(crate) fn is_locked_out(&self, id: AttemptId) -> bool {
        !self[id].without_lock && self.is_locked(self[id].host, &self[id].context)
    }

    fn is_locked(&self, host: HostId, context: &ContextId) -> bool {
        self.lock_holders(host)
            .any(|attempt| attempt.context == *context)
    }

    /// The attempts that hold a lock file in this host's data folder.
    pub(super) fn lock_holders(&self, host: HostId) -> impl Iterator<Item = &DriverAttempt> {
        self.attempts.iter().filter(move |attempt| {
            let its = &self.hosts[attempt.host.0];
            // The processes of jobs need not hold the lock. In a container they never do.
            let holds = if its.container.is_some() {
                attempt.is_driver_alive
            } else {
                attempt.is_detectable()
            };
            its.volume == self.hosts[host.0].volume && holds && !attempt.without_lock
        })
    }

    /// A driver process is gone; its pid is free.
    pub(crate) fn forget_pid(&mut self, id: AttemptId) {
        let host = self[id].host;
        let pid = self[id].process.pid;
        let processes = &mut self.hosts[host.0].processes;
        if processes.get(&pid).is_some_and(|(_, of)| *of == Some(id)) {
            processes.remove(&pid);
        }
    }

    /// The pid of a driver that is gone is given to another process of its host.
    pub(crate) fn reuse_pid(&mut self, now: Time, id: AttemptId) {
        let host = self[id].host;
        let pid = self[id].process.pid;
        let start = now.as_millis() / 10 + 1;
        self.hosts[host.0].processes.insert(pid, (start, None));
    }

    /// Deletes all lock files. Locks that are still held become invisible to other processes.
    pub(crate) fn lose_data(&mut self, id: HostId) {
        let volume = self.hosts[id.0].volume;
        self.hosts[volume.0].signatures.clear();
        let is_there = |attempt: &&mut DriverAttempt| self.hosts[attempt.host.0].volume == volume;
        for attempt in self.attempts.iter_mut().filter(is_there) {
            attempt.without_lock = true;
        }
    }

    /// Every process of a machine ends at once, and it boots again.
    pub(crate) fn power_off(&mut self, id: HostId) {
        let host = &mut self.hosts[id.0];
        host.boot += 1;
        host.processes.clear();
    }

    /// A server's verdict on an attempt: this collects the evidence, and core judges it (E3).
    pub(crate) fn verify(
        &self,
        host: HostId,
        context: &ContextId,
        owner: Option<&Owner>,
    ) -> Verdict {
        let has_processes = self.attempts.iter().any(|attempt| {
            let is_its = attempt.context == *context
                && owner.is_none_or(|owner| owner.driver == attempt.driver);
            attempt.host == host && is_its && (attempt.is_detectable() || self.has_pid(attempt))
        });
        let is_locked = self.is_locked(host, context);
        let Some(owner) = owner else {
            return if has_processes || is_locked {
                Verdict::Alive
            } else {
                Verdict::Dead
            };
        };
        let signatures = &self.hosts[self.hosts[host.0].volume.0].signatures;
        let lock = match (is_locked, signatures.contains(&owner.driver)) {
            (true, _) => Lock::Held,
            (false, true) => Lock::Released,
            (false, false) => Lock::Unrelated,
        };
        Evidence::new(self.place(host, owner), lock, has_processes).verdict()
    }

    /// Where a driver ran, as seen from this host.
    fn place(&self, host: HostId, owner: &Owner) -> Place {
        let here = &self.hosts[host.0];
        let process = &owner.process;
        let is_this_kernel = process.boot.split('/').next() == Some(&boot_id(here));
        #[cfg(feature = "planted")]
        if is_planted(Bug::ContainerIsHere) && is_this_kernel {
            return Place::Here;
        }
        let its_host = self.of_driver(owner.driver).map(|id| self[id].host);
        if process.boot == self.namespace_of(host) {
            Place::Here
        } else if is_this_kernel
            && its_host.is_some_and(|its| process.boot != self.namespace_of(its))
        {
            Place::EndedContainer
        } else if process.host == here.name && here.container.is_none() {
            Place::EarlierBoot
        } else {
            Place::Elsewhere
        }
    }

    /// The boot id of a host's kernel, with the PID namespace if it is a container.
    fn namespace_of(&self, id: HostId) -> String {
        let host = &self.hosts[id.0];
        match host.container {
            Some(_) => format!("{}/{}.{}", boot_id(host), id.0, host.namespace),
            None => boot_id(host),
        }
    }

    /// Whether the process of an attempt exists, also before it took its lock.
    fn has_pid(&self, attempt: &DriverAttempt) -> bool {
        let processes = &self.hosts[attempt.host.0].processes;
        let found = processes.get(&attempt.process.pid);
        found.is_some_and(|(start, of)| *start == attempt.process.start_time && of.is_some())
    }

    /// Whether any process of an attempt is really alive, on any host.
    pub(crate) fn is_really_alive(&self, context: &ContextId, driver: Option<Incarnation>) -> bool {
        let mut of = self.attempts.iter();
        of.any(|attempt| {
            attempt.context == *context
                && driver.is_none_or(|driver| attempt.driver == driver)
                && attempt.is_alive()
        })
    }

    /// The attempt that a kill hits: that of the process with this pid, if its start time matches
    /// (E5).
    pub(crate) fn find(&self, host: HostId, owner: &Owner) -> Option<AttemptId> {
        let here = &self.hosts[host.0];
        if owner.process.boot != self.namespace_of(host) {
            return None;
        }
        let (start, attempt) = here.processes.get(&owner.process.pid)?;
        attempt.filter(|_| *start == owner.process.start_time)
    }

    /// The attempt of this driver.
    pub(crate) fn of_driver(&self, driver: Incarnation) -> Option<AttemptId> {
        let index = self
            .attempts
            .iter()
            .position(|attempt| attempt.driver == driver);
        index.map(AttemptId)
    }
}

fn boot_id(host: &Host) -> String {
    format!("{}-{}", host.name, host.boot)
}

impl std::ops::Index<AttemptId> for Hosts {
    type Output = DriverAttempt;

    fn index(&self, id: AttemptId) -> &DriverAttempt {
        &self.attempts[id.0]
    }
}

impl std::ops::IndexMut<AttemptId> for Hosts {
    fn index_mut(&mut self, id: AttemptId) -> &mut DriverAttempt {
        &mut self.attempts[id.0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(hosts: &mut Hosts, host: HostId, driver: u64) -> AttemptId {
        let new = NewAttempt {
            context: ContextId::new("c"),
            context_name: "c".to_owned(),
            intent: IntentNumber(1),
            driver: Incarnation(driver),
            host,
            launcher: Pid {
                node: NodeId(0),
                number: 1,
            },
        };
        hosts.start(Time::from_millis(driver * 100), new)
    }

    fn owner(hosts: &Hosts, id: AttemptId) -> Owner {
        Owner {
            driver: hosts[id].driver,
            process: hosts[id].process.clone(),
        }
    }

    #[test]
    fn lock_is_exclusive_and_inherited() {
        let mut hosts = Hosts::default();
        let host = hosts.add("h1");
        let first = attempt(&mut hosts, host, 1);
        let other = attempt(&mut hosts, host, 2);
        assert!(hosts.take_lock(first));
        assert!(!hosts.take_lock(other));
        let owner = owner(&hosts, first);
        let context = ContextId::new("c");
        assert_eq!(hosts.verify(host, &context, Some(&owner)), Verdict::Alive);
        hosts[first].is_driver_alive = false;
        hosts.forget_pid(first);
        hosts[first].engine = Some(EngineChild {
            is_ready: true,
            is_ending: false,
            ignores_term: false,
            jobs: BTreeMap::new(),
        });
        assert_eq!(hosts.verify(host, &context, Some(&owner)), Verdict::Alive);
        hosts[first].engine = None;
        assert_eq!(hosts.verify(host, &context, Some(&owner)), Verdict::Dead);
        assert!(!hosts.is_really_alive(&context, None));
    }

    #[test]
    fn lost_lock_file_proves_nothing() {
        let mut hosts = Hosts::default();
        let host = hosts.add("h1");
        let first = attempt(&mut hosts, host, 1);
        assert!(hosts.take_lock(first));
        let owner = owner(&hosts, first);
        let context = ContextId::new("c");
        hosts.lose_data(host);
        assert_eq!(hosts.verify(host, &context, Some(&owner)), Verdict::Alive);
        hosts[first].is_driver_alive = false;
        hosts.forget_pid(first);
        let verdict = hosts.verify(host, &context, Some(&owner));
        assert_eq!(verdict, Verdict::Unknown);
    }

    #[test]
    fn kill_spares_reused_pid() {
        let mut hosts = Hosts::default();
        let host = hosts.add("h1");
        let first = attempt(&mut hosts, host, 1);
        assert!(hosts.take_lock(first));
        let owner = owner(&hosts, first);
        assert_eq!(hosts.find(host, &owner), Some(first));
        hosts[first].is_driver_alive = false;
        hosts.forget_pid(first);
        hosts.reuse_pid(Time::from_millis(9_000), first);
        assert_eq!(hosts.find(host, &owner), None);
    }

    /// Another host cannot tell whether an attempt is alive, and another boot proves it dead.
    #[test]
    fn other_host_and_other_boot() {
        let mut hosts = Hosts::default();
        let host = hosts.add("h1");
        let other = hosts.add("h2");
        let first = attempt(&mut hosts, host, 1);
        assert!(hosts.take_lock(first));
        let owner = owner(&hosts, first);
        let context = ContextId::new("c");
        assert_eq!(
            hosts.verify(other, &context, Some(&owner)),
            Verdict::Unknown
        );
        assert_eq!(hosts.verify(other, &context, None), Verdict::Dead);
        hosts[first].is_driver_alive = false;
        hosts.power_off(host);
        assert_eq!(hosts.verify(host, &context, Some(&owner)), Verdict::Dead);
    }
}
