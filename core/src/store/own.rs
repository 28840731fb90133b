//! Serialises Doyen's own records.

use super::content::{Content, Record};

/// Unlike [`super::encode`], neither this nor a reader in the same process parses the text,
/// which keeps simulations fast.
#[track_caller]
pub(crate) fn encode<T: Record>(record: &T) -> Content {
    Content::of_own(record)
}
