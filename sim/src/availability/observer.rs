//! Writes the [`Timeline`] of a run of Doyen.
//!
//! Membership and the fence come from the store's records, which define them. What a server
//! believes comes from its own events.

use super::timeline::{Change, Exit, ServerIndex, Singleton, Timeline};
use crate::oracle::support::records::{self, Records};
use crate::schedule::model::Schedule;
use crate::trace::observation::{Ended, NodeId, Observation, Sink, Written};
use doyen_core::identity::{Identity, Incarnation};
use doyen_core::input::{Command, Input};
use doyen_core::output::{ClusterEvent, Output, StopReason};
use doyen_core::store::transaction::CommitOutcome;
use doyen_core::time::Time;
use std::collections::BTreeSet;

/// A server's running process.
#[derive(Clone, Copy, Debug)]
struct Process {
    incarnation: Incarnation,
    in_roster: bool,
    /// It was asked to leave, so its removal is not a downing.
    leaves: bool,
}

/// A sink that writes a timeline.
#[derive(Debug)]
pub(crate) struct Observer {
    timeline: Timeline,
    processes: Vec<Option<Process>>,
    records: Records,
    /// Links that do not work; `None` is the store.
    broken: BTreeSet<(ServerIndex, Option<ServerIndex>)>,
}

impl Observer {
    pub(crate) fn new(schedule: &Schedule) -> Self {
        Self {
            timeline: Timeline::new(schedule),
            processes: vec![None; schedule.servers.len()],
            records: Records::default(),
            broken: BTreeSet::new(),
        }
    }

    pub(crate) fn into_timeline(self) -> Timeline {
        self.timeline
    }

    /// Servers are the first nodes, in the schedule's order; the others are drivers.
    fn server(&self, node: NodeId) -> Option<ServerIndex> {
        Some(usize::from(node.0)).filter(|server| *server < self.processes.len())
    }

    /// The change that an observation of one server's process stands for.
    fn change(&mut self, observation: &Observation<'_>) -> Option<Change> {
        match observation {
            Observation::Began { node, identity, .. } => {
                let server = self.server(*node)?;
                self.processes[server] = Some(Process {
                    incarnation: identity.incarnation,
                    in_roster: false,
                    leaves: false,
                });
                Some(Change::Started(server))
            }
            Observation::Ended { node, how, .. } => {
                let server = self.server(*node)?;
                self.processes[server] = None;
                let exit = match how {
                    Ended::Stopped(StopReason::LeftOut { .. }) => Exit::Downed,
                    _ => Exit::Other,
                };
                Some(Change::Stopped(server, exit))
            }
            Observation::Paused { node, paused } => {
                Some(Change::Paused(self.server(*node)?, *paused))
            }
            Observation::Input {
                node,
                input: Input::Command(Command::Leave),
                ..
            } => {
                let server = self.server(*node)?;
                self.processes[server].as_mut()?.leaves = true;
                None
            }
            Observation::Output {
                node,
                output: Output::Event(event),
            } => {
                let singleton = match event {
                    ClusterEvent::OfficeTaken { .. } => Singleton::Starting,
                    ClusterEvent::OfficeReady { .. } => Singleton::Serving,
                    ClusterEvent::SteppedDown { .. } => Singleton::NotHeld,
                    _ => return None,
                };
                Some(Change::Believes(self.server(*node)?, singleton))
            }
            _ => None,
        }
    }

    fn written(&mut self, at: Time, written: &Written<'_>) {
        let CommitOutcome::Committed { stamp } = written.outcome else {
            return;
        };
        let by = written.by.incarnation;
        for change in self.records.commit(written.transaction, at, *stamp, by) {
            match change {
                records::Change::Cluster(step) => {
                    let members = step.now().map(|cluster| &cluster.roster.listed[..]);
                    self.roster_changed(at, members.unwrap_or_default());
                }
                records::Change::Singleton(step) => {
                    let holder = step.now().and_then(|record| {
                        let mut processes = self.processes.iter();
                        let holder = record.holder.incarnation;
                        processes.position(|process| {
                            process.is_some_and(|process| process.incarnation == holder)
                        })
                    });
                    self.timeline.record(at, Change::Fenced(holder));
                }
                _ => {}
            }
        }
    }

    fn roster_changed(&mut self, at: Time, members: &[Identity]) {
        for (server, process) in self.processes.iter_mut().enumerate() {
            let Some(process) = process else { continue };
            let mut members = members.iter();
            let is_in = members.any(|member| member.incarnation == process.incarnation);
            let was_in = std::mem::replace(&mut process.in_roster, is_in);
            if is_in && !was_in {
                self.timeline.record(at, Change::Joined(server));
            } else if was_in && !is_in && !process.leaves {
                self.timeline.record(at, Change::Downed(server));
            }
        }
    }
}

impl Sink for Observer {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        if let Observation::Store(written) = observation {
            self.written(at, written);
        } else if let Some(change) = self.change(observation) {
            self.timeline.record(at, change);
        }
    }

    fn is_settled(&self) -> bool {
        true
    }

    fn connectivity(&mut self, at: Time, reaches: &dyn Fn(NodeId, Option<NodeId>) -> bool) {
        let servers = || (0..).map(NodeId).take(self.processes.len());
        for from in servers() {
            for to in servers().filter(|to| *to != from).map(Some).chain([None]) {
                let works = reaches(from, to);
                let from = usize::from(from.0);
                let to = to.map(|to| usize::from(to.0));
                let changed = if works {
                    self.broken.remove(&(from, to))
                } else {
                    self.broken.insert((from, to))
                };
                if changed {
                    let link = to.map(|to| Change::Link { from, to, works });
                    let change = link.unwrap_or(Change::Store(from, works));
                    self.timeline.record(at, change);
                }
            }
        }
    }
}
