//! `chaos`: injects faults into a whole site, one after another, while a client checks its jobs.

mod floods;
mod history;
mod lost_commits;
mod plan;
mod report;
mod testbed;

use crate::say::{self, Step};
use crate::{BenchCommon, DriverAccess, Verdict, bench};
use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use doyen_tests::built::build_package;
use doyen_tests::load::{Account, Sample, longest_silence_ms, sum_up};
use doyen_tests::program::{build_doyen, target};
use doyen_tests::site::{FaultRecord, InfrastructureFault, Store};
use floods::Floods;
use plan::{Mode, Plan, Turn, ZOOKEEPERS};
use serde_json::{Map, Value};
use std::fs;
use std::time::{Duration, Instant};
use testbed::Testbed;

const METHOD: &str = "History:
  A client submits jobs and reads each accepted one at the end. During the faults another reads
  recent and older jobs and repeats submissions with their idempotency keys; its requests do not
  count towards availability. `doyen-sim history` checks target/chaos/seed-N/history.jsonl, and a
  violation fails the run. With --containers and --cluster-mode, requests may fail while a context
  restarts or all servers are down.

Floods:
  After the second fault, and then every fifteenth, context operations and submissions flood the
  servers directly for 8 s. None is repeated, so a submission that gets `overloaded` must never run.
  A flood may not move the singleton, restart a context or end a server. Its own requests may be
  refused or time out. The site has no logins, so other clients may get `overloaded` too, until 5 s
  after it. Give a debug build --flood-rate 0: floods can fail its requests and move its singleton.

Faults of --infrastructure, what must hold, and the problem that a /readyz must name:
  silent-commit        the last five bytes of a commit from the holder's host never arrive. Others
                       write, and the store closes the connection
  power-off-in-commit  the same, and that host loses power
  dead-name-server     the first name server is silent, and all connections to the store are closed
                       once. Three new contexts run a job; slow-lookup
  full-disk            on a server without drivers. Three new contexts run a job; host-broken
  drain                of the driver's server, and then its undo. The context moves, and three new
                       ones run elsewhere; host-drained
  store-outage         for 65 to 120 s. All servers are ready a minute after it; store-unavailable
  dead-standby         PostgreSQL's, for 30 to 60 s. The same, and the site holds at most 40
                       connections; standby-missing
  outdated-password    PostgreSQL's changes before the password file does; login-refused

  Every second fault is one of these, and each comes once before any comes again. The site has two
  name servers, small disks, a proxy before the store, and a stream in a context that restarts.
  Only power-off-in-commit and drain may restart it. Outside a restart, only store-outage and
  dead-standby may fail requests, until 5 s after all servers are ready; `overloaded` is then
  allowed for 45 s. On PostgreSQL, `double_holders` rests on the servers' logs alone; ZooKeeper's
  transaction log is checked too.

Lost commits:
  --lost-commits sometimes kills all three servers during their repair. The site must serve again.

Fields of --json:
  faults, jobs, lost, doubled, restarts, calls, failed_calls, longest_gap_ms, driver_access
  double_holders       epochs that were taken twice
  floods               they are counted in `faults`
  flood_answers        like `answers` of `bench overload`
  overloaded_calls     other requests that were refused in a flood; they are not in `calls`
  history              pass, violation or error: the check of what the clients observed. Also
                       history_requests, history_unknown, history_jobs, history_runs
  With --lost-commits: promotions, restores, jobs, batches, doubled, longest_gap_ms";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = METHOD)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How long faults go on.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    minutes: u64,
    /// Which faults; the same seed gives the same.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Requests each second in the floods between the faults; 0 for no floods.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(..=2_000))]
    flood_rate: u32,
    /// Add Spark in cluster mode, with Scala jobs and a stream in a supervised context. Also kills
    /// all servers at once, and powers off the driver's host.
    #[arg(long)]
    cluster_mode: bool,
    /// Run each server in a container (namespaces of this kernel), with a stream in a context that
    /// restarts. Also stops, kills and pauses the driver and its container.
    #[arg(long, conflicts_with = "cluster_mode")]
    containers: bool,
    /// Use this store, without HDFS, and add faults of the store, name servers and disks, and drains.
    #[arg(long, value_enum, value_name = "STORE", conflicts_with_all = ["cluster_mode", "containers"])]
    infrastructure: Option<StoreKind>,
    /// Inject only these of those faults, once each; separate them by commas.
    #[arg(long, value_name = "FAULT", requires = "infrastructure")]
    #[arg(value_delimiter = ',', value_parser = fault_named)]
    only: Vec<InfrastructureFault>,
    /// Instead of all other faults, promote lagging standbys of PostgreSQL and restore base backups
    /// under the running servers. Fails if a job runs after its end was seen, or a batch's id repeats.
    #[arg(long, conflicts_with_all = ["cluster_mode", "containers", "infrastructure"])]
    lost_commits: bool,
    /// How drivers reach the stores.
    #[arg(long, value_enum, default_value_t)]
    driver_access: DriverAccess,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum StoreKind {
    /// An ensemble of three.
    Zookeeper,
    /// A primary with a synchronous standby.
    Postgres,
}

fn fault_named(name: &str) -> Result<InfrastructureFault, String> {
    let all = InfrastructureFault::ALL;
    let found = all.into_iter().find(|fault| fault.name() == name);
    found.ok_or_else(|| {
        format!(
            "choose from {}",
            all.map(InfrastructureFault::name).join(", ")
        )
    })
}

impl Options {
    const fn mode(&self) -> Mode {
        match self.infrastructure {
            Some(StoreKind::Zookeeper) => Mode::Infrastructure(Store::ZooKeeper(ZOOKEEPERS)),
            Some(StoreKind::Postgres) => Mode::Infrastructure(Store::Postgres),
            None if self.cluster_mode => Mode::Cluster,
            None if self.containers => Mode::Containers,
            None => Mode::Hosts,
        }
    }

    fn turns(&self) -> Box<dyn Iterator<Item = Turn> + '_> {
        if self.only.is_empty() {
            return Box::new(Plan::new(self.seed, self.mode()));
        }
        Box::new(
            self.only
                .iter()
                .map(|fault| Turn::of_infrastructure(*fault, 0)),
        )
    }
}

/// # Errors
/// The site does not come up, or does not come back after a fault.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let step = Step::begin("build doyen and doyen-sim");
    let program = build_doyen(options.common.profile.into())?;
    if options.lost_commits {
        step.done("");
        return lost_commits::run(&options, &program).await;
    }
    let simulator = build_package("doyen-sim")?;
    step.done("");
    let mut testbed = Testbed::start(&program, options.mode(), options.driver_access).await?;
    let start = Instant::now();
    let step = Step::begin(format!("{} minutes of faults", options.minutes));
    let mut past = Vec::new();
    let mut floods = Floods::default();
    let stuck = inject(&options, &mut testbed, &mut floods, &mut past)
        .await
        .err();
    let restarts = testbed.restarts();
    let (site, mut account, history) = testbed.finish().await?;
    let of_floods = floods.settle(&mut account);
    step.done(format!("{} faults", past.len()));
    let mut wrong = site.double_holders()?;
    let mut result = lines(start, &past, &account);
    let doubles = wrong.len();
    result.insert("double_holders".to_owned(), doubles.into());
    result.insert("restarts".to_owned(), restarts.into());
    let access = bench::name(&options.driver_access);
    result.insert("driver_access".to_owned(), access.as_str().into());
    result.extend(of_floods);
    wrong.extend(site.violations().await);
    wrong.extend(floods.wrong);
    wrong.extend(stuck.map(|error| format!("{error:#}")));
    wrong.extend(account.lost.iter().chain(&account.doubled).cloned());
    wrong.extend(failures(start, &account.samples));

    let folder = target().join(format!("chaos/seed-{}", options.seed));
    fs::create_dir_all(&folder)?;
    let file = folder.join("history.jsonl");
    fs::write(&file, history)?;
    wrong.extend(history::check(&simulator, &file, &mut result));
    for text in &wrong {
        say::note(format!("!! {text}"));
    }
    say::note(format!("the clients' history: {}", file.display()));
    let page = folder.join("availability.html");
    fs::write(&page, report::html(start, &past, &account.samples, &access))?;
    say::note(format!("availability over time: {}", page.display()));
    if !wrong.is_empty() {
        site.cluster.save_logs(&folder)?;
        say::note(format!("the servers' logs: {}", folder.display()));
    }
    bench::report(&options.common, result);
    Ok(Verdict::of(wrong.is_empty()))
}

/// Faults and floods, until the time is over or the site does not come back.
async fn inject(
    options: &Options,
    testbed: &mut Testbed,
    floods: &mut Floods,
    past: &mut Vec<FaultRecord>,
) -> Result<()> {
    let start = Instant::now();
    let mut note = |fault: FaultRecord| {
        let took = fault.up.duration_since(fault.over).as_secs_f64();
        let at = fault.from.duration_since(start).as_secs_f64();
        say::note(format!(
            "{at:7.1} s  {}; up again after {took:.1} s",
            fault.what
        ));
        past.push(fault);
    };
    for (faults, turn) in options.turns().enumerate() {
        if start.elapsed() > Duration::from_secs(options.minutes * 60) {
            break;
        }
        if options.flood_rate > 0 && Floods::is_due(faults) {
            let flood = testbed.flood(floods, options.flood_rate).await;
            note(flood.context("after a flood")?);
        }
        let fault = testbed.inject(turn).await;
        note(fault.with_context(|| format!("after {}", turn.fault))?);
    }
    Ok(())
}

/// Each call that failed, and when it was sent.
fn failures(start: Instant, samples: &[Sample]) -> impl Iterator<Item = String> {
    samples.iter().filter_map(move |sample| {
        let why = sample.failure.as_ref()?;
        let at = sample.sent.duration_since(start).as_secs_f64();
        let took = sample.took().as_secs_f64();
        let kind = sample.kind;
        Some(format!(
            "{kind:?} sent at {at:.1} s failed after {took:.1} s: {why}"
        ))
    })
}

/// The fields of the JSON summary, except those about singleton holders.
fn lines(start: Instant, past: &[FaultRecord], account: &Account) -> Map<String, Value> {
    let summary = sum_up(&account.samples);
    let jobs = account.samples.iter().filter(|s| s.job.is_some()).count();
    let end = past.last().map_or(start, |fault| fault.up);
    let gap = longest_silence_ms(&account.samples, &[0], start..=end, start);
    let values = [
        ("faults", past.len().into()),
        ("jobs", jobs.into()),
        ("lost", account.lost.len().into()),
        ("doubled", account.doubled.len().into()),
        ("calls", summary.calls.into()),
        ("failed_calls", summary.failed.into()),
        ("longest_gap_ms", gap.round().into()),
    ];
    let values = values.map(|(name, value)| (name.to_owned(), value));
    values.into_iter().collect()
}
