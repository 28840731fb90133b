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
use site::{Site, Tools};
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use stores::Pair;
use team::{TEAMS, Team};
use tokio::time::{MissedTickBehavior, interval};
use work::Work;

#[derive(Args, Clone, Debug)]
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
        let mut site = say::step("start the site", Site::start(&options, &run, &output)).await?;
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

async fn soak(options: &Options, run: &Run, site: &mut Site, samples: &mut Samples) -> Result<()> {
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
async fn operate(run: &Run, site: &mut Site, samples: &mut Samples, start: Instant) -> Result<()> {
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
