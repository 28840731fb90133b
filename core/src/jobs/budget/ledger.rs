//! The size of each record, and the records that have changed since they were measured.

use crate::store::key::Key;
use crate::store::transaction::{Change, Stored};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// What ZooKeeper needs for a node besides its path and data.
const RECORD_OVERHEAD: usize = 400;
/// Beyond so many changed records, all are measured again.
const CHANGES_MAX: usize = 100_000;

/// Notifications of the store that are not dealt with yet.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    pub(super) keys: BTreeSet<Key>,
    pub(super) is_incomplete: bool,
}

impl Changes {
    /// Adds a notification.
    pub fn add(&mut self, change: Change) {
        match change {
            Change::Record(key) if self.keys.len() < CHANGES_MAX => drop(self.keys.insert(key)),
            Change::Record(_) | Change::Everything => self.is_incomplete = true,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    /// By a digest of the key, which takes a tenth of its memory.
    entries: BTreeMap<[u8; 8], Entry>,
    bytes: u64,
    scan: u32,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    bytes: u32,
    /// The last scan that had begun when the record was seen.
    scan: u32,
}

impl Ledger {
    pub(super) fn see(&mut self, key: &Key, stored: Option<&Stored>) {
        let digest = Sha256::digest(key.as_str());
        let digest = digest.first_chunk().copied().unwrap_or_default();
        if let Some(earlier) = self.entries.remove(&digest) {
            self.bytes -= u64::from(earlier.bytes);
        }
        if let Some(stored) = stored {
            let bytes = size(key, stored);
            let scan = self.scan;
            self.entries.insert(digest, Entry { bytes, scan });
            self.bytes += u64::from(bytes);
        }
    }

    pub(super) const fn begin_scan(&mut self) {
        self.scan = self.scan.wrapping_add(1);
    }

    /// Forgets the records that the scan has not found.
    pub(super) fn end_scan(&mut self) {
        debug_assert_eq!(self.bytes, self.sum(), "O6: the total follows each change");
        self.entries.retain(|_, entry| entry.scan == self.scan);
        self.bytes = self.sum();
    }

    fn sum(&self) -> u64 {
        self.entries
            .values()
            .map(|entry| u64::from(entry.bytes))
            .sum()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }
}

pub(super) fn size(key: &Key, stored: &Stored) -> u32 {
    let text = key.as_str().len() + stored.value.len() + stored.written_by.0.len();
    u32::try_from(text + RECORD_OVERHEAD).unwrap_or(u32::MAX)
}
