//! Checks of what the machine must have. Each error names the remedy.

use std::io::{Error, Result};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// With later versions Hadoop 3.3, and so Spark 3.5, does not start.
const SPARK_JAVA: RangeInclusive<u32> = 11..=22;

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

/// The Java that servers and Spark are started with: that of `JAVA_HOME`, else the one in `PATH`.
#[must_use]
pub fn java_program() -> PathBuf {
    let home = std::env::var_os("JAVA_HOME").filter(|home| !home.is_empty());
    home.map_or_else(
        || PathBuf::from("java"),
        |home| PathBuf::from(home).join("bin/java"),
    )
}

/// The major version of [`java_program`].
///
/// # Errors
/// Java is missing, or Spark does not run on its version.
pub fn require_java() -> Result<u32> {
    let java = java_program();
    let problem = match printed_by(Command::new(&java).arg("-version")) {
        Err(error) => error.to_string(),
        Ok(text) => match java_version(&text) {
            Some(version) if SPARK_JAVA.contains(&version) => return Ok(version),
            Some(version) => format!("{} is Java {version}", java.display()),
            None => format!("{} -version says: {text}", java.display()),
        },
    };
    let (min, max) = SPARK_JAVA.into_inner();
    Err(Error::other(format!(
        "{problem}. Spark needs Java {min} to {max}: install one (Debian: `apt install \
         openjdk-17-jre-headless`, or 21) or set JAVA_HOME; without Java: `demo --engine process`, \
         `check --without-spark`, `ci --without-spark`"
    )))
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
fn printed_by(command: &mut Command) -> Result<String> {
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

/// The major version in the output of `java -version`: 8 for `"1.8.0_392"`, 17 for `"17.0.15"`.
fn java_version(text: &str) -> Option<u32> {
    let (_, quoted) = text.split_once("version \"")?;
    let mut numbers = quoted
        .split(['.', '-', '_', '+', '"'])
        .map_while(|part| part.parse().ok());
    match numbers.next()? {
        1 => numbers.next(),
        major => Some(major),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_and_new_java_versions() {
        for (text, version) in [
            (
                "openjdk version \"17.0.15\" 2025-04-15\nOpenJDK Runtime",
                Some(17),
            ),
            ("java version \"1.8.0_392\"", Some(8)),
            ("openjdk version \"21\" 2023-09-19", Some(21)),
            ("openjdk version \"22-ea\" 2024", Some(22)),
            ("Picked up -Da=\"b\"\njava version \"17\"", Some(17)),
            ("no java here", None),
        ] {
            assert_eq!(java_version(text), version, "{text}");
        }
    }
}
