//! Gives a run a small store, a user who floods it, and a modest neighbour. The load begins before
//! the faults. It outlasts them if the suite gives `overload` a weight; otherwise it is short, because
//! it costs more to simulate than anything else.

use super::features::postpone_heal;
use super::profile::Profile;
use super::selection::{OVERLOAD, Selection};
use super::stream::Stream;
use crate::schedule::load::{CAPACITY, Capacity, LOAD, Load, LoadRequest};
use crate::schedule::model::{At, Fault, FaultKind, Request, Schedule, ScheduledRequest, Target};
use crate::schedule::settings::{QUORUM_SIZE, STRATEGY};
use doyen_core::records::restart::RestartWhen;

pub(super) const CONTEXTS_CREATED: At = At::from_secs(8);
const LOAD_BEGINS: At = At::from_secs(12);
/// Small values of these would limit the goodput before the store does.
const LIMITS: [&str; 5] = [
    "jobs-per-context",
    "queued-per-context",
    "held-max",
    "calls-max",
    "contexts-max",
];
const REQUESTS: [(LoadRequest, u32); 4] = [
    (LoadRequest::Submit, 4),
    (LoadRequest::CreateContext, 2),
    (LoadRequest::DeleteContext, 2),
    (LoadRequest::ReadContext, 1),
];

/// How long and how heavy the load is.
struct Extent {
    /// The delay of the run's other requests and of its faults.
    undisturbed: At,
    outage_max: At,
    /// How long the load continues after an outage of the store.
    after_outage: At,
    /// The same after other faults; `None` if the load ends during them.
    after_faults: Option<At>,
    /// The minimum cost of a store operation. A slower store serves fewer requests.
    request_min: At,
    /// The flood's rate, in multiples of the promised one.
    factors: &'static [u64],
}

const LONG: Extent = Extent {
    undisturbed: At::from_secs(28),
    outage_max: At::from_secs(12),
    after_outage: At::from_secs(18),
    // Membership converges within it, with the default settings.
    after_faults: Some(At::from_secs(80)),
    request_min: At::from_millis(2),
    factors: &[1, 3, 10, 20],
};

const SHORT: Extent = Extent {
    undisturbed: At::from_secs(19),
    outage_max: At::from_secs(4),
    after_outage: At::from_secs(10),
    after_faults: None,
    request_min: At::from_millis(4),
    factors: &[3, 10],
};

/// The default percentage of runs with overload. A load moves the heal, resets the seed lists and
/// needs room in the limits, so a suite that fixes any of these has none.
pub(super) fn share(run: Selection<'_>) -> u32 {
    let profile = run.profile;
    let is_harmless =
        |name: &String| [STRATEGY, QUORUM_SIZE, "driver-lost-after"].contains(&name.as_str());
    let is_open = profile.vary_settings
        && profile.heal.is_none()
        && profile.seed_list.is_empty()
        && profile.settings.keys().all(is_harmless);
    if is_open && run.has_everything() {
        25
    } else {
        0
    }
}

pub(super) fn add(schedule: &mut Schedule, profile: &Profile, stream: &mut Stream) {
    let extent = if profile.weights.contains_key(OVERLOAD) {
        LONG
    } else {
        SHORT
    };
    reset_limits(schedule, profile);
    let from = extent.undisturbed;
    make_room(schedule, from);
    let until = if stream.percent(40) {
        let kind = FaultKind::StoreAway {
            targets: Vec::new(),
            refuses: stream.percent(25),
        };
        let until = At(from.0 + stream.time(At::from_secs(1), extent.outage_max).0);
        schedule.faults = vec![Fault::new(from, kind).until(until)];
        At(until.0 + extent.after_outage.0)
    } else if let Some(after) = extent.after_faults {
        At(schedule.phases.heal.0 + after.0)
    } else {
        At(from.0 + 10_000_000)
    };
    postpone_heal(schedule, until.max(schedule.phases.heal));
    let capacity = Capacity {
        request: stream.time(extent.request_min, At::from_millis(5)),
        record: At(stream.between(20, 150)),
    };
    let promised = capacity.promised_rate();
    let factor = stream.pick(extent.factors).copied().unwrap_or(1);
    let mut flood = load(schedule, "flood", promised * factor, until, stream);
    flood.retries = u8::from(stream.percent(40));
    if stream.percent(40) {
        flood.timeout = stream.time(At::from_secs(1), At::from_secs(8));
    }
    let loads = [flood, load(schedule, "modest", promised / 6, until, stream)];
    set_section(schedule, CAPACITY, capacity);
    set_section(schedule, LOAD, loads);
}

pub(super) fn set_section(schedule: &mut Schedule, key: &str, value: impl serde::Serialize) {
    let value = toml::Value::try_from(value).ok();
    schedule
        .rest
        .extend(value.map(|value| (key.to_owned(), value)));
}

/// Resets the randomly drawn [`LIMITS`] to their defaults.
pub(super) fn reset_limits(schedule: &mut Schedule, profile: &Profile) {
    let is_drawn_limit = |name: &str| LIMITS.contains(&name) && profile.leaves_open(name);
    schedule.settings.retain(|name, _| !is_drawn_limit(name));
}

/// Makes the cluster form at once, and delays all requests and faults so that the load runs alone
/// first.
pub(super) fn make_room(schedule: &mut Schedule, by: At) {
    for server in &mut schedule.servers {
        server.start = server.start.min(At::from_millis(300));
        server.seed_list.clear();
    }
    let later = |at: At| At(at.0 + by.0);
    for request in &mut schedule.workload {
        request.at = later(request.at);
    }
    for fault in &mut schedule.faults {
        fault.until = fault.until.map(later);
        fault.at = later(fault.at);
    }
    schedule.phases.heal = later(schedule.phases.heal);
}

/// A load of this user, who has a context of that name.
pub(super) fn load(
    schedule: &mut Schedule,
    user: &str,
    rate: u64,
    until: At,
    stream: &mut Stream,
) -> Load {
    let context = user.to_owned();
    let creation = Request::CreateContext { context };
    let mut creation = ScheduledRequest::new(CONTEXTS_CREATED, Target::FirstSeed, creation);
    creation.set_options(|options| options.restart = Some(RestartWhen::Always));
    schedule.workload.push(creation);
    let request = stream.weighted(&REQUESTS).unwrap_or(LoadRequest::Submit);
    Load {
        at: LOAD_BEGINS,
        until,
        user: user.to_owned(),
        ask: request,
        context: match request {
            LoadRequest::DeleteContext => "missing".to_owned(),
            _ => user.to_owned(),
        },
        rate: u32::try_from(rate).unwrap_or(u32::MAX),
        timeout: At::from_secs(10),
        retries: 0,
    }
}
