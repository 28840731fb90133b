//! Which jobs a request for a list asks for: its filters and its cursor.
//!
//! A job's *position* is the name of its record, a UUID of version 7 that sorts by the time of the
//! submission. Pages are cut by position, so a job is on exactly one page, whatever ends meanwhile.

use super::access::Caller;
use super::reply::{self, Failure};
use super::request::{Asked, Params};
use doyen_core::records::job::JobRecord;
use doyen_core::time::Stamp;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use uuid::Uuid;

/// How much later than its id a job may start: it waits for its ad-hoc context.
const START_DELAY_MS_MAX: u64 = 3_600_000;
/// How far a server's clock, which makes ids, may be ahead of the store's, which stamps starts.
const CLOCK_SKEW_MS_MAX: u64 = 300_000;

pub(super) struct JobFilter<'a> {
    caller: &'a Caller,
    statuses: Option<Vec<String>>,
    context: Option<&'a str>,
    user: Option<&'a str>,
    since: Option<Stamp>,
    until: Option<Stamp>,
    /// Only positions before this one.
    pub(super) before: Option<String>,
    /// Groups of JSON strings. The record of a wanted job contains one string of each group.
    needles: Vec<Vec<String>>,
}

impl<'a> JobFilter<'a> {
    pub(super) fn of(asked: &'a Asked) -> Result<Self, Failure> {
        let query = &asked.query;
        let (statuses, context, user) = (statuses(query), query.get("context"), query.get("user"));
        let until = time(query, "until")?;
        let latest = until.map(|until| position_at(until.0.saturating_add(CLOCK_SKEW_MS_MAX)));
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let names = [context, user].into_iter().flatten();
        let any_status = statuses
            .iter()
            .map(|all| all.iter().map(|s| quoted(s)).collect());
        Ok(Self {
            needles: names
                .map(|name| vec![quoted(name)])
                .chain(any_status)
                .collect(),
            caller: &asked.caller,
            since: time(query, "since")?,
            before: cursor(query)?.into_iter().chain(latest).min(),
            statuses,
            context,
            user,
            until,
        })
    }

    pub(super) fn admits(&self, job: &JobRecord) -> bool {
        let is_its = |context| context == job.context_name || context == job.context.as_str();
        job.is_listed()
            && self.caller.may_access(&job.user)
            && self.admits_status(job.status())
            && self.context.is_none_or(is_its)
            && self.user.is_none_or(|user| user == job.user)
            && self.since.is_none_or(|since| job.started >= since)
            && self.until.is_none_or(|until| job.started < until)
    }

    /// False if the record of a final job cannot be a wanted one. Much cheaper than to parse it.
    pub(super) fn may_admit_final(&self, record: &str) -> bool {
        let is_met = |group: &Vec<String>| group.iter().any(|needle| record.contains(needle));
        self.needles.iter().all(is_met)
    }

    pub(super) fn admits_final_jobs(&self) -> bool {
        ["FINISHED", "ERROR", "KILLED"]
            .iter()
            .any(|status| self.admits_status(status))
    }

    pub(super) fn admits_position(&self, position: &str) -> bool {
        self.before
            .as_deref()
            .is_none_or(|before| position < before)
    }

    /// The first hour in which the id of a wanted job can have been made.
    pub(super) fn first_hour(&self) -> u64 {
        let since = self.since.unwrap_or_default();
        Stamp(since.0.saturating_sub(START_DELAY_MS_MAX)).hour()
    }

    fn admits_status(&self, status: &str) -> bool {
        (self.statuses.as_ref()).is_none_or(|all| all.iter().any(|wanted| wanted == status))
    }
}

/// The parameter `status`: one or several, in any case.
pub(super) fn statuses(query: &Params) -> Option<Vec<String>> {
    let list = query.get("status")?;
    Some(list.split(',').map(str::to_uppercase).collect())
}

/// The position before all ids of this millisecond.
fn position_at(millis: u64) -> String {
    uuid::Builder::from_unix_timestamp_millis(millis, &[0; 10])
        .into_uuid()
        .to_string()
}

fn cursor(query: &Params) -> Result<Option<String>, Failure> {
    let Some(text) = query.get("cursor") else {
        return Ok(None);
    };
    match Uuid::try_parse(text) {
        Ok(position) if position.get_version_num() == 7 => Ok(Some(position.to_string())),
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
