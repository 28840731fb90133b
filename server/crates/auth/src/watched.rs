//! A file whose changes take effect without a restart.

use super::Rejection;
use doyen_support::encoding;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// A change takes effect within this time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An editor may be in the middle of writing, so an invalid file is read again after this time.
const SECOND_LOOK_AFTER: Duration = Duration::from_millis(100);

/// Parses a file. An error begins with the number of the line.
type Parse<T> = Box<dyn Fn(&str) -> anyhow::Result<T> + Send + Sync>;

/// Why a file of logins cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FileError {
    #[error("cannot read {}: {reason}", path.display())]
    Unreadable { path: PathBuf, reason: String },
    /// The reason begins with the number of the line.
    #[error("{}:{reason}", path.display())]
    Invalid { path: PathBuf, reason: String },
}

impl FileError {
    pub(super) fn invalid(path: &Path, error: &anyhow::Error) -> Self {
        Self::Invalid {
            path: path.to_owned(),
            reason: format!("{error:#}"),
        }
    }
}

/// What a valid file holds.
pub(super) trait Content: Send + Sync + 'static {
    /// Each begins with the number of its line.
    fn warnings(&self) -> &[String] {
        &[]
    }
}

/// While the file is missing or invalid, nobody logs in with it. Keeping its last content would
/// keep a revoked login alive.
pub(super) struct WatchedFile<T>(Arc<Mutex<State<T>>>);

struct State<T> {
    path: PathBuf,
    parse: Parse<T>,
    text: String,
    content: Result<Arc<T>, FileError>,
    last_valid: Arc<T>,
    checked: Instant,
}

impl<T: Content> WatchedFile<T> {
    pub(super) fn open(
        path: &Path,
        parse: impl Fn(&str) -> anyhow::Result<T> + Send + Sync + 'static,
    ) -> Result<Self, FileError> {
        let text = read(path)?;
        let content = parse(&text).map_err(|error| FileError::invalid(path, &error))?;
        let content = Arc::new(content);
        Ok(Self(Arc::new(Mutex::new(State {
            path: path.to_owned(),
            parse: Box::new(parse),
            text,
            content: Ok(Arc::clone(&content)),
            last_valid: content,
            checked: Instant::now(),
        }))))
    }

    /// The warnings about the content that was read last, each with file and line.
    pub(super) fn warnings(&self) -> Vec<String> {
        self.0
            .try_lock()
            .map(|state| state.warnings())
            .unwrap_or_default()
    }

    /// The content that was read last, unless it is being read now.
    pub(super) fn peek(&self) -> Option<Arc<T>> {
        self.0.try_lock().ok()?.content.clone().ok()
    }

    /// The content as it was a moment ago.
    pub(super) async fn recent(&self) -> Result<Arc<T>, Rejection> {
        self.within(CHECK_INTERVAL).await
    }

    /// The same, or the last valid content of an invalid file. It must not be used for a login.
    pub(super) async fn last_valid(&self) -> Arc<T> {
        match self.recent().await {
            Ok(content) => content,
            Err(_) => Arc::clone(&self.0.lock().await.last_valid),
        }
    }

    /// The content as it is now.
    pub(super) async fn latest(&self) -> Result<Arc<T>, Rejection> {
        self.within(Duration::ZERO).await
    }

    async fn within(&self, age_max: Duration) -> Result<Arc<T>, Rejection> {
        let now = Instant::now();
        let mut state = Arc::clone(&self.0).lock_owned().await;
        if now <= state.checked + age_max {
            return state.current();
        }
        // The thread holds the lock, so a file system that hangs blocks one thread only.
        let reloaded = tokio::task::spawn_blocking(move || {
            let known = state.content.clone().err();
            state.reload();
            if known.is_none() && state.content.is_err() {
                std::thread::sleep(SECOND_LOOK_AFTER);
                state.reload();
            }
            if let Err(error) = &state.content
                && known.as_ref() != Some(error)
            {
                tracing::error!("nobody can log in with this file: {error}");
            }
            state.current()
        });
        reloaded
            .await
            .unwrap_or_else(|error| Err(Rejection::Unavailable(error.to_string())))
    }
}

impl<T: Content> State<T> {
    fn current(&self) -> Result<Arc<T>, Rejection> {
        let content = self.content.clone();
        content.map_err(|error| Rejection::Unavailable(error.to_string()))
    }

    fn warnings(&self) -> Vec<String> {
        let warnings = self.content.iter().flat_map(|content| content.warnings());
        warnings
            .map(|text| format!("{}:{text}", self.path.display()))
            .collect()
    }

    fn reload(&mut self) {
        self.checked = Instant::now();
        match read(&self.path) {
            Ok(text) if text == self.text && self.content.is_ok() => {}
            Ok(text) => {
                let parsed = (self.parse)(&text).map(Arc::new);
                self.content = parsed.map_err(|error| FileError::invalid(&self.path, &error));
                self.text = text;
                if let Ok(content) = &self.content {
                    self.last_valid = Arc::clone(content);
                    tracing::info!(file = %self.path.display(), "logins were reloaded");
                }
                for warning in self.warnings() {
                    tracing::warn!("{warning}");
                }
            }
            Err(error) => self.content = Err(error),
        }
    }
}

/// A text file, as [`encoding::text`] gives it.
pub(super) fn read(path: &Path) -> Result<String, FileError> {
    let bytes = doyen_support::named_file::read(path).map_err(|error| FileError::Unreadable {
        path: path.to_owned(),
        reason: error.to_string(),
    })?;
    Ok(encoding::text(&bytes))
}
