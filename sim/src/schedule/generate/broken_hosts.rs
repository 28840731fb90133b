//! Breaks the hosts of some servers, or of all, while contexts and ad-hoc jobs are placed.

use super::features::add_request;
use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{At, Fault, FaultKind, LaunchFault, Request, Schedule, Target};
use crate::schedule::options::StatedLease;
use doyen_core::records::restart::RestartWhen;

const FAULTS: [(LaunchFault, u32); 4] = [
    (LaunchFault::NoRoom, 4),
    (LaunchFault::DiskFull, 2),
    (LaunchFault::NoEngine, 2),
    (LaunchFault::Dying, 1),
];

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    let heal = schedule.phases.heal;
    let middle = At(heal.0 / 2);
    if middle <= FORMED {
        return;
    }
    for server in &schedule.servers {
        let target = Target::Named(server.name.clone());
        let at = stream.time(FORMED, middle);
        let until = At(middle.0 + 1_000);
        let until = stream.time(until, heal);
        let how = stream.weighted(&FAULTS).filter(|_| stream.percent(55));
        let fault = how.map(|how| Fault::new(at, FaultKind::Launches { target, how }).until(until));
        schedule.faults.extend(fault);
    }
    for number in 1..=stream.between(3, 8) {
        let at = stream.time(FORMED, heal);
        let context = format!("h{number}");
        let what = match stream.percent(30) {
            true => Request::CreateContext { context },
            false => Request::Submit {
                job: context.clone(),
                context,
                lasts: At::from_millis(200),
                sync: stream.percent(50),
                adhoc: true,
                fails: stream.percent(20),
                invalid: false,
            },
        };
        add_request(schedule, at, what, stream);
        let Some(request) = schedule.workload.last_mut() else {
            continue;
        };
        let placement = ("doyen.placement".to_owned(), "spread".into());
        request.set_options(|options| options.settings = Some(toml::Table::from_iter([placement])));
        if stream.percent(25) {
            request.set_options(|options| options.restart = Some(RestartWhen::OnFailure));
            request.set_options(|options| options.lease = Some(StatedLease::from_secs(10)));
        }
    }
}
