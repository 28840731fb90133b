//! What each fault kind does, on both backends: [`Env::inject`] matches every kind by name. A fault
//! records what it changed, and that is undone when it ends.

mod hits;
mod links;

use super::Env;
use super::clock::ClockChange;
use super::events::{Event, Pid};
use super::executor::{Executor, PathChange};
use super::hosts::{AttemptId, HostId};
use super::outputs::{CrashPoint, Response};
use super::paths::{Quality, Side};
use super::store::{Call, CallOwner, StoreCall, StoreFault};
use super::tasks::{TaskEvent, TaskOperation};
use crate::schedule::model::{Fault, FaultKind, Target};
use crate::trace::observation::{NodeId, Observation, Phase, Sink};
use doyen_core::cluster::Watermark;
use doyen_core::identity::Role;
use doyen_core::input::Command;
use doyen_core::output::Output;
use std::time::Duration;

/// What is done when a fault ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Undo {
    /// Repairs the path from one side to the other. The flag says whether it refused packets.
    Repair(Side, Side, bool),
    Links,
    Resume(Pid),
    Start(NodeId),
    Clock(NodeId, ClockChange),
    StoreClock(i64),
    Store,
    Damage,
    Launches,
    Manager,
    HandleTerm(AttemptId),
    WakeMachine(Side),
}

/// The state of one fault of the schedule.
#[derive(Debug, Default)]
pub(super) struct FaultState {
    is_on: bool,
    undo: Vec<Undo>,
    /// Outputs that a crash point delays until the fault ends.
    delayed: Vec<Delayed>,
    /// The same for the effects of background tasks.
    delayed_effects: Vec<(Pid, TaskOperation)>,
    /// The nodes that it hit when it began.
    nodes: Vec<NodeId>,
}

/// What a crash point holds back until its fault ends.
#[derive(Debug)]
enum Delayed {
    Commit(Box<StoreCall>),
    Output(Pid, Box<Output>),
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Begins a fault of the schedule, unless the heal has passed.
    pub(super) fn begin_fault(&mut self, number: usize) {
        if !matches!(self.phase, Phase::WarmUp | Phase::Faults) {
            return;
        }
        let schedule = self.schedule.clone();
        let fault = &schedule.faults[number];
        let hits = self.hits_of(&fault.kind);
        self.observe(&Observation::Fault {
            index: number,
            begins: true,
            hits: &hits,
        });
        self.active[number].is_on = true;
        self.active[number].nodes.clone_from(&hits);
        self.inject(number, fault, &hits);
    }

    #[expect(clippy::too_many_lines, reason = "one table of all fault kinds")]
    fn inject(&mut self, number: usize, fault: &Fault, hits: &[NodeId]) {
        let nodes = hits.iter().copied();
        let drivers = nodes.clone().filter_map(|id| self.nodes[id].attempt);
        let attempts: Vec<AttemptId> = drivers.collect();
        match &fault.kind {
            FaultKind::Cut { topology, refuses } => {
                self.partition(number, &self.paths_cut_by(topology), *refuses);
            }
            FaultKind::Flap { .. } | FaultKind::Swizzle { .. } | FaultKind::CrashLoop { .. } => {
                self.queue.push(self.now, Event::FaultStep(number, 0));
            }
            FaultKind::Link {
                from,
                to,
                latency,
                jitter,
                loss,
                burst,
                duplicate,
                reorder,
            } => {
                let quality = Quality {
                    latency: latency.duration(),
                    jitter: jitter.duration(),
                    loss: *loss,
                    burst: *burst,
                    duplicate: *duplicate,
                    reorder: *reorder,
                };
                self.degrade_links(number, from, to, quality);
            }
            FaultKind::Replay { from, to } => {
                let node = |target| self.resolve(target).and_then(Side::node);
                if let (Some(from), Some(to)) = (node(from), node(to))
                    && self.nodes[to].is_alive()
                {
                    X::replay_messages(self, from, to);
                }
            }
            FaultKind::Pause { .. } => nodes.for_each(|id| self.pause_during(number, id)),
            FaultKind::Crash { .. } | FaultKind::CrashAll { .. } => {
                for id in nodes {
                    self.kill(id);
                    if fault.until.is_some() {
                        self.restart_after(number, id);
                    }
                }
                if fault.kind == (FaultKind::CrashAll { drivers: true }) {
                    self.power_off();
                }
            }
            FaultKind::Leave { .. } => {
                for id in nodes {
                    let leave = Event::Request(self.nodes[id].pid, Box::new(Command::Leave));
                    self.queue.push(self.now, leave);
                    if fault.until.is_some() {
                        self.restart_after(number, id);
                    }
                }
            }
            FaultKind::Start { .. } => {
                for id in nodes {
                    if self.nodes[id].role == Role::Server {
                        self.start_server(id);
                    }
                }
            }
            FaultKind::AtAct {
                target: _,
                act,
                nth,
                what,
                writes,
            } => {
                let point = CrashPoint {
                    fault: number,
                    act: *act,
                    writes: *writes,
                    left: (*nth).max(1),
                    what: *what,
                };
                let is_in_background = self.schedule.fault_options[number].is_in_background();
                nodes.for_each(|id| match is_in_background {
                    true => self.nodes[id].task_crash_points.0.push(point),
                    false => self.nodes[id].crash_points.0.push(point),
                });
            }
            FaultKind::ClockDrift { ppm, .. } => nodes.for_each(|id| {
                self.change_clock(id, ClockChange::Drift(*ppm));
                self.undo_later(number, Undo::Clock(id, ClockChange::Drift(0)));
            }),
            FaultKind::ClockStep { by, suspended, .. } => nodes.for_each(|id| {
                if *suspended {
                    self.suspend_machine(number, self.nodes[id].host, by.duration());
                } else {
                    self.change_clock(id, ClockChange::Step(by.duration()));
                }
            }),
            FaultKind::ClockFreeze { .. } => nodes.for_each(|id| {
                self.change_clock(id, ClockChange::Freeze(true));
                self.undo_later(number, Undo::Clock(id, ClockChange::Freeze(false)));
            }),
            FaultKind::StampStep { millis } => {
                self.store.step(*millis);
                if fault.until.is_some() {
                    self.undo_later(number, Undo::StoreClock(millis.saturating_neg()));
                }
            }
            FaultKind::StoreSlow { targets, latency } => {
                self.break_store_for(number, targets, StoreFault::Slow(latency.duration()));
            }
            FaultKind::StoreAway { targets, refuses } => {
                let refuses = *refuses;
                self.break_store_for(number, targets, StoreFault::Unavailable { refuses });
            }
            FaultKind::AnswersLost { targets, permille } => {
                self.break_store_for(number, targets, StoreFault::AnswersLost(*permille));
            }
            FaultKind::EventsMerged { targets, permille } => {
                self.break_store_for(number, targets, StoreFault::EventsMerged(*permille));
            }
            FaultKind::SessionLost { targets } if targets.is_empty() => {
                self.nodes.ids().for_each(|id| self.lose_session(id));
            }
            FaultKind::SessionLost { .. } => nodes.for_each(|id| self.lose_session(id)),
            FaultKind::Launches { how, .. } => nodes.for_each(|id| {
                self.launch_faults.push((number, id, *how));
                self.undo_later(number, Undo::Launches);
            }),
            FaultKind::Manager { how } => {
                self.break_manager(number, *how);
                self.undo_later(number, Undo::Manager);
            }
            FaultKind::DataLost { .. } => {
                for id in nodes {
                    self.hosts.lose_data(self.nodes[id].host);
                    self.nodes[id].watermark = Watermark::default();
                }
            }
            FaultKind::StoreRollback { .. } => {
                self.roll_back(self.schedule.fault_options[number].is_detected());
                self.undo_later(number, Undo::Damage);
            }
            FaultKind::RecordLost { record } => {
                self.lose_record(*record);
                self.undo_later(number, Undo::Damage);
            }
            FaultKind::EngineDeath { .. } => {
                for attempt in attempts {
                    self.engine_dies(attempt);
                }
            }
            FaultKind::IgnoresTerm { .. } => {
                for attempt in attempts {
                    self.hosts[attempt].ignores_term = true;
                    if let Some(engine) = &mut self.hosts[attempt].engine {
                        engine.ignores_term = true;
                    }
                    self.undo_later(number, Undo::HandleTerm(attempt));
                }
            }
            FaultKind::PidReused { .. } => {
                nodes.for_each(|id| self.kill(id));
                for attempt in attempts {
                    self.hosts.reuse_pid(self.now, attempt);
                }
            }
        }
    }

    /// Takes the next step of a repeating fault, and plans the one after.
    pub(super) fn fault_step(&mut self, number: usize, step: u32) {
        if !self.active[number].is_on {
            return;
        }
        let schedule = self.schedule.clone();
        let delay = match &schedule.faults[number].kind {
            FaultKind::Flap {
                topology,
                refuses,
                period,
                cut,
            } => {
                if step.is_multiple_of(2) {
                    self.partition(number, &self.paths_cut_by(topology), *refuses);
                    cut.duration()
                } else {
                    self.undo(number);
                    period.duration().saturating_sub(cut.duration())
                }
            }
            FaultKind::Swizzle { step: delay, .. } => {
                if !self.swizzle(number, step) {
                    return;
                }
                delay.duration()
            }
            FaultKind::CrashLoop { every, .. } => {
                for id in self.active[number].nodes.clone() {
                    self.kill(id);
                    if self.nodes[id].role == Role::Server {
                        let delay = self.random_fault.micros(50_000, 200_000);
                        self.queue.push(self.now.after(delay), Event::Start(id));
                    }
                }
                every.duration().max(Duration::from_millis(10))
            }
            // The suspended machine wakes up.
            FaultKind::ClockStep { .. } => return self.end_fault(number),
            kind => unreachable!("`{}` plans no steps", kind.name()),
        };
        let at = self.now.after(delay.max(Duration::from_millis(1)));
        let next = Event::FaultStep(number, step.wrapping_add(1));
        self.queue.push(at, next);
    }

    /// Ends a fault, if it is active.
    pub(super) fn end_fault(&mut self, number: usize) {
        let active = &mut self.active[number];
        if !std::mem::replace(&mut active.is_on, false) {
            return;
        }
        let hits = std::mem::take(&mut active.nodes);
        for id in &hits {
            let node = &mut self.nodes[*id];
            for points in [&mut node.crash_points, &mut node.task_crash_points] {
                points.0.retain(|point| point.fault != number);
            }
        }
        self.observe(&Observation::Fault {
            index: number,
            begins: false,
            hits: &hits,
        });
        self.undo(number);
        for delayed in std::mem::take(&mut self.active[number].delayed) {
            self.carry_out_delayed(delayed);
        }
        for (pid, effect) in std::mem::take(&mut self.active[number].delayed_effects) {
            self.plan_task_event(pid, TaskEvent::Perform(effect));
        }
    }

    pub(super) fn is_active(&self, number: usize) -> bool {
        self.active[number].is_on
    }

    fn undo_later(&mut self, number: usize, undo: Undo) {
        self.active[number].undo.push(undo);
    }

    /// Reverts what a fault has changed so far.
    fn undo(&mut self, number: usize) {
        let mut repaired = false;
        for undo in std::mem::take(&mut self.active[number].undo) {
            repaired |= matches!(undo, Undo::Repair(..) | Undo::WakeMachine(_) | Undo::Store);
            match undo {
                Undo::Repair(from, to, refuses) => self.paths.repair(from, to, refuses),
                Undo::WakeMachine(side) => self.paths.sleep(side, false),
                Undo::Links => {
                    self.paths.better(number);
                    self.paths_changed(PathChange::Quality);
                }
                Undo::Resume(pid) => self.resume(pid),
                Undo::Start(id) => self.start_server(id),
                Undo::Clock(id, change) => self.change_clock(id, change),
                Undo::StoreClock(millis) => self.store.step(millis),
                Undo::Store => self.store.end(number),
                Undo::Damage => self.begin_repair(),
                Undo::Launches => self.launch_faults.retain(|(fault, ..)| *fault != number),
                Undo::Manager => self.repair_manager(number),
                Undo::HandleTerm(attempt) => self.hosts[attempt].ignores_term = false,
            }
        }
        if repaired {
            self.paths_changed(PathChange::Repaired);
        }
    }

    /// Restarts a server when the fault ends.
    pub(super) fn restart_after(&mut self, number: usize, id: NodeId) {
        if self.nodes[id].role == Role::Server {
            self.undo_later(number, Undo::Start(id));
        }
    }

    /// Pauses a process until the fault ends.
    pub(super) fn pause_during(&mut self, number: usize, id: NodeId) {
        self.pause(id);
        self.undo_later(number, Undo::Resume(self.nodes[id].pid));
    }

    fn change_clock(&mut self, id: NodeId, change: ClockChange) {
        let clock = &mut self.nodes[id].clock;
        match change {
            ClockChange::Drift(ppm) => clock.drift(self.now, ppm),
            ClockChange::Step(by) => clock.step(self.now, by),
            ClockChange::Freeze(frozen) => clock.freeze(self.now, frozen),
        }
        X::clock_changed(self, id, change);
    }

    /// Pauses every process of a machine, and drops its packets, for a while.
    fn suspend_machine(&mut self, number: usize, host: HostId, duration: Duration) {
        for id in self.nodes.ids() {
            if self.nodes[id].host != host {
                continue;
            }
            self.paths.sleep(Side::of(id), true);
            self.undo_later(number, Undo::WakeMachine(Side::of(id)));
            if self.nodes[id].is_alive() {
                self.pause_during(number, id);
            }
        }
        self.paths_changed(PathChange::Partitioned);
        let wake = Event::FaultStep(number, 0);
        self.queue.push(self.now.after(duration), wake);
    }

    /// A power failure: everything on every machine ends at once.
    fn power_off(&mut self) {
        for attempt in (0..self.hosts.attempts.len()).map(AttemptId) {
            self.sweep(attempt);
            self.hosts[attempt].launch = None;
            self.end_jvm(attempt);
        }
        for host in self.hosts.ids() {
            self.hosts.power_off(host);
        }
    }

    /// Starts a store fault for these targets; for all nodes if the list is empty.
    fn break_store_for(&mut self, number: usize, targets: &[Target], fault: StoreFault) {
        let nodes = self.active[number].nodes.clone();
        // A role that no node has selects no node, not all nodes.
        if !nodes.is_empty() || targets.is_empty() {
            self.break_store(number, nodes, fault);
        }
    }

    /// Starts a store fault for these nodes; for all if the list is empty.
    pub(super) fn break_store(&mut self, number: usize, nodes: Vec<NodeId>, fault: StoreFault) {
        self.undo_later(number, Undo::Store);
        self.store.begin(number, nodes, fault);
        self.note_store_outages();
        self.report_connectivity();
    }

    /// Loses a store call on its way there; `false` if the output is not a store call.
    pub(super) fn lose_store_call(&mut self, id: NodeId, output: &Output) -> bool {
        let Some(what) = store_call_of(output) else {
            return false;
        };
        self.time_out(&self.unanswered_call(id, what));
        true
    }

    /// Delays an output until the fault ends. A store call times out meanwhile.
    pub(super) fn delay_output(&mut self, id: NodeId, output: Output, number: usize) {
        if let Some(call) = store_call_of(&output) {
            return self.delay_call(id, call, number);
        }
        let delayed = Delayed::Output(self.nodes[id].pid, Box::new(output));
        self.active[number].delayed.push(delayed);
    }

    /// Lets a store call time out. A commit still reaches the store when the fault ends.
    pub(super) fn delay_call(&mut self, id: NodeId, what: Call, number: usize) {
        let call = self.unanswered_call(id, what);
        self.time_out(&call);
        if matches!(call.what, Call::Commit(..)) {
            self.active[number]
                .delayed
                .push(Delayed::Commit(Box::new(call)));
        }
    }

    /// Delays the effect of a background task until the fault ends.
    pub(super) fn delay_effect(&mut self, pid: Pid, effect: TaskOperation, number: usize) {
        self.active[number].delayed_effects.push((pid, effect));
    }

    fn carry_out_delayed(&mut self, delayed: Delayed) {
        match delayed {
            Delayed::Commit(mut call) => {
                call.sent = self.now;
                call.is_late = true;
                self.queue.push(self.now, Event::Store(call));
            }
            Delayed::Output(pid, output) if self.is_living(pid) => {
                self.carry_out(pid.node, *output, Response::Delivered);
            }
            Delayed::Output(..) => {}
        }
    }

    pub(super) fn unanswered_call(&self, id: NodeId, what: Call) -> StoreCall {
        let node = &self.nodes[id];
        StoreCall {
            pid: node.pid,
            by: node.identity.clone(),
            sent: self.now,
            what,
            answer_lost: true,
            is_ahead: false,
            is_late: false,
            was_queued: false,
        }
    }
}

fn store_call_of(output: &Output) -> Option<Call> {
    match output {
        Output::Commit {
            ticket,
            transaction,
        } => Some(Call::Commit(
            CallOwner::Core.call(*ticket),
            transaction.clone(),
        )),
        Output::Read { ticket, query } => {
            Some(Call::Read(CallOwner::Core.call(*ticket), query.clone()))
        }
        _ => None,
    }
}
