//! Turns the store's notifications into transitions of jobs and contexts.
//!
//! One task does this for all subscribers of a server, and only while there are any. A notification
//! names a record and the task reads it, so a state that lasts for less than a read may be skipped.

use super::Event;
use crate::jobs::executable;
use crate::jobs::list::{all_live, without_payloads};
use crate::{Error, Service};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::{JobError, JobRecord};
use doyen_core::records::layout::Layout;
use doyen_core::store::Versioned;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Change, Query};
use doyen_core::time::Stamp;
use doyen_stores::records::record;
use doyen_support::lock::lock;
use futures_util::{FutureExt, StreamExt};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{broadcast, watch};
use tokio::time::{sleep, timeout};

/// How far a subscriber may fall behind. All share this one buffer.
const EVENTS_MAX: usize = 1_024;
const MESSAGE_BYTES_MAX: usize = 2_048;
/// A record may have 256 KiB.
const KEYS_PER_READ: usize = 32;
/// With more unread records than this, it is cheaper to list everything again.
const CHANGED_MAX: usize = 20_000;
/// This many ended jobs and contexts are remembered, since their records can be written once more.
const ENDED_MAX: usize = 4_096;
/// A terminal record that is written again after this long has been read before.
const REWRITE_AGE_MS: u64 = 5_000;
/// How often the task checks whether anybody listens, and tries again after a failure.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// A process stamps an end with the store's time as it last knew it.
const STAMP_LAG_MS: u64 = 60_000;

#[derive(Clone)]
struct Channel {
    events: broadcast::Sender<Arc<Event>>,
    /// The task knows the current states, and reports every change from them.
    is_ready: watch::Sender<bool>,
}

/// The channel of the task, while it runs.
#[derive(Default)]
pub(crate) struct Transitions(Mutex<Option<Channel>>);

impl Transitions {
    pub(super) async fn subscribe(
        &self,
        service: &Arc<Service>,
    ) -> Result<broadcast::Receiver<Arc<Event>>, Error> {
        let layout = service.layout()?;
        let (events, mut is_ready) = {
            let mut running = lock(&self.0);
            let channel = running.get_or_insert_with(|| Tracker::start(service, layout));
            (channel.events.subscribe(), channel.is_ready.subscribe())
        };
        let ready = is_ready.wait_for(|is_ready| *is_ready);
        match timeout(service.settings.short_timeout, ready).await {
            Ok(Ok(_)) => Ok(events),
            _ => Err(Error::StoreUnavailable("it cannot be watched".into())),
        }
    }

    fn end_if_unused(&self) -> bool {
        let mut running = lock(&self.0);
        running.take_if(|channel| channel.events.receiver_count() == 0);
        running.is_none()
    }
}

struct Tracker {
    service: Arc<Service>,
    layout: Layout,
    channel: Channel,
    /// The last status of what has not ended, by the key that its terminal record will have.
    live: BTreeMap<Key, &'static str>,
    ended: VecDeque<Key>,
    /// What ended before this is not reported, even if its record is written now.
    since: Stamp,
    /// Records to read, in the order of their notifications, and the same as a set.
    changed: VecDeque<Key>,
    is_changed: BTreeSet<Key>,
    must_list: bool,
}

impl Tracker {
    fn start(service: &Arc<Service>, layout: Layout) -> Channel {
        let channel = Channel {
            events: broadcast::Sender::new(EVENTS_MAX),
            is_ready: watch::Sender::new(false),
        };
        let tracker = Self {
            service: Arc::clone(service),
            layout,
            channel: channel.clone(),
            live: BTreeMap::new(),
            ended: VecDeque::new(),
            since: Stamp(0),
            changed: VecDeque::new(),
            is_changed: BTreeSet::new(),
            must_list: false,
        };
        service.extras.tasks.spawn("events", tracker.run());
        channel
    }

    async fn run(mut self) {
        let mut changes = self
            .service
            .metadata
            .watch()
            .await
            .chain(futures_util::stream::pending());
        loop {
            if !self.must_list
                && self.changed.is_empty()
                && let Ok(Some(change)) = timeout(IDLE_INTERVAL, changes.next()).await
            {
                self.note(change);
            }
            while let Some(Some(change)) = changes.next().now_or_never() {
                self.note(change);
            }
            let outcome = match self.must_list {
                true => self.list().await,
                false => self.read_changed().await,
            };
            if outcome.is_err() {
                sleep(IDLE_INTERVAL).await;
            }
            if self.service.transitions.end_if_unused() {
                return;
            }
        }
    }

    fn note(&mut self, change: Change) {
        match change {
            Change::Record(key) if self.folder_of(&key).is_none() => {}
            Change::Record(key) if self.changed.len() < CHANGED_MAX => self.queue(key),
            Change::Record(_) | Change::Everything => self.must_list = true,
        }
    }

    fn queue(&mut self, key: Key) {
        if self.is_changed.insert(key.clone()) {
            self.changed.push_back(key);
        }
    }

    /// The top folder of a record, if it holds jobs or contexts.
    fn folder_of<'a>(&self, key: &'a Key) -> Option<&'a str> {
        let path = key.as_str().strip_prefix(self.layout.root().as_str())?;
        let folder = path.split('/').nth(1)?;
        matches!(folder, "job" | "done" | "context" | "ended").then_some(folder)
    }

    async fn read_changed(&mut self) -> Result<(), Error> {
        let keys: Vec<Key> = self.changed.iter().take(KEYS_PER_READ).cloned().collect();
        if keys.is_empty() {
            return Ok(());
        }
        let snapshot = self.service.read(Query::keys(keys.iter().cloned())).await?;
        self.changed.drain(..keys.len());
        for key in &keys {
            self.is_changed.remove(key);
            if matches!(self.folder_of(key), Some("job" | "done")) {
                if let Some(job) = record(&snapshot, key, "a job")
                    && !self.is_rewrite(key, &job)
                {
                    self.see_job(job.value);
                }
            } else if let Some(context) = record(&snapshot, key, "a context") {
                self.see_context(context.value);
            }
        }
        Ok(())
    }

    /// Whether this is a terminal record that was written again, as by a callback, long after its end.
    fn is_rewrite(&self, key: &Key, job: &Versioned<JobRecord>) -> bool {
        let age = job.modified.0.saturating_sub(job.created.0);
        job.value.state.is_final() && age > REWRITE_AGE_MS && !self.live.contains_key(key)
    }

    /// Learns the current states: at the start, and after notifications were lost.
    async fn list(&mut self) -> Result<(), Error> {
        let (contexts, now) = self.service.read_contexts().await?;
        let jobs = all_live(&self.service).await?;
        let mut gone: BTreeSet<Key> = self.live.keys().cloned().collect();
        for context in contexts {
            gone.remove(&self.layout.ended(&context.id));
            self.see_context(context);
        }
        for job in jobs {
            gone.remove(&self.layout.done(&job.id));
            self.see_job(job);
        }
        gone.into_iter().for_each(|key| self.queue(key));
        self.must_list = false;
        if self.channel.is_ready.send_replace(true) {
            self.send(Event::Missed("the server lost notifications of the store"));
        } else {
            self.since = Stamp(now.0.saturating_sub(STAMP_LAG_MS));
        }
        Ok(())
    }

    /// Remembers a status, and says whether subscribers have not received it.
    fn is_news(&mut self, key: Key, status: &'static str, ended: Option<Stamp>) -> bool {
        let is_news = match ended {
            None => self.live.insert(key, status) != Some(status),
            Some(at) => {
                let was_live = self.live.remove(&key).is_some();
                let is_news = was_live || at >= self.since && !self.ended.contains(&key);
                if is_news {
                    self.ended.truncate(ENDED_MAX - 1);
                    self.ended.push_front(key);
                }
                is_news
            }
        };
        is_news && *self.channel.is_ready.borrow()
    }

    fn see_job(&mut self, job: JobRecord) {
        let ended = job
            .state
            .is_final()
            .then(|| job.ended.unwrap_or(job.started));
        if job.is_listed() && self.is_news(self.layout.done(&job.id), job.status(), ended) {
            let mut job = without_payloads(job);
            job.class_path = Vec::from_iter(executable(&job).cloned());
            job.error = job.error.map(brief);
            self.send(Event::Job(Box::new(job)));
        }
    }

    fn see_context(&mut self, mut context: ContextRecord) {
        if context.is_spare() {
            return;
        }
        let ended = context
            .state
            .is_final()
            .then(|| context.ended.unwrap_or(context.started));
        if self.is_news(self.layout.ended(&context.id), context.state.name(), ended) {
            (context.error, context.settings) = (context.error.map(brief), String::new());
            self.send(Event::Context(Box::new(context)));
        }
    }

    fn send(&self, event: Event) {
        // It fails only if nobody listens.
        let _ = self.channel.events.send(Arc::new(event));
    }
}

/// An error that keeps the buffer of events small. The job or context has all of it.
fn brief(
    JobError {
        mut message,
        error_class,
        ..
    }: JobError,
) -> JobError {
    if message.len() > MESSAGE_BYTES_MAX {
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        message.push('…');
    }
    JobError::new(error_class, message)
}
