//! Runs `core`'s unit tests in the mutated copy.

use super::child;
use super::stage::{BASELINE_LIMIT, Coverage, Kill, Runner};
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;
use std::time::Duration;
use tokio::process::Command;

/// The modules that test the cluster's behaviour. `recording` does not: any change fails a replay.
const MODULES: [&str; 3] = ["cluster::", "datadriven::", "tests::"];
/// Tests of the job server that let an idle cluster run for up to days.
const SLOW_MODULES: [&str; 3] = [
    "tests::backlog::",
    "tests::cleanup::",
    "tests::large_sites::",
];

pub(super) struct UnitTests {
    pub(super) program: PathBuf,
}

impl UnitTests {
    pub(super) async fn names(&self) -> Result<Vec<String>> {
        let output = self.command(BASELINE_LIMIT).arg("--list").output().await?;
        ensure!(
            output.status.success(),
            "cannot list the tests: {}",
            output.status
        );
        let is_in = |name: &str, modules: &[&str]| modules.iter().any(|it| name.starts_with(it));
        let list = String::from_utf8_lossy(&output.stdout);
        let names = list.lines().filter_map(|line| line.strip_suffix(": test"));
        let names = names.filter(|name| is_in(name, &MODULES) && !is_in(name, &SLOW_MODULES));
        Ok(names.map(str::to_owned).collect())
    }

    fn command(&self, limit: Duration) -> Command {
        let mut command = child::limited(&self.program, limit);
        command.args(["--test-threads=1", "--exact"]).env_clear();
        // A property test must draw the same values with and without the mutant.
        command.envs([
            ("PROPTEST_RNG_SEED", "0"),
            ("PROPTEST_MAX_SHRINK_ITERS", "0"),
            ("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1"),
        ]);
        command
    }
}

impl Runner for UnitTests {
    async fn cover(&self, case: &str) -> Result<Option<Coverage>> {
        let output = self.command(BASELINE_LIMIT).arg(case).output().await?;
        let report = String::from_utf8_lossy(&output.stderr);
        let reached = |line: &str| line.strip_prefix("reached ")?.parse().ok();
        Ok(output.status.success().then(|| Coverage {
            reached: report.lines().filter_map(reached).collect(),
            cost: None,
        }))
    }

    async fn run(&self, mutant: usize, cases: &[&str], limit: Duration) -> Result<Option<Kill>> {
        let mut command = self.command(limit);
        command.env("DOYEN_MUTANT", mutant.to_string()).args(cases);
        let output = command.output().await?;
        if output.status.success() {
            return Ok(None);
        }
        let report = String::from_utf8_lossy(&output.stdout);
        let kill = first_failure(&report, child::has_crashed(output.status));
        let unexpected = || format!("the tests ended with {}: {report}", output.status);
        kill.map(Some).with_context(unexpected)
    }
}

/// The harness prints `test NAME ... ` before a test, and its result after it.
fn first_failure(report: &str, has_crashed: bool) -> Option<Kill> {
    report.lines().find_map(|line| {
        let (name, result) = line.strip_prefix("test ")?.split_once(" ... ")?;
        let by = match result {
            "FAILED" => "test",
            "" if has_crashed => "crash",
            _ => return None,
        };
        Some(Kill {
            case: name.to_owned(),
            by: by.to_owned(),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TESTS: &str = r#"#!/bin/sh
case $3:$DOYEN_MUTANT in
    --list:) printf '%s: test\n' tests::a tests::cleanup::b recording::tests::c;;
    *:) printf 'reached 2\nreached 1\n' >&2;;
    *:1) printf 'test a ... ok\ntest b ... FAILED\n'; exit 101;;
    *:2) printf 'test a ... '; kill -XCPU $$;;
    *:3) printf 'test a ... '; kill -KILL $$;;
esac
"#;

    /// Any other signal is an error.
    #[tokio::test]
    async fn failure_or_limit_kills_mutant() {
        let folder = tempfile::tempdir().unwrap();
        let tests = UnitTests {
            program: child::script(folder.path(), TESTS),
        };
        assert_eq!(tests.names().await.unwrap(), ["tests::a"]);
        let coverage = tests.cover("a").await.unwrap().unwrap();
        assert_eq!(coverage.reached, [1, 2].into());
        let run = |mutant| tests.run(mutant, &["a", "b"], BASELINE_LIMIT);
        assert_eq!(run(0).await.unwrap(), None);
        assert_eq!(run(1).await.unwrap().unwrap().case, "b");
        assert_eq!(run(2).await.unwrap().unwrap().by, "crash");
        assert!(run(3).await.unwrap_err().to_string().contains("SIGKILL"));
    }
}
