//! Distinguishes a job that this command has submitted from one that its idempotency key has found.

use super::output;
use crate::client::message::{Request, Response};
use crate::client::progress::Progress;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::{Rfc2822, Rfc3339};

/// How far the clocks of two servers may differ before a new job seems to be an earlier one.
const CLOCK_SKEW: Duration = Duration::from_secs(2);

/// Who has submitted a job.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Origin {
    ThisCommand,
    /// With the time of the submission.
    Earlier(String),
}

#[derive(serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct Accepted {
    start_time: String,
}

impl Origin {
    /// For the response to a submission that was first sent `waited` ago.
    pub(super) fn of(request: &Request, response: &Response, waited: Duration) -> Self {
        let time = match response.header("doyen-submitted") {
            _ if !request.has_users_key => None,
            Some(time) if !response.is_repeat => Some(time.to_owned()),
            // An attempt of this command may have made the job, and an older server has no such header.
            time => (time.map(str::to_owned))
                .or_else(|| response.json().ok().map(|job: Accepted| job.start_time))
                .filter(|time| age(response, time).is_some_and(|age| age > waited + CLOCK_SKEW)),
        };
        time.map_or(Self::ThisCommand, |time| Self::Earlier(output::time(&time)))
    }

    /// For a command that waits for the job.
    pub(super) fn note_following(&self, progress: &Progress, id: &str) {
        match self {
            Self::ThisCommand => progress.note(&format!("submitted job {id}")),
            Self::Earlier(_) => self.note_if_earlier(progress, "following", id),
        }
    }

    pub(super) fn note_if_earlier(&self, progress: &Progress, verb: &str, id: &str) {
        if let Self::Earlier(time) = self {
            progress.note(&format!(
                "{verb} job {id}, submitted at {time} with this idempotency key; a new key runs it again"
            ));
        }
    }
}

/// By the server's clock, since this host's may be wrong.
fn age(response: &Response, time: &str) -> Option<time::Duration> {
    let now = OffsetDateTime::parse(response.header("date")?, &Rfc2822).ok()?;
    Some(now - OffsetDateTime::parse(time, &Rfc3339).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use reqwest::StatusCode;
    use reqwest::header::HeaderMap;

    #[test]
    fn own_retries_are_no_earlier_submission() {
        const TIME: &str = "2026-01-31T06:00:00.250Z";
        for (key, has_header, is_repeat, waited, is_earlier) in [
            (Some("k"), true, false, 90, true),
            (Some("k"), true, true, 60, false),
            (Some("k"), true, true, 1, true),
            (Some("k"), false, false, 60, false),
            (Some("k"), false, false, 1, true),
            (None, true, false, 1, false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("date", "Sat, 31 Jan 2026 06:01:00 GMT".parse().unwrap());
            if has_header {
                headers.insert("doyen-submitted", TIME.parse().unwrap());
            }
            let response = Response {
                url: "http://host".parse().unwrap(),
                status: StatusCode::ACCEPTED,
                headers,
                body: format!(r#"{{"startTime": "{TIME}"}}"#).into(),
                is_repeat,
            };
            let request = Request::get(&[]).idempotent(key);
            let expected = match is_earlier {
                true => Origin::Earlier("2026-01-31T06:00:00Z".to_owned()),
                false => Origin::ThisCommand,
            };
            let found = Origin::of(&request, &response, Duration::from_secs(waited));
            assert_eq!(found, expected, "{key:?} {has_header} {is_repeat} {waited}");
        }
    }
}
