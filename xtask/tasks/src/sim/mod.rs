//! `cargo xtask sim`: `doyen-sim` in the flavour that its arguments, or the suite that they name,
//! need.
//!
//! The simulator itself is tested in three ways. `doyen-sim selfcheck` checks its determinism and
//! that it finds the planted bugs, `mutants` measures it on mechanical bugs, and the runs of `ci`
//! with fixed seeds (`ci/simulations.rs`) find regressions.
//!
//! The book's figure for line coverage is `llvm-cov`'s count for a build with
//! `-Cinstrument-coverage`, run on one thread. It excludes tests, planted bugs, recordings, the
//! wire codec and the restore of backups.

mod mutants;
mod tuned;

use crate::{Verdict, say};
use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, Parser};
use doyen_tests::program;
use doyen_tests::program::Profile;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// `doyen-sim`'s exit code for an error in the simulator or its use.
const FAULT: u8 = 3;
/// The Cargo profile of the simulator, which is also the name of its output folder.
const PROFILE: &str = "sim";

#[derive(Args, Clone, Debug)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// Passed on to `doyen-sim`.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// How the simulator is compiled. Madsim has its own target folder, because all its dependencies
/// differ. The other flavours differ only in our own crates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flavour {
    /// Core in a discrete-event world.
    Direct,
    /// The same with bugs to plant.
    Planted,
    /// The real runtime on madsim.
    Madsim,
}

impl Flavour {
    /// The flavour that these arguments of `doyen-sim` need.
    fn of(arguments: &[String]) -> Self {
        let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
        let flag = value_of("--backend", arguments).or_else(|| value_of("--engine", arguments));
        let backend = flag
            .map(ToOwned::to_owned)
            .or_else(|| backend_of_suite(arguments));
        if has("--conformance") || backend.as_deref() == Some("madsim") {
            Self::Madsim
        } else if has("--planted") || value_of("--bug", arguments).is_some() {
            Self::Planted
        } else {
            Self::Direct
        }
    }

    fn target(self) -> PathBuf {
        match self {
            Self::Direct | Self::Planted => program::target(),
            Self::Madsim => program::target().join("madsim"),
        }
    }

    /// Features that cargo is asked for.
    const fn features(self) -> &'static [&'static str] {
        match self {
            Self::Direct | Self::Madsim => &[],
            Self::Planted => &["--features", "planted"],
        }
    }

    /// Variables that cargo is given.
    pub(crate) fn environment(self) -> Vec<(&'static str, String)> {
        let mut variables = vec![("CARGO_TARGET_DIR", self.target().display().to_string())];
        if self == Self::Madsim {
            // These override the user's `RUSTFLAGS`.
            for name in ["CARGO_ENCODED_RUSTFLAGS", "CARGO_ENCODED_RUSTDOCFLAGS"] {
                variables.push((name, "--cfg\x1fmadsim".to_owned()));
            }
        }
        variables
    }

    /// Builds `doyen-sim` in this flavour, and returns its path.
    fn build(self) -> Result<PathBuf> {
        compile(self.features(), self.environment())?;
        Ok(self.program())
    }

    /// The path of the built `doyen-sim`.
    pub(crate) fn program(self) -> PathBuf {
        self.program_in(PROFILE)
    }

    /// The same for another profile, by the name of its folder.
    pub(crate) fn program_in(self, profile: &str) -> PathBuf {
        self.target().join(profile).join("doyen-sim")
    }
}

/// Has cargo build `doyen-sim` with these further arguments and variables.
fn compile(
    arguments: &[&str],
    variables: impl IntoIterator<Item = (&'static str, String)>,
) -> Result<()> {
    let mut build = xtask::build::cargo();
    build.args(["build", "--profile", PROFILE]);
    build.args(["--package", "doyen-sim"]);
    let status = build.args(arguments).envs(variables).status();
    let status = status.context("cargo")?;
    ensure!(
        status.success(),
        "cargo could not build doyen-sim {arguments:?}: {status}"
    );
    Ok(())
}

/// The value of a flag: `--engine madsim` or `--engine=madsim`.
fn value_of<'a>(flag: &str, arguments: &'a [String]) -> Option<&'a str> {
    let mut flags = arguments.iter().enumerate();
    flags.find_map(|(index, argument)| match argument.strip_prefix(flag)? {
        "" => arguments.get(index + 1).map(String::as_str),
        rest => rest.strip_prefix('='),
    })
}

/// The backend of a suite, for when the command names none. `doyen-sim` reports errors in the file.
fn backend_of_suite(arguments: &[String]) -> Option<String> {
    let file = program::root().join(value_of("--suite", arguments)?);
    let suite: toml::Table = std::fs::read_to_string(file).ok()?.parse().ok()?;
    let backend = suite.get("backend").or_else(|| suite.get("engine"))?;
    Some(backend.as_str()?.to_owned())
}

/// Installs the flavours of the simulator that are used outside the repository.
///
/// # Errors
/// It cannot be built, or the folder is not writable.
pub(crate) fn install(folder: &Path, tuned: bool) -> Result<Verdict> {
    std::fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    let flavours = [
        (Flavour::Direct, "doyen-sim"),
        (Flavour::Madsim, "doyen-sim-madsim"),
    ];
    for (flavour, name) in flavours {
        let program = folder.join(name);
        say::note(format!("building {} …", program.display()));
        let built = match flavour {
            Flavour::Direct if tuned => tuned::build()?,
            _ => flavour.build()?,
        };
        std::fs::copy(built, &program).with_context(|| program.display().to_string())?;
    }
    Ok(Verdict::of(true))
}

/// Builds `doyen` if the simulator will ask it to read a server's configuration.
fn doyen_for(arguments: &[String]) -> Result<Option<PathBuf>> {
    let doyen = value_of("--config", arguments).map(|_| program::build_doyen(Profile::Debug));
    doyen.transpose()
}

/// Builds the simulator and calls `exec`, so that signals and exit codes are its own. Returns only
/// if that fails.
pub(crate) fn main(options: &Options) -> ExitCode {
    let arguments = &options.arguments;
    if arguments.first().is_some_and(|verb| verb == "mutants") {
        return run_mutants(arguments);
    }
    let built = Flavour::of(arguments).build();
    let error = match built.and_then(|program| Ok((program, doyen_for(arguments)?))) {
        Err(error) => error,
        Ok((program, doyen)) => {
            let mut simulator = Command::new(&program);
            simulator.envs(doyen.map(|doyen| ("DOYEN_BIN", doyen)));
            simulator.current_dir(program::root()).args(arguments);
            anyhow!(simulator.exec()).context(program.display().to_string())
        }
    };
    say::note(format!("error: {error:#}"));
    ExitCode::from(FAULT)
}

/// The one verb that needs the sources. Its exit codes are those of `doyen-sim`.
fn run_mutants(arguments: &[String]) -> ExitCode {
    let outcome = match mutants::Options::try_parse_from(arguments) {
        Ok(options) => crate::block_on(mutants::run(options)),
        Err(help) if !help.use_stderr() => help.exit(),
        Err(usage) => {
            say::note(usage.to_string());
            return ExitCode::from(FAULT);
        }
    };
    crate::exit_code(outcome, ExitCode::from(FAULT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_choose_the_flavour() {
        for (line, flavour) in [
            ("run --seeds 0..10", Flavour::Direct),
            ("run --engine direct", Flavour::Direct),
            ("run --engine madsim", Flavour::Madsim),
            ("replay 7 --engine=madsim", Flavour::Madsim),
            ("run --backend madsim", Flavour::Madsim),
            ("selfcheck --conformance", Flavour::Madsim),
            ("selfcheck --planted --bug canary", Flavour::Planted),
            ("replay 11 --bug=canary", Flavour::Planted),
            ("explain 11 --bug answers-once", Flavour::Planted),
        ] {
            let arguments: Vec<_> = line.split(' ').map(ToOwned::to_owned).collect();
            assert_eq!(Flavour::of(&arguments), flavour, "{line}");
        }
    }

    #[test]
    fn command_overrides_suites_flavour() {
        suite_chooses("engine = \"madsim\"\n[profile]\n");
        suite_chooses("\u{feff}backend = \"madsim\"\r\n");
    }

    fn suite_chooses(text: &str) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let suite = file.path().display();
        for (line, flavour) in [
            (format!("run --suite {suite}"), Flavour::Madsim),
            (format!("run --suite={suite} --json"), Flavour::Madsim),
            (
                format!("run --suite {suite} --engine direct"),
                Flavour::Direct,
            ),
            (format!("replay 7 --suite {suite}"), Flavour::Madsim),
            ("run --suite none.toml".to_owned(), Flavour::Direct),
        ] {
            let arguments: Vec<_> = line.split(' ').map(ToOwned::to_owned).collect();
            assert_eq!(Flavour::of(&arguments), flavour, "{line}");
        }
    }
}
