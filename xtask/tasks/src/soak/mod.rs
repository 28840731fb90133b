//! `soak`: a month of a site in an hour. Checks every result, and that every resource levels off.

mod account;
mod callbacks;
mod credentials;
mod faults;
mod periods;
mod plot;
mod probes;
mod series;
mod site;
mod stores;
mod team;
mod trend;
mod work;

use crate::{BenchCommon, DriverAccess, Verdict, bench, say};
use account::Account;
use anyhow::{Context, Result};
use callbacks::Receiver;
use clap::Args;
use doyen_tests::program::target;
use faults::Fault;
use futures_util::future::join_all;
use periods::Periods;
use serde_json::{Map, Value};
use series::Samples;
use site::{SoakCluster, Tools};
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use stores::Pair;
use team::{TEAMS, Team};
use tokio::time::{MissedTickBehavior, interval};
use work::Work;

const HELP: &str = "Examples:
  cargo xtask soak --minutes 60 --json   a month of a site in an hour, on ZooKeeper with HDFS
  cargo xtask soak --stores postgres-s3 --driver-access servers
  cargo xtask soak --minutes 10 --leak   must fail: a job leaks heap, threads and descriptors

Needs:
  The prerequisites of the Spark tests, a JDK 17 for jcmd, and root to measure the servers. Give the
  run a core. If it is starved, the teams fall behind, and the history grows when they catch up.

What runs:
  Three servers run on loopback, with tokens, quotas and TLS on all ports. A day is a thirtieth of
  the run, between 40 s and 2 min. The history is kept for two days and cleaned twice a day. Tokens
  and certificates last four days, and are renewed daily. Only these periods are compressed: an hour
  has about 4,500 jobs.

  Two teams each keep a Spark context (local[2]) and a `process` context for the whole run. They
  send Scala and Python jobs in ever new builds, executables, queries, applications, Livy's sessions
  and batches, and Spark Connect queries. They also use data files, callbacks, logs, events, the
  console and short-lived contexts. Every result is checked. A request that meets a fault is
  repeated for five minutes.

  Every second day has a fault: a server is killed or restarted, the singleton holder is paused, a
  driver is killed, or a store has an outage. A new process would hide a leak, so two servers and
  both Spark contexts are never ended. Cluster mode, Kerberos and network partitions are not
  covered.

What is measured:
  anonymous memory, descriptors, threads   of each server, lasting driver, keeper, JVM and store,
                                           and of a context's largest Python
  heap, metaspace                          of each of these JVMs, after a full collection
  processes                                of the site, and of each lasting context
  files, size                              of each folder of the data directory
  records of each kind, objects, their     of the stores
  size, the disk

  The first 40% of a run are its warm-up, and the rest is cut into three windows. A series grows if
  its lower quartile rises from each window to the next by more than noise, such as five
  descriptors, or both 5% and 1 MiB of memory (xtask/tasks/src/soak/series.rs). A slower leak needs
  a longer run. Two slower rises are known: a server's bounded caches still fill after an hour, and
  Java's class loaders remember the class names of every Scala statement.

Fields of --json (the exit code is 1 unless the first four lists are empty):
  growing   each `series` that grows, with its `levels` in the three windows
  lost      accepted work that vanished before its retention ended or did not end; a missing
            callback, event or line of a log
  doubled   code that ran twice, except as a later attempt of its job after a restart
  wrong     wrong results and responses, a server that exited, work that never succeeded, series
            with too few samples
  bounded   series that rise towards a `bound` which a run does not reach or check: rotated logs,
            caches, the stores' own memory and disk
  unknown   work that a fault cut short without breaking a promise, such as a stream of events
  checked   how often each kind of work was right
  series, samples, faults
            their numbers
  output    the folder with result.json, the drawing soak.svg, samples.jsonl, journal.log, and the
            logs of servers and drivers. An interrupted run leaves all of these but result.json";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How long the teams work. Below 10, what is still warming up may be listed as growing.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=10_080))]
    minutes: u32,
    /// The metadata store and the binary store.
    #[arg(long, value_enum, default_value_t)]
    stores: Pair,
    /// How drivers reach the stores.
    #[arg(long, value_enum, default_value_t)]
    driver_access: DriverAccess,
    /// Let one team's Scala jobs leak heap, a thread and a descriptor each. The run must then fail.
    #[arg(long)]
    leak: bool,
    /// Where samples, drawing and logs go [default: a new folder in target/soak]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
}

/// What the tasks of a run share.
struct Run {
    periods: Periods,
    tools: Tools,
    credentials: credentials::Credentials,
    receiver: Receiver,
    account: Account,
}

/// # Errors
/// The site does not come up.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    // Servers are not dumpable, so nobody else can count their descriptors.
    if !rustix::process::geteuid().is_root() {
        say::note(
            "warning: without root, the memory, descriptors and threads of servers are not measured",
        );
    }
    let name = format!(
        "soak/{}-{}",
        bench::name(&options.stores),
        std::process::id()
    );
    let output = options
        .output
        .clone()
        .unwrap_or_else(|| target().join(name));
    let output = std::path::absolute(output)?;
    fs::create_dir_all(&output)?;
    say::note(format!("samples, drawing and logs: {}", output.display()));
    let periods = Periods::of(options.minutes);
    let tools = async { Tools::prepare(options.common.profile.into()) };
    let tools = say::step("build doyen and the jobs", tools).await?;
    let run = Run {
        periods,
        credentials: credentials::Credentials::new(&tools.doyen, periods)?,
        tools,
        receiver: Receiver::bind().await?,
        account: Account::create(&output)?,
    };
    let mut samples = Samples::create(&output)?;
    let soak = async {
        let mut site = say::step(
            "start the site",
            SoakCluster::start(&options, &run, &output),
        )
        .await?;
        if let Err(error) = soak(&options, &run, &mut site, &mut samples).await {
            run.account.wrong(format!("the run ended early: {error:#}"));
        }
        anyhow::Ok(())
    };
    tokio::select! {
        biased;
        Err(error) = run.credentials.keep_renewing() => run.account.wrong(format!("{error:#}")),
        Err(error) = run.receiver.serve() => run.account.wrong(format!("{error:#}")),
        outcome = soak => outcome?,
    }

    let mut result = Map::new();
    result.insert("minutes".to_owned(), options.minutes.into());
    result.insert("stores".to_owned(), bench::name(&options.stores).into());
    result.insert(
        "driver_access".to_owned(),
        bench::name(&options.driver_access).into(),
    );
    result.insert("leak".to_owned(), options.leak.into());
    result.insert("output".to_owned(), output.display().to_string().into());
    samples.report(&run.account, &mut result);
    run.account.report(&mut result)?;
    let is_empty = |name: &str| result[name].as_array().is_some_and(Vec::is_empty);
    let is_good = ["growing", "lost", "doubled", "wrong"]
        .into_iter()
        .all(is_empty);
    fs::write(
        output.join("result.json"),
        format!("{:#}\n", Value::from(result.clone())),
    )?;
    bench::report(&options.common, result);
    Ok(Verdict::of(is_good))
}

async fn soak(
    options: &Options,
    run: &Run,
    site: &mut SoakCluster,
    samples: &mut Samples,
) -> Result<()> {
    let teams = [0, 1].map(|index| Team::new(run, index, site.doors(), options.leak && index == 0));
    for (team, name) in teams.iter().zip(TEAMS) {
        let contexts = async { team.set_up().await.map_err(anyhow::Error::msg) };
        site.contexts
            .extend(say::step(format!("start the contexts of {name}"), contexts).await?);
    }
    // A probe that cannot work shall not cost a whole run.
    say::step("try the probes", probes::read(site)).await?;
    let start = run.account.begin();
    let end = start + run.periods.run;
    let work = teams
        .iter()
        .flat_map(|team| Work::ALL.map(|work| work.repeat(team, end)));
    let work = async { Ok(join_all(work).await) };
    tokio::try_join!(work, operate(run, site, samples, start)).map(drop)
}

/// Takes samples, and injects a fault now and then between two of them.
async fn operate(
    run: &Run,
    site: &mut SoakCluster,
    samples: &mut Samples,
    start: Instant,
) -> Result<()> {
    let mut ticks = interval(run.periods.sample_interval());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut faults = Fault::ALL.into_iter().cycle();
    let mut last_fault = Duration::ZERO;
    loop {
        ticks.tick().await;
        let now = start.elapsed();
        if now >= run.periods.run {
            return Ok(());
        }
        for (index, code) in site.cluster.restart_ended()? {
            run.account
                .wrong(format!("server {index} has exited with {code:?}"));
        }
        match probes::read(site).await {
            Ok(sample) => samples.add(now, sample)?,
            Err(error) => run.account.note(&format!("no sample: {error:#}")),
        }
        if now >= last_fault + run.periods.fault_interval()
            && let Some(fault) = faults.next()
        {
            last_fault += run.periods.fault_interval();
            run.account.note(&format!("fault: {fault:?}"));
            samples.mark_fault(start.elapsed());
            let injected = fault.inject(site).await;
            injected.with_context(|| format!("after {fault:?}"))?;
        }
    }
}
