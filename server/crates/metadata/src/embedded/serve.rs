//! The `doyen store` process. There is one per data directory, and it exits when idle.

use super::StoreError;
use super::connection::{self, Serving};
use super::database::Database;
use super::events::{Events, Frame};
use super::folder::StoreFolder;
use super::frame::{ANSWER_BYTES_MAX, Answer, OPEN_MAX, PROTOCOL, encode};
use super::log::Log;
use super::process::ProcessMark;
use super::worker;
use std::fs::{self, File, Permissions, TryLockError};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

/// How long a store without clients keeps running.
pub const IDLE_EXIT: Duration = Duration::from_secs(30);

/// The maximum number of clients: the servers of one host, and a driver for each possible context.
const CONNECTIONS_MAX: usize = 1_200;
/// Capacity of the database's queue: all requests that clients may have open, since a connection
/// that waits for room answers no ping. The channel allocates only for what it holds.
const JOBS_MAX: usize = CONNECTIONS_MAX * (OPEN_MAX + 1);
/// How often the process checks that its files were not replaced.
const LOOK_AFTER_FILES: Duration = Duration::from_secs(5);
/// How long pending commits may take when the process stops.
const DRAIN: Duration = Duration::from_secs(2);

/// Why a store process exited gracefully.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// Another process serves this data directory.
    AlreadyServed,
    /// It had no connection for the idle time.
    Unused,
    /// It received a signal to stop.
    Signal,
    /// Its folder or its database was removed or replaced.
    FolderGone,
}

/// The entry point of `doyen store`: creates a session and a runtime, and runs [`serve`].
///
/// Exits with 0 after a graceful stop, also if another process serves the directory, and with 1
/// after a failure.
pub fn run_store(data_dir: &Path, idle_exit: Duration) -> ExitCode {
    // This fails for the leader of a process group, such as a shell's job, which then stays in its
    // session.
    let _ = rustix::process::setsid();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let ended = match runtime {
        Ok(runtime) => runtime
            .block_on(serve(data_dir, idle_exit))
            .map_err(|e| e.to_string()),
        Err(e) => Err(format!("the store's runtime cannot start: {e}")),
    };
    match ended {
        Ok(Ended::AlreadyServed) => {
            let folder = data_dir.display();
            eprintln!("doyen store: another process serves `{folder}` already");
            ExitCode::SUCCESS
        }
        Ok(Ended::Unused | Ended::Signal | Ended::FolderGone) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("doyen store: {reason}");
            ExitCode::FAILURE
        }
    }
}

/// Serves the store of a data directory until SIGTERM, or until it has had no client for
/// `idle_exit`.
///
/// # Errors
///
/// The store's files cannot be used; see [`StoreError`].
pub async fn serve(data_dir: &Path, idle_exit: Duration) -> Result<Ended, StoreError> {
    let folder = StoreFolder::open(data_dir)?;
    let mut lock = folder.open_lock()?;
    match lock.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(Ended::AlreadyServed),
        Err(TryLockError::Error(e)) => {
            return Err(StoreError::file(&folder.lock(), "locking")(e));
        }
    }
    let mark = ProcessMark::own();
    let mark = mark.map_err(StoreError::file(Path::new("/proc/self/stat"), "reading"))?;
    mark.write(&mut lock)
        .map_err(StoreError::file(&folder.lock(), "writing"))?;
    let log = Arc::new(Log::open(folder.log()));
    let database = Database::open(&folder.database())?;
    log.line(&format!(
        "doyen store {} serves `{}`, store {}",
        env!("CARGO_PKG_VERSION"),
        folder.path().display(),
        database.store_id()
    ));
    let server = Server::start(folder, lock, mark, database, log.clone())?;
    let ended = server.run(idle_exit).await;
    match &ended {
        Ok(ended) => log.line(&format!("ends: {ended:?}")),
        Err(e) => log.line(&format!("fails: {e}")),
    }
    ended
}

/// Device and inode.
type FileId = (u64, u64);

struct Server {
    folder: StoreFolder,
    /// The lock, the database and SQLite's two auxiliary files, as they were at the start.
    files: [Option<FileId>; 4],
    /// Held until the process exits.
    lock: File,
    log: Arc<Log>,
    listener: UnixListener,
    hello: Frame,
    jobs: mpsc::Sender<worker::Job>,
    idle: worker::Idle,
    events: Arc<Events>,
    worker: oneshot::Receiver<Result<(), StoreError>>,
    stop: watch::Sender<bool>,
    clients: JoinSet<()>,
}

impl Server {
    fn start(
        folder: StoreFolder,
        lock: File,
        process: ProcessMark,
        database: Database,
        log: Arc<Log>,
    ) -> Result<Self, StoreError> {
        let listener = listen(&folder)?;
        let hello = Answer::Hello {
            protocol: PROTOCOL,
            store_id: database.store_id().to_owned(),
            process,
            watches_parts: true,
        };
        let hello = encode(&hello, ANSWER_BYTES_MAX).unwrap_or_default().into();
        let (jobs, work) = mpsc::channel(JOBS_MAX);
        let events = Events::new();
        let (done, worker) = oneshot::channel();
        let sender = events.clone();
        let thread = std::thread::Builder::new().name("database".to_owned());
        let path = folder.database();
        let (database, idle) = worker::share(database);
        thread
            .spawn(move || {
                let ended = worker::run(&database, work, &sender);
                // Closed before the exit is reported.
                drop(database);
                let _ = done.send(ended);
            })
            .map_err(StoreError::file(&path, "starting its thread"))?;
        Ok(Self {
            files: files_of(&folder),
            folder,
            lock,
            log,
            listener,
            hello,
            jobs,
            idle,
            events,
            worker,
            stop: watch::Sender::new(false),
            clients: JoinSet::new(),
        })
    }

    async fn run(mut self, idle_exit: Duration) -> Result<Ended, StoreError> {
        let signals = |kind| {
            let signals = signal(kind);
            signals.map_err(StoreError::file(
                self.folder.path(),
                "listening for signals",
            ))
        };
        let mut terminate = signals(SignalKind::terminate())?;
        let mut interrupt = signals(SignalKind::interrupt())?;
        // Handled and never read: a SIGHUP to all of Doyen's processes does not end the store.
        let _hangup = signals(SignalKind::hangup())?;
        let mut look = interval(LOOK_AFTER_FILES);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut unused_until = Instant::now() + idle_exit;
        let ended = loop {
            tokio::select! {
                biased;
                _ = terminate.recv() => break Ended::Signal,
                _ = interrupt.recv() => break Ended::Signal,
                ended = &mut self.worker => return Err(self.database_ended(ended.ok())),
                Some(_) = self.clients.join_next() => unused_until = Instant::now() + idle_exit,
                _ = look.tick() => if !self.look_after_files()? {
                    break Ended::FolderGone;
                },
                accepted = self.listener.accept() => match accepted {
                    // A backup may have been put here since the last client left.
                    Ok(_) if !self.look_after_files()? => break Ended::FolderGone,
                    Ok((stream, _)) => self.admit(stream),
                    Err(e) => {
                        // Most likely out of descriptors. Without a pause this loop would spin.
                        self.log.line(&format!("a connection was not accepted: {e}"));
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                },
                () = sleep_until(unused_until), if self.clients.is_empty() => break Ended::Unused,
            }
        };
        self.end(ended).await;
        Ok(ended)
    }

    /// Answers the requests that were received. The lock is released when the process exits.
    async fn end(mut self, why: Ended) {
        let _ = self.stop.send(true);
        let drained = timeout(DRAIN, async {
            while self.clients.join_next().await.is_some() {}
        });
        if drained.await.is_err() {
            self.log
                .line("some clients did not read their responses in time");
        }
        self.clients.shutdown().await;
        drop(self.jobs);
        // The thread closes the database, which moves the WAL into it.
        let _ = timeout(DRAIN, self.worker).await;
        if why == Ended::FolderGone {
            leave_to_another(&self.folder, &self.files);
        } else {
            let _ = fs::remove_file(self.folder.socket());
        }
        drop(self.lock);
    }

    fn admit(&mut self, stream: UnixStream) {
        if self.clients.len() >= CONNECTIONS_MAX {
            self.log.line("refused a connection: too many clients");
            let reason = format!("the embedded store serves {CONNECTIONS_MAX} clients already");
            let refusal = encode(&Answer::Refused { reason }, ANSWER_BYTES_MAX);
            // It fits into the socket's buffer.
            let _ = stream.try_write(&refusal.unwrap_or_default());
            return;
        }
        let serving = Serving {
            hello: self.hello.clone(),
            jobs: self.jobs.clone(),
            idle: self.idle.clone(),
            events: self.events.watch_all(),
            watches: Arc::clone(&self.events),
            stop: self.stop.subscribe(),
        };
        let log = self.log.clone();
        self.clients.spawn(async move {
            if let Err(e) = connection::serve(stream, serving).await {
                log.line(&format!("a connection ended: {e}"));
            }
        });
    }

    fn database_ended(&self, how: Option<Result<(), StoreError>>) -> StoreError {
        let _ = fs::remove_file(self.folder.socket());
        match how {
            Some(Err(e)) => e,
            // This process still holds its senders, so a worker that ends without an error has
            // panicked.
            Some(Ok(())) | None => StoreError::Database {
                path: self.folder.database(),
                reason: "its thread ended".to_owned(),
            },
        }
    }

    /// Returns whether the files are still those that this process opened, and not those of another
    /// store or a backup. Recreates the socket if it was removed.
    fn look_after_files(&mut self) -> Result<bool, StoreError> {
        if files_of(&self.folder)[..2] != self.files[..2] {
            return Ok(false);
        }
        if !fs::exists(self.folder.socket()).unwrap_or(true) {
            self.log.line("the socket was removed; creating it again");
            self.listener = listen(&self.folder)?;
        }
        Ok(true)
    }
}

/// The files here may belong to another store by now. Only the old database's auxiliary files are
/// removed, since SQLite would apply them to the new one.
fn leave_to_another(folder: &StoreFolder, files: &[Option<FileId>; 4]) {
    let found = files_of(folder);
    if found[0] != files[0] {
        return;
    }
    for (index, path) in paths_of(folder).iter().enumerate().skip(2) {
        if found[index].is_some() && found[index] == files[index] {
            let _ = fs::remove_file(path);
        }
    }
}

fn paths_of(folder: &StoreFolder) -> [PathBuf; 4] {
    let beside = |end: &str| {
        let mut path = folder.database().into_os_string();
        path.push(end);
        PathBuf::from(path)
    };
    let log = beside("-wal");
    let shared = beside("-shm");
    [folder.lock(), folder.database(), log, shared]
}

fn files_of(folder: &StoreFolder) -> [Option<FileId>; 4] {
    paths_of(folder).map(|path| {
        let found = fs::metadata(path).ok()?;
        Some((found.dev(), found.ino()))
    })
}

/// Creates the socket under another name and renames it, so that clients never see it before it is
/// ready.
fn listen(folder: &StoreFolder) -> Result<UnixListener, StoreError> {
    let fresh = folder.short("socket.new");
    let path = folder.socket();
    let failed = |doing| StoreError::file(&path, doing);
    if fs::exists(&fresh).unwrap_or(false) {
        fs::remove_file(&fresh).map_err(failed("removing an old one"))?;
    }
    let listener = UnixListener::bind(&fresh).map_err(failed("binding"))?;
    fs::set_permissions(&fresh, Permissions::from_mode(0o600))
        .map_err(failed("setting its mode to 0600"))?;
    fs::rename(&fresh, &path).map_err(failed("renaming"))?;
    Ok(listener)
}
