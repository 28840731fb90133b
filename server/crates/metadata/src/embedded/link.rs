//! Connects a client to the store process. Starts that process if it is dead, and kills it if it
//! hangs.

use super::folder::StoreFolder;
use super::frame::{ANSWER_BYTES_MAX, Answer, PROTOCOL, take};
use super::log::last_line;
use super::process::{ProcessMark, is_runnable, waits_for_disk};
use anyhow::{anyhow, bail};
use bytes::BytesMut;
use doyen_support::retry::{Retry, RetryPolicy};
use doyen_support::rotated::append;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

/// A store that has not responded for this long is killed.
pub(super) const HUNG_AFTER: Duration = Duration::from_secs(2);
/// A store process that does not open its socket within this time is killed. Recovery takes
/// milliseconds.
const START_MAX: Duration = Duration::from_secs(10);
/// How often the socket of a starting store is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(4);
/// After a store dies, each client waits a random fraction of this, so that few of them start a new
/// one.
const HERD: Duration = Duration::from_millis(8);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A store that only lacks processor time is spared for this long: a new one would lack it too, and
/// all clients would have to reconnect.
const STARVED_MAX: Duration = Duration::from_secs(60);
/// A store that was not seen starved for this long has recovered in between.
const STARVED_GAP: Duration = Duration::from_secs(15);
/// A host may have a thousand drivers. If each polled for a missing store as often as a server
/// does, no store would get the processor time to start. Each pause is a random fraction of these.
const DRIVER_BACKOFF: RetryPolicy =
    RetryPolicy::backoff(Duration::from_millis(64), Duration::from_secs(2));
/// A driver waits this long for a server to start the store.
const DRIVER_STARTS_AFTER: Duration = Duration::from_millis(500);
/// The backoff after the store process failed to start.
const RESTART: RetryPolicy = RetryPolicy::backoff(PAUSE_MIN, PAUSE_MAX);

/// An open connection on which the store has sent its greeting.
pub(super) struct Link {
    pub(super) stream: UnixStream,
    pub(super) store_id: String,
    pub(super) process: ProcessMark,
    pub(super) watches_parts: bool,
    /// The bytes that followed the greeting.
    pub(super) received: BytesMut,
}

/// The result of one attempt to connect.
pub(super) enum Dialled {
    /// Connected.
    Link(Box<Link>),
    /// Try again after this time.
    Later(Duration),
}

/// Connects and reconnects to the store of one folder.
pub(super) struct Dialler {
    folder: StoreFolder,
    program: PathBuf,
    /// A store process that this client started and whose socket is awaited.
    started: Option<Started>,
    /// Another live store process without a socket, and since when.
    silent: Option<(ProcessMark, Instant)>,
    /// If the socket is still dead at the next attempt, a store is started; see [`HERD`].
    is_second_attempt: bool,
    restarts: Retry,
    starved: Option<Starved>,
    is_driver: bool,
    /// For a driver: when the outage began, and its backoff.
    outage: Option<(Instant, Retry)>,
    /// Why the store is unavailable. Failed operations report it.
    pub(super) reason: String,
}

/// A store that was silent but runnable, with the first and last time that this was observed.
struct Starved {
    process: ProcessMark,
    since: Instant,
    seen: Instant,
}

struct Started {
    child: Child,
    since: Instant,
}

impl Dialler {
    pub(super) fn new(folder: StoreFolder, program: PathBuf, is_driver: bool) -> Self {
        Self {
            folder,
            program,
            started: None,
            silent: None,
            is_second_attempt: false,
            restarts: RESTART.start(),
            starved: None,
            is_driver,
            outage: None,
            reason: "not connected to the embedded store yet".to_owned(),
        }
    }

    /// Tries once; takes at most [`HUNG_AFTER`].
    pub(super) async fn dial(&mut self) -> Dialled {
        match self.dial_once().await {
            Dialled::Later(pause) if self.is_driver => {
                let begin = || (Instant::now(), DRIVER_BACKOFF.start());
                let (_, looks) = self.outage.get_or_insert_with(begin);
                Dialled::Later(pause.max(looks.next_pause().mul_f64(random_part())))
            }
            dialled => dialled,
        }
    }

    async fn dial_once(&mut self) -> Dialled {
        // Read before the dial, so that only the process that was dialled can be blamed for not
        // responding.
        let process = ProcessMark::read(&self.folder.lock());
        let stream = UnixStream::connect(self.folder.short("socket")).await;
        let e = match stream {
            Ok(stream) => return self.greet(stream, process).await,
            Err(e) => e,
        };
        match e.kind() {
            ErrorKind::NotFound | ErrorKind::ConnectionRefused => self.start(process).await,
            // It died after the kernel had queued the connection.
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => Dialled::Later(POLL_INTERVAL),
            // Its backlog is full: it is paused, or very busy.
            ErrorKind::WouldBlock => self.wait_for(process, HUNG_AFTER),
            _ => self.later(format!("connecting to its socket failed: {e}"), PAUSE_MAX),
        }
    }

    /// Kills a store that hangs, if the lock file still names it.
    pub(super) fn kill(&mut self, process: &ProcessMark, why: &str) {
        if ProcessMark::read(&self.folder.lock()).as_ref() != Some(process) {
            return;
        }
        if waits_for_disk(process.pid) {
            tracing::warn!(
                pid = process.pid,
                "the embedded store waits for its disk: {why}"
            );
            self.reason = format!("process {} of the store waits for its disk", process.pid);
            return;
        }
        if self.spares(process) {
            return;
        }
        let killed = process.kill();
        tracing::warn!(
            pid = process.pid,
            ?killed,
            "killing the embedded store: {why}"
        );
        self.reason = format!("process {} of the store was killed: {why}", process.pid);
    }

    /// Whether a silent store gets more time, because it only lacks processor time.
    pub(super) fn spares(&mut self, process: &ProcessMark) -> bool {
        let pid = process.pid;
        let now = Instant::now();
        if !is_runnable(pid) {
            return false;
        }
        let goes_on = |known: &Starved| known.process == *process && now - known.seen < STARVED_GAP;
        let known = self.starved.take().filter(goes_on);
        if known.is_none() {
            tracing::warn!(pid, "the embedded store is overloaded, and silent for 2 s");
        }
        let since = known.map_or(now, |known| known.since);
        self.starved = Some(Starved {
            process: process.clone(),
            since,
            seen: now,
        });
        self.reason = format!("process {pid} of the store is overloaded");
        now - since < STARVED_MAX
    }

    async fn greet(&mut self, stream: UnixStream, process: Option<ProcessMark>) -> Dialled {
        match timeout(HUNG_AFTER, hello(stream)).await {
            Err(_) => {
                tracing::warn!("the embedded store sent no handshake for {HUNG_AFTER:?}");
                if let Some(process) = process {
                    self.kill(&process, "it sent no handshake for 2 s");
                }
                self.later("it sent no handshake".to_owned(), POLL_INTERVAL)
            }
            // It ended while it was dialled; nothing was sent.
            Ok(Ok(None)) => self.later("it ended".to_owned(), POLL_INTERVAL),
            Ok(Err(error)) => self.later(error.to_string(), PAUSE_MAX),
            Ok(Ok(Some(link))) => {
                self.silent = None;
                self.is_second_attempt = false;
                self.outage = None;
                self.restarts = RESTART.start();
                if let Some(mut started) = self.started.take() {
                    // Only reaps the child, which may outlive this process.
                    tokio::spawn(async move { started.child.wait().await });
                }
                Dialled::Link(Box::new(link))
            }
        }
    }

    /// The socket is dead: waits for a store that is starting, or starts one.
    async fn start(&mut self, process: Option<ProcessMark>) -> Dialled {
        self.folder.follow();
        if let Some(started) = &mut self.started {
            return match started.child.try_wait() {
                Ok(None)
                    if started.since.elapsed() < START_MAX
                        || started.child.id().is_some_and(waits_for_disk)
                        || (started.since.elapsed() < STARVED_MAX
                            && started.child.id().is_some_and(is_runnable)) =>
                {
                    Dialled::Later(POLL_INTERVAL)
                }
                Ok(None) => {
                    let _ = started.child.start_kill();
                    let _ = started.child.wait().await;
                    self.failed(format!("it did not open its socket within {START_MAX:?}"))
                }
                Ok(Some(status)) if status.success() => {
                    // Another store process has the lock, or this one exited because it was idle.
                    self.started = None;
                    Dialled::Later(POLL_INTERVAL)
                }
                Ok(Some(status)) => {
                    let said = last_line(&self.folder.log()).unwrap_or_default();
                    self.failed(format!("`doyen store` ended with {status}: {said}"))
                }
                Err(e) => self.failed(format!("`doyen store` cannot be waited for: {e}")),
            };
        }
        if process.as_ref().is_some_and(ProcessMark::is_alive) {
            return self.wait_for(process, START_MAX);
        }
        self.silent = None;
        let has_waited = |(since, _): &(Instant, Retry)| since.elapsed() >= DRIVER_STARTS_AFTER;
        if self.is_driver && !self.outage.as_ref().is_some_and(has_waited) {
            return Dialled::Later(POLL_INTERVAL);
        }
        if !std::mem::replace(&mut self.is_second_attempt, true) {
            return Dialled::Later(HERD.mul_f64(random_part()));
        }
        match self.spawn() {
            Ok(child) => {
                let since = Instant::now();
                self.started = Some(Started { child, since });
                Dialled::Later(POLL_INTERVAL)
            }
            Err(e) => self.failed(format!(
                "`{}` cannot be started: {e}",
                self.program.display()
            )),
        }
    }

    /// Waits a limited time for a running store that cannot be dialled.
    fn wait_for(&mut self, process: Option<ProcessMark>, limit: Duration) -> Dialled {
        let Some(process) = process else {
            return self.later("its queue of connections is full".to_owned(), PAUSE_MIN);
        };
        match &self.silent {
            Some((same, since)) if *same == process => {
                if since.elapsed() > limit {
                    self.silent = None;
                    self.kill(&process, "it accepted no connection");
                }
            }
            Some(_) | None => self.silent = Some((process, Instant::now())),
        }
        Dialled::Later(POLL_INTERVAL)
    }

    fn failed(&mut self, reason: String) -> Dialled {
        self.started = None;
        tracing::warn!("the embedded store does not start: {reason}");
        let pause = self.restarts.next_pause();
        self.later(reason, pause)
    }

    fn later(&mut self, reason: String, pause: Duration) -> Dialled {
        if pause >= PAUSE_MAX {
            tracing::warn!("reconnecting to the embedded store in {pause:?}: {reason}");
        }
        self.reason = reason;
        Dialled::Later(pause)
    }

    /// Starts a detached store process, which creates its own session and outlives this process.
    fn spawn(&self) -> std::io::Result<Child> {
        let path = self.folder.path();
        let data_dir = path.parent().unwrap_or(path);
        let mut command = Command::from(doyen_support::own_program::command(&self.program));
        command
            .arg("store")
            .arg("--data-dir")
            .arg(data_dir)
            // It needs nothing of this process's environment, which may hold secrets.
            .env_clear()
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(append(&self.folder.log()).map_or_else(|_| Stdio::null(), Stdio::from));
        if let Some(trace) = std::env::var_os("RUST_BACKTRACE") {
            command.env("RUST_BACKTRACE", trace);
        }
        command.spawn()
    }
}

/// Reads the store's greeting. `None` if it closed the connection, an error if it refuses.
pub(super) async fn hello(mut stream: UnixStream) -> anyhow::Result<Option<Link>> {
    let mut received = BytesMut::new();
    let answer = loop {
        match take(&mut received, ANSWER_BYTES_MAX) {
            Ok(Some(answer)) => break answer,
            Ok(None) => {}
            Err(e) => bail!("{e}"),
        }
        match stream.read_buf(&mut received).await {
            Ok(0) | Err(_) => return Ok(None),
            Ok(_) => {}
        }
    };
    match answer {
        Answer::Hello {
            protocol: PROTOCOL,
            store_id,
            process,
            watches_parts,
        } => Ok(Some(Link {
            stream,
            store_id,
            process,
            watches_parts,
            received,
        })),
        Answer::Hello { protocol, .. } => Err(anyhow!(
            "the running `doyen store` speaks protocol {protocol}, this release {PROTOCOL}: \
             stop the processes of the other release"
        )),
        Answer::Refused { reason } => Err(anyhow!(reason)),
        other => Err(anyhow!("expected the store's handshake, got {other:?}")),
    }
}

/// A random number from 0 to 1. Without randomness all clients retry together, which is harmless.
fn random_part() -> f64 {
    let mut byte = [0];
    let _ = getrandom::fill(&mut byte);
    f64::from(byte[0]) / 255.0
}

/// Waits before the next try.
pub(super) async fn pause(duration: Duration) {
    sleep(duration).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dialler(data_dir: &std::path::Path, is_driver: bool) -> Dialler {
        Dialler::new(
            StoreFolder::open(data_dir).unwrap(),
            "true".into(),
            is_driver,
        )
    }

    /// The total pause of this many attempts to reach a store that never starts.
    async fn pauses(mut dialler: Dialler, looks: usize) -> Duration {
        let mut total = Duration::ZERO;
        for _ in 0..looks {
            let Dialled::Later(pause) = dialler.dial().await else {
                panic!("there is no store");
            };
            total += pause;
        }
        total
    }

    /// It also starts a missing store later.
    #[tokio::test(start_paused = true)]
    async fn driver_polls_less_than_server() {
        let folder = tempfile::tempdir().unwrap();
        assert!(pauses(dialler(folder.path(), false), 100).await < Duration::from_secs(1));
        assert!(pauses(dialler(folder.path(), true), 100).await > Duration::from_secs(50));
        let mut driver = dialler(folder.path(), true);
        for wait in [Duration::ZERO, DRIVER_STARTS_AFTER] {
            tokio::time::advance(wait).await;
            driver.dial().await;
            driver.dial().await;
            assert_eq!(driver.started.is_some(), !wait.is_zero());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn starved_store_is_killed_late() {
        let folder = tempfile::tempdir().unwrap();
        let mut dialler = dialler(folder.path(), false);
        let mut spins = std::process::Command::new("sh");
        let mut spins = spins.args(["-c", "while :; do :; done"]).spawn().unwrap();
        let mark = ProcessMark::of(spins.id()).unwrap();
        mark.write(&mut dialler.folder.open_lock().unwrap())
            .unwrap();
        // Once it has used processor time, it is past its start and never sleeps.
        let process = procfs::process::Process::new(spins.id().cast_signed()).unwrap();
        while process.stat().unwrap().utime < 2 {
            std::thread::yield_now();
        }
        let mut spared = Vec::new();
        // One silence, a recovery, and then a silence that lasts.
        for seconds in [0, 100, 10, 10, 10, 10, 10, 10] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            dialler.kill(&mark, "it is silent");
            spared.push(dialler.reason.contains("overloaded"));
        }
        spins.kill().unwrap();
        spins.wait().unwrap();
        assert_eq!(spared, [true, true, true, true, true, true, true, false]);
        assert!(dialler.reason.contains("was killed"), "{}", dialler.reason);
    }
}
