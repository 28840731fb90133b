//! Adds contexts of the configuration to a run, and resets around its faults and requests.

use super::features::{add_request, around};
use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{
    At, CrashAction, Family, Fault, FaultKind, OperationKind, Request, Schedule, Target,
};
use crate::schedule::users::ADMINISTRATOR;

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    // Clients create, use and delete `c1` too.
    let name = if stream.percent(30) { "c1" } else { "site" };
    for server in &mut schedule.servers {
        if stream.percent(80) {
            server.set_options(|options| options.contexts = Some(vec![name.to_owned()]));
            if server.start.0 + 1_000 < schedule.phases.heal.0 && stream.percent(5) {
                let target = Target::Named(server.name.clone());
                schedule
                    .faults
                    .push(lose_operations(target, At(server.start.0 + 1_000)));
            }
        }
    }
    let faults: Vec<At> = schedule.faults.iter().map(|fault| fault.at).collect();
    let requests: Vec<At> = schedule.workload.iter().map(|request| request.at).collect();
    let users: Vec<String> = schedule
        .workload
        .iter()
        .map(|request| request.options().user())
        .collect();
    for _ in 0..stream.between(1, 2) {
        let moments = if stream.percent(70) {
            &faults
        } else {
            &requests
        };
        let near = stream.pick(moments).copied().unwrap_or(FORMED);
        let at = around(near, At::from_millis(200), schedule.phases.heal, stream);
        let user = match stream.below(6) {
            0 => Some("stranger".to_owned()),
            1 | 2 => Some(ADMINISTRATOR.to_owned()),
            _ => stream.pick(&users).cloned(),
        };
        let background = stream.percent(25);
        add_request(schedule, at, Request::ResetContexts { background }, stream);
        if let (Some(reset), Some(user)) = (schedule.workload.last_mut(), user) {
            reset.set_options(|options| options.user = Some(user));
            if stream.percent(10) {
                schedule.faults.push(lose_operations(reset.of.clone(), at));
            }
        }
    }
}

/// From its next context operation on, a server's commits are lost until the heal.
fn lose_operations(target: Target, at: At) -> Fault {
    let kind = FaultKind::AtAct {
        target,
        act: OperationKind::Commit,
        nth: 1,
        what: CrashAction::CommitsFail,
        writes: Some(Family::Call),
    };
    Fault::new(at, kind)
}
