//! The crash-point sweep: at each store operation and each effect of a workload, a process is
//! killed or paused, or loses the response. Each case is one schedule.

use crate::schedule::check::{NAME_MAX, check};
use crate::schedule::crash_point::CountedOperation;
use crate::schedule::model::{At, CrashAction, Fault, FaultKind, OperationKind, Schedule, Target};
use crate::trace::observation::{NodeId, Observation, Sink};
use doyen_core::time::Time;
use std::collections::BTreeMap;

#[doc(hidden)]
pub use self::NodeOperations as Acts;

/// A node's operations in an undisturbed run, from the moment at which a fault can target it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeOperations {
    /// The target that names it: a server's name, or the context that a driver owns.
    pub target: Target,
    /// The time from which the target resolves to it.
    pub from: At,
    /// The times of its operations, by kind.
    pub times: Vec<(OperationKind, Vec<At>)>,
}

impl NodeOperations {
    fn new(target: Target, from: At) -> Self {
        let kinds = [
            OperationKind::Commit,
            OperationKind::Read,
            OperationKind::Effect,
            OperationKind::Send,
        ];
        Self {
            target,
            from,
            times: kinds.map(|act| (act, Vec::new())).to_vec(),
        }
    }

    /// The number of operations of this kind.
    #[must_use]
    pub fn count(&self, act: OperationKind) -> usize {
        let times = self.times.iter().find(|(kind, _)| *kind == act);
        times.map_or(0, |(_, times)| times.len())
    }
}

/// Observes an undisturbed run and counts the operations of its nodes.
#[derive(Clone, Debug, Default)]
pub struct Counter {
    began: Option<Time>,
    nodes: BTreeMap<NodeId, NodeOperations>,
}

impl Counter {
    /// The operations of each node.
    #[must_use]
    pub fn acts(self) -> Vec<NodeOperations> {
        self.nodes.into_values().collect()
    }

    fn at(&mut self, now: Time) -> At {
        let began = *self.began.get_or_insert(now);
        let micros = now.since(began).as_nanos().div_ceil(1_000);
        At(u64::try_from(micros).unwrap_or(u64::MAX))
    }
}

impl Sink for Counter {
    fn seen(&mut self, now: Time, observation: &Observation<'_>) {
        let at = self.at(now);
        match observation {
            Observation::Began { node, name, .. } => {
                let name = name.split('#').next().unwrap_or_default().to_owned();
                if let Ok(target) = Target::try_from(name) {
                    // A fault hits only a process that has started.
                    let acts = || NodeOperations::new(target, At(at.0.saturating_add(1)));
                    self.nodes.entry(*node).or_insert_with(acts);
                }
            }
            Observation::Output { node, output } => {
                if let (Some(acts), Some(doing)) =
                    (self.nodes.get_mut(node), CountedOperation::of(output))
                {
                    let times = acts.times.iter_mut();
                    let times = times.into_iter().find(|(kind, _)| *kind == doing.act());
                    if let Some((_, times)) = times {
                        times.push(at);
                    }
                }
            }
            _ => {}
        }
    }

    fn is_settled(&self) -> bool {
        true
    }
}

/// The crash points that a sweep tries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The actions for each kind of operation.
    pub accidents: Vec<(OperationKind, Vec<CrashAction>)>,
    /// How long a killed process stays down.
    pub dead: At,
    /// The durations of a pause or a delay: one schedule for each.
    pub pauses: Vec<At>,
    /// The maximum number of operations of each kind and node.
    pub acts_max: usize,
}

impl Default for Plan {
    fn default() -> Self {
        use CrashAction::{
            ActLate, CommitsFail, KillAfter, KillBefore, LoseAnswer, Never, PauseAfter,
            PauseBefore, StampLeaps, StoreLost,
        };
        let all = vec![
            KillBefore,
            KillAfter,
            PauseBefore,
            PauseAfter,
            LoseAnswer,
            Never,
            ActLate,
            StoreLost,
            CommitsFail,
            StampLeaps,
        ];
        Self {
            accidents: vec![
                (OperationKind::Commit, all),
                (
                    OperationKind::Effect,
                    vec![KillBefore, KillAfter, PauseBefore, PauseAfter, LoseAnswer],
                ),
                (OperationKind::Read, vec![KillAfter, PauseAfter, LoseAnswer]),
            ],
            dead: At::from_secs(2),
            // Longer than a take-over takes, and long enough for a split to be decided by default.
            pauses: vec![At::from_secs(3), At::from_secs(30)],
            acts_max: 1_000,
        }
    }
}

/// One point of a sweep.
#[derive(Clone, Copy, Debug)]
struct Point<'a> {
    acts: &'a NodeOperations,
    act: OperationKind,
    nth: u32,
    at: At,
    what: CrashAction,
    lasts: At,
}

/// The schedules of a sweep: the base with one crash point added. The driver of an ad-hoc context
/// has no target, and gets none.
pub fn sweep<'a>(
    base: &'a Schedule,
    acts: &'a [NodeOperations],
    plan: &'a Plan,
) -> impl Iterator<Item = Schedule> + 'a {
    acts.iter()
        .flat_map(move |acts| points(acts, plan))
        .filter(|point| point.at < base.phases.heal)
        .map(move |point| with(base, point))
        .filter(|schedule| check(schedule).is_ok())
}

fn points<'a>(acts: &'a NodeOperations, plan: &'a Plan) -> impl Iterator<Item = Point<'a>> {
    plan.accidents.iter().flat_map(move |(act, accidents)| {
        let of_kind = acts.times.iter().filter(move |(kind, _)| kind == act);
        let times = of_kind.flat_map(|(_, times)| times).take(plan.acts_max);
        (1..).zip(times).flat_map(move |(nth, at)| {
            accidents.iter().flat_map(move |what| {
                spans(*what, plan).iter().map(move |lasts| Point {
                    acts,
                    act: *act,
                    nth,
                    at: *at,
                    what: *what,
                    lasts: *lasts,
                })
            })
        })
    })
}

fn spans(what: CrashAction, plan: &Plan) -> &[At] {
    match what {
        CrashAction::KillBefore
        | CrashAction::KillAfter
        | CrashAction::LoseAnswer
        | CrashAction::Never
        | CrashAction::StampLeaps => std::slice::from_ref(&plan.dead),
        CrashAction::PauseBefore
        | CrashAction::PauseAfter
        | CrashAction::ActLate
        | CrashAction::StoreLost
        | CrashAction::CommitsFail => &plan.pauses,
    }
}

fn with(base: &Schedule, point: Point<'_>) -> Schedule {
    let mut schedule = base.clone();
    schedule.clear_coverage();
    let end = At(point.at.0.saturating_add(point.lasts.0));
    let kind = FaultKind::AtAct {
        target: point.acts.target.clone(),
        act: point.act,
        nth: point.nth,
        what: point.what,
        writes: None,
    };
    let fault = Fault {
        until: (end < base.phases.heal).then_some(end),
        ..Fault::new(point.acts.from, kind)
    };
    let place = schedule
        .faults
        .partition_point(|other| other.at <= fault.at);
    schedule.faults.insert(place, fault);
    let point = format!(
        "{}-{:?}-{}-{:?}-{}",
        point.acts.target, point.act, point.nth, point.what, point.lasts
    );
    let mut name = format!("{}-{}", base.name, point.to_ascii_lowercase());
    name.truncate(NAME_MAX);
    schedule.name = name;
    schedule
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "only tests use it")]
mod tests {
    use super::*;
    use crate::schedule::format;
    use doyen_core::identity::{Address, Identity, Incarnation, Role};
    use doyen_core::input::Ticket;
    use doyen_core::output::Output;
    use doyen_core::store::transaction::{Query, Transaction, TransactionId};
    use std::collections::BTreeSet;

    const BASE: &str = "format = 1\nrules = 1\nname = \"base\"\nseed = 3\nphases.heal = \"20s\"\n\
        phases.end = \"99s\"\nservers = [\n  { name = \"s1\" },\n]\nworkload = [\n  \
        { at = \"1s\", of = \"s1\", ask = \"create-context\", context = \"c1\" },\n]\n";

    fn identity(name: &str) -> Identity {
        Identity::new(Address::new(name, 0), Incarnation(7))
    }

    fn commit() -> Output {
        Output::Commit {
            ticket: Ticket(1),
            transaction: Transaction::new(TransactionId("t".to_owned())),
        }
    }

    /// A server that commits twice and reads once, and a driver that commits twice.
    fn counted() -> Vec<NodeOperations> {
        let mut counter = Counter::default();
        let server = identity("s1");
        let driver = identity("driver");
        let s = NodeId(0);
        let d = NodeId(1);
        let mut see = |millis: u64, observation: &Observation<'_>| {
            counter.seen(Time::from_millis(1_000 + millis), observation);
        };
        let began = |node, name, identity, role| Observation::Began {
            node,
            name,
            identity,
            role,
        };
        see(0, &began(s, "s1", &server, Role::Server));
        see(
            5,
            &Observation::Output {
                node: s,
                output: &commit(),
            },
        );
        let query = Query::default();
        see(
            6,
            &Observation::Output {
                node: s,
                output: &Output::Read {
                    ticket: Ticket(2),
                    query,
                },
            },
        );
        see(900, &began(d, "driver-of(c1)#1", &driver, Role::Driver));
        see(
            901,
            &Observation::Output {
                node: d,
                output: &commit(),
            },
        );
        see(
            950,
            &Observation::Output {
                node: d,
                output: &commit(),
            },
        );
        see(
            30_000,
            &Observation::Output {
                node: s,
                output: &commit(),
            },
        );
        counter.acts()
    }

    #[test]
    fn counts_once_node_is_nameable() {
        let acts = counted();
        let [server, driver] = acts.as_slice() else {
            panic!("{acts:?}");
        };
        assert_eq!(server.target, Target::Named("s1".to_owned()));
        assert_eq!(
            (
                server.count(OperationKind::Commit),
                server.count(OperationKind::Read)
            ),
            (2, 1)
        );
        assert_eq!(driver.target, Target::DriverOf("c1".to_owned()));
        assert_eq!(
            (driver.from, driver.count(OperationKind::Commit)),
            (At(900_001), 2)
        );
    }

    #[test]
    fn one_schedule_per_point_and_action() {
        let base = format::read("base", BASE).unwrap();
        let all: Vec<_> = sweep(&base, &counted(), &Plan::default()).collect();
        // Three commits before the heal with 2 kills, 1 lost answer, 1 that never comes, 1 clock that leaps
        // and 5 × 2 pauses; one read with 1 kill, 1 lost answer and 2 pauses.
        assert_eq!(all.len(), 3 * (5 + 10) + 4);
        let names: BTreeSet<_> = all.iter().map(|schedule| &schedule.name).collect();
        assert_eq!(names.len(), all.len());
        for schedule in &all {
            check(schedule).unwrap_or_else(|wrong| panic!("{}: {wrong}", schedule.name));
        }
        let text = format::write(&all[3]).unwrap();
        let fault = "  { at = \"1us\", kind = \"at-act\", target = \"s1\", act = \"commit\", nth = 1, \
                     what = \"pause-before\" },\n";
        assert!(text.contains(fault), "{text}");
    }
}
