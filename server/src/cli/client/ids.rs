//! The beginning of a job's id, or its name, in place of the whole id.
//!
//! It is resolved once, so that a retry cannot reach another job that has begun to match meanwhile.

use super::job_names;
use super::jobs::{Job, status, title};
use super::output::time;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_auth::ANONYMOUS;
use doyen_service::jobs::list::IdPrefix;
use uuid::Uuid;

const CANDIDATES_SHOWN: usize = 10;
/// An id's millisecond and twelve random bits, as in `019b6f3a-1c2d-7e4f`.
const SHORT_LENGTH: usize = 18;
/// Fewer characters are common to jobs of different minutes, and `0` begins every id.
const TO_CHANGE_LENGTH_MIN: usize = 8;

/// The whole id. A name stands for its newest job. Any other text stays, and the server reports it.
pub(super) async fn resolve(client: &Client, text: &str) -> Result<String, Error> {
    if let Some(id) = by_id(client, text).await? {
        return Ok(id);
    }
    let jobs = job_names::find(client, text).await?;
    let Some(job) = jobs.first() else {
        return Ok(text.to_owned());
    };
    let owner = match &*job.user {
        "" | ANONYMOUS => String::new(),
        user => format!(" by {user}"),
    };
    client.progress.note(&format!(
        "the newest {text} is job {}, started at {}{owner}",
        job.job_id,
        time(&job.start_time)
    ));
    Ok(job.job_id.to_string())
}

/// `None` if the text begins no id.
async fn by_id(client: &Client, text: &str) -> Result<Option<String>, Error> {
    if Uuid::try_parse(text).is_ok() {
        return Ok(Some(text.to_owned()));
    }
    let Ok(prefix) = text.parse::<IdPrefix>() else {
        return Ok(None);
    };
    let request = Request::get(&["jobs"])
        .query("idPrefix", Some(text))
        .query("describe", Some(true))
        .query("limit", Some(CANDIDATES_SHOWN + 1));
    let jobs: Vec<Job> = client.call(&request).await?.json()?;
    if !jobs.iter().all(|job| prefix.matches(&job.job_id)) {
        let note = "this server is too old to find a job by a part of its id; give the whole id";
        client.progress.note(note);
        return Ok(Some(text.to_owned()));
    }
    match jobs.as_slice() {
        [] => Ok(None),
        [job] => Ok(Some(job.job_id.to_string())),
        several => Err(Error::Usage(format!(
            "the ids of several jobs begin with {text}; give more of one:{}",
            candidates(several)
        ))),
    }
}

/// The same for a job that is killed or run again, which neither a stray number must select, nor a
/// name that a newer job or another user may have too.
pub(super) async fn resolve_to_change(client: &Client, text: &str) -> Result<String, Error> {
    let Some(id) = by_id(client, text).await? else {
        let jobs = job_names::find(client, text).await?;
        return match jobs.as_slice() {
            [] => Ok(text.to_owned()),
            jobs => Err(Error::Usage(format!(
                "this command needs a job's id; these are named {text}:{}",
                candidates(jobs)
            ))),
        };
    };
    if id != text && text.len() < TO_CHANGE_LENGTH_MIN {
        return Err(Error::Usage(format!(
            "{text} is too short to be sure that you mean job {id}; give at least \
             {TO_CHANGE_LENGTH_MIN} characters of the id"
        )));
    }
    Ok(id)
}

fn candidates(jobs: &[Job]) -> String {
    let line = |job: &Job| {
        let started = time(&job.start_time);
        format!(
            "\n  {}  {:8}  {started}  {}",
            job.job_id,
            status(job),
            title(job)
        )
    };
    let lines: String = jobs.iter().take(CANDIDATES_SHOWN).map(line).collect();
    let more = match jobs.len() > CANDIDATES_SHOWN {
        true => "\n  and more",
        false => "",
    };
    lines + more
}

/// What a list shows of one of its ids. It is whole if another begins alike, and for an imported
/// job, whose id has no time to search by.
pub(super) fn short<'a>(id: &'a str, sorted_ids: &[String]) -> &'a str {
    let has_time = Uuid::try_parse(id).is_ok_and(|id| id.get_version_num() == 7);
    let Some(short) = id.get(..SHORT_LENGTH).filter(|_| has_time) else {
        return id;
    };
    let first = sorted_ids.partition_point(|other| other.as_str() < short);
    match sorted_ids.get(first + 1) {
        Some(second) if second.starts_with(short) => id,
        _ => short,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_only_if_unambiguous() {
        let ids = [
            "019b6f3a-1c2d-7e4f-8000-000000000001",
            "019b6f3a-1c2d-7e4f-8000-000000000002",
            "019b6f3a-1c2e-7000-8000-000000000000",
            "5453779a-f004-45fc-a11d-a39dae0f9bf4",
        ]
        .map(str::to_owned);
        let shown = ids.each_ref().map(|id| short(id, &ids));
        assert_eq!(shown, [&*ids[0], &*ids[1], "019b6f3a-1c2e-7000", &*ids[3]]);
    }
}
