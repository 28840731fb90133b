//! Every clean partition of a small cluster with every second fault at every timer's boundary, and
//! their outcomes as a table, CSV and JSON.

use super::exploration::Outcome;
use super::scenarios::{self, server};
use super::table;
use crate::schedule::delays;
use crate::schedule::model::{At, Fault, FaultKind, Schedule, Topology};
use crate::schedule::second_fault::{SecondFault, last_change, offsets};
use doyen_core::config::Times;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const START_INTERVAL_MS: u64 = 100;
/// When the partition begins.
const FORMED: At = At::from_secs(8);
/// How long `lasting_service` judges a run.
const JUDGED: Duration = Duration::from_secs(2);

/// The servers of each side, by index.
type Sides = Vec<Vec<usize>>;

/// A partition and its second fault.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    servers: usize,
    sides: Sides,
    fault: SecondFault,
    target: usize,
    /// The time from the partition to the second fault.
    offset: Duration,
}

impl Case {
    /// Every case on this many servers.
    pub(crate) fn all(servers: usize, times: &Times) -> Vec<Self> {
        let mut cases = Vec::new();
        for sides in partitions(servers) {
            for fault in SecondFault::ALL {
                let targets = sides.iter().flat_map(|side| match fault {
                    SecondFault::CommonOutage => &side[..1],
                    // A lone server is isolated already, and isolating either of two is the same.
                    SecondFault::Isolation if side.len() <= 2 => &side[1..],
                    _ => &side[..],
                });
                for &target in targets {
                    cases.extend(offsets(times).into_iter().map(|offset| Self {
                        servers,
                        sides: sides.clone(),
                        fault,
                        target,
                        offset,
                    }));
                }
            }
        }
        cases
    }

    /// The sides in words: `s1s3-s2`.
    fn partition(&self) -> String {
        let side = |side: &Vec<usize>| {
            side.iter()
                .map(|index| server(*index).to_string())
                .collect()
        };
        self.sides
            .iter()
            .map(side)
            .collect::<Vec<String>>()
            .join("-")
    }

    fn name(&self) -> String {
        let fault = self.fault.name();
        let target = server(self.target);
        format!(
            "{}-{fault}-{target}-{}ms",
            self.partition(),
            self.offset.as_millis()
        )
    }

    /// How long the faults must stay unchanged for `lasting_service` to judge them.
    pub(crate) fn hold(&self, times: &Times) -> Duration {
        let may_end_the_survivors =
            matches!(self.fault, SecondFault::Crash | SecondFault::StoreLoss)
                && self.sides.contains(&vec![self.target])
                && self.offset + times.member_heartbeat_interval()
                    >= times.unreachable_after() + times.stable_after;
        // The first seed node has the first turn, unless it is the target.
        let bootstrap =
            may_end_the_survivors.then(|| delays::bootstrap(times, usize::from(self.target == 0)));
        delays::resolution(times, 1) + bootstrap.unwrap_or_default() + JUDGED
    }

    /// The faults are repaired `hold` after their last change.
    pub(crate) fn schedule(&self, times: &Times, hold: Duration) -> Schedule {
        let named = |side: &Vec<usize>| side.iter().copied().map(server).collect();
        let sides: Vec<Vec<_>> = self.sides.iter().map(named).collect();
        let mut faults = self.fault.faults(
            FORMED.after(self.offset),
            server(self.target),
            &sides,
            times,
        );
        let topology = Topology::Sides(sides);
        let refuses = false;
        faults.insert(0, Fault::new(FORMED, FaultKind::Cut { topology, refuses }));
        let heal = last_change(&faults).after(hold);
        schedule(self.name(), self.servers, faults, heal)
    }
}

/// The cluster of every case on this many servers, up to its partition.
pub(crate) fn intact(servers: usize) -> Schedule {
    schedule("intact".to_owned(), servers, Vec::new(), FORMED)
}

/// All have one seed, so the servers join in the same order in every case.
fn schedule(name: String, servers: usize, faults: Vec<Fault>, heal: At) -> Schedule {
    let mut schedule = scenarios::schedule(name, 1, servers, faults, heal);
    for (index, server) in (0..).zip(&mut schedule.servers) {
        server.start = At::from_millis(index * START_INTERVAL_MS);
    }
    schedule
}

/// Every way to divide the servers into two or more sides.
fn partitions(servers: usize) -> Vec<Sides> {
    let mut all = vec![Sides::new()];
    for server in 0..servers {
        for mut sides in std::mem::take(&mut all) {
            for side in 0..sides.len() {
                let mut joined = sides.clone();
                joined[side].push(server);
                all.push(joined);
            }
            sides.push(vec![server]);
            all.push(sides);
        }
    }
    all.retain(|sides| sides.len() > 1);
    all
}

/// The outcomes of each case, one for each variant.
#[derive(Debug)]
pub(crate) struct Outcomes<'a> {
    pub(crate) variants: Vec<String>,
    pub(crate) rows: Vec<(&'a Case, Vec<Outcome>)>,
}

impl Outcomes<'_> {
    /// How many cases of each size and second fault had each outcome, by variant.
    fn counts(&self) -> BTreeMap<(usize, SecondFault, Outcome), Vec<usize>> {
        let mut counts = BTreeMap::new();
        for (case, outcomes) in &self.rows {
            for (variant, outcome) in outcomes.iter().enumerate() {
                let line = counts.entry((case.servers, case.fault, *outcome));
                line.or_insert_with(|| vec![0; outcomes.len()])[variant] += 1;
            }
        }
        counts
    }

    pub(crate) fn table(&self) -> String {
        let lines = self
            .counts()
            .into_iter()
            .map(|((servers, fault, outcome), counts)| {
                let titles = [
                    servers.to_string(),
                    fault.name().to_owned(),
                    outcome.name().to_owned(),
                ];
                titles
                    .into_iter()
                    .chain(counts.iter().map(usize::to_string))
                    .collect()
            });
        let header = ["servers", "second fault", "outcome"].map(str::to_owned);
        table([&header[..], &self.variants].concat(), lines)
    }

    /// One row for each case and variant.
    pub(crate) fn csv(&self) -> anyhow::Result<Vec<u8>> {
        let mut writer = csv::Writer::from_writer(Vec::new());
        let mut write = |record: [&str; 7]| writer.write_record(record);
        write([
            "servers",
            "sides",
            "second_fault",
            "target",
            "after_ms",
            "variant",
            "outcome",
        ])?;
        for (case, outcomes) in &self.rows {
            let servers = case.servers.to_string();
            let sides = case.partition();
            let fault = case.fault.name();
            let target = server(case.target).to_string();
            let after = case.offset.as_millis().to_string();
            for (variant, outcome) in self.variants.iter().zip(outcomes) {
                write([
                    &servers,
                    &sides,
                    fault,
                    &target,
                    &after,
                    variant,
                    outcome.name(),
                ])?;
            }
        }
        Ok(writer.into_inner()?)
    }

    /// The content of the table, for programs.
    pub(crate) fn summary(&self) -> Value {
        let mut outcomes = Vec::new();
        for ((servers, fault, outcome), counts) in self.counts() {
            let counts = self.variants.iter().zip(counts);
            outcomes.extend(
                counts
                    .filter(|(_, count)| *count > 0)
                    .map(|(variant, count)| {
                        json!({
                            "servers": servers,
                            "second_fault": fault.name(),
                            "variant": variant,
                            "outcome": outcome.name(),
                            "cases": count,
                        })
                    }),
            );
        }
        json!({ "cases": self.rows.len(), "outcomes": outcomes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::check::check;
    use std::collections::BTreeSet;

    #[test]
    fn cases_are_complete_valid_and_distinct() {
        assert_eq!(
            [2, 3, 4, 5].map(|servers| partitions(servers).len()),
            [1, 4, 14, 51]
        );
        let times = Times::default();
        let faults = |case: &Case| {
            let schedule = case.schedule(&times, case.hold(&times));
            check(&schedule).unwrap();
            format!("{:?}", schedule.faults)
        };
        let distinct: BTreeSet<_> = Case::all(3, &times).iter().map(faults).collect();
        assert_eq!(distinct.len(), 576);
    }
}
