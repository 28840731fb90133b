//! Why something failed, short enough for its row.

use doyen_core::records::job::{JobRecord, JobState};
use doyen_jobs::description::Outcome;
use doyen_stores::records::error_of;
use doyen_support::terminal::readable;
use doyen_support::text::cut;
use maud::{Markup, html};

const CHARACTERS_MAX: usize = 300;
/// Classes that say nothing about a cause.
const WRAPPERS: [&str; 5] = [
    "doyen.",
    "py4j.",
    "Py4JJavaError",
    "org.apache.spark.SparkException",
    "java.lang.RuntimeException",
];

pub(super) fn of_job(job: &JobRecord, outcome: Option<&Outcome>) -> Markup {
    if let Some(Outcome::Raised { class, message, .. }) = outcome {
        return of_text(&format!("{class}: {message}"));
    }
    let error = error_of(job).filter(|_| job.state != JobState::Killed);
    let text = error.map(|error| format!("{}: {}", error.error_class, error.message));
    of_text(&text.unwrap_or_default())
}

pub(super) fn of_text(text: &str) -> Markup {
    let shown = readable(&cut(gist(text), CHARACTERS_MAX));
    html! { @if !shown.is_empty() { span class="clamp why" title=(shown) { (shown) } } }
}

/// Spark puts a task's error behind the names of its stage and executor, and Python behind a traceback.
fn gist(mut text: &str) -> &str {
    if let Some((_, traceback)) = text.rsplit_once("Traceback (most recent call last):\n") {
        let raised = traceback
            .lines()
            .find(|line| line.starts_with(char::is_alphabetic));
        // A long traceback is cut, even within that line, but a Python job's message begins with
        // the cause.
        let first = text.lines().next().unwrap_or(text);
        let completed = raised
            .filter(|line| text.ends_with(line))
            .and_then(|line| first.find(&format!(": {line}")))
            .map(|colon| &first[colon + ": ".len()..]);
        text = completed.or(raised).unwrap_or(first);
    }
    let of_task = text
        .split_once("most recent failure: ")
        .and_then(|(_, task)| task.split_once("): "));
    let of_java = of_task.or_else(|| {
        text.split_once("An error occurred while calling ")?
            .1
            .split_once(": ")
    });
    let mut text = of_java
        .and_then(|(_, cause)| cause.lines().next())
        .unwrap_or(text);
    while let Some((class, rest)) = text.split_once(": ")
        && !class.contains(' ')
        && !rest.is_empty()
        && (class.is_empty() || WRAPPERS.iter().any(|it| class.starts_with(it)))
    {
        text = rest;
    }
    text.trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cause_comes_first() {
        for (text, cause) in [
            (
                "Py4JJavaError: org.apache.spark.SparkException: Job 1 cancelled",
                "Job 1 cancelled",
            ),
            (
                "A: most recent failure: Lost (TID 1) (h executor 1): b.C: d\n\tat e",
                "b.C: d",
            ),
            (
                "A: Traceback (most recent call last):\n  File\nKeyError: 1\n\n\tat b",
                "KeyError: 1",
            ),
            (
                "An error occurred while calling o1.load.\n: a.B: c\n\tat d",
                "a.B: c",
            ),
            (
                "py4j.E: KeyError: 1\nTraceback (most recent call last):\n  Fi",
                "KeyError: 1",
            ),
            ("ValueError: a: b", "ValueError: a: b"),
        ] {
            assert_eq!(gist(text), cause);
        }
    }

    #[test]
    fn truncated_traceback_keeps_cause() {
        let cause = "ZeroDivisionError: division by zero";
        let start = format!("py4j.E: {cause}\nTraceback (most recent call last):\n");
        let text = format!("{start}  File \"a.py\"\n{cause}\n\n\tat b");
        for end in start.len()..=text.len() {
            assert_eq!(gist(&text[..end]), cause, "cut at {end}");
        }
    }
}
