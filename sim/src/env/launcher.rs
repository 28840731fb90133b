//! The effects of servers: drivers are launched, verified and killed as the real launcher does it
//! (rules E1, E3 and E5).

use super::Env;
use super::events::{Event, Pid};
use super::executor::Executor;
use super::hosts::{AttemptId, NewAttempt};
use super::lifecycle::ProcessSpec;
use super::manager::Submission;
use crate::env::outputs::Response;
use crate::schedule::model::LaunchFault;
use crate::schedule::options::has_executors;
use crate::trace::observation::{NodeId, Observation, PerformedEffect, Sink};
use doyen_core::identity::{Address, ClusterId, ContextId, Identity, Incarnation, Role};
use doyen_core::input::{Command, EffectReport, Input, Verdict};
use doyen_core::jobs::application::{Tag, is_cluster_mode};
use doyen_core::jobs::driver::{DriverLaunch, WatchFilter};
use doyen_core::output::Effect;
use doyen_core::records::context::{ContextRecord, IntentNumber, Owner};
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::JobError;
use doyen_core::time::Time;
use std::rc::Rc;
use std::time::Duration;

/// How long a driver may take to end after SIGTERM (E5).
const TERMINATE_WITHIN: Duration = Duration::from_secs(2);
/// How long the keeper may take to end what it started, once its driver is gone (E4).
const KEEPER_WITHIN: Duration = Duration::from_secs(5);
/// How long a driver waits for its lock.
const LOCK_WITHIN: Duration = Duration::from_secs(10);
pub(super) const KILL_POLL: Duration = Duration::from_millis(50);

/// A kill in progress.
#[derive(Clone, Debug)]
pub(crate) struct KillInProgress {
    context: ContextId,
    owner: Owner,
    attempt: Option<AttemptId>,
    stage: Stage,
    until: Time,
    response: Response,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The driver got SIGTERM.
    Terminated,
    /// The driver is gone; its keeper ends the rest.
    Keeper,
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Begins an effect of a process.
    pub(crate) fn begin_effect(&mut self, id: NodeId, effect: Effect, response: Response) {
        match effect {
            Effect::Launch { context, intent } => self.launch(id, &context, intent, response),
            Effect::Verify { context, owner } => {
                self.verify(
                    self.nodes[id].pid,
                    context,
                    (owner.as_ref(), false),
                    response,
                );
            }
            Effect::Kill {
                context,
                intent,
                owner,
            } => self.begin_kill(id, context, intent, owner, response),
            Effect::DeleteObjects { names } => self.delete_objects(id, &names),
            Effect::StartEngine { context } => self.start_engine(id, &context),
            Effect::Lease { until } => self.renew_lease(id, until),
            Effect::Adopt { .. } => {}
            Effect::StopEngine => self.stop_engine(id),
            Effect::StartJob { job } => self.start_job(id, &job),
            Effect::KillJob { job } => self.kill_job(id, job),
        }
    }

    /// Delivers a report to its process after a delay.
    pub(crate) fn report(&mut self, pid: Pid, after: Duration, report: EffectReport) {
        let event = Event::Input(pid, Box::new(Input::EffectReport(report)));
        self.queue.push(self.now.after(after), event);
    }

    pub(crate) fn performed_effect(&mut self, node: NodeId, effect: &PerformedEffect) {
        self.observe(&Observation::Deed { node, deed: effect });
    }

    pub(super) fn launch_fault(&self, id: NodeId, how: LaunchFault) -> bool {
        let mut faults = self.launch_faults.iter();
        faults.any(|(_, node, what)| *node == id && *what == how)
    }

    /// The error with which a step of this driver fails, if its server has this fault or a full disk.
    pub(super) fn host_error(&self, id: AttemptId, how: LaunchFault) -> Option<JobError> {
        let attempt = &self.hosts[id];
        let has = |how| self.launch_fault(attempt.launcher, how);
        let is_broken = attempt.application.is_none() && (has(how) || has(LaunchFault::DiskFull));
        is_broken.then(disk_full)
    }

    fn launch(
        &mut self,
        id: NodeId,
        context: &ContextRecord,
        intent: IntentNumber,
        response: Response,
    ) {
        let view = X::view(self, id);
        let node = &mut self.nodes[id];
        let pid = node.pid;
        let took = node.random.launch.micros(1_000, 8_000);

        let known = view.and_then(|view| Some((view.cluster?, view.members)));
        let reason = if self.launch_fault(id, LaunchFault::Failing) {
            Some("the system gives no process")
        } else if known.is_none() {
            Some("this server knows no cluster yet")
        } else {
            None
        };
        let error = reason.map(|reason| {
            let name = &context.name;
            let what = format!("the driver of `{name}` was not started: {reason}");
            JobError::new("doyen.LaunchFailed", what)
        });
        let is_here = !(self.manager.is_some() && is_cluster_mode(&context.settings));
        let has = |how| is_here && self.launch_fault(id, how);
        let error = error.or_else(|| has(LaunchFault::DiskFull).then(disk_full));
        let known = known.filter(|_| !has(LaunchFault::Dying));
        let is_reported =
            response == Response::Delivered && !self.launch_fault(id, LaunchFault::Unreported);
        if let (None, Some((cluster, members))) = (&error, known) {
            let servers = members
                .into_iter()
                .filter(|member| member.role == Role::Server)
                .map(|member| member.identity.address);
            let submission = Submission {
                by: pid,
                cluster,
                servers: servers.collect(),
                context: Rc::new(context.clone()),
                intent,
                is_warned: false,
            };
            if !is_here {
                return self.submit_driver(submission, response);
            }
            self.launch_here(&submission);
            if self.launch_fault(id, LaunchFault::Doubled) {
                let double = self.launch_here(&submission);
                // The duplicate may start where locks exclude nothing.
                self.hosts[double].without_lock = self.nodes[id].random.launch.below(2) == 0;
            }
        }
        if is_reported {
            let report = EffectReport::Launched {
                context: context.id.clone(),
                intent,
                error,
            };
            self.report(pid, took, report);
        }
    }

    /// Starts a driver on the launching server's host.
    fn launch_here(&mut self, launch: &Submission) -> AttemptId {
        let id = launch.by.node;
        let context = &launch.context;
        let late = self.launch_fault(id, LaunchFault::Late);
        let orphans = self.launch_fault(id, LaunchFault::Orphaned);
        let node = &mut self.nodes[id];
        let driver = Incarnation(node.random.identity.next());
        let mut takes = node.random.launch.micros(10_000, 60_000);
        if late {
            let limit = node.config.times().driver_take;
            takes = takes.saturating_add(node.random.launch.up_to(limit));
        }
        let new = NewAttempt {
            context: context.id.clone(),
            context_name: context.name.clone(),
            intent: launch.intent,
            driver,
            host: node.host,
            launcher: launch.by,
        };
        let attempt =
            self.start_attempt(new, takes, launch.cluster.clone(), launch.servers.clone());
        self.hosts[attempt].orphans = orphans;
        if self.manager.is_some() && has_executors(&context.settings) {
            self.hosts[attempt].tag = Some(Tag::new(
                &launch.cluster,
                &context.id,
                launch.intent,
                driver,
            ));
        }
        // A first driver that finds the lock held is a duplicate, which gains nothing by waiting.
        if context.had_earlier_driver() {
            self.hosts[attempt].waits_for_lock_until = self.now.after(takes + LOCK_WITHIN);
        }
        attempt
    }

    /// Creates a driver's process, which begins to run after a while.
    pub(super) fn start_attempt(
        &mut self,
        new: NewAttempt,
        takes: Duration,
        cluster: ClusterId,
        servers: Vec<Address>,
    ) -> AttemptId {
        let id = self.hosts.start(self.now, new);
        let attempt = &mut self.hosts[id];
        attempt.launch = Some(DriverLaunch {
            identity: driver_identity(attempt.driver),
            cluster,
            context: attempt.context.clone(),
            intent: attempt.intent,
            process: attempt.process.clone(),
            servers,
        });
        self.queue
            .push(self.now.after(takes), Event::DriverStarts(id));
        id
    }

    /// A launched driver starts running, if it gets its lock (rule E2).
    pub(crate) fn driver_starts(&mut self, id: AttemptId) {
        if self.now < self.hosts[id].waits_for_lock_until && self.hosts.is_locked_out(id) {
            let again = self.now.after(KILL_POLL);
            return self.queue.push(again, Event::DriverStarts(id));
        }
        let Some(launch) = self.hosts[id].launch.take() else {
            return;
        };
        if !self.hosts.take_lock(id) {
            return;
        }
        let attempt = &self.hosts[id];
        let launcher = attempt.launcher;
        let same = |other: &&super::hosts::DriverAttempt| {
            other.context_name == attempt.context_name && other.node.is_some()
        };
        let number = self.hosts.attempts.iter().filter(same).count() + 1;
        let name = format!("driver-of({})#{number}", attempt.context_name);
        let effect = PerformedEffect::DriverStarted {
            context: attempt.context.clone(),
            intent: attempt.intent,
            driver: attempt.driver,
        };
        let config = self.nodes[launcher].config.clone();
        let host = attempt.host;
        let node = self.add_node(name, Role::Driver, config, host, launch.identity.clone());
        self.hosts[id].node = Some(node);
        self.nodes[node].attempt = Some(id);
        self.nodes[node].watch_filter = Some(WatchFilter::new(&launch.cluster, &launch.context));
        self.reset_clock(node);
        self.performed_effect(node, &effect);
        let config = self.nodes[node].config.clone();
        self.start_process(node, ProcessSpec::Driver(config, launch));
    }

    /// Checks this host first, and asks the cluster manager about a driver that the host does not
    /// know.
    fn verify(
        &mut self,
        pid: Pid,
        context: ContextId,
        (owner, kills): (Option<&Owner>, bool),
        response: Response,
    ) {
        let driver = owner.map(|owner| owner.driver);
        let mut launches = self.tasks(pid).launches.iter();
        let verdict = match owner.is_none() && launches.any(|(launched, _)| *launched == context) {
            true => Verdict::Alive,
            false => self
                .hosts
                .verify(self.nodes[pid.node].host, &context, owner),
        };
        let attempt = driver.and_then(|driver| self.hosts.of_driver(driver));
        let is_managed = attempt.is_some_and(|id| self.hosts[id].application.is_some());
        if let (Some(driver), Verdict::Unknown, true) = (driver, verdict, is_managed)
            && [kills, false]
                .into_iter()
                .any(|kills| self.ask_manager(pid, context.clone(), (driver, kills), response))
        {
            return;
        }
        self.give_verdict(pid.node, context, driver, verdict, response);
    }

    pub(super) fn give_verdict(
        &mut self,
        id: NodeId,
        context: ContextId,
        driver: Option<Incarnation>,
        verdict: Verdict,
        response: Response,
    ) {
        let node = &mut self.nodes[id];
        let pid = node.pid;
        let took = node.random.launch.micros(1_000, 5_000);
        let effect = PerformedEffect::Verified {
            context: context.clone(),
            driver,
            verdict,
            lives: self.hosts.is_really_alive(&context, driver),
        };
        self.performed_effect(id, &effect);
        if response == Response::Delivered {
            let report = EffectReport::Verified {
                context,
                driver,
                verdict,
                last_output: String::new(),
            };
            self.report(pid, took, report);
        }
    }

    fn begin_kill(
        &mut self,
        id: NodeId,
        context: ContextId,
        intent: IntentNumber,
        owner: Owner,
        response: Response,
    ) {
        let node = &self.nodes[id];
        let pid = node.pid;
        let host = node.host;
        // The handle is opened before the process is verified: pid and start time must fit.
        let found = self.hosts.find(host, &owner);
        let hit = found.filter(|attempt| self.hosts[*attempt].is_driver_alive);
        let effect = PerformedEffect::Killed {
            context: context.clone(),
            intent,
            owner: owner.clone(),
            hit: hit.map(|attempt| self.hosts[attempt].driver),
        };
        self.performed_effect(id, &effect);
        if let Some(driver) = hit.and_then(|attempt| self.hosts[attempt].node) {
            let leave = Event::Request(self.nodes[driver].pid, Box::new(Command::Leave));
            self.queue.push(self.now.after(KILL_POLL / 50), leave);
        }
        self.clear_after_kill(pid, &context);
        let of_mark = self.hosts.of_driver(owner.driver);
        let killing = KillInProgress {
            context,
            attempt: of_mark.filter(|attempt| self.hosts[*attempt].host == host),
            owner,
            stage: Stage::Terminated,
            until: self.now.after(TERMINATE_WITHIN),
            response,
        };
        let at = self.now.after(Duration::from_millis(2));
        self.queue.push(at, Event::Kill(pid, Box::new(killing)));
    }

    /// The next step of a kill: SIGKILL if SIGTERM did not help, then every process with the attempt's mark.
    pub(crate) fn continue_kill(&mut self, pid: Pid, mut killing: Box<KillInProgress>) {
        let now = self.now;
        if let Some(attempt) = killing.attempt
            && self.hosts[attempt].is_alive()
        {
            let is_driver_alive = self.hosts[attempt].is_driver_alive;
            match killing.stage {
                Stage::Terminated if !is_driver_alive => {
                    killing.stage = Stage::Keeper;
                    killing.until = now.after(KEEPER_WITHIN);
                }
                Stage::Terminated if now >= killing.until => {
                    if let Some(driver) = self.hosts[attempt].node {
                        self.kill(driver);
                    }
                }
                Stage::Keeper if now >= killing.until => self.sweep(attempt),
                Stage::Terminated | Stage::Keeper => {}
            }
            if self.hosts[attempt].is_alive() {
                let at = now.after(KILL_POLL);
                return self.queue.push(at, Event::Kill(pid, killing));
            }
        }
        let KillInProgress {
            context,
            owner,
            response,
            ..
        } = *killing;
        self.verify(pid, context, (Some(&owner), true), response);
    }
}

fn disk_full() -> JobError {
    HostFault::DiskFull.mark(JobError::new(
        "doyen.DriverError",
        "No space left on device",
    ))
}

/// The identity of a driver, which has no port. The name distinguishes the drivers of one host.
fn driver_identity(driver: Incarnation) -> Identity {
    Identity::new(Address::new(format!("driver-{driver}"), 0), driver)
}
