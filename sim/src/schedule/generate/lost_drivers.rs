//! Lets the servers of a run search their hosts for lost drivers, and loses one: it is paused until
//! its lease expires or its context is deleted by force, often while its server is down.

use super::features::add_request;
use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{At, Fault, FaultKind, Request, Schedule, Target};
use crate::schedule::options::{RequestOptions, StatedLease};
use doyen_core::records::restart::RestartWhen;

const CONTEXT: &str = "lost";
/// The shortest lease, and the holder's margin (E7).
const LEASE_EXPIRY: At = At::from_secs(20);

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    for server in &mut schedule.servers {
        let interval = At::from_secs(stream.between(2, 4));
        server.set_options(|options| options.search_interval = Some(interval));
    }
    let heal = schedule.phases.heal;
    let paused = stream.time(At::from_secs(4), At::from_secs(6));
    let after = |from: At, span: At| At(from.0 + span.0);
    let expires = after(paused, LEASE_EXPIRY) < heal && stream.percent(60);
    let lost = after(
        paused,
        if expires {
            LEASE_EXPIRY
        } else {
            At::from_secs(3)
        },
    );
    if lost >= heal {
        return;
    }
    let context = || CONTEXT.to_owned();
    add_request(
        schedule,
        FORMED,
        Request::CreateContext { context: context() },
        stream,
    );
    if expires {
        set_options(schedule, |options| {
            options.restart = Some(RestartWhen::OnFailure);
            options.lease = Some(StatedLease::from_secs(10));
        });
    } else {
        add_request(
            schedule,
            lost,
            Request::DeleteContext { context: context() },
            stream,
        );
        set_options(schedule, |options| options.force = Some(true));
    }
    let target = Target::DriverOf(context());
    schedule
        .faults
        .push(Fault::new(paused, FaultKind::Pause { target }));
    // Without a placement, the driver runs on the holder's host.
    if stream.percent(if expires { 30 } else { 80 }) {
        let target = Target::SingletonHost;
        let until = after(lost, stream.time(At(0), At::from_secs(3))).min(heal);
        schedule
            .faults
            .push(Fault::new(paused, FaultKind::Crash { target }).until(until));
    }
}

/// Sets options of the request that was added last.
fn set_options(schedule: &mut Schedule, set: impl FnOnce(&mut RequestOptions)) {
    if let Some(request) = schedule.workload.last_mut() {
        request.set_options(set);
    }
}
