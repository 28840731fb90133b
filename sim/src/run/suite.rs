//! A suite: a file that says which schedules to run.

use super::sweep::{Counter, Plan, sweep};
use crate::backend::Backend;
use crate::backend::direct::Direct;
use crate::coverage::CoveragePoint;
use crate::coverage::checks::oracle_of;
use crate::oracle::current_names;
use crate::schedule::format;
use crate::schedule::format::text_file::{read_text, with_hint};
use crate::schedule::generate::generate;
use crate::schedule::generate::profile::{Profile, ValidProfile};
use crate::schedule::model::Schedule;
use serde::Deserialize;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Named schedules and generated ones, with the settings that they run under.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "SuiteFile")]
pub struct Suite {
    /// The suite's name in reports. Default: `default`.
    pub name: String,
    /// The seed range `A..B` (B excluded) of generated schedules. Default: `0..1000`.
    pub seeds: Option<String>,
    /// The time after which no further schedule starts, such as `10m`.
    pub for_: Option<String>,
    /// The backend: `direct` (the default) or `madsim`.
    pub engine: Option<String>,
    /// Files and folders of named schedules, relative to the suite's file. They run first.
    pub corpus: Vec<PathBuf>,
    /// How schedules are generated.
    pub profile: Profile,
    /// The counters that must rise at least once. By default all, if 10,000 schedules or more run.
    pub sometimes: Option<Vec<CoveragePoint>>,
}

/// The keys of a suite's file: those of [`Suite`], and those that only `run` needs.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct SuiteFile {
    #[serde(default = "default_name")]
    name: String,
    #[serde(default)]
    seeds: Option<String>,
    #[serde(default, rename = "for")]
    for_: Option<String>,
    #[serde(default, alias = "backend")]
    engine: Option<String>,
    #[serde(default)]
    corpus: Vec<PathBuf>,
    #[serde(default)]
    profile: Profile,
    #[serde(default, alias = "coverage")]
    sometimes: Option<Vec<CoveragePoint>>,
    /// The oracles and checks that must be judged at least once. An oracle's name stands for each
    /// of its checks that was reached, and fails if none was.
    #[serde(default)]
    judged: Vec<String>,
}

impl From<SuiteFile> for Suite {
    fn from(file: SuiteFile) -> Self {
        Self {
            name: file.name,
            seeds: file.seeds,
            for_: file.for_,
            engine: file.engine,
            corpus: file.corpus,
            profile: file.profile,
            sometimes: file.sometimes,
        }
    }
}

fn default_name() -> String {
    "default".to_owned()
}

impl Default for Suite {
    fn default() -> Self {
        Self {
            name: default_name(),
            seeds: None,
            for_: None,
            engine: None,
            corpus: Vec::new(),
            profile: Profile::default(),
            sometimes: None,
        }
    }
}

impl Suite {
    /// Reads a suite's file; paths in it are relative to its folder.
    ///
    /// # Errors
    /// The file cannot be read, is empty, or is invalid; the error names file, line and key.
    pub fn read(file: &Path) -> Result<Self, String> {
        Self::read_with_checks(file).map(|(suite, _)| suite)
    }

    /// The same, with the oracles and checks that it requires to be judged.
    pub(crate) fn read_with_checks(file: &Path) -> Result<(Self, Vec<String>), String> {
        let text = read_text(file).map_err(|error| format!("{error:#}"))?;
        let invalid = |error: toml::de::Error| {
            let offset = error.span().map_or(0, |span| span.start);
            let what = with_hint(error.to_string().trim_end(), &text, offset);
            format!("{}: {what}", file.display())
        };
        if text.parse::<toml::Table>().map_err(invalid)?.is_empty() {
            return Err(format!(
                "{}: the suite is empty: set at least `name`, or leave out `--suite` to run the \
                 default suite",
                file.display()
            ));
        }
        let mut suite: SuiteFile = toml::from_str(&text).map_err(invalid)?;
        let judged = std::mem::take(&mut suite.judged);
        let mut oracles = judged.iter().map(|check| oracle_of(check));
        if let Some(name) = oracles.find(|name| !current_names(name).eq([*name])) {
            return Err(format!(
                "{}: judged: no oracle is called `{name}`; `run --checks` lists the checks",
                file.display()
            ));
        }
        let folder = file.parent().unwrap_or(Path::new("."));
        for path in &mut suite.corpus {
            *path = folder.join(&*path);
        }
        Ok((suite.into(), judged))
    }

    /// The named schedules, in order of their files.
    ///
    /// # Errors
    /// One of them cannot be read.
    pub fn named(&self) -> Result<Vec<Schedule>, String> {
        let mut files = Vec::new();
        for path in &self.corpus {
            files.extend(schedule_files(path)?);
        }
        files.iter().map(|file| read_schedule(file)).collect()
    }

    /// The validated profile.
    ///
    /// # Errors
    /// It names a setting or a weight that does not exist, or has an invalid range.
    pub fn profile(&self) -> Result<ValidProfile, String> {
        let profile = self.profile.clone().validate();
        profile.map_err(|error| format!("suite {}: profile: {error}", self.name))
    }
}

/// Reads the schedule in a file; its name defaults to the file's.
///
/// # Errors
/// The file cannot be read, or is invalid; the error names file, line, key and what was expected.
pub fn read_schedule(file: &Path) -> Result<Schedule, String> {
    let text = read_text(file).map_err(|error| format!("{error:#}"))?;
    parse_schedule(file, &text)
}

/// The same for the text of that file.
pub(crate) fn parse_schedule(file: &Path, text: &str) -> Result<Schedule, String> {
    let name = file.display().to_string();
    let mut schedule = format::read(&name, text).map_err(|error| error.to_string())?;
    if schedule.name.is_empty() {
        schedule.name = file.file_stem().unwrap_or_default().display().to_string();
    }
    Ok(schedule)
}

/// Writes a schedule to a file.
///
/// # Errors
/// The file cannot be written.
pub fn write_schedule(file: &Path, schedule: &Schedule) -> Result<(), String> {
    let text = format::write(schedule).map_err(|error| error.to_string())?;
    std::fs::write(file, text).map_err(|error| format!("{}: {error}", file.display()))
}

/// The schedules at a path: itself, or every `.toml` in the folder, by name.
///
/// # Errors
/// The folder cannot be read.
pub fn schedule_files(path: &Path) -> Result<Vec<PathBuf>, String> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let at = |error: std::io::Error| format!("{}: {error}", path.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(path).map_err(at)? {
        let file = entry.map_err(at)?.path();
        if file
            .extension()
            .is_some_and(|extension| extension.eq_ignore_ascii_case("toml"))
        {
            files.push(file);
        }
    }
    files.sort();
    Ok(files)
}

/// The schedules of a sweep: at each store operation and each effect of this one, a process is
/// killed or paused, or loses the response.
///
/// # Errors
/// The schedule cannot be run.
pub fn swept(base: &Schedule) -> Result<Vec<Schedule>, String> {
    if base.is_classic() {
        let name = &base.name;
        return Err(format!(
            "{name}: the baseline has no crash points to sweep: remove `baseline` to sweep Doyen"
        ));
    }
    let mut counter = Counter::default();
    let ran = Direct.run(base, &mut counter);
    ran.map_err(|fault| format!("{}: {}", base.name, fault.0))?;
    Ok(sweep(base, &counter.acts(), &Plan::default()).collect())
}

/// The schedules of a run, by number: the named ones first, then the generated ones.
#[derive(Debug)]
pub struct Work {
    named: Vec<Schedule>,
    waiting: usize,
    seeds: Range<u64>,
    profile: ValidProfile,
}

impl Work {
    /// These schedules and no others.
    #[must_use]
    pub fn of(named: Vec<Schedule>) -> Self {
        Self {
            named,
            waiting: 0,
            seeds: 0..0,
            profile: ValidProfile::default(),
        }
    }

    /// The work of a suite with these seeds. Waiting schedules are counted and skipped.
    ///
    /// # Errors
    /// A named schedule cannot be read.
    pub fn new(suite: &Suite, seeds: Range<u64>) -> Result<Self, String> {
        let (waiting, named): (Vec<_>, _) = suite.named()?.into_iter().partition(Schedule::waits);
        Ok(Self {
            named,
            waiting: waiting.len(),
            seeds,
            profile: suite.profile()?,
        })
    }

    /// The named schedules that are run.
    #[must_use]
    pub fn named(&self) -> &[Schedule] {
        &self.named
    }

    /// The number of schedules that are skipped because they wait for a feature.
    #[must_use]
    pub const fn waiting(&self) -> usize {
        self.waiting
    }

    /// The number of trials.
    #[must_use]
    pub fn len(&self) -> u64 {
        let named = u64::try_from(self.named.len()).unwrap_or(u64::MAX);
        let seeds = self.seeds.end.saturating_sub(self.seeds.start);
        named.saturating_add(seeds)
    }

    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The schedule of this number; `None` beyond the end.
    #[must_use]
    pub fn schedule(&self, number: u64) -> Option<Schedule> {
        let index = usize::try_from(number).ok()?;
        if let Some(named) = self.named.get(index) {
            return Some(named.clone());
        }
        let named = u64::try_from(self.named.len()).ok()?;
        let seed = self.seeds.start.checked_add(number.checked_sub(named)?)?;
        self.seeds
            .contains(&seed)
            .then(|| generate(seed, &self.profile))
    }
}
