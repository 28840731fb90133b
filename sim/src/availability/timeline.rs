//! What happened to the servers of a run, in terms that fit any cluster protocol.
//!
//! Doyen and the baseline both write a [`Timeline`], and [`measures`](super::measures) reads
//! nothing else, so both are measured in one way. Drivers are not recorded.

use crate::schedule::model::Schedule;
use doyen_core::time::Time;

/// A server's index in [`Schedule::servers`].
pub(crate) type ServerIndex = usize;

/// Why a server's process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// It was downed, by itself or by others.
    Downed,
    /// Anything else: it was killed, left gracefully, or gave up joining.
    Other,
}

/// What a process believes about the singleton.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Singleton {
    /// It does not hold it.
    #[default]
    NotHeld,
    /// It holds it, but does not serve context operations yet.
    Starting,
    /// It holds it and serves context operations.
    Serving,
}

/// One change. A server stands for its current process. Repeating the present state is harmless.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A new process started: not paused, not a member, without the singleton.
    Started(ServerIndex),
    /// The process ended.
    Stopped(ServerIndex, Exit),
    /// The process was paused (`true`) or resumed.
    Paused(ServerIndex, bool),
    /// The process became a member.
    Joined(ServerIndex),
    /// Some member, perhaps itself, decided to down the process, which may not know it yet.
    Downed(ServerIndex),
    /// The process changed its belief about the singleton.
    Believes(ServerIndex, Singleton),
    /// From now on the store accepts the singleton's writes only from this process; from none, if
    /// the holder's process has ended. Without fencing this never occurs, and it accepts all.
    Fenced(Option<ServerIndex>),
    /// Whether packets get from one server to another. Slow and lossy links work.
    Link {
        from: ServerIndex,
        to: ServerIndex,
        works: bool,
    },
    /// Whether the server's machine reaches the store.
    Store(ServerIndex, bool),
}

/// The changes of one run, in order of time. At first no process runs, and every link works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Timeline {
    /// The number of servers.
    pub(crate) servers: usize,
    /// The first fault, or the heal if there is none. Measuring starts here.
    pub(crate) from: Time,
    /// The schedule's end. A run that converges earlier keeps its last state until then.
    pub(crate) until: Time,
    pub(crate) changes: Vec<(Time, Change)>,
}

impl Timeline {
    /// An empty timeline for a run of this schedule.
    pub(crate) fn new(schedule: &Schedule) -> Self {
        let starts = schedule.faults.iter().map(|fault| fault.at.duration());
        let first_fault = starts.fold(schedule.phases.heal.duration(), Ord::min);
        Self {
            servers: schedule.servers.len(),
            from: Time::ZERO.after(first_fault),
            until: Time::ZERO.after(schedule.phases.end.duration()),
            changes: Vec::new(),
        }
    }

    /// Appends a change, which must not be earlier than the last.
    pub(crate) fn record(&mut self, at: Time, change: Change) {
        debug_assert!(self.changes.last().is_none_or(|(last, _)| *last <= at));
        self.changes.push((at, change));
    }
}

impl Change {
    /// The change in words, with the names of a schedule's servers.
    pub(crate) fn describe(self, schedule: &Schedule) -> String {
        let name = |server: ServerIndex| &schedule.servers[server].name;
        let (server, what) = match self {
            Self::Started(server) => (server, "starts"),
            Self::Stopped(server, Exit::Downed) => (server, "stops because it was downed"),
            Self::Stopped(server, Exit::Other) => (server, "stops"),
            Self::Paused(server, true) => (server, "is paused"),
            Self::Paused(server, false) => (server, "resumes"),
            Self::Joined(server) => (server, "becomes a member"),
            Self::Downed(server) => (server, "is downed"),
            Self::Believes(server, Singleton::NotHeld) => (server, "releases the singleton"),
            Self::Believes(server, Singleton::Starting) => (server, "takes the singleton"),
            Self::Believes(server, Singleton::Serving) => (server, "serves as the singleton"),
            Self::Fenced(Some(server)) => (server, "is the only holder that the store accepts"),
            Self::Fenced(None) => return "the store accepts no running holder".to_owned(),
            Self::Store(server, true) => (server, "reaches the store again"),
            Self::Store(server, false) => (server, "loses the store"),
            Self::Link { from, to, works } => {
                let what = if works { "works again" } else { "breaks" };
                return format!("the link from {} to {} {what}", name(from), name(to));
            }
        };
        format!("{} {what}", name(server))
    }
}
