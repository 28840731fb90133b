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
fn resolution_limit(facts: &Facts) -> Duration {
    let times = &facts.times;
    times
        .unreachable_after()
        .saturating_add(times.stable_after)
        .saturating_add(times.downing_delay())
        .saturating_add(times.store_timeout().saturating_mul(3))
        .saturating_add(SLACK)
}

pub(super) fn check_dead_removed(at: Time, facts: &Facts) -> CheckResult {
    let Some(roster) = facts.roster() else {
        return Ok(());
    };
    for member in &roster.listed {
        let Some(process) = facts.process(member.incarnation) else {
            continue;
        };
        let Some(died) = process.ended else {
            continue;
        };
        // Any other disruption restarts the decision.
        let others = facts.envelope.disruptions().iter();
        let others = others.filter(|disruption| disruption.hits != [process.node]);
        let mut ends = others.map(|disruption| disruption.until.map(|until| until.after(SLACK)));
        let last = ends.try_fold(died, |last, end| Some(last.max(end?)));
        let is_overdue = last.is_some_and(|last| at.since(last) > resolution_limit(facts));
        let has_survivor = roster.listed.iter().any(|member| {
            let other = facts.process(member.incarnation);
            other.is_some_and(|other| other.is_alive() && other.began < died)
        });
        ensure_unless!(
            facts.mixed || !has_survivor || last.is_none_or(|last| last > at),
            NAME,
            at,
            !is_overdue,
            "the dead stay",
            "{} died {:.3?} ago and is still a member of generation {}",
            process.name,
            at.since(died),
            roster.generation
        );
    }
    Ok(())
}

pub(super) fn check_partitions_resolved(at: Time, facts: &Facts) -> CheckResult {
    let Some(roster) = facts.roster() else {
        return Ok(());
    };
    let resolution_limit = resolution_limit(facts);
    let disruptions = facts.envelope.disruptions();
    let active = || {
        disruptions
            .iter()
            .filter(|disruption| disruption.until.is_none())
    };
    let overdue = active().find_map(|partition| {
        let index = partition
            .index
            .filter(|_| at.since(partition.from) > resolution_limit)?;
        match facts.faults.get(index)? {
            FaultKind::Cut { topology, .. } => Some((partition, index, topology)),
            _ => None,
        }
    });
    let Some((partition, index, topology)) = overdue else {
        return Ok(());
    };
    let before = |disruption: &Disruption| {
        disruption.index.is_none_or(|other| other == index)
            || disruption
                .until
                .is_some_and(|until| until.after(resolution_limit) < partition.from)
    };
    let is_only_fault = active().count() == 1 && disruptions.iter().all(before);
    if facts.mixed || partition.classes != envelope::NET || !is_only_fault {
        excused!(NAME, "undecided");
        return Ok(());
    }
    let sides = sides(topology, &partition.hits, roster, facts);
    let here = sides.iter().filter(|side| !side.is_empty());
    ensure_unless!(
        sides.is_empty(),
        NAME,
        at,
        here.count() <= 1,
        "undecided",
        "the partition (fault {index}) has lasted {:.3?}, and generation {} still has members on \
         both sides: {}",
        at.since(partition.from),
        roster.generation,
        sides.iter().map(list).collect::<Vec<_>>().join(" | ")
    );
    Ok(())
}

/// The members on each side of a clean partition; empty if the sides are unknown.
fn sides(topology: &Topology, hits: &[NodeId], roster: &Roster, facts: &Facts) -> Vec<Vec<String>> {
    let names = || roster.listed.iter().map(|member| facts.name(member));
    let hit = |name: &String| {
        let of_name = |node: &NodeId| {
            let process = facts.last_at_node(*node);
            process.is_some_and(|process| process.name == *name)
        };
        hits.iter().any(of_name)
    };
    match topology {
        Topology::Isolate(targets) if targets.len() == 1 => {
            let (is_overdue, others) = names().partition(hit);
            vec![is_overdue, others]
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
