//! Executors. They start with their driver's engine, and half of them outlive it until they are killed.

use super::{Manager, ManagerEvent};
use crate::env::Env;
use crate::env::executor::Executor;
use crate::env::hosts::{AttemptId, HostId};
use crate::schedule::model::ManagerFault;
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::jobs::application::Tag;
use doyen_core::jobs::application::executors::{Earlier, ExecutorState, Executors};
use doyen_core::time::Time;

#[derive(Debug)]
pub(super) struct ManagedExecutors {
    tag: Tag,
    pub(super) worker: HostId,
    pub(super) is_alive: bool,
    is_ending: bool,
    /// From when the manager lists them; `None` if it has forgotten them.
    pub(super) listed_from: Option<Time>,
}

fn id_of(tag: Tag) -> String {
    format!("app-{}", tag.driver())
}

impl Manager {
    pub(super) fn current_executors(&self, now: Time) -> Vec<Executors> {
        let is_shown = |executors: &&ManagedExecutors| {
            executors
                .listed_from
                .is_some_and(|from| self.shows(executors.tag, from, now))
        };
        let entry = |executors: &ManagedExecutors| {
            let state = match (
                self.has_lost(executors.worker),
                executors.is_alive,
                executors.is_ending,
            ) {
                (true, ..) => ExecutorState::Lost,
                (_, false, _) => ExecutorState::Gone,
                (.., true) => ExecutorState::Ending,
                (.., false) => ExecutorState::Running,
            };
            Executors::new(
                id_of(executors.tag),
                Some(executors.tag),
                state,
                String::new(),
            )
        };
        self.executors.iter().filter(is_shown).map(entry).collect()
    }

    fn listed_executors(&mut self, now: Time) -> Option<Vec<Executors>> {
        self.responds()
            .then(|| match self.has(ManagerFault::StaleLists) {
                true => self.stale.1.clone(),
                false => self.current_executors(now),
            })
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Returns the id of their application, if the attempt has executors.
    pub(in crate::env) fn start_executors(&mut self, id: AttemptId) -> Option<String> {
        let tag = self.hosts[id].tag?;
        let now = self.now;
        let manager = self.manager();
        let worker = manager.choose_worker()?;
        manager.executors.push(ManagedExecutors {
            tag,
            worker,
            is_alive: true,
            is_ending: false,
            listed_from: Some(now),
        });
        let attempt = &self.hosts[id];
        let application = id_of(tag);
        let observation = TaskObservation::ExecutorsStarted {
            context: &attempt.context,
            driver: attempt.driver,
            application: &application,
            is_warned: attempt.is_warned,
        };
        self.sink.task_seen(now, &observation);
        Some(application)
    }

    /// The engine of an attempt is gone.
    pub(in crate::env) fn orphan_executors(&mut self, id: AttemptId) {
        let Some(tag) = self.hosts[id].tag else {
            return;
        };
        let manager = self.manager();
        let index = manager
            .executors
            .iter()
            .position(|executors| executors.tag == tag);
        if let Some(index) = index.filter(|_| manager.random.permille(500)) {
            self.plan_manager((1, 2_000), ManagerEvent::ExecutorsExit(index));
        }
    }

    /// `None` if the manager does not respond.
    pub(in crate::env) fn list_executors(&mut self, earlier: &Earlier) -> Option<Vec<Executors>> {
        let now = self.now;
        let mut listed = self.manager().listed_executors(now)?;
        for executors in self.manager.iter().flat_map(|manager| &manager.executors) {
            if executors.is_alive && !listed.iter().any(|shown| shown.tag == Some(executors.tag)) {
                let driver = executors.tag.driver();
                self.sink
                    .task_seen(now, &TaskObservation::ExecutorsHidden { driver });
            }
        }
        listed.extend(earlier.missing_from(listed.iter().map(|executors| executors.id.as_str())));
        Some(listed)
    }

    pub(in crate::env) fn list_remains(&mut self) -> Vec<Executors> {
        let now = self.now;
        let mut listed = self.manager().listed_executors(now).unwrap_or_default();
        listed.retain(|executors| executors.state == ExecutorState::Running);
        listed
    }

    pub(in crate::env) fn kill_executors(&mut self, listed: &Executors) {
        let manager = self.manager();
        let index = manager
            .executors
            .iter()
            .position(|executors| Some(executors.tag) == listed.tag);
        let index = index.filter(|index| !manager.has_lost(manager.executors[*index].worker));
        if let Some(index) = index.filter(|_| manager.responds()) {
            manager.executors[index].is_ending = true;
            self.plan_manager((20, 3_000), ManagerEvent::ExecutorsExit(index));
        }
    }

    pub(super) fn executors_exit(&mut self, index: usize) {
        let executors = &mut self.manager().executors[index];
        if std::mem::take(&mut executors.is_alive) {
            let driver = executors.tag.driver();
            self.sink
                .task_seen(self.now, &TaskObservation::ExecutorsEnded { driver });
        }
    }
}
