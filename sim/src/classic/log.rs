//! What happened in a run of the baseline, to whom and when.

use super::gossip::MemberId;
use crate::trace::observation::NodeId;
use doyen_core::time::Time;
use std::fmt;

/// Why a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopReason {
    Killed,
    ContextEnded,
    /// It learned from gossip that it is Down.
    Downed,
    OldestAlone,
    WithoutOldest,
}

/// Something that one process did, or that happened to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Happening {
    Started,
    Stopped(StopReason),
    Paused(bool),
    FormedCluster,
    Up,
    /// Its own failure detector suspects a member (`true`), or no longer does.
    Suspects(MemberId, bool),
    Downs(MemberId),
    Removes(MemberId),
    Singleton(bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Process(NodeId, Happening),
    /// The fault of this index and kind begins (`true`) or ends.
    Fault(usize, &'static str, bool),
}

/// The entries of a run. It is displayed with one on each line.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Log {
    /// The name of each node.
    pub(super) names: Vec<String>,
    /// The time is `None` before the schedule's time zero.
    pub(super) entries: Vec<(Option<Time>, Entry)>,
}

impl Log {
    fn name(&self, node: NodeId) -> &str {
        &self.names[usize::from(node.0)]
    }

    fn predicate(&self, happening: Happening) -> String {
        let name = |member: MemberId| self.name(member.node);
        let text = match happening {
            Happening::Started => "starts",
            Happening::Stopped(StopReason::Killed) => "is killed",
            Happening::Stopped(StopReason::ContextEnded) => "exits: its context has ended",
            Happening::Stopped(StopReason::Downed) => "shuts down: it was downed",
            Happening::Stopped(StopReason::OldestAlone) => {
                "shuts down: it is the oldest, and alone"
            }
            Happening::Stopped(StopReason::WithoutOldest) => {
                "shuts down: it is not on the side of the oldest"
            }
            Happening::Paused(true) => "is paused",
            Happening::Paused(false) => "resumes",
            Happening::FormedCluster => "forms a new cluster",
            Happening::Up => "is Up",
            Happening::Suspects(member, true) => &format!("marks {} unreachable", name(member)),
            Happening::Suspects(member, false) => &format!("marks {} reachable", name(member)),
            Happening::Downs(member) => &format!("downs {}", name(member)),
            Happening::Removes(member) => &format!("removes {}", name(member)),
            Happening::Singleton(true) => "starts the singleton",
            Happening::Singleton(false) => "stops the singleton",
        };
        text.to_owned()
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, entry) in &self.entries {
            let at = at.map_or_else(|| "before".to_owned(), |at| at.to_string());
            write!(f, "{at:>9}  ")?;
            match *entry {
                Entry::Process(node, happening) => {
                    writeln!(f, "{} {}", self.name(node), self.predicate(happening))?;
                }
                Entry::Fault(index, kind, true) => writeln!(f, "faults[{index}] ({kind}) begins")?,
                Entry::Fault(index, kind, false) => writeln!(f, "faults[{index}] ({kind}) ends")?,
            }
        }
        Ok(())
    }
}
