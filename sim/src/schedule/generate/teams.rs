//! Users of two teams race for one name, share and hand over their objects, and fill one context's queue.

use super::features::{add_request, lose_responses};
use super::profile::Profile;
use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{At, ObjectKind, Request, Schedule, Setting};
use crate::schedule::users::ADMINISTRATOR;

const USERS: [(&str, u32); 4] = [
    ("ann@etl", 5),
    ("bob@etl", 2),
    ("cy@ml", 5),
    (ADMINISTRATOR, 1),
];
/// The name of the context, the binary and the data files.
const NAME: &str = "shared";

pub(super) fn add(schedule: &mut Schedule, profile: &Profile, stream: &mut Stream) {
    for (limit, value) in [
        ("jobs-per-context", stream.between(1, 2)),
        ("queued-per-context", 16),
    ] {
        if profile.leaves_open(limit) {
            schedule
                .settings
                .insert(limit.to_owned(), Setting::Number(value));
        }
    }
    let context = NAME.to_owned();
    request_as_user(schedule, FORMED, Request::CreateContext { context }, stream);
    let heal = schedule.phases.heal;
    let burst = stream.time(FORMED.min(heal), heal);
    for number in 0..stream.between(4, 10) {
        let job = Request::Submit {
            context: NAME.to_owned(),
            job: format!("turn{number}"),
            lasts: stream.time(At::from_millis(100), At::from_millis(600)),
            sync: false,
            fails: false,
            invalid: false,
            adhoc: false,
        };
        request_as_user(schedule, At(burst.0 + number * 5_000), job, stream);
    }
    let from = stream.time(At(heal.0 / 4), At(heal.0 / 2));
    if stream.percent(70) {
        lose_responses(schedule, from, stream);
    }
    for _ in 0..stream.between(20, 50) {
        let at = stream.time(from, At(from.0 + 6_000_000));
        request_as_user(schedule, at, edit(stream), stream);
    }
}

fn request_as_user(schedule: &mut Schedule, at: At, what: Request, stream: &mut Stream) {
    add_request(schedule, at, what, stream);
    if let (Some(request), Some(user)) = (schedule.workload.last_mut(), stream.weighted(&USERS)) {
        request.set_options(|options| options.user = Some(user.to_owned()));
    }
}

fn edit(stream: &mut Stream) -> Request {
    let name = NAME.to_owned();
    let content = stream.between_u32(1, 4);
    let object = match stream.between(0, 2) {
        0 => ObjectKind::Context,
        1 => ObjectKind::DataFile,
        _ => ObjectKind::Binary,
    };
    let to = stream
        .pick(&["ann@etl", "cy@ml", "@etl"])
        .copied()
        .unwrap_or_default()
        .to_owned();
    match stream.between(0, 20) {
        0..=4 => Request::UploadBinary {
            binary: name,
            content,
        },
        5..=8 => Request::DeleteBinary { binary: name },
        9 => Request::UploadData { file: name },
        10 => Request::DeleteDataFile { file: name },
        11 => Request::UploadApplicationFile { content },
        12..=14 => Request::HandOver { object, name, to },
        _ => Request::Grant {
            object,
            name,
            to,
            revoke: stream.percent(40),
        },
    }
}
