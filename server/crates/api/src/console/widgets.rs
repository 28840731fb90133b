//! Pieces that several pages use. Maud escapes every value that is spliced into them.

use doyen_core::records::job::JobError;
use doyen_core::time::Stamp;
use doyen_stores::logs::status::Counts;
use doyen_support::terminal::readable;
use doyen_support::time::instant;
pub(super) use doyen_support::time::now;
use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// `prefix` and a name, as one segment of a path or one value of a query.
pub(super) fn url(prefix: &str, name: &str) -> String {
    format!("{prefix}{}", utf8_percent_encode(name, RESERVED))
}

pub(super) fn time(stamp: Stamp) -> Markup {
    let iso = &instant(stamp);
    let shown = iso.get(..19).unwrap_or(iso).replace('T', " ");
    html! { time datetime=(iso) title=(iso) { (shown) } }
}

pub(super) fn duration(millis: u64) -> String {
    let seconds = millis / 1_000;
    match seconds {
        0 => format!("{millis} ms"),
        1..60 => format!("{seconds}.{} s", millis % 1_000 / 100),
        60..3_600 => format!("{} min {} s", seconds / 60, seconds % 60),
        _ => format!("{} h {} min", seconds / 3_600, seconds % 3_600 / 60),
    }
}

/// The state of a job, context, member, session or statement.
pub(super) fn badge(state: &str) -> Markup {
    let tone = match state {
        "FINISHED" | "Up" | "reachable" | "idle" | "available" | "success" => "good",
        "RUNNING" | "singleton" | "busy" | "running" => "busy",
        "ERROR" | "RAISED" => "bad",
        "Down" | "unreachable" | "absent" | "dead" | "error" | "failed" => "bad",
        "killed" | "skewed" | "unfinished" => "warn",
        "KILLED" | "RESTARTING" | "STOPPING" | "Leaving" | "Exiting" => "warn",
        "replaced" | "restarted" | "cancelling" | "cancelled" | "shutting_down" => "warn",
        _ => "",
    };
    html! { span class={ "badge " (tone) } { (state) } }
}

/// A table, or the text `empty` if it has no rows. Narrow screens show each row as a list.
pub(super) fn table<const N: usize>(
    columns: [&str; N],
    rows: impl IntoIterator<Item = [Markup; N]>,
    empty: &str,
) -> Markup {
    let rows: Vec<_> = rows.into_iter().collect();
    if rows.is_empty() {
        return html! { p class="empty" { (empty) } };
    }
    html! {
        table {
            thead { tr { @for column in columns { th scope="col" { (column) } } } }
            tbody {
                @for row in &rows {
                    tr {
                        @for (column, cell) in columns.iter().zip(row) {
                            td data-label=(column) { (cell) }
                        }
                    }
                }
            }
        }
    }
}

pub(super) fn text(value: &str) -> Markup {
    html! { (value) }
}

pub(super) fn code(value: &str) -> Markup {
    html! { @if !value.is_empty() { code { (value) } } }
}

/// The first digits of a SHA-256, which name a version.
pub(super) fn checksum(sha256: &str) -> Markup {
    html! { code class="checksum" title=(sha256) { (sha256.get(..12).unwrap_or(sha256)) } }
}

pub(super) fn card(title: &str, content: &Markup) -> Markup {
    html! { section class="card" { h2 { (title) } (content) } }
}

/// Labelled values; empty ones are omitted.
pub(super) fn facts(facts: &[(&str, Markup)]) -> Markup {
    html! {
        dl class="card facts" {
            @for (label, value) in facts {
                @if !value.0.is_empty() { div { dt { (label) } dd { (value) } } }
            }
        }
    }
}

pub(super) fn meter(value: u64, max: u64, label: &str) -> Markup {
    html! {
        span class="meter" { progress value=(value) max=(max.max(1)) {} span { (label) } }
    }
}

/// The `progress` of a job's report: `unit` is `tasks` or `stages`.
pub(super) fn progress(counts: Option<Counts>, unit: &str) -> Markup {
    let Some(Counts {
        completed,
        total,
        failed,
        ..
    }) = counts
    else {
        return html! {};
    };
    let label = match failed {
        0 => format!("{completed} of {total} {unit}"),
        failed => format!("{completed} of {total} {unit}, {failed} failed"),
    };
    meter(completed, total, &label)
}

pub(super) fn error(title: &str, error: &JobError) -> Markup {
    html! {
        section class="card error" {
            h2 { (title) }
            @if !error.error_class.is_empty() { p class="class" { (code(&error.error_class)) } }
            p class="message" tabindex="0" { (readable(&error.message)) }
            @if !error.stack.is_empty() { pre tabindex="0" { (readable(&error.stack)) } }
        }
    }
}

pub(super) fn spark_ui(address: &str) -> Markup {
    html! { a class="button" href=(address) target="_blank" rel="noopener noreferrer" { "Spark UI" } }
}

pub(super) fn spark_ui_is_off() -> Markup {
    html! { span class="muted" { "off: the servers need " (code("doyen.spark-ui.port")) } }
}

/// A page's heading, with a form that searches its list by name.
pub(super) fn title_with_search(title: &str, search: Option<&str>) -> Markup {
    html! {
        div class="title" {
            h1 { (title) }
            form id="search" class="actions" role="search" {
                input type="search" name="name" value=[search] placeholder="Name" aria-label="A part of the name";
                button { "Search" }
            }
        }
    }
}

/// A button that sends `DELETE path` after a confirmation. There is none for the names `.` and `..`,
/// which a browser resolves however they are encoded: `/contexts/etl/objects/..` is the context.
pub(super) fn delete_button(verb: &str, path: &str, question: &str) -> Markup {
    if path.split('/').any(|segment| matches!(segment, "." | "..")) {
        return html! {};
    }
    html! {
        button type="button" class="danger" data-delete=(path) data-confirm=(question) { (verb) }
    }
}

/// The end of the log of the API's object at `path`; the script fills and follows it.
pub(super) fn log(path: &str, id: &str) -> Markup {
    html! {
        section class="card" {
            h2 { "Log" span id="log-state" class="muted" {} a href={ (path) "/log" } { "Whole log" } }
            pre id="log" data-source={ (path) "/log" } data-owner=(id) tabindex="0" {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A browser would resolve such a path to the object's parent.
    #[test]
    fn no_delete_button_for_dots() {
        for (name, has_button) in [("..", false), (".", false), ("../..", true), ("a..", true)] {
            let button = delete_button("Drop", &url("/contexts/etl/objects/", name), "Drop it?");
            assert_eq!(!button.into_string().is_empty(), has_button, "{name}");
        }
    }
}
