//! `chaos --lost-commits`: PostgreSQL repeatedly loses commits under running servers.

use super::Options;
use super::plan::SERVERS;
use crate::say::{self, Step};
use crate::{Verdict, bench};
use anyhow::Result;
use doyen_core::splitmix::SplitMix64;
use doyen_tests::cluster;
use doyen_tests::fixtures::{CONTEXT, SOON};
use doyen_tests::lost_commits::LossySite;
use doyen_tests::program::target;
use doyen_tests::services::postgres::Postgres;
use serde_json::Map;
use std::path::Path;
use std::time::{Duration, Instant};

const REQUEST_INTERVAL: Duration = Duration::from_millis(150);
/// The seconds that jobs take, so that some span each copy.
const DURATIONS: [&str; 4] = ["0", "0.3", "1", "2.5"];

struct Run {
    site: LossySite,
    random: SplitMix64,
    /// Every cluster id that the site has had.
    clusters: Vec<String>,
    /// The last base backup, if the primary is still on its timeline.
    backup: Option<Postgres>,
    promotions: usize,
    restores: usize,
    /// The longest time from a loss until all servers were ready.
    longest: Duration,
}

pub(super) async fn run(options: &Options, program: &Path) -> Result<Verdict> {
    let mut settings = cluster::Options::new(program, SERVERS);
    settings.extra += options.driver_access.settings();
    let site = say::step("start the site", LossySite::start(settings)).await?;
    let mut run = Run {
        clusters: Vec::from_iter(site.cluster_id()?),
        site,
        random: SplitMix64(options.seed),
        backup: None,
        promotions: 0,
        restores: 0,
        longest: Duration::ZERO,
    };
    let step = Step::begin(format!("{} minutes of lost commits", options.minutes));
    let stuck = run.until(Duration::from_secs(options.minutes * 60)).await;
    step.done(format!("{} losses", run.promotions + run.restores));
    let mut wrong = run.site.client.violations();
    let (jobs, batches) = run.site.client.counts();
    let result = [
        ("promotions", run.promotions),
        ("restores", run.restores),
        ("jobs", jobs),
        ("batches", batches),
        ("doubled", wrong.len()),
        ("longest_gap_ms", usize::try_from(run.longest.as_millis())?),
    ];
    let result = Map::from_iter(result.map(|(name, value)| (name.to_owned(), value.into())));
    wrong.extend(stuck.err().map(|error| format!("{error:#}")));
    for text in &wrong {
        say::note(format!("!! {text}"));
    }
    if !wrong.is_empty() {
        let folder = target().join(format!("chaos/lost-commits-{}", options.seed));
        std::fs::create_dir_all(&folder)?;
        run.site.cluster.save_logs(&folder)?;
        say::note(format!("the servers' logs: {}", folder.display()));
    }
    bench::report(&options.common, result);
    Ok(Verdict::of(wrong.is_empty()))
}

impl Run {
    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.random.next() % limit as u64).unwrap_or(0)
    }

    async fn until(&mut self, limit: Duration) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < limit {
            self.work(1_000..3_000).await?;
            let mut what = self.lose_commits().await?.to_owned();
            let lost = Instant::now();
            if self.below(3) == 0 {
                self.kill_during_repair().await?;
                what += ", and all servers are killed during the repair";
            }
            let cluster = self.site.until_repaired(&self.clusters).await?;
            self.clusters.push(cluster);
            self.longest = self.longest.max(lost.elapsed());
            let at = lost.duration_since(start).as_secs_f64();
            let took = lost.elapsed().as_secs_f64();
            say::note(format!("{at:7.1} s  {what}; up again after {took:.1} s"));
            let api = self.site.cluster.api(0);
            self.site.client.create_batch(&api).await?;
            api.wait_context(CONTEXT, &["RUNNING"], SOON).await?;
        }
        // A job that would run again gets the time for it.
        self.work(5_000..5_001).await?;
        let api = self.site.cluster.api(0);
        self.site.client.until_all_ended(&api).await
    }

    async fn lose_commits(&mut self) -> Result<&'static str> {
        let choice = self.below(5);
        if choice < 3 {
            let standby = self.site.standby().await?;
            self.work(500..2_000).await?;
            standby.lag();
            self.work(200..6_000).await?;
            self.site.promote(standby)?;
            self.promotions += 1;
            self.backup = None;
            return Ok("a lagging standby is promoted");
        }
        let (backup, what) = match self.backup.take() {
            Some(backup) => (backup, "the last base backup is restored again"),
            None => (self.site.back_up()?, "a base backup is restored"),
        };
        self.work(200..6_000).await?;
        self.site.restore(&backup).await?;
        self.restores += 1;
        self.backup = Some(backup);
        Ok(what)
    }

    async fn kill_during_repair(&mut self) -> Result<()> {
        let after = Duration::from_millis(1_500 + self.below(4_000) as u64);
        self.site.cluster.look_after(after).await?;
        for server in 0..SERVERS {
            self.site.cluster.restart_ended()?;
            self.site.cluster.kill(server).await?;
            self.site.cluster.start_server(server)?;
        }
        Ok(())
    }

    /// Submits jobs and batches at any server, for some milliseconds of this range.
    async fn work(&mut self, millis: std::ops::Range<usize>) -> Result<()> {
        let lasts = Duration::from_millis((millis.start + self.below(millis.len())) as u64);
        let start = Instant::now();
        while start.elapsed() < lasts {
            let server = self.below(SERVERS);
            let api = self.site.cluster.api(server);
            let duration = DURATIONS[self.below(DURATIONS.len())];
            self.site.client.submit(&api, duration).await?;
            if self.below(8) == 0 {
                self.site.client.create_batch(&api).await?;
            }
            tokio::time::sleep(REQUEST_INTERVAL).await;
            self.site.client.poll(&api).await?;
        }
        Ok(())
    }
}
