//! `bench follow`: the memory that followers of logs and events cost a server.

use super::machine::Machine;
use super::stats::rounded;
use super::{report, stop_cluster};
use crate::say;
use crate::{BenchCommon, Verdict};
use anyhow::{Context, Result, ensure};
use clap::Args;
use doyen_tests::api::Api;
use doyen_tests::cluster::{self, Cluster};
use doyen_tests::fixtures::executable;
use doyen_tests::follow::Follower;
use doyen_tests::procfs::{processor_time, resident_bytes};
use doyen_tests::program::{Profile, build_doyen};
use serde_json::{Map, Value, json};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

/// Prints about 20 KB a second until it is killed.
const CHATTY_JOB: &str = "#!/bin/sh\nwhile :; do seq 1000000 1000500; sleep 0.2; done\n";
const CONTEXT: &str = "followed";
const SUBMIT_INTERVAL: Duration = Duration::from_millis(50);

const HELP: &str = "\
Method:
Half of the clients follow the logs of jobs that print steadily. The others follow the events of \
short jobs that are submitted all the time.

Fields of --json:
`rss_before_mib`, `rss_growth_mib`, `cpu_percent`: of the server.
`followers`, `logs`: the options.
`received_mib`: by all followers.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How many clients follow.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(2..=512))]
    followers: u16,
    /// Over how many jobs the followers of logs are spread.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=100))]
    logs: u16,
    /// How long they follow.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(5..))]
    seconds: u64,
}

/// # Errors
/// The server does not come up, or a follower is disconnected or gets nothing.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let program = build_doyen(Profile::from(options.common.profile))?;
    let mut site = cluster::Options::new(&program, 1);
    site.extra = format!(
        "spark.jobserver.max-jobs-per-context = {}",
        options.logs + 1
    );
    let cluster = say::step("start a server", Cluster::start(site)).await?;
    let api = cluster.api(0);
    let server = cluster.server(0).pid();
    let server = server.context("the server has ended")?;
    let jobs = say::step("start the jobs", start_jobs(&api, options.logs)).await?;

    let machine = Machine::before();
    let before = resident_bytes(server)?;
    let busy_before = processor_time(server)?;
    let begun = Instant::now();
    let mut peak = before;
    let end = begun + Duration::from_secs(options.seconds);
    let mut followers = JoinSet::new();
    for number in 0..usize::from(options.followers) {
        let path = match number % 2 {
            0 => format!("/jobs/{}/log?follow=true", jobs[number / 2 % jobs.len()]),
            _ => "/events".to_owned(),
        };
        followers.spawn(follow(Follower::open(&api, &path).await?, end));
    }
    let load = async {
        while Instant::now() < end {
            api.run_job(CONTEXT, "quick", "quick", &json!({})).await?;
            peak = peak.max(resident_bytes(server)?);
            sleep(SUBMIT_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    say::step(format!("follow for {} s", options.seconds), load).await?;
    let busy = processor_time(server)?.saturating_sub(busy_before);
    let busy = busy.as_secs_f64() * 100.0 / begun.elapsed().as_secs_f64();
    let received = followers.join_all().await.into_iter();
    let received: u64 = received.sum::<Result<u64>>()?;

    let mut result = Map::new();
    let values: [(&str, Value); 7] = [
        ("followers", options.followers.into()),
        ("logs", options.logs.into()),
        ("seconds", options.seconds.into()),
        ("rss_before_mib", mib(before)),
        ("rss_growth_mib", mib(peak - before)),
        ("cpu_percent", rounded(busy).into()),
        ("received_mib", mib(received)),
    ];
    result.extend(values.map(|(name, value)| (name.to_owned(), value)));
    machine.after(&options.common, &mut result);
    api.delete_context(CONTEXT).await?.expect(&[200, 202])?;
    stop_cluster(cluster).await?;
    report(&options.common, result);
    Ok(Verdict::Good)
}

async fn start_jobs(api: &Api, count: u16) -> Result<Vec<String>> {
    api.upload_executable("chatty", CHATTY_JOB).await?;
    api.upload_executable("quick", executable("quick_job")?)
        .await?;
    api.create_process_context(CONTEXT).await?;
    let mut jobs = Vec::new();
    for _ in 0..count {
        jobs.push(api.start_job(CONTEXT, "chatty", "main", &json!({})).await?);
    }
    Ok(jobs)
}

/// Reads until `end`; returns how many bytes came.
async fn follow(mut follower: Follower, end: Instant) -> Result<u64> {
    let mut bytes = 0;
    while let Ok(more) = timeout_at(end, follower.read()).await {
        ensure!(more?, "a follower's response ended early");
        bytes += std::mem::take(&mut follower.received).len() as u64;
    }
    // The first event alone is shorter.
    (bytes > 100)
        .then_some(bytes)
        .context("a follower got nothing")
}

fn mib(bytes: u64) -> Value {
    let kib = u32::try_from(bytes / 1024).unwrap_or(u32::MAX);
    rounded(f64::from(kib) / 1024.0).into()
}
