//! `cargo xtask`: checks the prerequisites of a task, builds it with visible progress, and runs it.

use std::ffi::OsString;
use std::io::{Error, Result, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::thread;
use xtask::demo::{self, Engine};
use xtask::venv::PYSPARK;
use xtask::{build, machine};

const DEMO: &str = "doyen-demo";
const TASKS: &str = "doyen-tasks";
const INVALID_USAGE: u8 = 2;

/// What a command line asks for.
struct Task<'a> {
    program: &'static str,
    arguments: &'a [OsString],
    /// The engine of the jobs that it runs, if that is known before the program is built.
    engine: Option<Engine>,
    /// It builds the workspace with Clippy, so its program is built that way too.
    is_linted: bool,
}

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let words: Vec<&str> = arguments
        .iter()
        .map(|word| word.to_str().unwrap_or_default())
        .collect();
    let task = match words.as_slice() {
        [] => return usage("name a command", xtask::HELP),
        ["help"] | ["-h" | "--help", ..] => return print(xtask::HELP),
        ["help", "demo"] => return print(demo::HELP),
        ["demo", ..] => match demo::Options::parse(&arguments[1..]) {
            Err(error) => return usage(&error.to_string(), demo::HELP),
            Ok(options) if options.help => return print(demo::HELP),
            Ok(options) => Task {
                program: DEMO,
                arguments: &arguments[1..],
                engine: Some(options.engine),
                is_linted: false,
            },
        },
        [command, ..] if xtask::commands().any(|known| known == *command) => Task {
            program: TASKS,
            arguments: &arguments,
            engine: match words.as_slice() {
                ["check" | "ci"] => Some(Engine::Spark),
                ["check" | "ci", "--without-spark"] => Some(Engine::Process),
                _ => None,
            },
            is_linted: matches!(*command, "ci" | "api"),
        },
        [unknown, ..] => return usage(&format!("no command `{unknown}`"), xtask::HELP),
    };
    let error = match task.check_machine().and_then(|()| task.build()) {
        Ok(()) => task.exec(),
        Err(error) => error,
    };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

impl Task<'_> {
    /// Reports all that is missing at once.
    fn check_machine(&self) -> Result<()> {
        let mut checks = vec![machine::require_build_tools()];
        checks.extend(self.engine.map(|_| machine::require_python()));
        if self.engine == Some(Engine::Spark) {
            checks.extend([PYSPARK.require_python(), machine::require_java().map(drop)]);
        }
        let errors = checks.into_iter().filter_map(Result::err);
        let problems: Vec<String> = errors.map(|error| error.to_string()).collect();
        match problems.is_empty() {
            true => Ok(()),
            false => Err(Error::other(problems.join("\nerror: "))),
        }
    }

    /// Compiles, and installs PySpark meanwhile.
    fn build(&self) -> Result<()> {
        let mut programs = vec![self.program];
        if self.engine.is_some() && std::env::var_os("DOYEN_BIN").is_none() {
            eprintln!("✓ prerequisites\n… build doyen; the first build takes minutes");
            programs.push("doyen");
        }
        let mut cargo = build::programs(&programs);
        if self.is_linted {
            cargo.envs(build::LINTED);
        }
        let lacks_spark = self.engine == Some(Engine::Spark) && !PYSPARK.is_installed();
        let download = lacks_spark.then(|| thread::spawn(install_pyspark));
        let status = cargo
            .status()
            .map_err(|error| Error::other(format!("cannot run cargo: {error}")));
        if let Some(download) = download {
            if !download.is_finished() {
                eprintln!("… wait for PySpark's download");
            }
            download
                .join()
                .map_err(|_| Error::other("the installation of PySpark panicked"))??;
        }
        match status?.success() {
            true => Ok(()),
            false => Err(Error::other("the build has failed: see above")),
        }
    }

    /// Replaces this process, so that signals and the exit code are the task's.
    fn exec(&self) -> Error {
        let program = build::target().join("debug").join(self.program);
        let mut task = Command::new(&program);
        let error = task
            .env("CARGO_TARGET_DIR", build::target())
            .args(self.arguments)
            .exec();
        Error::other(format!("cannot run {}: {error}", program.display()))
    }
}

fn install_pyspark() -> Result<()> {
    eprintln!(
        "… install PySpark (320 MB) in target/{} meanwhile",
        PYSPARK.folder
    );
    // Cargo's progress bar has the terminal, so only a failure interrupts it.
    PYSPARK.install(&|_| ()).inspect_err(|error| {
        eprintln!("\nerror: {error}\nThe build goes on, and the next run will reuse it.");
    })
}

fn print(help: &str) -> ExitCode {
    // A closed pipe means that the reader has seen enough.
    let _ = std::io::stdout().write_all(help.as_bytes());
    ExitCode::SUCCESS
}

fn usage(problem: &str, help: &str) -> ExitCode {
    eprintln!("{help}\nerror: {problem}");
    ExitCode::from(INVALID_USAGE)
}
