//! Runs the `doyen` program, or another client, in a test. Everything here panics on failure.

use crate::fixtures::SOON;
use crate::program::find_doyen;
use crate::running::ChildProcess;
use crate::wait;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::borrow::BorrowMut;
use std::process::{Command, Output};
use std::time::Duration;
use tempfile::TempDir;

/// The program under test, with the words of `line` as its first arguments.
#[must_use]
pub fn doyen(line: &str) -> Command {
    let mut command = Command::new(find_doyen());
    command.args(line.split_whitespace());
    command
}

/// Runs a command in the foreground. [`Background`] runs one in the background.
pub trait Run {
    /// Blocks until it ends. Its output must be UTF-8.
    fn run(&mut self) -> Outcome;
}

impl Run for Command {
    fn run(&mut self) -> Outcome {
        let output = self.output().expect("the program starts");
        let is_text = str::from_utf8(&output.stdout).and(str::from_utf8(&output.stderr));
        assert!(is_text.is_ok(), "{output:?}");
        output.into()
    }
}

/// A program that has ended.
#[derive(Debug)]
pub struct Outcome {
    /// `None` if a signal ended it.
    pub code: Option<i32>,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

impl Outcome {
    /// Standard output, then standard error.
    #[must_use]
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }

    /// Whether its exit code is 0.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.code == Some(0)
    }

    /// Asserts the exit code, and that each part is in one of the two outputs.
    #[track_caller]
    pub fn assert(&self, code: i32, parts: &[&str]) {
        let text = self.text();
        assert_eq!(self.code, Some(code), "{text}");
        for part in parts {
            assert!(text.contains(part), "no `{part}` in: {text}");
        }
    }

    /// Asserts success, and returns standard output without its trailing white space.
    #[track_caller]
    pub fn ok(&self) -> &str {
        self.assert(0, &[]);
        self.stdout.trim_end()
    }

    /// Asserts success, and parses standard output.
    #[track_caller]
    pub fn json(&self) -> Value {
        self.report(0)
    }

    /// The same for any exit code.
    #[track_caller]
    pub fn report(&self, code: i32) -> Value {
        self.assert(code, &[]);
        serde_json::from_str(&self.stdout).expect("JSON on standard output")
    }

    /// Asserts the exit code, and that standard error has the reason.
    #[track_caller]
    pub fn fails(&self, code: i32, reason: &str) {
        self.assert(code, &[]);
        assert!(self.stderr.contains(reason), "no `{reason}` in {self:?}");
    }
}

impl From<Output> for Outcome {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// A program in the background. Dropping it kills the program.
#[derive(Debug)]
pub struct Background {
    running: ChildProcess,
    _output: TempDir,
}

impl Background {
    /// Starts it.
    pub fn new(command: impl BorrowMut<Command>) -> Self {
        let output = tempfile::tempdir().expect("a temporary folder");
        Self {
            running: ChildProcess::start(command, output.path(), "client")
                .expect("the program starts"),
            _output: output,
        }
    }

    /// Waits until it has written this text; returns all that it has written.
    pub async fn until_it_says(&self, text: &str) -> String {
        let output = wait::until(text, SOON, async || {
            let output = self.running.stdout() + &self.running.stderr();
            output.contains(text).then(|| output.clone()).ok_or(output)
        });
        output.await.expect("the text is written")
    }

    /// Presses Ctrl-C.
    pub fn interrupt(&self) {
        let pid = Pid::from_raw(self.running.pid().cast_signed()).expect("a pid");
        kill_process(pid, Signal::INT).expect("the program runs");
    }

    /// Waits for its end, long enough for a client that runs Spark jobs.
    pub async fn end(self) -> Outcome {
        self.end_within(SOON * 7).await
    }

    /// The same with another timeout.
    pub async fn end_within(mut self, limit: Duration) -> Outcome {
        let status = self.running.wait(limit).await;
        let stderr = self.running.stderr();
        let status = status.unwrap_or_else(|error| panic!("{error:#}\n{stderr}"));
        Outcome {
            code: status.code(),
            stdout: self.running.stdout(),
            stderr,
        }
    }
}
