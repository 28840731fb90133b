//! Pointers to the terminal records of long-lived jobs and contexts.
//!
//! History is stored by the hour of ids (C1), and a job may end months after its id was made.
//! Readers of recent history do not look that far back, so the folder of the hour in which it ended
//! gets a pointer to its terminal record.

use crate::identity::hour_of;
use crate::records::Rest;
use crate::records::layout::Layout;
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::Transaction;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};

/// A job or context is long-lived if it ends more than this many hours after the hour of its id.
/// Readers of history look back this much further.
pub const LIFE_HOURS: u64 = 4;

/// Points to the terminal record of a long-lived job or context.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LongLivedRecord {
    /// The key of that record.
    pub record: Key,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

/// Creates the terminal record of a job or context that ended at this time, and a pointer to it if it
/// was long-lived.
#[must_use]
pub fn create_final(
    transaction: Transaction,
    layout: &Layout,
    key: Key,
    record: &impl Record,
    ended: Option<Stamp>,
) -> Transaction {
    let made = hour_of(key.name());
    let ended = ended.map(Stamp::hour);
    let long = ended.filter(|ended| made.is_some_and(|made| *ended > made + LIFE_HOURS));
    let named = long.map(|hour| {
        let content = encode(&LongLivedRecord {
            record: key.clone(),
            rest: Rest::new(),
        });
        (layout.long_lived(hour).child(key.name()), content)
    });
    let transaction = transaction.create(key, encode(record));
    match named {
        Some((key, content)) => transaction.create(key, content),
        None => transaction,
    }
}
