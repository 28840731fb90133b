//! The keys whose changes this process watches. Every event goes to every client that watches its
//! key, and a driver does not need the jobs of other contexts.

use doyen_core::store::key::Key;

/// The keys whose changes a client receives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Watched {
    /// All keys.
    #[default]
    All,
    /// These records, and those directly in this folder.
    Part {
        /// The keys of single records.
        records: Vec<Key>,
        /// The folder's key.
        folder: Key,
    },
}

impl Watched {
    /// Whether this record is watched.
    pub(super) fn has(&self, key: &Key) -> bool {
        match self {
            Self::All => true,
            Self::Part { records, folder } => records.contains(key) || key.is_in(folder),
        }
    }
}
