//! A failure file: a schedule under a header that identifies the run.
//!
//! The header is TOML inside comments. Released simulators therefore read the file without a
//! warning, and no command of any version copies a header onto a schedule that it has changed.
//!
//! `run`, `compare`, `explore`, `shrink` and `explain` write a header. `corpus add`, `corpus
//! minimise` and `replay --print` do not, since their schedules are for any build. `doyen-sim
//! replay --help` lists its keys.

use super::origin::Origin;
use super::suite::parse_schedule;
use crate::fnv::fnv;
use crate::schedule::format::{self, text_file::read_text};
use crate::schedule::model::Schedule;
use anyhow::{Context as _, Result, anyhow};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The header's first line. It is part of the format.
const TITLE: &str = "# doyen-sim saved this run:";
/// Begins each of its other lines.
const PREFIX: &str = "#|";

/// A schedule, as read from a file.
#[derive(Debug)]
pub(crate) struct ScheduleFile {
    pub(crate) schedule: Schedule,
    /// A damaged header does not keep the schedule from running.
    pub(crate) header: Result<Option<Header>>,
    pub(crate) text: String,
}

/// The header of a failure file.
#[derive(Debug)]
pub(crate) struct Header {
    pub(crate) origin: Origin,
    /// Whether the schedule was changed after it was saved.
    pub(crate) edited: bool,
}

/// The header as written. Keys of later versions are ignored.
#[derive(Serialize, Deserialize)]
struct Fields {
    /// See [`digest`].
    schedule: String,
    #[serde(flatten)]
    origin: Origin,
}

/// The content of a failure file.
pub(crate) fn text(schedule: &Schedule, origin: &Origin) -> Result<String> {
    let body = format::write(schedule)?;
    let fields = toml::to_string(&Fields {
        schedule: digest(&body)?,
        origin: origin.clone(),
    })?;
    let mut text = format!("{TITLE}\n");
    for line in fields.lines() {
        let space = if line.is_empty() { "" } else { " " };
        text.extend([PREFIX, space, line, "\n"]);
    }
    Ok(format!("{text}\n{body}"))
}

pub(crate) fn write(file: &Path, schedule: &Schedule, origin: &Origin) -> Result<()> {
    std::fs::write(file, text(schedule, origin)?).with_context(|| file.display().to_string())
}

/// Reads a schedule with or without a header. The file is read once: it may be a pipe.
pub(crate) fn read(file: &Path) -> Result<ScheduleFile> {
    let text = read_text(file)?;
    let header = header(&text);
    let schedule = parse_schedule(file, &text).map_err(|error| match &header {
        Ok(Some(header)) => anyhow!("{error}\n  it was saved by {}", header.origin.build),
        Ok(None) | Err(_) => anyhow!(error),
    })?;
    Ok(ScheduleFile {
        schedule,
        header,
        text,
    })
}

fn header(text: &str) -> Result<Option<Header>> {
    let mut lines = text.lines().map(str::trim_start);
    let Some(index) = lines.position(|line| line.trim_end() == TITLE) else {
        return match text.lines().position(is_header_field) {
            Some(index) => Err(anyhow!(
                "the header in line {} lacks its first line, `{TITLE}`, and is ignored; restore or delete it",
                index + 1
            )),
            None => Ok(None),
        };
    };
    let lines: Vec<_> = lines
        .map_while(|line| line.strip_prefix(PREFIX))
        .map(|line| line.strip_prefix(' ').unwrap_or(line))
        .collect();
    let fields = toml::from_str::<Fields>(&lines.join("\n")).map_err(|error| {
        anyhow!(
            "the header in line {} is damaged ({}) and is ignored; restore or delete it",
            index + 1,
            error.message().trim()
        )
    })?;
    Ok(Some(Header {
        edited: fields.schedule != digest(text)?,
        origin: fields.origin,
    }))
}

fn is_header_field(line: &str) -> bool {
    let field = line.trim_start().strip_prefix(PREFIX);
    field.is_some_and(|field| field.contains('=') && field.parse::<toml::Table>().is_ok())
}

/// A hash of a schedule's values. Layout, comments, name and story do not affect a run.
fn digest(text: &str) -> Result<String> {
    let mut table: toml::Table = text.parse()?;
    table.retain(|key, _| !matches!(key, "name" | "story"));
    let mut values = serde_json::to_value(table)?;
    values.sort_all_objects();
    Ok(format!("{:016x}", fnv(&values.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: &str = "format = 1\nrules = 1\nseed = 1\nservers = [{ name = \"s1\" }]\n";

    #[test]
    fn no_message_escapes_the_header() {
        let schedule = format::read("a", SMALL).unwrap();
        let long = "ä".repeat(format::TEXT_MAX);
        for message in [
            "a\nseed = 2\n\n  b ",
            "\r\n\0\u{7f}",
            "\"\"\"'''\\",
            TITLE,
            &long,
        ] {
            let origin = Origin::new("direct", &schedule, &Err(message.to_owned()), Some(7));
            let text = text(&schedule, &origin).unwrap();
            assert_eq!(format::read("a", &text).unwrap(), schedule);
            assert_eq!(header(&text).unwrap().unwrap().origin, origin);
        }
    }

    /// Otherwise files of other versions would look edited.
    #[test]
    fn digest_of_sorted_json() {
        let json = r#"{"format":1,"rules":1,"seed":1,"servers":[{"name":"s1"}]}"#;
        assert_eq!(digest(SMALL).unwrap(), format!("{:016x}", fnv(json)));
    }
}
