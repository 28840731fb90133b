//! Properties of the binary store, of binaries and data files, and of deletion.

pub(super) mod atomic_uploads;
pub(super) mod authorized_changes;
pub(super) mod eventual_deletion;
mod inventory;
pub(super) mod kept_budget;
pub(super) mod no_dangling_records;
pub(super) mod no_lost_object;
