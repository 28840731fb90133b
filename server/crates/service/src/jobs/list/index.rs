//! What a server remembers of the history, so that a filter need not read every record again.
//!
//! The store has no secondary indexes: released drivers would not write them, and each would cost
//! every job a write. So a filtered list leaves the status, context, user and names of the jobs that it
//! scanned here. The index covers one range of positions, which later scans extend at either end.
//!
//! An ended job never changes these fields, but a job can end within the range. Such a job
//! was live before, so a list of live jobs or a notification has made it *pending*, and lists read
//! it by its key. The newest [`RECENT`] is never covered, so nothing depends on a prompt notification.

use super::filter::{JobClass, position_at};
use crate::Service;
use doyen_core::records::layout::Layout;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Change;
use doyen_runtime::store::MetaDataDao;
use doyen_support::lock::lock;
use futures_util::StreamExt;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

const RECENT: Duration = Duration::from_secs(60);
/// An index that no list has used for this long is freed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// An entry has 24 bytes, and a class about as many as [`CLASS_WEIGHT`] entries.
pub(super) const ENTRIES_MAX: usize = 400_000;
const CLASS_WEIGHT: usize = 12;
const PENDING_MAX: usize = 4_096;

type Entry = (Uuid, Arc<JobClass>);

/// All ended jobs of a range of positions, newest first, as one scan found them.
pub(super) struct ScannedRange {
    pub(super) range: Range<Uuid>,
    entries: Vec<Entry>,
    classes: Classes,
}

impl ScannedRange {
    pub(super) fn below(end: Uuid) -> Self {
        Self {
            range: end..end,
            entries: Vec::new(),
            classes: Classes::default(),
        }
    }

    pub(super) fn push(&mut self, position: Uuid, class: &JobClass) {
        if position < self.range.end {
            self.entries.push((position, self.classes.share(class)));
        }
    }

    pub(super) fn weight(&self) -> usize {
        self.entries.len() + self.classes.weight()
    }
}

#[derive(Default)]
struct Classes(BTreeSet<Arc<JobClass>>);

impl Classes {
    fn share(&mut self, class: &JobClass) -> Arc<JobClass> {
        self.0.get(class).cloned().unwrap_or_else(|| {
            let class = Arc::new(class.clone());
            self.0.insert(Arc::clone(&class));
            class
        })
    }

    fn weight(&self) -> usize {
        self.0.len() * CLASS_WEIGHT
    }
}

/// How a list goes on below a position.
pub(super) enum Step {
    /// Read these jobs. No other one can be wanted, down to `reached`.
    Read { positions: Vec<Uuid>, reached: Uuid },
    /// The index knows nothing from here down to this position.
    Scan { down_to: Uuid },
}

#[derive(Default)]
pub(crate) struct HistoryIndex(Mutex<State>);

#[derive(Default)]
struct State {
    /// When a list last used it; `None` while no task watches the store.
    used: Option<Instant>,
    /// When the watch was last set. Only what was read since then may be added.
    watched_since: Option<Instant>,
    covered: Option<Range<Uuid>>,
    /// Oldest first.
    entries: VecDeque<Entry>,
    classes: Classes,
    /// Each with the time of its last notification.
    pending: BTreeMap<Uuid, Instant>,
}

/// The positions from this one on are never covered.
pub(super) fn recent() -> Uuid {
    let then = UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .saturating_sub(RECENT);
    position_at(u64::try_from(then.as_millis()).unwrap_or(0))
}

impl HistoryIndex {
    /// Keeps the index alive, and starts to watch the store if nothing does.
    pub(super) fn touch(self: &Arc<Self>, service: &Service, layout: &Layout) {
        if self.state().used.replace(Instant::now()).is_none() {
            let watch = Arc::clone(self).watch(Arc::clone(&service.metadata), layout.clone());
            service.extras.tasks.spawn("the index of jobs", watch);
        }
    }

    /// The next step down from `range.end`, with at most `count` jobs to read.
    pub(super) fn step(
        &self,
        range: Range<Uuid>,
        count: usize,
        is_wanted: impl Fn(&JobClass) -> bool,
    ) -> Step {
        let state = self.state();
        let start = match &state.covered {
            Some(covered) if covered.end < range.end => {
                let down_to = covered.end.max(range.start);
                return Step::Scan { down_to };
            }
            Some(covered) if covered.start < range.end => covered.start.max(range.start),
            _ => {
                return Step::Scan {
                    down_to: range.start,
                };
            }
        };
        let index = |position: Uuid| state.entries.partition_point(|(at, _)| *at < position);
        let known = state.entries.range(index(start)..index(range.end)).rev();
        let known = known.filter(|(_, class)| is_wanted(class));
        let pending = state.pending.range(start..range.end).rev().take(count);
        let both = known
            .map(|(position, _)| position)
            .take(count)
            .chain(pending.map(|(position, _)| position));
        let both: BTreeSet<Uuid> = both.copied().collect();
        let positions: Vec<Uuid> = both.into_iter().rev().take(count).collect();
        let last = positions.last().filter(|_| positions.len() == count);
        let reached = last.copied().unwrap_or(start);
        Step::Read { positions, reached }
    }

    /// Copies the jobs of a range. Returns false if the index does not cover it.
    pub(super) fn copy(&self, range: Range<Uuid>, to: &mut BTreeMap<Uuid, Arc<JobClass>>) -> bool {
        let state = self.state();
        let covers =
            |covered: &Range<Uuid>| covered.start <= range.start && range.end <= covered.end;
        let index = |position: Uuid| state.entries.partition_point(|(at, _)| *at < position);
        to.extend(
            state
                .entries
                .range(index(range.start)..index(range.end))
                .cloned(),
        );
        state.covered.as_ref().is_some_and(covers)
    }

    /// Adds a scan that adjoins the covered range, or that may be the first. It began at `begun`,
    /// after these jobs were found live. Returns whether it was added.
    pub(super) fn add(
        &self,
        scanned: &ScannedRange,
        may_be_first: bool,
        begun: Instant,
        live: &BTreeSet<Uuid>,
    ) -> bool {
        let mut state = self.state();
        let range = scanned.range.clone();
        let first = (may_be_first && !range.is_empty()).then_some(range.end..range.end);
        let Some(covered) = state.covered.clone().or(first) else {
            return false;
        };
        let adjoins = range.start <= covered.end && covered.start <= range.end;
        if !adjoins || state.watched_since.is_none_or(|since| since > begun) {
            return false;
        }
        if state.entries.len() + state.classes.weight() + scanned.weight() > ENTRIES_MAX {
            // The newest jobs are the ones worth knowing.
            if range.end > covered.end {
                state.clear();
            }
            return false;
        }
        for (position, class) in scanned.entries.iter().filter(|(at, _)| *at < covered.start) {
            let class = state.classes.share(class);
            state.entries.push_front((*position, class));
        }
        for (position, class) in scanned
            .entries
            .iter()
            .rev()
            .filter(|(at, _)| *at >= covered.end)
        {
            let class = state.classes.share(class);
            state.entries.push_back((*position, class));
        }
        state.covered = Some(range.start.min(covered.start)..range.end.max(covered.end));
        live.range(..range.end)
            .for_each(|job| state.make_pending(*job));
        true
    }

    /// Settles a job that was read by its key: it has ended, or has no record at all. It stays
    /// pending if there was news of it after the list had `begun`.
    pub(super) fn settle(&self, position: Uuid, class: Option<&JobClass>, begun: Instant) {
        let mut state = self.state();
        let is_covered = state
            .covered
            .as_ref()
            .is_some_and(|range| range.contains(&position));
        if is_covered
            && state.pending.get(&position).is_some_and(|at| *at < begun)
            && state.pending.remove(&position).is_some()
            && let (Some(class), Err(index)) = (class, state.find(position))
        {
            let class = state.classes.share(class);
            state.entries.insert(index, (position, class));
        }
    }

    async fn watch(self: Arc<Self>, store: Arc<dyn MetaDataDao>, layout: Layout) {
        let mut changes = store.watch().await;
        loop {
            let change = timeout(IDLE_TIMEOUT / 10, changes.next()).await;
            let mut state = self.state();
            let is_idle = state.used.is_none_or(|used| used.elapsed() > IDLE_TIMEOUT);
            if is_idle || matches!(change, Ok(None)) {
                *state = State::default();
                return;
            }
            match change {
                Ok(Some(Change::Everything)) => state.clear(),
                Ok(Some(Change::Record(key))) => {
                    if let Some(job) = job_of(&layout, &key).filter(|job| *job < recent()) {
                        state.make_pending(job);
                    }
                }
                Ok(None) | Err(_) => {}
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}

impl State {
    fn clear(&mut self) {
        *self = Self {
            used: self.used,
            watched_since: Some(Instant::now()),
            ..Self::default()
        };
    }

    fn find(&self, position: Uuid) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&position, |(at, _)| *at)
    }

    fn make_pending(&mut self, position: Uuid) {
        if self.find(position).is_err() {
            self.pending.insert(position, Instant::now());
        }
        if self.pending.len() > PENDING_MAX {
            self.clear();
        }
    }
}

/// The position of a record, if it is that of a live or an ended job.
fn job_of(layout: &Layout, key: &Key) -> Option<Uuid> {
    let path = key.as_str().strip_prefix(layout.root().as_str())?;
    let is_job = path.starts_with("/job/") || path.starts_with("/done/");
    Uuid::try_parse(key.name()).ok().filter(|_| is_job)
}
