//! Abstracts a run into features: what happened, without names, numbers or times.
//!
//! A *step* is an input or output of a process, reduced to its kind: "a commit that creates a job
//! and checks an owner had an unknown outcome". Heartbeats, gossip and successful reads are routine,
//! and count only as the cause of another step.

use crate::oracle::support::records::{Kind, kind};
use crate::schedule::generate::mutate::Moment;
use crate::schedule::model::{Act, At, Family, Target};
use crate::trace::seen::{NodeId, Phase, Seen, Sink, Written};
use doyen_core::identity::Role;
use doyen_core::input::{Command, EffectReport, Input, Ticket};
use doyen_core::output::{Answer, ClusterEvent, Output};
use doyen_core::process::ClusterView;
use doyen_core::records::transaction::{
    Change, CommitOutcome, Operation, ReadOutcome, Transaction,
};
use doyen_core::splitmix::mix;
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::mem::discriminant;

/// Repetitions of a step are told apart up to this number.
const REPEATS_MAX: u8 = 3;

/// The kinds of features.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// An output and the input that caused it.
    Reaction,
    /// A step, and how often its process has taken it.
    Repetition,
    /// A step and the [`Condition`] of its process.
    Situation,
    /// A kind of transaction, its outcome, and whether its sender learns the outcome.
    Write,
    /// The statuses and reachability in a server's view.
    View,
}

/// One abstract fact about a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Feature {
    pub(super) class: Class,
    digest: u64,
}

/// The features of a run, each with its first occurrence.
pub(crate) type Features = BTreeMap<Feature, Moment>;

/// The abstract state of a process.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Condition {
    holds_singleton: bool,
    lacks_store: bool,
    misses_member: bool,
    leaves: bool,
    was_paused: bool,
    /// Its last commit had an unknown outcome.
    in_doubt: bool,
}

/// What is tracked of one incarnation.
#[derive(Debug, Default)]
struct Process {
    /// Its name in faults.
    target: Option<Target>,
    is_driver: bool,
    condition: Condition,
    /// Its last input.
    cause: u64,
    repeats: BTreeMap<u64, u8>,
    /// The shapes of its commits in flight.
    commits: BTreeMap<Ticket, u64>,
}

/// Collects the features of a run.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    began: Option<Time>,
    now: At,
    /// The final check has begun, which no mutation can reach.
    is_over: bool,
    processes: BTreeMap<NodeId, Process>,
    features: Features,
}

/// An output that a crash point can wait for.
type Aim = Option<(Act, Option<Family>)>;

impl Sink for Recorder {
    fn seen(&mut self, at: Time, seen: &Seen<'_>) {
        if self.is_over {
            return;
        }
        let since = at.since(*self.began.get_or_insert(at));
        self.now = At(u64::try_from(since.as_micros()).unwrap_or(u64::MAX));
        match seen {
            Seen::Phase(Phase::Final) => self.is_over = true,
            Seen::Began {
                node, name, role, ..
            } => {
                let name = name.split('#').next().unwrap_or_default();
                let process = Process {
                    target: Target::try_from(name.to_owned()).ok(),
                    is_driver: *role == Role::Driver,
                    ..Process::default()
                };
                self.processes.insert(*node, process);
            }
            Seen::Paused { node, paused } => {
                self.step(*node, digest(("paused", paused)), None);
                if let Some(process) = self.processes.get_mut(node) {
                    process.condition.was_paused = true;
                }
            }
            Seen::Input { node, input, .. } => self.input(*node, input),
            Seen::Output { node, output } => self.output(*node, output),
            Seen::Store(written) => self.written(written),
            Seen::Views { views } => views.iter().for_each(|(node, view)| self.view(*node, view)),
            _ => {}
        }
    }

    fn is_settled(&self) -> bool {
        true
    }
}

impl Recorder {
    pub(super) fn finish(self) -> Features {
        self.features
    }

    fn input(&mut self, node: NodeId, input: &Input) {
        let Some(process) = self.processes.get_mut(&node) else {
            return;
        };
        let (detail, is_step) = match input {
            Input::Beat(_) | Input::Timeout => (0, false),
            Input::Message { message, .. } => (variant(message), false),
            Input::Read { outcome, .. } => {
                let failed = matches!(outcome, ReadOutcome::Failed { .. });
                (u64::from(failed), failed)
            }
            Input::StoreChanged(change) => (variant(change), *change == Change::Everything),
            Input::Link(event) => (variant(event), true),
            Input::Command(command) => {
                process.condition.leaves |= matches!(command, Command::Leave);
                (variant(command), true)
            }
            Input::Committed { ticket, outcome } => {
                process.condition.in_doubt = *outcome == CommitOutcome::Unknown;
                let shape = process.commits.remove(ticket);
                (digest((shape, variant(outcome))), true)
            }
            Input::EffectReport(EffectReport::Verified { verdict, .. }) => {
                (digest(("verified", variant(verdict))), true)
            }
            Input::EffectReport(report) => (variant(report), true),
        };
        let step = digest((discriminant(input), detail));
        process.cause = step;
        if is_step {
            self.step(node, step, None);
        }
    }

    fn output(&mut self, node: NodeId, output: &Output) {
        let Some(process) = self.processes.get_mut(&node) else {
            return;
        };
        let (detail, aim) = match output {
            Output::Commit {
                ticket,
                transaction,
            } => {
                let shape = shape(transaction);
                process.commits.insert(*ticket, shape);
                (shape, Some((Act::Commit, family(transaction))))
            }
            Output::Effect(effect) => (variant(effect), Some((Act::Effect, None))),
            Output::Send { message, .. } if !is_routine(message) => {
                (variant(message), Some((Act::Send, None)))
            }
            Output::Answer { answer, .. } => (answer_kind(answer), None),
            Output::Event(event) => (process.condition.apply(event), None),
            Output::Stop(reason) => (variant(reason), None),
            _ => return,
        };
        let step = digest(("output", discriminant(output), detail));
        let reaction = digest((process.is_driver, process.cause, step));
        self.add(Class::Reaction, reaction, Some(node), aim);
        self.step(node, step, aim);
    }

    fn step(&mut self, node: NodeId, step: u64, aim: Aim) {
        let Some(process) = self.processes.get_mut(&node) else {
            return;
        };
        let step = digest((process.is_driver, step));
        let repeats = process.repeats.entry(step).or_default();
        *repeats = REPEATS_MAX.min(*repeats + 1);
        for (class, digest) in [
            (Class::Repetition, digest((step, *repeats))),
            (Class::Situation, digest((step, process.condition))),
        ] {
            self.add(class, digest, Some(node), aim);
        }
    }

    fn written(&mut self, written: &Written<'_>) {
        let operations = &written.transaction.operations;
        let refused_by = match written.outcome {
            CommitOutcome::Refused { operation } => operations.get(*operation),
            _ => None,
        };
        let refused_by = refused_by.map(|operation| kind(operation.key()) as u8);
        let write = digest((shape(written.transaction), refused_by, written.told));
        self.add(Class::Write, write, None, None);
    }

    fn view(&mut self, node: NodeId, view: &ClusterView) {
        let servers = view
            .members
            .iter()
            .filter(|member| member.role == Role::Server);
        let members = servers.map(|member| {
            let holds = view.holder.as_ref() == Some(&member.identity);
            let is_self = member.identity == view.identity;
            digest((variant(&member.status), member.reachable, holds, is_self))
        });
        let members: BTreeSet<u64> = members.collect();
        let state = digest((members, view.ready, view.others_have_store));
        self.add(Class::View, state, Some(node), None);
    }

    fn add(&mut self, class: Class, digest: u64, node: Option<NodeId>, aim: Aim) {
        let feature = Feature { class, digest };
        self.features.entry(feature).or_insert_with(|| Moment {
            at: self.now,
            target: node.and_then(|node| self.processes.get(&node)?.target.clone()),
            operation: aim,
        });
    }
}

impl Condition {
    /// Applies an event, and returns its kind.
    fn apply(&mut self, event: &ClusterEvent) -> u64 {
        let mut detail = 0;
        match event {
            ClusterEvent::OfficeTaken { by, .. } => {
                self.holds_singleton = true;
                detail = variant(by);
            }
            ClusterEvent::SteppedDown { .. } => self.holds_singleton = false,
            ClusterEvent::StoreReachable { reachable } => {
                self.lacks_store = !reachable;
                detail = u64::from(*reachable);
            }
            ClusterEvent::Unreachable { .. } => self.misses_member = true,
            ClusterEvent::Reachable { .. } | ClusterEvent::RosterChanged { .. } => {
                self.misses_member = false;
            }
            _ => {}
        }
        digest((discriminant(event), detail))
    }
}

const fn is_routine(message: &Message) -> bool {
    matches!(
        message,
        Message::Gossip { .. }
            | Message::DriverBeat { .. }
            | Message::DriverHeard { .. }
            | Message::DriverSeen { .. }
    )
}

fn answer_kind(answer: &Answer) -> u64 {
    let detail = match answer {
        Answer::Call(outcome) => variant(outcome),
        Answer::JobRefused(refusal) => variant(refusal),
        Answer::JobAccepted(job) | Answer::JobDone(job) => variant(&job.state),
        _ => 0,
    };
    digest((discriminant(answer), detail))
}

/// Which kinds of records a transaction checks, creates, replaces and deletes.
fn shape(transaction: &Transaction) -> u64 {
    let operations = transaction.operations.iter();
    let kinds =
        operations.map(|operation| digest((variant(operation), kind(operation.key()) as u8)));
    digest(kinds.collect::<BTreeSet<_>>())
}

/// The first record that a transaction writes and a crash point can name.
fn family(transaction: &Transaction) -> Option<Family> {
    let writes = |operation: &&Operation| {
        !matches!(
            operation,
            Operation::Check { .. } | Operation::CheckAbsent { .. }
        )
    };
    let mut written = transaction.operations.iter().filter(writes);
    written.find_map(|operation| match kind(operation.key()) {
        Kind::Cluster => Some(Family::Cluster),
        Kind::Singleton => Some(Family::Singleton),
        Kind::Pulse => Some(Family::Pulse),
        Kind::Challenge => Some(Family::Challenge),
        Kind::Split => Some(Family::Split),
        Kind::Call => Some(Family::Call),
        Kind::Settled => Some(Family::Settled),
        Kind::Context => Some(Family::Context),
        Kind::Ended => Some(Family::Ended),
        Kind::Owner => Some(Family::Owner),
        Kind::Life => Some(Family::Life),
        Kind::Job => Some(Family::Job),
        Kind::Done => Some(Family::Done),
        _ => None,
    })
}

/// Which variant of its enum a value is.
fn variant<T>(value: &T) -> u64 {
    digest(discriminant(value))
}

/// A hash without a random key, so that a search can be repeated.
fn digest(value: impl Hash) -> u64 {
    struct Mixer(u64);

    impl Hasher for Mixer {
        fn write(&mut self, bytes: &[u8]) {
            bytes
                .iter()
                .for_each(|byte| self.write_u64(u64::from(*byte)));
        }

        fn write_u64(&mut self, word: u64) {
            self.0 = mix(self.0 ^ word);
        }

        fn write_usize(&mut self, word: usize) {
            self.write_u64(word as u64);
        }

        fn finish(&self) -> u64 {
            self.0
        }
    }

    let mut mixer = Mixer(0);
    value.hash(&mut mixer);
    mixer.finish()
}
