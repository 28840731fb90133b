//! What a job ran in Spark: its summary, with links into Spark's UI.

use super::widgets::{badge, duration, spark_ui_is_off, table, text};
use crate::App;
use crate::ui_link::{Link, is_offered};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::job::JobRecord;
use doyen_core::records::job_kind::JobKind;
use doyen_jobs::description::Description;
use doyen_service::{Error, spark_ui};
use doyen_stores::logs::summary::{Latest, Stage, StageState, Summary, Work};
use indicatif::HumanBytes;
use maud::{Markup, html};

/// The units of a bar, which is stretched to its box.
const WIDTH: u64 = 100;
/// A stage is marked as skewed if its slowest task exceeds the median by both.
const SKEW_FACTOR: u64 = 3;
const SKEW_MILLIS: u64 = 1_000;

/// Nothing for a job that has not used Spark.
pub(super) async fn card(
    app: &App,
    caller: &Caller,
    job: &JobRecord,
    description: &Description<'_>,
) -> Result<Markup, Error> {
    let Some(record) = spark_ui::summary(&app.service, job).await? else {
        return Ok(html! {});
    };
    let is_served = is_offered(app, false) || is_offered(app, true);
    let has_links = caller.has(Permission::ContextsRead) && is_served;
    let link = |page: String, label: Markup| {
        html! {
            @if has_links {
                a href=(Link::of_job(&job.context, &record, page)) target="_blank" { (label) }
            } @else { (label) }
        }
    };
    let summary = &record.summary;
    let rows = summary.stages.iter().map(|stage| {
        let page = format!("stages/stage/?id={}&attempt={}", stage.id, stage.attempt);
        let (name, call_site) = names(stage, description);
        let label = html! {
            "#" (stage.id) @if stage.attempt > 0 { " (retry " (stage.attempt) ")" } " " (name)
        };
        let label = html! {
            (link(page, label)) @if let Some(place) = call_site { div class="muted" { (place) } }
        };
        row(label, stage, summary, job.state.is_final())
    });
    let columns = [
        "Stage",
        "Time",
        "Tasks",
        "Slowest task",
        "Input",
        "Shuffle",
        "Spill",
    ];
    let facts = [
        ("Spark jobs", latest(&summary.spark_jobs, "jobs/job", link)),
        (
            "Query plans",
            latest(&summary.queries, "SQL/execution", link),
        ),
        (
            "Stages",
            html! { (summary.stage_count) " in " (duration(summary.millis)) },
        ),
        ("Tasks", tasks(&summary.total)),
        ("Input", size(summary.total.input)),
        ("Shuffle", shuffle(&summary.total)),
        ("Spill", size(summary.total.spill)),
        ("Spark UI", html! { @if !is_served { (spark_ui_is_off()) } }),
    ];
    Ok(html! {
        section class="card" {
            h2 { "Spark" @if has_links { (link(String::new(), text("Spark UI"))) } }
            (super::widgets::facts(&facts))
            (table(columns, rows, "No stage has run."))
            @if summary.stage_count > summary.stages.len() as u64 {
                p class="more muted" {
                    (summary.stages.len()) " of " (summary.stage_count) " stages: the longest, and some that failed or run."
                }
            }
        }
    })
}

/// How many there are, with links to the pages of the last ones.
fn latest(latest: &Latest, page: &str, link: impl Fn(String, Markup) -> Markup) -> Markup {
    html! {
        @if latest.count > 0 {
            (latest.count) " "
            span class="muted" {
                "(" @if latest.count > latest.ids.len() as u64 { "last " }
                @if latest.ids.len() == 1 { "id" } @else { "ids" }
                @for (index, id) in latest.ids.iter().enumerate() {
                    @if index > 0 { "," }
                    " " (link(format!("{page}/?id={id}"), html! { (id) }))
                }
                ")"
            }
        }
    }
}

/// What a stage is called, and Spark's own name for it if that adds a place in the user's code.
fn names<'a>(stage: &'a Stage, job: &'a Description<'_>) -> (&'a str, Option<&'a str>) {
    let description = stage.description.as_deref();
    // Py4J calls Spark by reflection, which has no line.
    let call_site = Some(stage.name.as_str()).filter(|name| !name.ends_with(":0"));
    match (job.kind, description) {
        // Here the description is a part of the SQL, which not every reader may see.
        (JobKind::Query, Some(statement)) if job.code.is_some() => (statement, None),
        (JobKind::Query, _) | (JobKind::Statement, None) => (&job.title, None),
        (_, Some(description)) => (description, call_site),
        (_, None) => {
            let action = stage.name.split(" at ").next();
            (call_site.or(action).unwrap_or_default(), None)
        }
    }
}

fn row(name: Markup, stage: &Stage, summary: &Summary, has_ended: bool) -> [Markup; 7] {
    let (tone, state) = match stage.state {
        StageState::Done => ("good", None),
        StageState::Failed => ("bad", Some("failed")),
        StageState::Cancelled => ("warn", Some("cancelled")),
        StageState::Running if has_ended => ("warn", Some("unfinished")),
        StageState::Running => ("busy", Some("running")),
    };
    let scaled = |millis: u64| millis.saturating_mul(WIDTH) / summary.millis.max(1);
    let is_skewed = stage.work.tasks > 0
        && stage.slowest / SKEW_FACTOR >= stage.median
        && stage.slowest.saturating_sub(stage.median) >= SKEW_MILLIS;
    [
        name,
        html! {
            (duration(stage.millis)) @if let Some(state) = state { " " (badge(state)) }
            svg class={ "span " (tone) } viewBox={ "0 0 " (WIDTH) " 1" } preserveAspectRatio="none"
                role="img" aria-label={ "began after " (duration(stage.start)) } {
                rect x=(scaled(stage.start).min(WIDTH - 1)) width=(scaled(stage.millis).clamp(1, WIDTH)) height="1" {}
            }
        },
        html! {
            (tasks(&stage.work))
            @if stage.planned > stage.work.tasks { div class="muted" { "of " (stage.planned) } }
        },
        html! {
            (duration(stage.slowest)) @if is_skewed { " " (badge("skewed")) }
            @if stage.work.tasks > 0 && stage.planned > 1 {
                div class="muted" { "median " (duration(stage.median)) }
            }
        },
        size(stage.work.input),
        shuffle(&stage.work),
        size(stage.work.spill),
    ]
}

fn tasks(work: &Work) -> Markup {
    html! { (work.tasks) " done" @if work.failed > 0 { ", " span class="full" { (work.failed) " failed" } } }
}

fn shuffle(work: &Work) -> Markup {
    html! {
        @if work.shuffle_read > 0 { div { (size(work.shuffle_read)) " read" } }
        @if work.shuffle_write > 0 { div { (size(work.shuffle_write)) " written" } }
    }
}

fn size(bytes: u64) -> Markup {
    html! { @if bytes > 0 { (HumanBytes(bytes)) } }
}
