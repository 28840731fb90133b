//! The metadata stores: embedded, ZooKeeper and PostgreSQL.
//!
//! Use them as `doyen::store`. The package `doyen-metadata` is a part of that crate, and its hidden
//! items may change in any release.

pub mod embedded;
#[doc(hidden)]
pub mod folders;
pub mod line;
pub mod postgres;
mod refusal;
mod watched;
pub mod zookeeper;

use doyen_core::store::key::Key;
use doyen_core::store::transaction::Change;
use doyen_runtime::store::Changes;
use futures_util::stream::{self, StreamExt};
use tokio::sync::broadcast;
use tokio_stream::wrappers::BroadcastStream;

/// What a store tells from now on; whoever is too slow is told [`Change::Everything`]. A store says
/// that when it is reached too; if it `is_here` already, it is said here. Subscribed first: one too
/// many is harmless, one too few is not.
fn watch(changes: &broadcast::Sender<Change>, is_here: impl FnOnce() -> bool) -> Changes {
    let events = BroadcastStream::new(changes.subscribe());
    let events = events.map(|event| event.unwrap_or(Change::Everything));
    let first = is_here().then_some(Change::Everything);
    stream::iter(first).chain(events).boxed()
}

/// The folder of a key, with its slash, and its name.
fn split(key: &Key) -> (&str, &str) {
    let text = key.as_str();
    text.split_at(text.rfind('/').map_or(0, |slash| slash + 1))
}
