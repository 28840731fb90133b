//! Livy's API: keys and settings.

use super::data::texts;
use crate::checks::Context;
use crate::key::{KeyDoc, Kind, key};
use std::path::{Component, PathBuf};
use std::time::Duration;

pub const LOCAL_FOLDERS: &str = "doyen.livy.local-folders";
pub const RETENTION: &str = "doyen.livy.retention";
const EXACT: &str = "doyen.livy.exact";
const IDLE_TIMEOUT: &str = "doyen.livy.session-idle-timeout";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        EXACT,
        Kind::Switch,
        "false",
        "Give Livy's own responses for ended sessions, structs, tuples and cancelled statements. Zeppelin, Hue and NiFi need it.",
    ),
    key(
        LOCAL_FOLDERS,
        Kind::Any,
        "[]",
        "Folders of the servers whose files Livy's batches and sessions may name, e.g. [/opt/jobs].",
    ),
    key(
        RETENTION,
        Kind::Duration,
        "6h",
        "How long a batch or session of Livy's API can be read after its end.",
    ),
    key(
        IDLE_TIMEOUT,
        Kind::Duration,
        "1h",
        "A session of Livy's API that sets no `idleTimeout` ends after this long without a statement.",
    ),
];

#[derive(Clone, Debug, Default)]
pub struct LivySettings {
    /// Absolute paths. They need not exist yet.
    pub local_folders: Vec<PathBuf>,
    pub retention: Duration,
    pub idle_timeout: Duration,
    pub is_exact: bool,
}

pub(crate) fn read(context: &mut Context<'_>) -> LivySettings {
    let folders = texts(context, LOCAL_FOLDERS).into_iter().map(PathBuf::from);
    let local_folders: Vec<PathBuf> = folders.collect();
    for folder in &local_folders {
        if !folder.is_absolute() || folder.components().any(|part| part == Component::ParentDir) {
            let found = folder.display();
            let message = format!("found `{found}`, expected an absolute path without `..`");
            context.refuse(LOCAL_FOLDERS, message);
        }
    }
    LivySettings {
        local_folders,
        retention: context.values.time(RETENTION),
        idle_timeout: context.values.time(IDLE_TIMEOUT),
        is_exact: context.values.switch(EXACT),
    }
}
