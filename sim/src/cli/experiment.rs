//! What `compare` and `explore` share: variants, running each schedule under all of them, and the
//! folder of the report.

use super::run::{cores, stop_flag};
use super::site_config::SiteConfig;
use super::{Exit, note, say, say_json};
use crate::backend::HarnessFault;
use crate::backend::direct::Direct;
use crate::classic;
use crate::judge::Verdict;
use crate::lab::variant::{CLASSIC, Run, Site, Variant, applied};
use crate::run::build_id::BuildId;
use crate::run::failure_file;
use crate::run::origin::Origin;
use crate::run::report::plain;
use crate::run::runner::run_all;
use crate::schedule::check::check;
use crate::schedule::model::Schedule;
use anyhow::{Context as _, Result, bail};
use clap::Args;
use doyen_core::config::Strategy;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

/// How many runs that did not pass are printed and saved. The others are only in the CSV file.
const PROBLEMS_SHOWN_MAX: usize = 10;

#[derive(Args, Clone, Debug)]
#[group(skip)]
pub(super) struct Options {
    /// A variant to run; repeat it for more. Default: the three strategies and `classic`.
    ///
    /// A variant is `doyen` (the settings as they are), `keep-oldest`, `keep-majority`,
    /// `static-quorum`, `classic` (the protocol of spark-jobserver), a setting like
    /// `stable-after=5s`, or several of these with commas between them. The quorum is a majority of
    /// the servers unless `quorum-size` is set.
    #[arg(long = "variant", value_name = "VARIANT", value_parser = Variant::parse)]
    variants: Vec<Variant>,
    /// A server's configuration file, as a variant; repeat it to compare files.
    ///
    /// Files come before other variants, and each `--variant` changes the settings of the first.
    #[arg(long = "config", value_name = "FILE")]
    configs: Vec<PathBuf>,
    /// The number of threads. Default: one for each core. Results do not depend on it.
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Print the summary as one line of JSON instead of the table.
    #[arg(long)]
    json: bool,
}

impl Options {
    /// Whether the user asked for the baseline.
    pub(super) fn names_classic(&self) -> bool {
        self.variants.iter().any(Variant::is_classic)
    }
}

/// The variants of a command, and what went wrong in their runs.
#[derive(Debug)]
pub(super) struct Experiment {
    pub(super) variants: Vec<Variant>,
    /// The number of servers in each configuration file.
    site_sizes: BTreeSet<usize>,
    jobs: usize,
    json: bool,
    folder: PathBuf,
    /// Runs that did not pass, by schedule number and variant.
    problems: BTreeMap<(u64, usize), (Exit, String)>,
    interrupted: bool,
}

impl Experiment {
    pub(super) fn new(options: &Options, folder: &Path) -> Result<Self> {
        let mut variants = Vec::new();
        let mut site_sizes = BTreeSet::new();
        for file in &options.configs {
            let SiteConfig {
                servers,
                store,
                settings,
                ..
            } = SiteConfig::read(file)?;
            site_sizes.insert(servers as usize);
            variants.push(Variant::of_site(
                file.display().to_string(),
                Site { settings, store },
            ));
        }
        let site = variants.first().and_then(|first| first.site.clone());
        for mut variant in options.variants.iter().cloned() {
            variant.site.clone_from(&site);
            variants.push(variant);
        }
        if variants.is_empty() {
            let names = Strategy::NAMES.iter().copied().chain([CLASSIC]);
            variants = names.map(Variant::parse).collect::<Result<_>>()?;
        }
        let mut names = BTreeSet::new();
        if let Some(twice) = variants.iter().find(|variant| !names.insert(&variant.name)) {
            bail!("the variant `{}` is given twice: remove one", twice.name);
        }
        Ok(Self {
            variants,
            site_sizes,
            jobs: options.jobs.map_or_else(cores, NonZeroUsize::get),
            json: options.json,
            folder: folder.to_owned(),
            problems: BTreeMap::new(),
            interrupted: false,
        })
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.variants
            .iter()
            .map(|variant| variant.name.clone())
            .collect()
    }

    /// The number of servers that the configuration files agree on, if there are files.
    pub(super) fn site_servers(&self) -> Result<Option<usize>> {
        if self.site_sizes.len() > 1 {
            bail!(
                "the configuration files have different numbers of seed nodes, but all \
                variants run the same schedules: choose a size with `--servers`"
            );
        }
        Ok(self.site_sizes.first().copied())
    }

    /// Runs schedules `0..count` under every variant, and keeps what `reduce` makes of each. Stops
    /// early on a signal.
    pub(super) fn run<T: Send>(
        &mut self,
        count: u64,
        schedule_of: impl Fn(u64) -> Schedule + Sync,
        reduce: impl Fn(u64, &Schedule, &[Result<Run, HarnessFault>]) -> T + Sync,
    ) -> Result<BTreeMap<u64, T>> {
        let variants = &self.variants;
        // Settings that do not fit each other, or a folder that cannot be made, should not cost a run.
        for (variant, schedule) in variants.iter().zip(applied(variants, &schedule_of(0))) {
            check(&schedule).with_context(|| format!("variant `{}`", variant.name))?;
        }
        let schedules = self.folder.join("schedules");
        fs::create_dir_all(&schedules).with_context(|| schedules.display().to_string())?;
        let stopped = stop_flag()?;
        let bar = progress_bar(count);
        let run = |number| {
            let base = schedule_of(number);
            let schedules = applied(variants, &base);
            let runs = variants.iter().zip(&schedules);
            let baselines = runs.clone().filter(|(variant, _)| variant.is_classic());
            let ignored: Vec<_> = baselines
                .flat_map(|(_, schedule)| classic::ignored(schedule))
                .collect();
            let results: Vec<_> = runs
                .map(|(variant, schedule)| variant.run(schedule))
                .collect();
            let problems: Vec<_> = results.iter().map(problem).collect();
            (reduce(number, &base, &results), problems, ignored)
        };
        let mut rows = BTreeMap::new();
        let mut all_ignored = BTreeSet::new();
        run_all(
            0..count,
            self.jobs,
            run,
            |number, (row, problems, ignored)| {
                all_ignored.extend(ignored);
                rows.insert(number, row);
                for (variant, problem) in problems.into_iter().enumerate() {
                    self.problems
                        .extend(problem.map(|problem| ((number, variant), problem)));
                }
                bar.inc(1);
                !stopped.load(Ordering::Relaxed)
            },
        );
        bar.finish_and_clear();
        note_ignored(all_ignored);
        self.interrupted = (rows.len() as u64) < count;
        if self.interrupted {
            note(&format!(
                "stopped by a signal: the report covers {} of {count} schedules",
                rows.len()
            ));
        }
        self.show_problems(schedule_of)?;
        Ok(rows)
    }

    fn show_problems(&self, schedule_of: impl Fn(u64) -> Schedule) -> Result<()> {
        let mut problems: Vec<_> = self.problems.iter().collect();
        // Violations come first, so that nothing else crowds them out.
        problems.sort_by_key(|(_, (exit, _))| *exit);
        for ((number, variant), (_, why)) in problems.iter().take(PROBLEMS_SHOWN_MAX) {
            let base = schedule_of(*number);
            note(&format!(
                "{} under {}: {why}",
                base.name, self.variants[*variant].name
            ));
            // A schedule that is invalid under a variant cannot be written.
            if check(&applied(&self.variants, &base)[*variant]).is_ok() {
                note(&format!("  {}", self.save(&base, *variant, &base.name)?));
            }
        }
        if problems.len() > PROBLEMS_SHOWN_MAX {
            let more = problems.len() - PROBLEMS_SHOWN_MAX;
            note(&format!("{more} more runs did not pass: see runs.csv"));
        }
        Ok(())
    }

    /// Saves a schedule with a variant's settings, and returns the command that runs it again.
    pub(super) fn save(&self, base: &Schedule, variant: usize, label: &str) -> Result<String> {
        let schedule = applied(&self.variants, base).swap_remove(variant);
        // The number tells variants apart whose names differ only in what a file name cannot hold.
        let number = variant + 1;
        let variant = &self.variants[variant];
        let name: String = plain(&variant.name).chars().take(40).collect();
        let name = format!("{number}-{name}-{}.toml", plain(label));
        let file = self.folder.join("schedules").join(name);
        failure_file::write(&file, &schedule, &Origin::record(&Direct, &schedule))?;
        Ok(format!("doyen-sim replay {}", quoted(&file)))
    }

    /// Writes a file of the report.
    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let file = self.folder.join(name);
        fs::write(&file, content).with_context(|| file.display().to_string())
    }

    /// Writes the summary, prints it or the table, and then the notes.
    pub(super) fn finish(&self, table: &str, mut summary: Value, notes: &[String]) -> Result<Exit> {
        let count = |exit| {
            self.problems
                .values()
                .filter(|problem| problem.0 == exit)
                .count()
        };
        let [violations, undecided, errors] =
            [Exit::Violation, Exit::Undecided, Exit::Fault].map(count);
        summary["violations"] = json!(violations);
        summary["undecided"] = json!(undecided);
        summary["errors"] = json!(errors);
        summary["interrupted"] = json!(self.interrupted);
        summary["build"] = json!(BuildId::current());
        self.write("summary.json", format!("{summary:#}\n"))?;
        if self.json {
            say_json(&summary);
        } else {
            say(table);
        }
        notes.iter().for_each(|line| note(line));
        note(&format!(
            "{violations} violations, {undecided} undecided, {errors} errors; the report is in {}",
            self.folder.display()
        ));
        let worst_first = [Exit::Fault, Exit::Violation, Exit::Undecided];
        Ok(worst_first
            .into_iter()
            .find(|exit| count(*exit) > 0)
            .unwrap_or(Exit::Passed))
    }
}

/// The exit status and the reason of a run that did not pass.
pub(super) fn problem(result: &Result<Run, HarnessFault>) -> Option<(Exit, String)> {
    match result.as_ref().map(|run| run.verdict.as_ref()) {
        Ok(None | Some(Verdict::Pass)) => None,
        Ok(Some(Verdict::Violation(found))) => {
            let why = format!(
                "violation of {} at {}: {}",
                found.oracle, found.at, found.what
            );
            Some((Exit::Violation, why))
        }
        Ok(Some(Verdict::Undecided(why))) => Some((Exit::Undecided, format!("undecided: {why}"))),
        Err(error) => Some((Exit::Fault, format!("error: {error}"))),
    }
}

/// Names the faults and settings that had no effect on the baseline.
pub(super) fn note_ignored(ignored: BTreeSet<String>) {
    if !ignored.is_empty() {
        note(&format!(
            "classic ignores: {}",
            Vec::from_iter(ignored).join(", ")
        ));
    }
}

/// A path as one word of a shell command.
fn quoted(file: &Path) -> String {
    let text = file.display().to_string();
    if text.split('/').all(|part| plain(part) == part) {
        return text;
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

fn progress_bar(count: u64) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(count), ProgressDrawTarget::stderr_with_hz(5));
    if let Ok(style) = ProgressStyle::with_template("{wide_bar} {pos}/{len} schedules, {eta} left")
    {
        bar.set_style(style);
    }
    bar
}
