//! Aims crash points at the background tasks that the requests of a run start.

use super::stream::Stream;
use crate::schedule::model::{
    At, CrashAction, Family, Fault, FaultKind, ObjectKind, OperationKind, Request, Schedule,
    ScheduledRequest, Target,
};
use crate::schedule::quotas::QUOTAS;

/// The last three are for commits only.
pub(super) const ACTIONS: [(CrashAction, u32); 10] = [
    (CrashAction::KillBefore, 2),
    (CrashAction::KillAfter, 4),
    (CrashAction::PauseBefore, 4),
    (CrashAction::PauseAfter, 2),
    (CrashAction::LoseAnswer, 5),
    (CrashAction::ActLate, 4),
    (CrashAction::StoreLost, 1),
    (CrashAction::Never, 3),
    (CrashAction::CommitsFail, 1),
    (CrashAction::StampLeaps, 1),
];

/// An operation that a task is likely to begin soon after a time.
struct Aim {
    at: At,
    /// `None` if any server may run the task.
    target: Option<Target>,
    /// `None` for an effect.
    writes: Option<Family>,
}

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    let heal = schedule.phases.heal;
    let aims = schedule
        .workload
        .iter()
        .flat_map(|request| aims(request, schedule));
    let aims: Vec<Aim> = aims.filter(|aim| aim.at < heal).collect();
    for _ in 0..stream.between(1, 3) {
        let Some(aim) = stream.pick(&aims) else {
            return;
        };
        let (act, nth, actions) = match aim.writes {
            _ if stream.percent(15) => {
                (OperationKind::Read, stream.between_u32(1, 6), &ACTIONS[..7])
            }
            Some(_) => (
                OperationKind::Commit,
                1 + u32::from(stream.percent(25)),
                &ACTIONS[..],
            ),
            None => (OperationKind::Effect, 1, &ACTIONS[..7]),
        };
        let what = stream.weighted(actions).unwrap_or(CrashAction::KillAfter);
        let writes = aim.writes.filter(|_| act == OperationKind::Commit);
        let until = At(aim.at.0 + stream.span(At::from_secs(1), At::from_secs(12)).0).min(heal);
        let servers = schedule
            .servers
            .iter()
            .map(|server| Target::Named(server.name.clone()));
        let targets = match &aim.target {
            Some(target) => vec![target.clone()],
            None => servers.filter(|_| stream.percent(70)).collect(),
        };
        for target in targets {
            let kind = FaultKind::AtAct {
                target,
                act,
                nth,
                what,
                writes,
            };
            let mut fault = Fault::new(aim.at, kind).until(until);
            fault.set_options(|options| options.background = Some(true));
            schedule.faults.push(fault);
        }
    }
}

fn aims(request: &ScheduledRequest, schedule: &Schedule) -> Vec<Aim> {
    let aim = |target: &Target, writes| Aim {
        at: request.at,
        target: Some(target.clone()),
        writes,
    };
    let anywhere = |after: At, writes| Aim {
        at: At(request.at.0 + after.0),
        target: None,
        writes,
    };
    let options = request.options();
    let holder = Target::SingletonHost;
    let mut aims = Vec::new();
    aims.extend(written_by(request).map(|family| aim(&request.of, Some(family))));
    match &request.what {
        Request::Submit { context, lasts, .. } => {
            if options.callback.is_some() {
                let delivery = [Some(Family::Callback), None, Some(Family::Done)];
                aims.extend(delivery.map(|writes| anywhere(*lasts, writes)));
            }
            let creation = Request::CreateContext {
                context: context.clone(),
            };
            if options.binary.is_some()
                && schedule
                    .workload
                    .iter()
                    .any(|request| request.what == creation)
            {
                aims.push(aim(
                    &Target::DriverOf(context.clone()),
                    Some(Family::Observe),
                ));
            }
        }
        // The holder's reconciler continues these requests.
        Request::CreateBatch { .. } => {
            aims.extend([Family::LivyBatch, Family::Job].map(|family| aim(&holder, Some(family))));
        }
        Request::CreateSession { .. } | Request::PostStatement { .. } => {
            aims.push(aim(&holder, Some(Family::LivySession)));
        }
        // The sweep deletes the objects of a binary, and the request those of data files.
        Request::DeleteBinary { .. } => aims.push(aim(&holder, None)),
        Request::DeleteData { .. } => aims.push(aim(&request.of, None)),
        Request::UploadData { .. } if schedule.rest.contains_key(QUOTAS) => {
            aims.push(aim(&request.of, Some(Family::Quota)));
        }
        _ => {}
    }
    if options.uses_manager() {
        aims.push(anywhere(At(0), None));
    }
    aims
}

/// What a task of the server that receives this request writes.
fn written_by(request: &ScheduledRequest) -> Option<Family> {
    Some(match &request.what {
        Request::Submit { .. } if request.options().callback.is_some() => Family::Callback,
        Request::UploadBinary { .. } | Request::DeleteBinary { .. } => Family::Binary,
        Request::UploadData { .. }
        | Request::DeleteData { .. }
        | Request::DeleteDataFile { .. } => Family::Data,
        Request::UploadApplicationFile { .. } => Family::Uploads,
        Request::Grant { object, .. } | Request::HandOver { object, .. } => match object {
            ObjectKind::Context => Family::ContextGrants,
            ObjectKind::Binary => Family::Binary,
            ObjectKind::DataFile => Family::Data,
        },
        Request::CreateBatch { .. } => Family::LivyBatch,
        Request::CreateSession { .. } | Request::CancelStatement { .. } => Family::LivySession,
        Request::PostStatement { .. } => Family::LivyStatement,
        Request::DeleteLivy { .. } => Family::Call,
        _ => return None,
    })
}
