//! Gives a run a small store, a user who floods it, and a modest neighbour. The load begins before
//! the faults, and outlasts them.

use super::stream::Stream;
use crate::schedule::load::{CAPACITY, Capacity, LOAD, Load, LoadRequest};
use crate::schedule::model::{Ask, At, Fault, FaultKind, Request, Schedule, Target};
use crate::schedule::options::RESTART;

pub(super) const CONTEXTS_CREATED: At = At::from_secs(8);
const LOAD_BEGINS: At = At::from_secs(12);
/// The other requests and the faults of the run come later by so much.
const UNDISTURBED: At = At::from_secs(28);
/// Membership converges within it, with the default settings.
const AFTER_FAULTS: At = At::from_secs(80);
const REQUESTS: [(LoadRequest, u32); 4] = [
    (LoadRequest::Submit, 4),
    (LoadRequest::CreateContext, 2),
    (LoadRequest::DeleteContext, 2),
    (LoadRequest::ReadContext, 1),
];

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    make_room(schedule);
    if stream.percent(40) {
        let kind = FaultKind::StoreAway {
            targets: Vec::new(),
            refuses: stream.percent(25),
        };
        let until = At(UNDISTURBED.0 + stream.time(At::from_secs(1), At::from_secs(12)).0);
        schedule.faults = vec![Fault::new(UNDISTURBED, kind).until(until)];
        schedule.phases.heal = At(schedule.phases.heal.0.max(until.0 + 18_000_000));
    } else {
        schedule.phases.heal.0 += AFTER_FAULTS.0;
    }
    let capacity = Capacity {
        request: stream.time(At::from_millis(2), At::from_millis(5)),
        record: At(stream.between(20, 150)),
    };
    let promised = capacity.promised_rate();
    let factor = stream.pick(&[1, 3, 10, 20]).copied().unwrap_or(1);
    let mut flood = load(schedule, "flood", promised * factor, stream);
    flood.retries = u8::from(stream.percent(40));
    if stream.percent(40) {
        flood.timeout = stream.time(At::from_secs(1), At::from_secs(8));
    }
    let loads = [flood, load(schedule, "modest", promised / 6, stream)];
    let sections = [
        (CAPACITY, toml::Value::try_from(capacity)),
        (LOAD, toml::Value::try_from(loads)),
    ];
    for (key, value) in sections {
        (schedule.rest).extend(value.ok().map(|value| (key.to_owned(), value)));
    }
}

/// The cluster forms at once, and all else waits until the load has run alone for a while.
fn make_room(schedule: &mut Schedule) {
    for server in &mut schedule.servers {
        server.start = server.start.min(At::from_millis(300));
        server.seed_list.clear();
    }
    let later = |at: At| At(at.0 + UNDISTURBED.0);
    for ask in &mut schedule.workload {
        ask.at = later(ask.at);
    }
    let heal = schedule.phases.heal;
    for fault in &mut schedule.faults {
        fault.until = fault.until.or(fault.lasts().then_some(heal)).map(later);
        fault.at = later(fault.at);
    }
    schedule.phases.heal = later(heal);
}

/// A load of this user, who has a context of that name.
fn load(schedule: &mut Schedule, user: &str, rate: u64, stream: &mut Stream) -> Load {
    let context = user.to_owned();
    let creation = Request::CreateContext { context };
    let mut creation = Ask::new(CONTEXTS_CREATED, Target::FirstSeed, creation);
    creation.rest.insert(RESTART.to_owned(), "always".into());
    schedule.workload.push(creation);
    let ask = stream.weighted(&REQUESTS).unwrap_or(LoadRequest::Submit);
    Load {
        at: LOAD_BEGINS,
        until: schedule.phases.heal,
        user: user.to_owned(),
        ask,
        context: match ask {
            LoadRequest::DeleteContext => "missing".to_owned(),
            _ => user.to_owned(),
        },
        rate: u32::try_from(rate).unwrap_or(u32::MAX),
        timeout: At::from_secs(10),
        retries: 0,
    }
}
