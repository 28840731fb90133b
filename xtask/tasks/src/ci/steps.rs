//! The record of a run: its steps with their times, and what was skipped.

use super::call::Call;
use crate::say;
use anyhow::{Context, Result, bail};
use doyen_tests::program;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Begins the reason for a skip that is due to this machine.
pub(super) const MISSING: &str = "MISSING";

#[derive(Default)]
pub(super) struct Steps {
    /// Names and times of the steps that are over.
    pub(super) done: Vec<(String, Duration)>,
    /// How many tests were selected to run.
    pub(super) selected: usize,
    /// How many seeds the short simulations ran.
    pub(super) seeds: u64,
    /// How many tests were skipped for each reason.
    pub(super) skipped: BTreeMap<String, usize>,
    /// Something was skipped that another machine or other options would have run.
    pub(super) is_incomplete: bool,
}

impl Steps {
    pub(super) fn step<T>(&mut self, name: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
        say::note(format!("\n== {name}"));
        let start = Instant::now();
        let outcome = work();
        self.over(name, start.elapsed(), outcome)
    }

    /// Runs each call as a step of that name, also after a failure.
    pub(super) fn calls(&mut self, calls: &[(String, Call)]) -> Result<()> {
        let run = |(name, call): &(String, Call)| self.step(name, || call.run());
        first_failure(calls.iter().map(run))
    }

    /// Records a step that is over.
    pub(super) fn over<T>(&mut self, name: &str, took: Duration, outcome: Result<T>) -> Result<T> {
        let failed = if outcome.is_ok() { "" } else { ": FAILED" };
        self.done.push((format!("{name}{failed}"), took));
        say::note(format!("== {name}: {:.1} s{failed}", took.as_secs_f64()));
        outcome
            .inspect_err(|error| say::note(format!("{error:#}")))
            .with_context(|| format!("`{name}` failed"))
    }

    /// Counts a test or a check that is skipped. One that `is_ignored` never runs.
    pub(super) fn skip(&mut self, reason: String, is_ignored: bool) {
        *self.skipped.entry(reason).or_default() += 1;
        self.is_incomplete |= !is_ignored;
    }

    /// # Errors
    /// `DOYEN_TEST_REQUIRE_ALL` is set, and something was skipped for a missing prerequisite.
    pub(super) fn require_prerequisites_if_asked(&self) -> Result<()> {
        std::env::var_os("DOYEN_TEST_REQUIRE_ALL").map_or(Ok(()), |_| self.require_prerequisites())
    }

    fn require_prerequisites(&self) -> Result<()> {
        let missing = self.skipped.keys().find(|why| why.starts_with(MISSING));
        missing.map_or(Ok(()), |why| {
            bail!("DOYEN_TEST_REQUIRE_ALL is set, and {why}")
        })
    }

    pub(super) fn summary(&self) -> String {
        let mut lines = vec!["\nseconds  step".to_owned()];
        for (name, took) in &self.done {
            lines.push(format!("{:7.1}  {name}", took.as_secs_f64()));
        }
        if self.selected > 0 {
            lines.push(format!("\n{:7}  tests selected", self.selected));
        }
        for (reason, count) in &self.skipped {
            lines.push(format!("{count:7}  skipped: {reason}"));
        }
        if self.seeds > 0 {
            lines.push(format!("{:7}  seeds simulated", self.seeds));
        }
        lines.join("\n")
    }
}

/// The file for the output of a step, in `target/ci`.
pub(super) fn log_file(step: &str) -> Result<PathBuf> {
    let folder = program::target().join("ci");
    fs::create_dir_all(&folder)?;
    Ok(folder.join(format!("{}.log", step.replace([' ', ':', '/'], "-"))))
}

/// Runs all steps, also after a failure.
pub(super) fn first_failure(outcomes: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let outcomes: Vec<_> = outcomes.into_iter().collect();
    outcomes.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    #[test]
    fn only_missing_prerequisite_fails() {
        let mut steps = Steps::default();
        steps.skip("--without-spark".to_owned(), false);
        assert!(steps.require_prerequisites().is_ok());
        steps.skip(format!("{MISSING} Root: be root"), false);
        let error = steps.require_prerequisites().unwrap_err();
        assert!(format!("{error:#}").contains("be root"), "{error:#}");
    }

    #[test]
    fn summary_has_steps_tests_and_seeds() {
        let mut steps = Steps {
            done: vec![("tests".to_owned(), Duration::from_secs(90))],
            selected: 2_000,
            seeds: 350,
            ..Steps::default()
        };
        steps.skip("--without-spark".to_owned(), false);
        let expected = "
seconds  step
   90.0  tests

   2000  tests selected
      1  skipped: --without-spark
    350  seeds simulated";
        assert_eq!(steps.summary(), expected);
    }

    #[test]
    fn continues_and_names_first_failure() {
        let mut steps = Steps::default();
        let fail = |name| steps.step(name, || Err(anyhow!("broken")));
        let error = first_failure(["one", "two"].into_iter().map(fail)).unwrap_err();
        assert_eq!(format!("{error:#}"), "`one` failed: broken");
        assert_eq!(steps.done.len(), 2);
    }
}
