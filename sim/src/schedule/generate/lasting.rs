//! Adds a phase in which some faults stay unchanged for longer than `lasting_service` waits.

use super::stream::Stream;
use crate::schedule::check::TIME_MAX;
use crate::schedule::model::{At, Fault, FaultKind, Schedule, Target, Topology};
use crate::schedule::second_fault::{SecondFault, last_change, offsets};
use crate::schedule::{delays, fairness};
use doyen_core::config::Times;

const OUTAGES_MAX: usize = 30;

/// Postpones the heal. The faults that do not stay end when they would have.
pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    let times = fairness::slowest(schedule);
    let names = schedule.servers.iter().map(|server| server.name.clone());
    let mut servers: Vec<_> = names.map(Target::Named).collect();
    stream.shuffle(&mut servers);
    let has_partition = servers.len() > 1 && stream.percent(70);
    let faults = &mut schedule.faults;
    let start = schedule.phases.heal;
    for fault in faults.iter_mut() {
        if may_stay(&fault.kind) && stream.percent(if has_partition { 15 } else { 70 }) {
            fault.until = None;
        } else if fault.lasts() {
            fault.until.get_or_insert(start);
        }
    }
    let at = stream.time(start, start.after(times.join_retry));
    if has_partition {
        faults.extend(partition(at, &servers, &times, stream));
    } else if stream.percent(40) {
        // All die, and one returns to bootstrap the cluster again.
        let crash = |target| Fault::new(at, FaultKind::Crash { target });
        let mut crashes = servers.iter().cloned().map(crash);
        faults.extend(
            crashes
                .next()
                .map(|crash| crash.until(at.after(times.unreachable_after()))),
        );
        faults.extend(crashes);
    }
    let others = servers.len().saturating_sub(1);
    let limit = delays::resolution(&times, others.max(1)) + delays::bootstrap(&times, others);
    let heal = last_change(faults).max(start).after(limit * 5 / 4);
    let heal = heal.rounded_up().min(At(TIME_MAX.0 / 2)).max(start);
    if stream.percent(if has_partition { 15 } else { 50 }) {
        faults.extend(brief_outages(at, &times, stream));
    }
    faults.retain(|fault| fault.at < heal && fault.until.is_none_or(|until| until <= heal));
    faults.sort_by_key(|fault| fault.at);
    schedule.phases.heal = heal;
}

const fn may_stay(kind: &FaultKind) -> bool {
    matches!(
        kind,
        FaultKind::Cut { .. }
            | FaultKind::Crash { .. }
            | FaultKind::Pause { .. }
            | FaultKind::StoreAway { .. }
    )
}

/// Two or three sides, and one or two more faults near the resolver's timers.
fn partition(at: At, servers: &[Target], times: &Times, stream: &mut Stream) -> Vec<Fault> {
    let count = servers.len().min(2 + usize::from(stream.percent(30)));
    let mut sides = vec![Vec::new(); count];
    for (index, server) in servers.iter().enumerate() {
        let side = if index < count {
            index
        } else {
            stream.index(count)
        };
        sides[side].push(server.clone());
    }
    let topology = Topology::Sides(sides.clone());
    let refuses = stream.percent(20);
    let mut faults = vec![Fault::new(at, FaultKind::Cut { topology, refuses })];
    let offsets = offsets(times);
    for _ in 0..=u8::from(stream.percent(25)) {
        let near = at.after(offsets[stream.index(offsets.len())]);
        let at = stream.time(near, near.after(times.member_heartbeat_interval()));
        let target = servers[stream.index(servers.len())].clone();
        let second = SecondFault::ALL[stream.index(SecondFault::ALL.len())];
        faults.extend(second.faults(at, target, &sides, times));
    }
    faults
}

fn brief_outages(from: At, times: &Times, stream: &mut Stream) -> Vec<Fault> {
    let length = stream.time(At::from_millis(300), At(0).after(delays::BRIEF_OUTAGE));
    let shortest = length.after(delays::outage_recovery(times) * 2);
    let period = stream.time(shortest, At(shortest.0 * 2)).duration();
    let kind = FaultKind::StoreAway {
        targets: Vec::new(),
        refuses: stream.percent(50),
    };
    let starts = (1..=OUTAGES_MAX).map(|number| from.after(delays::repeated(period, number)));
    starts
        .map(|at| Fault::new(at, kind.clone()).until(at.after(length.duration())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::check::check;
    use crate::schedule::generate::generate;
    use crate::schedule::generate::profile::Profile;

    #[test]
    fn most_faults_outlast_the_limit() {
        let profile: Profile = toml::from_str("weights.lasting = 100").unwrap();
        let profile = profile.validate().unwrap();
        let holds = |seed: &u64| {
            let schedule = generate(*seed, &profile);
            check(&schedule).unwrap();
            let limit = delays::resolution(&fairness::slowest(&schedule), 1);
            let mut staying = schedule.faults.iter().filter(|fault| fault.until.is_none());
            staying
                .any(|fault| may_stay(&fault.kind) && fault.at.after(limit) < schedule.phases.heal)
        };
        assert!((0..200).filter(holds).count() > 140);
    }
}
