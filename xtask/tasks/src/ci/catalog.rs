//! The compiled tests, each with the needs that its source states.

use super::call::Call;
use crate::declarations::test_functions;
use crate::tidy;
use anyhow::{Context, Result};
use doyen_tests::needs::Need;
use doyen_tests::program;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Test {
    /// The id of its program in nextest, such as `doyen-tests::programs`.
    pub(super) binary: String,
    /// Its name in that program.
    pub(super) name: String,
    /// Its crate's folder and its module path, as [`source_path`] derives them from a file name.
    pub(super) source_path: String,
    pub(super) needs: Vec<Need>,
    /// It has `#[ignore]` for another reason than its needs, and never runs.
    pub(super) is_ignored: bool,
}

impl Test {
    /// Whether it only computes. The others start programs and mostly wait for them.
    pub(super) fn computes(&self) -> bool {
        let package = self.binary.split("::").next();
        matches!(package, Some("doyen-core" | "doyen-sim" | "doyen-config"))
    }

    /// Whether it is in `tests/tests`.
    pub(super) fn is_whole_program(&self) -> bool {
        self.binary == "doyen-tests::programs"
    }

    /// Whether only `--full` selects it.
    pub(super) fn is_heavy(&self) -> bool {
        let heavy = [Need::Heavy, Need::Spark4, Need::Connect4, Need::Connect4_3];
        self.needs.iter().any(|need| heavy.contains(need))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Listing {
    rust_suites: BTreeMap<String, Suite>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Suite {
    binary_name: String,
    kind: String,
    cwd: PathBuf,
    testcases: BTreeMap<String, Case>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Case {
    ignored: bool,
    filter_match: FilterMatch,
}

#[derive(Deserialize)]
struct FilterMatch {
    status: String,
}

/// The tests that a call of `nextest list` matches, without their needs.
pub(super) fn list(mut call: Call) -> Result<Vec<Test>> {
    call.arguments.insert(2, "--message-format=json".to_owned());
    let json = call.output()?;
    let listing: Listing = serde_json::from_str(&json)?;
    let mut tests = Vec::new();
    for (binary, suite) in listing.rust_suites {
        let folder = suite
            .cwd
            .strip_prefix(program::root())
            .unwrap_or(&suite.cwd);
        let folder = folder.to_string_lossy().replace('/', "::");
        // The root of `programs` is `tests/main.rs`; other test programs are named after theirs.
        let root = match (suite.kind.as_str(), suite.binary_name.as_str()) {
            ("test", "programs") => format!("{folder}::tests"),
            ("test", name) => format!("{folder}::tests::{name}"),
            _ => format!("{folder}::src"),
        };
        let cases = suite.testcases.into_iter();
        let cases = cases.filter(|(_, case)| case.filter_match.status == "matches");
        tests.extend(cases.map(|(name, case)| Test {
            binary: binary.clone(),
            source_path: format!("{root}::{name}"),
            name,
            needs: Vec::new(),
            is_ignored: case.ignored,
        }));
    }
    Ok(tests)
}

/// The needs that the repository's tests state, by [`Test::source_path`].
pub(super) fn declared_needs() -> Result<BTreeMap<String, Vec<Need>>> {
    let mut declared = BTreeMap::new();
    for source in tidy::sources(&program::root())? {
        if Path::new(&source.path).extension() != Some("rs".as_ref()) {
            continue;
        }
        for test in test_functions(&source.text) {
            let at = || format!("{}:{}", source.path, test.line);
            let needs = test.needs().with_context(at)?;
            if !needs.is_empty() {
                declared.insert(source_path(&source.path, &test.name), needs);
            }
        }
    }
    Ok(declared)
}

/// `tests/tests/jvm/jobs.rs` and `a` give `tests::tests::jvm::jobs::a`.
fn source_path(file: &str, function: &str) -> String {
    let parts = file.trim_end_matches(".rs").split('/');
    let modules = parts.filter(|part| !["mod", "main", "lib"].contains(part));
    modules.chain([function]).collect::<Vec<_>>().join("::")
}

/// Gives each test its needs. Returns the declarations that belong to none of these tests.
pub(super) fn assign(tests: &mut [Test], mut declared: BTreeMap<String, Vec<Need>>) -> Vec<String> {
    for test in tests {
        test.needs = declared.remove(&test.source_path).unwrap_or_default();
        test.is_ignored &= test.needs.is_empty();
    }
    declared.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declarations_are_assigned_or_reported() {
        let declared = [
            (source_path("tests/tests/jvm/mod.rs", "a"), vec![Need::Jdk]),
            (source_path("tests/tests/moved.rs", "b"), vec![Need::Root]),
        ];
        let mut tests = ["jvm::a", "elsewhere::b"].map(|name| Test {
            source_path: format!("tests::tests::{name}"),
            ..Test::default()
        });
        let unmatched = assign(&mut tests, declared.into());
        assert_eq!(unmatched, ["tests::tests::moved::b"]);
        assert_eq!(tests.map(|test| test.needs), [vec![Need::Jdk], vec![]]);
    }
}
