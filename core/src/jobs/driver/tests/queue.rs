//! The queue: jobs that are acknowledged and wait for a slot (rule J2).

use super::world::{Answers, World, context, job, job_id};
use crate::config::Config;
use crate::identity::JobId;
use crate::input::{Command, EffectReport, Input};
use crate::records::context::ContextState;
use crate::records::job::{JobError, JobRefusal, JobState, Payload};
use crate::records::layout::cluster_key;
use crate::store::transaction::Change;
use std::time::Duration;

/// A ready driver with one slot and a queue of this size.
fn world(queue: u32) -> World {
    let mut config = Config::new(Vec::new());
    config.limits.jobs_per_context = 1;
    config.limits.queued_per_context = queue;
    let mut world = World::with(&context(), config);
    world.run();
    world.report(EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    world
}

#[test]
fn keeps_order_and_limit() {
    let mut world = world(2);
    (1..=4).for_each(|number| world.submit(&job(number)));
    let queued = |world: &World, number| world.open(number).is_some_and(|job| job.queued);
    assert_eq!([1, 2, 3].map(|n| queued(&world, n)), [false, true, true]);
    let refusal = JobRefusal::NoSlots { max: 1 };
    assert_eq!(world.open(4).unwrap().state, JobState::Refused { refusal });

    world.finish(1, "1");
    assert_eq!(world.started(), [job_id(1), job_id(2)]);
    world.submit(&job(5));
    assert!(queued(&world, 5), "there is room again");
    world.running(2);
    assert_eq!(world.open(2).unwrap().state, JobState::Running);
    world.finish(2, "2");
    world.finish(3, "3");
    let all: Vec<JobId> = [1, 2, 3, 5].map(job_id).into();
    assert_eq!(world.started(), all);
}

/// Servers kept accepting jobs while the driver received no events.
#[test]
fn b1_backlog_exceeds_one_response() {
    for queue in [0, 5_000] {
        let mut world = world(queue);
        world.watched = false;
        (1..=1_200).for_each(|number| world.submit(&job(number)));
        world.watched = true;
        assert_eq!(world.started(), []);
        world.handle(Input::StoreChanged(Change::Everything));
        assert_eq!(world.started(), [job_id(1)]);
        let refusal = JobRefusal::NoSlots { max: 1 };
        let refused = JobState::Refused { refusal };
        for number in 2..=1_200 {
            let job = world.open(number).unwrap();
            assert!(job.queued || (queue == 0 && job.state == refused));
        }
    }
}

/// J3: the job was acknowledged to its client, so it must not vanish.
#[test]
fn failed_validation_ends_queued_job() {
    let mut world = world(1);
    world.submit(&job(1));
    world.submit(&job(2));
    world.finish(1, "1");
    let error = JobError::new("java.lang.Throwable", "No input");
    world.report(EffectReport::JobRefused {
        job: job_id(2),
        refusal: JobRefusal::ValidationFailed {
            error: error.clone(),
        },
    });
    let done = world.done(2).unwrap();
    assert_eq!((done.state, done.error), (JobState::Error, Some(error)));
    assert!(done.never_ran);
}

#[test]
fn kill_and_stop_end_queued_jobs() {
    let mut world = world(2);
    (1..=3).for_each(|number| world.submit(&job(number)));
    world.kill(3);
    assert_eq!(world.done(3).unwrap().state, JobState::Killed);
    world.change_context(|context| context.state = ContextState::Stopping);
    world.report(EffectReport::EngineEnded {
        orderly: true,
        error: None,
    });
    let done = world.done(2).unwrap();
    assert_eq!(done.state, JobState::Error);
    let message = done.error.unwrap().message;
    assert_eq!(message, "Context (etl) for this job was terminated");
}

/// The slot becomes free before the store has confirmed that the job is queued.
#[test]
fn job_starts_while_being_queued() {
    let mut world = world(1);
    world.submit(&job(1));
    world.answers = Answers::Held;
    world.submit(&job(2));
    world.finish(1, "1");
    world.release();
    world.running(2);
    assert_eq!(world.open(2).unwrap().state, JobState::Running);
    world.pass(Duration::from_secs(1));
    world.finish(2, "2");
    assert_eq!(world.done(2).unwrap().state, JobState::Finished);
}

/// The queue credits that the driver status offers to each of the two servers.
fn credits(world: &World) -> u32 {
    world.status().room
}

#[test]
fn stop_on_error_revokes_credits() {
    let mut config = Config::new(Vec::new());
    config.limits.jobs_per_context = 1;
    config.limits.queued_per_context = 100;
    let mut record = context();
    record.settings = r#"{"stop-context-on-job-error":true}"#.into();
    let mut world = World::with(&record, config);
    world.run();
    world.report(EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    (1..=2).for_each(|number| world.submit(&job(number)));
    assert!(credits(&world) > 0);
    world.running(1);
    let error = JobError::new("E", "threw");
    let job = job_id(1);
    world.report(EffectReport::JobFailed { job, error });
    assert_eq!(credits(&world), 0);
}

fn submit_queued(world: &mut World, number: u16) {
    let mut queued = job(number);
    queued.queued = true;
    world.submit(&queued);
}

/// While jobs are queued, servers add to the queue by themselves. The offer is renewed when few
/// credits are left, and revoked with a store heartbeat once no job waits.
#[test]
fn credits_offered_while_jobs_wait() {
    let mut world = world(100);
    world.submit(&job(1));
    assert_eq!(credits(&world), 0, "nothing waits");
    world.submit(&job(2));
    assert_eq!(credits(&world), 49);
    let writes = world.status().count;
    (3..=60).for_each(|number| submit_queued(&mut world, number));
    assert_eq!(world.status().count, writes, "40 of 98 places are left");
    (1..=59).for_each(|number| world.finish(number, "1"));
    assert!(world.status().count > writes, "there is much more room now");
    assert!(world.status().count < writes + 5);
    world.finish(60, "1");
    assert_eq!(world.started().len(), 60);
    world.pass(Duration::from_secs(61));
    assert_eq!(credits(&world), 0);
}

#[test]
fn new_server_shares_credits() {
    let mut world = world(100);
    (1..=2).for_each(|number| world.submit(&job(number)));
    assert_eq!(credits(&world), 49);
    world.server_names(1, &[1, 2, 9]);
    assert_eq!(credits(&world), 33);
}

/// Near the queue's limit the driver decides about each job, and keeps the jobs that servers added
/// beyond the limit.
#[test]
fn full_queue_offers_no_credits() {
    let mut world = world(16);
    (1..=2).for_each(|number| world.submit(&job(number)));
    assert_eq!(credits(&world), 7);
    (3..=20).for_each(|number| submit_queued(&mut world, number));
    world.pass(Duration::from_secs(61));
    assert_eq!(credits(&world), 0);
    world.submit(&job(21));
    let refusal = JobRefusal::NoSlots { max: 1 };
    assert_eq!(world.open(21).unwrap().state, JobState::Refused { refusal });
    (1..=20).for_each(|number| world.finish(number, "1"));
    assert_eq!(world.done(20).unwrap().state, JobState::Finished);
}

#[test]
fn ending_context_offers_no_credits() {
    let mut world = world(100);
    (1..=2).for_each(|number| world.submit(&job(number)));
    assert_eq!(credits(&world), 49);
    world.change_context(|context| context.state = ContextState::Stopping);
    world.report(EffectReport::EngineEnded {
        orderly: true,
        error: None,
    });
    assert_eq!(credits(&world), 0);
}

/// A host need not deliver the changes that a driver ignores.
#[test]
fn watch_filter_passes_own_context() {
    use crate::identity::ContextId;
    use crate::jobs::driver::WatchFilter;
    let world = world(1);
    let layout = &world.layout;
    let own = super::world::context_id();
    let filter = WatchFilter::new(&super::world::launch().cluster, &own);
    let other = ContextId::new("other");
    for (key, is_watched) in [
        (cluster_key(), false),
        (layout.context(&own), true),
        (layout.owner(&own), true),
        (layout.job(&own, &job_id(1)), true),
        (layout.job(&other, &job_id(1)), false),
        (layout.job_context(&job_id(1)), false),
        (layout.done(&job_id(1)), false),
        (layout.owner(&other), false),
        (layout.report("ctx", "objects"), true),
        (layout.log("ctx"), false),
        (layout.pulse(), false),
    ] {
        assert_eq!(
            filter.has(&Change::Record(key.clone())),
            is_watched,
            "{key}"
        );
    }
    assert_eq!(
        filter.watched(),
        [
            layout.context(&own),
            layout.owner(&own),
            layout.life(&own),
            layout.report("ctx", "objects")
        ]
    );
    assert!(filter.has(&Change::Everything));
}

/// Otherwise jobs that servers queued with these credits would be acknowledged, and never run.
#[test]
fn offer_in_flight_is_revoked() {
    for answers in [Answers::Held, Answers::Lost] {
        let mut world = world(100);
        world.submit(&job(1));
        world.answers = answers;
        world.submit(&job(2));
        assert_eq!(credits(&world), 49);
        world.handle(Input::Command(Command::Leave));
        world.release();
        world.pass(Duration::from_secs(1));
        assert_eq!(credits(&world), 0, "{answers:?}");
    }
}

#[test]
fn holds_eight_mebibytes() {
    let mut world = world(1_000);
    for number in 1..=130 {
        let mut large = job(number);
        large.config = Payload::Inline("x".repeat(64 * 1024));
        world.submit(&large);
    }
    assert!(world.open(129).unwrap().queued, "one runs, 128 wait");
    let refusal = JobRefusal::NoSlots { max: 1 };
    assert_eq!(
        world.open(130).unwrap().state,
        JobState::Refused { refusal }
    );
}

#[test]
fn freed_place_goes_to_newcomer() {
    let mut world = world(1);
    (1..=2).for_each(|number| world.submit(&job(number)));
    world.answers = Answers::Held;
    world.finish(1, "1");
    world.submit(&job(3));
    world.release();
    assert_eq!(world.started(), [job_id(1), job_id(2)]);
    assert!(world.open(3).unwrap().queued);
}

#[test]
fn removed_waiting_job_never_starts() {
    let mut world = world(2);
    (1..=3).for_each(|number| world.submit(&job(number)));
    world.remove(2);
    world.finish(1, "1");
    assert_eq!(world.started(), [job_id(1), job_id(3)]);
}

#[test]
fn removed_refused_job_frees_slot() {
    let mut world = world(1);
    (1..=2).for_each(|number| world.submit(&job(number)));
    world.remove(1);
    assert_eq!(world.started(), [job_id(1)]);
    let job = job_id(1);
    let refusal = JobRefusal::ClassNotFound;
    world.report(EffectReport::JobRefused { job, refusal });
    assert_eq!(world.started(), [job_id(1), job_id(2)]);
}

#[test]
fn removed_finished_job_frees_slot() {
    let mut world = world(1);
    (1..=2).for_each(|number| world.submit(&job(number)));
    world.watched = false;
    world.remove(1);
    world.finish(1, "1");
    assert_eq!(world.started(), [job_id(1), job_id(2)]);
    assert!(world.warnings()[0].ends_with("was removed before its end was stored"));
}

#[test]
fn q6_users_take_turns() {
    let mut world = world(10);
    let submit = |world: &mut World, number, user: &str| {
        let mut job = job(number);
        job.user = user.to_owned();
        world.submit(&job);
    };
    (1..=4).for_each(|number| submit(&mut world, number, "alice"));
    (5..=6).for_each(|number| submit(&mut world, number, "bob"));
    submit(&mut world, 7, "carol");
    world.finish(1, "1");
    world.finish(5, "5");
    // New users go behind the users who already wait, so no user starves.
    submit(&mut world, 8, "dave");
    for number in [7, 2, 6, 8, 3] {
        world.finish(number, "0");
    }
    assert_eq!(world.started(), [1, 5, 7, 2, 6, 8, 3, 4].map(job_id));
}
