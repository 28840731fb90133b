//! Shortens the time before the first fault, which costs as much to simulate as any other.

use super::stream::Stream;
use crate::schedule::model::{At, Schedule};

/// The cluster has formed by this time. Only faults that aim at the bootstrap come earlier.
pub(super) const FORMED: At = At::from_secs(3);
/// The latest time of the first fault.
const SOON: At = At::from_secs(10);

/// Moves the first fault earlier, or the heal if there is no fault, and shifts all later events
/// with it. Earlier events are compressed and keep their order.
pub(super) fn hasten(schedule: &mut Schedule, stream: &mut Stream) {
    let heal = schedule.phases.heal;
    let first = schedule.faults.iter().map(|fault| fault.at).min();
    let first = first.unwrap_or(heal);
    let soon = stream.time(FORMED, SOON);
    if first <= soon {
        return;
    }
    let moved = |at: At| {
        if at <= FORMED {
            at
        } else if at >= first {
            At(at.0.saturating_sub(first.0.saturating_sub(soon.0)))
        } else {
            closer(at, first, soon)
        }
    };
    for server in &mut schedule.servers {
        server.start = moved(server.start);
    }
    for request in &mut schedule.workload {
        request.at = moved(request.at);
    }
    for fault in &mut schedule.faults {
        fault.at = moved(fault.at);
        fault.until = fault.until.map(moved);
    }
    schedule.phases.heal = moved(heal);
}

/// Maps a time between [`FORMED`] and `first` to one between [`FORMED`] and `soon`, in whole
/// milliseconds.
fn closer(at: At, first: At, soon: At) -> At {
    let since = |at: At| at.0.saturating_sub(FORMED.0) / 1_000;
    let part = since(at).saturating_mul(since(soon));
    let millis = part.checked_div(since(first)).unwrap_or(0);
    At(FORMED.0.saturating_add(At::from_millis(millis).0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::fault::{Fault, FaultKind};
    use crate::schedule::generate::generate;
    use crate::schedule::generate::profile::ValidProfile;
    use crate::schedule::model::{Request, ScheduledRequest, Target};

    fn schedule(workload: Vec<ScheduledRequest>, faults: Vec<Fault>) -> Schedule {
        Schedule {
            workload,
            faults,
            ..generate(0, &ValidProfile::default())
        }
    }

    fn crash(at: u64) -> Fault {
        let target = Target::FirstSeed;
        Fault::new(At::from_secs(at), FaultKind::Crash { target }).until(At::from_secs(at + 5))
    }

    fn request(at: u64) -> ScheduledRequest {
        let context = "c1".to_owned();
        let what = Request::DeleteContext { context };
        ScheduledRequest::new(At::from_secs(at), Target::FirstSeed, what)
    }

    /// Everything else keeps its order and distance.
    #[test]
    fn late_first_fault_moves_forward() {
        let requests = [1, 4, 12, 21, 41].map(request).to_vec();
        let mut schedule = schedule(requests, [20, 25].map(crash).to_vec());
        schedule.phases.heal = At::from_secs(40);
        hasten(&mut schedule, &mut Stream::of(1, "hasten"));
        let first = schedule.faults[0].at;
        assert!((FORMED..=SOON).contains(&first), "{first:?}");
        let behind = |seconds: u64| At(first.0 + At::from_secs(seconds).0);
        assert_eq!(schedule.faults[0].until, Some(behind(5)));
        assert_eq!(schedule.faults[1].at, behind(5));
        assert_eq!(schedule.phases.heal, behind(20));
        let requests: Vec<At> = schedule.workload.iter().map(|request| request.at).collect();
        assert_eq!(requests[0], At::from_secs(1));
        assert_eq!([requests[3], requests[4]], [behind(1), behind(21)]);
        assert!(
            requests[1] < requests[2] && requests[2] < first,
            "{requests:?}"
        );
    }

    #[test]
    fn early_first_fault_stays() {
        let schedule = schedule(Vec::new(), [1, 30].map(crash).to_vec());
        let mut hastened = schedule.clone();
        hasten(&mut hastened, &mut Stream::of(1, "hasten"));
        assert_eq!(hastened, schedule);
    }
}
