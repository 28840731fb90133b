//! What is drawn: lanes, spans, moments and arrows, serialised into the page.

use serde::Serialize;

#[doc(hidden)]
pub use self::{
    IncarnationSpan as Life, Omissions as LeftOut, ViewSample as Thought, ViolationMark as Wrong,
};

/// The number of an item, its place in [`Picture::items`].
pub type ItemId = usize;

/// A run, ready to be drawn. Times are simulated microseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Picture {
    /// The schedule's name.
    pub name: String,
    /// The schedule's story, if it has one.
    pub story: String,
    /// The schedule, as its file.
    pub schedule: String,
    /// The backend that ran it.
    pub engine: String,
    /// The end of the run.
    pub end: u64,
    /// A lane for each node.
    pub lanes: Vec<Lane>,
    /// When each phase began.
    pub phases: Vec<(u64, String)>,
    /// The tenures of the singleton, in order.
    pub tenures: Vec<Tenure>,
    /// The injected faults.
    pub faults: Vec<FaultBand>,
    /// Everything that happened, in order.
    pub items: Vec<Item>,
    /// How many items were dropped for the page's limit.
    pub left_out: Omissions,
    /// How many heartbeats arrived; they are not drawn one by one.
    pub beats: usize,
    /// The violation, if any.
    pub violation: Option<ViolationMark>,
    /// Why a run without a violation did not end as expected; otherwise empty.
    pub remark: String,
}

/// One node and its successive processes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Lane {
    /// Its name.
    pub name: String,
    /// `server` or `driver`.
    pub role: String,
    /// Its incarnations.
    pub lives: Vec<IncarnationSpan>,
    /// When it was paused or suspended.
    pub pauses: Vec<(u64, u64)>,
    /// Its view of the cluster, each time it changed.
    pub thoughts: Vec<ViewSample>,
}

/// One incarnation of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct IncarnationSpan {
    /// Its incarnation.
    pub incarnation: String,
    /// When it began.
    pub from: u64,
    /// When it ended; the end of the run when it did not.
    pub to: u64,
    /// How it ended; empty when it did not.
    pub ended: String,
}

/// A process's view of itself and the cluster, from a time on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ViewSample {
    /// Its start.
    pub at: u64,
    /// Its own status: `Up`, …; empty when it knows none.
    pub status: String,
    /// Its place in the order of age, 0 for the oldest.
    pub age: Option<usize>,
    /// The epoch that it knows.
    pub epoch: u64,
    /// The lane of the holder that it knows.
    pub holder: Option<usize>,
    /// The generation that it knows.
    pub generation: u64,
    /// Whether it should be sent requests.
    pub ready: bool,
    /// The lanes that it considers unreachable.
    pub unreachable: Vec<usize>,
}

/// One tenure of the singleton, as the store has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tenure {
    /// Its epoch.
    pub epoch: u64,
    /// The holder's lane.
    pub lane: Option<usize>,
    /// Its start.
    pub from: u64,
    /// Its end.
    pub to: u64,
}

/// A fault and the lanes that it hits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FaultBand {
    /// Its description.
    pub what: String,
    /// Its kind, as in the schedule.
    pub kind: String,
    /// Its start.
    pub from: u64,
    /// Its end; equal to `from` for an instantaneous fault.
    pub to: u64,
    /// The lanes that it hits; empty if its targets matched no process.
    pub lanes: Vec<usize>,
    /// Whether it hits all processes.
    pub everybody: bool,
}

/// The kind of an item; the page draws and filters by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ItemKind {
    /// A message, from one lane to another.
    Message,
    /// A transaction that the store carried out.
    Accepted,
    /// A transaction that the store refused.
    Refused,
    /// An effect outside the cluster: launches, kills, engines, jobs.
    Deed,
    /// An event that a process logs.
    Event,
    /// A client's request.
    Call,
    /// The answer to it.
    Answer,
    /// An output that was never performed.
    Lost,
    /// A process panicked or spins.
    Broken,
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Item {
    /// Its time; for a message, when it was sent.
    pub at: u64,
    /// Its lane; for a message, the sender's.
    pub lane: usize,
    /// Its kind.
    pub kind: ItemKind,
    /// Its description in one line.
    pub text: String,
    /// The details, shown when it is selected.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// For a message, the receiver's lane.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<usize>,
    /// For a message, when it arrived, if it did. For a transaction, when it was sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// Its direct causes.
    pub causes: Vec<ItemId>,
    /// Whether it is part of what led to the violation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_slice: bool,
}

impl Item {
    /// An item without details or causes.
    pub(super) fn new(at: u64, lane: usize, kind: ItemKind, text: String) -> Self {
        Self {
            at,
            lane,
            kind,
            text,
            detail: String::new(),
            to: None,
            until: None,
            causes: Vec::new(),
            in_slice: false,
        }
    }
}

/// How many items were dropped from a picture.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Omissions {
    /// Routine messages: gossip and drivers' heartbeats.
    pub routine: usize,
    /// Other messages.
    pub messages: usize,
    /// Anything else.
    pub others: usize,
}

/// A violation, as the page shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ViolationMark {
    /// When it was detected.
    pub at: u64,
    /// The oracle that found it.
    pub oracle: String,
    /// Its description.
    pub what: String,
}
