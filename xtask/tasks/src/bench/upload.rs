//! `bench upload`: the speed and the memory cost of uploading one large binary through a server.

use super::disk::write_seconds;
use super::machine::Machine;
use super::stats::rounded;
use super::{report, stop_cluster};
use crate::say::{self, Step};
use crate::{BenchCommon, Verdict};
use anyhow::{Context, Result, anyhow};
use clap::{Args, ValueEnum};
use doyen_tests::cluster::{self, Cluster};
use doyen_tests::http::{Call, Client};
use doyen_tests::procfs::{peak_bytes, resident_bytes};
use doyen_tests::program::{Profile, build_doyen, build_example};
use doyen_tests::services::hdfs::{self, Hdfs};
use serde_json::{Map, Value};
use std::process::Command;
use std::time::{Duration, Instant};

/// More than the slowest disk takes.
const UPLOADED_WITHIN: Duration = Duration::from_secs(600);
const MIB: u64 = 1024 * 1024;

const HELP: &str = "\
Method:
One server takes the binary. It hashes it with SHA-256, so the rate depends on whether the \
processor has instructions for that.

Fields of --json:
`size_mib`, `mib_per_second`: of the upload.
`rss_growth_mib`: of the server.
`bare_mib_per_second`: the disk or the HDFS client alone.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// Where binaries are stored.
    #[arg(long, value_enum, default_value = "files")]
    store: StoreKind,
    /// How large the binary is, in MiB.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..=4096))]
    mib: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum StoreKind {
    /// Files of this host; the disk alone is measured beside it.
    Files,
    /// An HDFS with one DataNode, on this machine; `hdfs-native` alone is measured beside it.
    Hdfs,
}

/// # Errors
/// Server or HDFS do not come up, or the upload fails.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let profile = Profile::from(options.common.profile);
    let program = say::step("build doyen", async { build_doyen(profile) }).await?;
    let mut settings = cluster::Options::new(&program, 1);
    settings.extra = format!(
        "akka.http.server {{ parsing.max-content-length = {}, idle-timeout = 700 s\n\
         request-timeout = {} s }}\n",
        options.mib * MIB,
        UPLOADED_WITHIN.as_secs(),
    );
    let hdfs = match options.store {
        StoreKind::Files => None,
        StoreKind::Hdfs => {
            let step = Step::begin("start HDFS");
            let hdfs =
                Hdfs::start(hdfs::Options::default(), &mut |text| step.progress(text)).await?;
            step.done("");
            settings.use_hdfs(&hdfs);
            Some(hdfs)
        }
    };
    let cluster = say::step("start a server", Cluster::start(settings)).await?;
    let machine = Machine::before();
    let (seconds, growth) = say::step("upload", upload(&cluster, options.mib)).await?;
    let mib =
        |bytes: u64| u32::try_from(bytes / 1024).map_or(f64::INFINITY, |k| f64::from(k) / 1024.0);
    let size = mib(options.mib * MIB);
    let mut result = Map::new();
    let mut add = |name: &str, value: Value| result.insert(name.to_owned(), value);
    add(
        "store",
        if hdfs.is_some() { "hdfs" } else { "files" }.into(),
    );
    add("size_mib", options.mib.into());
    add("rss_growth_mib", rounded(mib(growth)).into());
    add("mib_per_second", rounded(size / seconds).into());
    let bare = match &hdfs {
        Some(hdfs) => say::step("hdfs-native alone", bare(profile, hdfs, options.mib)).await?,
        None => say::step("the disk alone", write_seconds(cluster.path(), options.mib)).await?,
    };
    add("bare_mib_per_second", rounded(size / bare).into());
    machine.after(&options.common, &mut result);
    stop_cluster(cluster).await?;
    report(&options.common, result);
    Ok(Verdict::Good)
}

/// Returns the seconds, and the server's peak growth of memory in bytes.
async fn upload(cluster: &Cluster, mib: u64) -> Result<(f64, u64)> {
    let server = cluster.server(0);
    let pid = server.pid().context("the server has ended")?;
    let bytes = usize::try_from(mib * MIB)?;
    let call = Call::post("/binaries/large", vec![0; bytes]);
    let call = call.header("content-type", "application/x-executable");
    let before = resident_bytes(pid)?;
    let begun = Instant::now();
    let client = Client::new(server.http_address());
    let answer = client.call_within(call, UPLOADED_WITHIN).await?;
    answer.expect(&[201])?;
    let seconds = begun.elapsed().as_secs_f64();
    Ok((seconds, peak_bytes(pid)?.saturating_sub(before)))
}

/// The seconds to write the same bytes without a server.
async fn bare(profile: Profile, hdfs: &Hdfs, mib: u64) -> Result<f64> {
    let mut command = Command::new(build_example(profile, "hdfs_put")?);
    command.env("HADOOP_CONF_DIR", hdfs.config_dir());
    command.args([format!("{}/bare", hdfs.url()), mib.to_string()]);
    let output = command.output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    text.trim().parse().map_err(|_| {
        let words = String::from_utf8_lossy(&output.stderr);
        anyhow!("hdfs_put ended with {}: {words}", output.status)
    })
}
