//! Gives the servers small limits on runs, and adds bursts of ad-hoc jobs from several users, with
//! kills, time limits and faults of the holder.

use super::features::{add_request, around};
use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{At, Fault, FaultKind, Request, Schedule, Target};
use crate::schedule::options::StatedLease;
use doyen_core::records::restart::RestartWhen;
use doyen_core::records::run_queue::{Capacity, DriverDemand, RunQuota};
use doyen_core::records::time_limit;

const USERS: [&str; 3] = ["ann@etl", "bob@etl", "cy@ml"];
/// Shared contexts take 1 MiB each, so that the largest run fits beside all of them.
const MEMORY_MIB: u64 = 49;
const RUN_MIB: [u64; 4] = [10, 10, 20, 30];

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    let heal = schedule.phases.heal;
    let mut moments: Vec<At> = schedule.faults.iter().map(|fault| fault.at).collect();
    moments.push(At(FORMED.0 + 3_000_000));
    for burst in 1..=stream.between(1, 2) {
        let near = stream.pick(&moments).copied().unwrap_or(FORMED);
        let at = around(near, At::from_millis(1_000), heal, stream);
        add_burst(schedule, burst, at, stream);
        disturb(schedule, at, stream);
    }
    let capacity = |stream: &mut Stream| Capacity {
        runs: Some(stream.between_u32(1, 2)),
        memory_mib: Some(MEMORY_MIB),
    };
    for server in &mut schedule.servers {
        let drawn = capacity(stream);
        let own = stream.percent(70).then_some(drawn);
        server.set_options(|options| options.capacity = own);
    }
    let site = DriverDemand {
        memory_mib: 1,
        capacity: capacity(stream),
        queued_max: if stream.percent(20) { 3 } else { 100 },
        quotas: Vec::new(),
    };
    let has_sizes = stream.percent(50);
    let quota = stream.percent(30).then(|| stream.between_u32(1, 2));
    let seed = schedule.seed;
    for request in &mut schedule.workload {
        let mut demand = site.clone();
        if let Request::CreateBatch { batch: name, .. } | Request::Submit { job: name, .. } =
            &request.what
        {
            // Drawn by name, so that a request that is repeated under its key stays the same.
            let size = Stream::of(seed, &format!("memory {name}")).pick(&RUN_MIB);
            demand.memory_mib = size.copied().filter(|_| has_sizes).unwrap_or(RUN_MIB[0]);
            let is_limited = request.options().user().ends_with("@etl");
            let subject = "role etl".to_owned();
            let quota = quota.filter(|_| is_limited);
            demand
                .quotas
                .extend(quota.map(|limit| RunQuota { subject, limit }));
        }
        request.set_options(|options| options.demand = Some(demand));
    }
}

/// One user's backfill, with a few runs of the others at its end.
fn add_burst(schedule: &mut Schedule, burst: u64, at: At, stream: &mut Stream) {
    let count = stream.between(3, 9);
    let placement = stream.pick(&["spread", "spread", "pack", "local"]).copied();
    for number in 1..=count {
        let job = format!("r{burst}-{number}");
        let at = At(at.0 + number * 2_000);
        let is_limited = stream.percent(15);
        let what = Request::Submit {
            job: job.clone(),
            context: job.clone(),
            lasts: stream.time(At::from_millis(100), At::from_millis(2_500)),
            sync: stream.percent(15),
            adhoc: true,
            fails: stream.percent(10),
            invalid: stream.percent(5),
        };
        add_request(schedule, at, what, stream);
        let Some(request) = schedule.workload.last_mut() else {
            continue;
        };
        let placement = placement.map(|word| ("doyen.placement".to_owned(), word.into()));
        let limit = is_limited.then(|| (time_limit::SETTING.to_owned(), "500ms".into()));
        let user = stream.pick(&USERS).filter(|_| number + 2 > count);
        request.set_options(|options| {
            options.settings = Some(placement.into_iter().chain(limit).collect());
            options.user = Some((*user.unwrap_or(&USERS[0])).to_owned());
        });
        if stream.percent(15) {
            request.set_options(|options| options.restart = Some(RestartWhen::OnLoss));
            request.set_options(|options| options.lease = Some(StatedLease::from_secs(10)));
        }
        if stream.percent(15) {
            let at = At(at.0 + stream.time(At::from_millis(100), At::from_secs(3)).0);
            add_request(schedule, at, Request::Kill { job }, stream);
        }
    }
}

/// The holder fails, or commits lose their responses, while runs wait.
fn disturb(schedule: &mut Schedule, burst: At, stream: &mut Stream) {
    let heal = schedule.phases.heal;
    let at = around(At(burst.0 + 1_000_000), At::from_secs(1), heal, stream);
    let until = At(at.0 + stream.span(At::from_millis(200), At::from_secs(6)).0).min(heal);
    let targets = Vec::new();
    let permille = 400;
    let target = Target::SingletonHost;
    schedule.faults.push(match stream.below(4) {
        0 => Fault::new(at, FaultKind::Crash { target }).until(until),
        1 => Fault::new(at, FaultKind::AnswersLost { targets, permille }).until(until),
        _ => return,
    });
}
