//! Calls nextest with exactly the tests that can run, and counts the others as skipped.

use super::Steps;
use super::call::Call;
use super::catalog::{self, Test};
use super::needs::Prerequisites;
use anyhow::{Result, bail};
use doyen_tests::program;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use xtask::build::LINTED;

/// Options of `nextest run` that `nextest list` refuses.
const RUN_ONLY: [&str; 4] = ["--no-run", "--no-capture", "--nocapture", "--no-fail-fast"];
const PACKAGE_OPTIONS: [&str; 3] = ["-p", "--package", "--workspace"];

/// Whether Clippy compiles the workspace's crates. Each choice has its own build of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lints {
    On,
    /// As in the demo and `cargo test`, unless the environment turns them on.
    Off,
}

impl Lints {
    pub(super) fn apply(self, call: Call) -> Call {
        match self {
            Self::On => call.envs(LINTED),
            Self::Off => call,
        }
    }
}

/// A build of tests.
pub(super) struct Runner {
    nextest: PathBuf,
    lints: Lints,
    /// Cargo's options and name filters, as the user gave them; empty for the whole workspace.
    arguments: Vec<String>,
    pub(super) tests: Vec<Test>,
}

impl Runner {
    /// Builds and lists the tests.
    ///
    /// # Errors
    /// The build fails, or a stated need cannot be assigned to a test.
    pub(super) fn build(nextest: &Path, arguments: &[String], lints: Lints) -> Result<Self> {
        let mut runner = Self {
            nextest: nextest.to_owned(),
            arguments: arguments.to_vec(),
            lints,
            tests: Vec::new(),
        };
        runner.tests = catalog::list(runner.call("list --run-ignored all"))?;
        let unmatched = catalog::assign(&mut runner.tests, catalog::declared_needs()?);
        if arguments.is_empty() && !unmatched.is_empty() {
            bail!(
                "these functions state needs, but no compiled test has their name: {unmatched:?}; \
                 name each module after its file"
            );
        }
        Ok(runner)
    }

    /// The call that runs those `wanted` tests that can run; `None` if none can. The others are
    /// counted in `steps`. `.config/nextest.toml` has the profiles.
    ///
    /// # Errors
    /// Nextest would run other tests than these.
    pub(super) fn select(
        &self,
        wanted: impl Fn(&Test) -> bool,
        profile: &str,
        prerequisites: &Prerequisites,
        steps: &mut Steps,
    ) -> Result<Option<Call>> {
        let mut selected = Vec::new();
        for test in self.tests.iter().filter(|test| wanted(test)) {
            match prerequisites.reason_to_skip(test) {
                Some(reason) => steps.skip(reason, test.is_ignored),
                None => selected.push(test),
            }
        }
        if selected.is_empty() {
            return Ok(None);
        }
        let filters = filters(&self.tests, &selected);
        let filtered = |verb: &str| {
            let mut call = self.call(&format!("{verb} --run-ignored all --profile {profile}"));
            // Before the user's arguments, which may end with `--` and libtest's.
            call.arguments.splice(2..2, filters.iter().cloned());
            call
        };
        let listed = catalog::list(filtered("list"))?;
        let listed_paths = listed.iter().map(|test| &test.source_path);
        if !listed_paths.eq(selected.iter().map(|test| &test.source_path)) {
            let listed = listed.len();
            let selected = selected.len();
            bail!("the filters match {listed} tests, which are not the {selected} selected ones");
        }
        steps.selected += selected.len();
        let mut call = filtered("run").envs(prerequisites.environment.clone());
        if profile == "waiting" {
            call = with_threads(call, 2)?;
        }
        if self.arguments.is_empty() {
            // The programs were built with their tests; without this they would build another one.
            call = call.env("DOYEN_BIN", program::target().join("debug/doyen"));
        }
        Ok(Some(call))
    }

    fn call(&self, line: &str) -> Call {
        let call = Call::new(&self.nextest, &format!("nextest {line} --locked"));
        let call = self.lints.apply(call);
        let selects = |word: &String| {
            PACKAGE_OPTIONS
                .iter()
                .any(|option| word.starts_with(option))
        };
        let call = match self.arguments.iter().any(selects) {
            true => call,
            false => call.argument("--workspace"),
        };
        let is_valid = |word: &&String| line.starts_with("run") || !RUN_ONLY.contains(&&***word);
        let arguments = self.arguments.iter().filter(is_valid);
        arguments.fold(call, |call, argument| call.argument(argument))
    }
}

/// Gives a call of the profile `waiting` this many of nextest's threads for each processor, and one
/// for the group `sleeping`, unless the user has set their number.
///
/// # Errors
/// The number of processors is unknown.
pub(super) fn with_threads(call: Call, per_processor: usize) -> Result<Call> {
    const VARIABLE: &str = "NEXTEST_TEST_THREADS";
    if std::env::var_os(VARIABLE).is_some() {
        return Ok(call);
    }
    let threads = per_processor * std::thread::available_parallelism()?.get() + 1;
    Ok(call.env(VARIABLE, threads.to_string()))
}

/// One `-E` for each program that has a selected test. It names the selected tests or the others,
/// whichever are fewer.
fn filters(all: &[Test], selected: &[&Test]) -> Vec<String> {
    let mut programs: BTreeMap<&str, [Vec<String>; 2]> = BTreeMap::new();
    for test in all {
        let [others, chosen] = programs.entry(&test.binary).or_default();
        let list = match selected.contains(&test) {
            true => chosen,
            false => others,
        };
        list.push(format!("test(={})", test.name));
    }
    let filter = |(binary, [others, chosen]): (&str, [Vec<String>; 2])| {
        let tests = match (others.len(), chosen.len()) {
            (_, 0) => return None,
            (0, _) => String::new(),
            (out, kept) if out < kept => format!(" - ({})", others.join(" + ")),
            _ => format!(" & ({})", chosen.join(" + ")),
        };
        Some(format!("-Ebinary_id(={binary}){tests}"))
    };
    programs.into_iter().filter_map(filter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_use_shorter_list() {
        let all = ["a1", "b1", "b2", "b3", "c1", "c2", "d1"].map(|name| Test {
            binary: name[..1].to_owned(),
            name: name.to_owned(),
            ..Test::default()
        });
        let expected = [
            "-Ebinary_id(=a)",
            "-Ebinary_id(=b) - (test(=b3))",
            "-Ebinary_id(=c) & (test(=c2))",
        ];
        assert_eq!(filters(&all, &[0, 1, 2, 5].map(|at| &all[at])), expected);
    }
}
