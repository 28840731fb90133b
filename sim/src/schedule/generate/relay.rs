//! Lets drivers reach the store through servers: all of them or, as during a rolling change, those
//! that some servers launch. Some contexts misuse their credentials.

use super::stream::Stream;
use crate::schedule::load::CAPACITY;
use crate::schedule::model::{Ask, Request, Schedule, Target};
use crate::schedule::options::{ABUSE, DRIVER_ACCESS};

pub(super) fn add(schedule: &mut Schedule, stream: &mut Stream) {
    let share = if stream.percent(60) { 100 } else { 60 };
    for server in &mut schedule.servers {
        if stream.percent(share) {
            (server.rest).insert(DRIVER_ACCESS.to_owned(), "servers".into());
        }
    }
    if !schedule.rest.contains_key(CAPACITY) {
        for ask in &mut schedule.workload {
            if matches!(ask.what, Request::CreateContext { .. }) && stream.percent(25) {
                ask.rest.insert(ABUSE.to_owned(), "trespass".into());
            }
        }
    } else if stream.percent(40) {
        let context = "noisy".to_owned();
        let creation = Request::CreateContext { context };
        let mut creation = Ask::new(
            super::overload::CONTEXTS_CREATED,
            Target::FirstSeed,
            creation,
        );
        creation.rest.insert(ABUSE.to_owned(), "flood".into());
        schedule.workload.push(creation);
    }
}
