//! How a job has ended. A statement that raised an error is `FINISHED` in the API, and a failure here.

use super::widgets::{self, card, url};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::job::{JobError, JobRecord, JobState};
use doyen_core::records::job_kind::JobKind;
use doyen_jobs::description::Outcome;
use doyen_service::jobs::shown_kind;
use doyen_support::terminal::readable;
use maud::{Markup, html};

/// What the status `FINISHED` means for a job.
#[derive(Clone, Copy)]
pub(super) enum Verdict {
    Success,
    Raised,
    /// A statement whose output cannot be read now.
    Unknown,
}

impl Verdict {
    pub(super) fn of(job: &JobRecord, outcome: Option<&Outcome>) -> Self {
        match outcome {
            Some(Outcome::Raised { .. }) => Self::Raised,
            None if shown_kind(job) == JobKind::Statement => Self::Unknown,
            _ => Self::Success,
        }
    }
}

pub(super) fn badge(job: &JobRecord, outcome: Option<&Outcome>) -> Markup {
    widgets::badge(match (&job.state, Verdict::of(job, outcome)) {
        (JobState::Finished, Verdict::Raised) => "RAISED",
        (JobState::Finished, Verdict::Unknown) => "ENDED",
        _ => job.status(),
    })
}

pub(super) fn section(caller: &Caller, job: &JobRecord, outcome: &Outcome) -> Markup {
    let id = job.id.as_str();
    let link = html! {
        @match job.kind() {
            JobKind::Query if caller.has(Permission::JobsStart) => {
                a href=(url("/console/sql?job=", id)) { "Show the rows" }
            }
            JobKind::Query => { a href={ (url("/jobs/", id)) "/rows?format=spreadsheet" } { "Download CSV" } }
            JobKind::Statement => { a href=(url("/jobs/", id)) { "Open as JSON" } }
            _ => {}
        }
    };
    match outcome {
        Outcome::Raised {
            class,
            message,
            traceback,
        } => {
            let mut error = JobError::new(class, message);
            error.stack.clone_from(traceback);
            widgets::error("Error", &error)
        }
        Outcome::Exited(_) => card("Result", &html! { p { "It " (outcome) "." } }),
        Outcome::Rows(_) => card("Result", &html! { p { (outcome) ". " (link) } }),
        Outcome::Output(_) => html! {
            section class="card" { h2 { "Result" (link) } pre tabindex="0" { (readable(&outcome.to_string())) } }
        },
    }
}
