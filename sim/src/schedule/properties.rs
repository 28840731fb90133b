//! What the simulator knows about each kind of fault, in one table: [`FaultKind::properties`].

use super::model::{CrashAction, FaultKind, Target, Topology};

/// What a disruption affects, as a bit set.
pub type Classes = u8;
/// The network between processes.
pub const NET: Classes = 1;
/// A process is paused.
pub const STOPPED: Classes = 1 << 1;
/// A process or an engine dies.
pub const DEATH: Classes = 1 << 2;
/// A clock.
pub const CLOCK: Classes = 1 << 3;
/// The store, or the network to it.
pub const STORE: Classes = 1 << 4;
/// The launcher.
pub const LAUNCH: Classes = 1 << 5;
/// A start or a graceful leave.
pub const ORDERLY: Classes = 1 << 6;
/// A process stopped itself, or was restarted after that.
pub const SELF: Classes = 1 << 7;
/// Every injected fault.
pub const ANY: Classes = 0x7f;

/// The properties of a fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Properties<'a> {
    /// The released name, with which schedules are written.
    pub(crate) name: &'static str,
    /// What it affects wherever it is aimed. [`FaultKind::classes`] adds what its targets imply.
    classes: Classes,
    pub(crate) timing: Timing,
    pub(crate) targets: Targets<'a>,
    pub(crate) classic: Classic,
    pub(crate) needs: Needs,
    tags: &'static [Tag],
}

/// How a fault extends in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timing {
    /// It is over at once, unless it has `until`.
    Momentary,
    /// It ends a process at once. A server restarts at `until`, and otherwise stays down.
    Exit,
    /// It has a duration of its own, and needs no `until`.
    Timed,
    /// It lasts until `until` or the heal.
    Lasting,
    /// The same, and it strikes repeatedly, perhaps at another node each time.
    Repeating,
}

/// What a fault is aimed at.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Targets<'a> {
    /// The paths of a topology.
    Paths(&'a Topology),
    /// The links from senders to receivers. An empty list means all nodes.
    Links(&'a Vec<Target>, &'a Vec<Target>),
    /// The connection from a sender to a receiver.
    Connection(&'a Target, &'a Target),
    /// These nodes, which it isolates.
    Isolated(&'a Vec<Target>),
    /// These clients of the store. An empty list means all.
    Clients(&'a Vec<Target>),
    /// A node, whether or not it is running.
    Node(&'a Target),
    /// A node, if it is running.
    Process(&'a Target),
    /// A node, if it is a running driver.
    Driver(&'a Target),
    /// Every running server, and with `true` every driver.
    Servers(bool),
    /// The store or the cluster manager itself, which all processes share.
    Shared,
}

/// What the baseline `classic` does with a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Classic {
    Applied,
    /// Its membership and singleton lack the mechanism. The run warns of that.
    Ignored,
    /// It would mean something else there. The text gives the reason and the remedy.
    Refused(&'static str),
}

const COUNTS_OPERATIONS: Classic =
    Classic::Refused("which counts Doyen's operations: use `crash` or `pause` at a fixed time");

/// What a run must have for a fault to make sense.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Any cluster, also one with a user's service.
    Cluster,
    /// The job server: its drivers, or its repair of the store.
    JobServer,
}

/// A further property that oracles rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tag {
    /// Nothing changes between its start and its end.
    Steady,
    /// With a single target, it may cost at most one server.
    Local,
    /// It may end every server.
    Fatal,
    /// It makes a link or the store fail, as opposed to degrading it.
    Outage,
    /// The store's clock jumps.
    StoreClock,
    /// The store loses committed writes.
    Damage,
}

impl FaultKind {
    /// The table of all faults. It has no wildcard, so a new kind needs a row.
    #[rustfmt::skip]
    pub(crate) const fn properties(&self) -> Properties<'_> {
        use {Classic::*, Needs::*, Tag::*, Targets::*, Timing::*};
        let (name, classes, timing, targets, classic, needs, tags): (_, _, _, _, _, _, &[Tag]) = match self {
            Self::Cut { topology, .. } =>         ("cut",            NET,     Lasting,   Paths(topology),      Applied, Cluster,   &[Steady, Local, Outage]),
            Self::Flap { topology, .. } =>        ("flap",           NET,     Repeating, Paths(topology),      Applied, Cluster,   &[Local, Outage]),
            Self::Swizzle { targets, .. } =>      ("swizzle",        NET,     Repeating, Isolated(targets),    Applied, Cluster,   &[Outage]),
            Self::Link { from, to, .. } =>        ("link",           NET,     Lasting,   Links(from, to),      Applied, Cluster,   &[Local]),
            Self::Replay { from, to } =>          ("replay",         NET,     Momentary,   Connection(from, to), Ignored, Cluster,   &[]),
            Self::Pause { target } =>             ("pause",          STOPPED, Lasting,   Process(target),      Applied, Cluster,   &[Local]),
            Self::Crash { target } =>             ("crash",          DEATH,   Exit,      Process(target),      Applied, Cluster,   &[Steady, Local]),
            Self::CrashLoop { target, .. } =>     ("crash-loop",     DEATH,   Repeating, Node(target),         Applied, Cluster,   &[Fatal]),
            Self::CrashAll { drivers } =>         ("crash-all",      DEATH,   Lasting,   Servers(*drivers),    Applied, Cluster,   &[Fatal]),
            Self::Leave { target } =>             ("leave",          ORDERLY, Exit,      Process(target),      Applied, Cluster,   &[]),
            Self::Start { target } =>             ("start",          ORDERLY, Momentary,   Node(target),         Applied, Cluster,   &[]),
            Self::ClockDrift { target, .. } =>    ("clock-drift",    CLOCK,   Lasting,   Process(target),      Applied, Cluster,   &[Local]),
            Self::ClockFreeze { target } =>       ("clock-freeze",   CLOCK,   Lasting,   Process(target),      Applied, Cluster,   &[Local]),
            Self::StampStep { .. } =>             ("stamp-step",     STORE,   Momentary,   Shared,               Ignored, Cluster,   &[Outage, StoreClock]),
            Self::StoreSlow { targets, .. } =>    ("store-slow",     STORE,   Lasting,   Clients(targets),     Ignored, Cluster,   &[Local]),
            Self::StoreAway { targets, .. } =>    ("store-away",     STORE,   Lasting,   Clients(targets),     Applied, Cluster,   &[Local, Outage]),
            Self::SessionLost { targets } =>      ("session-lost",   STORE,   Momentary,   Clients(targets),     Ignored, Cluster,   &[Local]),
            Self::AnswersLost { targets, .. } =>  ("answers-lost",   STORE,   Lasting,   Clients(targets),     Ignored, Cluster,   &[]),
            Self::EventsMerged { targets, .. } => ("events-merged",  STORE,   Lasting,   Clients(targets),     Ignored, Cluster,   &[]),
            Self::EngineDeath { target } =>       ("engine-death",   DEATH,   Momentary,   Driver(target),       Applied, JobServer, &[]),
            Self::Launches { target, .. } =>      ("launches",       LAUNCH,  Lasting,   Node(target),         Ignored, JobServer, &[]),
            Self::IgnoresTerm { target } =>       ("ignores-term",   LAUNCH,  Lasting,   Driver(target),       Ignored, JobServer, &[]),
            Self::PidReused { target } =>         ("pid-reused",     DEATH,   Momentary,   Driver(target),       Applied, JobServer, &[]),
            Self::DataLost { target } =>          ("data-lost",      LAUNCH,  Momentary,   Node(target),         Ignored, JobServer, &[]),
            Self::Manager { .. } =>               ("manager",        LAUNCH,  Lasting,   Shared,               Ignored, JobServer, &[]),
            Self::StoreRollback { .. } =>         ("store-rollback", STORE,   Lasting,   Shared,               Ignored, JobServer, &[Outage, Damage]),
            Self::RecordLost { .. } =>            ("record-lost",    STORE,   Lasting,   Shared,               Ignored, JobServer, &[Outage, Damage]),
            Self::ClockStep { target, suspended, .. } => {
                let (classes, timing) = if *suspended { (CLOCK | STOPPED, Timed) } else { (CLOCK, Momentary) };
                ("clock-step", classes, timing, Process(target), Applied, Cluster, &[Local])
            }
            Self::AtAct { target, what, .. } => {
                let (classes, tags) = of_action(*what);
                ("at-act", classes, Lasting, Process(target), COUNTS_OPERATIONS, Cluster, tags)
            }
        };
        Properties { name, classes, timing, targets, classic, needs, tags }
    }

    /// The released name of this kind, with which schedules are written.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.properties().name
    }

    /// What the fault affects. A partition that names the store affects that too.
    pub(crate) fn classes(&self) -> Classes {
        let properties = self.properties();
        let names_store = match properties.targets {
            Targets::Paths(topology) => topology.targets().contains(&&Target::Store),
            Targets::Isolated(targets) => targets.contains(&Target::Store),
            _ => false,
        };
        properties.classes | if names_store { STORE } else { 0 }
    }

    /// Whether the fault affects all processes, as opposed to the targets that it names.
    #[must_use]
    pub fn hits_everybody(&self) -> bool {
        match self.properties().targets {
            Targets::Links(from, to) => from.is_empty() && to.is_empty(),
            Targets::Clients(targets) => targets.is_empty(),
            // An isolated store is unavailable to all processes.
            Targets::Paths(topology) => {
                matches!(topology, Topology::Isolate(alone) if alone.contains(&Target::Store))
            }
            Targets::Shared => true,
            Targets::Connection(..)
            | Targets::Isolated(_)
            | Targets::Node(_)
            | Targets::Process(_)
            | Targets::Driver(_)
            | Targets::Servers(_) => false,
        }
    }

    pub(crate) fn is(&self, tag: Tag) -> bool {
        self.properties().tags.contains(&tag)
    }
}

impl<'a> Targets<'a> {
    /// Each target, with the key that names it in a schedule.
    pub(super) fn by_key(self) -> Vec<(&'static str, &'a Target)> {
        let under = |key, targets: &'a [Target]| targets.iter().map(move |target| (key, target));
        match self {
            Self::Paths(topology) => {
                let targets = topology.targets().into_iter();
                targets.map(|target| ("topology", target)).collect()
            }
            Self::Links(from, to) => under("from", from).chain(under("to", to)).collect(),
            Self::Connection(from, to) => vec![("from", from), ("to", to)],
            Self::Isolated(targets) | Self::Clients(targets) => under("targets", targets).collect(),
            Self::Node(target) | Self::Process(target) | Self::Driver(target) => {
                vec![("target", target)]
            }
            Self::Servers(_) | Self::Shared => Vec::new(),
        }
    }
}

/// The classes and tags of a crash point with this action.
const fn of_action(action: CrashAction) -> (Classes, &'static [Tag]) {
    match action {
        CrashAction::KillBefore | CrashAction::KillAfter => (DEATH, &[]),
        CrashAction::PauseBefore | CrashAction::PauseAfter => (STOPPED, &[]),
        // The operation may also be a message.
        CrashAction::LoseAnswer | CrashAction::ActLate => (STORE | NET | LAUNCH, &[]),
        CrashAction::Never | CrashAction::CommitsFail => (STORE, &[]),
        CrashAction::StoreLost => (STORE, &[Tag::Outage]),
        CrashAction::StampLeaps => (STORE, &[Tag::Outage, Tag::StoreClock]),
    }
}
