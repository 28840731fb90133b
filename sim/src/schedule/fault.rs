//! The faults of a schedule.

use super::crash_point::{CrashAction, Family, OperationKind};
use super::model::Rest;
use super::properties::Timing;
use super::tagged;
use super::words::{At, Target};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An injected fault.
#[derive(Clone, Debug, PartialEq)]
pub struct Fault {
    /// When the fault begins. It must be before `phases.heal`.
    pub at: At,
    /// When the fault ends. By default it lasts until the heal, or is instantaneous.
    pub until: Option<At>,
    /// The kind of fault, which determines its further keys.
    pub kind: FaultKind,
    /// Options, and keys that this release does not know.
    pub rest: Rest,
}

impl Fault {
    /// A fault without `until`: it is instantaneous, or lasts until the heal.
    #[must_use]
    pub fn new(at: At, kind: FaultKind) -> Self {
        Self {
            at,
            until: None,
            kind,
            rest: Rest::new(),
        }
    }

    /// The same fault, ending at this time.
    #[must_use]
    pub fn until(self, until: At) -> Self {
        Self {
            until: Some(until),
            ..self
        }
    }

    /// Whether the fault has a duration, as opposed to being instantaneous.
    #[must_use]
    pub const fn lasts(&self) -> bool {
        match self.kind.properties().timing {
            Timing::Momentary | Timing::Exit => self.until.is_some(),
            Timing::Timed | Timing::Lasting | Timing::Repeating => true,
        }
    }
}

impl Serialize for Fault {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut table = self.rest.clone();
        tagged::write("kind", &self.kind, &mut table).map_err(serde::ser::Error::custom)?;
        table.insert("at".to_owned(), self.at.to_string().into());
        if let Some(until) = self.until {
            table.insert("until".to_owned(), until.to_string().into());
        }
        table.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Fault {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        tagged::with(from, read)
    }
}

fn read(mut table: Rest) -> Result<Fault, tagged::TableError> {
    let at = tagged::need("at", &mut table)?;
    let until = tagged::take("until", &mut table)?;
    let (kind, rest) = tagged::read("kind", table)?;
    Ok(Fault {
        at,
        until,
        kind,
        rest,
    })
}

/// The kind of a fault. Roles among its targets are resolved when it begins, and for `flap` in
/// every period. A role that no node has at that moment is ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", rename_all_fields = "kebab-case")]
pub enum FaultKind {
    /// A network partition: packets between its sides are dropped.
    Cut {
        /// The paths that are cut.
        topology: Topology,
        /// A firewall resets connections instead of dropping packets.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        refuses: bool,
    },
    /// A partition that comes and goes.
    Flap {
        /// The paths that are cut.
        topology: Topology,
        /// A firewall resets connections instead of dropping packets.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        refuses: bool,
        /// The length of one cycle.
        period: At,
        /// How long the partition lasts at the start of each cycle.
        cut: At,
    },
    /// The targets are isolated one by one, and reconnected in random order.
    Swizzle {
        /// The processes to isolate.
        targets: Vec<Target>,
        /// The interval between two steps.
        step: At,
    },
    /// Links are slow and lossy in one direction. A lost packet delays the messages of a
    /// connection; a lost heartbeat is gone. On the madsim backend, `burst`, `duplicate` and
    /// `reorder` have no effect.
    Link {
        /// The senders; by default all.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        from: Vec<Target>,
        /// The receivers; by default all.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        to: Vec<Target>,
        /// The added latency.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        latency: At,
        /// The maximum random addition to it.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        jitter: At,
        /// Lost packets per thousand.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        loss: u32,
        /// The number of packets that are lost in a row.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        burst: u32,
        /// Duplicated heartbeats per thousand.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        duplicate: u32,
        /// Reordered heartbeats per thousand.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        reorder: u32,
    },
    /// Messages of a closed connection arrive again. No effect on the madsim backend, which uses
    /// TCP.
    Replay {
        /// The sender.
        from: Target,
        /// The receiver.
        to: Target,
    },
    /// SIGSTOP, and SIGCONT when the fault ends.
    Pause {
        /// The process to pause.
        target: Target,
    },
    /// `kill -9`. The process restarts at `until`.
    Crash {
        /// The process to kill.
        target: Target,
    },
    /// A process is killed repeatedly, and restarts at once each time.
    CrashLoop {
        /// The process to kill.
        target: Target,
        /// The interval between two kills.
        every: At,
    },
    /// All servers are killed. They restart when the fault ends.
    CrashAll {
        /// The drivers die too, as in a power failure.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        drivers: bool,
    },
    /// A server leaves gracefully. It restarts at `until`.
    Leave {
        /// The server that leaves.
        target: Target,
    },
    /// A server that is not running is started.
    Start {
        /// The server to start.
        target: Target,
    },
    /// A crash point: at a chosen operation a process is killed or paused, or the operation is lost
    /// or delayed.
    AtAct {
        /// The process whose operations are counted, from `at` on.
        target: Target,
        /// The kind of operation to count.
        act: OperationKind,
        /// Which occurrence triggers it, counted from 1.
        nth: u32,
        /// What happens then.
        what: CrashAction,
        /// Count only commits that write this kind of record.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        writes: Option<Family>,
    },
    /// A process's clock runs fast or slow.
    ClockDrift {
        /// The process.
        target: Target,
        /// The drift in parts per million; negative for a slow clock.
        ppm: i32,
    },
    /// A process's clock jumps ahead.
    ClockStep {
        /// The process.
        target: Target,
        /// The size of the jump.
        by: At,
        /// Its machine is suspended for that long, with all its processes.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        suspended: bool,
    },
    /// A process's clock stops.
    ClockFreeze {
        /// The process.
        target: Target,
    },
    /// The store's clock jumps.
    StampStep {
        /// The size of the jump in milliseconds; negative for a jump back.
        millis: i64,
    },
    /// Store operations take longer. With the store `zookeeper`, so does each record of a read.
    StoreSlow {
        /// The affected processes; by default all.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        targets: Vec<Target>,
        /// The added latency.
        latency: At,
    },
    /// The store does not respond.
    StoreAway {
        /// The affected processes; by default all.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        targets: Vec<Target>,
        /// Operations fail at once instead of timing out.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        refuses: bool,
    },
    /// Store sessions expire. Change notifications are lost until the watch is set again.
    SessionLost {
        /// The affected processes; by default all.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        targets: Vec<Target>,
    },
    /// Commits lose their responses. Some of these commits are applied late, and some never.
    AnswersLost {
        /// The affected processes; by default all.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        targets: Vec<Target>,
        /// Affected commits per thousand.
        permille: u32,
    },
    /// Change notifications of the store are merged with later ones.
    EventsMerged {
        /// The affected processes; by default all.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        targets: Vec<Target>,
        /// Merged notifications per thousand.
        permille: u32,
    },
    /// A driver's engine dies. Half of the time, its jobs are not reported.
    EngineDeath {
        /// The driver.
        target: Target,
    },
    /// A server's launches of drivers misbehave.
    Launches {
        /// The server.
        target: Target,
        /// How they misbehave.
        how: LaunchFault,
    },
    /// Engines that a driver starts from now on ignore SIGTERM.
    IgnoresTerm {
        /// The driver.
        target: Target,
    },
    /// A driver dies, and another process of its host gets its pid at once.
    PidReused {
        /// The driver.
        target: Target,
    },
    /// A host's data folder is emptied, including its lock files and watermark. A lock that is
    /// still held becomes invisible to others. During a `crash`, this gives a restart without
    /// state.
    DataLost {
        /// A process on that host.
        target: Target,
    },
    /// The cluster manager misbehaves. It has no effect unless a context has a `spark.master`.
    Manager {
        /// How it misbehaves.
        how: ManagerFault,
    },
    /// Damage: the store restarts with an earlier state. All sessions end, and operations on their
    /// way to it are lost. When the fault ends, the operator runs `doyen repair --force`.
    StoreRollback {
        /// The age of that state.
        by: At,
    },
    /// Damage: one of the cluster's records is deleted. When the fault ends, the operator runs
    /// `doyen repair --force`.
    RecordLost {
        /// `cluster`, `singleton`, `pulse`, `challenge` or `split`.
        record: Family,
    },
}

/// How the cluster manager misbehaves. It has three workers, and half of the executors outlive
/// their driver until they are killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ManagerFault {
    /// No submission gets a response, and half are accepted. Some lists and kills fail.
    LostResponses,
    /// Each submission makes two applications with one tag.
    Duplicates,
    /// Its lists show the state from when the fault began.
    StaleLists,
    /// Its lists omit two applications of three.
    FilteredLists,
    /// It is down. Afterwards it has forgotten what has ended or waits, and lists the rest up to 7
    /// s late.
    Restart,
    /// It places no driver.
    Full,
    /// It loses a worker, whose processes run on until the fault ends.
    WorkerUnreachable,
    /// It loses a worker, whose processes die.
    WorkerCrash,
}

impl ManagerFault {
    pub(crate) const ALL: [Self; 8] = [
        Self::LostResponses,
        Self::Duplicates,
        Self::StaleLists,
        Self::FilteredLists,
        Self::Restart,
        Self::Full,
        Self::WorkerUnreachable,
        Self::WorkerCrash,
    ];

    pub(crate) const fn loses_worker(self) -> bool {
        matches!(self, Self::WorkerUnreachable | Self::WorkerCrash)
    }
}

/// How a server's launches misbehave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LaunchFault {
    /// Launches are delayed by up to `driver-take`.
    Late,
    /// Each launch happens twice.
    Doubled,
    /// Launches happen, but are not reported.
    Unreported,
    /// Launches fail.
    Failing,
    /// The engine of a dead driver lives on until its keeper's timeout.
    Orphaned,
    /// Launches fail on a full disk, as do the engines and jobs of the server's drivers. The server
    /// reports its disk.
    DiskFull,
    /// Drivers die before they take their contexts.
    Dying,
    /// Drivers cannot start an engine, because of their host.
    NoEngine,
    /// New and running drivers have no room for the binaries of jobs.
    NoRoom,
}

/// The paths that a partition cuts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Topology {
    /// `{ sides = [["s1", "store"], ["s2", "s3"]] }`: the sides cannot reach each other. An unnamed
    /// node reaches all. The store is reachable from the sides that name it, or from all if none
    /// does.
    Sides(Vec<Vec<Target>>),
    /// `{ isolate = ["s1", "s2"] }`: each of these is cut off from all other nodes.
    Isolate(Vec<Target>),
    /// `{ one-way = [["s1"], ["s2", "s3"]] }`: the first group cannot reach the second. The other
    /// direction works.
    OneWay(Vec<Target>, Vec<Target>),
    /// `{ bridge = [["s1"], "s2", ["s3"]] }`: two sides that share one member.
    Bridge(Vec<Target>, Target, Vec<Target>),
    /// `"majorities-ring"`: the servers form a ring, and each reaches only a majority around
    /// itself.
    MajoritiesRing,
}

impl Topology {
    /// All targets that the topology names.
    #[must_use]
    pub fn targets(&self) -> Vec<&Target> {
        match self {
            Self::Sides(sides) => sides.iter().flatten().collect(),
            Self::Isolate(alone) => alone.iter().collect(),
            Self::OneWay(from, to) => from.iter().chain(to).collect(),
            Self::Bridge(left, middle, right) => left.iter().chain([middle]).chain(right).collect(),
            Self::MajoritiesRing => Vec::new(),
        }
    }
}

impl FaultKind {
    /// The fault's lists of targets, such as the sides of a partition or the ends of a link.
    pub(crate) fn lists_mut(&mut self) -> Vec<&mut Vec<Target>> {
        match self {
            Self::Cut { topology, .. } | Self::Flap { topology, .. } => match topology {
                Topology::Sides(sides) => sides.iter_mut().collect(),
                Topology::Isolate(alone) => vec![alone],
                Topology::OneWay(left, right) | Topology::Bridge(left, _, right) => {
                    vec![left, right]
                }
                Topology::MajoritiesRing => Vec::new(),
            },
            Self::Link { from, to, .. } => vec![from, to],
            Self::Swizzle { targets, .. }
            | Self::StoreSlow { targets, .. }
            | Self::StoreAway { targets, .. }
            | Self::SessionLost { targets }
            | Self::AnswersLost { targets, .. }
            | Self::EventsMerged { targets, .. } => vec![targets],
            Self::Replay { .. }
            | Self::Pause { .. }
            | Self::Crash { .. }
            | Self::CrashLoop { .. }
            | Self::CrashAll { .. }
            | Self::Leave { .. }
            | Self::Start { .. }
            | Self::AtAct { .. }
            | Self::ClockDrift { .. }
            | Self::ClockStep { .. }
            | Self::ClockFreeze { .. }
            | Self::StampStep { .. }
            | Self::EngineDeath { .. }
            | Self::Launches { .. }
            | Self::IgnoresTerm { .. }
            | Self::PidReused { .. }
            | Self::DataLost { .. }
            | Self::Manager { .. }
            | Self::StoreRollback { .. }
            | Self::RecordLost { .. } => Vec::new(),
        }
    }
}
