//! The sweep of the binary store: the singleton holder deletes objects that no record references.
//!
//! A sweep goes through all objects in rounds. A round lists some old objects, searches the records
//! for them, waits, searches again, and deletes what neither search found.
//! [`crate::records::orphans`] says why that is enough.

use super::references::ReferenceSearch;
use super::{StorageRequest, StorageResponse};
use crate::config::CleanupTimes;
use crate::jobs::task::{Reply, Step, Task};
use crate::planted::planted;
use crate::records::layout::Layout;
use crate::records::orphans::{LOOK_AGAIN_AFTER, UNNAMED_AFTER};
use crate::store::transaction::ReadOutcome;
use crate::time::Time;
use std::mem::take;
use std::time::Duration;

/// The maximum number of pages of objects that one round lists.
const ROUND_PAGES_MAX: usize = 20;

/// The times and limits of the sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SweepPolicy {
    /// The minimum age at which an object may be deleted.
    pub age_min: Duration,
    /// The pause between the two searches of a round.
    pub search_again_after: Duration,
    /// The pause before a sweep, and between two checks for the singleton.
    pub start_delay: Duration,
    /// The pause between two rounds.
    pub round_interval: Duration,
    /// The pause after a round that failed.
    pub retry_interval: Duration,
    /// The pause between two sweeps.
    pub sweep_interval: Duration,
    /// A round lists no further page once it has this many old objects.
    pub round_objects: usize,
    /// How many records are read at once.
    pub page_records: usize,
}

impl SweepPolicy {
    /// The policy for these periods.
    #[must_use]
    pub fn of(times: CleanupTimes) -> Self {
        let usual = Self::default();
        Self {
            age_min: times.grace,
            sweep_interval: times.grace,
            search_again_after: times.scale(usual.search_again_after),
            start_delay: times.scale(usual.start_delay),
            round_interval: times.scale(usual.round_interval),
            retry_interval: times.scale(usual.retry_interval),
            ..usual
        }
    }
}

impl Default for SweepPolicy {
    fn default() -> Self {
        Self {
            age_min: UNNAMED_AFTER,
            search_again_after: LOOK_AGAIN_AFTER,
            start_delay: Duration::from_secs(600),
            round_interval: Duration::from_secs(60),
            retry_interval: Duration::from_secs(3_600),
            sweep_interval: Duration::from_secs(24 * 3_600),
            round_objects: 2_000,
            page_records: 500,
        }
    }
}

/// Each run of the task is one round, with the pause before it. It ends with the number of deleted
/// objects, or with the reason why the round will be repeated.
#[derive(Clone, Debug)]
pub struct Sweep {
    layout: Layout,
    policy: SweepPolicy,
    /// Where this round begins in the list of objects.
    cursor: Option<String>,
    /// The pause before the next round; `None` during one.
    pause: Option<Duration>,
    round: Round,
}

#[derive(Clone, Debug, Default)]
struct Round {
    pages: usize,
    /// Where the next round begins.
    next: Option<String>,
    listed_at: Time,
    suspects: Vec<String>,
    search: Option<Box<ReferenceSearch>>,
    is_second_search: bool,
    deleted: u32,
}

type Next = Step<StorageRequest, Result<u32, String>>;

impl Sweep {
    /// A sweep that begins with the first object.
    #[must_use]
    pub fn new(layout: Layout, policy: SweepPolicy) -> Self {
        Self {
            layout,
            policy,
            cursor: None,
            pause: Some(policy.start_delay),
            round: Round::default(),
        }
    }

    fn on_listing(
        &mut self,
        now: Time,
        objects: Vec<(String, Duration)>,
        next: Option<String>,
    ) -> Next {
        let round = &mut self.round;
        let policy = &self.policy;
        let old = objects
            .into_iter()
            .filter(|(_, age)| *age >= policy.age_min);
        round.suspects.extend(old.map(|(name, _)| name));
        (round.pages, round.next) = (round.pages.saturating_add(1), next);
        let has_room = round.pages < ROUND_PAGES_MAX && round.suspects.len() < policy.round_objects;
        if has_room && round.next.is_some() {
            return Step::Request(StorageRequest::List(round.next.clone()));
        }
        round.listed_at = now;
        self.begin_search(now)
    }

    fn begin_search(&mut self, now: Time) -> Next {
        let layout = self.layout.clone();
        let suspects = take(&mut self.round.suspects);
        let search = ReferenceSearch::new(layout, suspects, self.policy.page_records);
        self.search(now, Box::new(search))
    }

    fn search(&mut self, now: Time, mut search: Box<ReferenceSearch>) -> Next {
        if let Some(query) = search.query() {
            self.round.search = Some(search);
            return Step::Read(query);
        }
        self.round.suspects = search.into_unreferenced();
        planted!(SweepsAfterOneLook => self.round.is_second_search = true);
        if self.round.is_second_search || self.round.suspects.is_empty() {
            return self.delete(now);
        }
        self.round.is_second_search = true;
        Step::Wait(self.policy.search_again_after)
    }

    fn delete(&mut self, now: Time) -> Next {
        if let Some(name) = self.round.suspects.pop() {
            planted!(SweepsUploadedAgain => return Step::Request(StorageRequest::Delete(name)));
            // An object that was stored again since the listing stays, however long the round has
            // taken.
            let age = self
                .policy
                .age_min
                .saturating_add(now.since(self.round.listed_at));
            return Step::Request(StorageRequest::DeleteOlder(name, age));
        }
        self.cursor = self.round.next.take();
        let pause = match self.cursor {
            Some(_) => self.policy.round_interval,
            None => self
                .policy
                .sweep_interval
                .saturating_add(self.policy.start_delay),
        };
        self.end_round(pause, Ok(self.round.deleted))
    }

    fn end_round(&mut self, pause: Duration, outcome: Result<u32, String>) -> Next {
        (self.pause, self.round) = (Some(pause), Round::default());
        Step::Done(outcome)
    }

    fn responded(&mut self, now: Time, response: StorageResponse) -> Next {
        match response {
            StorageResponse::IsHolder(false) => {
                self.cursor = None;
                self.end_round(self.policy.start_delay, Ok(0))
            }
            StorageResponse::IsHolder(true) if self.round.is_second_search => {
                self.begin_search(now)
            }
            StorageResponse::IsHolder(true) => {
                Step::Request(StorageRequest::List(self.cursor.clone()))
            }
            StorageResponse::Page(objects, next) => self.on_listing(now, objects, next),
            StorageResponse::Deleted(is_gone) => {
                self.round.deleted = self.round.deleted.saturating_add(u32::from(is_gone));
                self.delete(now)
            }
            StorageResponse::Failed(why) => self.end_round(self.policy.retry_interval, Err(why)),
        }
    }
}

impl Task for Sweep {
    type Request = StorageRequest;
    type Response = StorageResponse;
    type Outcome = Result<u32, String>;

    fn next(&mut self, now: Time, reply: Reply<StorageResponse>) -> Next {
        match (reply, self.round.search.take()) {
            (Reply::Resumed, _) => match self.pause.take() {
                Some(pause) => Step::Wait(pause),
                None => Step::Request(StorageRequest::IsHolder),
            },
            (Reply::Response(response), _) => self.responded(now, response),
            (Reply::Read(ReadOutcome::Snapshot(found)), Some(mut search)) => {
                match search.see(&found) {
                    Ok(()) => self.search(now, search),
                    Err(error) => {
                        self.end_round(self.policy.retry_interval, Err(error.to_string()))
                    }
                }
            }
            (Reply::Read(ReadOutcome::Failed { reason }), Some(_)) => {
                self.end_round(self.policy.retry_interval, Err(reason))
            }
            (other, _) => unreachable!("the sweep did not ask for {other:?}"),
        }
    }
}
