//! `doyen config check`, `keys` and `defaults`.

use super::args::{CheckArgs, JsonArgs};
use crate::admin::{certificates, preflight};
use doyen_config::effective::effective;
use doyen_config::report::Report;
use doyen_config::versioned_defaults::{self, CHANGES, Change, DefaultsVersion, Difference};
use doyen_config::{BinaryKind, Configuration, Effect, Input, KeyDoc, Scope, Source, key_table};
use doyen_stores::binaries::hdfs;
use doyen_stores::binaries::hdfs::HdfsOptions;
use doyen_support::exit;
use doyen_support::text::{cut, keyed_table, line, rendered, width, wrapped};
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout of one request to HDFS; a check makes at most two.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of the whole check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer keys and values are cut in tables; `--json` has them whole.
const CELL_MAX: usize = 300;

/// Says what a configuration means; exit 2 when a server would not start with it, or not join.
pub(super) fn check(args: &CheckArgs) -> ExitCode {
    let file = args.config.config.as_deref();
    let scope = match args.skip_host_checks {
        true => Scope::Nothing,
        false => Scope::Server,
    };
    let (read, mut report) =
        Configuration::inspect(Input::File(file), &args.config.set, BTreeMap::new(), scope);
    if let Some(read) = &read
        && report.errors.is_empty()
        && scope == Scope::Server
    {
        let obstacles = preflight::obstacles(read).into_iter();
        report
            .errors
            .extend(obstacles.map(|obstacle| obstacle.problem));
        report
            .notes
            .extend(preflight::foreign_addresses(&read.settings()));
    }
    let starts = report.errors.is_empty();
    let on_host = read.iter().filter(|_| starts && scope == Scope::Server);
    for certificate in on_host.flat_map(certificates::examine) {
        let problems = certificate.problems();
        match certificate.is_of_cluster() {
            true => report.errors.extend(problems),
            false => report
                .notes
                .extend(problems.iter().map(ToString::to_string)),
        }
    }
    let ok = report.errors.is_empty();
    let read = read.filter(|_| ok);
    let settings = read.as_ref().map(Configuration::settings);
    let differences = read.map_or_else(Vec::new, |read| read.source.newer_defaults);
    let effective = settings.as_ref().map(effective);
    if !args.skip_host_checks
        && let Some(BinaryKind::Hdfs(options)) = settings.map(|settings| settings.binaries)
    {
        report.notes.extend(hdfs_outage(options));
    }
    if args.json {
        let mut value = json!(report);
        if let Some(map) = value.as_object_mut() {
            map.insert("ok".to_owned(), json!(ok));
            map.insert("effective".to_owned(), json!(effective));
            map.insert("newer_defaults".to_owned(), json!(differences));
        }
        line(&value.to_string());
    } else {
        line(&for_people(&report, file, args.all, width()));
        if !differences.is_empty() {
            line(&format!("\n{}", newer_defaults(&differences, width())));
        }
        line(&format!("\n{}", conclusion(report.errors.len(), starts)));
        if args.skip_host_checks {
            line("The host's files, accounts and credentials were not checked.");
        } else if ok {
            line("`doyen doctor` also checks its addresses, ports and stores.");
        }
    }
    ExitCode::from(if ok { exit::STOPPED } else { exit::USAGE })
}

/// Why HDFS is unavailable from this host now. A server would start, and wait for it.
fn hdfs_outage(mut options: HdfsOptions) -> Option<String> {
    options.call_timeout = REQUEST_TIMEOUT;
    // On a thread that may be left behind: the Kerberos library blocks it for a minute if a KDC hangs.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .ok()?;
    let probe = runtime.spawn(hdfs::ask(options));
    let probe = runtime.block_on(async { timeout(CHECK_TIMEOUT, probe).await });
    runtime.shutdown_background();
    let why = match probe {
        Ok(answer) => answer.ok()?.err()?,
        Err(_) => format!(
            "no answer within {CHECK_TIMEOUT:?}; check that the KDC named in krb5.conf \
             (KRB5_CONFIG) is running"
        ),
    };
    Some(format!("HDFS is unreachable now: {why}"))
}

/// The report as text of this width; places in `file` are shown without its name.
pub(super) fn for_people(report: &Report, file: Option<&Path>, all: bool, width: u16) -> String {
    let place = |place: &str| short(place, file);
    let mut parts = Vec::new();
    if let Some(file) = file {
        parts.push(format!("Positions are LINE:COLUMN in {}", file.display()));
    }
    let (defaults, set): (Vec<_>, Vec<_>) = report
        .understood
        .iter()
        .partition(|row| row.source == Source::Default);
    if !set.is_empty() {
        let rows = set.iter().map(|row| {
            let at = row.source.to_string();
            [row.key.clone(), row.value.clone(), place(&at)]
        });
        parts.push(section("Set", &["key", "value", "position"], rows, width));
    }
    if all {
        let rows = defaults
            .iter()
            .map(|row| [row.key.clone(), row.value.clone()]);
        parts.push(section("Defaults", &["key", "value"], rows, width));
    } else if !defaults.is_empty() {
        let count = defaults.len();
        parts.push(format!(
            "{count} keys have their default value; --all shows them."
        ));
    }
    for (title, list) in [
        ("Ignored", &report.without_effect),
        ("Ignored, not supported yet", &report.not_built),
    ] {
        let rows = list
            .iter()
            .map(|entry| [entry.key.clone(), entry.reason.clone(), place(&entry.place)]);
        parts.push(section(title, &["key", "why", "position"], rows, width));
    }
    let rows = report.unknown.iter().map(|entry| {
        let hint = entry
            .hint
            .as_ref()
            .map_or_else(String::new, |hint| format!("{hint}?"));
        [entry.key.clone(), hint, place(&entry.place)]
    });
    parts.push(section(
        "Unknown",
        &["key", "did you mean", "position"],
        rows,
        width,
    ));
    parts.push(remarks(report, width));
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n")
}

fn newer_defaults(differences: &[Difference], width: u16) -> String {
    let key = versioned_defaults::KEY;
    let newest = DefaultsVersion::NEWEST;
    let title =
        format!("{key} = \"{newest}\" would change these; `doyen config defaults` explains them");
    let rows = differences
        .iter()
        .map(|it| [&it.key, it.now, it.then].map(str::to_owned));
    section(
        &wrapped(&title, width, ""),
        &["key", "now", "then"],
        rows,
        width,
    )
}

fn conclusion(errors: usize, starts: bool) -> String {
    match errors {
        0 => "A server starts with this configuration.".to_owned(),
        _ if starts => "Servers and drivers would refuse this server's certificate.".to_owned(),
        1 => "A server does not start with this configuration: 1 error.".to_owned(),
        count => format!("A server does not start with this configuration: {count} errors."),
    }
}

fn short(place: &str, file: Option<&Path>) -> String {
    file.and_then(|file| place.strip_prefix(&format!("{}:", file.display())))
        .unwrap_or(place)
        .to_owned()
}

fn section<const N: usize>(
    title: &str,
    headings: &[&str; N],
    rows: impl Iterator<Item = [String; N]>,
    width: u16,
) -> String {
    let mut table = keyed_table(headings, width);
    let empty = rows.fold(true, |_, row| {
        table.add_row(row.map(|cell| cut(&cell, CELL_MAX)));
        false
    });
    if empty {
        return String::new();
    }
    format!("{title}\n{}", rendered(&table))
}

/// Notes and errors: the place and the key on one line, so that editors find it, then the text.
fn remarks(report: &Report, width: u16) -> String {
    let notes = report.notes.iter().map(|note| wrapped(note, width, "  "));
    let errors = report.errors.iter().map(|problem| {
        let head: Vec<&str> = [problem.place.as_deref(), problem.key.as_deref()]
            .into_iter()
            .flatten()
            .collect();
        let text = wrapped(&problem.message, width, "    ");
        if head.is_empty() {
            text
        } else {
            format!("  {}\n{text}", head.join("  "))
        }
    });
    let block = |title: &str, lines: Vec<String>| {
        (!lines.is_empty()).then(|| format!("{title}\n{}", lines.join("\n")))
    };
    [
        block("Notes", notes.collect()),
        block("Errors", errors.collect()),
    ]
    .into_iter()
    .flatten()
    .collect::<Vec<_>>()
    .join("\n\n")
}

/// Prints the table of keys.
pub(super) fn keys(args: &JsonArgs) -> ExitCode {
    let keys = key_table();
    if args.json {
        let rows: Vec<_> = keys.iter().map(KeyDoc::to_json).collect();
        line(&json!(rows).to_string());
        return ExitCode::from(exit::STOPPED);
    }
    let width = width();
    let mut other = keyed_table(&["accepted, but ignored", "why"], width);
    let mut older = keyed_table(&["older name, still accepted", "current name"], width);
    for key in &keys {
        if let Some(current) = key.alias_of() {
            older.add_row([key.key, current]);
            continue;
        }
        match key.effect {
            Effect::Used => line(&one_key(key, width)),
            Effect::None(reason) => {
                other.add_row([key.key.to_owned(), reason.to_owned()]);
            }
            Effect::NotYet(reason) => {
                other.add_row([key.key.to_owned(), format!("not supported yet: {reason}")]);
            }
        }
    }
    line(&format!("{}\n\n{}", rendered(&older), rendered(&other)));
    ExitCode::from(exit::STOPPED)
}

/// `key = default`, then what it means and takes.
fn one_key(key: &KeyDoc, width: u16) -> String {
    let head = match key.default {
        Some(default) => format!("{} = {default}", key.key),
        None => key.key.to_owned(),
    };
    let meaning = key.meaning.trim_end_matches('.');
    let mut text = format!("{meaning}. Takes {}.", key.kind.expected());
    for change in CHANGES.iter().filter(|change| change.key == key.key) {
        let _ = write!(
            text,
            " With doyen.defaults = {}: {}.",
            change.since,
            new_default(change)
        );
    }
    format!("{head}\n{}\n", wrapped(&text, width, "    "))
}

/// Prints the table of changed defaults.
pub(super) fn defaults(args: &JsonArgs) -> ExitCode {
    if args.json {
        let row = |change: &Change| {
            json!({
                "since": change.since.name(),
                "key": change.key,
                "before": change.before(),
                "default": change.after(),
                "condition": change.condition.phrase(),
                "effect": change.effect,
            })
        };
        line(&json!(CHANGES.iter().map(row).collect::<Vec<_>>()).to_string());
        return ExitCode::from(exit::STOPPED);
    }
    for changes in CHANGES.chunk_by(|a, b| a.since == b.since) {
        let key = versioned_defaults::KEY;
        let version = changes[0].since;
        line(&format!("With {key} = \"{version}\", unless a key is set:"));
        for change in changes {
            let key = change.key;
            let new = new_default(change);
            let old = change.before();
            let effect = wrapped(change.effect, width(), "    ");
            line(&format!("\n{key}: {new} (before: {old})\n{effect}"));
        }
    }
    ExitCode::from(exit::STOPPED)
}

fn new_default(change: &Change) -> String {
    let parts = [Some(change.after()), change.condition.phrase()];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
