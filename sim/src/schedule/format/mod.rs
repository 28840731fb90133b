//! Reads and writes schedules as TOML. An error names the file, the line, the key and what was
//! expected. Reading and writing a file keeps all its values, including unknown ones.
//!
//! `sim/tests/golden` holds files of every format. They are never changed, and must be written back
//! byte for byte. `sim/tests/sim/golden.rs` fails if runs change while `rules` does not.

#[cfg(test)]
mod tests;
pub(crate) mod text_file;
mod writer;

use super::check::{Path, Step, check};
use super::model::{FORMAT, RULES, Schedule};
use super::names::{KEYS, SETTINGS};
use serde::Deserialize;
use std::ops::Range;
use toml::de::{DeTable, DeValue};

/// The maximum size of a schedule's file, in bytes.
pub const TEXT_MAX: usize = 4 << 20;

/// Why a text is not a valid schedule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}{}: {}{what}", line_of(*line), key_of(key))]
pub struct FormatError {
    /// The file's name, as given.
    pub file: String,
    /// The line, counted from 1, if it is known.
    pub line: Option<usize>,
    /// The path of the value, such as `faults[3].until`; empty for the whole file.
    pub key: String,
    /// What is wrong and what was expected.
    pub what: String,
}

fn line_of(line: Option<usize>) -> String {
    line.map(|line| format!(":{line}")).unwrap_or_default()
}

fn key_of(key: &str) -> String {
    if key.is_empty() {
        String::new()
    } else {
        format!("`{key}`: ")
    }
}

/// Reads and validates a schedule. `file` is its name in errors.
///
/// # Errors
/// [`FormatError`] for the first invalid value.
pub fn read(file: &str, text: &str) -> Result<Schedule, FormatError> {
    let at = |line, key: String, what: String| FormatError {
        file: file.to_owned(),
        line,
        key,
        what,
    };
    if text.len() > TEXT_MAX {
        let what = format!("{} bytes: the limit is {TEXT_MAX}", text.len());
        return Err(at(None, String::new(), what));
    }
    let root = DeTable::parse(text).map_err(|error| {
        let offset = error.span().map(|span| span.start);
        let what = text_file::with_hint(error.message(), text, offset.unwrap_or(0));
        at(offset.map(|offset| line(text, offset)), String::new(), what)
    })?;
    let root = root.get_ref();
    format_version(root).map_err(|error| at(Some(1), "format".to_owned(), error.to_string()))?;
    let schedule = toml::de::Deserializer::parse(text)
        .and_then(Schedule::deserialize)
        .map_err(|error| {
            let span = error.span().unwrap_or(0..0);
            let path = path_at(root, &span).unwrap_or_default();
            at(
                Some(line(text, span.start)),
                path.to_string(),
                error.message().to_owned(),
            )
        })?;
    check(&schedule).map_err(|mut wrong| {
        let offset = locate(root, &mut wrong.path);
        at(
            offset.map(|o| line(text, o)),
            wrong.path.to_string(),
            wrong.what,
        )
    })?;
    Ok(schedule)
}

/// Writes a schedule.
///
/// # Errors
/// [`FormatError`] if the schedule is invalid, so that it could not be read again.
pub fn write(schedule: &Schedule) -> Result<String, FormatError> {
    let error = |key: String, what: String| FormatError {
        file: schedule.name.clone(),
        line: None,
        key,
        what,
    };
    check(schedule).map_err(|wrong| error(wrong.path.to_string(), wrong.what))?;
    writer::write(schedule).map_err(|failed| error(String::new(), failed.to_string()))
}

/// A warning if the schedule was recorded under other rules than this release's.
#[must_use]
pub fn rules_mismatch(schedule: &Schedule) -> Option<String> {
    (schedule.rules != RULES).then(|| {
        format!(
            "recorded under rules {}, run under rules {RULES}",
            schedule.rules
        )
    })
}

/// What is wrong with the key `format`.
#[derive(Debug, thiserror::Error)]
enum VersionError {
    #[error("missing: expected `format = {FORMAT}` as the first line")]
    Missing,
    #[error(
        "`{0}` is from a newer release; this one reads up to format {FORMAT}: use the \
         `doyen-sim` that wrote the file, or a later one"
    )]
    TooNew(u32),
    #[error("expected a number from 1 to {FORMAT}")]
    Invalid,
}

fn format_version(root: &DeTable<'_>) -> Result<(), VersionError> {
    let value = root.get("format").ok_or(VersionError::Missing)?;
    let number = match value.get_ref() {
        DeValue::Integer(number) => number.as_str().parse::<u32>().ok(),
        _ => None,
    };
    match number {
        Some(number) if (1..=FORMAT).contains(&number) => Ok(()),
        Some(number) if number > FORMAT => Err(VersionError::TooNew(number)),
        Some(_) | None => Err(VersionError::Invalid),
    }
}

fn line(text: &str, offset: usize) -> usize {
    let before = text.as_bytes().iter().take(offset);
    before
        .filter(|byte| **byte == b'\n')
        .count()
        .saturating_add(1)
}

/// The path of the innermost value that contains a span.
fn path_at(table: &DeTable<'_>, span: &Range<usize>) -> Option<Path> {
    let mut steps = Vec::new();
    find_in_table(table, span, &mut steps).then_some(Path(steps))
}

fn contains(outer: &Range<usize>, inner: &Range<usize>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end && outer.start < outer.end
}

fn find_in_table(table: &DeTable<'_>, span: &Range<usize>, steps: &mut Vec<Step>) -> bool {
    table.iter().any(|(key, value)| {
        steps.push(Step::Key(key.get_ref().to_string()));
        let found = find(value.get_ref(), span, steps)
            || contains(&value.span(), span)
            || contains(&key.span(), span);
        if !found {
            steps.pop();
        }
        found
    })
}

fn find(value: &DeValue<'_>, span: &Range<usize>, steps: &mut Vec<Step>) -> bool {
    match value {
        DeValue::Table(table) => find_in_table(table, span, steps),
        DeValue::Array(array) => array.iter().enumerate().any(|(index, value)| {
            steps.push(Step::Index(index));
            let found = find(value.get_ref(), span, steps) || contains(&value.span(), span);
            if !found {
                steps.pop();
            }
            found
        }),
        DeValue::String(_)
        | DeValue::Integer(_)
        | DeValue::Float(_)
        | DeValue::Boolean(_)
        | DeValue::Datetime(_) => false,
    }
}

/// The offset of the value at a path, or else of its closest parent. Renames the path's keys to the
/// names that the file uses.
fn locate(root: &DeTable<'_>, path: &mut Path) -> Option<usize> {
    let mut steps = path.0.iter_mut();
    let Some(Step::Key(first)) = steps.next() else {
        return None;
    };
    let mut value = root.get(first.as_str())?;
    let mut offset = value.span().start;
    for step in steps {
        let inner = match (step, value.get_ref()) {
            (Step::Key(key), DeValue::Table(table)) => {
                let clear = SETTINGS.clear(KEYS.clear(key));
                if !table.contains_key(key.as_str()) && table.contains_key(clear) {
                    *key = clear.to_owned();
                }
                table.get(key.as_str())
            }
            (Step::Index(index), DeValue::Array(array)) => array.get(*index),
            _ => None,
        };
        let Some(inner) = inner else {
            break;
        };
        value = inner;
        offset = value.span().start;
    }
    Some(offset)
}
