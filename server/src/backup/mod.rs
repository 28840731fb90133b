//! Backups of the metadata store and the binary store.
