//! What happened to a job, from its submission to its callback.

use super::outcome::Verdict;
use super::widgets::{self, code, duration, time};
use doyen_core::records::callback::{CallbackReport, CallbackStatus};
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::time::Stamp;
use doyen_stores::logs::status::Progress;
use doyen_support::terminal::readable;
use maud::{Markup, html};

struct Step {
    /// `None` for a step that is in progress, or whose time was not recorded.
    at: Option<Stamp>,
    tone: &'static str,
    what: String,
    detail: Markup,
}

fn step(at: Option<Stamp>, tone: &'static str, what: &str, detail: Markup) -> Step {
    let what = what.to_owned();
    Step {
        at,
        tone,
        what,
        detail,
    }
}

pub(super) fn card(
    job: &JobRecord,
    verdict: Verdict,
    progress: Option<&Progress>,
    callback: Option<&CallbackReport>,
) -> Markup {
    let mut steps = vec![step(Some(job.started), "", "Submitted", html! {})];
    steps.extend(job.queued.then(|| queue(job)));
    steps.extend(attempts(job));
    steps.push(state(job, verdict, progress));
    steps.extend(callback.map(delivery));
    html! {
        section id="timeline" class="card" {
            h2 { "Timeline" }
            ol class="timeline" {
                @for step in &steps {
                    li class=(step.tone) {
                        span class="muted when" { @if let Some(at) = step.at { (time(at)) } }
                        div { strong { (step.what) } " " span class="muted" { (step.detail) } }
                    }
                }
            }
        }
    }
}

fn between(from: Stamp, to: Stamp) -> String {
    duration(to.0.saturating_sub(from.0))
}

fn queue(job: &JobRecord) -> Step {
    let end = match job.starts().first() {
        Some((1, at)) => Some(*at),
        Some(_) => None,
        None if job.state == JobState::Submitted => Some(widgets::now()),
        None => job.ended.filter(|_| job.never_ran),
    };
    let detail = html! { @if let Some(end) = end { "for " (between(job.started, end)) } };
    step(None, "", "Queued", detail)
}

fn attempts(job: &JobRecord) -> Vec<Step> {
    let starts = job.starts();
    // Drivers up to release 0.3 record no starts.
    let last = job.attempt().filter(|_| starts.is_empty());
    let starts = starts.iter().map(|(attempt, at)| (*attempt, Some(*at)));
    let steps = starts.chain(last.map(|attempt| (attempt, None)));
    let steps = steps.map(|(attempt, at)| match attempt {
        1 => step(at, "busy", "Started", html! {}),
        _ => {
            let detail = html! { "after its context was restarted" };
            step(at, "warn", &format!("Attempt {attempt} started"), detail)
        }
    });
    steps.collect()
}

fn state(job: &JobRecord, verdict: Verdict, progress: Option<&Progress>) -> Step {
    let start = job.starts().last().map(|(_, at)| *at);
    let ran = start.map(|start| between(start, job.ended.unwrap_or_else(widgets::now)));
    let after = html! {
        @if job.never_ran { "before it ran" } @else if let Some(ran) = &ran { "after " (ran) }
    };
    let running = html! {
        @if let Some(ran) = &ran { "for " (ran) }
        @if let Some(progress) = progress {
            span class="meters" {
                (widgets::progress(Some(progress.stages), "stages"))
                (widgets::progress(Some(progress.tasks), "tasks"))
            }
        }
    };
    match job.state {
        JobState::Finished => match verdict {
            Verdict::Success => step(job.ended, "good", "Finished", after),
            Verdict::Raised => step(job.ended, "bad", "Raised an error", after),
            Verdict::Unknown => step(job.ended, "", "Ended", after),
        },
        JobState::Error => step(job.ended, "bad", "Failed", after),
        JobState::Killed => step(job.ended, "warn", "Killed", after),
        JobState::Refused { .. } => step(job.ended, "bad", "Refused", html! {}),
        _ if job.kill => step(None, "warn open", "Being killed", running),
        JobState::Running => step(None, "busy open", "Running", running),
        JobState::Submitted => step(None, "open", "Waiting to run", html! {}),
    }
}

fn delivery(callback: &CallbackReport) -> Step {
    let (tone, what) = match callback.status {
        CallbackStatus::Delivered => ("good", "Callback delivered"),
        CallbackStatus::Failed => ("bad", "Callback given up"),
        CallbackStatus::Retrying => ("warn open", "Callback failing"),
        CallbackStatus::Sending => ("busy open", "Callback being sent"),
        _ => ("open", "Callback pending"),
    };
    let next = callback
        .due
        .filter(|_| callback.status == CallbackStatus::Retrying);
    let detail = html! {
        "to " (code(&callback.url))
        @match callback.attempts {
            0 => {},
            1 => ", 1 attempt",
            attempts => { ", " (attempts) " attempts" },
        }
        @if let Some(next) = next { ", the next at " (time(next)) }
        @if let Some(error) = &callback.last_error {
            span class="cause" { "Last failure: " (readable(error)) }
        }
    };
    step(callback.ended, tone, what, detail)
}
