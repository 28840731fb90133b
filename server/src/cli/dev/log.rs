//! The file to which the server logs.

use doyen_engine::paths::tail_of;
use doyen_support::exit::{self, Failure};
use doyen_support::rotated::{RotatedLog, append};
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitStatus;

/// Separates the starts.
const START: &str = "--- doyen dev starts a server";
const TAIL_BYTES: u64 = 16 * 1024;

pub(super) struct ServerLog(PathBuf);

impl ServerLog {
    /// Rotates it if it is full.
    pub(super) fn open(path: PathBuf) -> Self {
        // `writer` reports a file that cannot be written.
        let _ = RotatedLog::open(path.clone()).write_all(format!("{START}\n").as_bytes());
        Self(path)
    }

    pub(super) fn writer(&self) -> Result<File, Failure> {
        append(&self.0).map_err(super::folder::unwritable(&self.0))
    }

    /// The failure of a server that has exited by itself, with the reason that it has printed.
    pub(super) fn failure(&self, status: ExitStatus) -> Failure {
        let tail = tail_of(&self.0, TAIL_BYTES);
        let lines = tail.rsplit(START).next().unwrap_or_default().lines();
        let mut reasons = Vec::from_iter(lines.filter_map(|line| line.strip_prefix("doyen: ")));
        let end = format!(
            "the server has ended ({status}); its log is {}",
            self.0.display()
        );
        reasons.push(&end);
        Failure {
            code: match status.code() {
                Some(code) if code == i32::from(exit::USAGE) => exit::USAGE,
                _ => exit::FAILED,
            },
            message: reasons.join("\ndoyen: "),
        }
    }
}
