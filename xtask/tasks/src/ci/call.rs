//! A call of a program in the repository.

use anyhow::{Context, Result, ensure};
use doyen_tests::program;
use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A call of cargo, or of a tool. Its output passes through.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) program: PathBuf,
    pub(super) arguments: Vec<String>,
    pub(super) environment: Vec<(&'static str, OsString)>,
    /// Where it runs: the root of the repository, unless another folder is named.
    pub(super) folder: PathBuf,
}

/// Runs a program at idle priority, and ends it with its caller. Linux shares the processors evenly
/// between sessions whatever their processes' priorities, so the session's autogroup is made nice
/// too.
const IDLE: [&str; 7] = [
    "setpriv",
    "--pdeathsig",
    "KILL",
    "setsid",
    "sh",
    "-c",
    "echo 19 2>/dev/null >/proc/self/autogroup; exec chrt --idle 0 \"$0\" \"$@\"",
];

/// A call of cargo with these arguments, as a shell would split them.
pub(super) fn cargo(line: &str) -> Call {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    Call::new(Path::new(&cargo), line)
}

impl Call {
    /// A call with these arguments, as a shell would split them; they hold no quotes.
    pub(super) fn new(program: &Path, line: &str) -> Self {
        Self {
            program: program.to_owned(),
            arguments: line.split_whitespace().map(str::to_owned).collect(),
            environment: Vec::new(),
            folder: program::root(),
        }
    }

    /// The same with one more argument, which may hold anything.
    pub(super) fn argument(mut self, argument: &str) -> Self {
        self.arguments.push(argument.to_owned());
        self
    }

    /// The same with a variable in its environment.
    pub(super) fn env(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.environment.push((name, value.into()));
        self
    }

    /// The same with these variables in its environment.
    pub(super) fn envs<V: Into<OsString>>(
        self,
        variables: impl IntoIterator<Item = (&'static str, V)>,
    ) -> Self {
        let variables = variables.into_iter();
        variables.fold(self, |call, (name, value)| call.env(name, value))
    }

    /// Runs it.
    ///
    /// # Errors
    /// The program cannot be run, or fails.
    pub(super) fn run(&self) -> Result<()> {
        let mut command = Command::new(&self.program);
        self.end(command.args(&self.arguments))
    }

    /// Runs it at idle priority, with its output in a file.
    ///
    /// # Errors
    /// The program cannot be run, or fails.
    pub(super) fn run_idle(&self, log: &Path) -> Result<()> {
        let mut command = Command::new(IDLE[0]);
        command.args(&IDLE[1..]).arg(&self.program);
        let log = File::create(log)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?);
        self.end(command.args(&self.arguments).stderr(log))
    }

    /// Runs it, and returns its standard output.
    ///
    /// # Errors
    /// The program cannot be run, or fails.
    pub(super) fn output(&self) -> Result<String> {
        let file = tempfile::NamedTempFile::new()?;
        let mut command = Command::new(&self.program);
        self.end(command.args(&self.arguments).stdout(file.reopen()?))?;
        Ok(std::fs::read_to_string(file)?)
    }

    /// Runs it with its standard error in `log`. Returns its standard output, also after a failure.
    pub(super) fn run_logged(&self, log: &Path) -> Result<(Result<()>, String)> {
        let file = tempfile::NamedTempFile::new()?;
        let mut command = Command::new(&self.program);
        command.stdout(file.reopen()?).stderr(File::create(log)?);
        let outcome = self.end(command.args(&self.arguments));
        Ok((outcome, std::fs::read_to_string(file)?))
    }

    fn end(&self, command: &mut Command) -> Result<()> {
        // Nextest's filters fill pages.
        let shown = self.arguments.iter().filter(|word| !word.starts_with("-E"));
        let shown: Vec<&str> = shown.map(String::as_str).collect();
        let what = format!("{} {}", self.program.display(), shown.join(" "));
        let environment = self.environment.iter().map(|(name, value)| (name, value));
        let status = command
            .current_dir(&self.folder)
            .envs(environment)
            .status()
            .with_context(|| format!("cannot run `{what}`"))?;
        ensure!(status.success(), "`{what}`: {status}");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_names_the_call() {
        let failure = |program: &str| {
            let outcome = Call::new(Path::new(program), "x").run();
            outcome.unwrap_err().to_string()
        };
        assert!(Call::new(Path::new("true"), "x").run().is_ok());
        assert!(failure("false").contains("`false x`"));
        assert!(failure("/no/such").contains("cannot run"));
    }

    #[test]
    fn idle_call_writes_its_log() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log");
        let call = Call::new(Path::new("sh"), "-c pwd");
        call.run_idle(&log).unwrap();
        let output = std::fs::read_to_string(log).unwrap();
        assert_eq!(output.trim(), program::root().display().to_string());
    }
}
