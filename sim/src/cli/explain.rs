//! `doyen-sim explain`: a run, or flight recordings, as an HTML page.

use super::measured::only_replayed;
use super::subject::Subject;
use super::{Outcome, ended, note, recordings};
use crate::explain::page;
use crate::explain::record::Recorder;
use crate::judge::Verdict;
use crate::run::failure_file;
use crate::run::measured::measured;
use crate::run::origin::Origin;
use crate::run::report::{Standing, plain, standing};
use crate::run::trial::recorded;
use anyhow::Context as _;
use clap::Args;
use std::path::PathBuf;

#[derive(Args, Clone, Debug)]
pub(super) struct Options {
    #[command(flatten)]
    subject: Subject,
    #[command(flatten)]
    recordings: recordings::Options,
    /// The page to write. Default: NAME.html or recordings.html in the current folder.
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
}

pub(super) fn run(options: &Options) -> Outcome {
    if let Some(recordings) = options.recordings.open(&options.subject)? {
        return recordings.explain(options.output.as_deref());
    }
    let (suite, schedule, _) = options.subject.read()?;
    if schedule.is_classic() {
        return Err(only_replayed(
            &schedule,
            "it is for the baseline, which has no trace to draw",
        ));
    }
    let backend = options.subject.backend(&suite)?;
    let mut recorder = Recorder::new(&schedule, backend.name());
    let trial = if schedule.is_measured() {
        measured(&*backend, &schedule, Some(&mut recorder))?.trial
    } else {
        recorded(&*backend, &schedule, &mut recorder)?
    };
    let violation = match &trial.verdict {
        Verdict::Violation(violation) => Some(violation.clone()),
        Verdict::Pass | Verdict::Undecided(_) => None,
    };
    let standing = standing(&schedule, &Ok(trial));
    let mut picture = recorder.finish(violation.as_ref());
    if let (None, Standing::Failed(why) | Standing::Undecided(why)) = (&violation, &standing) {
        picture.remark.clone_from(why);
    }
    if standing != Standing::AsExpected {
        picture.schedule = failure_file::text(&schedule, &Origin::record(&*backend, &schedule))?;
    }
    let causes = picture.items.iter().filter(|item| item.in_slice).count();
    let text = page::html(&picture)?;
    let file = options
        .output
        .clone()
        .unwrap_or_else(|| PathBuf::from(format!("{}.html", plain(&schedule.name))));
    std::fs::write(&file, text).with_context(|| file.display().to_string())?;
    note(&format!(
        "{}: {} items on {} lanes; {}",
        file.display(),
        picture.items.len(),
        picture.lanes.len(),
        violation.map_or_else(
            || "no violation".to_owned(),
            |violation| format!(
                "{causes} of them led to the violation of {}",
                violation.oracle
            )
        )
    ));
    ended(standing)
}
