//! The phases of a run, and the dispatch of its events.
//!
//! A backend runs a schedule like this:
//!
//! ```text
//! for phase in PHASES {
//!     if let Some(until) = env.enter(phase) {
//!         // Let time pass, calling `env.step`, up to `until` or `env.is_phase_over()`.
//!     }
//! }
//! ```

use super::Env;
use super::events::{Event, Pid};
use super::executor::Executor;
use super::faults::FaultState;
use super::store::CallOwner;
use super::store::damage::DamageEvent;
use crate::schedule::model::{At, FaultKind};
use crate::trace::observation::{NodeId, Observation, Phase, Sink, TaskObservation};
use doyen_core::input::Input;
use doyen_core::time::Time;
use std::time::Duration;

/// The phases, in order.
pub(crate) const PHASES: [Phase; 4] = [Phase::WarmUp, Phase::Faults, Phase::Converge, Phase::Final];
/// How often the views of all processes are reported.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the reads of the final check may take.
const FINAL_READS_TIMEOUT: Duration = Duration::from_secs(5);

fn time(at: At) -> Time {
    Time::ZERO.after(at.duration())
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Queues the schedule's starts, requests and faults.
    pub(super) fn plan(&mut self) {
        let schedule = self.schedule.clone();
        for (id, server) in self.nodes.ids().zip(&schedule.servers) {
            self.queue.push(time(server.start), Event::Start(id));
        }
        for (index, ask) in schedule.workload.iter().enumerate() {
            self.queue.push(time(ask.at), Event::Ask(index));
        }
        for (index, fault) in schedule.faults.iter().enumerate() {
            self.queue.push(time(fault.at), Event::FaultBegins(index));
            if let FaultKind::StoreRollback { by } = fault.kind {
                let copied = time(At(fault.at.0.saturating_sub(by.0)));
                self.queue.push(copied, Event::Damage(DamageEvent::Copy));
            }
            if let Some(until) = fault.until {
                self.queue.push(time(until), Event::FaultEnds(index));
            }
        }
        self.plan_load();
        let first = self.now.after(SNAPSHOT_INTERVAL);
        self.queue.push(first, Event::Snapshot);
        self.active
            .resize_with(schedule.faults.len(), FaultState::default);
    }

    /// Begins a phase, and returns when it ends at the latest; `None` if this run skips it.
    pub(crate) fn enter(&mut self, phase: Phase) -> Option<Time> {
        let heal = time(self.schedule.phases.heal);
        let starts = self.schedule.faults.iter().map(|fault| time(fault.at));
        let first_fault = starts.fold(heal, Time::min);
        if phase == Phase::Faults && first_fault == heal {
            return None;
        }
        self.phase = phase;
        self.observe(&Observation::Phase(phase));
        Some(match phase {
            Phase::WarmUp => first_fault,
            Phase::Faults => heal,
            Phase::Converge => {
                self.heal();
                time(self.schedule.phases.end)
            }
            Phase::Final => {
                // The final check reads everything at once, and is no part of the load.
                self.store_queue = None;
                self.read_all_results();
                self.now.after(FINAL_READS_TIMEOUT)
            }
        })
    }

    /// Whether the current phase has nothing left to wait for.
    pub(crate) fn is_phase_over(&self) -> bool {
        match self.phase {
            Phase::WarmUp | Phase::Faults => false,
            Phase::Converge => self.settled >= 2,
            Phase::Final => self.clients.is_quiet(),
        }
    }

    /// Handles every event up to a time, and moves the clock there, unless the phase ends earlier.
    pub(crate) fn advance(&mut self, until: Time) {
        while !self.is_phase_over() {
            if !self.step(until) {
                // The run ends with its last event, not with the timeout of the final reads.
                if self.phase != Phase::Final {
                    self.now = self.now.max(until);
                }
                return;
            }
        }
    }

    /// Handles the next event, if it is due at `until` or before.
    pub(crate) fn step(&mut self, until: Time) -> bool {
        let Some((at, event)) = self.queue.pop_until(until) else {
            return false;
        };
        debug_assert!(at >= self.now, "{event:?} was planned for the past");
        self.now = self.now.max(at);
        self.events = self.events.saturating_add(1);
        self.handle_event(event);
        true
    }

    /// Handles an event. One for a dead incarnation is dropped; one for a paused process waits.
    pub(crate) fn handle_event(&mut self, event: Event<X::Event>) {
        if let Some(pid) = event.recipient() {
            if !self.is_living(pid) {
                return;
            }
            if self.nodes[pid.node].is_paused() {
                return self.nodes[pid.node].process.backlog.push(event);
            }
        }
        self.note_store_outcome(&event);
        match event {
            Event::Backend(event) => X::handle_event(self, event),
            Event::CarryOut(pid) => self.carry_out_pending(pid),
            Event::Input(pid, input) => X::deliver(self, pid.node, *input),
            Event::StoreAnswer(pid, _, owner, input) | Event::RoutedAnswer(pid, owner, input) => {
                self.deliver_outcome(pid, owner, *input);
            }
            Event::Callback(pid, event) => self.callback_event(pid, *event),
            Event::Task(pid, event) => self.task_event(pid, *event),
            Event::Relay(event) => self.relay_event(*event),
            Event::Manager(event) => self.manager_event(event),
            Event::Changes(pid, keys) => self.changes(pid, &keys),
            Event::Watch(pid) => self.set_watch(pid),
            Event::Store(call) => self.store_receives(*call),
            Event::ClientRead(pid, _, request, found) => self.client_read(pid, request, *found),
            Event::ReadBegins(pid, request) => self.read_begins(pid, request),
            Event::Ask(number) => self.ask(number),
            Event::Load(event) => self.load_event(&event),
            Event::Request(pid, command) => self.requested(pid.node, *command),
            Event::Deadline(request) => self.deadline(request),
            Event::Start(id) => self.start_server(id),
            Event::DriverStarts(attempt) => self.driver_starts(attempt),
            Event::Engine(attempt, step) => self.engine_step(attempt, step),
            Event::Kill(pid, killing) => self.continue_kill(pid, killing),
            Event::FaultBegins(number) => self.begin_fault(number),
            Event::FaultEnds(number) => self.end_fault(number),
            Event::FaultStep(number, step) => self.fault_step(number, step),
            Event::Damage(event) => self.damage_event(event),
            Event::Snapshot => self.snapshot(),
        }
    }

    /// Gives the outcome of a store call to its owner.
    fn deliver_outcome(&mut self, pid: Pid, owner: CallOwner, input: Input) {
        let (Input::Committed { ticket, .. } | Input::Read { ticket, .. }) = input else {
            unreachable!("{input:?} is no outcome of a store call");
        };
        match owner {
            CallOwner::Core => X::deliver(self, pid.node, input),
            CallOwner::Callbacks => self.callback_answered(pid, ticket, input),
            CallOwner::Task => self.task_answered(pid, ticket, input),
            CallOwner::RelayForCore | CallOwner::RelayForTask => {
                self.relay_answered(pid, ticket, input);
            }
        }
    }

    /// Reports every process's view, and checks whether the cluster has converged.
    fn snapshot(&mut self) {
        let ids = self.nodes.ids();
        let views: Vec<_> = ids
            .filter_map(|id| Some((id, X::view(self, id)?)))
            .collect();
        for &(node, _) in &views {
            if let Some(list) = &X::silent_drivers(self, node).filter(|list| list.count > 0) {
                self.sink
                    .task_seen(self.now, &TaskObservation::DriversSilent { node, list });
            }
        }
        self.observe(&Observation::Views { views: &views });
        self.nodes.ids().for_each(|id| self.save_watermark(id));
        let next = self.now.after(SNAPSHOT_INTERVAL);
        self.queue.push(next, Event::Snapshot);
        if self.phase == Phase::Converge {
            let asked = self.clients.asked >= self.schedule.workload.len() && self.load.is_quiet();
            let quiet = asked && self.clients.is_quiet() && self.sink.is_settled();
            self.settled = if quiet { self.settled + 1 } else { 0 };
        }
    }

    /// Ends every fault, and starts every server whose start time has passed.
    fn heal(&mut self) {
        for number in 0..self.active.len() {
            self.end_fault(number);
        }
        let schedule = self.schedule.clone();
        for (id, server) in (0..).map(NodeId).zip(&schedule.servers) {
            if time(server.start) <= self.now {
                self.start_server(id);
            }
        }
    }
}
