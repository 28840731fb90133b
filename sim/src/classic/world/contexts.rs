//! The contexts of the workload. They matter to the baseline because each driver is a member. Jobs
//! and reads change no membership and are not simulated.

use super::{Event, World};
use crate::classic::gossip::Status;
use crate::classic::log::StopReason;
use crate::classic::process::Process;
use crate::env::paths::Side;
use crate::schedule::model::{Request, Target};
use crate::trace::observation::NodeId;
use doyen_core::identity::Role;
use doyen_core::time::Time;
use std::time::Duration;

/// A client retries a context operation this often. Doyen's servers hold such a request, and the
/// baseline should end up with the same drivers.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// It gives up after this long, as Doyen's clients do by default.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Debug)]
pub(super) enum Operation {
    /// Creates a context; an ad-hoc one ends after its job's duration.
    Create(String, Option<Duration>),
    Delete(String),
}

impl World<'_> {
    pub(super) fn request(&mut self, index: usize) {
        let request = &self.schedule.workload[index];
        let operation = match &request.what {
            Request::CreateContext { context } => Operation::Create(context.clone(), None),
            Request::DeleteContext { context } => Operation::Delete(context.clone()),
            Request::Submit {
                context,
                job,
                lasts,
                adhoc: true,
                ..
            } => Operation::Create(format!("{context}/{job}"), Some(lasts.duration())),
            _ => return,
        };
        let server = self.resolve(&request.of).and_then(Side::node);
        if server.is_some_and(|server| self.process(server).is_some()) {
            self.begin_operation(Duration::ZERO, operation);
        }
    }

    /// Ends a driver's Spark application, which ends its context.
    pub(super) fn end_context_of(&mut self, driver: NodeId) {
        let mut contexts = self.contexts.iter();
        if let Some((context, _)) = contexts.find(|(_, node)| **node == driver) {
            self.begin_operation(Duration::ZERO, Operation::Delete(context.clone()));
        }
    }

    /// Lets a singleton carry out an operation, or tries again later.
    pub(super) fn operate(&mut self, operation: Operation, deadline: Time) {
        let mut hosts = self.singleton_hosts.clone().into_iter().rev();
        let is_done = hosts.any(|host| self.serves(host) && self.carry_out(host, &operation));
        if !is_done && self.now < deadline {
            self.plan_after(RETRY_INTERVAL, Event::Operation(operation, deadline));
        }
    }

    /// The seed list of a starting process. A server adds the drivers of running contexts that it
    /// reaches, so that a restarted first seed finds their cluster.
    pub(super) fn seeds_of(&self, id: NodeId) -> Vec<NodeId> {
        let mut seeds = self.node(id).seeds.clone();
        if self.node(id).role == Role::Server && self.has_store(id) {
            let drivers = self.contexts.values().copied();
            let running =
                drivers.filter(|driver| self.process(*driver).is_some_and(Process::is_up));
            seeds.extend(running.filter(|driver| self.reaches(id, *driver)));
        }
        seeds
    }

    fn begin_operation(&mut self, delay: Duration, operation: Operation) {
        let deadline = self.now.after(delay + CLIENT_TIMEOUT);
        self.plan_after(delay, Event::Operation(operation, deadline));
    }

    /// False if the operation has to wait.
    fn carry_out(&mut self, host: NodeId, operation: &Operation) -> bool {
        let (Operation::Create(context, _) | Operation::Delete(context)) = operation;
        let driver = self.contexts.get(context);
        let driver = driver.and_then(|driver| Some(self.process(*driver)?.id));
        match (operation, driver) {
            (Operation::Create(_, lasts), None) => self.launch(host, context, *lasts),
            (Operation::Delete(_), Some(driver)) => {
                let view = self.process(host).map(|process| process.view());
                let is_up = view.and_then(|view| view.status(driver)) == Some(Status::Up);
                if !is_up || !self.reaches(host, driver.node) {
                    return false;
                }
                // The driver exits without leaving, and the singleton downs it.
                self.stop(driver.node, StopReason::ContextEnded);
                self.step(host, |process, now| process.down(now, driver));
            }
            (Operation::Create(..), Some(_)) | (Operation::Delete(_), None) => {}
        }
        true
    }

    fn launch(&mut self, host: NodeId, context: &str, lasts: Option<Duration>) {
        let id = NodeId(u16::try_from(self.nodes.len()).unwrap_or(u16::MAX));
        let name = Target::DriverOf(context.to_owned()).to_string();
        let settings = self.node(host).settings;
        let seeds = self.node(host).seeds.clone();
        self.add_node(name, Role::Driver, host, settings, seeds);
        self.contexts.insert(context.to_owned(), id);
        self.start(id);
        if let Some(lasts) = lasts {
            self.begin_operation(lasts, Operation::Delete(context.to_owned()));
        }
    }

    fn serves(&self, server: NodeId) -> bool {
        let process = self.process(server);
        process.is_some_and(|process| process.runs_singleton())
            && self.is_responsive(server)
            && self.has_store(server)
    }

    fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        self.is_responsive(to) && self.paths.is_open(Side::of(from), Side::of(to))
    }
}
