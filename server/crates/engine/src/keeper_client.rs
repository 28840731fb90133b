//! The driver's end of the pipe to its keeper.

use super::attempt::{kill_in_own_session, kill_marked};
use super::keeper::background::Background;
use super::keeper::protocol::{ChildSpec, Command, Exit, LINE_BYTES_MAX, Report, Rung};
use super::lock::DriverLock;
use super::process_table;
use super::{environment, held};
use rustix::process::{Pid, Signal, WaitIdOptions, kill_process_group};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_util::codec::{FramedRead, LinesCodec};

/// The max number of commands that wait to be written. Further senders wait, so none is dropped.
const COMMANDS_MAX: usize = 16;
/// The max number of one child's events that wait for their reader, which does no other work.
const EVENTS_MAX: usize = 64;
/// The keeper's grace period of 1.5 s, plus time for SIGKILL.
const END_WITHIN: Duration = Duration::from_secs(6);

static IS_SWEEP_REQUIRED: AtomicBool = AtomicBool::new(false);

/// Call it if the attempt may get processes that no keeper adopts: the children of the JVM in cluster
/// mode, or what `spark-env.sh` leaves behind when the driver runs it.
pub(crate) fn require_sweep() {
    IS_SWEEP_REQUIRED.store(true, Ordering::Relaxed);
}

/// How a keeper is started.
#[derive(Clone, Debug)]
pub struct KeeperCommand {
    /// The program: this one.
    pub program: PathBuf,
    /// Its arguments: `keeper`.
    pub arguments: Vec<String>,
    /// Variables beside the allowed ones and the mark.
    pub environment: BTreeMap<String, String>,
}

/// A running keeper.
pub(super) struct Keeper {
    commands: Mutex<Option<mpsc::Sender<Command>>>,
    routes: Routes,
    gone: watch::Receiver<Option<KeeperEnd>>,
    /// The attempt's mark.
    mark: Option<String>,
    pid: u32,
}

/// What became of the attempt's processes when the keeper exited.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeeperEnd {
    /// Only the driver was left.
    Clean,
    /// The driver searched the process table, and killed what it found.
    Swept,
}

type Routes = Arc<Mutex<BTreeMap<String, mpsc::Sender<ChildEvent>>>>;

/// An event of a child. If the keeper dies, the channel ends without `Exited`.
pub(super) enum ChildEvent {
    Started,
    Failed(String),
    Line(String),
    Exited(Exit),
}

/// The driver's handle of a child.
pub(super) struct ChildHandle {
    name: String,
    keeper: Arc<Keeper>,
    events: mpsc::Receiver<ChildEvent>,
}

impl Keeper {
    pub(super) fn start(
        command: &KeeperCommand,
        lock: &DriverLock,
        environment: &BTreeMap<String, String>,
    ) -> io::Result<Arc<Self>> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let keeper = doyen_support::own_program::command(&command.program);
        let mut child = tokio::process::Command::from(keeper)
            .args(&command.arguments)
            .env_clear()
            .envs(environment)
            .envs(&command.environment)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(Stdio::from(lock.share()?))
            .process_group(0)
            .spawn()
            .map_err(|e| {
                doyen_support::errors::named(&e, "cannot start the keeper", &command.program)
            })?;
        let pid = child.id().ok_or(io::ErrorKind::NotFound)?;
        let (read, write) = UnixStream::from_std(ours)?.into_split();
        let (commands, queue) = mpsc::channel(COMMANDS_MAX);
        let (gone_sender, gone) = watch::channel(None);
        let routes = Routes::default();
        tokio::spawn(write_commands(write, queue));
        let mark = environment.get(environment::ATTEMPT).cloned();
        tokio::spawn({
            let routes = Arc::clone(&routes);
            let mark = mark.clone();
            async move {
                route_reports(read, &routes).await;
                let end = if child.wait().await.is_ok_and(is_driver_alone) {
                    KeeperEnd::Clean
                } else {
                    // A killed keeper leaves its children to init. They are found by their mark.
                    let swept = tokio::task::spawn_blocking(move || sweep(mark.as_deref()));
                    let _ = swept.await;
                    KeeperEnd::Swept
                };
                held(&routes).clear();
                let _ = gone_sender.send(Some(end));
            }
        });
        Ok(Arc::new(Self {
            commands: Mutex::new(Some(commands)),
            routes,
            gone,
            mark,
            pid,
        }))
    }

    /// Starts a child. The handle delivers its events.
    pub(super) async fn child(self: &Arc<Self>, spec: ChildSpec) -> ChildHandle {
        let (route, events) = mpsc::channel(EVENTS_MAX);
        let name = spec.child.clone();
        if self.gone.borrow().is_none() {
            held(&self.routes).insert(name.clone(), route);
        }
        self.send(Command::Start(Box::new(spec))).await;
        ChildHandle {
            name,
            keeper: Arc::clone(self),
            events,
        }
    }

    /// Sends the keeper the lease, if there is one, and from then on each renewal (E7).
    pub(super) async fn follow_lease(self: &Arc<Self>, mut lease: watch::Receiver<Option<u64>>) {
        // A spare gets its first lease at the hand-out.
        let first = *lease.borrow_and_update();
        if let Some(until_boot_nanos) = first {
            self.send(Command::Lease { until_boot_nanos }).await;
        }
        let keeper = Arc::clone(self);
        tokio::spawn(async move {
            while lease.changed().await.is_ok() {
                let until_boot_nanos = lease.borrow_and_update().unwrap_or_default();
                keeper.send(Command::Lease { until_boot_nanos }).await;
            }
        });
    }

    /// The descendants of this group's leader, which is not the keeper's own child.
    pub(super) const fn background(&self, group: i32, mark: String) -> Background {
        Background {
            keeper: self.pid,
            group,
            mark: Some(mark),
        }
    }

    /// Ends them after their leader has ended. Returns a warning that names the killed ones.
    pub(super) async fn end_background(&self, background: Background) -> Option<String> {
        let warning = background.wait().await;
        if let Some(group) = Pid::from_raw(background.group) {
            // Usually there are none.
            let _ = kill_process_group(group, Signal::KILL);
        }
        if let Some(child) = background.mark {
            let rung = Rung::Kill;
            self.send(Command::Signal { child, rung }).await;
        }
        warning
    }

    /// Returns when the keeper and everything that it started are gone.
    pub(super) async fn wait_gone(&self) {
        let mut gone = self.gone.clone();
        let _ = gone.wait_for(Option::is_some).await;
    }

    /// Whether the keeper has exited, and the driver is the attempt's last process (E4).
    pub(super) fn has_ended_cleanly(&self) -> bool {
        *self.gone.borrow() == Some(KeeperEnd::Clean)
    }

    /// Ends the keeper and everything that it started. The next attempt may start once this returns.
    pub(super) async fn end(&self) {
        held(&self.commands).take();
        if timeout(END_WITHIN, self.wait_gone()).await.is_err() {
            tracing::error!("the keeper did not end in time; killing it and what it started");
            let mark = self.mark.clone();
            let _ = tokio::task::spawn_blocking(move || sweep(mark.as_deref())).await;
        }
    }

    async fn send(&self, command: Command) {
        let commands = held(&self.commands).clone();
        if let Some(commands) = commands {
            let _ = commands.send(command).await;
        }
    }
}

impl ChildHandle {
    pub(super) async fn next(&mut self) -> Option<ChildEvent> {
        self.events.recv().await
    }

    pub(super) async fn write(&self, text: String) {
        let child = self.name.clone();
        self.keeper.send(Command::Write { child, text }).await;
    }

    pub(super) fn keeper(&self) -> Arc<Keeper> {
        Arc::clone(&self.keeper)
    }

    pub(super) async fn signal(&self, rung: Rung) {
        let child = self.name.clone();
        self.keeper.send(Command::Signal { child, rung }).await;
    }
}

async fn write_commands(mut write: OwnedWriteHalf, mut queue: mpsc::Receiver<Command>) {
    while let Some(command) = queue.recv().await {
        let Ok(mut line) = serde_json::to_string(&command) else {
            continue;
        };
        line.push('\n');
        if write.write_all(line.as_bytes()).await.is_err() {
            return;
        }
    }
    // Dropping this half closes the keeper's input, so the keeper ends all its children.
}

async fn route_reports(read: OwnedReadHalf, routes: &Routes) {
    let codec = LinesCodec::new_with_max_length(LINE_BYTES_MAX);
    let mut lines = FramedRead::new(read, codec);
    while let Some(Ok(line)) = lines.next().await {
        let Ok(report) = serde_json::from_str::<Report>(&line) else {
            tracing::error!("a report of the keeper cannot be read");
            continue;
        };
        let (child, event, is_last) = match report {
            Report::Started { child, .. } => (child, ChildEvent::Started, false),
            Report::Failed { child, reason } => (child, ChildEvent::Failed(reason), true),
            Report::Line { child, text } => (child, ChildEvent::Line(text), false),
            Report::Exited { child, exit } => (child, ChildEvent::Exited(exit), true),
        };
        let route = if is_last {
            held(routes).remove(&child)
        } else {
            held(routes).get(&child).cloned()
        };
        if let Some(route) = route {
            let _ = route.send(event).await;
        }
    }
}

/// A keeper exits with 0 only when it has no descendant. That does not cover the driver's own
/// helpers, such as the search for PySpark.
fn is_driver_alone(keeper: ExitStatus) -> bool {
    keeper.success()
        && !IS_SWEEP_REQUIRED.load(Ordering::Relaxed)
        && !process_table::has_child(WaitIdOptions::empty())
}

/// Kills the processes that have the attempt's mark or are in the driver's session, except this
/// process and its ancestors. One that is left after a second has SIGKILL pending in a system call,
/// and runs no more code.
fn sweep(mark: Option<&str>) {
    let Some(mark) = mark else { return };
    let table = process_table::all();
    let mut spared = vec![std::process::id()];
    while let Some(entry) = spared.last().and_then(|pid| table.get(pid)) {
        spared.push(entry.parent);
    }
    for _ in 0..50 {
        let mut left = process_table::marked(|candidate| candidate == mark);
        left.extend(process_table::session(std::process::id()));
        left.retain(|pid| !spared.contains(pid));
        if left.is_empty() {
            return;
        }
        for pid in left {
            kill_marked(pid, |candidate| candidate == mark);
            kill_in_own_session(pid);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}
