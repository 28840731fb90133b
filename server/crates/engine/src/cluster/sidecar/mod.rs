//! `doyen sidecar`: starts the driver beside a JVM that a cluster manager has placed, and ends each
//! with the other (rule M2).
//!
//! ```text
//! JVM ── its output ──> sidecar ── socket ──> stand-in (the keeper's child) ──> engine.log
//!     <── stdout: the driver's address file, then the driver's exit code
//! ```
//!
//! It is a process of its own because either of the two may be paused when the other one ends.
//!
//! # Rules
//!
//! **M2** The *sidecar* is the JVM's child and the driver's parent. The keeper's *stand-in* holds a
//! socket to it. When one of JVM, stand-in and driver ends, the sidecar ends the rest, even if they
//! are paused:
//!
//! ```text
//! 0 s  the first one ends; if it is the stand-in, the JVM gets SIGSTOP
//!  ├── the driver records the end and exits in time; the JVM is then killed
//!  │    ├── at once, if the stand-in ended first
//!  │    ├── after 10 s, if it had stopped Spark as asked
//!  │    └── after 1 s otherwise
//! 3 s  the driver has not exited: the JVM is killed, by pidfd
//! 5 s  the driver is killed
//! ```
//!
//! Under SIGSTOP the JVM runs no job, but its container still holds the driver. If the sidecar
//! dies, the JVM halts and the driver sees its engine end.

mod install;

use super::package::{LaunchSecret, SECRET};
use crate::attempt::kill_marked;
use crate::environment::{CHILD, PLACED_APPLICATION};
use crate::process_table;
use install::{DriverFiles, Server};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{PidfdFlags, Signal, getppid, pidfd_open, pidfd_send_signal};
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::process::Child;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long the kill of the JVM waits, so that the driver can record the end: YARN and
/// Kubernetes kill the whole container with the JVM.
const JVM_WAITS: Duration = Duration::from_secs(3);
/// How much longer the driver gets.
const DRIVER_WAITS: Duration = Duration::from_secs(2);
/// How long a JVM whose driver has ended may take to exit.
const JVM_EXITS_WITHIN: Duration = Duration::from_secs(1);
/// The same once it has stopped Spark as it was asked to.
const STOPPED_JVM_EXITS_WITHIN: Duration = Duration::from_secs(10);
/// How long the output of a JVM that has exited may take to reach the driver.
const LAST_OUTPUT_WITHIN: Duration = Duration::from_millis(500);

/// The arguments that the JVM passes to its sidecar.
#[derive(Clone, Debug, clap::Args)]
pub struct SidecarArgs {
    /// Where the server offers this launch
    #[arg(long, value_name = "URL")]
    staging: String,
    /// The fetched copy of this program, to remove at the end
    #[arg(long, value_name = "FILE")]
    program: PathBuf,
    /// Version of the worker's Spark
    #[arg(long, value_name = "VERSION")]
    spark_version: String,
    /// Home directory of the worker's Spark, if it has one
    #[arg(long, value_name = "DIR")]
    spark_home: Option<PathBuf>,
}

/// Which side ended first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Driver,
    /// The keeper has ended the engine.
    StandIn,
    /// It has exited, or stopped Spark.
    Jvm,
}

/// The parent of this process.
struct Jvm {
    handle: OwnedFd,
    /// Closed when it has exited.
    exit: watch::Receiver<()>,
}

/// Runs until driver and JVM have ended.
pub async fn run(args: SidecarArgs) -> io::Result<()> {
    let secret = std::env::var(SECRET).map_err(|_| {
        io::Error::other(format!(
            "{SECRET} is not set: a sidecar is started by Spark's JVM"
        ))
    })?;
    let jvm = Jvm::parent()?;
    // A manager that signals the JVM's process group must not end the process that cleans up.
    let _terminated = signal(SignalKind::terminate())?;
    let server = Server::new(&args.staging, LaunchSecret(secret))?;
    let (installed, mut driver) = match install::start(&server, &args).await {
        Ok(started) => started,
        Err(error) => {
            server.report(&error.to_string()).await;
            return Err(error);
        }
    };
    let mut was_attached = false;
    // The relay ends first, with the JVM's last output, unless another process holds their pipe.
    let jvm_gone = async {
        jvm.exited().await;
        sleep(LAST_OUTPUT_WITHIN).await;
    };
    let end = tokio::select! {
        biased;
        _ = driver.wait() => End::Driver,
        () = jvm_gone => End::Jvm,
        end = relay(&installed, &mut was_attached) => end.unwrap_or(End::StandIn),
    };
    if end == End::StandIn {
        // The driver now reports its engine as gone, and its jobs may start again elsewhere.
        jvm.signal(Signal::STOP);
    }
    kill_application(&installed.mark);
    let code = end_driver(&mut driver, &jvm).await;
    if code != 0 || !was_attached {
        let log = installed.last_output();
        let last = log.lines().next_back().unwrap_or_default();
        let why = format!("it exited with code {code}: {last}\n{log}");
        tracing::warn!("the driver has ended: {why}");
        if !was_attached {
            server.report(&why).await;
        }
    }
    drop(installed);
    // A JVM that is killed does not remove what it fetched.
    let _ = std::fs::remove_file(&args.program);
    let _ = say(&code.to_string());
    let limit = match (end, code) {
        (End::Jvm, 0) => STOPPED_JVM_EXITS_WITHIN,
        (End::StandIn, _) => Duration::ZERO,
        _ => JVM_EXITS_WITHIN,
    };
    if timeout(limit, jvm.exited()).await.is_err() {
        jvm.signal(Signal::KILL);
    }
    Ok(())
}

/// Kills the script of an application, which must not run beside its next attempt.
fn kill_application(mark: &str) {
    let is_its = |found: &str| found == mark;
    for pid in process_table::marked(is_its) {
        if process_table::variable_of(pid, CHILD).as_deref() == Some(PLACED_APPLICATION) {
            kill_marked(pid, is_its);
        }
    }
}

/// Sends the driver's address to the JVM, then copies the JVM's output to the stand-in.
async fn relay(installed: &DriverFiles, was_attached: &mut bool) -> io::Result<End> {
    let (read, mut write) = installed.listener.accept().await?.0.into_split();
    let mut read = BufReader::new(read);
    let mut address = String::new();
    read.read_line(&mut address).await?;
    say(address.trim_end())?;
    *was_attached = true;
    let mut output = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    tokio::select! {
        biased;
        _ = read.read_u8() => Ok(End::StandIn),
        copied = tokio::io::copy(&mut output, &mut write) => copied.map(|_| End::Jvm),
    }
}

/// Waits for the driver's exit, within limits; returns its exit code.
async fn end_driver(driver: &mut Child, jvm: &Jvm) -> i32 {
    if timeout(JVM_WAITS, driver.wait()).await.is_err() {
        jvm.signal(Signal::KILL);
        if timeout(DRIVER_WAITS, driver.wait()).await.is_err() {
            let _ = driver.start_kill();
        }
    }
    let status = driver.wait().await;
    status.ok().and_then(|status| status.code()).unwrap_or(1)
}

fn say(line: &str) -> io::Result<()> {
    let mut output = io::stdout().lock();
    writeln!(output, "{line}")?;
    output.flush()
}

impl Jvm {
    fn parent() -> io::Result<Self> {
        let gone = || io::Error::other("the JVM has exited");
        let pid = getppid().ok_or_else(gone)?;
        let handle = pidfd_open(pid, PidfdFlags::empty())?;
        // E5: the handle is opened before the process is verified. An orphan's parent is init or a
        // subreaper, which does not hold the other end of our input.
        let input = io::stdin();
        let mut fds = [PollFd::new(&input, PollFlags::empty())];
        let is_closed = poll(&mut fds, Some(&Timespec::default()))? > 0;
        if is_closed || getppid() != Some(pid) {
            return Err(gone());
        }
        let watched = handle.try_clone()?;
        let (alive, exit) = watch::channel(());
        std::thread::spawn(move || {
            while poll(&mut [PollFd::new(&watched, PollFlags::IN)], None) == Err(Errno::INTR) {}
            drop(alive);
        });
        Ok(Self { handle, exit })
    }

    async fn exited(&self) {
        let _ = self.exit.clone().changed().await;
    }

    fn signal(&self, signal: Signal) {
        let _ = pidfd_send_signal(&self.handle, signal);
    }
}

/// `doyen stand-in`: prints the JVM's output until the JVM ends. Its own end ends the JVM.
pub fn stand_in(socket: &Path, address_file: &Path) -> io::Result<()> {
    let mut sidecar = std::os::unix::net::UnixStream::connect(socket)?;
    writeln!(sidecar, "{}", address_file.display())?;
    io::copy(&mut sidecar, &mut io::stdout()).map(|_| ())
}
