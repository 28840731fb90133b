//! Adds a pool of warm spares to a run: servers that disagree on it, creations that fit it, and
//! spares that fail around their hand-out.

use super::features::{add_request, around};
use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{At, Fault, FaultKind, Request, Schedule, Target};
use crate::schedule::options::{POOL_NAME, PoolOption, REFUSAL_PERCENT};
use doyen_core::records::spare::slot_names;

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    let size = stream.between_u32(1, 3);
    add_pools(schedule, size, stream);
    let heal = schedule.phases.heal;
    let mut moments: Vec<At> = schedule.faults.iter().map(|fault| fault.at).collect();
    moments.push(At(FORMED.0 + 3_000_000));
    for burst in 1..=stream.between(1, 3) {
        let near = stream.pick(&moments).copied().unwrap_or(FORMED);
        let at = around(near, At::from_millis(300), heal, stream);
        for number in 1..=stream.between(1, 3) {
            let context = format!("w{burst}-{number}");
            let at = At(at.0 + stream.time(At(0), At::from_millis(10)).0);
            add_request(schedule, at, Request::CreateContext { context }, stream);
        }
        disturb(schedule, at, size, stream);
    }
    let seed = schedule.seed;
    for request in &mut schedule.workload {
        // Drawn by name, so that a request that is repeated under its key stays the same.
        let (Request::CreateContext { context: name }
        | Request::CreateBatch { batch: name, .. }
        | Request::CreateSession { session: name, .. }
        | Request::Submit {
            job: name,
            adhoc: true,
            ..
        }) = &request.what
        else {
            continue;
        };
        let has_master = request.options().uses_manager();
        let fits = !has_master && Stream::of(seed, &format!("fit {name}")).percent(85);
        request.set_options(|options| options.fit = Some(if fits { "a" } else { "c" }.to_owned()));
    }
}

/// In some runs a server has another template, another size or no pool, as during a rolling change.
fn add_pools(schedule: &mut Schedule, size: u32, stream: &mut Stream) {
    let disagree = stream.percent(50);
    let is_placed = stream.percent(60);
    let max_age = stream.percent(25).then_some(At::from_secs(20));
    let refusals = match Stream::of(schedule.seed, "refusals of spares").below(16) {
        0 => Some(60),
        1 => Some(100),
        _ => None,
    };
    let placement = is_placed.then(|| ("doyen.placement".to_owned(), "spread".into()));
    let refusals = refusals.map(|percent| (REFUSAL_PERCENT.to_owned(), percent.into()));
    let settings: toml::Table = placement.into_iter().chain(refusals).collect();
    for server in &mut schedule.servers {
        let (size, fit) = match stream.below(6) {
            0 if disagree => continue,
            1 if disagree => (size, "b"),
            2 if disagree => (size % 3 + 1, "a"),
            _ => (size, "a"),
        };
        let pool = PoolOption {
            size,
            fit: fit.to_owned(),
            max_age,
            settings: (!settings.is_empty()).then(|| settings.clone()),
        };
        server.set_options(|options| options.spares = Some(pool));
    }
}

/// A spare or the holder fails, or commits lose their responses, within milliseconds of a creation.
fn disturb(schedule: &mut Schedule, near: At, size: u32, stream: &mut Stream) {
    let names: Vec<String> = slot_names(POOL_NAME, size).collect();
    let spare = Target::DriverOf(stream.pick(&names).cloned().unwrap_or_default());
    let heal = schedule.phases.heal;
    let at = around(near, At::from_millis(15), heal, stream);
    let until = At(at.0 + stream.span(At::from_millis(200), At::from_secs(6)).0).min(heal);
    let targets = Vec::new();
    let permille = 400;
    let target = Target::SingletonHost;
    schedule.faults.push(match stream.below(6) {
        0 => Fault::new(at, FaultKind::Crash { target: spare }),
        1 => Fault::new(at, FaultKind::Pause { target: spare }).until(until),
        2 => Fault::new(at, FaultKind::Crash { target }).until(until),
        3 => Fault::new(at, FaultKind::AnswersLost { targets, permille }).until(until),
        _ => return,
    });
}
