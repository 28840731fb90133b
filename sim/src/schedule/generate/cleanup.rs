//! Lets days pass, so that the history expires, and disturbs its deletion.

use super::features::{add_request, postpone_heal};
use super::selection::{CLEANUP_FAULTS, DAYS, Selection};
use super::stream::Stream;
use crate::schedule::fairness::FIRST_CLEANUP;
use crate::schedule::model::{At, Fault, FaultKind, Request, Schedule, Setting, Target};

const RETENTION: &str = "cleanup-after";

pub(super) fn draw(schedule: &mut Schedule, run: Selection<'_>, stream: &mut Stream) {
    let profile = run.profile;
    let is_possible = profile.weights.get("stamp-step") != Some(&0)
        && !profile.settings.contains_key(RETENTION)
        && schedule.phases.heal.duration() < FIRST_CLEANUP;
    if is_possible && run.has(DAYS, if profile.vary_settings { 12 } else { 0 }) {
        let jump = add_days(schedule, stream);
        if profile.heal.is_none() && run.has(CLEANUP_FAULTS, 30) {
            disturb(schedule, jump, stream);
        }
    }
}

/// Makes the store's clock jump beyond the retention, and usually beyond the day for which
/// idempotency keys are kept. Returns the time of the jump.
fn add_days(schedule: &mut Schedule, stream: &mut Stream) -> At {
    let heal = schedule.phases.heal;
    let millis = match stream.between_u32(26, 34) {
        hours @ ..=32 => i64::from(hours) * 3_600_000,
        _ => 4 * 3_600_000,
    };
    let at = stream.time(At(heal.0 / 2), At(heal.0 - 1_000));
    schedule
        .faults
        .push(Fault::new(at, FaultKind::StampStep { millis }));
    let kept = Setting::Time(At::from_secs(3_600));
    schedule.settings.insert(RETENTION.to_owned(), kept);
    at
}

/// The holder's commits lose their responses during its first cleanup, and a job from before the
/// jump still runs then.
fn disturb(schedule: &mut Schedule, jump: At, stream: &mut Stream) {
    let begins = At::from_secs(FIRST_CLEANUP.as_secs());
    let heal = At(begins.0 + schedule.phases.heal.0 + 10_000_000);
    postpone_heal(schedule, heal);
    let kind = FaultKind::AnswersLost {
        targets: vec![Target::SingletonHost],
        permille: stream.between_u32(50, 300),
    };
    schedule.faults.push(Fault::new(begins, kind));
    let job = Request::Submit {
        context: "c1".to_owned(),
        job: "for-days".to_owned(),
        lasts: heal,
        sync: false,
        fails: false,
        invalid: false,
        adhoc: true,
    };
    add_request(schedule, At(jump.0.saturating_sub(1_000_000)), job, stream);
}
