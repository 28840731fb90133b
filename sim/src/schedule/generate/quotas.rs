//! Gives the requests of a run to users with small quotas, and lets them race for the last places.

use super::stream::Stream;
use crate::schedule::model::{At, Request, Schedule, ScheduledRequest, Target};
use crate::schedule::quotas::{QUOTAS, ScheduledQuota};
use doyen_core::records::quota::Resource;

/// The members of the teams.
const USERS: [&str; 3] = ["ann@etl", "bob@etl", "cy@ml"];

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    let mut quota = |role: Option<&str>, users: &[&str]| ScheduledQuota {
        role: role.map(str::to_owned),
        users: users.iter().map(|user| (*user).to_owned()).collect(),
        limits: Resource::ALL
            .map(|resource| (resource, stream.between(1, 3)))
            .into(),
    };
    let quotas = [
        quota(None, &USERS[..1]),
        quota(None, &USERS[2..]),
        quota(Some("etl"), &USERS[..2]),
    ];
    let quotas = toml::Value::try_from(quotas).ok();
    schedule
        .rest
        .extend(quotas.map(|quotas| (QUOTAS.to_owned(), quotas)));
    let requests = schedule.workload.iter().enumerate();
    let rivals: Vec<ScheduledRequest> = requests
        .filter_map(|(number, request)| rival(schedule, request, number, stream))
        .collect();
    schedule.workload.extend(rivals);
    let seed = schedule.seed;
    for request in &mut schedule.workload {
        // An idempotency key belongs to one user.
        let user = match &request.key {
            Some(key) => Stream::of(seed, key).pick(&USERS),
            None => stream.pick(&USERS),
        };
        if let Some(user) = user.filter(|_| request.options().user.is_none()) {
            request.set_options(|options| options.user = Some((*user).to_owned()));
        }
    }
}

/// A request like this one, at about the same time and at any server.
fn rival(
    schedule: &Schedule,
    request: &ScheduledRequest,
    number: usize,
    stream: &mut Stream,
) -> Option<ScheduledRequest> {
    let mut what = request.what.clone();
    match &mut what {
        Request::CreateContext { context: name } | Request::Submit { job: name, .. } => {
            *name = format!("rival{number}");
        }
        Request::UploadData { .. } => {}
        _ => return None,
    }
    let of = Target::Named(stream.pick(&schedule.servers)?.name.clone());
    let at = At(request.at.0 + stream.time(At(0), At::from_millis(3)).0);
    let at = at.min(schedule.phases.heal);
    let mut rival = ScheduledRequest::new(at, of, what);
    rival.set_options(|options| options.fit = request.options().fit);
    stream.percent(60).then_some(rival)
}
