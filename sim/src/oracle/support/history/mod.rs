//! Scripted histories for the tests of oracles.

mod make;
mod write;

pub(crate) use make::*;

use super::facts::Facts;
use super::kinds;
use super::truth::Failure;
use crate::backend::Ran;
use crate::oracle::{CheckResult, Oracle, Violation};
use crate::schedule::model::FaultKind;
use crate::trace::observation::{
    Ended, NodeId, Observation, PerformedEffect, Phase, TaskObservation, Written,
};
use doyen_core::config::Config;
use doyen_core::identity::{ContextId, Identity, Role};
use doyen_core::input::{EffectReport, Input, Ticket};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::records::context::IntentNumber;
use doyen_core::records::layout::cluster_key;
use doyen_core::records::singleton::Epoch;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId, Version,
};
use doyen_core::time::{Stamp, Time};
use std::time::Duration;

/// A history that is fed to one oracle.
pub(crate) struct History {
    oracle: Box<dyn Oracle>,
    pub(crate) facts: Facts,
    pub(crate) store: StoreModel,
    at: Time,
    commits: u64,
    violation: Option<Violation>,
}

impl History {
    /// The history before anything happened.
    pub(crate) fn new(oracle: impl Oracle + 'static, faults: Vec<FaultKind>) -> Self {
        let config = Config::new(Vec::new());
        Self {
            oracle: Box::new(oracle),
            facts: Facts::new(&schedule(3, faults), &config),
            store: StoreModel::new(),
            at: Time::from_millis(1_000),
            commits: 0,
            violation: None,
        }
    }

    /// Three members in generation 3. The first holds epoch 1 and is ready.
    pub(crate) fn cluster(oracle: impl Oracle + 'static, faults: Vec<FaultKind>) -> Self {
        let mut history = Self::new(oracle, faults);
        for number in 1..=3 {
            history.begins(number, 1);
        }
        let first = server(1, 1);
        history.wait(6_000).bootstraps(&first);
        for number in 2..=3 {
            let members = (1..=number).map(|number| server(number, 1)).collect();
            history.rosters(&first, u64::from(number), members);
        }
        let epoch = Epoch(1);
        history.event(1, ClusterEvent::OfficeReady { epoch });
        history
    }

    /// Feeds one observation.
    pub(crate) fn sees(&mut self, observation: &Observation<'_>) -> &mut Self {
        self.facts.observe(self.at, observation);
        if self.oracle.listens() & kinds::of(observation) != 0 && self.violation.is_none() {
            self.violation = self.oracle.seen(self.at, observation, &self.facts).err();
        }
        self
    }

    /// Feeds one observation of a background task.
    pub(crate) fn sees_task(&mut self, observation: &TaskObservation<'_>) {
        self.facts.load.observe(self.at, observation);
        if self.violation.is_none() {
            self.violation = self
                .oracle
                .task_seen(self.at, observation, &self.facts)
                .err();
        }
    }

    /// A background task of the first server commits a transaction.
    pub(crate) fn task_commits(&mut self, transaction: &Transaction) {
        let stamp = Stamp(1_000_000 + self.at.as_millis());
        let (outcome, changed) = self.store.commit(transaction, stamp);
        let store = self.store.clone();
        self.sees_task(&TaskObservation::Store(Written {
            by: &server(1, 1),
            transaction,
            outcome: &outcome,
            told: true,
            changed: &changed,
            store: &store,
            stamp,
        }));
    }

    /// Lets milliseconds pass.
    pub(crate) fn wait(&mut self, millis: u64) -> &mut Self {
        self.at = self.at.after(Duration::from_millis(millis));
        self
    }

    pub(crate) fn begins(&mut self, number: u16, incarnation: u64) -> &mut Self {
        let identity = server(number, incarnation);
        self.sees(&Observation::Began {
            node: NodeId(number),
            name: &format!("s{number}"),
            identity: &identity,
            role: Role::Server,
        })
    }

    /// Launches and starts a driver on a server's host.
    pub(crate) fn launches(&mut self, number: u16, context: &str, intent: u64, host: u16) {
        let identity = driver(number);
        let effect = PerformedEffect::DriverStarted {
            context: ContextId::new(context),
            intent: IntentNumber(intent),
            driver: identity.incarnation,
        };
        self.performed_effect(host, &effect);
        self.sees(&Observation::Began {
            node: NodeId(100 + number),
            name: &format!("driver-of({context})"),
            identity: &identity,
            role: Role::Driver,
        });
    }

    /// Reports to a driver that its engine is ready.
    pub(crate) fn engine_is_ready(&mut self, number: u16) {
        let report = EffectReport::EngineReady {
            application_id: None,
            url: None,
        };
        self.input(100 + number, &Input::EffectReport(report));
    }

    pub(crate) fn dies(&mut self, identity: &Identity) -> &mut Self {
        self.ends(identity, &Ended::Killed)
    }

    pub(crate) fn ends(&mut self, identity: &Identity, how: &Ended) -> &mut Self {
        let node = self.facts.process(identity.incarnation).unwrap().node;
        self.sees(&Observation::Ended {
            node,
            identity,
            how,
        })
    }

    pub(crate) fn input(&mut self, node: u16, input: &Input) -> &mut Self {
        let clock = self.at;
        self.sees(&Observation::Input {
            node: NodeId(node),
            clock,
            input,
        })
    }

    pub(crate) fn output(&mut self, node: u16, output: &Output) -> &mut Self {
        self.sees(&Observation::Output {
            node: NodeId(node),
            output,
        })
    }

    pub(crate) fn event(&mut self, node: u16, event: ClusterEvent) -> &mut Self {
        self.output(node, &Output::Event(event))
    }

    pub(crate) fn performed_effect(&mut self, node: u16, effect: &PerformedEffect) -> &mut Self {
        self.sees(&Observation::Deed {
            node: NodeId(node),
            deed: effect,
        })
    }

    pub(crate) fn fault(&mut self, index: usize, begins: bool, hits: &[u16]) -> &mut Self {
        let hits: Vec<NodeId> = hits.iter().map(|node| NodeId(*node)).collect();
        self.sees(&Observation::Fault {
            index,
            begins,
            hits: &hits,
        })
    }

    pub(crate) fn pauses(&mut self, node: u16, paused: bool) -> &mut Self {
        self.sees(&Observation::Paused {
            node: NodeId(node),
            paused,
        })
    }

    /// Breaks the links between two groups of servers, both ways.
    pub(crate) fn cuts(&mut self, side: &[u16], others: &[u16]) -> &mut Self {
        for a in side.iter().copied().map(NodeId) {
            for b in others.iter().copied().map(NodeId) {
                self.facts.truth.set(self.at, Failure::Link(a, b), true);
                self.facts.truth.set(self.at, Failure::Link(b, a), true);
            }
        }
        self
    }

    pub(crate) fn store_outage(&mut self, nodes: &[u16], begins: bool) -> &mut Self {
        for node in nodes.iter().copied().map(NodeId) {
            self.facts.truth.set(self.at, Failure::Store(node), begins);
        }
        self
    }

    pub(crate) fn phase(&mut self, phase: Phase) -> &mut Self {
        self.sees(&Observation::Phase(phase))
    }

    /// Takes a sample, without views.
    pub(crate) fn looks(&mut self) -> &mut Self {
        self.sees(&Observation::Views { views: &[] })
    }

    pub(crate) fn transaction(&mut self) -> Transaction {
        self.commits += 1;
        Transaction::new(TransactionId(format!("t{}", self.commits)))
    }

    /// Commits a transaction. A refusal is observed too.
    pub(crate) fn commits(&mut self, by: &Identity, transaction: &Transaction) -> &mut Self {
        let stamp = Stamp(1_000_000 + self.at.as_millis());
        let (outcome, changed) = self.store.commit(transaction, stamp);
        let store = self.store.clone();
        self.sees(&Observation::Store(Written {
            by,
            transaction,
            outcome: &outcome,
            told: true,
            changed: &changed,
            store: &store,
            stamp,
        }))
    }

    /// Sends and commits a transaction that must succeed.
    pub(crate) fn writes(&mut self, by: &Identity, transaction: &Transaction) -> &mut Self {
        let (outcome, _) = self.store.clone().commit(transaction, Stamp(1));
        let accepted = matches!(outcome, CommitOutcome::Committed { .. });
        assert!(accepted, "{outcome:?} of {transaction:?}");
        let node = self
            .facts
            .process(by.incarnation)
            .map(|process| process.node);
        let node = node.unwrap_or(NodeId(0));
        self.sends(node.0, transaction).commits(by, transaction)
    }

    /// Sends a transaction without committing it.
    pub(crate) fn sends(&mut self, node: u16, transaction: &Transaction) -> &mut Self {
        let transaction = transaction.clone();
        let ticket = Ticket(1);
        self.output(
            node,
            &Output::Commit {
                ticket,
                transaction,
            },
        )
    }

    /// A server reads the cluster's own records.
    pub(crate) fn reads(&mut self, node: u16) -> &mut Self {
        let own = [
            layout().singleton(),
            layout().pulse(),
            layout().challenge(),
            layout().split(),
        ];
        let query = Query::keys(own.into_iter().chain([cluster_key()]));
        let outcome = ReadOutcome::Snapshot(self.store.read(&query, Stamp(1)));
        let ticket = Ticket(1);
        self.input(node, &Input::Read { ticket, outcome })
    }

    /// Ends the run and returns the first violation.
    pub(crate) fn verdict(&mut self) -> CheckResult {
        if let Some(violation) = self.violation.take() {
            return Err(violation);
        }
        let ran = Ran {
            events: 0,
            simulated: self.at.since(Time::ZERO),
            store: self.store.clone(),
        };
        self.oracle.end(self.at, &ran, &self.facts)
    }

    /// The fingerprint of the expected violation.
    pub(crate) fn fails(&mut self) -> String {
        self.verdict().expect_err("a violation").fingerprint
    }

    /// Whether the oracle waits for nothing.
    pub(crate) fn is_settled(&self) -> bool {
        self.oracle.is_settled()
    }

    pub(crate) fn version_of_cluster(&self) -> Version {
        self.facts.records.cluster.as_ref().unwrap().version
    }

    pub(crate) const fn now(&self) -> Time {
        self.at
    }
}
