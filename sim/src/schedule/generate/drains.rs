//! Adds drains to a run, around its faults and requests. One server is never drained, so that all
//! work can end.

use super::features::{add_request, around};
use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{At, Request, Schedule};

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    let mut names: Vec<String> = schedule.servers.iter().map(|it| it.name.clone()).collect();
    let spared = stream.pick(&names).cloned();
    names.retain(|name| Some(name) != spared.as_ref());
    let faults = schedule.faults.iter().map(|fault| fault.at);
    let moments: Vec<At> = faults
        .chain(schedule.workload.iter().map(|request| request.at))
        .collect();
    for _ in 0..stream.between(2, 6) {
        let Some(server) = stream.pick(&names).cloned() else {
            return;
        };
        let near = stream.pick(&moments).copied().unwrap_or(FORMED);
        let at = around(near, At::from_millis(300), schedule.phases.heal, stream);
        if stream.percent(30) {
            let later = At(at.0 + stream.time(At(0), At::from_millis(2_000)).0);
            let server = server.clone();
            add_request(schedule, later, Request::UndoDrain { server }, stream);
        }
        let millis = stream.pick(&[None, Some(0), Some(1_000), Some(10_000)]);
        let timeout = millis.copied().flatten().map(At::from_millis);
        add_request(schedule, at, Request::Drain { server, timeout }, stream);
    }
}
