//! Liveness of downing: dead members are removed, and a clean partition is resolved, in time.
//!
//! Assumes no other fault. Rule R4.

use super::NAME;
use crate::oracle::CheckResult;
use crate::oracle::support::envelope::{self, Disruption};
use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::{ensure_unless, excused, list};
use crate::schedule::model::{FaultKind, Target, Topology};
use crate::trace::observation::NodeId;
use doyen_core::records::cluster::Roster;
use doyen_core::time::Time;
use std::time::Duration;

/// Slack for store operations, heartbeats and this oracle's one-second sampling.
const SLACK: Duration = Duration::from_secs(5);

/// The longest that resolving a clean partition may take, from its start.
fn bound(facts: &Facts) -> Duration {
    let times = &facts.times;
    times
        .unreachable_after()
        .saturating_add(times.stable_after)
        .saturating_add(times.downing_delay())
        .saturating_add(times.store_timeout().saturating_mul(3))
        .saturating_add(SLACK)
}

pub(super) fn dead_are_taken_off(at: Time, facts: &Facts) -> CheckResult {
    let Some(roster) = facts.roster() else {
        return Ok(());
    };
    for one in &roster.listed {
        let Some(process) = facts.process(one.incarnation) else {
            continue;
        };
        let Some(died) = process.ended else {
            continue;
        };
        // Any other disruption restarts the decision.
        let others = facts.envelope.troubles().iter();
        let others = others.filter(|trouble| trouble.hits != [process.node]);
        let mut ends = others.map(|trouble| trouble.until.map(|until| until.after(SLACK)));
        let last = ends.try_fold(died, |last, end| Some(last.max(end?)));
        let alone = last.is_some_and(|last| at.since(last) > bound(facts));
        let someone = roster.listed.iter().any(|one| {
            let other = facts.process(one.incarnation);
            other.is_some_and(|other| other.is_alive() && other.began < died)
        });
        ensure_unless!(
            facts.mixed || !someone || last.is_none_or(|last| last > at),
            NAME,
            at,
            !alone,
            "the dead stay",
            "{} died {:.3?} ago and is still a member of generation {}",
            process.name,
            at.since(died),
            roster.generation
        );
    }
    Ok(())
}

pub(super) fn cuts_are_decided(at: Time, facts: &Facts) -> CheckResult {
    let Some(roster) = facts.roster() else {
        return Ok(());
    };
    let bound = bound(facts);
    let troubles = facts.envelope.troubles();
    let active = || troubles.iter().filter(|trouble| trouble.until.is_none());
    let overdue = active().find_map(|cut| {
        let index = cut.index.filter(|_| at.since(cut.from) > bound)?;
        match facts.faults.get(index)? {
            FaultKind::Cut { topology, .. } => Some((cut, index, topology)),
            _ => None,
        }
    });
    let Some((cut, index, topology)) = overdue else {
        return Ok(());
    };
    let before = |one: &Disruption| {
        one.index.is_none_or(|other| other == index)
            || one.until.is_some_and(|until| until.after(bound) < cut.from)
    };
    let is_only_fault = active().count() == 1 && troubles.iter().all(before);
    if facts.mixed || cut.classes != envelope::NET || !is_only_fault {
        excused!(NAME, "undecided");
        return Ok(());
    }
    let sides = sides(topology, &cut.hits, roster, facts);
    let here = sides.iter().filter(|side| !side.is_empty());
    ensure_unless!(
        sides.is_empty(),
        NAME,
        at,
        here.count() <= 1,
        "undecided",
        "the partition (fault {index}) has lasted {:.3?}, and generation {} still has members on \
         both sides: {}",
        at.since(cut.from),
        roster.generation,
        sides.iter().map(list).collect::<Vec<_>>().join(" | ")
    );
    Ok(())
}

/// The members on each side of a clean partition; empty if the sides are unknown.
fn sides(topology: &Topology, hits: &[NodeId], roster: &Roster, facts: &Facts) -> Vec<Vec<String>> {
    let names = || roster.listed.iter().map(|one| facts.name(one));
    let hit = |name: &String| {
        let of_name = |node: &NodeId| {
            let process = facts.last_at_node(*node);
            process.is_some_and(|process| process.name == *name)
        };
        hits.iter().any(of_name)
    };
    match topology {
        Topology::Isolate(targets) if targets.len() == 1 => {
            let (alone, others) = names().partition(hit);
            vec![alone, others]
        }
        Topology::Sides(sides) => {
            let on = |side: &Vec<Target>| {
                let named = |name: &String| side.contains(&Target::Named(name.clone()));
                names().filter(named).collect()
            };
            sides.iter().map(on).collect()
        }
        Topology::Isolate(_)
        | Topology::OneWay(..)
        | Topology::Bridge(..)
        | Topology::MajoritiesRing => Vec::new(),
    }
}
