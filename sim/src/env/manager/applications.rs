//! Applications: from their submission to the exit of their JVM.

use super::{Manager, ManagerEvent};
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::env::hosts::{AttemptId, HostId, NewAttempt};
use crate::schedule::model::ManagerFault;
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::identity::{Address, ClusterId};
use doyen_core::jobs::application::{Application, State, SubmitError, Tag};
use doyen_core::records::context::{ContextRecord, IntentNumber};
use doyen_core::time::Time;
use std::rc::Rc;

/// From the JVM's exit until the sidecar kills the driver, in milliseconds. The keeper may take another
/// five seconds (rules M2, E4).
const SIDECAR_DELAY: (u64, u64) = (1, 3_000);

/// What all submissions of a launch have in common.
#[derive(Clone, Debug)]
pub(crate) struct Submission {
    pub(crate) by: Pid,
    pub(crate) cluster: ClusterId,
    pub(crate) servers: Vec<Address>,
    pub(crate) context: Rc<ContextRecord>,
    pub(crate) intent: IntentNumber,
    /// The launch reported that earlier executors may still run.
    pub(crate) is_warned: bool,
}

#[derive(Debug)]
pub(super) struct ManagedApplication {
    pub(super) tag: Tag,
    submission: Submission,
    /// The manager made it by mistake. It gets no package, and exits.
    pub(super) is_copy: bool,
    pub(super) worker: Option<HostId>,
    attempt: Option<AttemptId>,
    pub(super) has_exited: bool,
    /// The manager has lost its worker, and never revises that.
    pub(super) is_lost: bool,
    /// From when the manager lists it; `None` if it has forgotten it.
    pub(super) listed_from: Option<Time>,
}

impl ManagedApplication {
    const fn state(&self) -> State {
        match (self.is_lost, self.has_exited, self.worker) {
            (true, ..) => State::Lost,
            (_, true, _) => State::Exited,
            (.., Some(_)) => State::Running,
            (.., None) => State::Waiting,
        }
    }
}

impl Manager {
    pub(super) fn current_applications(&self, now: Time) -> Vec<Application> {
        let listed = self
            .applications
            .iter()
            .enumerate()
            .filter(|(_, application)| {
                application
                    .listed_from
                    .is_some_and(|from| self.shows(application.tag, from, now))
            });
        let entry = |(index, application): (usize, &ManagedApplication)| {
            Application::new(
                index.to_string(),
                application.tag,
                application.state(),
                String::new(),
            )
        };
        listed.map(entry).collect()
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(in crate::env) fn submit_application(
        &mut self,
        tag: Tag,
        submission: &Submission,
    ) -> Result<(), SubmitError> {
        let manager = self.manager();
        let is_down = manager.has(ManagerFault::Restart);
        let is_lost = is_down || manager.has(ManagerFault::LostResponses);
        let is_accepted = !is_down && (!is_lost || manager.random.permille(500));
        if is_accepted {
            self.accept_application(tag, submission, false);
            if self.manager().has(ManagerFault::Duplicates) {
                self.accept_application(tag, submission, true);
            }
        }
        match is_lost {
            true => Err(SubmitError::Unknown("no response".to_owned())),
            false => Ok(()),
        }
    }

    fn accept_application(&mut self, tag: Tag, submission: &Submission, is_copy: bool) {
        let application = ManagedApplication {
            tag,
            submission: submission.clone(),
            is_copy,
            worker: None,
            attempt: None,
            has_exited: false,
            is_lost: false,
            listed_from: Some(self.now),
        };
        let applications = &mut self.manager().applications;
        applications.push(application);
        let event = ManagerEvent::Place(applications.len() - 1);
        self.plan_manager((20, 1_500), event);
        if !is_copy {
            let observation = TaskObservation::ApplicationAccepted {
                context: &submission.context.id,
                intent: submission.intent,
                driver: tag.driver(),
            };
            self.sink.task_seen(self.now, &observation);
        }
    }

    /// `None` if the manager does not respond.
    pub(in crate::env) fn list_applications(&mut self) -> Option<Vec<Application>> {
        let now = self.now;
        let manager = self.manager();
        manager
            .responds()
            .then(|| match manager.has(ManagerFault::StaleLists) {
                true => manager.stale.0.clone(),
                false => manager.current_applications(now),
            })
    }

    pub(in crate::env) fn kill_application(&mut self, listed: &Application) {
        let manager = self.manager();
        let index: usize = listed.id.parse().unwrap_or_default();
        if manager.responds() && !manager.applications[index].is_lost {
            self.plan_manager((5, 500), ManagerEvent::JvmExits(index));
        }
    }

    pub(super) fn place_application(&mut self, index: usize) {
        let manager = self.manager();
        if manager.applications[index].has_exited {
            return;
        }
        let is_busy = manager.has(ManagerFault::Full) || manager.has(ManagerFault::Restart);
        let Some(worker) = manager.choose_worker().filter(|_| !is_busy) else {
            return self.plan_manager((200, 800), ManagerEvent::Place(index));
        };
        let application = &mut manager.applications[index];
        application.worker = Some(worker);
        let tag = application.tag;
        let is_copy = application.is_copy;
        let submission = application.submission.clone();
        // M5: the package is served once, and only while the launch lasts.
        let is_served =
            self.is_living(submission.by) && self.tasks(submission.by).offers.contains(&tag);
        if is_copy || !is_served {
            return self.plan_manager((5, 300), ManagerEvent::JvmExits(index));
        }
        let new = NewAttempt {
            context: submission.context.id.clone(),
            context_name: submission.context.name.clone(),
            intent: submission.intent,
            driver: tag.driver(),
            host: worker,
            launcher: submission.by,
        };
        let takes = self.manager().random.micros(50_000, 2_000_000);
        let id = self.start_attempt(new, takes, submission.cluster, submission.servers);
        let is_slow = self.manager().random.permille(500);
        let attempt = &mut self.hosts[id];
        (attempt.application, attempt.tag) = (Some(index), Some(tag));
        (attempt.is_warned, attempt.orphans) = (submission.is_warned, is_slow);
        // The lock is local to a worker and guards nothing.
        attempt.without_lock = true;
        self.manager().applications[index].attempt = Some(id);
    }

    /// The JVM of an attempt in cluster mode exits soon, because its driver or its engine has ended.
    pub(in crate::env) fn end_jvm(&mut self, id: AttemptId) {
        if let Some(index) = self.hosts[id].application {
            self.plan_manager((1, 300), ManagerEvent::JvmExits(index));
        }
    }

    /// Driver and Python jobs outlive the JVM for a while.
    pub(super) fn jvm_exits(&mut self, index: usize) {
        let application = &mut self.manager().applications[index];
        if std::mem::replace(&mut application.has_exited, true) {
            return;
        }
        let driver = application.tag.driver();
        let attempt = application.attempt;
        let is_copy = application.is_copy;
        if let Some(attempt) = attempt {
            self.plan_manager(SIDECAR_DELAY, ManagerEvent::SidecarKills(attempt));
        }
        if !is_copy {
            self.sink
                .task_seen(self.now, &TaskObservation::ApplicationEnded { driver });
        }
    }
}
