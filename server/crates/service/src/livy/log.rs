//! The log of a batch or a session, as numbered lines: Doyen's notes, the stored log, and the cause of the end.
//!
//! A number always means the same line, at every server. So a line is shown only once it is whole, and
//! the cause only once the stored log is complete.

use crate::limits::{Share, charge};
use crate::logs::lines::Lines;
use crate::logs::{LogState, Owner};
use crate::{Error, Service};
use doyen_core::jobs::livy::{Report, State};
use doyen_core::records::livy::Kind;
use serde::{Deserialize, Serialize};

/// The lines of a response without `size`.
const SIZE_DEFAULT: u64 = 100;

/// The lines that a client asks for.
#[derive(Clone, Copy)]
pub struct LineRange {
    /// Without it, the last lines.
    pub from: Option<u64>,
    pub size: u64,
}

impl LineRange {
    /// What an object shows of its log.
    pub(crate) const TAIL: Self = Self {
        from: None,
        size: 10,
    };

    /// From Livy's parameters: a negative `from` is none, and a negative `size` is all.
    pub fn new(from: Option<i32>, size: Option<i32>) -> Self {
        Self {
            from: from.and_then(|from| u64::try_from(from).ok()),
            size: size.map_or(SIZE_DEFAULT, |size| u64::try_from(size).unwrap_or(u64::MAX)),
        }
    }
}

/// A part of a log.
pub struct LogPage {
    /// The number of its first line.
    pub from: u64,
    /// The lines of the whole log so far.
    pub total: u64,
    pub lines: Vec<String>,
}

/// The head of a log, in the details of its object's record.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Notes {
    pub(super) notes: Vec<String>,
}

/// A log at one moment.
pub(crate) struct Log {
    head: Vec<String>,
    stored: Option<Lines>,
    tail: Vec<String>,
    /// The object has ended, and no line is added any more.
    pub(crate) is_complete: bool,
}

/// [`Log::is_complete`], without a read of the binary store.
pub(super) async fn is_complete(service: &Service, report: &Report) -> Result<bool, Error> {
    Ok(match (&report.state, owner(report)) {
        (State::Ended(_), Some(owner)) => Lines::state_of(service, &owner).await? != LogState::Open,
        (State::Ended(_), None) => true,
        _ => false,
    })
}

/// Whose stored log it shows. Once there is one, it stays the same.
fn owner(report: &Report) -> Option<Owner> {
    let record = &report.object;
    let context = || Owner::Context(record.context.clone());
    match (record.id.kind, &record.job) {
        (Kind::Batch, Some(job)) => Some(Owner::Job(job.clone())),
        // Its context did not start.
        (Kind::Batch, None) => matches!(report.state, State::Ended(_)).then(context),
        // The log of a shared context is not for everybody who may run a job there.
        (Kind::Session, _) => {
            let exists = report.context.is_some() || report.state != State::Starting;
            (record.owns_context && exists).then(context)
        }
    }
}

/// Counts the last lines of a listed object and their JSON, unless they are as short as usual.
pub(super) fn charge_tail(memory: &Share, lines: &[String]) -> Result<(), Error> {
    const USUAL_BYTES: usize = 2_048;
    let bytes: usize = lines.iter().map(String::len).sum();
    charge(memory, 2 * bytes.saturating_sub(USUAL_BYTES))
}

pub(super) fn note(text: &str) -> String {
    format!("[doyen: {}]", text.replace(['\n', '\r'], " "))
}

impl Log {
    pub(crate) async fn open(service: &Service, report: &Report) -> Result<Self, Error> {
        let Notes { notes } =
            Notes::deserialize(&report.object.details).unwrap_or_else(|_| Notes {
                notes: vec!["the notes of this log are damaged".to_owned()],
            });
        let stored = match owner(report) {
            Some(owner) => Some(Lines::open(service, owner).await?),
            None => None,
        };
        let state = stored.as_ref().map_or(LogState::Complete, Lines::state);
        let end = match &report.state {
            State::Ended(end) if state != LogState::Open => Some(end),
            _ => None,
        };
        let lost = end
            .filter(|_| state == LogState::Truncated)
            .map(|_| crate::logs::TRUNCATED);
        let cause = end
            .map(|end| end.cause.as_str())
            .filter(|cause| !cause.is_empty());
        Ok(Self {
            head: notes.iter().map(|text| note(text)).collect(),
            stored,
            tail: lost.into_iter().chain(cause).map(note).collect(),
            is_complete: end.is_some(),
        })
    }

    pub(crate) async fn page(&self, service: &Service, range: LineRange) -> Result<LogPage, Error> {
        let stored_from = self.head.len() as u64;
        let tail_from = stored_from + self.stored.as_ref().map_or(0, Lines::total);
        let total = tail_from + self.tail.len() as u64;
        let from = range.from.unwrap_or(total.saturating_sub(range.size));
        let wanted = from..from.saturating_add(range.size).min(total);
        let notes = |notes: &[String], first: u64| -> Vec<String> {
            let numbered = (first..).zip(notes);
            let shown = numbered.filter(|(number, _)| wanted.contains(number));
            shown.map(|(_, line)| line.clone()).collect()
        };
        let mut page = LogPage {
            from,
            total,
            lines: notes(&self.head, 0),
        };
        let start = wanted.start.max(stored_from);
        let end = wanted.end.min(tail_from);
        if let Some(stored) = self.stored.as_ref().filter(|_| start < end) {
            let part = stored.read(service, start - stored_from..end - stored_from);
            let (first, lines) = part.await?;
            let first = first + stored_from;
            let count = lines.len() as u64;
            if first > start {
                // The lines before were dropped, and a page has no gap.
                (page.from, page.lines) = (first, Vec::new());
            }
            page.lines.extend(lines);
            if first + count < end {
                return Ok(page);
            }
        }
        page.lines.extend(notes(&self.tail, tail_from));
        Ok(page)
    }
}
