//! What of the store a process is told of. Every event goes to every client that watches it: a job
//! that is written is no affair of the drivers of other contexts.

use doyen_core::store::key::Key;

/// The part of the store whose changes are told.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Watched {
    /// All of it.
    #[default]
    All,
    /// These records, and those directly in this folder.
    Part {
        /// Single ones.
        records: Vec<Key>,
        /// The folder.
        folder: Key,
    },
}

impl Watched {
    /// Whether changes of this record are told.
    pub(super) fn has(&self, key: &Key) -> bool {
        match self {
            Self::All => true,
            Self::Part { records, folder } => records.contains(key) || key.is_in(folder),
        }
    }
}
