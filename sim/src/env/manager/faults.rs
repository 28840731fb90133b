//! What the faults of the cluster manager do when they begin and end.

use crate::env::Env;
use crate::env::executor::Executor;
use crate::env::hosts::HostId;
use crate::schedule::model::ManagerFault;
use crate::trace::observation::Sink;
use std::time::Duration;

/// A new master lists what runs on a worker only when that worker has registered again.
const REGISTERS_WITHIN: Duration = Duration::from_secs(7);

impl<X: Executor, S: Sink> Env<X, S> {
    pub(in crate::env) fn break_manager(&mut self, number: usize, fault: ManagerFault) {
        let now = self.now;
        let Some(manager) = &mut self.manager else {
            return;
        };
        if fault == ManagerFault::StaleLists && !manager.has(fault) {
            manager.stale = (
                manager.current_applications(now),
                manager.current_executors(now),
            );
        }
        // A worker with a driver, if there is one.
        let mut running = manager
            .applications
            .iter()
            .filter(|application| !application.has_exited);
        let busy = running
            .rfind(|application| application.worker.is_some())
            .and_then(|application| application.worker);
        let worker = busy
            .or(manager.choose_worker())
            .unwrap_or(manager.workers[0]);
        manager.faults.push((number, fault, worker));
        if fault.loses_worker() {
            let there = manager
                .applications
                .iter_mut()
                .filter(|application| application.worker == Some(worker));
            there.for_each(|application| application.is_lost |= !application.has_exited);
        }
        if fault == ManagerFault::WorkerCrash {
            self.clear_worker(worker);
            self.kill_drivers_on(worker);
        }
    }

    pub(in crate::env) fn repair_manager(&mut self, number: usize) {
        let Some(manager) = &mut self.manager else {
            return;
        };
        let Some(index) = manager
            .faults
            .iter()
            .position(|(index, ..)| *index == number)
        else {
            return;
        };
        match manager.faults.remove(index) {
            (_, ManagerFault::Restart, _) => self.recover_master(),
            // When a worker returns, the master makes it kill everything that was declared lost.
            (_, fault, worker) if fault.loses_worker() => self.clear_worker(worker),
            _ => {}
        }
    }

    fn clear_worker(&mut self, worker: HostId) {
        for index in 0..self.manager().applications.len() {
            if self.manager().applications[index].worker == Some(worker) {
                self.jvm_exits(index);
            }
        }
        for index in 0..self.manager().executors.len() {
            if self.manager().executors[index].worker == worker {
                self.executors_exit(index);
            }
        }
    }

    /// The new master knows only what runs.
    fn recover_master(&mut self) {
        let now = self.now;
        for index in 0..self.manager().applications.len() {
            let manager = self.manager();
            let registered = now.after(manager.random.up_to(REGISTERS_WITHIN));
            let application = &mut manager.applications[index];
            let is_running =
                application.worker.is_some() && !application.has_exited && !application.is_copy;
            application.listed_from = is_running.then_some(registered);
            if !is_running {
                self.jvm_exits(index);
            }
        }
        let manager = self.manager();
        for executors in &mut manager.executors {
            let registered = now.after(manager.random.up_to(REGISTERS_WITHIN));
            executors.listed_from = executors.is_alive.then_some(registered);
        }
    }
}
