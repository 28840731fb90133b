//! Draws the options of requests: placement, time limits, restart policies, and deletions by force.

use super::combinations::RESTARTS;
use super::selection::{CALLBACKS, Selection};
use super::stream::Stream;
use crate::schedule::model::{Request, ScheduledRequest};
use crate::schedule::options::{CALLBACK_ATTEMPTS, StatedLease};
use doyen_core::records::restart::RestartWhen;

/// In two runs of five, gives most contexts a policy and forces some deletions. It draws by name, so
/// that a request that is repeated under its key stays the same.
pub(super) fn draw(workload: &mut [ScheduledRequest], run: Selection<'_>) {
    let Selection { seed, profile } = run;
    draw_settings(workload, seed);
    draw_pins(workload, seed);
    if run.has_part(CALLBACKS, 20) {
        draw_callbacks(workload, seed);
    }
    let is_wanted = profile.weights.contains_key(RESTARTS) && !profile.excludes(RESTARTS);
    if !is_wanted && !Stream::of(seed, "options").percent(40) {
        return;
    }
    for request in workload {
        let stream = |kind: &str, name: &str| Stream::of(seed, &format!("{kind} {name}"));
        match &request.what {
            Request::CreateContext { context: name }
            | Request::Submit {
                job: name,
                adhoc: true,
                ..
            } => {
                let mut stream = stream("policy", name);
                if stream.percent(80) {
                    give_policy(request, &mut stream);
                }
            }
            Request::DeleteContext { context } if stream("force", context).percent(40) => {
                request.set_options(|options| options.force = Some(true));
            }
            _ => {}
        }
    }
}

/// Most jobs have a callback, and some receivers fail.
fn draw_callbacks(workload: &mut [ScheduledRequest], seed: u64) {
    for request in workload {
        let Request::Submit { job, .. } = &request.what else {
            continue;
        };
        let choices = [
            (None, 3),
            (Some(0), 4),
            (Some(1), 2),
            (Some(CALLBACK_ATTEMPTS), 1),
        ];
        let errors = Stream::of(seed, &format!("callback {job}")).weighted(&choices);
        if let Some(errors) = errors.flatten() {
            request.set_options(|options| options.callback = Some(errors));
        }
    }
}

/// In half of the runs, servers check owners.
fn draw_pins(workload: &mut [ScheduledRequest], seed: u64) {
    if !Stream::of(seed, "owners").percent(50) {
        return;
    }
    for request in workload {
        request.set_options(|options| options.pinned = Some(true));
    }
}

/// In half of the runs, drivers get a placement, and some contexts get a time limit or end with a
/// job's error. The other runs send no settings, like gateways of release 0.1.
fn draw_settings(workload: &mut [ScheduledRequest], seed: u64) {
    if !Stream::of(seed, "placement").percent(50) {
        return;
    }
    for request in workload {
        let (Request::CreateContext { context: name }
        | Request::Submit {
            job: name,
            adhoc: true,
            ..
        }) = &request.what
        else {
            continue;
        };
        let mut stream = Stream::of(seed, &format!("settings {name}"));
        let mut settings = toml::Table::new();
        let placement = stream.weighted(&[("spread", 7), ("pack", 2), ("local", 1)]);
        settings.extend(placement.map(|word| ("doyen.placement".to_owned(), word.into())));
        for limit in ["doyen.idle-timeout", "doyen.max-age"] {
            if stream.percent(10) {
                let seconds = stream.between_u32(1, 15);
                settings.insert(limit.to_owned(), format!("{seconds}s").into());
            }
        }
        if stream.percent(10) {
            settings.insert("stop-context-on-job-error".to_owned(), true.into());
        }
        request.set_options(|options| options.settings = Some(settings));
    }
}

fn give_policy(request: &mut ScheduledRequest, stream: &mut Stream) {
    let when = if stream.percent(70) {
        RestartWhen::OnFailure
    } else {
        RestartWhen::Always
    };
    request.set_options(|options| options.restart = Some(when));
    // Most leases are short enough for the run's faults to outlast them.
    if let Some(lease) = stream.weighted(&[(10, 7), (20, 2), (60, 1)]) {
        request.set_options(|options| options.lease = Some(StatedLease::from_secs(lease)));
    }
    if stream.percent(40) {
        let max = stream.between_u32(0, 2);
        request.set_options(|options| options.max_restarts = Some(max));
    }
}
