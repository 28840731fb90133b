//! Backups and restores on stores in memory.

use doyen_core::store::key::Key;
use doyen_runtime::store::memory::MemoryStore;
use std::collections::BTreeSet;

pub(super) fn folders(store: &MemoryStore, top: &Key) -> Vec<Key> {
    let (contents, top) = (store.contents(), format!("{top}/"));
    let below = contents
        .records()
        .filter(|(key, _)| key.as_str().starts_with(&top));
    let folders: BTreeSet<Key> = below.filter_map(|(key, _)| key.folder()).collect();
    folders.into_iter().collect()
}
