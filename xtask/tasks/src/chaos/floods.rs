//! Floods between the faults, and what they may not do.

use super::plan::SERVERS;
use anyhow::Result;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::drivers;
use doyen_tests::load::flood::{Exchange, count_answers, served};
use doyen_tests::load::{Account, Auditor};
use doyen_tests::site::FaultRecord;
use serde_json::{Map, Value, json};
use std::ops::Range;
use std::time::{Duration, Instant};

const LASTS: Duration = Duration::from_secs(8);
/// For this long after a flood, requests may still be refused.
pub(super) const DRAIN: Duration = Duration::from_secs(5);
/// For this long after a refusal HAProxy repeats no request, and a fault would fail some.
pub(super) const NO_RETRIES: Duration = Duration::from_secs(20);

/// The floods so far.
#[derive(Default)]
pub(super) struct Floods {
    times: Vec<Range<Instant>>,
    exchanges: Vec<Exchange>,
    pub(super) wrong: Vec<String>,
}

impl Floods {
    /// One follows the second fault, and then every fifteenth.
    pub(super) const fn is_due(faults: usize) -> bool {
        faults % 15 == 2
    }

    pub(super) async fn run(
        &mut self,
        cluster: &mut Cluster,
        auditor: &Auditor,
        per_second: u32,
    ) -> Result<FaultRecord> {
        let name = format!("flood-{}", self.times.len());
        let servers: Vec<_> = (0..SERVERS).map(|index| cluster.api(index)).collect();
        let epoch = cluster.state(0).await?.epoch;
        let pids = drivers(cluster);
        let from = Instant::now();
        let over = from + LASTS;
        self.times.push(from..over + DRAIN);
        let exchanges = auditor
            .flood(&servers, &name, per_second.into(), from..over)
            .await;
        let mut ended = cluster.come_back().await?;
        let up = Instant::now();
        ended.extend(cluster.look_after(DRAIN + NO_RETRIES).await?);
        for (has_happened, what) in [
            (
                cluster.state(0).await?.epoch != epoch,
                "moved the singleton",
            ),
            (
                drivers(cluster).iter().any(|pid| !pids.contains(pid)),
                "restarted a context",
            ),
            (!ended.is_empty(), "ended a server"),
            (served(&exchanges).next().is_none(), "had no request served"),
        ] {
            self.wrong
                .extend(has_happened.then(|| format!("{name} {what}")));
        }
        let what = format!("{name}: {}", json!(count_answers(&exchanges)));
        self.exchanges.extend(exchanges);
        Ok(FaultRecord {
            what,
            from,
            over,
            up,
            ended,
        })
    }

    /// Takes the customer's refusals during floods out of the account. Returns the report's fields.
    pub(super) fn settle(&self, account: &mut Account) -> Map<String, Value> {
        let refused: usize = self
            .times
            .iter()
            .map(|time| account.excuse_flood(time))
            .sum();
        let values = [
            ("floods", json!(self.times.len())),
            ("flood_answers", json!(count_answers(&self.exchanges))),
            ("overloaded_calls", json!(refused)),
        ];
        Map::from_iter(values.map(|(name, value)| (name.to_owned(), value)))
    }
}
