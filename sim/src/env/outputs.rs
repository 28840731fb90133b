//! Carries out what a process has decided, in order. A crash point kills or pauses the process, or
//! disturbs the store, exactly before or after one of these outputs.

use super::Env;
use super::events::{Event, Pid};
use super::executor::Executor;
use super::node::NodeRandom;
use super::store::{Call, CallOwner, StoreFault};
use crate::schedule::crash_point::{CountedOperation, CrashAction, Family, OperationKind};
use crate::trace::observation::{NodeId, Sink};
use doyen_core::output::{ClusterEvent, Output};
use std::time::Duration;

/// What happens to the response to an output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// It arrives.
    Delivered,
    /// It is lost on the way.
    Lost,
    /// It arrives, and the store's clock jumps ahead for this one commit.
    ClockAhead,
}

/// A crash point that waits for its output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CrashPoint {
    /// The index of its fault in the schedule.
    pub(super) fault: usize,
    pub(super) act: OperationKind,
    pub(super) writes: Option<Family>,
    /// How many more matching outputs it waits for.
    pub(super) left: u32,
    pub(crate) what: CrashAction,
}

/// The crash points of one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct CrashPoints(pub(super) Vec<CrashPoint>);

impl CrashPoints {
    /// Counts an output, and removes and returns the crash point that it reaches.
    pub(crate) fn reached_by(&mut self, output: &Output) -> Option<CrashPoint> {
        if self.0.is_empty() {
            return None;
        }
        self.count(CountedOperation::of(output)?)
    }

    /// The same for any operation.
    pub(super) fn count(&mut self, doing: CountedOperation<'_>) -> Option<CrashPoint> {
        let counts = |point: &CrashPoint| doing.counts(point.act, point.writes);
        for point in self.0.iter_mut().filter(|point| counts(point)) {
            point.left = point.left.saturating_sub(1);
        }
        let is_due = |point: &CrashPoint| point.left == 0 && counts(point);
        let index = self.0.iter().position(is_due)?;
        Some(self.0.remove(index))
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Plans to carry out a process's pending outputs after a delay, unless that is planned already.
    pub(crate) fn plan_carry_out(
        &mut self,
        id: NodeId,
        delay: impl FnOnce(&mut NodeRandom) -> Duration,
    ) {
        let node = &mut self.nodes[id];
        if !node.process.outputs.is_empty() && !node.process.is_carry_out_planned {
            node.process.is_carry_out_planned = true;
            let at = self.now.after(delay(&mut node.random));
            self.queue.push(at, Event::CarryOut(node.pid));
        }
    }

    /// Carries out pending outputs until the process is paused or ends.
    pub(super) fn carry_out_pending(&mut self, pid: Pid) {
        let id = pid.node;
        if !self.is_living(pid) {
            return;
        }
        self.nodes[id].process.is_carry_out_planned = false;
        while self.is_living(pid) && !self.nodes[id].is_paused() {
            let Some(output) = self.nodes[id].process.outputs.pop_front() else {
                return;
            };
            match self.nodes[id].crash_points.reached_by(&output) {
                None => self.carry_out(id, output, Response::Delivered),
                Some(point) => self.trigger(id, output, point),
            }
        }
    }

    /// A process has reached a crash point with this output.
    pub(crate) fn trigger(&mut self, id: NodeId, output: Output, point: CrashPoint) {
        let pid = self.nodes[id].pid;
        let fault = point.fault;
        match point.what {
            CrashAction::KillBefore => {
                self.nodes[id].process.outputs.push_front(output);
                self.kill(id);
                self.restart_after(fault, id);
            }
            CrashAction::KillAfter => {
                self.carry_out(id, output, Response::Delivered);
                self.kill(id);
                self.restart_after(fault, id);
            }
            CrashAction::PauseBefore => {
                self.nodes[id].process.outputs.push_front(output);
                self.pause_during(fault, id);
            }
            CrashAction::PauseAfter => {
                self.carry_out(id, output, Response::Delivered);
                if self.is_living(pid) {
                    self.pause_during(fault, id);
                }
            }
            CrashAction::LoseAnswer => self.carry_out(id, output, Response::Lost),
            CrashAction::Never => {
                if !self.lose_store_call(id, &output) {
                    self.carry_out(id, output, Response::Delivered);
                }
            }
            CrashAction::ActLate => self.delay_output(id, output, fault),
            CrashAction::StoreLost => {
                self.break_store(fault, vec![id], StoreFault::Unavailable { refuses: false });
                self.carry_out(id, output, Response::Delivered);
            }
            CrashAction::CommitsFail => {
                self.break_store(fault, vec![id], StoreFault::CommitsLost);
                self.carry_out(id, output, Response::Delivered);
            }
            CrashAction::StampLeaps => {
                let response = match output {
                    Output::Commit { .. } => Response::ClockAhead,
                    _ => Response::Delivered,
                };
                self.carry_out(id, output, response);
            }
        }
    }

    /// Carries out one output.
    pub(super) fn carry_out(&mut self, id: NodeId, output: Output, response: Response) {
        match output {
            Output::Commit {
                ticket,
                transaction,
            } => self.call_store(
                id,
                Call::Commit(CallOwner::Core.call(ticket), transaction),
                response,
            ),
            Output::Read { ticket, query } => {
                self.call_store(
                    id,
                    Call::Read(CallOwner::Core.call(ticket), query),
                    response,
                );
            }
            Output::Effect(effect) => self.begin_effect(id, effect, response),
            Output::Answer { request, answer } => self.answered(request, Some(&answer)),
            Output::Event(ClusterEvent::SingletonMoved { epoch, .. }) => self.note_epoch(id, epoch),
            Output::Event(_) => {}
            Output::Send { .. }
            | Output::Dial { .. }
            | Output::Credentials(_)
            | Output::Beat(_)
            | Output::Stop(_) => X::carry_out(self, id, output),
        }
    }
}
