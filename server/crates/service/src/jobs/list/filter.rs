//! Which jobs a list has: its filters and its cursor.
//!
//! A job's *position* is the name of its record, a UUID of version 7 that sorts by the time of the
//! submission. Pages are cut by position, so a job is on exactly one page, whatever ends meanwhile.

use super::{IdPrefix, JobQuery, Kinds};
use crate::grants::SharedContexts;
use crate::jobs::content::has_description;
use crate::selection::{Search, Selection};
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::records::job::JobRecord;
use doyen_core::records::job_kind::JobKind;
use doyen_core::time::Stamp;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use uuid::Uuid;

/// How much later than its id a job may start: it waits for its ad-hoc context.
const START_DELAY_MS_MAX: u64 = 3_600_000;
/// How far a server's clock, which makes ids, may be ahead of the store's, which stamps starts.
const CLOCK_SKEW_MS_MAX: u64 = 300_000;

/// What filters know of an ended job without its whole record. Many jobs have the same.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct JobClass {
    state: StateName,
    context: ContextId,
    context_name: String,
    user: String,
    main_class: String,
    class_path: Vec<EntryName>,
}

impl JobClass {
    pub(super) fn of(job: &JobRecord) -> Self {
        let names = job.class_path.iter().map(|entry| entry.name.clone());
        Self {
            state: StateName {
                state: job.status().to_owned(),
            },
            context: job.context.clone(),
            context_name: job.context_name.clone(),
            user: job.user.clone(),
            main_class: job.main_class.clone(),
            class_path: names.map(|name| EntryName { name }).collect(),
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.state.state == "ERROR"
    }

    fn matches(&self, search: &Search) -> bool {
        // Lists call an executable's job by the program and its argument.
        let title = |entry: &EntryName| format!("{} {}", entry.name, self.main_class);
        search.matches(&self.main_class)
            || search.matches(JobKind::decode(&self.main_class).title())
            || self
                .class_path
                .first()
                .is_some_and(|entry| search.matches(&title(entry)))
            || search.matches(&self.context_name)
            || self
                .class_path
                .iter()
                .any(|entry| search.matches(&entry.name))
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct EntryName {
    name: String,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct StateName {
    state: String,
}

pub(super) struct JobFilter {
    pub(super) selection: Selection,
    name: Search,
    kinds: Kinds,
    needs_description: bool,
    started: Range<Stamp>,
    id: Option<IdPrefix>,
    /// Where wanted jobs can lie.
    pub(super) positions: Range<Uuid>,
}

impl JobFilter {
    pub(super) fn new(caller: &Caller, query: &JobQuery) -> Self {
        let since = query.since;
        let until = query.until;
        let started = since.unwrap_or_default()..until.unwrap_or(Stamp(u64::MAX));
        let latest = until.map(|until| position_at(until.0.saturating_add(CLOCK_SKEW_MS_MAX)));
        let end = query.cursor.into_iter().chain(latest).min();
        let start = position_at(started.start.0.saturating_sub(START_DELAY_MS_MAX));
        let of_id = query
            .id
            .as_ref()
            .map_or(Uuid::nil()..Uuid::max(), IdPrefix::positions);
        Self {
            selection: Selection {
                caller: caller.clone(),
                criteria: query.criteria.clone(),
                shared: SharedContexts::default(),
            },
            name: query.name.clone(),
            kinds: query.kinds,
            needs_description: false,
            started,
            id: query.id.clone(),
            positions: start.max(of_id.start)..end.unwrap_or(Uuid::max()).min(of_id.end),
        }
    }

    /// A filter that passes over all jobs from this position on.
    pub(super) fn admitting_none(start: Uuid) -> Self {
        let mut filter = Self::new(&Caller::default(), &JobQuery::default());
        filter.selection.criteria.statuses = Some(Vec::new());
        filter.positions.start = start;
        filter
    }

    /// In place of the jobs with a name, it admits all that have a text to search.
    pub(super) fn for_descriptions(self) -> Self {
        Self {
            name: Search::default(),
            needs_description: true,
            ..self
        }
    }

    /// Whether it may pass over whole classes of jobs.
    pub(super) fn is_selective(&self) -> bool {
        self.selection.is_selective()
            || !self.name.is_empty()
            || self.needs_description
            || self.kinds != Kinds::All
    }

    pub(super) fn admits(&self, job: &JobRecord) -> bool {
        self.id
            .as_ref()
            .map_or(job.is_listed(), |prefix| prefix.matches(job.id.as_str()))
            && !job.is_expired()
            && self.admits_kind(job.kind())
            && self.started.contains(&job.started)
            && (self.name.is_empty() || JobClass::of(job).matches(&self.name))
            && self
                .selection
                .admits(job.status(), &job.context, &job.context_name, &job.user)
    }

    pub(super) fn admits_class(&self, class: &JobClass) -> bool {
        let status = &class.state.state;
        self.selection
            .admits(status, &class.context, &class.context_name, &class.user)
            && class.matches(&self.name)
            && self.admits_kind(JobKind::decode(&class.main_class))
    }

    const fn admits_kind(&self, kind: JobKind<'_>) -> bool {
        self.kinds.admit(kind) && (!self.needs_description || has_description(kind))
    }

    pub(super) fn admits_position(&self, name: &str) -> bool {
        self.positions.end > Uuid::try_parse(name).unwrap_or_default()
    }

    pub(super) fn admits_ended_jobs(&self) -> bool {
        let finals = ["FINISHED", "ERROR", "KILLED"];
        finals
            .iter()
            .any(|status| self.selection.admits_status(status))
    }
}

/// The position before all ids of this millisecond.
pub(super) fn position_at(millis: u64) -> Uuid {
    uuid::Builder::from_unix_timestamp_millis(millis, &[0; 10]).into_uuid()
}
