//! The data directory of `doyen dev`, and the processes that work in it.
//!
//! ```text
//! dev.lock      held by `doyen dev`; has the ports of its latest start
//! server.lock   held by its server, as standard input; has that process's id
//! ```

use super::ports::Ports;
use doyen_config::{Configuration, Input, Scope};
use doyen_engine::leftovers::standing;
use doyen_engine::shutdown::{stop_attempts, stop_compilers, stop_process};
use doyen_metadata::embedded::serving_process;
use doyen_support::exit::Failure;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const LOCK: &str = "dev.lock";
const SERVER_LOCK: &str = "server.lock";
/// A server leaves its cluster, and then gives its drivers 15 s.
const SERVER_TIMEOUT: Duration = Duration::from_secs(30);
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// A data directory that no other `doyen dev` uses.
pub(super) struct DevFolder {
    path: PathBuf,
    _lock: File,
}

impl DevFolder {
    /// Creates it if needed.
    pub(super) fn lock(named: Option<&Path>) -> Result<Self, Failure> {
        let path = named.map_or_else(default_path, |path| Ok(path.to_owned()))?;
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        let made = made.and_then(|()| fs::canonicalize(&path));
        let path = made.map_err(unwritable(&path))?;
        let shown = path.display();
        if path.to_str().is_none() {
            return Err(Failure::usage(format!(
                "{shown} is not valid UTF-8: name another --data-dir"
            )));
        }
        let file = path.join(LOCK);
        let is_used = ["store", "drivers"].iter().any(|it| path.join(it).exists());
        if is_used && !file.exists() {
            return Err(Failure::usage(format!(
                "{shown} has the data of a `doyen server`, whose contexts `doyen dev` would stop: \
                 name another --data-dir"
            )));
        }
        let lock = open(&file).map_err(unwritable(&file))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path, _lock: lock }),
            Err(TryLockError::Error(error)) => Err(unwritable(&file)(error)),
            Err(TryLockError::WouldBlock) => {
                let place =
                    ports_in(&path).map(|it| format!(" at {}", super::report::url(it.http)));
                Err(Failure::failed(format!(
                    "`doyen dev` is already running{}, with its data in {shown}. Use that one, stop \
                     it with Ctrl-C, or give this one its own --data-dir and --port",
                    place.unwrap_or_default()
                )))
            }
        }
    }

    /// Absolute, and valid UTF-8.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn configuration(&self) -> PathBuf {
        self.path.join("dev.conf")
    }

    pub(super) fn log(&self) -> PathBuf {
        self.path.join("server.log")
    }

    pub(super) fn last_ports(&self) -> Option<Ports> {
        ports_in(&self.path)
    }

    pub(super) fn record(&self, ports: Ports) -> Result<(), Failure> {
        write(&self.path.join(LOCK), &serde_json::json!(ports).to_string())
    }

    /// The lock for the server to inherit.
    pub(super) fn lock_server(&self) -> Result<File, Failure> {
        let path = self.path.join(SERVER_LOCK);
        let locked = File::create(&path).and_then(|file| Ok(file.try_lock().map(|()| file)?));
        locked.map_err(unwritable(&path))
    }

    pub(super) fn record_server(&self, pid: Option<u32>) -> Result<(), Failure> {
        pid.map_or(Ok(()), |pid| {
            write(&self.path.join(SERVER_LOCK), &pid.to_string())
        })
    }

    /// Whether a server or an attempt runs. An idle store does no harm.
    pub(super) fn has_processes(&self) -> bool {
        self.server().is_some() || !standing(&self.path).is_empty()
    }

    /// Blocks until the server, the drivers, the compiler and the store have exited.
    pub(super) fn stop_processes(&self) {
        stop_process(|| self.server(), SERVER_TIMEOUT);
        stop_attempts(&self.path);
        stop_compilers(&self.path.join("jvm"));
        stop_process(|| serving_process(&self.path), STORE_TIMEOUT);
    }

    fn server(&self) -> Option<u32> {
        let file = File::open(self.path.join(SERVER_LOCK)).ok()?;
        file.try_lock_shared().err()?;
        io::read_to_string(file).ok()?.parse().ok()
    }
}

/// Inside the default of `doyen server`, whose JVM part it shares.
fn default_path() -> Result<PathBuf, Failure> {
    let (read, _) = Configuration::inspect(Input::File(None), &[], BTreeMap::new(), Scope::Nothing);
    let folder = read
        .map(|it| it.storage.data_dir)
        .filter(|it| it.is_absolute());
    let folder =
        folder.ok_or_else(|| Failure::usage("this user has no home directory: give --data-dir"))?;
    Ok(folder.join("dev"))
}

fn open(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

fn ports_in(folder: &Path) -> Option<Ports> {
    serde_json::from_slice(&fs::read(folder.join(LOCK)).ok()?).ok()
}

pub(super) fn write(path: &Path, text: &str) -> Result<(), Failure> {
    fs::write(path, text).map_err(unwritable(path))
}

pub(super) fn unwritable(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| {
        Failure::failed(format!(
            "cannot write to {}: {error}; name another folder with --data-dir",
            path.display()
        ))
    }
}
