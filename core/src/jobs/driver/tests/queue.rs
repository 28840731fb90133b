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
fn jobs_queue_in_order_and_the_one_beyond_the_bound_is_refused() {
    let mut world = world(2);
    (1..=4).for_each(|number| world.submit(&job(number)));
    let queued = |world: &World, number| world.open(number).is_some_and(|one| one.queued);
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
fn b1_a_driver_that_was_away_finds_more_jobs_than_one_answer_holds() {
    for queue in [0, 5_000] {
        let mut world = world(queue);
        world.watched = false;
        (1..=1_200).for_each(|number| world.submit(&job(number)));
        world.watched = true;
        assert_eq!(world.started(), []);
        world.tell(Input::StoreChanged(Change::Everything));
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
fn a_queued_job_that_its_validation_refuses_ends_with_the_error() {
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
fn a_queued_job_ends_with_its_context_and_can_be_killed() {
    let mut world = world(2);
    (1..=3).for_each(|number| world.submit(&job(number)));
    world.kill(3);
    assert_eq!(world.done(3).unwrap().state, JobState::Killed);
    world.change_context(|one| one.state = ContextState::Stopping);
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
fn a_job_that_starts_while_it_is_being_queued_runs() {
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
fn room(world: &World) -> u32 {
    world.life().room
}

#[test]
fn a_context_that_a_jobs_error_ends_offers_no_room_while_its_engine_ends() {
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
    assert!(room(&world) > 0);
    world.running(1);
    let error = JobError::new("E", "threw");
    let job = job_id(1);
    world.report(EffectReport::JobFailed { job, error });
    assert_eq!(room(&world), 0);
}

fn submit_queued(world: &mut World, number: u16) {
    let mut queued = job(number);
    queued.queued = true;
    world.submit(&queued);
}

/// While jobs are queued, servers add to the queue by themselves. The offer is renewed when few
/// credits are left, and revoked with a store heartbeat once no job waits.
#[test]
fn servers_get_room_while_jobs_queue() {
    let mut world = world(100);
    world.submit(&job(1));
    assert_eq!(room(&world), 0, "nothing waits");
    world.submit(&job(2));
    assert_eq!(room(&world), 49);
    let writes = world.life().count;
    (3..=60).for_each(|number| submit_queued(&mut world, number));
    assert_eq!(world.life().count, writes, "40 of 98 places are left");
    (1..=59).for_each(|number| world.finish(number, "1"));
    assert!(world.life().count > writes, "there is much more room now");
    assert!(world.life().count < writes + 5);
    world.finish(60, "1");
    assert_eq!(world.started().len(), 60);
    world.pass(Duration::from_secs(61));
    assert_eq!(room(&world), 0);
}

#[test]
fn a_server_that_comes_gets_its_share_of_the_room_and_no_more() {
    let mut world = world(100);
    (1..=2).for_each(|number| world.submit(&job(number)));
    assert_eq!(room(&world), 49);
    world.server_names(1, &[1, 2, 9]);
    assert_eq!(room(&world), 33);
}

/// Near the queue's limit the driver decides about each job, and keeps the jobs that servers added
/// beyond the limit.
#[test]
fn a_full_queue_offers_nothing_and_loses_nothing() {
    let mut world = world(16);
    (1..=2).for_each(|number| world.submit(&job(number)));
    assert_eq!(room(&world), 7);
    (3..=20).for_each(|number| submit_queued(&mut world, number));
    world.pass(Duration::from_secs(61));
    assert_eq!(room(&world), 0);
    world.submit(&job(21));
    let refusal = JobRefusal::NoSlots { max: 1 };
    assert_eq!(world.open(21).unwrap().state, JobState::Refused { refusal });
    (1..=20).for_each(|number| world.finish(number, "1"));
    assert_eq!(world.done(20).unwrap().state, JobState::Finished);
}

#[test]
fn a_context_that_ends_offers_no_room() {
    let mut world = world(100);
    (1..=2).for_each(|number| world.submit(&job(number)));
    assert_eq!(room(&world), 49);
    world.change_context(|one| one.state = ContextState::Stopping);
    world.report(EffectReport::EngineEnded {
        orderly: true,
        error: None,
    });
    assert_eq!(room(&world), 0);
}

/// A host need not deliver the changes that a driver ignores.
#[test]
fn a_driver_heeds_only_its_own_context() {
    use crate::identity::ContextId;
    use crate::jobs::driver::Heeded;
    let world = world(1);
    let layout = &world.layout;
    let own = super::world::context_id();
    let heeded = Heeded::new(&super::world::launch().cluster, &own);
    let other = ContextId::new("other");
    for (key, is_heeded) in [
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
        assert_eq!(heeded.has(&Change::Record(key.clone())), is_heeded, "{key}");
    }
    assert_eq!(
        heeded.watched(),
        [
            layout.context(&own),
            layout.owner(&own),
            layout.life(&own),
            layout.report("ctx", "objects")
        ]
    );
    assert!(heeded.has(&Change::Everything));
}

/// Otherwise jobs that servers queued with these credits would be acknowledged, and never run.
#[test]
fn an_offer_that_is_being_written_when_the_context_ends_is_taken_back() {
    for answers in [Answers::Held, Answers::Lost] {
        let mut world = world(100);
        world.submit(&job(1));
        world.answers = answers;
        world.submit(&job(2));
        assert_eq!(room(&world), 49);
        world.tell(Input::Command(Command::Leave));
        world.release();
        world.pass(Duration::from_secs(1));
        assert_eq!(room(&world), 0, "{answers:?}");
    }
}

#[test]
fn a_queue_holds_eight_mebibytes_of_configurations() {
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
fn the_place_of_a_job_that_starts_goes_to_one_that_came_meanwhile() {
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
fn a_waiting_job_whose_record_is_removed_never_starts() {
    let mut world = world(2);
    (1..=3).for_each(|number| world.submit(&job(number)));
    world.remove(2);
    world.finish(1, "1");
    assert_eq!(world.started(), [job_id(1), job_id(3)]);
}

#[test]
fn a_job_whose_record_is_removed_frees_its_slot_when_the_engine_refuses_it() {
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
fn an_end_that_has_no_record_to_be_stored_in_frees_its_slot() {
    let mut world = world(1);
    (1..=2).for_each(|number| world.submit(&job(number)));
    world.watched = false;
    world.remove(1);
    world.finish(1, "1");
    assert_eq!(world.started(), [job_id(1), job_id(2)]);
    assert!(world.warnings()[0].ends_with("was removed before its end was stored"));
}

#[test]
fn q6_users_take_turns_and_each_users_jobs_keep_their_order() {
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
