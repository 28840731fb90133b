//! The history of the record `drains`: drained servers, and those that report a broken host.

use crate::trace::observation::Written;
use doyen_core::records::drain::{DrainsRecord, is_drains};
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

/// A holder with the store has read a change by then.
pub(crate) const KNOWN_AFTER: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default)]
pub(crate) struct DrainHistory {
    pub(crate) drained: Listings,
    pub(crate) broken: Listings,
}

/// When each server was last added to a list, and when it was removed after that.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listings(BTreeMap<String, (Time, Option<Time>)>);

/// The record, if this transaction has changed it.
pub(crate) fn written_drains(written: &Written<'_>) -> Option<DrainsRecord> {
    let key = written.changed.iter().find(|key| is_drains(key))?;
    written.store.get(key)?.value.read().ok()
}

impl DrainHistory {
    pub(crate) fn observe(&mut self, at: Time, written: &Written<'_>) {
        if let Some(record) = written_drains(written) {
            self.drained.update(at, &record.servers);
            self.broken.update(at, &record.broken);
        }
    }
}

impl Listings {
    fn update<T>(&mut self, at: Time, list: &BTreeMap<String, T>) {
        for (server, (_, removed)) in &mut self.0 {
            if !list.contains_key(server) {
                removed.get_or_insert(at);
            }
        }
        for server in list.keys() {
            if self.since(server).is_none() {
                self.0.insert(server.clone(), (at, None));
            }
        }
    }

    /// Since when it has been on the list, if it is.
    pub(crate) fn since(&self, server: &str) -> Option<Time> {
        let (added, removed) = self.0.get(server)?;
        removed.is_none().then_some(*added)
    }

    /// Whether it was on the list within `span` before `at`.
    pub(crate) fn had(&self, server: &str, at: Time, span: Duration) -> bool {
        let listing = self.0.get(server);
        listing.is_some_and(|(_, removed)| removed.is_none_or(|removed| at.since(removed) <= span))
    }
}
