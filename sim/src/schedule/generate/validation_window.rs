//! Moves faults into the few milliseconds in which an engine validates a job. A random time would
//! almost never hit them.

use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{At, Fault, FaultKind, Request, ScheduledRequest, Target};

/// The time from a job's submission to the start of its code, without faults.
const VALIDATED: At = At::from_millis(25);

/// Moves half of the engine deaths to just after a submission to that engine, before `heal`.
pub(super) fn aim(
    faults: &mut [Fault],
    workload: &[ScheduledRequest],
    heal: At,
    stream: &mut Stream,
) {
    for fault in faults.iter_mut().filter(|fault| fault.until.is_none()) {
        let FaultKind::EngineDeath {
            target: Target::DriverOf(name),
        } = &fault.kind
        else {
            continue;
        };
        let is_for_it = |request: &&ScheduledRequest| {
            let in_time = request.at >= FORMED && request.at.0.saturating_add(VALIDATED.0) < heal.0;
            in_time && matches!(&request.what, Request::Submit { context, .. } if context == name)
        };
        let jobs: Vec<&ScheduledRequest> = workload.iter().filter(is_for_it).collect();
        if let Some(job) = stream.pick(&jobs).filter(|_| stream.percent(50)) {
            let later = stream.time(At::from_millis(1), VALIDATED);
            fault.at = At(job.at.0.saturating_add(later.0));
        }
    }
    faults.sort_by_key(|fault| fault.at);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_deaths_follow_submissions() {
        let submit = |seconds, context: &str| {
            let what = Request::Submit {
                context: context.to_owned(),
                job: String::new(),
                lasts: At(0),
                sync: false,
                fails: false,
                invalid: false,
                adhoc: false,
            };
            ScheduledRequest::new(At::from_secs(seconds), Target::FirstSeed, what)
        };
        let workload = [submit(5, "c1"), submit(7, "c2"), submit(30, "c1")];
        let target = Target::DriverOf("c1".to_owned());
        let death = Fault::new(At::from_secs(9), FaultKind::EngineDeath { target });
        let mut faults = vec![death.clone(); 100];
        let heal = At::from_secs(20);
        aim(&mut faults, &workload, heal, &mut Stream::of(1, "aim"));
        faults.retain(|fault| *fault != death);
        assert!((30..70).contains(&faults.len()), "{}", faults.len());
        let validated = At::from_millis(5_001)..=At::from_millis(5_025);
        assert!(faults.iter().all(|fault| validated.contains(&fault.at)));
    }
}
