//! The tasks that talk to the cluster manager: launches, checks of drivers, the reaper, and the end of
//! earlier executors (rules M1, M3, M4, E14).

use super::{Progress, Running, StepResult, TaskOperation};
use crate::env::Env;
use crate::env::events::{EngineStep, Pid};
use crate::env::executor::Executor;
use crate::env::hosts::AttemptId;
use crate::env::manager::Submission;
use crate::env::outputs::Response;
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::identity::{ClusterId, ContextId, Incarnation};
use doyen_core::input::{EffectReport, Verdict};
use doyen_core::jobs::application::executors::{Clearance, Earlier, Executors, Step};
use doyen_core::jobs::application::{
    Application, DeathCheck, Launch, LaunchError, ManagerRequest, ManagerResponse, Reaper,
    SubmitError, Tag,
};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::JobError;
use std::time::Duration;

/// How often the executors of earlier attempts are listed.
const EXECUTORS_POLL_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(super) enum ApplicationTask {
    Launch(Launch, PendingLaunch),
    Check(DeathCheck, PendingCheck),
    Reaper(Reaper),
    Clearance(Clearance, Earlier, AfterClearance),
}

#[derive(Debug)]
pub(super) struct PendingLaunch {
    submission: Submission,
    /// Its last submission.
    offer: Option<Tag>,
    response: Response,
}

#[derive(Debug)]
pub(super) struct PendingCheck {
    context: ContextId,
    driver: Incarnation,
    kills: bool,
    response: Response,
}

/// A request that changes something at the manager.
#[derive(Debug)]
pub(crate) enum ManagerEffect {
    Submit(Tag, Submission),
    Kill(Application),
    KillRemains(Executors),
}

/// What waits for the end of earlier executors.
#[derive(Debug)]
pub(super) enum AfterClearance {
    Launch(PendingLaunch),
    Engine(AttemptId),
    Nothing,
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn start_reaper(&mut self, pid: Pid, cluster: ClusterId) {
        let task = ApplicationTask::Reaper(Reaper::new(cluster));
        self.start_task(pid, Reaper::INTERVAL, Running::Application(task));
    }

    /// Begins a launch in cluster mode.
    pub(in crate::env) fn submit_driver(&mut self, submission: Submission, response: Response) {
        let pid = submission.by;
        let context = &submission.context;
        let key = (context.id.clone(), submission.intent);
        self.tasks(pid).launches.insert(key);
        let tag = Tag::new(
            &submission.cluster,
            &context.id,
            submission.intent,
            Incarnation(0),
        );
        let earlier = Earlier::before(tag, context);
        let launch = PendingLaunch {
            submission,
            offer: None,
            response,
        };
        let timeout = self.nodes[pid.node].config.times().driver_take;
        match earlier {
            Some(earlier) => self.clear(pid, earlier, timeout, AfterClearance::Launch(launch)),
            None => self.cleared(pid, AfterClearance::Launch(launch), false),
        }
    }

    /// In client mode the new driver ends the earlier executors. Returns whether its engine waits.
    pub(in crate::env) fn clear_for_engine(
        &mut self,
        id: AttemptId,
        context: &ContextRecord,
    ) -> bool {
        let attempt = &self.hosts[id];
        let earlier = attempt.tag.and_then(|tag| Earlier::before(tag, context));
        let (Some(earlier), Some(node), None) = (earlier, attempt.node, attempt.application) else {
            return false;
        };
        let pid = self.nodes[node].pid;
        let timeout = self.nodes[node].config.times().context_init;
        self.clear(pid, earlier, timeout, AfterClearance::Engine(id));
        true
    }

    /// A server that is to kill a driver ends its executors, if no attempt follows.
    pub(in crate::env) fn clear_after_kill(&mut self, pid: Pid, context: &ContextId) {
        let cluster = self.nodes[pid.node].process.cluster.clone();
        let Some(cluster) = cluster.filter(|_| self.manager.is_some()) else {
            return;
        };
        let layout = self.layout(cluster.clone());
        let record = self
            .record(&layout.context(context))
            .or(self.record(&layout.ended(context)));
        if let Some(earlier) = record.and_then(|record| Earlier::of_ending(&cluster, &record)) {
            self.clear(pid, earlier, Duration::MAX, AfterClearance::Nothing);
        }
    }

    /// Asks the manager about a driver that this host knows nothing of. Returns `false` if the same
    /// question is open already.
    pub(in crate::env) fn ask_manager(
        &mut self,
        pid: Pid,
        context: ContextId,
        (driver, kills): (Incarnation, bool),
        response: Response,
    ) -> bool {
        let is_new = self.tasks(pid).checks.insert((driver, kills));
        if is_new {
            let check = PendingCheck {
                context,
                driver,
                kills,
                response,
            };
            let task = ApplicationTask::Check(DeathCheck::new(driver, kills), check);
            self.start_task(pid, Duration::ZERO, Running::Application(task));
        }
        is_new
    }

    fn clear(&mut self, pid: Pid, earlier: Earlier, timeout: Duration, then: AfterClearance) {
        let deadline = self.now.after(Clearance::limit(timeout));
        let clearance = Clearance::new(earlier.clone(), deadline, Duration::ZERO);
        let task = ApplicationTask::Clearance(clearance, earlier, then);
        self.start_task(pid, Duration::ZERO, Running::Application(task));
    }

    fn cleared(&mut self, pid: Pid, then: AfterClearance, is_warned: bool) {
        match then {
            AfterClearance::Launch(mut launch) => {
                let submission = &mut launch.submission;
                submission.is_warned = is_warned;
                let cluster = submission.cluster.clone();
                let context = submission.context.id.clone();
                let machine = Launch::new(cluster, context, submission.intent);
                let task = ApplicationTask::Launch(machine, launch);
                self.start_task(pid, Duration::ZERO, Running::Application(task));
            }
            AfterClearance::Engine(id) => {
                self.hosts[id].is_warned = is_warned;
                self.plan_engine(id, Duration::from_millis(50), EngineStep::Ready);
            }
            AfterClearance::Nothing => {}
        }
    }

    pub(super) fn resume_application_task(
        &mut self,
        pid: Pid,
        task: ApplicationTask,
        result: StepResult,
    ) {
        let task = match task {
            ApplicationTask::Launch(mut machine, mut launch) => {
                match self.advance_task(pid, &mut machine, result) {
                    Progress::Waits => {}
                    Progress::Requests(request) => {
                        self.request_of_manager(pid, request, Some(&mut launch));
                    }
                    Progress::Done(outcome) => return self.launch_ended(pid, &launch, outcome),
                }
                ApplicationTask::Launch(machine, launch)
            }
            ApplicationTask::Check(mut machine, check) => {
                match self.advance_task(pid, &mut machine, result) {
                    Progress::Waits => {}
                    Progress::Requests(request) => self.request_of_manager(pid, request, None),
                    Progress::Done(proof) => return self.check_ended(pid, check, proof.is_some()),
                }
                ApplicationTask::Check(machine, check)
            }
            ApplicationTask::Reaper(mut machine) => {
                match self.advance_task(pid, &mut machine, result) {
                    Progress::Waits => {}
                    Progress::Requests(request) => self.request_of_reaper(pid, request),
                    Progress::Done(_) => {
                        self.respond_later(pid, Reaper::INTERVAL, StepResult::Resumed);
                    }
                }
                ApplicationTask::Reaper(machine)
            }
            ApplicationTask::Clearance(mut machine, earlier, then) => {
                let listed = self.list_executors(&earlier);
                match machine.next(self.now, listed.as_deref().ok_or("the manager is down")) {
                    Step::Kill(due) => {
                        for executors in due {
                            self.begin_operation(pid, TaskOperation::KillExecutors(executors));
                        }
                    }
                    step => return self.cleared(pid, then, step != Step::Start),
                }
                self.respond_later(pid, EXECUTORS_POLL_INTERVAL, StepResult::Resumed);
                ApplicationTask::Clearance(machine, earlier, then)
            }
        };
        self.suspend(pid, Running::Application(task));
    }

    fn request_of_reaper(&mut self, pid: Pid, request: ManagerRequest) {
        let tag = match &request {
            ManagerRequest::Kill(application) => Some(application.tag),
            ManagerRequest::KillRemains(executors) => executors.tag,
            _ => None,
        };
        if let Some(tag) = tag {
            let node = pid.node;
            let driver = tag.driver();
            self.sink
                .task_seen(self.now, &TaskObservation::Reaped { node, driver });
        }
        self.request_of_manager(pid, request, None);
    }

    fn request_of_manager(
        &mut self,
        pid: Pid,
        request: ManagerRequest,
        of: Option<&mut PendingLaunch>,
    ) {
        let step = self.tasks(pid).steps;
        let effect = match (request, of) {
            (
                ManagerRequest::Submit,
                Some(PendingLaunch {
                    submission, offer, ..
                }),
            ) => {
                let driver = Incarnation(self.nodes[pid.node].random.identity.next());
                let tag = Tag::new(
                    &submission.cluster,
                    &submission.context.id,
                    submission.intent,
                    driver,
                );
                let offers = &mut self.tasks(pid).offers;
                let replaced = offer.replace(tag);
                offers.retain(|tag| Some(*tag) != replaced);
                offers.insert(tag);
                ManagerEffect::Submit(tag, submission.clone())
            }
            (ManagerRequest::ListApplications, _) => {
                let listed = ManagerResponse::Applications(self.list_applications());
                return self.manager_responds(pid, step, listed);
            }
            (ManagerRequest::ListRemains, _) => {
                let listed = ManagerResponse::Remains(self.list_remains());
                return self.manager_responds(pid, step, listed);
            }
            (ManagerRequest::Kill(application), _) => ManagerEffect::Kill(application),
            (ManagerRequest::KillRemains(executors), _) => ManagerEffect::KillRemains(executors),
            (other, _) => unreachable!("the manager does not know {other:?}"),
        };
        self.begin_operation(pid, TaskOperation::Manager(step, effect));
    }

    pub(super) fn call_manager(
        &mut self,
        pid: Pid,
        step: u64,
        effect: ManagerEffect,
        fate: Response,
    ) {
        let response = match effect {
            ManagerEffect::Submit(tag, submission) => {
                let mut outcome = self.submit_application(tag, &submission);
                if fate == Response::Lost {
                    outcome = Err(SubmitError::Unknown("no response".to_owned()));
                }
                ManagerResponse::Submitted(tag, outcome)
            }
            ManagerEffect::Kill(application) => {
                self.kill_application(&application);
                ManagerResponse::KillSent
            }
            ManagerEffect::KillRemains(executors) => {
                self.kill_executors(&executors);
                ManagerResponse::KillSent
            }
        };
        self.manager_responds(pid, step, response);
    }

    fn manager_responds(&mut self, pid: Pid, step: u64, response: ManagerResponse) {
        let takes = self.nodes[pid.node].random.launch.micros(2_000, 150_000);
        self.resume_step(pid, step, takes, StepResult::Manager(response));
    }

    fn launch_ended(&mut self, pid: Pid, launch: &PendingLaunch, outcome: Result<(), LaunchError>) {
        let context = launch.submission.context.id.clone();
        let intent = launch.submission.intent;
        self.tasks(pid).launches.remove(&(context.clone(), intent));
        self.tasks(pid)
            .offers
            .retain(|tag| Some(*tag) != launch.offer);
        if outcome.is_err() {
            let observation = TaskObservation::LaunchFailed {
                context: &context,
                intent,
            };
            self.sink.task_seen(self.now, &observation);
        }
        if launch.response == Response::Delivered {
            let error = outcome
                .err()
                .map(|why| JobError::new("doyen.LaunchFailed", format!("{why:?}")));
            let report = EffectReport::Launched {
                context,
                intent,
                error,
            };
            self.report(pid, Duration::from_micros(100), report);
        }
    }

    fn check_ended(&mut self, pid: Pid, check: PendingCheck, is_proved: bool) {
        self.tasks(pid).checks.remove(&(check.driver, check.kills));
        let verdict = if is_proved {
            Verdict::Dead
        } else {
            Verdict::Unknown
        };
        self.give_verdict(
            pid.node,
            check.context,
            Some(check.driver),
            verdict,
            check.response,
        );
    }
}
