//! The holder's passes over all contexts, owners and driver statuses, a page at a time and the
//! newest first (rule S10).
//!
//! # Rules
//!
//! **S10** The holder reads a context's records when an event names them. Since events may be lost
//! (B1), it also passes over `context/`, `owner/` and `life/` in pages of 250. The first pass of a
//! tenure, and one after a lost watch, read page after page. Later passes read one page with each
//! store heartbeat, so they take 2 s for up to 250 contexts and 80 s for 10,000. With each store
//! heartbeat the holder also reads, in turn, up to 64 contexts that are not running or whose driver
//! is not connected. A stale record only delays a decision (W3). ZooKeeper sends all names of a
//! folder for each page.

use crate::config::Limits;
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::transaction::{Page, Query, Snapshot};
use std::collections::BTreeMap;
use std::ops::Range;

const PAGE_CONTEXTS_MAX: usize = 250;
/// A new holder's first decision waits for the first page, which is smaller by this factor.
const FIRST_PAGE_DIVISOR: usize = 8;

#[derive(Clone, Debug, Default)]
pub(super) struct Scan {
    /// The folders that this pass has not finished, each with the name before which it goes on.
    cursors: BTreeMap<Key, String>,
    /// The passes that were finished in this tenure.
    passes: u64,
    /// The passes up to this one, counted from 0, do not pause between their pages.
    urgent_until: u64,
}

impl Scan {
    /// Whether every context was read in this tenure.
    pub(super) const fn is_complete(&self) -> bool {
        self.passes > 0
    }

    pub(super) const fn is_urgent(&self) -> bool {
        self.passes <= self.urgent_until
    }

    fn is_under_way(&self) -> bool {
        !self.cursors.is_empty()
    }

    /// Requests a whole pass without pauses. A pass that is under way is finished first, so that a
    /// watch that is lost again and again does not hide the oldest contexts.
    pub(super) fn repeat(&mut self) {
        self.urgent_until = self.passes.saturating_add(self.is_under_way().into());
    }

    /// The query for the next pages, after so many failed reads.
    pub(super) fn next_query(&mut self, layout: &Layout, limits: &Limits, halvings: u32) -> Query {
        let mut records = page_contexts(limits) >> halvings;
        if !self.is_under_way() {
            let folders = [layout.contexts(), layout.owners(), layout.lives()];
            self.cursors = folders.map(|folder| (folder, String::new())).into();
        }
        if !self.is_complete() && self.cursors.values().all(String::is_empty) {
            records = records.min(page_contexts(limits) / FIRST_PAGE_DIVISOR);
        }
        let pages = self.cursors.iter().map(|(folder, after)| {
            let page = Page {
                after: after.clone(),
                records: records.max(1),
                backwards: true,
            };
            (folder.clone(), page)
        });
        Query {
            pages: pages.collect(),
            ..Query::default()
        }
    }

    /// Moves past a page that covered these names.
    pub(super) fn advance(&mut self, folder: &Key, names: &Range<&str>) {
        if !names.start.is_empty() {
            self.cursors.insert(folder.clone(), names.start.to_owned());
        } else if self.cursors.remove(folder).is_some() && self.cursors.is_empty() {
            self.passes = self.passes.saturating_add(1);
        }
    }
}

/// The contexts of a page. It follows a low limit, so that a simulation of a few contexts has
/// several pages too.
fn page_contexts(limits: &Limits) -> usize {
    PAGE_CONTEXTS_MAX.min(limits.contexts_max / 4)
}

/// The names that a backward page has covered. They begin with the empty name if it was the last
/// page, and there are none if other pages have filled the response.
pub(super) fn covered<'a>(folder: &'a Key, page: &'a Page, found: &'a Snapshot) -> Range<&'a str> {
    if !found.more.contains(folder) {
        return ""..page.start();
    }
    let first = found.in_folder(folder).next();
    first.map_or(page.start(), |(key, _)| key.name())..page.start()
}
