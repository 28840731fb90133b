//! `bench scale`: what one more member costs, and how soon all members learn of one that joins,
//! leaves or crashes.

use super::machine::Machine;
use super::stats::rounded;
use super::{report, start_cluster, stop_cluster};
use crate::say::Step;
use crate::{BenchCommon, Verdict};
use anyhow::{Result, bail};
use clap::Args;
use doyen_tests::api::MemberState;
use doyen_tests::cluster::{Cluster, STOP_WITHIN};
use doyen_tests::procfs::{loopback_bytes, resident_bytes};
use doyen_tests::running::Fault;
use doyen_tests::wait;
use serde_json::Map;
use std::time::{Duration, Instant};

const HELP: &str = "\
Method:
Traffic is the machine's loopback traffic divided by the number of members.

Fields of --json:
`members`: the option.
`join_seconds`, `leave_seconds`, `crash_seconds`: until all members know.
`bytes_per_second`, `rss_kib`: of an idle member.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How many servers.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(3..=16))]
    members: u8,
    /// How often one leaves, comes back, crashes and comes back; the longest times are reported.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
    /// How long the traffic at rest is counted.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(5..))]
    seconds: u64,
}

/// # Errors
/// The cluster does not come up, or does not settle after a change.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let members = usize::from(options.members);
    let mut cluster = start_cluster(&options.common, members).await?;
    let machine = Machine::before();
    let step = Step::begin(format!("{} s of rest", options.seconds));
    let start = Instant::now();
    let before = loopback_bytes()?;
    tokio::time::sleep(Duration::from_secs(options.seconds)).await;
    let bytes = loopback_bytes()?.saturating_sub(before);
    let rest = start.elapsed();
    step.done("");
    let resident = (0..members)
        .filter_map(|index| cluster.server(index).pid())
        .map(resident_bytes)
        .collect::<Result<Vec<u64>>>()?;

    let mut leave = Duration::ZERO;
    let mut crash = Duration::ZERO;
    let mut join = Duration::ZERO;
    let step = Step::begin(format!(
        "{} rounds of joins, leaves and crashes",
        options.rounds
    ));
    for round in 0..options.rounds {
        // Any server but the oldest: `bench failover` measures how the singleton moves.
        let victim = cluster.others(cluster.holder().await?)
            [usize::try_from(round).unwrap_or_default() % (members - 1)];
        leave = leave.max(gone(&mut cluster, victim, Fault::Terminate).await?);
        join = join.max(back(&mut cluster, victim).await?);
        crash = crash.max(gone(&mut cluster, victim, Fault::Kill).await?);
        join = join.max(back(&mut cluster, victim).await?);
    }
    step.done("");

    let mut result = Map::new();
    result.insert("members".to_owned(), members.into());
    for (name, took) in [
        ("join_seconds", join),
        ("leave_seconds", leave),
        ("crash_seconds", crash),
    ] {
        result.insert(name.to_owned(), rounded(took.as_secs_f64()).into());
    }
    let per_second = u128::from(bytes) * 1_000 / rest.as_millis().max(1);
    let per_member = u64::try_from(per_second).unwrap_or(u64::MAX) / u64::from(options.members);
    result.insert("bytes_per_second".to_owned(), per_member.into());
    let worst = resident.into_iter().max().unwrap_or_default();
    result.insert("rss_kib".to_owned(), (worst / 1024).into());
    machine.after(&options.common, &mut result);
    stop_cluster(cluster).await?;
    report(&options.common, result);
    Ok(Verdict::Good)
}

/// Ends a server. Returns the time until no other one sees it as reachable. A crashed server stays
/// a member for `stable-after`.
async fn gone(cluster: &mut Cluster, victim: usize, fault: Fault) -> Result<Duration> {
    let address = cluster.server(victim).address();
    let start = Instant::now();
    cluster.fault(victim, fault)?;
    let is_it = |member: &MemberState| member.address == address && member.reachable;
    wait::until("all know", STOP_WITHIN, async || {
        for index in cluster.others(victim) {
            let state = cluster.state(index).await?;
            if state.members.iter().any(is_it) {
                bail!("server {index} sees it as reachable");
            }
        }
        Ok(())
    })
    .await?;
    let took = start.elapsed();
    cluster.reap(victim, STOP_WITHIN).await?;
    Ok(took)
}

/// Starts it again. Returns the time until every member sees all as Up.
async fn back(cluster: &mut Cluster, victim: usize) -> Result<Duration> {
    let start = Instant::now();
    cluster.start_server(victim)?;
    let all: Vec<usize> = (0..cluster.len()).collect();
    cluster.wait_up(&all).await?;
    Ok(start.elapsed())
}
