//! Adds Livy's batches and sessions to a run: around its faults, and with some faults of their own.

use super::features::{add_request, around};
use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{At, Fault, FaultKind, Request, Schedule, Target};

const fn millis(millis: u64) -> At {
    At::from_millis(millis)
}

const fn plus(at: At, more: At) -> At {
    At(at.0 + more.0)
}

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    let heal = schedule.phases.heal;
    let mut moments: Vec<At> = schedule.faults.iter().map(|fault| fault.at).collect();
    moments.push(plus(FORMED, millis(2_000)));
    let moment = |stream: &mut Stream| {
        let near = stream.pick(&moments).copied().unwrap_or(FORMED);
        around(plus(near, millis(100)), millis(400), heal, stream)
    };
    for number in 1..=stream.between(1, 4) {
        let at = moment(stream);
        add_batch(schedule, at, &format!("batch{number}"), stream);
        disturb(schedule, at, stream);
    }
    for number in 1..=stream.between(0, 2) {
        let at = At(moment(stream).0.saturating_sub(2_000_000)).max(FORMED);
        let session = format!("session{number}");
        let at = add_session(schedule, at, &session, stream);
        let at = plus(at, stream.time(millis(800), millis(2_500)));
        disturb(schedule, at, stream);
        add_statements(schedule, at, &session, stream);
    }
}

/// Commits lose their responses from just before this time, or a server crashes just after it.
fn disturb(schedule: &mut Schedule, at: At, stream: &mut Stream) {
    let (from, kind) = match stream.below(5) {
        0 => {
            let targets = Vec::new();
            let permille = 400;
            let kind = FaultKind::AnswersLost { targets, permille };
            (At(at.0.saturating_sub(1_000)), kind)
        }
        1 => {
            let target = Target::SingletonHost;
            let delay = stream.span(millis(1), millis(500));
            (plus(at, delay), FaultKind::Crash { target })
        }
        _ => return,
    };
    let until = plus(from, stream.span(millis(500), millis(4_000))).min(schedule.phases.heal);
    if from < until {
        schedule.faults.push(Fault::new(from, kind).until(until));
    }
}

/// Some objects compete for one name.
fn name(stream: &mut Stream) -> String {
    if stream.percent(30) { "nightly" } else { "" }.to_owned()
}

fn add_batch(schedule: &mut Schedule, at: At, batch: &str, stream: &mut Stream) {
    let create = Request::CreateBatch {
        batch: batch.to_owned(),
        name: name(stream),
        lasts: stream.span(millis(5), millis(3_000)),
        fails: stream.percent(20),
    };
    add_request(schedule, at, create, stream);
    let object = || batch.to_owned();
    if stream.percent(50) {
        let later = plus(at, stream.span(millis(5), millis(4_000)));
        add_request(
            schedule,
            later,
            Request::ReadLivy { object: object() },
            stream,
        );
    }
    if stream.percent(45) {
        let later = plus(at, stream.span(millis(5), millis(3_000)));
        add_request(
            schedule,
            later,
            Request::DeleteLivy { object: object() },
            stream,
        );
    }
}

/// Returns the time at which the session is created.
fn add_session(schedule: &mut Schedule, at: At, session: &str, stream: &mut Stream) -> At {
    let contexts = schedule
        .workload
        .iter()
        .filter_map(|request| match &request.what {
            Request::CreateContext { context } => {
                Some((plus(request.at, millis(500)), context.clone()))
            }
            _ => None,
        });
    let attached = stream.pick(&contexts.collect::<Vec<_>>()).cloned();
    let (exists, context) = attached.filter(|_| stream.percent(50)).unwrap_or_default();
    // A session would never expire in a run whose clock steps back far enough.
    let jumps = schedule
        .faults
        .iter()
        .any(|fault| matches!(fault.kind, FaultKind::StampStep { .. }));
    let timeout = stream.time(millis(1_000), millis(4_000));
    let (heartbeat_timeout, idle_timeout) = match stream.below(4) {
        0 if !jumps => (timeout, At(0)),
        1 if !jumps => (At(0), timeout),
        _ => (At(0), At(0)),
    };
    let create = Request::CreateSession {
        session: session.to_owned(),
        name: name(stream),
        context,
        heartbeat_timeout,
        idle_timeout,
    };
    add_request(schedule, at.max(exists), create, stream);
    at.max(exists)
}

/// Most statements come in a burst, at random servers.
fn add_statements(schedule: &mut Schedule, mut at: At, session: &str, stream: &mut Stream) {
    let session = || session.to_owned();
    for number in 1..=stream.between(1, 8) {
        let statement = || format!("cell{number}");
        let post = Request::PostStatement {
            session: session(),
            statement: statement(),
            lasts: stream.span(millis(2), millis(4_000)),
        };
        add_request(schedule, at, post, stream);
        let later = plus(at, stream.span(millis(5), millis(1_000)));
        let session = session();
        let statement = statement();
        match stream.below(4) {
            0 => add_request(
                schedule,
                later,
                Request::CancelStatement { session, statement },
                stream,
            ),
            1 => add_request(
                schedule,
                later,
                Request::ReadLivy { object: session },
                stream,
            ),
            _ => {}
        }
        let gap = if stream.percent(70) { 3 } else { 1_500 };
        at = plus(at, stream.time(At(0), millis(gap)));
    }
    if stream.percent(50) {
        let later = plus(at, stream.span(millis(5), millis(4_000)));
        add_request(
            schedule,
            later,
            Request::DeleteLivy { object: session() },
            stream,
        );
    }
}
