//! Checks of what the machine must have. Each error names the remedy.

use std::io::{Error, Result};
use std::ops::RangeInclusive;
use std::process::{Command, Stdio};

/// # Errors
/// This is not Linux, or there is no C compiler for SQLite and the TLS library.
pub fn require_build_tools() -> Result<()> {
    if !cfg!(target_os = "linux") {
        return Err(Error::other(
            "Doyen runs on Linux only: use a container, a virtual machine or WSL 2",
        ));
    }
    let compiler = std::env::var("CC").unwrap_or_default();
    let compiler = compiler.split_whitespace().next().unwrap_or("cc");
    let remedy = "install a C compiler (Debian: `apt install build-essential`) or set CC";
    let found = printed_by(Command::new(compiler).arg("--version"));
    found
        .map(drop)
        .map_err(|error| Error::other(format!("{error}; {remedy}")))
}

/// # Errors
/// There is no `python3`, which runs the executable jobs of the demo and the tests.
pub fn require_python() -> Result<()> {
    let found = printed_by(Command::new("python3").arg("--version"));
    found
        .map(drop)
        .map_err(|error| Error::other(format!("{error}; install Python 3")))
}

/// A Python with one of these minor versions that can create environments: `python3`, else the newest
/// `python3.N` in `PATH`.
///
/// # Errors
/// What is wrong with `python3`, if there is no other.
pub fn find_python(minors: &RangeInclusive<u32>) -> Result<String> {
    // Debian has `venv` without `ensurepip`, which it needs.
    let script = "import sys, ensurepip, venv; print(sys.version_info[1])";
    let fitting = |name: String| {
        let minor = printed_by(Command::new(&name).args(["-c", script]))?;
        let minor = minor.lines().next().unwrap_or_default();
        match minor.parse().is_ok_and(|minor| minors.contains(&minor)) {
            true => Ok(name),
            false => Err(Error::other(format!("{name} is Python 3.{minor}"))),
        }
    };
    fitting("python3".to_owned()).or_else(|problem| {
        let mut others = minors.clone().rev();
        let other = others.find_map(|minor| fitting(format!("python3.{minor}")).ok());
        other.ok_or(problem)
    })
}

/// The standard output, then the standard error, of a command that succeeds.
pub(crate) fn printed_by(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(|error| Error::other(format!("cannot run {name}: {error}")))?;
    let bytes = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&bytes).trim().to_owned();
    if output.status.success() {
        return Ok(text);
    }
    let last = text.lines().next_back().unwrap_or_default();
    Err(Error::other(format!("{name} fails: {last}")))
}
