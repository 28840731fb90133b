//! The log of the store process: plain lines.

use doyen_support::rotated::RotatedLog;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The log file of the store process.
#[derive(Debug)]
pub(super) struct Log(Mutex<RotatedLog>);

impl Log {
    pub(super) fn open(path: PathBuf) -> Self {
        Self(Mutex::new(RotatedLog::open(path)))
    }

    /// Writes one line. Errors are ignored: the store must keep running.
    pub(super) fn line(&self, text: &str) {
        let now = OffsetDateTime::now_utc().format(&Rfc3339);
        let line = format!(
            "{} [{}] {text}\n",
            now.unwrap_or_default(),
            std::process::id()
        );
        let mut log = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let _ = log.write_all(line.as_bytes());
    }
}

/// The last line of a log, to say why a store process ended.
pub(super) fn last_line(path: &Path) -> Option<String> {
    let text = fs::read(path).ok()?;
    let tail = &text[text.len().saturating_sub(4096)..];
    let tail = String::from_utf8_lossy(tail);
    tail.lines().last().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_is_found() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("store.log");
        let log = Log::open(path.clone());
        for number in 0..100 {
            log.line(&format!("line {number}"));
        }
        assert!(last_line(&path).unwrap().ends_with("line 99"));
    }
}
