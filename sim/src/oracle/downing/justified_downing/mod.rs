//! `justified_downing`: the split-brain resolver downs a member only when its strategy allows it.
//!
//! A decision is judged by what its server knew when it sent the new roster, because the store may
//! commit it much later, and by that server's own strategy. Only committed rosters count.
//!
//! | check | assumes |
//! | --- | --- |
//! | a side that is not preferred announces itself `downing-delay` before it acts (R4) | accurate clocks |
//! | no side acts before `stable-after`, unless it read another side's announcement (R4) | accurate clocks |
//! | no healthy member is downed by a healthy server, or by one that just resumed (S5) | nothing |
//! | both waits count from when the server was last connected with all members (R4) | accurate clocks; all pairs exchange heartbeats |
//! | each downed member was disconnected from the server for `stable-after` (R4) | the same, for that long |
//! | a side keeps only the members that it is connected with (R3, R4) | the same; the server was not paused |
//! | the preferred side announces itself only in answer to another (R4, R9) | no server has its own `down-if-alone` |
//! | dead members are removed, and a clean partition is resolved, in time | no other fault |

mod connectivity;
mod deadlines;
mod healthy_members;

use crate::oracle::support::facts::{Facts, Process, percent};
use crate::oracle::support::records::{Change, Kind};
use crate::oracle::support::report::{ago, ensure, ensure_unless, excused, list, or_none};
use crate::oracle::support::shape::Shape;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle, Violation};
use crate::trace::observation::{NodeId, Observation};
use connectivity::{Connection, Connectivity, all_beat};
use deadlines::{cuts_are_decided, dead_are_taken_off};
use doyen_core::identity::{Identity, Incarnation};
use doyen_core::input::Input;
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::records::cluster::{ClusterRecord, Generation, Roster};
use doyen_core::records::singleton::SplitRecord;
use doyen_core::store::transaction::{Operation, ReadOutcome, Transaction, TransactionId, Version};
use doyen_core::time::Time;
use healthy_members::MemberSince;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const NAME: &str = "justified_downing";

/// A lossy link can deliver its backlog for this long after the fault ends.
pub(super) const BACKLOG: Duration = Duration::from_secs(30);

/// A running server notices a reported disconnect within this time.
const SEEN: Duration = Duration::from_millis(100);

/// The oracle `justified_downing`.
#[derive(Debug, Default)]
pub(crate) struct JustifiedDowning {
    /// Each server's latest acknowledged announcement.
    told: BTreeMap<Incarnation, (Generation, Time)>,
    /// The one at which its wait starts: an answer to another side does not restart that (R9).
    waits_from: BTreeMap<Incarnation, (Generation, Time)>,
    /// The version of `split` that each server read last.
    read: BTreeMap<Incarnation, Version>,
    /// When each server last read a new announcement of another side, which waives its wait (R4).
    hurried: BTreeMap<Incarnation, (Generation, Time)>,
    connectivity: Connectivity,
    listed: MemberSince,
    /// When the last roster in which some pairs exchanged no heartbeats was replaced.
    crowded: Option<Time>,
    /// Violations in rosters that were sent but are not committed yet.
    doubtful: BTreeMap<TransactionId, Violation>,
}

impl Oracle for JustifiedDowning {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        let told = kinds::BEAT | kinds::LINK | kinds::SNAPSHOT;
        told | kinds::STORE | kinds::COMMIT | kinds::VIEWS | kinds::EVENT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input { node, clock, input } => {
                self.input(at, *node, *clock, input, facts);
            }
            Observation::Output {
                node,
                output: Output::Event(ClusterEvent::Unreachable { member }),
            } => self.connectivity.forget(*node, member, facts),
            Observation::Output {
                node,
                output: Output::Event(ClusterEvent::Listed { .. }),
            } => self.connectivity.admitted(*node, facts),
            Observation::Output {
                node,
                output: Output::Commit { transaction, .. },
            } => {
                if let Some(process) = facts.at_node(*node)
                    && let Err(wrong) = self.sends(at, process, transaction, facts)
                {
                    self.doubtful.insert(transaction.id.clone(), wrong);
                }
            }
            Observation::Store(written) => {
                let wrong = self.doubtful.remove(&written.transaction.id);
                for change in &facts.changes {
                    self.listed.note(at, change);
                    if let Change::Cluster(step) = change
                        && step.was().is_some_and(|old| !all_beat(&old.roster, facts))
                    {
                        self.crowded = Some(at);
                    }
                    if let Change::Split(step) = change
                        && let Some(split) = step.now().filter(|one| one.writer.is_some())
                        && written.told
                    {
                        self.announced(written.by.incarnation, split.generation, at);
                    }
                }
                if let Some(wrong) = wrong.filter(|_| !facts.changes.is_empty()) {
                    return Err(Violation { at, ..wrong });
                }
            }
            Observation::Views { .. } => {
                dead_are_taken_off(at, facts)?;
                cuts_are_decided(at, facts)?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl JustifiedDowning {
    fn input(&mut self, at: Time, node: NodeId, clock: Time, input: &Input, facts: &Facts) {
        let Some(process) = facts.at_node(node) else {
            return;
        };
        match input {
            Input::Beat(beat) => self.connectivity.beat(at, node, clock, beat, facts),
            Input::Link(event) => {
                self.connectivity
                    .link(process.identity.incarnation, event, facts);
            }
            Input::Read {
                outcome: ReadOutcome::Snapshot(_),
                ..
            } => self.reads(at, &process.identity, facts),
            _ => {}
        }
    }

    fn announced(&mut self, by: Incarnation, generation: Generation, at: Time) {
        let last = self.told.insert(by, (generation, at));
        let is_repeated = last.is_some_and(|(of, _)| of == generation);
        if !(is_repeated && self.has_read_announcement(by, generation)) {
            self.waits_from.insert(by, (generation, at));
        }
    }

    fn has_read_announcement(&self, by: Incarnation, generation: Generation) -> bool {
        self.hurried
            .get(&by)
            .is_some_and(|(of, _)| *of == generation)
    }

    /// A server that reads a changed `split` record skips `stable-after` (R4).
    fn reads(&mut self, at: Time, by: &Identity, facts: &Facts) {
        let Some(stored) = &facts.found.split else {
            return;
        };
        let before = self.read.insert(by.incarnation, stored.version);
        if before.is_none_or(|before| before == stored.version) {
            return;
        }
        let split: Option<SplitRecord> = stored.value.read().ok();
        let by_other = |one: &SplitRecord| one.writer.as_ref().is_some_and(|other| other != by);
        if let Some(split) = split.filter(by_other) {
            self.hurried.insert(by.incarnation, (split.generation, at));
        }
    }

    /// Checks a transaction as it is sent. The result counts only if it commits.
    fn sends(
        &self,
        at: Time,
        process: &Process,
        transaction: &Transaction,
        facts: &Facts,
    ) -> CheckResult {
        let Some(old) = facts.roster() else {
            return Ok(());
        };
        for (kind, operation) in Shape::new(transaction, facts).operations() {
            let Operation::Put { value, .. } = operation else {
                continue;
            };
            if kind == Kind::Split
                && let Ok(split) = value.read::<SplitRecord>()
                && !self.has_read_announcement(process.identity.incarnation, split.generation)
            {
                announces(at, process, &split, old, facts)?;
            }
            if kind == Kind::Cluster
                && let Ok(new) = value.read::<ClusterRecord>()
            {
                self.decides(at, &process.identity, old, &new.roster, facts)?;
            }
        }
        Ok(())
    }

    fn decides(
        &self,
        at: Time,
        by: &Identity,
        old: &Roster,
        new: &Roster,
        facts: &Facts,
    ) -> CheckResult {
        let adds = new.listed.iter().any(|one| !old.lists(one));
        let goes = |one: &&Identity| !new.lists(one) && !facts.leaves(one.incarnation);
        let out: Vec<&Identity> = old.listed.iter().filter(goes).collect();
        if adds || out.is_empty() {
            return Ok(());
        }
        let name = facts.name(by);
        ensure!(
            NAME,
            at,
            new.lists(by),
            "leaves itself out",
            "{name} downed itself in generation {}",
            new.generation
        );
        let kept: BTreeSet<Identity> = new.listed.iter().cloned().collect();
        let preferred = facts.strategies.prefers(&name, old, &kept);
        let current = |known: Option<&(Generation, Time)>| {
            let known = known.filter(|(generation, _)| *generation == old.generation);
            known.map(|(_, at)| *at)
        };
        let announced = current(self.told.get(&by.incarnation));
        let hurried = current(self.hurried.get(&by.incarnation));
        ensure_unless!(
            !facts.prefer_alike,
            NAME,
            at,
            preferred || announced.is_some(),
            "not announced",
            "{name} downed {} without announcing it, though its side ({}) is not the preferred \
             one of generation {}",
            list(&out),
            list(&kept),
            old.generation
        );
        if facts.true_times() {
            let first = current(self.waits_from.get(&by.incarnation));
            if let Some(first) = first.filter(|_| !preferred) {
                after_announcement(at, &name, first, facts)?;
            }
            hasty(at, &name, &out, hurried, facts)?;
            if let Some(whole) = self.connectivity.whole(by) {
                // After announcing, a server waits only for `downing-delay` and then decides again.
                let waits = hurried.is_none() && announced.is_none();
                let announced = announced.filter(|_| !preferred);
                after_whole(at, &name, whole, announced, hurried, facts)?;
                if all_beat(old, facts) {
                    self.one_by_one(at, by, &out, waits, new, facts)?;
                } else {
                    excused!(NAME, "not apart", "kept apart");
                }
            } else {
                excused!(NAME, "void", "not apart", "kept apart");
            }
        } else {
            excused!(NAME, "witness", "hasty", "void", "not apart", "kept apart");
        }
        self.listed.needless(at, by, &out, facts)
    }
}

impl JustifiedDowning {
    /// R3, R4: each downed member was disconnected for long enough, and each kept one is connected.
    fn one_by_one(
        &self,
        at: Time,
        by: &Identity,
        out: &[&Identity],
        waits: bool,
        new: &Roster,
        facts: &Facts,
    ) -> CheckResult {
        let Some(writer) = facts.process(by.incarnation) else {
            return Ok(());
        };
        let stable = percent(facts.times.stable_after, 98);
        // Gossip may report a member that it does not monitor sooner than silence would (R3).
        let counted = stable.saturating_add(facts.times.unreachable_after());
        let was_crowded = self.crowded.is_some_and(|until| at.since(until) <= counted);
        for one in out {
            let apart = self.connectivity.apart(by, one, writer.clock, facts);
            let is_excused = match apart {
                Connection::Unknown => true,
                Connection::Connected => false,
                Connection::Lost(_) => was_crowded,
            };
            ensure_unless!(
                is_excused,
                NAME,
                at,
                matches!(apart, Connection::Lost(span) if span >= stable || !waits),
                "not apart",
                "{} downed {one} before stable-after: the two were {apart}",
                writer.name
            );
        }
        let span = facts.times.unreachable_after().saturating_mul(2);
        let classes = envelope::STOPPED | envelope::CLOCK;
        let was_disturbed = !facts.envelope.spared(at, span, classes, writer.node);
        for one in new.listed.iter().filter(|one| *one != by) {
            let apart = self.connectivity.apart(by, one, writer.clock, facts);
            ensure_unless!(
                was_disturbed || matches!(apart, Connection::Unknown),
                NAME,
                at,
                !matches!(apart, Connection::Lost(span) if span > SEEN),
                "kept apart",
                "{} downed {} but kept {one}, though the two were {apart}",
                writer.name,
                list(out)
            );
        }
        Ok(())
    }
}

/// A side that is not preferred acts no sooner than `downing-delay` after its announcement.
fn after_announcement(at: Time, name: &str, first: Time, facts: &Facts) -> CheckResult {
    let wait = percent(facts.times.downing_delay(), 98);
    ensure!(
        NAME,
        at,
        at.since(first) >= wait,
        "witness",
        "{name} downed members {:.3?} after its announcement, before downing-delay ({:.3?})",
        at.since(first),
        facts.times.downing_delay()
    );
    Ok(())
}

/// No member is downed sooner than `stable-after` after its death or the first disruption.
fn hasty(
    at: Time,
    name: &str,
    out: &[&Identity],
    hurried: Option<Time>,
    facts: &Facts,
) -> CheckResult {
    let stable = percent(facts.times.stable_after, 98);
    let gap = facts.times.unreachable_after().saturating_add(BACKLOG);
    let trouble = facts.envelope.troubled_since(at, gap);
    let since = |one: &Identity| {
        let died = facts
            .process(one.incarnation)
            .and_then(|process| process.ended);
        died.into_iter().chain(trouble).min()
    };
    let quick = |one: &&&Identity| since(one).is_none_or(|since| at.since(since) < stable);
    let hasty = out.iter().find(quick);
    ensure!(
        NAME,
        at,
        hurried.is_some() || hasty.is_none(),
        "hasty",
        "{name} downed {} before stable-after; the first fault started {}",
        or_none(hasty),
        ago(trouble.map(|since| at.since(since)))
    );
    Ok(())
}

/// The wait, or the announcement, started after the server was last connected with all members.
fn after_whole(
    at: Time,
    name: &str,
    whole: Time,
    announced: Option<Time>,
    hurried: Option<Time>,
    facts: &Facts,
) -> CheckResult {
    let stable = percent(facts.times.stable_after, 98);
    ensure!(
        NAME,
        at,
        announced.is_none_or(|announced| announced >= whole),
        "void",
        "{name} acted on its announcement of {}, though it was connected with all members \
         afterwards, at {whole}",
        or_none(announced)
    );
    ensure!(
        NAME,
        at,
        hurried.is_some_and(|hurried| hurried >= whole)
            || announced.unwrap_or(at).since(whole) >= stable,
        "hasty",
        "{name} downed members before stable-after: it was connected with all of them at {whole}"
    );
    Ok(())
}

/// The preferred side is never the first to announce itself (R4).
fn announces(
    at: Time,
    process: &Process,
    split: &SplitRecord,
    roster: &Roster,
    facts: &Facts,
) -> CheckResult {
    let preferred = facts
        .strategies
        .prefers(&process.name, roster, &split.connected);
    ensure_unless!(
        !facts.prefer_alike,
        NAME,
        at,
        !preferred || split.generation != roster.generation,
        "announced needlessly",
        "{} announced a partition, though its side ({}) is the preferred one of generation {}",
        process.name,
        list(&split.connected),
        roster.generation
    );
    Ok(())
}

#[cfg(test)]
mod tests;
