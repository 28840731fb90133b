//! The history file: JSON Lines, a header and then one entry on each line.

use anyhow::{Context as _, Error, Result, anyhow, bail};
use serde::Deserialize;
use serde_json::Value;

/// The first line of the only version that there is.
const HEADER: &str = r#"{"format":"doyen-history","version":1}"#;
const REMEDY: &str = "correct the line; `doyen-sim history --help` shows the format";

#[derive(Debug, Deserialize)]
struct Header {
    format: String,
    version: u64,
}

/// One line after the header.
#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Entry {
    /// `POST /jobs`.
    Submit {
        sent_ms: u64,
        answered_ms: u64,
        context: String,
        /// Stands for the rest of the request: equal requests have equal names.
        name: String,
        key: Option<String>,
        outcome: SubmitOutcome,
    },
    /// `GET /jobs/<job>`.
    Read {
        sent_ms: u64,
        answered_ms: u64,
        job: String,
        outcome: ReadOutcome,
    },
    /// A job's code began to run. `key` is that of its submission.
    Run { job: String, key: Option<String> },
}

#[derive(Debug, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum SubmitOutcome {
    /// It has no status, because a 202 says `STARTED` even of a job that has ended.
    Accepted {
        job: String,
    },
    Refused {
        reason: String,
    },
    Unknown {
        #[serde(rename = "reason")]
        _reason: Option<String>,
    },
}

#[derive(Debug, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum ReadOutcome {
    Found {
        status: Status,
        attempt: Option<u32>,
        result: Option<Value>,
    },
    NotFound {},
    Unknown {
        #[serde(rename = "reason")]
        _reason: Option<String>,
    },
}

/// A job's `status` in the REST API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Status {
    Started,
    Queued,
    Running,
    Finished,
    Error,
    Killed,
}

impl Entry {
    /// When a request was sent and answered. A run has no time.
    pub(super) const fn times(&self) -> Option<(u64, u64)> {
        match self {
            Self::Submit {
                sent_ms,
                answered_ms,
                ..
            }
            | Self::Read {
                sent_ms,
                answered_ms,
                ..
            } => Some((*sent_ms, *answered_ms)),
            Self::Run { .. } => None,
        }
    }

    /// Whether it is a request whose client learned nothing.
    pub(super) const fn is_unknown(&self) -> bool {
        matches!(
            self,
            Self::Submit {
                outcome: SubmitOutcome::Unknown { .. },
                ..
            } | Self::Read {
                outcome: ReadOutcome::Unknown { .. },
                ..
            }
        )
    }
}

/// The entries of a file, each with the number of its line.
pub(super) fn read(file: &str, bytes: &[u8]) -> Result<Vec<(u64, Entry)>> {
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    let lines = (1..).zip(bytes.split(|byte| *byte == b'\n'));
    let mut lines = lines.filter(|(_, line)| !line.trim_ascii().is_empty());
    let Some((number, first)) = lines.next() else {
        bail!("{file} is empty; a history begins with the line {HEADER}");
    };
    check_header(first).with_context(|| format!("{file}:{number}"))?;
    lines
        .map(|(number, line)| match entry(line) {
            Ok(entry) => Ok((number, entry)),
            Err(why) => Err(anyhow!("{file}:{number}: {why:#}; {REMEDY}")),
        })
        .collect()
}

fn check_header(line: &[u8]) -> Result<()> {
    let header = serde_json::from_slice::<Header>(line).ok();
    let header = header.filter(|header| header.format == "doyen-history");
    match header.map(|header| header.version) {
        Some(1) => Ok(()),
        Some(version) => Err(anyhow!(
            "this doyen-sim reads histories of version 1, not {version}; use the release that wrote it"
        )),
        None => Err(anyhow!(
            "not a history, which is UTF-8 and begins with the line {HEADER}"
        )),
    }
}

fn entry(line: &[u8]) -> Result<Entry> {
    // The parser sees one line at a time, so it would call each of them line 1.
    let entry: Entry = serde_json::from_slice(line)
        .map_err(|error| Error::msg(error.to_string().replace("at line 1 column", "at column")))?;
    match entry.times() {
        Some((sent, answered)) if answered < sent => {
            Err(anyhow!("answered_ms {answered} is before sent_ms {sent}"))
        }
        _ => Ok(entry),
    }
}
