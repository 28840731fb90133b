//! The byte budget of the metadata store: its key and setting.

use crate::checks::Context;
use crate::key::{KeyDoc, Kind, key};
use crate::types::StoreKind;
use doyen_core::jobs::budget::Budget;

const KEY: &str = "doyen.store-budget";
const BYTES_MIN: u64 = 256 << 10;

pub(super) const KEYS: &[KeyDoc] = &[key(
    KEY,
    Kind::Size,
    "",
    "The most that the records may take: at least 256k, or 0 for no limit. Above half of it, \
     results move to the binary store. Default: 500m with ZooKeeper, else 0.",
)];

pub(crate) fn read(context: &mut Context<'_>, store: &StoreKind) -> Option<Budget> {
    match context.values.maybe_size(KEY) {
        None => store.default_budget(),
        Some(0) => None,
        Some(bytes @ ..BYTES_MIN) => {
            context.refuse(
                KEY,
                format!("found {bytes} bytes, expected at least 256k, or 0"),
            );
            None
        }
        Some(bytes) => Some(Budget(bytes)),
    }
}
