//! Tests of the recorder, on scripted runs.

use super::Recorder;
use crate::explain::picture::{ItemKind, Picture};
use crate::oracle::support::history::{schedule, server};
use crate::schedule::model::{Fault, FaultKind, Target};
use crate::trace::observation::{NodeId, Observation, Sink, Written};
use doyen_core::identity::Role;
use doyen_core::input::{Input, Ticket};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::records::layout::cluster_key;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::{CommitOutcome, Operation, Transaction, TransactionId};
use doyen_core::time::{Stamp, Time};
use doyen_core::wire::Message;

/// A scripted run. Servers are numbered from 1.
struct Run {
    recorder: Recorder,
}

impl Run {
    /// Faults without an end of their own.
    fn new(faults: Vec<FaultKind>) -> Self {
        let mut schedule = schedule(3, Vec::new());
        let faults = faults.into_iter();
        schedule.faults = faults
            .map(|kind| Fault::new(Default::default(), kind))
            .collect();
        Self {
            recorder: Recorder::new(&schedule, "direct"),
        }
    }

    fn sees(&mut self, seconds: u64, observation: &Observation<'_>) {
        self.recorder
            .seen(Time::from_millis(seconds * 1_000), observation);
    }

    fn begins(&mut self, seconds: u64, number: u16) {
        let observation = Observation::Began {
            node: NodeId(number),
            name: &format!("s{number}"),
            identity: &server(number, 1),
            role: Role::Server,
        };
        self.sees(seconds, &observation);
    }

    fn fault(&mut self, seconds: u64, index: usize, begins: bool, hits: &[NodeId]) {
        let observation = Observation::Fault {
            index,
            begins,
            hits,
        };
        self.sees(seconds, &observation);
    }

    fn output(&mut self, seconds: u64, number: u16, output: &Output) {
        let node = NodeId(number);
        self.sees(seconds, &Observation::Output { node, output });
    }

    fn input(&mut self, seconds: u64, number: u16, input: &Input) {
        let node = NodeId(number);
        let clock = Time::ZERO;
        self.sees(seconds, &Observation::Input { node, clock, input });
    }

    fn picture(self) -> Picture {
        self.recorder.finish(None)
    }
}

#[test]
fn faults_of_nobody_and_everybody() {
    let target = Target::Oldest;
    let targets = Vec::new();
    let mut run = Run::new(vec![
        FaultKind::Pause { target },
        FaultKind::StoreAway {
            targets,
            refuses: false,
        },
    ]);
    run.begins(0, 1);
    run.fault(1, 0, true, &[]);
    run.fault(1, 1, true, &[]);
    let faults = run.picture().faults;
    assert!(faults[0].lanes.is_empty() && !faults[0].everybody);
    assert!(faults[1].everybody);
}

#[test]
fn fault_before_its_server_starts() {
    let target = Target::Named("s2".to_owned());
    let mut run = Run::new(vec![FaultKind::Start { target }]);
    run.begins(0, 1);
    run.fault(1, 0, true, &[NodeId(2)]);
    run.begins(1, 2);
    assert_eq!(run.picture().faults[0].lanes, [1]);
}

#[test]
fn instant_and_lasting_faults() {
    let target = Target::Oldest;
    let mut run = Run::new(vec![
        FaultKind::EngineDeath {
            target: target.clone(),
        },
        FaultKind::Pause { target },
    ]);
    for index in 0..2 {
        run.fault(9, index, true, &[]);
    }
    for index in 0..2 {
        run.fault(20, index, false, &[]);
    }
    let spans = run.picture().faults;
    let spans = spans.iter().map(|fault| (fault.from, fault.to));
    let second = 1_000_000;
    let expected = [(9 * second, 9 * second), (9 * second, 20 * second)];
    assert_eq!(spans.collect::<Vec<_>>(), expected);
}

#[test]
fn late_write_keeps_its_origin() {
    let mut run = Run::new(Vec::new());
    run.begins(0, 1);
    let warning = ClusterEvent::Warning {
        text: "the holder is silent".to_owned(),
    };
    run.output(1, 1, &Output::Event(warning));
    run.input(2, 1, &Input::Timeout);
    let mut transaction = Transaction::new(TransactionId("t1".to_owned()));
    transaction.operations.push(Operation::Create {
        key: cluster_key(),
        value: "{}".into(),
    });
    let ticket = Ticket(1);
    let commit = Output::Commit {
        ticket,
        transaction: transaction.clone(),
    };
    run.output(2, 1, &commit);
    let outcome = CommitOutcome::Unknown;
    run.input(7, 1, &Input::Committed { ticket, outcome });
    let mut store = StoreModel::new();
    let (outcome, changed) = store.commit(&transaction, Stamp(8));
    let written = Written {
        by: &server(1, 1),
        transaction: &transaction,
        outcome: &outcome,
        told: false,
        changed: &changed,
        store: &store,
        stamp: Stamp(8),
    };
    run.sees(8, &Observation::Store(written));
    let picture = run.picture();
    let write = picture.items.last().unwrap();
    assert_eq!(write.kind, ItemKind::Accepted);
    assert_eq!((write.at, write.until), (8_000_000, Some(2_000_000)));
    assert_eq!(write.causes, [0]);
}

#[test]
fn lost_message_matches_no_arrival() {
    let mut run = Run::new(Vec::new());
    run.begins(0, 1);
    run.begins(0, 2);
    let from = server(1, 1);
    let to = server(2, 1);
    let gossip_of = |generation| {
        let mut gossip = doyen_core::gossip::Gossip::default();
        gossip.roster.generation.0 = generation;
        Message::Gossip {
            to: to.clone(),
            gossip: gossip.into(),
        }
    };
    for second in [1, 2] {
        let to = to.clone();
        let message = gossip_of(second);
        run.output(second, 1, &Output::Send { to, message });
    }
    let message = gossip_of(2);
    run.input(3, 2, &Input::Message { from, message });
    let arrivals = run.picture().items;
    let arrivals: Vec<_> = arrivals.iter().map(|item| item.until).collect();
    assert_eq!(arrivals, [None, Some(3_000_000)]);
}
