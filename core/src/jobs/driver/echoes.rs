//! Postpones the read after an echo: a notification that probably reports nothing new (rule B1).
//!
//! A new job is announced twice, by a hint and by an event, and each of the driver's own commits
//! causes another event. Events may be merged, so such an echo is never dropped: its job is read a
//! little later, unless it has ended by then.

use crate::identity::JobId;
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// How long an echo is expected, and how long its read waits.
const DELAY: Duration = Duration::from_secs(1);
/// Beyond this many echoes, a notification causes a read at once.
const ECHOES_MAX: usize = 1_024;

/// How a driver learns that a job has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Notification {
    Hint,
    Event,
}

impl Notification {
    pub(super) const fn other(self) -> Self {
        match self {
            Self::Hint => Self::Event,
            Self::Event => Self::Hint,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Echoes {
    /// How many echoes are expected, and until when. A commit may be sent before the event of the
    /// previous one has arrived.
    expected: BTreeMap<(JobId, Notification), (u32, Time)>,
    /// When each job is read, the earliest first.
    queue: VecDeque<(Time, JobId)>,
    queued: BTreeSet<JobId>,
}

impl Echoes {
    pub(super) fn expect(&mut self, job: &JobId, kind: Notification, now: Time) {
        if self.expected.len() >= ECHOES_MAX {
            self.expected.pop_first();
        }
        let (count, until) = self.expected.entry((job.clone(), kind)).or_default();
        *count = if now < *until {
            count.saturating_add(1)
        } else {
            1
        };
        *until = now.after(DELAY);
    }

    /// Whether this notification was expected. Its job then comes out of [`Self::pop`].
    pub(super) fn postpones(&mut self, job: &JobId, kind: Notification, now: Time) -> bool {
        let key = (job.clone(), kind);
        let expected = self.expected.remove(&key).filter(|(_, until)| now < *until);
        if let Some((count @ 2.., until)) = expected {
            self.expected.insert(key, (count.saturating_sub(1), until));
        }
        let is_echo = expected.is_some() && self.queue.len() < ECHOES_MAX;
        if is_echo && self.queued.insert(job.clone()) {
            self.queue.push_back((now.after(DELAY), job.clone()));
        }
        is_echo
    }

    /// The next job whose read is due. Those that are settled need none.
    pub(super) fn pop(&mut self, now: Time, is_settled: impl Fn(&JobId) -> bool) -> Option<JobId> {
        loop {
            self.queue
                .front()
                .filter(|(at, job)| *at <= now || is_settled(job))?;
            let (_, job) = self.queue.pop_front()?;
            self.queued.remove(&job);
            if !is_settled(&job) {
                return Some(job);
            }
        }
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.queue.front().map(|(at, _)| *at)
    }
}

#[cfg(debug_assertions)]
impl Echoes {
    pub(super) fn check_invariants(&self) {
        assert_eq!(
            self.queue.len(),
            self.queued.len(),
            "B1: no echo is dropped"
        );
        assert!(self.queue.len() <= ECHOES_MAX);
        assert!(self.expected.len() <= ECHOES_MAX);
    }
}
