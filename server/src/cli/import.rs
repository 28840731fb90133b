//! `doyen import`: its arguments, and its report.

use crate::admin::import::{JobRules, Report, Request, RestSource};
use crate::app;
use anyhow::bail;
use clap::{ArgGroup, Args};
use doyen_config::ConfigArgs;
use doyen_config::Settings;
use doyen_config::predecessor::{MetadataSource, Predecessor};
use doyen_support::exit;
use doyen_support::text::{fail, line, rendered, table, width};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use url::Url;

/// The import ran to its end, and lists something that it could not bring.
const INCOMPLETE: u8 = 3;
/// Of more jobs with the same problem, only the first is named.
const JOBS_NAMED_MAX: usize = 5;

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen import --config site.conf --from /opt/jobserver/prod.conf --dry-run
  doyen import --config site.conf --from /opt/jobserver/prod.conf
  doyen import --config site.conf --from-url http://127.0.0.1:8090

--config is Doyen's configuration; a server must have been started with it.
--from reads ZooKeeper or PostgreSQL, and binaries in HDFS, S3, files or
PostgreSQL. For any other database, run this on the host of the running
spark-jobserver, with --from-url. Releases up to 0.11.1 keep results only in
memory: add --from-url before such a site is stopped. The old site is only read.
The import can be repeated, and then adds what is new or was missing.

Exit codes: 0 done, 1 stopped by a failure, 2 invalid usage or configuration,
3 done, but something could not be imported (it is listed).";

/// Arguments of `import`.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("source").required(true).multiple(true)))]
pub(crate) struct ImportArgs {
    /// Where Doyen's configuration is.
    #[command(flatten)]
    pub(super) config: ConfigArgs,
    /// spark-jobserver's configuration file
    #[arg(long, value_name = "FILE", group = "source")]
    from: Option<PathBuf>,
    /// Override one key of that file; may be repeated
    #[arg(long, value_name = "KEY=VALUE", group = "source")]
    from_set: Vec<String>,
    /// A running spark-jobserver; it is asked for what cannot be read from its stores
    #[arg(long, value_name = "URL", group = "source")]
    from_url: Option<Url>,
    /// File with USER:PASSWORD for --from-url
    #[arg(long, value_name = "FILE", requires = "from_url")]
    from_login_file: Option<PathBuf>,
    /// PEM certificates to trust for --from-url
    #[arg(long, value_name = "FILE", requires = "from_url")]
    from_ca_file: Option<PathBuf>,
    /// The time zone in which spark-jobserver ran, since its PostgreSQL tables have none
    /// [default: this host's]
    #[arg(long, value_name = "ZONE")]
    from_time_zone: Option<String>,
    /// Import jobs that have not ended as ERROR; for a site that is shut down
    #[arg(long)]
    include_unfinished: bool,
    /// Write the settings of the running contexts to this file, as spark.contexts
    #[arg(long, value_name = "FILE")]
    save_contexts: Option<PathBuf>,
    /// Read and check everything, but import nothing
    #[arg(long)]
    dry_run: bool,
    /// Print one JSON object instead of text
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &ImportArgs, settings: &Settings) -> ExitCode {
    match request(args, settings) {
        Err(error) => fail(exit::USAGE, &format!("{error:#}")),
        Ok(request) => app::import(settings, request, |report| {
            line(&match args.json {
                true => serde_json::json!(report).to_string(),
                false => for_people(report),
            });
            match report.problems.is_empty() {
                true => exit::STOPPED,
                false => INCOMPLETE,
            }
        }),
    }
}

fn request(args: &ImportArgs, settings: &Settings) -> anyhow::Result<Request> {
    let site = Predecessor::load(args.from.as_deref(), &args.from_set);
    let site = site.map_err(anyhow::Error::msg)?;
    if let (MetadataSource::Unreadable(name), None) = (&site.metadata, &args.from_url) {
        bail!(
            "spark-jobserver's metadata is in {name}, which cannot be read directly; start \
             spark-jobserver, and add --from-url http://HOST:PORT"
        );
    }
    let login = args.from_login_file.as_deref();
    let ca = args.from_ca_file.as_deref();
    let rest = args
        .from_url
        .clone()
        .map(|url| RestSource::new(url, login, ca));
    Ok(Request {
        site,
        rest: rest.transpose()?,
        time_zone: args.from_time_zone.clone().unwrap_or_else(local_time_zone),
        rules: JobRules {
            retention: settings.jobs.dao_cleanup_after,
            include_unfinished: args.include_unfinished,
        },
        contexts_file: args.save_contexts.clone(),
        is_dry_run: args.dry_run,
    })
}

/// The name of this host's time zone, from where a JVM takes it.
fn local_time_zone() -> String {
    let link = || {
        Some(
            std::fs::read_link("/etc/localtime")
                .ok()?
                .to_str()?
                .to_owned(),
        )
    };
    let file = || std::fs::read_to_string("/etc/timezone").ok();
    let variable = std::env::var("TZ").ok().filter(|zone| !zone.is_empty());
    let zone = variable.or_else(link).or_else(file).unwrap_or("UTC".into());
    let name = zone.rsplit("zoneinfo/").next().unwrap_or(&zone);
    name.trim().trim_start_matches(':').to_owned()
}

fn for_people(report: &Report) -> String {
    let new = if report.dry_run {
        "to import"
    } else {
        "imported"
    };
    let headings = [
        "",
        new,
        "partial",
        "already there",
        "expired",
        "unfinished",
        "failed",
    ];
    let mut counts = table(&headings, width());
    for (kind, of) in [("binaries", &report.binaries), ("jobs", &report.jobs)] {
        let numbers = [
            of.imported,
            of.partial,
            of.present,
            of.expired,
            of.unfinished,
            of.failed,
        ];
        let numbers = numbers.iter().map(ToString::to_string);
        counts.add_row(std::iter::once(kind.to_owned()).chain(numbers));
    }
    let mut parts = vec![format!("Read {}.", report.source), rendered(&counts)];
    let problems = problem_lines(report).into_iter();
    parts.extend(section("Not imported, or only in part:", problems));
    parts.extend(section(
        "These jobs have not ended. Import again when they have, or use --include-unfinished:",
        report.unfinished_jobs.iter().cloned(),
    ));
    parts.extend(section(
        "These contexts run in spark-jobserver. Create them in Doyen; see --save-contexts:",
        report.running_contexts.iter().cloned(),
    ));
    parts.extend(section("Warnings:", report.warnings.iter().cloned()));
    if report.jobs.expired > 0 {
        parts.push(
            "Expired jobs ended too long ago for Doyen to keep them. To import them, raise\n\
                 spark.jobserver.dao-cleanup-after, restart the servers, and import again."
                .to_owned(),
        );
    }
    if report.dry_run {
        parts.push("This was a dry run: nothing was imported.".to_owned());
    }
    parts.join("\n\n")
}

/// A line for each problem, but one line for a reason that many share.
fn problem_lines(report: &Report) -> Vec<String> {
    let mut groups: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    for problem in &report.problems {
        let names = groups.entry((problem.kind, &problem.reason)).or_default();
        names.push(&problem.name);
    }
    let mut lines = Vec::new();
    for ((kind, reason), names) in groups {
        match names.split_first() {
            Some((first, others)) if kind == "job" && others.len() >= JOBS_NAMED_MAX => {
                let count = others.len();
                lines.push(format!(
                    "job {first} and {count} more (--json lists them): {reason}"
                ));
            }
            _ => lines.extend(names.iter().map(|name| format!("{kind} {name}: {reason}"))),
        }
    }
    lines.sort();
    lines
}

fn section(title: &str, lines: impl Iterator<Item = String>) -> Option<String> {
    let lines: String = lines
        .map(|line| format!("\n  {}", line.replace('\n', " ")))
        .collect();
    (!lines.is_empty()).then(|| format!("{title}{lines}"))
}
