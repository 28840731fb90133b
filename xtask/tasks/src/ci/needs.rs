//! Provides what tests need, and finds out what this machine cannot provide.

use super::catalog::Test;
use super::steps::MISSING;
use crate::say::Step;
use crate::{chromium, python};
use doyen_tests::Outcome;
use doyen_tests::needs::Need;
use doyen_tests::program::{Profile, build_doyen};
use doyen_tests::running::run;
use doyen_tests::services::debian::apt;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// What the tests of clients and of the OpenAPI document run.
const CLIENT_TESTS: python::Environment = python::Environment {
    title: "schemathesis and python-sjsclient",
    folder: "clients-venv",
    requirements: include_str!("../../../../tests/tests/clients/requirements.txt"),
    check: &["schemathesis", "--version"],
};

/// Clients of Livy's batches.
const AIRFLOW: python::Environment = python::Environment {
    title: "Airflow and the livy package",
    folder: "airflow-venv",
    requirements: include_str!("../../../../tests/tests/clients/airflow.txt"),
    check: &["python", "-c", "import livy"],
};

/// Clients of Livy's sessions.
const NOTEBOOK: python::Environment = python::Environment {
    title: "sparkmagic and the livy package",
    folder: "notebook-venv",
    requirements: include_str!("../../../../tests/tests/clients/notebook.txt"),
    check: &["python", "-c", "import livy, sparkmagic.magics"],
};

const DBT: python::Environment = python::Environment {
    title: "dbt",
    folder: "dbt-venv",
    requirements: include_str!("../../../../tests/tests/clients/dbt.txt"),
    check: &["python", "-c", "import dbt.adapters.fabricspark"],
};

/// The tests that the command line asks for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scope {
    pub(super) full: bool,
    pub(super) without_spark: bool,
}

/// What the machine offers to tests.
#[derive(Debug, Default)]
pub(super) struct Provided {
    pub(super) scope: Scope,
    /// Variables that name what was installed.
    pub(super) environment: Vec<(&'static str, PathBuf)>,
    /// What cannot be had, with the reason and the remedy.
    pub(super) missing: BTreeMap<Need, String>,
}

impl Provided {
    /// Fetches or builds what these tests need, unless they are outside the scope.
    ///
    /// # Errors
    /// A Python environment cannot be installed, or a release cannot be built.
    pub(super) fn for_tests<'a>(
        tests: impl IntoIterator<Item = &'a Test>,
        scope: Scope,
    ) -> Outcome<Self> {
        let mut provided = Self {
            scope,
            ..Self::default()
        };
        let tests = tests.into_iter();
        let wanted = tests.filter(|test| provided.reason_to_skip(test).is_none());
        let needs: BTreeSet<Need> = wanted.flat_map(|test| &test.needs).copied().collect();
        for need in needs {
            provided.provide(need)?;
        }
        Ok(provided)
    }

    /// Why the runner leaves this test out, if it does.
    pub(super) fn reason_to_skip(&self, test: &Test) -> Option<String> {
        let is_spark = |need: &Need| {
            matches!(
                need,
                Need::Spark | Need::Spark4 | Need::Connect | Need::Connect4 | Need::Connect4_3
            )
        };
        if test.is_ignored {
            return Some("#[ignore]: measurements, and child processes of other tests".to_owned());
        }
        if test.is_heavy() && !self.scope.full {
            return Some("heavy, or on Spark 4; --full runs them".to_owned());
        }
        if self.scope.without_spark && test.needs.iter().any(is_spark) {
            return Some("--without-spark".to_owned());
        }
        let mut needs = test.needs.iter();
        let (need, why) = needs.find_map(|need| self.missing.get_key_value(need))?;
        Some(format!("{MISSING} {need:?}: {why}"))
    }

    fn provide(&mut self, need: Need) -> Outcome<()> {
        let program = match need {
            Need::Heavy => return Ok(()),
            Need::Spark => python::spark_python()?,
            Need::Spark4 => python::spark_4_python()?,
            Need::Connect => python::connect_python()?,
            Need::Connect4 => python::connect_4_python()?,
            Need::Connect4_3 => python::connect_4_3_python()?,
            Need::Clients => CLIENT_TESTS.programs()?.join("python"),
            Need::Airflow => AIRFLOW.programs()?.join("python"),
            Need::Notebook => NOTEBOOK.programs()?.join("python"),
            Need::Dbt => DBT.programs()?.join("python"),
            // Built here, so that it does not count against the time limit of a test.
            Need::Release0_1_0
            | Need::Release0_2_0
            | Need::Release0_3_0
            | Need::Release1b809747 => return check(need),
            Need::Optimised => optimised()?,
            _ => {
                let found = match need {
                    Need::Browser => chromium::install(),
                    _ => check(need),
                };
                let why = found.err().map(|why| why.to_string().replace('\n', " "));
                self.missing.extend(why.map(|why| (need, why)));
                return Ok(());
            }
        };
        let variable = need.variable().map(|name| (name, program));
        self.environment.extend(variable);
        Ok(())
    }
}

/// Installs those of Debian's packages that are missing, if this is root.
pub(super) fn install_packages(packages: &[&str]) -> Outcome<()> {
    let is_installed = run(Command::new("dpkg").arg("--status").args(packages));
    if is_installed.is_err() && rustix::process::geteuid().is_root() {
        let install = [&["install", "-y", "--no-install-recommends"], packages].concat();
        apt(&["update"], Path::new("."))?;
        apt(&install, Path::new("."))?;
    }
    Ok(())
}

fn optimised() -> Outcome<PathBuf> {
    let step = Step::begin("the release build");
    let program = build_doyen(Profile::Release)?;
    step.done("");
    Ok(program)
}

fn check(need: Need) -> Outcome<()> {
    let step = Step::begin(format!("{need:?}"));
    let found = need.check(&mut |text| step.progress(text));
    match found {
        Ok(()) => _ = step.done(""),
        Err(_) => step.failed(),
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_left_out_only_for_its_own_needs() {
        let reason = |needs: &[Need], full, without_spark| {
            let provided = Provided {
                scope: Scope {
                    full,
                    without_spark,
                },
                environment: Vec::new(),
                missing: [(Need::Root, "be root".to_owned())].into(),
            };
            let test = Test {
                needs: needs.to_vec(),
                ..Test::default()
            };
            provided.reason_to_skip(&test).unwrap_or_default()
        };
        assert_eq!(reason(&[Need::Java], false, true), "");
        assert_eq!(reason(&[Need::Heavy, Need::Spark4], true, false), "");
        assert!(reason(&[Need::Heavy], false, false).contains("--full"));
        assert!(reason(&[Need::Spark4], false, false).contains("--full"));
        assert_eq!(reason(&[Need::Spark], true, true), "--without-spark");
        let both = [Need::Java, Need::Root];
        assert_eq!(reason(&both, true, false), "MISSING Root: be root");
    }
}
