//! The report on a configuration: its keys that are understood, unknown, without effect or invalid.

use super::hocon::fault::{Fault, Sources, cut};

use serde::Serialize;
use std::fmt;
use std::path::Path;

/// Something that keeps the program from starting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// `FILE:LINE:COLUMN`, when it was written somewhere.
    pub place: Option<String>,
    /// The key.
    pub key: Option<String>,
    /// What is wrong, and what to do.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(place) = &self.place {
            write!(f, "{place}: ")?;
        }
        if let Some(key) = &self.key {
            write!(f, "{key}: ")?;
        }
        f.write_str(&self.message)
    }
}

/// A syntax error, before any key was read.
pub(super) fn problem(sources: &Sources, file: Option<&Path>, fault: &Fault) -> Problem {
    let place = fault.origin.map(|origin| sources.place(origin));
    let whole = || file.map(|file| file.display().to_string());
    Problem {
        place: place.or_else(whole),
        key: None,
        message: fault.message.clone(),
    }
}

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase", tag = "from", content = "place")]
pub enum Source {
    /// It is the default.
    Default,
    /// A file, as `FILE:LINE:COLUMN`.
    File(String),
    /// `--set` of the command line.
    #[serde(rename = "command line")]
    CommandLine(String),
}

impl Source {
    pub(super) fn of(place: String) -> Self {
        if place.starts_with("--") {
            Self::CommandLine(place)
        } else {
            Self::File(place)
        }
    }

    /// The place, unless the value is the default.
    #[must_use]
    pub fn place(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::File(place) | Self::CommandLine(place) => Some(place),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(place) => f.write_str(place),
            Self::CommandLine(_) => f.write_str("command line"),
        }
    }
}

/// A value that is used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Understood {
    /// Its key.
    pub key: String,
    /// Its value, for display.
    pub value: String,
    /// Where it comes from.
    pub source: Source,
}

/// An unknown key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Unknown {
    /// The key.
    pub key: String,
    /// `FILE:LINE:COLUMN`.
    pub place: String,
    /// The known key that was most likely meant.
    pub hint: Option<String>,
}

/// A known key that has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Aside {
    /// The key.
    pub key: String,
    /// `FILE:LINE:COLUMN`.
    pub place: String,
    /// Why it has no effect, or none yet.
    pub reason: String,
}

/// All findings about a configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// What keeps the program from starting.
    pub errors: Vec<Problem>,
    /// Values in use, sorted by key.
    pub understood: Vec<Understood>,
    /// Unknown keys. They are ignored.
    pub unknown: Vec<Unknown>,
    /// Keys that are read and ignored.
    pub without_effect: Vec<Aside>,
    /// Keys of features that are not built yet, where going on without them does no harm.
    pub not_built: Vec<Aside>,
    /// What an operator should know.
    pub notes: Vec<String>,
}

impl Report {
    /// Shortens long texts of the configuration in the findings.
    pub(super) fn cut(&mut self) {
        let messages = self.errors.iter_mut().map(|entry| &mut entry.message);
        let keys = self.unknown.iter_mut().map(|entry| &mut entry.key);
        for text in messages.chain(keys).chain(&mut self.notes) {
            *text = cut(std::mem::take(text));
        }
    }

    /// Adds a default that the table of keys does not have, since it depends on the machine.
    pub(crate) fn describe_default(&mut self, key: &str, value: String) {
        let at = self
            .understood
            .partition_point(|row| row.key.as_str() < key);
        let row = Understood {
            key: key.to_owned(),
            value,
            source: Source::Default,
        };
        self.understood.insert(at, row);
    }

    /// Everything but errors and values, one line each: what a server logs as warnings at start.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let unknown = self.unknown.iter().map(|entry| match &entry.hint {
            Some(hint) => format!(
                "{}: unknown key {}; did you mean {hint}?",
                entry.place, entry.key
            ),
            None => format!("{}: unknown key {}", entry.place, entry.key),
        });
        let ignored = self.without_effect.iter().map(|entry| {
            format!(
                "{}: {} has no effect: {}",
                entry.place, entry.key, entry.reason
            )
        });
        let later = self.not_built.iter().map(|entry| {
            format!(
                "{}: {} is not supported yet: {}",
                entry.place, entry.key, entry.reason
            )
        });
        let notes = self.notes.iter().cloned();
        unknown.chain(ignored).chain(later).chain(notes).collect()
    }
}

/// Everything that keeps a configuration from being used, at once; exit code 2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors(pub Vec<Problem>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, problem) in self.0.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            write!(f, "{problem}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigErrors {}
