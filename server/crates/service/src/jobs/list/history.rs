//! Fills a page of the list with jobs that have ended, the last submitted first.

use super::JobPage;
use super::filter::{JobClass, position_at};
use super::index::{self, ENTRIES_MAX, HistoryIndex, ScannedRange, Step};
use crate::reads::Listing;
use crate::{Error, Service};
use doyen_core::identity::{JobId, hour_of};
use doyen_core::records::layout::Layout;
use doyen_core::records::long_lived::{LIFE_HOURS, LongLivedRecord};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Page, Query, Snapshot};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;
use tokio::time::Instant;
use uuid::Uuid;

/// How many jobs are read by their keys at once: a record may have 256 KiB.
const KEYS_PER_READ: usize = 40;
/// How many hours of pointers to long-lived jobs one read covers. Most hours have none.
const LONG_LIVED_PER_READ: usize = 100;
/// How many ended jobs one read asks for: one that takes long keeps the store from everybody else.
const ENDED_PER_READ: usize = 2_000;
/// How many hours of history one read asks for at most; a list that is filled early reads less.
const HOURS_PER_READ_MAX: usize = 24;
/// Up to this many hours are read one by one. With more, a list asks which of them exist.
const HOURS_UNLISTED_MAX: usize = 6;
/// The first read waits for no such listing. It has the current hour and the next.
const FIRST_HOURS: usize = 2;
const HOUR_MS: u64 = 3_600_000;

/// Adds ended jobs until the page is full or the retention is over. `live` was read just before.
pub(super) async fn add_ended(
    service: &Service,
    page: &mut JobPage,
    live: &BTreeSet<Uuid>,
) -> Result<(), Error> {
    let kept = service.settings.retention.as_secs().div_ceil(3600) + 1 + LIFE_HOURS;
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / 3600;
    // Ids are made by servers' clocks: an hour ahead of ours is asked for, too.
    let hours = (now + 1).saturating_sub(kept)..now + 2;
    let oldest = start_of(hours.start);
    let wanted = page.filter.positions.clone();
    let floor = oldest.max(wanted.start);
    let mut position = start_of(hours.end).min(wanted.end);
    let recent = index::recent();
    let layout = service.layout()?;
    let is_long = hours_of(&(floor..position)).count() > HOURS_UNLISTED_MAX;
    let mut walk = HistoryScan {
        service,
        index: page.filter.is_selective().then_some(&*service.history),
        live,
        begun: Instant::now(),
        recent,
        is_from_top: position >= recent,
        scanned: None,
        used_hours: is_long.then(|| Listing::beside(service, &layout.hour("done", 0))),
        long_lived: (wanted.start < oldest)
            .then(|| Listing::beside(service, &layout.long_lived(0))),
        layout,
        hours_per_read: FIRST_HOURS,
        records_per_read: page.limit,
        page,
    };
    let was_full_early = &service.list_hints.was_full_early;
    let mut steps = 0;
    while position > floor && !walk.page.is_full() {
        if steps > 0 || !was_full_early.load(Ordering::Relaxed) {
            walk.used_hours
                .iter_mut()
                .chain(&mut walk.long_lived)
                .for_each(Listing::begin);
        }
        steps += 1;
        let is_wanted = |class: &JobClass| walk.page.filter.admits_class(class);
        let step = walk
            .index
            .map(|index| index.step(floor..position, KEYS_PER_READ, is_wanted));
        position = match step.unwrap_or(Step::Scan { down_to: floor }) {
            Step::Scan { down_to } => walk.scan(down_to..position).await?,
            Step::Read { positions, reached } => {
                walk.read(&positions).await?;
                let census = walk.page.census.as_mut();
                // If the index was cleared meanwhile, the next step scans this range.
                match census.is_none_or(|all| service.history.copy(reached..position, all)) {
                    true => reached,
                    false => position,
                }
            }
        };
    }
    if is_long {
        was_full_early.store(steps == 1, Ordering::Relaxed);
    }
    if !walk.page.is_full() && wanted.start < oldest {
        walk.add_long_lived(hours).await?;
    }
    Ok(())
}

/// One request's scan of the history, newest first.
struct HistoryScan<'a> {
    service: &'a Service,
    layout: Layout,
    page: &'a mut JobPage,
    /// A list without filters reads no more than it shows, and has no use for the index.
    index: Option<&'a HistoryIndex>,
    live: &'a BTreeSet<Uuid>,
    begun: Instant,
    recent: Uuid,
    is_from_top: bool,
    /// What has been scanned, and is not in the index yet.
    scanned: Option<ScannedRange>,
    /// The hours that have ended jobs, if the list spans many. Like the jobs themselves, they must be
    /// read after `live`.
    used_hours: Option<Listing<'a>>,
    /// The hours in which long-lived jobs ended, if the list may reach those.
    long_lived: Option<Listing<'a>>,
    /// Each read of a scan asks for twice as much as the one before.
    hours_per_read: usize,
    records_per_read: usize,
}

impl HistoryScan<'_> {
    /// Reads the jobs that the index has named.
    async fn read(&mut self, positions: &[Uuid]) -> Result<(), Error> {
        self.scanned = None;
        if positions.is_empty() {
            return Ok(());
        }
        let key = |position: &Uuid| self.layout.done(&JobId::new(position.to_string()));
        let keys: Vec<Key> = positions.iter().map(key).collect();
        let snapshot = self.service.read(Query::keys(keys.iter().cloned())).await?;
        for (position, key) in positions.iter().zip(&keys) {
            let class = self.page.see_ended(&snapshot, key);
            if let Some(index) = self.index
                && (class.is_some() || !self.live.contains(position))
            {
                index.settle(*position, class.as_ref(), self.begun);
            }
        }
        Ok(())
    }

    /// Reads all records of the last few used hours of this range, unless the page is full before. Returns
    /// the position that it has reached.
    async fn scan(&mut self, range: Range<Uuid>) -> Result<Uuid, Error> {
        // Most lists are full after their first read.
        let is_first = self.hours_per_read == FIRST_HOURS;
        let listing = self.used_hours.as_mut().filter(|_| !is_first);
        let hours: Vec<u64> = used_among(hours_of(&range), listing)
            .await
            .take(self.hours_per_read)
            .collect();
        if hours.is_empty() {
            let folder = self.layout.hour("done", 0);
            return Ok(self.see_page(&Snapshot::default(), &folder, range));
        }
        self.hours_per_read = (self.hours_per_read * 2).min(HOURS_PER_READ_MAX);
        let folders: Vec<Key> = hours
            .iter()
            .map(|hour| self.layout.hour("done", *hour))
            .collect();
        let each = self.page.limit.min(ENDED_PER_READ / folders.len());
        let newest = self
            .service
            .read(backwards(&folders, range.end, each))
            .await?;
        let mut position = range.end;
        for (hour, folder) in hours.into_iter().zip(&folders) {
            let floor = start_of(hour).max(range.start);
            let mut found = Arc::clone(&newest);
            loop {
                position = self.see_page(&found, folder, floor..position);
                if self.page.is_full() {
                    return Ok(position);
                }
                if position == floor {
                    break;
                }
                self.records_per_read = (self.records_per_read * 2).min(ENDED_PER_READ);
                let query = backwards(
                    std::slice::from_ref(folder),
                    position,
                    self.records_per_read,
                );
                found = self.service.read(query).await?;
            }
        }
        Ok(position)
    }

    /// Takes the records of a folder's page that lie in this range. Returns the position reached.
    fn see_page(&mut self, snapshot: &Snapshot, folder: &Key, range: Range<Uuid>) -> Uuid {
        let below = || ScannedRange::below(range.end.min(self.recent));
        let mut scanned = self.scanned.take().unwrap_or_else(below);
        let keys: Vec<&Key> = snapshot.in_folder(folder).map(|(key, _)| key).collect();
        let mut reached = range.end;
        let mut has_more = snapshot.more.contains(folder);
        for key in keys.into_iter().rev() {
            let Ok(position) = Uuid::try_parse(key.name()) else {
                continue;
            };
            if position < range.start || self.page.is_full() {
                has_more = position >= range.start;
                break;
            }
            if let Some(class) = self.page.see_ended(snapshot, key) {
                scanned.push(position, &class);
            }
            reached = position;
        }
        let reached = if has_more { reached } else { range.start };
        scanned.range.start = reached.min(scanned.range.end);
        if let Some(index) = self.index
            && scanned.weight() < ENTRIES_MAX
            && !index.add(&scanned, self.is_from_top, self.begun, self.live)
        {
            self.scanned = Some(scanned);
        }
        reached
    }

    /// Adds ended jobs that began before these hours and ended within them.
    async fn add_long_lived(&mut self, hours: Range<u64>) -> Result<(), Error> {
        let earlier = self.layout.hour("done", 0)..self.layout.hour("done", hours.start);
        let hours = used_among(hours, self.long_lived.as_mut()).await;
        let folders: Vec<Key> = hours.map(|hour| self.layout.long_lived(hour)).collect();
        let mut keys = BTreeSet::new();
        for some in folders.chunks(LONG_LIVED_PER_READ) {
            let named = |pointer: LongLivedRecord| pointer.record;
            keys.extend(
                self.service
                    .read_pages(some.to_vec(), "what lived for long", named)
                    .await?,
            );
        }
        keys.retain(|key| self.page.filter.admits_position(key.name()));
        let keys: Vec<Key> = keys.range(earlier).rev().cloned().collect();
        for some in keys.chunks(KEYS_PER_READ) {
            if self.page.is_full() {
                break;
            }
            let snapshot = self.service.read(Query::keys(some.iter().cloned())).await?;
            for key in some {
                self.page.see_ended(&snapshot, key);
            }
        }
        Ok(())
    }
}

/// Those of these hours that have a folder, newest first; all of them if the store cannot list them.
async fn used_among(
    hours: Range<u64>,
    listing: Option<&mut Listing<'_>>,
) -> impl Iterator<Item = u64> + use<> {
    let mut used = None::<BTreeSet<u64>>;
    if let Some(listing) = listing
        && let Some(folders) = listing.folders().await
    {
        used = Some(
            folders
                .iter()
                .filter_map(|folder| folder.name().parse().ok())
                .collect(),
        );
    }
    hours
        .rev()
        .filter(move |hour| used.as_ref().is_none_or(|used| used.contains(hour)))
}

/// The hours that these positions lie in.
fn hours_of(range: &Range<Uuid>) -> Range<u64> {
    let hour = |position: Uuid| hour_of(&position.to_string()).unwrap_or(0);
    hour(range.start)..hour(range.end) + u64::from(start_of(hour(range.end)) < range.end)
}

fn start_of(hour: u64) -> Uuid {
    position_at(hour * HOUR_MS)
}

/// The last records of each folder before this position.
fn backwards(folders: &[Key], before: Uuid, records: usize) -> Query {
    let page = Page {
        after: before.to_string(),
        records,
        backwards: true,
    };
    let pages = folders.iter().map(|folder| (folder.clone(), page.clone()));
    Query {
        pages: pages.collect(),
        ..Query::default()
    }
}
