//! Provides what tests need, and finds out what this machine cannot provide.

use super::catalog::Test;
use super::environments::Packages;
use super::steps::MISSING;
use crate::say::Step;
use anyhow::{Result, ensure};
use doyen_tests::browser;
use doyen_tests::needs::Need;
use doyen_tests::program::{Profile, build_doyen};
use doyen_tests::services::debian::apt;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The variable that allows installing packages on the machine, outside `target/`.
const MAY_INSTALL: &str = "DOYEN_TEST_INSTALL_PACKAGES";
/// Chromium recommends a whole desktop, of which it needs only a font.
const CHROMIUM: [&str; 3] = ["chromium", "chromium-driver", "fonts-liberation"];

/// The tests that the command line asks for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scope {
    pub(super) full: bool,
    pub(super) without_spark: bool,
}

/// What the machine offers to tests.
#[derive(Debug, Default)]
pub(super) struct Prerequisites {
    pub(super) scope: Scope,
    /// Variables that name what was installed.
    pub(super) environment: Vec<(&'static str, PathBuf)>,
    /// The needs that cannot be provided, with the reason and the remedy.
    pub(super) missing: BTreeMap<Need, String>,
}

impl Prerequisites {
    /// Fetches or builds what these tests need, unless they are outside the scope.
    ///
    /// # Errors
    /// A Python environment cannot be installed, or a release cannot be built.
    pub(super) fn for_tests<'a>(
        tests: impl IntoIterator<Item = &'a Test>,
        scope: Scope,
    ) -> Result<Self> {
        let mut prerequisites = Self {
            scope,
            ..Self::default()
        };
        let tests = tests.into_iter();
        let wanted = tests.filter(|test| prerequisites.reason_to_skip(test).is_none());
        let needs: BTreeSet<Need> = wanted.flat_map(|test| &test.needs).copied().collect();
        for need in needs {
            prerequisites.provide(need)?;
        }
        Ok(prerequisites)
    }

    /// Why the runner skips this test, if it does.
    pub(super) fn reason_to_skip(&self, test: &Test) -> Option<String> {
        if test.is_ignored {
            return Some("#[ignore]: measurements, and child processes of other tests".to_owned());
        }
        if test.is_heavy() && !self.scope.full {
            return Some("heavy, or on Spark 4; --full runs them".to_owned());
        }
        if self.scope.without_spark && test.needs.iter().copied().any(is_spark) {
            return Some("--without-spark".to_owned());
        }
        let mut needs = test.needs.iter();
        let (need, why) = needs.find_map(|need| self.missing.get_key_value(need))?;
        Some(format!("{MISSING} {need:?}: {why}"))
    }

    fn provide(&mut self, need: Need) -> Result<()> {
        if is_spark(need) {
            xtask::java::require(&xtask::java::FOR_SPARK_3)?;
        }
        let found = match (need, Packages::of(need)) {
            (Need::Heavy, _) => Ok(None),
            // A version that the machine lacks only skips tests. A failed download is an error.
            (_, Some(packages)) => match check_versions(need, &packages) {
                Ok(()) => Ok(Some(packages.install()?)),
                Err(why) => Err(why),
            },
            // Built here, so that it does not count against the time limit of a test.
            (
                Need::Release0_1_0
                | Need::Release0_2_0
                | Need::Release0_3_0
                | Need::Release1b809747
                | Need::Release0_4_0
                | Need::Release0_5_0,
                _,
            ) => return check(need),
            (Need::Optimised, _) => Ok(Some(optimised()?)),
            (Need::Browser, _) if !browser::is_installed() => install_packages(&CHROMIUM)
                .and_then(|()| check(need))
                .map(|()| None),
            _ => check(need).map(|()| None),
        };
        match found {
            Ok(program) => self.environment.extend(need.variable().zip(program)),
            Err(why) => {
                let why = format!("{why:#}").replace('\n', " ");
                self.missing.insert(need, why);
            }
        }
        Ok(())
    }
}

const fn is_spark(need: Need) -> bool {
    use Need::{Connect, Connect4, Connect4_3, ConnectClient, Spark, Spark4};
    matches!(
        need,
        Spark | Spark4 | ConnectClient | Connect | Connect4 | Connect4_3
    ) || need.newest_java().is_some()
}

fn check_versions(need: Need, packages: &Packages) -> Result<()> {
    if need == Need::Connect {
        Need::Java17.check(&mut |_| ())?;
    }
    need.check_newest_java(&mut |_| ())?;
    packages.own.require_python()?;
    Ok(())
}

/// Installs those of Debian's packages that are missing, if the user has asked for that. Other
/// distributions have other names, so there the step that needs a package finds out.
pub(super) fn install_packages(packages: &[&str]) -> Result<()> {
    let status = Command::new("dpkg").arg("--status").args(packages).output();
    if !status.is_ok_and(|output| !output.status.success()) {
        return Ok(());
    }
    let command = format!("apt-get install {}", packages.join(" "));
    ensure!(
        std::env::var_os(MAY_INSTALL).is_some(),
        "packages are missing; remedy: {command}, or set {MAY_INSTALL}=1 as root"
    );
    let step = Step::begin(command);
    let install = [&["install", "-y", "--no-install-recommends"], packages].concat();
    apt(&["update"], Path::new("."))?;
    apt(&install, Path::new("."))?;
    step.done("");
    Ok(())
}

fn optimised() -> Result<PathBuf> {
    let step = Step::begin("the release build");
    let program = build_doyen(Profile::Release)?;
    step.done("");
    Ok(program)
}

fn check(need: Need) -> Result<()> {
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
    fn skips_only_for_own_needs() {
        let reason = |needs: &[Need], full, without_spark| {
            let prerequisites = Prerequisites {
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
            prerequisites.reason_to_skip(&test).unwrap_or_default()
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
