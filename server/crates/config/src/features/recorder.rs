//! The flight recorder: keys and settings.

use crate::checks::{Context, path};
use crate::key::{KeyDoc, Kind, key};
use std::path::PathBuf;

pub const ENABLED: &str = "doyen.recorder.enabled";
pub const DIR: &str = "doyen.recorder.dir";
pub const FILE_SIZE: &str = "doyen.recorder.max-file-size";
const HISTORY_SIZE: &str = "doyen.recorder.max-history-size";

/// A smaller file would not hold a server's start.
const FILE_BYTES_MIN: u64 = 64 << 10;

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        ENABLED,
        Kind::Switch,
        "false",
        "Write a flight recording, which doyen-sim replays and draws.",
    ),
    key(
        DIR,
        Kind::Path,
        "",
        "Directory of flight recordings. Default: recordings in the data directory.",
    ),
    key(
        FILE_SIZE,
        Kind::Size,
        "512m",
        "Size at which a flight recording ends, at least 64k. The next one begins with a restart.",
    ),
    key(
        HISTORY_SIZE,
        Kind::Size,
        "2g",
        "Total size of ended flight recordings. When a new one begins, the oldest beyond it are \
         deleted.",
    ),
];

#[derive(Clone, Debug, Default)]
pub struct RecorderSettings {
    pub is_enabled: bool,
    pub dir: Option<PathBuf>,
    pub file_bytes_max: u64,
    pub history_bytes_max: u64,
}

pub(crate) fn read(context: &mut Context<'_>) -> RecorderSettings {
    let file_bytes_max = context.values.size(FILE_SIZE);
    let history_bytes_max = context.values.size(HISTORY_SIZE);
    if file_bytes_max < FILE_BYTES_MIN {
        let message = format!("found {file_bytes_max} bytes, expected at least 64k");
        context.refuse(FILE_SIZE, message);
    } else if history_bytes_max < file_bytes_max {
        let message = format!(
            "it must be at least {FILE_SIZE}, or a restart could delete the latest recording"
        );
        context.refuse(HISTORY_SIZE, message);
    }
    RecorderSettings {
        is_enabled: context.values.switch(ENABLED),
        dir: path(context, DIR),
        file_bytes_max,
        history_bytes_max,
    }
}
