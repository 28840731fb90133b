//! Lets drivers reach the store through servers: all of them or, as during a rolling change, those
//! that some servers launch. Some contexts misuse their credentials.

use super::stream::Stream;
use crate::schedule::distance::DISTANCE;
use crate::schedule::load::LOAD;
use crate::schedule::model::{Request, Schedule, ScheduledRequest, Target};
use crate::schedule::options::{Abuse, DriverAccess};

/// With `is_mixed`, every second server launches direct drivers.
pub(super) fn add(schedule: &mut Schedule, is_mixed: bool, stream: &mut Stream) {
    let share = if stream.percent(60) { 100 } else { 60 };
    for (number, server) in (stream.below(2)..).zip(&mut schedule.servers) {
        let relays = if is_mixed {
            number % 2 == 0
        } else {
            stream.percent(share)
        };
        if relays {
            server.set_options(|options| options.driver_access = Some(DriverAccess::Servers));
        }
    }
    let needs_room = schedule.rest.contains_key(DISTANCE);
    let Some(loads) = schedule
        .rest
        .get_mut(LOAD)
        .and_then(toml::Value::as_array_mut)
    else {
        for request in &mut schedule.workload {
            if matches!(request.what, Request::CreateContext { .. }) && stream.percent(25) {
                request.set_options(|options| options.abuse = Some(Abuse::Trespass));
            }
        }
        return;
    };
    if needs_room || stream.percent(60) {
        return;
    }
    // Contexts flood in place of the user. They use up capacity that `sustained_goodput` counts on.
    loads.remove(0);
    for number in 1..=stream.between(1, 3) {
        let context = format!("noisy{number}");
        let creation = Request::CreateContext { context };
        let mut creation = ScheduledRequest::new(
            super::overload::CONTEXTS_CREATED,
            Target::FirstSeed,
            creation,
        );
        creation.set_options(|options| options.abuse = Some(Abuse::Flood));
        schedule.workload.push(creation);
    }
}
