//! Which jobs a request for a list asks for: its filters and its cursor.
//!
//! A job's *position* is the name of its record, a UUID of version 7 that sorts by the time of the
//! submission. Pages are cut by position, so a job is on exactly one page, whatever ends meanwhile.

use super::access::Caller;
use super::reply::{self, Failure};
use super::request::{Asked, Params};
use crate::auth::Permission;
use doyen_core::identity::ContextId;
use doyen_core::records::job::JobRecord;
use doyen_core::time::Stamp;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use uuid::Uuid;

/// How much later than its id a job may start: it waits for its ad-hoc context.
const START_DELAY_MS_MAX: u64 = 3_600_000;
/// How far a server's clock, which makes ids, may be ahead of the store's, which stamps starts.
const CLOCK_SKEW_MS_MAX: u64 = 300_000;

/// What filters know of a final job without its whole record. Many jobs have the same.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct JobClass {
    state: StateName,
    context: ContextId,
    context_name: String,
    user: String,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct StateName {
    state: String,
}

/// The filters that lists and events have in common, and what the caller may see.
pub(super) struct Selection {
    caller: Caller,
    statuses: Option<Vec<String>>,
    /// An id, a stored name, or a name in the caller's namespace.
    context: Option<String>,
    user: Option<String>,
}

impl Selection {
    pub(super) fn of(Asked { query, caller, .. }: &Asked) -> Self {
        let statuses = |list: &str| list.split(',').map(str::to_uppercase).collect();
        Self {
            caller: caller.clone(),
            statuses: query.get("status").map(statuses),
            context: query.get("context").map(str::to_owned),
            user: query.get("user").map(str::to_owned),
        }
    }

    pub(super) fn admits(&self, status: &str, context: &ContextId, name: &str, user: &str) -> bool {
        let is_its = |wanted: &str| {
            wanted == name
                || wanted == context.as_str()
                || self.caller.own_name(name) == Some(wanted)
        };
        let is_owner =
            |wanted: &str| wanted == user || (self.caller.is(wanted) && self.caller.is(user));
        self.admits_status(status)
            && self.context.as_deref().is_none_or(is_its)
            && self.user.as_deref().is_none_or(is_owner)
            && self.caller.may_access(user)
    }

    fn admits_status(&self, status: &str) -> bool {
        (self.statuses.as_ref()).is_none_or(|all| all.iter().any(|wanted| wanted == status))
    }
}

pub(super) struct JobFilter {
    selection: Selection,
    started: Range<Stamp>,
    /// Where wanted jobs can lie.
    pub(super) positions: Range<Uuid>,
}

impl JobFilter {
    pub(super) fn of(asked: &Asked) -> Result<Self, Failure> {
        let (since, until) = (time(&asked.query, "since")?, time(&asked.query, "until")?);
        let started = since.unwrap_or_default()..until.unwrap_or(Stamp(u64::MAX));
        let latest = until.map(|until| position_at(until.0.saturating_add(CLOCK_SKEW_MS_MAX)));
        let end = cursor(&asked.query)?.into_iter().chain(latest).min();
        let start = position_at(started.start.0.saturating_sub(START_DELAY_MS_MAX));
        Ok(Self {
            selection: Selection::of(asked),
            started,
            positions: start..end.unwrap_or(Uuid::max()),
        })
    }

    pub(super) fn admits(&self, job: &JobRecord) -> bool {
        job.is_listed()
            && self.started.contains(&job.started)
            && (self.selection).admits(job.status(), &job.context, &job.context_name, &job.user)
    }

    pub(super) fn admits_class(&self, class: &JobClass) -> bool {
        let status = &class.state.state;
        (self.selection).admits(status, &class.context, &class.context_name, &class.user)
    }

    pub(super) fn admits_position(&self, name: &str) -> bool {
        self.positions.end > Uuid::try_parse(name).unwrap_or_default()
    }

    pub(super) fn admits_final_jobs(&self) -> bool {
        let finals = ["FINISHED", "ERROR", "KILLED"];
        finals
            .iter()
            .any(|status| self.selection.admits_status(status))
    }

    /// Whether it may pass over whole classes of jobs.
    pub(super) fn is_selective(&self) -> bool {
        let Selection {
            caller,
            statuses,
            context,
            user,
        } = &self.selection;
        statuses.is_some()
            || context.is_some()
            || user.is_some()
            || !caller.has(Permission::AllUsers)
    }
}

/// The position before all ids of this millisecond.
pub(super) fn position_at(millis: u64) -> Uuid {
    uuid::Builder::from_unix_timestamp_millis(millis, &[0; 10]).into_uuid()
}

fn cursor(query: &Params) -> Result<Option<Uuid>, Failure> {
    let Some(text) = query.get("cursor") else {
        return Ok(None);
    };
    match Uuid::try_parse(text) {
        Ok(position) if position.get_version_num() == 7 => Ok(Some(position)),
        _ => {
            let reason = format!(
                "'{text}' is not a cursor: use the header Doyen-Next-Cursor of the previous page"
            );
            Err(reply::bad_parameter("cursor", &reason).into())
        }
    }
}

fn time(query: &Params, name: &str) -> Result<Option<Stamp>, Failure> {
    let Some(text) = query.get(name) else {
        return Ok(None);
    };
    // A `+` that was not escaped arrives as a space.
    let forms = [text.replace(' ', "+"), format!("{text}T00:00:00Z")];
    let parse = |form: &String| OffsetDateTime::parse(form, &Rfc3339).ok();
    let Some(time) = forms.iter().find_map(parse) else {
        let reason = format!("'{text}' is not a time like 2025-03-05T09:10:11Z or 2025-03-05");
        return Err(reply::bad_parameter(name, &reason).into());
    };
    let millis = time.unix_timestamp_nanos() / 1_000_000;
    Ok(Some(Stamp(u64::try_from(millis).unwrap_or(0))))
}
