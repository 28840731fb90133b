//! A TLS configuration that follows its files, so that certificates are renewed without a restart.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The files are checked when a connection is made, but not more often than this.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Load<T> = Box<dyn Fn() -> anyhow::Result<T> + Send + Sync>;
/// Inode, length and time of the last change of each file.
type Fingerprint = Vec<Option<(u64, u64, i64, i64)>>;

pub(super) struct Reloader<T> {
    files: Vec<PathBuf>,
    load: Load<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    /// Of the files that `value` was made from.
    loaded: Fingerprint,
    /// The last error, so that it is logged once.
    error: Option<String>,
    checked: Instant,
}

impl<T> Reloader<T> {
    pub(super) fn new(
        files: Vec<PathBuf>,
        load: impl Fn() -> anyhow::Result<T> + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let loaded = fingerprint(&files);
        let state = State {
            value: Arc::new(load()?),
            loaded,
            error: None,
            checked: Instant::now(),
        };
        Ok(Self {
            files,
            load: Box::new(load),
            state: Mutex::new(state),
        })
    }

    /// The value of the latest files that were valid. A half-finished renewal changes nothing.
    pub(super) fn get(&self) -> Arc<T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.checked.elapsed() >= CHECK_INTERVAL {
            state.checked = Instant::now();
            let found = fingerprint(&self.files);
            if found != state.loaded {
                match (self.load)() {
                    Ok(value) => {
                        tracing::info!(files = ?self.files, "loaded new TLS certificates");
                        (state.value, state.loaded, state.error) = (Arc::new(value), found, None);
                    }
                    Err(error) if state.error == Some(error.to_string()) => {}
                    Err(error) => {
                        tracing::warn!("keeping the previous TLS certificates: {error}");
                        state.error = Some(error.to_string());
                    }
                }
            }
        }
        Arc::clone(&state.value)
    }
}

fn fingerprint(files: &[PathBuf]) -> Fingerprint {
    let all = files.iter().map(|file| std::fs::metadata(file).ok());
    all.map(|found| {
        found.map(|found| (found.ino(), found.len(), found.ctime(), found.ctime_nsec()))
    })
    .collect()
}
