//! Each server's search for lost drivers on its host, if the schedule gives it an interval.

use super::{Progress, Running, StepResult, SystemResponse};
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::env::launcher::KILL_POLL;
use crate::env::outputs::Response;
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::identity::ContextId;
use doyen_core::jobs::lost_drivers::{LostDriverSearch, Verdicts};
use doyen_core::output::Effect;
use doyen_core::records::context::Owner;
use doyen_core::store::transaction::ReadOutcome;
use doyen_core::time::Time;

#[derive(Debug)]
pub(super) enum SearchTask {
    Idle,
    Reading(Box<Search>),
    /// Until these drivers are gone from this host.
    Killing(Box<Search>, Vec<(ContextId, Owner)>),
}

#[derive(Debug)]
pub(super) struct Search {
    task: LostDriverSearch,
    began: Time,
    has_store_errors: bool,
}

impl SystemResponse for Verdicts {
    fn of(result: StepResult) -> Option<Self> {
        match result {
            StepResult::Verdicts(verdicts) => Some(verdicts),
            _ => None,
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(in crate::env) fn plan_search(&mut self, pid: Pid) {
        let server = self.schedule.server(&self.nodes[pid.node].name);
        if let Some(interval) = server.and_then(|server| server.search_interval) {
            self.start_task(pid, interval.duration(), Running::Search(SearchTask::Idle));
        }
    }

    pub(super) fn resume_search(&mut self, pid: Pid, task: SearchTask, result: StepResult) {
        match task {
            SearchTask::Idle => {
                let Some(layout) = self.layout_at(pid) else {
                    return self.plan_search(pid);
                };
                let holders = self.hosts.lock_holders(self.nodes[pid.node].host);
                let locked: Vec<_> = holders.map(|attempt| attempt.context.clone()).collect();
                let search = Search {
                    task: LostDriverSearch::new(layout, &locked),
                    began: self.now,
                    has_store_errors: false,
                };
                self.advance_search(pid, Box::new(search), result);
            }
            SearchTask::Reading(search) => self.advance_search(pid, search, result),
            SearchTask::Killing(search, drivers) => self.await_kills(pid, search, drivers),
        }
    }

    fn advance_search(&mut self, pid: Pid, mut search: Box<Search>, result: StepResult) {
        search.has_store_errors |= matches!(result, StepResult::Read(ReadOutcome::Failed { .. }));
        match self.advance_task(pid, &mut search.task, result) {
            Progress::Waits => self.suspend(pid, Running::Search(SearchTask::Reading(search))),
            Progress::Requests(kills) => {
                let drivers = kills.into_iter().map(|kill| self.kill_lost(pid, kill));
                let drivers = drivers.collect();
                self.await_kills(pid, search, drivers);
            }
            Progress::Done(verdicts) => {
                let host = self.nodes[pid.node].host;
                let survivors: Vec<_> = self
                    .hosts
                    .lock_holders(host)
                    .filter(|attempt| attempt.host == host)
                    .map(|attempt| attempt.driver)
                    .collect();
                let observation = TaskObservation::DriverSearchEnded {
                    node: pid.node,
                    began: search.began,
                    has_store_errors: search.has_store_errors,
                    survivors: &survivors,
                    verdicts: &verdicts,
                };
                self.sink.task_seen(self.now, &observation);
                self.plan_search(pid);
            }
        }
    }

    fn kill_lost(&mut self, pid: Pid, kill: Effect) -> (ContextId, Owner) {
        let Effect::Kill { context, owner, .. } = kill.clone() else {
            unreachable!("{kill:?} is no kill");
        };
        let observation = TaskObservation::DriverSearchKills {
            node: pid.node,
            driver: owner.driver,
        };
        self.sink.task_seen(self.now, &observation);
        // The report is not for the server's core process.
        self.begin_effect(pid.node, kill, Response::Lost);
        (context, owner)
    }

    fn await_kills(&mut self, pid: Pid, search: Box<Search>, drivers: Vec<(ContextId, Owner)>) {
        let host = self.nodes[pid.node].host;
        let mut attempts = drivers
            .iter()
            .filter_map(|(_, owner)| self.hosts.of_driver(owner.driver));
        if attempts.any(|id| self.hosts[id].host == host && self.hosts[id].is_alive()) {
            let task = Running::Search(SearchTask::Killing(search, drivers));
            return self.start_task(pid, KILL_POLL, task);
        }
        let verdicts = drivers.into_iter().map(|(context, owner)| {
            let verdict = self.hosts.verify(host, &context, Some(&owner));
            (context, verdict)
        });
        let result = StepResult::Verdicts(verdicts.collect());
        self.advance_search(pid, search, result);
    }
}
