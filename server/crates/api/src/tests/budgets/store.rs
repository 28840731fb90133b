//! The site's metadata store, which counts.

use super::site::{Cause, Site};
use doyen_core::jobs::relay::{Request, Response};
use doyen_core::store::content::Content;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Change, Transaction, TransactionId};
use doyen_core::time::Stamp;
use std::collections::BTreeSet;

const TRACED_OPERATIONS_MAX: usize = 80;
const TRACED_KEYS_MAX: usize = 6;

impl Site {
    /// Carries out an operation in the next round. `client` names its sender in the trace.
    pub(super) fn operate(
        &mut self,
        client: (&'static str, usize),
        request: Request,
        respond: impl FnOnce(&mut Self, Response) + Send + 'static,
    ) {
        self.in_next_round(move |site| match request {
            Request::Read(query) => {
                let found = site.store.read(&query, site.stamp());
                let keys = query.folders.iter().chain(query.pages.keys());
                site.count(
                    client,
                    "reads",
                    keys.chain(&*query.keys),
                    found.records.len(),
                );
                respond(site, Response::Snapshot(found));
            }
            Request::Commit(transaction) => {
                let (outcome, changed) = site.store.commit(&transaction, site.stamp());
                site.count(client, "writes", changed.iter(), 0);
                respond(site, Response::Commit(outcome));
                for key in changed {
                    site.confirm_drops(&key);
                    let change = Change::Record(key);
                    site.watchers
                        .retain(|watcher| watcher.send(change.clone()).is_ok());
                    site.notify(&change);
                }
            }
            other => unreachable!("{other:?} is for the binary store"),
        });
    }

    pub(super) fn subfolders(&mut self, client: (&'static str, usize), folder: &Key) -> Vec<Key> {
        let folders = self.store.records().filter_map(|(key, _)| key.folder());
        let found: BTreeSet<Key> = folders.filter(|found| found.is_in(folder)).collect();
        self.count(client, "lists", [folder].into_iter(), found.len());
        found.into_iter().collect()
    }

    /// Writes what an engine publishes. This is not counted.
    pub(super) fn publish(&mut self, key: Key, value: Content) {
        let write = Transaction::new(TransactionId(format!("engine/{}", self.now)));
        let write = match self.store.get(&key) {
            Some(stored) => write.put(key, value, stored.version),
            None => write.create(key, value),
        };
        let (outcome, changed) = self.store.commit(&write, self.stamp());
        assert!(!changed.is_empty(), "{outcome:?}");
    }

    fn stamp(&self) -> Stamp {
        Stamp(self.began.0 + self.now.as_millis())
    }

    fn count<'a>(
        &mut self,
        (role, node): (&str, usize),
        verb: &str,
        keys: impl Iterator<Item = &'a Key>,
        records: usize,
    ) {
        if self.measured != Cause::Periodic && self.cause != self.measured {
            return;
        }
        self.counts.operations += 1;
        self.counts.records += records;
        if self.trace.len() < TRACED_OPERATIONS_MAX {
            let keys: Vec<_> = keys.take(TRACED_KEYS_MAX).map(Key::as_str).collect();
            let round = self.counts.round_trips + 1;
            let now = self.now;
            self.trace.push(format!(
                "{now} round {round}: {role} {node} {verb} {keys:?}: {records}"
            ));
        }
    }
}
