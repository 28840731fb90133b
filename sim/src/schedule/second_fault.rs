//! The faults that may follow a partition, and the times at which they matter most.

use super::delays::{extension, tolerated_stall};
use super::model::{At, Fault, FaultKind, Target, Topology};
use doyen_core::config::Times;
use std::time::Duration;

/// The distance from a timer's boundary. It is longer than a store operation.
const MARGIN: Duration = Duration::from_millis(100);

/// A fault during a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SecondFault {
    Crash,
    /// The longest stall that must not change which side survives.
    Stall,
    Isolation,
    StoreLoss,
    /// All servers lose the store, and one side has it back almost `detection` before the others.
    CommonOutage,
}

impl SecondFault {
    pub(crate) const ALL: [Self; 5] = [
        Self::Crash,
        Self::Stall,
        Self::Isolation,
        Self::StoreLoss,
        Self::CommonOutage,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Stall => "stall",
            Self::Isolation => "isolation",
            Self::StoreLoss => "store-loss",
            Self::CommonOutage => "common-outage",
        }
    }

    /// The faults that it adds to a schedule. After a common outage, the side of `target` recovers
    /// first.
    pub(crate) fn faults(
        self,
        at: At,
        target: Target,
        sides: &[Vec<Target>],
        times: &Times,
    ) -> Vec<Fault> {
        let refuses = false;
        let outage = |targets| Fault::new(at, FaultKind::StoreAway { targets, refuses });
        match self {
            Self::Crash => vec![Fault::new(at, FaultKind::Crash { target })],
            Self::Stall => {
                let until = at.after(tolerated_stall(times));
                vec![Fault::new(at, FaultKind::Pause { target }).until(until)]
            }
            Self::Isolation => {
                let topology = Topology::Isolate(vec![target]);
                vec![Fault::new(at, FaultKind::Cut { topology, refuses })]
            }
            Self::StoreLoss => vec![outage(vec![target])],
            Self::CommonOutage => {
                let first = at.after(extension(times));
                let last = first.after(times.unreachable_after().saturating_sub(MARGIN));
                let until = |side: &[Target]| if side.contains(&target) { first } else { last };
                sides
                    .iter()
                    .map(|side| outage(side.clone()).until(until(side)))
                    .collect()
            }
        }
    }
}

/// The times after the start of a partition that lie just before and after each timer's boundary.
pub(crate) fn offsets(times: &Times) -> Vec<Duration> {
    let decision = times.unreachable_after() + times.stable_after;
    let boundaries = [
        times.unreachable_after(),
        // A fault at these two is detected at the next two.
        times.stable_after,
        times.stable_after + times.downing_delay(),
        decision,
        decision + times.downing_delay(),
        decision + extension(times),
    ];
    // Timers run from the last heartbeat before the partition, so they fire up to one interval early.
    let around = |boundary: Duration| {
        [
            boundary.saturating_sub(times.member_heartbeat_interval() + MARGIN),
            boundary + MARGIN,
        ]
    };
    let mut offsets: Vec<_> = boundaries.into_iter().flat_map(around).collect();
    offsets.sort_unstable();
    offsets.dedup();
    offsets
}

/// When the last of these faults starts or ends.
pub(crate) fn last_change(faults: &[Fault]) -> At {
    let changes = faults.iter().map(|fault| fault.until.unwrap_or(fault.at));
    changes.max().unwrap_or_default()
}
