//! What each fault kind does to the baseline.

use super::{Event, World};
use crate::availability::timeline::Change;
use crate::classic::gossip::MemberId;
use crate::classic::log::{Entry, StopReason};
use crate::env::clock::Clock;
use crate::env::paths::{Path, Quality, Side};
use crate::env::topology::Network;
use crate::schedule::model::{FaultKind, Target, Topology};
use crate::schedule::names::FAULTS;
use crate::schedule::properties::Classic;
use crate::trace::observation::NodeId;
use doyen_core::time::Time;
use std::time::Duration;

/// What is done when a fault ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Undo {
    /// Repair the path from one side to the other; whether it refused packets.
    Repair(Side, Side, bool),
    Links,
    Resume(MemberId),
    Start(NodeId),
    Drift(NodeId),
    Freeze(NodeId),
    WakeMachine(NodeId),
    /// The store is available again to this node, or to all.
    Store(Option<NodeId>),
}

/// A fault that has begun and not ended.
#[derive(Debug, Default)]
pub(super) struct ActiveFault {
    /// The targets of a fault that takes steps.
    nodes: Vec<NodeId>,
    undo: Vec<Undo>,
}

impl World<'_> {
    pub(super) fn begin_fault(&mut self, index: usize) {
        let kind = &self.schedule.faults[index].kind;
        if self.is_healed || kind.properties().classic != Classic::Applied {
            return;
        }
        self.log(Entry::Fault(index, FAULTS.clear(kind.name()), true));
        self.faults.insert(index, ActiveFault::default());
        self.inject(index, kind);
        self.record_connectivity();
    }

    #[expect(clippy::too_many_lines, reason = "one table of all fault kinds")]
    fn inject(&mut self, index: usize, kind: &FaultKind) {
        match kind {
            FaultKind::Cut { topology, refuses } => self.partition(index, topology, *refuses),
            FaultKind::Flap { .. } => self.fault_step(index, 0),
            FaultKind::Swizzle { targets, .. } => self.begin_steps(index, targets),
            FaultKind::CrashLoop { target, .. } => {
                self.begin_steps(index, std::slice::from_ref(target));
            }
            FaultKind::Link {
                from,
                to,
                latency,
                jitter,
                loss,
                burst,
                ..
            } => {
                // TCP neither duplicates nor reorders.
                let quality = Quality {
                    latency: latency.duration(),
                    jitter: jitter.duration(),
                    loss: *loss,
                    burst: *burst,
                    duplicate: 0,
                    reorder: 0,
                };
                self.degrade_links(index, from, to, quality);
            }
            FaultKind::Pause { target } => {
                if let Some(id) = self.living(target) {
                    self.pause_during(index, id);
                }
            }
            // SIGTERM ends spark-jobserver at once, without leaving the cluster.
            FaultKind::Crash { target } | FaultKind::Leave { target } => {
                if let Some(id) = self.living(target) {
                    self.kill_during(index, id);
                }
            }
            FaultKind::CrashAll { drivers } => {
                for id in self.node_ids() {
                    if self.process(id).is_some() && (*drivers || self.is_server(id)) {
                        self.kill_during(index, id);
                    }
                }
            }
            FaultKind::PidReused { target } => {
                if let Some(id) = self.living(target).filter(|id| !self.is_server(*id)) {
                    self.stop(id, StopReason::Killed);
                }
            }
            FaultKind::EngineDeath { target } => {
                if let Some(id) = self.living(target) {
                    self.end_context_of(id);
                }
            }
            FaultKind::Start { target } => {
                if let Some(id) = self.node_of(target).filter(|id| self.is_server(*id)) {
                    self.start(id);
                }
            }
            FaultKind::ClockDrift { target, ppm } => {
                if let Some(id) = self.living(target) {
                    self.change_clock(id, |clock, now| clock.drift(now, *ppm));
                    self.undo_later(index, Undo::Drift(id));
                }
            }
            FaultKind::ClockFreeze { target } => {
                if let Some(id) = self.living(target) {
                    self.change_clock(id, |clock, now| clock.freeze(now, true));
                    self.undo_later(index, Undo::Freeze(id));
                }
            }
            FaultKind::ClockStep {
                target,
                by,
                suspended,
            } => match self.living(target) {
                Some(id) if *suspended => self.suspend_machine(index, id, by.duration()),
                Some(id) => self.change_clock(id, |clock, now| clock.step(now, by.duration())),
                None => {}
            },
            FaultKind::StoreAway { targets, .. } if targets.is_empty() => {
                self.undo_later(index, Undo::Store(None));
            }
            FaultKind::StoreAway { targets, .. } => {
                for id in self.nodes_of(targets) {
                    self.undo_later(index, Undo::Store(Some(id)));
                }
            }
            FaultKind::Replay { .. }
            | FaultKind::AtAct { .. }
            | FaultKind::StampStep { .. }
            | FaultKind::StoreSlow { .. }
            | FaultKind::SessionLost { .. }
            | FaultKind::AnswersLost { .. }
            | FaultKind::EventsMerged { .. }
            | FaultKind::Launches { .. }
            | FaultKind::IgnoresTerm { .. }
            | FaultKind::DataLost { .. }
            | FaultKind::Manager { .. }
            | FaultKind::StoreRollback { .. }
            | FaultKind::RecordLost { .. } => {
                unreachable!("classic does not apply `{}`", kind.name())
            }
        }
    }

    /// Takes the next step of a repeating fault, and plans the one after.
    pub(super) fn fault_step(&mut self, index: usize, step: usize) {
        let Some(nodes) = self.faults.get(&index).map(|fault| fault.nodes.clone()) else {
            return;
        };
        let delay = match &self.schedule.faults[index].kind {
            FaultKind::Flap {
                topology,
                refuses,
                cut,
                ..
            } if step.is_multiple_of(2) => {
                self.partition(index, topology, *refuses);
                cut.duration()
            }
            FaultKind::Flap { period, cut, .. } => {
                self.undo(index, |_| true);
                period.duration().saturating_sub(cut.duration())
            }
            FaultKind::Swizzle { step: delay, .. } if step < 2 * nodes.len() => {
                self.swizzle(index, &nodes, step);
                delay.duration()
            }
            FaultKind::CrashLoop { every, .. } => {
                for id in nodes {
                    self.stop(id, StopReason::Killed);
                    if self.is_server(id) {
                        let delay = self.random.micros(50_000, 200_000);
                        self.plan_after(delay, Event::Start(id));
                    }
                }
                every.duration()
            }
            _ => return,
        };
        self.record_connectivity();
        let delay = delay.max(Duration::from_millis(1));
        self.plan_after(delay, Event::FaultStep(index, step + 1));
    }

    pub(super) fn end_fault(&mut self, index: usize) {
        if !self.faults.contains_key(&index) {
            return;
        }
        let fault = &self.schedule.faults[index];
        if fault.lasts() {
            self.log(Entry::Fault(index, FAULTS.clear(fault.kind.name()), false));
        }
        self.undo(index, |_| true);
        self.faults.remove(&index);
        self.record_connectivity();
    }

    /// Reverts the chosen changes of a fault.
    fn undo(&mut self, index: usize, is_chosen: impl Fn(&Undo) -> bool) {
        let changes = &mut self.faults.entry(index).or_default().undo;
        let chosen: Vec<Undo> = changes.iter().copied().filter(&is_chosen).collect();
        changes.retain(|undo| !is_chosen(undo));
        for undo in chosen {
            match undo {
                Undo::Repair(from, to, refuses) => self.paths.repair(from, to, refuses),
                Undo::Links => self.paths.better(index),
                Undo::Resume(member) => self.resume(member),
                Undo::Start(id) => self.start(id),
                Undo::Drift(id) => self.change_clock(id, |clock, now| clock.drift(now, 0)),
                Undo::Freeze(id) => self.change_clock(id, |clock, now| clock.freeze(now, false)),
                Undo::WakeMachine(id) => self.paths.sleep(Side::of(id), false),
                Undo::Store(_) => {}
            }
        }
    }

    fn undo_later(&mut self, index: usize, undo: Undo) {
        self.faults.entry(index).or_default().undo.push(undo);
    }

    fn begin_steps(&mut self, index: usize, targets: &[Target]) {
        self.faults.entry(index).or_default().nodes = self.nodes_of(targets);
        self.fault_step(index, 0);
    }

    fn partition(&mut self, index: usize, topology: &Topology, refuses: bool) {
        let network = Network {
            resolve: &|target| self.resolve(target),
            paths: &self.paths,
            servers: self.servers().collect(),
        };
        for (from, to) in network.paths_cut_by(topology) {
            self.cut(index, from, to, refuses);
        }
    }

    fn cut(&mut self, index: usize, from: Side, to: Side, refuses: bool) {
        self.paths.cut(from, to, refuses);
        self.undo_later(index, Undo::Repair(from, to, refuses));
    }

    /// Isolates the next target or, once all are isolated, reconnects a random one.
    fn swizzle(&mut self, index: usize, targets: &[NodeId], step: usize) {
        if let Some(&target) = targets.get(step) {
            for other in self.node_ids().filter(|other| *other != target) {
                self.cut(index, Side::of(target), Side::of(other), false);
                self.cut(index, Side::of(other), Side::of(target), false);
            }
            return;
        }
        // The targets that are still isolated stay at the front of the list.
        let isolated = 2 * targets.len() - step;
        let chosen = usize::try_from(self.random.below(isolated as u64)).unwrap_or(0);
        let side = Side::of(targets[chosen]);
        self.faults
            .entry(index)
            .or_default()
            .nodes
            .swap(chosen, isolated - 1);
        self.undo(
            index,
            |undo| matches!(undo, Undo::Repair(from, to, _) if *from == side || *to == side),
        );
    }

    /// An empty list means every node; a role that no node has means none.
    fn degrade_links(&mut self, index: usize, from: &[Target], to: &[Target], quality: Quality) {
        let sides = |targets: &[Target]| {
            let sides: Vec<Side> = self.nodes_of(targets).into_iter().map(Side::of).collect();
            (sides.is_empty() == targets.is_empty()).then_some(sides)
        };
        if let (Some(from), Some(to)) = (sides(from), sides(to)) {
            self.paths.worse(index, from, to, quality);
            self.undo_later(index, Undo::Links);
        }
    }

    fn pause_during(&mut self, index: usize, id: NodeId) {
        if let Some(member) = self.pause(id) {
            self.undo_later(index, Undo::Resume(member));
        }
    }

    fn kill_during(&mut self, index: usize, id: NodeId) {
        self.stop(id, StopReason::Killed);
        if self.schedule.faults[index].until.is_some() && self.is_server(id) {
            self.undo_later(index, Undo::Start(id));
        }
    }

    fn suspend_machine(&mut self, index: usize, target: NodeId, duration: Duration) {
        for id in self.node_ids() {
            if self.node(id).host == self.node(target).host {
                self.paths.sleep(Side::of(id), true);
                self.undo_later(index, Undo::WakeMachine(id));
                self.pause_during(index, id);
            }
        }
        self.plan_after(duration, Event::FaultEnds(index));
    }

    fn change_clock(&mut self, id: NodeId, change: impl FnOnce(&mut Clock, Time)) {
        let now = self.now;
        change(&mut self.node_mut(id).clock, now);
        self.set_timer(id);
    }

    fn record_connectivity(&mut self) {
        let current = self.current_connectivity();
        let recorded = std::mem::replace(&mut self.connectivity, current.clone());
        for (change, before) in current.into_iter().zip(recorded) {
            if change != before {
                self.record(change);
            }
        }
    }

    /// The state of every link between servers, and from each to the store.
    pub(super) fn current_connectivity(&self) -> Vec<Change> {
        let mut all = Vec::new();
        for (from, sender) in self.servers().enumerate() {
            all.push(Change::Store(from, self.has_store(sender)));
            for (to, receiver) in self.servers().enumerate().filter(|(to, _)| *to != from) {
                let works = self.paths.path(Side::of(sender), Side::of(receiver)) == Path::Open;
                all.push(Change::Link { from, to, works });
            }
        }
        all
    }

    pub(super) fn has_store(&self, id: NodeId) -> bool {
        let mut changes = self.faults.values().flat_map(|fault| &fault.undo);
        self.paths.is_open(Side::of(id), Side::STORE)
            && !changes.any(|undo| [Undo::Store(None), Undo::Store(Some(id))].contains(undo))
    }
}
