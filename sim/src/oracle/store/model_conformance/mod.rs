//! `model_conformance`: every transaction that names one of the five cluster records, committed or
//! refused, is a step of the checked model, with exactly that step's guards and writes.
//!
//! A guard names the version that its writer had read, so the store's history gives the writer's
//! cache. The writes suggest a step, and the model computes that step's transaction from the cache.
//!
//! Assumes that the store loses no write. Rules W2, W3, F2 to F5, R1, R4, R5, R9, S2 to S5, S9.
//!
//! An admission also needs its `Join`, and a take-over its committed challenge or its proof of
//! death. So a new kind of write needs a new step in the model.

mod abstraction;
#[cfg(test)]
mod tests;

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::{ensure, judged, violation};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::describe;
use crate::trace::observation::{NodeId, Observation, TaskObservation, Written};
use abstraction::{Abstraction, record_of};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::store::transaction::CommitOutcome;
use doyen_core::time::Time;
use doyen_core::wire::Message;
use doyen_model::{Baseline, Join, Record, Records, Roster, Server, Singleton, Step, Transaction};
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "model_conformance";

/// The oracle `model_conformance`.
#[derive(Debug, Default)]
pub(crate) struct ModelConformance {
    abstraction: Abstraction,
    /// The contents of `cluster` and `singleton`, by version.
    rosters: BTreeMap<u32, Roster>,
    singletons: BTreeMap<u32, Singleton>,
    /// The store's version of each record.
    versions: [u32; 5],
    /// The generation in each incarnation's first `Join`.
    joins: BTreeMap<Server, u64>,
    /// Committed challenges, with their writers.
    challenges: BTreeSet<(Server, Baseline)>,
    /// Each server that has had a proof of death, with its subject.
    proofs: BTreeSet<(Server, Server)>,
}

impl Oracle for ModelConformance {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::SEND | kinds::EVENT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Store(written) => return self.check(at, written, facts),
            Observation::Output { node, output } => self.note_output(*node, output, facts),
            _ => {}
        }
        Ok(())
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match observation {
            TaskObservation::Store(written) => self.check(at, written, facts),
            _ => Ok(()),
        }
    }
}

impl ModelConformance {
    fn note_output(&mut self, node: NodeId, output: &Output, facts: &Facts) {
        let mut sender = || Some(self.abstraction.server(&facts.last_at_node(node)?.identity));
        if let Output::Send { message, .. } = output
            && let Message::Join { generation, .. } = message
            && let Some(joiner) = sender()
        {
            self.joins.entry(joiner).or_insert(generation.0);
        } else if let Output::Event(ClusterEvent::ProofOfDeath { member, .. }) = output
            && let Some(witness) = sender()
        {
            self.proofs
                .insert((witness, self.abstraction.server(member)));
        }
    }

    fn check(&mut self, at: Time, written: &Written<'_>, facts: &Facts) -> CheckResult {
        let what = || {
            format!(
                "{} {}",
                facts.name(written.by),
                describe::transaction(written)
            )
        };
        let unknown = |why: &str| {
            let text = format!("{}, but the model has no such step: {why}", what());
            violation(NAME, at, "no such step", text)
        };
        let sent = self
            .abstraction
            .transaction(written.transaction)
            .map_err(unknown)?;
        if sent == Transaction::default() {
            return Ok(());
        }
        judged!(NAME, "no such step");
        let writer = self.abstraction.server(written.by);
        let (step, cache) = if sent.roster.as_ref().is_some_and(|new| new.generation == 1) {
            (Step::Bootstrap, None)
        } else {
            let cache = self.cache(writer, &sent);
            let cache = cache.ok_or_else(|| unknown("it names a version that never existed"))?;
            (
                self.step(writer, &cache, &sent).map_err(unknown)?,
                Some(cache),
            )
        };
        let Some(expected) = step.transaction(writer, cache.as_ref()) else {
            return Err(unknown(&format!(
                "{writer:?} may not take {step:?} after reading {cache:?}"
            )));
        };
        ensure!(
            NAME,
            at,
            sent.guards == expected.guards,
            "guards",
            "{} guarded by {:?}, but the model guards {step:?} by {:?}",
            what(),
            guarded(&sent),
            guarded(&expected)
        );
        ensure!(
            NAME,
            at,
            sent == expected,
            "writes",
            "{} as {sent:?}, but the model's {step:?} is {expected:?}",
            what()
        );
        if matches!(written.outcome, CommitOutcome::Committed { .. }) {
            self.note_commit(writer, sent, written);
        }
        Ok(())
    }

    /// What the writer had read. Without a guard on `cluster`, that is its last roster as a member.
    fn cache(&self, writer: Server, sent: &Transaction) -> Option<Records> {
        let mut versions = self.versions;
        for record in Record::ALL {
            let latest = versions[record as usize];
            let read = sent.version(record).unwrap_or(latest);
            versions[record as usize] = (read <= latest).then_some(read)?;
        }
        let mut roster = self.rosters.get(&versions[Record::Cluster as usize])?;
        if sent.version(Record::Cluster).is_none() {
            let has_writer = |roster: &&Roster| roster.members.contains(&writer);
            roster = self.rosters.values().rfind(has_writer).unwrap_or(roster);
        }
        Some(Records {
            versions,
            roster: roster.clone(),
            singleton: *self.singletons.get(&versions[Record::Singleton as usize])?,
        })
    }

    /// The only step that the transaction can be.
    fn step(
        &self,
        writer: Server,
        cache: &Records,
        sent: &Transaction,
    ) -> Result<Step, &'static str> {
        Ok(match (&sent.roster, sent.singleton) {
            (Some(next), _) if !cache.roster.members.contains(&writer) => match *next.members {
                [_] => Step::Rebootstrap,
                _ => Step::StepIn,
            },
            (Some(next), _) => self.roster_change(&cache.roster, next, sent)?,
            (_, Some(next)) if next.holder != writer => Step::HandOver(next.holder),
            (_, Some(_)) => self.take_over(writer, cache.singleton, sent)?,
            _ if sent.split.is_some() => Step::Announce,
            _ if sent.challenge.is_some() => Step::Challenge,
            _ if sent.pulse.is_some() => Step::Heartbeat,
            _ => Step::Decide,
        })
    }

    fn roster_change(
        &self,
        old: &Roster,
        new: &Roster,
        sent: &Transaction,
    ) -> Result<Step, &'static str> {
        let join = |joiner| {
            let generation = *self.joins.get(&joiner)?;
            Some(Join { joiner, generation })
        };
        let joins: Option<Vec<_>> = difference(new, old).map(join).collect();
        let joins = joins.ok_or("it admits a server that sent no `Join`")?;
        Ok(if !joins.is_empty() {
            Step::Admit(joins)
        } else if sent.version(Record::Split).is_some() {
            Step::RemoveUnlessAnswered(difference(old, new).collect())
        } else {
            Step::Remove(difference(old, new).collect())
        })
    }

    fn take_over(
        &self,
        writer: Server,
        old: Singleton,
        sent: &Transaction,
    ) -> Result<Step, &'static str> {
        let epoch = old.epoch;
        match sent
            .version(Record::Pulse)
            .map(|pulse| Baseline { epoch, pulse })
        {
            Some(baseline) if self.challenges.contains(&(writer, baseline)) => {
                Ok(Step::TakeFromSilent(baseline))
            }
            None if self.proofs.contains(&(writer, old.holder)) => Ok(Step::TakeFromDead),
            _ => Err("a take-over needs a proof of death, or its challenge's guard on `pulse`"),
        }
    }

    fn note_commit(&mut self, writer: Server, sent: Transaction, written: &Written<'_>) {
        for key in written.changed {
            if let Some(record) = record_of(key)
                && let Some(stored) = written.store.get(key)
            {
                self.versions[record as usize] = stored.version.0;
            }
        }
        if let Some((challenge, pulse)) = sent.challenge.zip(sent.version(Record::Pulse)) {
            let epoch = challenge.epoch;
            self.challenges.insert((writer, Baseline { epoch, pulse }));
        }
        if let Some(singleton) = sent.singleton {
            self.singletons
                .insert(self.versions[Record::Singleton as usize], singleton);
        }
        if let Some(roster) = sent.roster {
            self.rosters
                .insert(self.versions[Record::Cluster as usize], roster);
        }
    }
}

/// The members of `roster` that `other` lacks.
fn difference(roster: &Roster, other: &Roster) -> impl Iterator<Item = Server> {
    roster
        .members
        .iter()
        .copied()
        .filter(|member| !other.members.contains(member))
}

fn guarded(transaction: &Transaction) -> Vec<Record> {
    let is_guarded = |record: &Record| transaction.guards[*record as usize].is_some();
    Record::ALL.into_iter().filter(is_guarded).collect()
}
