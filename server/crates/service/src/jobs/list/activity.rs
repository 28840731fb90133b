//! How many jobs were submitted in each minute of the last hour, and how many of them failed.
//!
//! One count serves all callers. It is made in the background from the index of the history, so it
//! reads only the records that are new to the index, and a caller never waits long for it.

use super::filter::{JobClass, JobFilter, position_at};
use super::{JobPage, JobQuery, all_live, history};
use crate::grants::SharedContexts;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::time::Stamp;
use doyen_support::lock::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

pub const MINUTES: usize = 60;
pub const MINUTE_MS: u64 = 60_000;
/// How long the caller that starts a count waits for it before it gets the previous one.
const WAIT: Duration = Duration::from_millis(300);
/// The pause after a count is so many times its duration, within the two limits.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A count that is older than this is not shown.
const AGE_MAX: Duration = Duration::from_secs(120);
const RECORDS_PER_READ: usize = 500;

/// The jobs that a caller may see, by the minute of their submission, oldest first.
pub struct Activity {
    /// The start of the first minute.
    pub since: Stamp,
    pub submitted: [u64; MINUTES],
    pub failed: [u64; MINUTES],
}

#[derive(Default)]
pub(crate) struct ActivityCache(Mutex<State>);

#[derive(Default)]
struct State {
    last: Option<Arc<Count>>,
    is_counting: bool,
    paused_until: Option<Instant>,
}

/// The jobs of all users, by minute and class.
struct Count {
    made: Instant,
    since: Stamp,
    jobs: BTreeMap<(usize, Arc<JobClass>), u64>,
}

/// `None` until a count is ready.
pub async fn get(service: &Arc<Service>, caller: &Caller) -> Result<Option<Activity>, Error> {
    caller.require(Permission::JobsRead)?;
    if let Some(done) = start_count(service) {
        let _ = timeout(WAIT, done).await;
    }
    let last = lock(&service.activity.0).last.clone();
    let Some(count) = last.filter(|count| count.made.elapsed() < AGE_MAX) else {
        return Ok(None);
    };
    let mut activity = Activity {
        since: count.since,
        submitted: [0; MINUTES],
        failed: [0; MINUTES],
    };
    let mut filter = JobFilter::new(caller, &JobQuery::default());
    filter.selection.shared = SharedContexts::of(service, caller).await?;
    for ((minute, class), jobs) in &count.jobs {
        if filter.admits_class(class) {
            activity.submitted[*minute] += jobs;
            activity.failed[*minute] += jobs * u64::from(class.has_failed());
        }
    }
    Ok(Some(activity))
}

/// Starts a count if one is due. The channel closes when it has ended.
fn start_count(service: &Arc<Service>) -> Option<oneshot::Receiver<()>> {
    let mut state = lock(&service.activity.0);
    let begun = Instant::now();
    if state.is_counting || state.paused_until.is_some_and(|until| begun < until) {
        return None;
    }
    state.is_counting = true;
    let (ended, done) = oneshot::channel();
    let shared = Arc::clone(service);
    service.extras.tasks.spawn("the count of jobs", async move {
        let count = count(&shared).await;
        let pause = (begun.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        let mut state = lock(&shared.activity.0);
        (state.is_counting, state.paused_until) = (false, Some(Instant::now() + pause));
        match count {
            Ok(count) => state.last = Some(Arc::new(count)),
            Err(error) => tracing::debug!(%error, "cannot count the jobs"),
        }
        drop(ended);
    });
    Some(done)
}

async fn count(service: &Service) -> Result<Count, Error> {
    let minute = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / 60;
    let since = Stamp((minute + 1).saturating_sub(MINUTES as u64) * MINUTE_MS);
    service.history.touch(service, &service.layout()?);
    let mut live = BTreeSet::new();
    let mut census = BTreeMap::new();
    for job in all_live(service).await? {
        let position = Uuid::try_parse(job.id.as_str()).ok();
        live.extend(position);
        let listed = position.filter(|_| job.is_listed());
        census.extend(listed.map(|position| (position, Arc::new(JobClass::of(&job)))));
    }
    let mut page = JobPage {
        filter: JobFilter::admitting_none(position_at(since.0)),
        limit: RECORDS_PER_READ,
        jobs: BTreeMap::new(),
        finals: 0,
        memory: service.limits.memory.empty_share(None),
        uncharged: 0,
        is_out_of_memory: false,
        census: Some(census),
    };
    history::add_ended(service, &mut page, &live).await?;
    let mut census = page.census.unwrap_or_default();
    let mut jobs = BTreeMap::new();
    // The last minute also has the jobs of servers whose clocks are ahead.
    for minute in (0..MINUTES).rev() {
        let start = position_at(since.0 + minute as u64 * MINUTE_MS);
        for class in census.split_off(&start).into_values() {
            *jobs.entry((minute, class)).or_default() += 1;
        }
    }
    let made = Instant::now();
    Ok(Count { made, since, jobs })
}
