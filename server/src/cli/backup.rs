//! `doyen backup`, `restore` and `repair`: their arguments, and their reports.

use super::with_settings;
use crate::admin::backup::{RestoreOptions, Restored, Summary};
use crate::app::backup;
use crate::app::backup::{STANDARD_STREAM, Tokens};
use clap::{Args, Subcommand, ValueEnum};
use doyen_config::ConfigArgs;
use doyen_core::identity::ClusterId;
use doyen_core::jobs::recovery::{RepairOptions, Repaired};
use doyen_core::records::restore::{Callbacks, Contents, StartContexts};
use doyen_support::exit;
use doyen_support::text;
use indicatif::HumanBytes;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The command ran to its end, and lists something that the backup lacks.
const INCOMPLETE: u8 = 3;

const BACKUP_EXAMPLES: &str = "\
Examples:
  doyen backup --config site.conf /var/backups/doyen/monday.backup
  doyen backup --config site.conf - | gpg --encrypt -r ops > monday.backup.gpg
  doyen backup --verify monday.backup

The site may be running. The backup has all that was acknowledged before it
began: binaries, data files, jobs with results and logs, contexts, and the token
file. It may hold secrets, so its mode is 0600. Configuration files are not in
it. Run this on a server's host, as the servers' user.

Exit codes: 0 done, 1 failed, 2 invalid usage or configuration, 3 done, but the
site lacks something (it is listed).";

const RESTORE_EXAMPLES: &str = "\
Examples:
  doyen restore --config site.conf monday.backup
  doyen restore --config postgres.conf --start-contexts all --send-callbacks last.backup

The stores that --config names must be empty, and may be of any kind. The backup
is verified before anything is written. Jobs that had not ended become ERROR and
do not run again. If the restore is interrupted, run it again; no server starts
before it has finished. Run this as the servers' user.

Exit codes: 0 done, 1 failed, 2 invalid usage or configuration, 3 done, but the
backup lacks something (it is listed).";

const REPAIR_EXAMPLES: &str = "\
Examples:
  doyen repair --config site.conf
  doyen repair --config site.conf --force --start-contexts all

Run this when the servers ask for it, or with --force after you have put back an
earlier copy of the metadata store. The records move to a new cluster in the same
store, where no old server or driver can write. All contexts end. Jobs that had
not ended become ERROR and do not run again. If the repair is interrupted, run it
again. Run this on a server's host, as the servers' user.

Exit codes: 0 done, 1 failed or no damage found, 2 invalid usage or configuration,
3 done, but the site lacks something (it is listed).";

#[derive(Debug, Subcommand)]
pub(crate) enum BackupVerb {
    /// Save a running or stopped site to one file, or verify such a file
    #[command(after_help = BACKUP_EXAMPLES)]
    Backup(BackupArgs),
    /// Make a new site of a backup, in the same or another kind of store
    #[command(after_help = RESTORE_EXAMPLES)]
    Restore(RestoreArgs),
    /// Repair a site whose store went back, or lost a record of the cluster
    #[command(after_help = REPAIR_EXAMPLES)]
    Repair(RepairArgs),
}

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// The backup; - for standard output, or with --verify for standard input
    file: PathBuf,
    #[command(flatten)]
    config: ConfigArgs,
    /// Check and describe FILE instead of writing it; this needs no site
    #[arg(long, conflicts_with = "force")]
    verify: bool,
    /// Replace FILE if it exists, once the new backup is complete
    #[arg(long)]
    force: bool,
    /// Print one JSON object instead of text
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The backup; - for standard input, if that is a file
    file: PathBuf,
    #[command(flatten)]
    config: ConfigArgs,
    #[command(flatten)]
    unfinished: Unfinished,
    /// Accept a binary store that is not empty; the site that used it must never run again
    #[arg(long)]
    reuse_binaries: bool,
    /// Print one JSON object instead of text
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RepairArgs {
    #[command(flatten)]
    config: ConfigArgs,
    #[command(flatten)]
    unfinished: Unfinished,
    /// Repair the site although it shows no damage
    #[arg(long)]
    force: bool,
    /// The cluster to keep, if the record `cluster` was lost and the store has several
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// Print one JSON object instead of text
    #[arg(long)]
    json: bool,
}

// What a restore or repair does with work that had not ended.
#[derive(Debug, Args)]
struct Unfinished {
    /// Which of the contexts that were running start again, without their jobs; supervised are
    /// those with a restart policy
    #[arg(long, value_enum, value_name = "WHICH", default_value = "supervised")]
    start_contexts: ContextChoice,
    /// Deliver the callbacks that were pending, instead of cancelling them
    #[arg(long)]
    send_callbacks: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ContextChoice {
    None,
    Supervised,
    All,
}

impl Unfinished {
    const fn contexts(&self) -> StartContexts {
        match self.start_contexts {
            ContextChoice::None => StartContexts::None,
            ContextChoice::Supervised => StartContexts::Supervised,
            ContextChoice::All => StartContexts::All,
        }
    }

    const fn callbacks(&self) -> Callbacks {
        match self.send_callbacks {
            true => Callbacks::Send,
            false => Callbacks::Cancel,
        }
    }

    /// What became of it, as lines of a report.
    fn outcomes(&self, contents: &Contents, started: &[String]) -> Vec<String> {
        let live = contents.live_contexts.iter();
        let ended: Vec<String> = live
            .filter(|name| !started.contains(name))
            .cloned()
            .collect();
        let callbacks = match self.send_callbacks {
            true => "Pending callbacks that will be delivered",
            false => "Pending callbacks that were cancelled",
        };
        let count = |number: usize| (number > 0).then(|| number.to_string());
        let names = |names: &[String]| (!names.is_empty()).then(|| names.join(", "));
        let rows = [
            (
                "Unfinished jobs that are now ERROR",
                count(contents.unfinished_jobs),
            ),
            ("Contexts that will start again", names(started)),
            ("Contexts that have ended", names(&ended)),
            (callbacks, count(contents.pending_callbacks)),
        ];
        let rows = rows.into_iter();
        rows.filter_map(|(what, value)| Some(format!("{what}: {}", value?)))
            .collect()
    }
}

pub(super) fn run(verb: &BackupVerb) -> ExitCode {
    match verb {
        BackupVerb::Backup(args) if args.verify => backup::verify(&args.file, |summary| {
            text::line(&report(summary, "The backup is intact.", args.json));
            exit_code(&summary.problems)
        }),
        BackupVerb::Backup(args) => with_settings(&args.config, BTreeMap::new(), |settings| {
            backup::create(&settings, &args.file, args.force, |summary| {
                match args.file == Path::new(STANDARD_STREAM) {
                    true => text::error(&report(summary, "Wrote the backup.", args.json)),
                    false => {
                        let title = format!("Wrote {}.", args.file.display());
                        text::line(&report(summary, &title, args.json));
                    }
                }
                exit_code(&summary.problems)
            })
        }),
        BackupVerb::Restore(args) => restore(args),
        BackupVerb::Repair(args) => repair(args),
    }
}

fn restore(args: &RestoreArgs) -> ExitCode {
    with_settings(&args.config, BTreeMap::new(), |settings| {
        let options = RestoreOptions {
            contexts: args.unfinished.contexts(),
            callbacks: args.unfinished.callbacks(),
            reuses_binaries: args.reuse_binaries,
            retention: settings.jobs.dao_cleanup_after,
        };
        backup::restore(&settings, &args.file, options, |restored, tokens| {
            if args.json {
                let mut json = json!(restored);
                json["tokens"] = json!(tokens);
                text::line(&json.to_string());
            } else {
                text::line(&report(&restored.backup, "Restored the backup.", false));
                text::line(&format!(
                    "\n{}",
                    consequences(args, restored, tokens).join("\n")
                ));
            }
            exit_code(&restored.backup.problems)
        })
    })
}

fn repair(args: &RepairArgs) -> ExitCode {
    with_settings(&args.config, BTreeMap::new(), |settings| {
        let options = RepairOptions {
            contexts: args.unfinished.contexts(),
            callbacks: args.unfinished.callbacks(),
            is_forced: args.force,
            cluster: args.cluster.clone().map(ClusterId::new),
        };
        backup::repair(&settings, options, |repaired| {
            text::line(&match args.json {
                true => json!(repaired).to_string(),
                false => repair_report(args, repaired),
            });
            exit_code(&repaired.problems)
        })
    })
}

fn repair_report(args: &RepairArgs, repaired: &Repaired) -> String {
    let old = &repaired.former_cluster;
    let new = &repaired.cluster;
    let mut lines = vec![format!("Repaired the site: cluster {old} is now {new}.")];
    if let Some(copied) = &repaired.copied {
        let started = &copied.started_contexts;
        lines.extend(args.unfinished.outcomes(&copied.contents, started));
    }
    lines.extend(problem_lines(&repaired.problems));
    lines.push("\nRestart the servers now, unless systemd or the like does.".to_owned());
    if (repaired.copied.as_ref()).is_some_and(|copied| !copied.started_contexts.is_empty()) {
        lines.push(
            "A context with a restart policy starts once its old lease has expired.".to_owned(),
        );
    }
    lines.join("\n")
}

fn exit_code(problems: &[String]) -> u8 {
    match problems.is_empty() {
        true => exit::STOPPED,
        false => INCOMPLETE,
    }
}

fn report(summary: &Summary, title: &str, as_json: bool) -> String {
    if as_json {
        return json!(summary).to_string();
    }
    let contents = &summary.contents;
    let ended = contents.ended_jobs;
    let unfinished = contents.unfinished_jobs;
    let live = contents.live_contexts.len();
    let bytes = HumanBytes(summary.object_bytes);
    let rows = [
        (
            "created",
            format!("{} by doyen {}", summary.created, summary.release),
        ),
        (
            "from",
            format!("cluster {} ({} store)", summary.cluster, summary.store),
        ),
        ("binaries", contents.binaries.to_string()),
        ("data files", contents.data_files.to_string()),
        ("jobs", format!("{ended} ended, {unfinished} unfinished")),
        (
            "contexts",
            format!("{} ended, {live} live", contents.ended_contexts),
        ),
        (
            "callbacks",
            format!("{} pending", contents.pending_callbacks),
        ),
        (
            "token file",
            if summary.has_tokens { "yes" } else { "no" }.to_owned(),
        ),
        (
            "in all",
            format!(
                "{} records, {} objects of {bytes}",
                summary.records, summary.objects
            ),
        ),
    ];
    let mut lines = vec![title.to_owned()];
    lines.extend(rows.map(|(name, value)| format!("  {name:<12}{value}")));
    lines.extend(problem_lines(&summary.problems));
    lines.join("\n")
}

fn problem_lines(problems: &[String]) -> impl Iterator<Item = String> {
    let title = problems.first().map(|_| "\nProblems:".to_owned());
    let lines = problems.iter().map(|problem| format!("  {problem}"));
    title.into_iter().chain(lines)
}

/// How the new site differs from the original, and what to do next.
fn consequences(args: &RestoreArgs, restored: &Restored, tokens: Tokens) -> Vec<String> {
    let contents = &restored.backup.contents;
    let started = &restored.started_contexts;
    let mut lines = args.unfinished.outcomes(contents, started);
    if restored.expired_jobs > 0 {
        lines.push(format!(
            "{} jobs are older than spark.jobserver.dao-cleanup-after. To keep them, raise it \
             before you start a server.",
            restored.expired_jobs
        ));
    }
    let tokens = match tokens {
        Tokens::Absent | Tokens::Restored => None,
        Tokens::KeptExisting => Some("The existing token file was kept; the backup's differs."),
        Tokens::NotConfigured => Some("Tokens were not restored: doyen.token-file is not set."),
    };
    lines.extend(
        tokens
            .into_iter()
            .chain(["Start the servers now."])
            .map(str::to_owned),
    );
    lines
}
