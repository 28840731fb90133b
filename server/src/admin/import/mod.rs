//! `doyen import`: copies the binaries and the job history of a spark-jobserver site.
//!
//! The old site is only read. Each binary and each job is written in one guarded transaction, after
//! its objects, so an import may be interrupted, repeated, and run while both sites serve.
//!
//! | module | job |
//! | --- | --- |
//! | `source`, `site` | what is read, and from which store |
//! | `zookeeper`, `postgres`, `rest`, `folder`, `java` | spark-jobserver's formats |
//! | `binaries`, `jobs`, `contexts` | what becomes of each record |
//! | `target`, `report` | Doyen's stores; the outcome |

mod binaries;
mod contexts;
mod folder;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod java;
mod jobs;
mod postgres;
mod report;
mod rest;
mod site;
mod source;
mod target;
mod zookeeper;

pub(crate) use jobs::JobRules;
pub(crate) use report::Report;
pub(crate) use rest::RestSource;

use anyhow::anyhow;
use contexts::Contexts;
use doyen_config::predecessor::Predecessor;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use futures_util::{StreamExt, stream};
use indicatif::{ProgressBar, ProgressStyle};
use report::{Counts, Outcome, Problem};
use site::Site;
use source::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use target::Target;

/// Few enough not to crowd out the clients of either site.
const RECORDS_AT_ONCE: usize = 8;
const BINARIES_AT_ONCE: usize = 2;
/// How often progress is logged where no terminal shows a bar.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// What to import, and how.
pub(crate) struct Request {
    pub(crate) site: Predecessor,
    pub(crate) rest: Option<RestSource>,
    /// The zone of the times in spark-jobserver's tables.
    pub(crate) time_zone: String,
    pub(crate) rules: JobRules,
    pub(crate) contexts_file: Option<PathBuf>,
    pub(crate) is_dry_run: bool,
}

/// Imports into these stores. The error says why it stopped; what it had imported stays.
pub(crate) async fn run(
    request: Request,
    metadata: Arc<dyn MetaDataDao>,
    binaries: Arc<dyn BinaryDao>,
) -> anyhow::Result<Report> {
    let imported = import(request, metadata, binaries).await;
    imported.map_err(|(Error::Record(reason) | Error::Fatal(reason))| anyhow!(reason))
}

async fn import(
    request: Request,
    metadata: Arc<dyn MetaDataDao>,
    objects: Arc<dyn BinaryDao>,
) -> Result<Report, Error> {
    let site = Site::open(request.site, request.rest, &request.time_zone).await?;
    let target = Target::open(metadata, objects, request.is_dry_run).await?;
    let mut problems = Vec::new();

    let names = site.metadata.binary_names().await?;
    let import = async |name: &str| binaries::import(&site, &target, name).await;
    let (binaries, _) = for_each("binary", names, BINARIES_AT_ONCE, &mut problems, import).await?;

    let ids = site.metadata.job_ids().await?;
    let import = async |id: &str| jobs::import(&site, &target, request.rules, id).await;
    let (jobs, unfinished_jobs) =
        for_each("job", ids, RECORDS_AT_ONCE, &mut problems, import).await?;

    let (contexts, warnings) = read_contexts(&site, &mut problems).await?;
    let running_contexts = contexts.names();
    if let Some(file) = &request.contexts_file {
        contexts.save(file)?;
    }

    problems.sort();
    Ok(Report {
        dry_run: request.is_dry_run,
        source: site.description,
        binaries,
        jobs,
        problems,
        unfinished_jobs,
        running_contexts,
        warnings,
    })
}

/// Also returns warnings about what the site does not show.
async fn read_contexts(
    site: &Site,
    problems: &mut Vec<Problem>,
) -> Result<(Contexts, Vec<String>), Error> {
    let ids = site.metadata.context_ids().await?;
    let mut contexts = Contexts::default();
    let collect = async |id: &str| contexts.collect(site, id).await;
    for_each("context", ids, RECORDS_AT_ONCE, problems, collect).await?;
    let mut warnings = Vec::new();
    match site.listed_contexts().await? {
        Some(names) => contexts.add_listed(names),
        None if contexts.names().is_empty() => warnings.push(
            "no running context is stored; with context-per-jvm = false spark-jobserver stores \
             none, and only --from-url finds their names"
                .to_owned(),
        ),
        None => {}
    }
    let unknown = contexts.names_without_settings();
    if !unknown.is_empty() {
        warnings.push(format!(
            "the settings of these contexts cannot be read, and --save-contexts leaves them empty: \
             {}; take them from spark.contexts or from the clients that create them",
            unknown.join(", ")
        ));
    }
    Ok((contexts, warnings))
}

/// Handles the records of one kind and shows the progress. Also returns those that are unfinished.
async fn for_each(
    kind: &'static str,
    mut names: Vec<String>,
    at_once: usize,
    problems: &mut Vec<Problem>,
    handle: impl AsyncFn(&str) -> Result<Outcome, Error>,
) -> Result<(Counts, Vec<String>), Error> {
    names.sort();
    let bar = ProgressBar::new(names.len() as u64).with_prefix(kind);
    if let Ok(style) = ProgressStyle::with_template("{prefix:8} {pos}/{len} {wide_bar} {eta} left")
    {
        bar.set_style(style);
    }
    bar.tick();
    let mut logged = Instant::now();
    let mut counts = Counts::default();
    let mut unfinished = Vec::new();
    let handle = &handle;
    let outcomes = names
        .iter()
        .map(|name| async move { (name, handle(name).await) });
    let mut outcomes = stream::iter(outcomes).buffered(at_once);
    while let Some((name, outcome)) = outcomes.next().await {
        let mut problem = |reason| {
            let name = name.clone();
            problems.push(Problem { kind, name, reason });
        };
        match outcome {
            Ok(Outcome::Imported) => counts.imported += 1,
            Ok(Outcome::Present) => counts.present += 1,
            Ok(Outcome::Expired) => counts.expired += 1,
            Ok(Outcome::Gone) => {}
            Ok(Outcome::Unfinished) => {
                counts.unfinished += 1;
                unfinished.push(name.clone());
            }
            Ok(Outcome::Partial(reason)) => {
                counts.partial += 1;
                problem(reason);
            }
            Err(Error::Record(reason)) => {
                counts.failed += 1;
                problem(reason);
            }
            Err(Error::Fatal(reason)) => {
                return Err(Error::Fatal(format!(
                    "stopped at {kind} {name}: {reason}; run the import again to continue"
                )));
            }
        }
        bar.inc(1);
        if bar.is_hidden() && logged.elapsed() >= LOG_INTERVAL {
            tracing::info!(
                kind,
                done = bar.position(),
                total = names.len(),
                "importing"
            );
            logged = Instant::now();
        }
    }
    bar.finish_and_clear();
    Ok((counts, unfinished))
}
