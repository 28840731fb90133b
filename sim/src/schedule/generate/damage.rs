//! Adds a store that goes back or loses a record of the cluster, and work for the repaired site.

use super::only::{RECORD_LOST, STORE_ROLLBACK};
use super::profile::Profile;
use super::stream::Stream;
use super::task_crash_points::ACTIONS;
use super::warm_up::FORMED;
use crate::schedule::model::{
    At, CrashAction, Family, Fault, FaultKind, OperationKind, Request, Schedule, ScheduledRequest,
    Target,
};
use std::time::Duration;

/// More commits than the repair of a generated site needs.
const REPAIR_COMMITS_MAX: u32 = 24;

/// Postpones the heal until after the repair.
pub(super) fn add(schedule: &mut Schedule, profile: &Profile, stream: &mut Stream) {
    let at = stream.time(FORMED, schedule.phases.heal.max(FORMED));
    let repair = at.after(
        stream
            .time(At::from_millis(1), At::from_secs(25))
            .duration(),
    );
    let goes_back = stream.percent(65) || profile.excludes(RECORD_LOST);
    let kind = if goes_back && !profile.excludes(STORE_ROLLBACK) {
        let by = match stream.percent(30) {
            true => stream.span(At::from_millis(10), at),
            false => stream.time(At::from_millis(10), at),
        };
        FaultKind::StoreRollback { by }
    } else {
        let record = Family::OF_CLUSTER[stream.index(Family::OF_CLUSTER.len())];
        FaultKind::RecordLost { record }
    };
    let heal = schedule
        .phases
        .heal
        .max(repair.after(Duration::from_secs(5)).rounded_up());
    schedule.phases.heal = heal;
    for _ in 0..stream.below(3) {
        let from = stream.time(At(at.0.saturating_sub(At::from_secs(4).0)), at);
        let until = stream.time(at.after(Duration::from_millis(1)), heal);
        let fault = Fault::new(from, hindrance(schedule, stream));
        schedule.faults.push(fault.until(until));
    }
    let mut damage = Fault::new(at, kind).until(repair);
    if stream.percent(50) {
        damage.set_options(|options| options.detected = Some(true));
    }
    if damage.options().is_detected() {
        interrupt_repair(schedule, at, stream);
    }
    schedule.faults.push(damage);
    schedule.faults.sort_by_key(|fault| fault.at);
    let job = Request::Submit {
        context: "repaired".to_owned(),
        job: "repaired".to_owned(),
        lasts: At::from_millis(100),
        sync: false,
        fails: false,
        invalid: false,
        adhoc: true,
    };
    let submission =
        ScheduledRequest::new(heal.after(Duration::from_secs(10)), Target::FirstSeed, job);
    schedule.workload.push(submission);
    schedule.workload.sort_by_key(|request| request.at);
}

/// Aims a crash point at any step of the repair, in each server that may carry it out.
fn interrupt_repair(schedule: &mut Schedule, at: At, stream: &mut Stream) {
    for server in &schedule.servers {
        if stream.percent(30) {
            continue;
        }
        let kind = FaultKind::AtAct {
            target: Target::Named(server.name.clone()),
            act: OperationKind::Commit,
            nth: stream.between_u32(1, REPAIR_COMMITS_MAX),
            what: stream
                .weighted(&ACTIONS[..9])
                .unwrap_or(CrashAction::KillAfter),
            writes: None,
        };
        let mut fault = Fault::new(at, kind).until(schedule.phases.heal);
        fault.set_options(|options| options.background = Some(true));
        schedule.faults.push(fault);
    }
}

/// A fault that keeps processes from seeing the damage when it happens.
fn hindrance(schedule: &Schedule, stream: &mut Stream) -> FaultKind {
    let drivers = schedule
        .workload
        .iter()
        .filter_map(|request| match &request.what {
            Request::CreateContext { context } => Some(Target::DriverOf(context.clone())),
            _ => None,
        });
    let servers = [Target::SingletonHost, Target::Oldest, Target::Youngest];
    let targets: Vec<_> = drivers.take(2).chain(servers).collect();
    let target = targets[stream.index(targets.len())].clone();
    match stream.below(5) {
        0 => FaultKind::CrashAll { drivers: false },
        1 => FaultKind::Crash { target },
        2 => FaultKind::Pause { target },
        3 => FaultKind::StoreAway {
            targets: vec![target],
            refuses: stream.percent(50),
        },
        _ => FaultKind::AtAct {
            target,
            act: OperationKind::Commit,
            nth: 1,
            what: CrashAction::PauseBefore,
            writes: None,
        },
    }
}

#[cfg(test)]
mod tests {
    use crate::schedule::check::check;
    use crate::schedule::generate::generate;
    use crate::schedule::generate::profile::{Profile, ValidProfile};
    use crate::schedule::properties::Tag;

    #[test]
    fn only_on_request_and_once() {
        let profile: Profile = toml::from_str("weights = { damage = 100, overload = 0 }").unwrap();
        let profile = profile.validate().unwrap();
        for seed in 0..200 {
            let default = generate(seed, &ValidProfile::default());
            assert!(
                !default
                    .faults
                    .iter()
                    .any(|fault| fault.kind.is(Tag::Damage))
            );
            let mut schedule = generate(seed, &profile);
            check(&schedule).unwrap();
            let faults = &mut schedule.faults;
            let index = faults
                .iter()
                .position(|fault| fault.kind.is(Tag::Damage))
                .unwrap();
            faults.insert(index, faults[index].clone());
            assert!(check(&schedule).unwrap_err().what.contains("at most one"));
        }
    }
}
