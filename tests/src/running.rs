//! One child process: signals, its end, its output.

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::borrow::BorrowMut;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// What can be done to a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL.
    Kill,
    /// SIGSTOP: pauses it.
    Stop,
    /// SIGCONT: resumes it.
    Continue,
    /// SIGTERM: asks it to exit.
    Terminate,
}

/// Sends a signal to a process by its pid.
///
/// # Errors
/// The process is gone or not ours.
pub fn send(pid: u32, fault: Fault) -> Result<()> {
    let signal = match fault {
        Fault::Kill => Signal::KILL,
        Fault::Stop => Signal::STOP,
        Fault::Continue => Signal::CONT,
        Fault::Terminate => Signal::TERM,
    };
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let pid = pid.context("no such pid")?;
    kill_process(pid, signal).map_err(Into::into)
}

/// Runs a command to its end, and returns its standard output.
///
/// # Errors
/// It cannot be run, or fails: with the command and its last output.
pub fn run(command: &mut Command) -> Result<String> {
    let mut what = command.get_program().to_string_lossy().into_owned();
    for argument in command.get_args() {
        what.push(' ');
        what.push_str(&argument.to_string_lossy());
    }
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot run {what}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    let status = output.status;
    let said = tail(&said, 4);
    bail!("{what}: {status}: {said}")
}

/// A child process that is killed when this is dropped. Its output goes to two files.
#[derive(Debug)]
pub struct ChildProcess {
    child: Child,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl ChildProcess {
    /// Starts it; output is appended to `<name>.out` and `<name>.err` in `folder`.
    ///
    /// # Errors
    /// The program cannot be started or the files cannot be made.
    pub fn start(mut command: impl BorrowMut<Command>, folder: &Path, name: &str) -> Result<Self> {
        let command = command.borrow_mut();
        let open = |path: &Path| File::options().create(true).append(true).open(path);
        let stdout = folder.join(format!("{name}.out"));
        let stderr = folder.join(format!("{name}.err"));
        command
            .stdin(Stdio::null())
            .stdout(open(&stdout)?)
            .stderr(open(&stderr)?);
        let child = command
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;
        Ok(Self {
            child,
            stdout,
            stderr,
        })
    }

    /// Its pid.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends it a signal.
    ///
    /// # Errors
    /// It has ended.
    pub fn send(&mut self, fault: Fault) -> Result<()> {
        if let Some(status) = self.ended()? {
            bail!("process {} has ended with {status}", self.pid());
        }
        send(self.pid(), fault)
    }

    /// How it ended, if it did.
    ///
    /// # Errors
    /// The system call fails.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Waits for its end.
    ///
    /// # Errors
    /// It still runs after `limit`.
    pub async fn wait(&mut self, limit: Duration) -> Result<ExitStatus> {
        let start = Instant::now();
        loop {
            if let Some(status) = self.ended()? {
                return Ok(status);
            }
            if start.elapsed() > limit {
                let pid = self.pid();
                bail!("process {pid} runs on after {limit:?}");
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Detaches it from this value, and returns its pid.
    #[must_use]
    pub fn keep(self) -> u32 {
        let pid = self.pid();
        std::mem::forget(self);
        pid
    }

    /// What it wrote to its standard output.
    #[must_use]
    pub fn stdout(&self) -> String {
        fs::read_to_string(&self.stdout).unwrap_or_default()
    }

    /// What it wrote to its standard error.
    #[must_use]
    pub fn stderr(&self) -> String {
        fs::read_to_string(&self.stderr).unwrap_or_default()
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // Killing fails only when it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The last `lines` lines of a text.
#[must_use]
pub fn tail(text: &str, lines: usize) -> String {
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::procfs;

    #[tokio::test]
    async fn signal_wait_and_read() {
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new("sh");
        command.args([
            "-c",
            "trap 'echo bye; exit 7' TERM; echo hello >&2; while :; do sleep 0.01; done",
        ]);
        let mut child = ChildProcess::start(command, folder.path(), "child").unwrap();
        while !child.stderr().contains("hello") {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert!(child.wait(Duration::from_millis(20)).await.is_err());
        child.send(Fault::Terminate).unwrap();
        assert_eq!(
            child.wait(Duration::from_secs(5)).await.unwrap().code(),
            Some(7)
        );
        assert_eq!(child.stdout(), "bye\n");
        assert!(child.send(Fault::Kill).is_err());
    }

    #[test]
    fn a_dropped_child_is_gone() {
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new("sleep");
        command.arg("60");
        let child = ChildProcess::start(command, folder.path(), "child").unwrap();
        let pid = child.pid();
        drop(child);
        assert!(!procfs::is_alive(pid));
    }

    #[test]
    fn output_or_last_error_lines() {
        let shell = |script| run(Command::new("sh").args(["-c", script]));
        assert_eq!(shell("echo yes").unwrap(), "yes\n");
        let error = shell("echo no >&2; exit 3").unwrap_err().to_string();
        assert!(error.contains("sh -c") && error.ends_with("no"), "{error}");
        let error = run(&mut Command::new("/no/such")).unwrap_err().to_string();
        assert!(error.contains("cannot run /no/such"), "{error}");
    }

    #[test]
    fn the_tail_is_the_end() {
        assert_eq!(tail("a\nb\nc\n", 2), "b\nc");
        assert_eq!(tail("a", 2), "a");
    }
}
