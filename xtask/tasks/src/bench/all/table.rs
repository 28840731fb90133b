//! A run as a Markdown table.

use super::cases::Case;
use super::{Outcome, Run};
use crate::Verdict;
use serde_json::Value;

const MISSING: &str = "**MISSING";
const NO_FIGURE: &str = "–";

/// The verdict is good only if every benchmark ran, passed and reported all its fields.
pub(super) fn render(run: &Run, cases: &[Case]) -> (String, Verdict) {
    let seconds = run.outcomes.iter().fold(0.0, |sum, it| sum + it.seconds);
    let version = &run.version;
    let hardware = &run.hardware;
    let minutes = seconds / 60.0;
    let mut lines = vec![
        format!("`{version}` on {hardware}. The run took {minutes:.0} min.\n"),
        line([
            "measurement",
            "command",
            "result",
            "limit or peer",
            "failures",
        ]),
        line(["---"; 5]),
    ];
    let mut has_passed = true;
    for case in cases {
        let outcome = run.outcomes.iter().find(|it| it.command == case.command);
        has_passed &= outcome.is_some_and(|it| it.error.is_none());
        let failures = outcome.map_or_else(|| "**not run**".to_owned(), |it| failures(case, it));
        let result = outcome.and_then(|it| it.result.as_ref());
        let cell = |text| result.map_or_else(|| NO_FIGURE.to_owned(), |it| fill(text, it));
        let command = format!("`{}`", case.command);
        for (index, row) in case.rows.iter().enumerate() {
            let command = if index == 0 { &command } else { "the same" };
            lines.push(line([
                row.measurement,
                command,
                &cell(row.result),
                &cell(row.limit),
                &failures,
            ]));
        }
    }
    // A saved run may come from another list. None of its failures may disappear.
    for Outcome { command, .. } in &run.outcomes {
        if cases.iter().all(|case| case.command != command) {
            lines.push(format!("\n{MISSING} a row for `{command}`**"));
        }
    }
    let table = lines.join("\n");
    let verdict = Verdict::of(has_passed && !table.contains(MISSING));
    (table, verdict)
}

fn line(cells: [&str; 5]) -> String {
    format!("| {} |", cells.join(" | "))
}

fn failures(case: &Case, outcome: &Outcome) -> String {
    let error = outcome.error.as_ref();
    let mut parts = Vec::from_iter(error.map(|error| format!("**failed** ({error})")));
    if let Some(result) = &outcome.result {
        parts.extend(case.failures.map(|text| fill(text, result)));
        match result["noisy"].as_bool() {
            Some(false) => {}
            Some(true) => parts.push("`noisy`".to_owned()),
            None => parts.push(format!("{MISSING} `noisy`**")),
        }
    } else if error.is_none() {
        parts.push(format!("{MISSING} result**"));
    }
    match parts.is_empty() {
        true => "none".to_owned(),
        false => parts.join("; "),
    }
}

/// Replaces each placeholder of a [`Row`](super::cases::Row) with its field.
fn fill(template: &str, result: &Value) -> String {
    let parts = template.split(['{', '}']).enumerate();
    let filled = parts.map(|(index, part)| match index % 2 {
        0 => part.to_owned(),
        _ => field(part, result).unwrap_or_else(|| format!("{MISSING} `{part}`**")),
    });
    filled.collect()
}

fn field(placeholder: &str, result: &Value) -> Option<String> {
    let (path, scale) = placeholder.split_once(':').unwrap_or((placeholder, ""));
    let value = result.pointer(&format!("/{path}"))?;
    match (value, scale) {
        (Value::Object(counts), "") => {
            let counts = counts
                .iter()
                .map(|(name, count)| Some(format!("{} `{name}`", number(count.as_f64()?))));
            Some(counts.collect::<Option<Vec<_>>>()?.join(", "))
        }
        (_, "") => Some(number(value.as_f64()?)),
        (_, "s") => Some(number(value.as_f64()? / 1e3)),
        (_, "million") => Some(number(value.as_f64()? / 1e6)),
        _ => None,
    }
}

/// Three digits below 1,000, without trailing zeros. Larger numbers are whole, so counts are exact.
fn number(value: f64) -> String {
    let scale = match value {
        ..1.0 => 1_000.0,
        1.0..10.0 => 100.0,
        10.0..100.0 => 10.0,
        _ => 1.0,
    };
    let rounded = (value * scale).round() / scale;
    match rounded < 1_000.0 {
        true => rounded.to_string(),
        false => format!(
            "{},{:03}",
            number((rounded / 1_000.0).floor()),
            rounded % 1_000.0
        ),
    }
}
