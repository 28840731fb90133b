//! Checks the history of a real cluster's clients with the oracles of simulated runs.

mod format;
#[cfg(test)]
mod tests;
mod translate;

use crate::backend::Ran;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::{Oracles, Violation};
use crate::schedule;
use anyhow::{Result, bail};
use doyen_core::config::Config;
use doyen_core::store::model::StoreModel;
use doyen_core::time::Time;
use format::{Entry, ReadOutcome, SubmitOutcome};
use std::collections::BTreeSet;
use translate::Event;

/// [`Facts`] need a schedule. Clients see neither servers nor faults, so any will do.
const SCHEDULE: &str = "format = 1\nrules = 1\nseed = 1\nservers = [{ name = \"s1\" }]\n";

/// The size and the verdict of a history.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) requests: usize,
    /// The requests whose outcome is unknown.
    pub(crate) unknown: usize,
    /// The jobs that were accepted, found or run.
    pub(crate) jobs: usize,
    pub(crate) runs: usize,
    /// The first violation, and the line that reveals it if a single one does.
    pub(crate) violation: Option<(Violation, Option<u64>)>,
}

/// Checks the content of the history file called `file`.
pub(crate) fn check(file: &str, bytes: &[u8]) -> Result<Report> {
    let entries = format::read(file, bytes)?;
    let all = || entries.iter().map(|(_, entry)| entry);
    let requests = all().filter(|entry| entry.times().is_some()).count();
    let unknown = all().filter(|entry| entry.is_unknown()).count();
    if requests == unknown {
        bail!(
            "{file} has no request with a known outcome, so there is nothing to check; \
             record a history while the servers answer"
        );
    }
    let schedule = schedule::format::read(file, SCHEDULE)?;
    let mut facts = Facts::new(&schedule, &Config::new(Vec::new()));
    // The servers' settings are unknown, so no check may rely on them.
    facts.mixed = true;
    Ok(Report {
        requests,
        unknown,
        jobs: all().filter_map(job_of).collect::<BTreeSet<_>>().len(),
        runs: entries.len() - requests,
        violation: first_violation(&translate::events(&entries), facts),
    })
}

fn job_of(entry: &Entry) -> Option<&str> {
    match entry {
        Entry::Submit {
            outcome: SubmitOutcome::Accepted { job },
            ..
        }
        | Entry::Read {
            job,
            outcome: ReadOutcome::Found { .. },
            ..
        }
        | Entry::Run { job, .. } => Some(job),
        Entry::Submit { .. } | Entry::Read { .. } => None,
    }
}

fn first_violation(events: &[Event], mut facts: Facts) -> Option<(Violation, Option<u64>)> {
    let mut oracles = Oracles::default();
    let mut oracles = oracles.of_client_history();
    for event in events {
        let observation = event.observation();
        facts.observe(event.at, &observation);
        for oracle in &mut oracles {
            if oracle.listens() & kinds::of(&observation) != 0
                && let Err(violation) = oracle.seen(event.at, &observation, &facts)
            {
                return Some((violation, Some(event.line)));
            }
        }
    }
    let ran = Ran {
        events: events.len() as u64,
        simulated: facts.at.since(Time::ZERO),
        store: StoreModel::new(),
    };
    let mut ends = oracles.iter_mut();
    ends.find_map(|oracle| Some((oracle.end(facts.at, &ran, &facts).err()?, None)))
}
