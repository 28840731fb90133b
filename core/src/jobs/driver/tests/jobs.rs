//! J: slots, refusals, kills, ends.

use super::world::{Answers, World, context, context_id, job, job_id, server};
use crate::identity::{JobId, hour_of};
use crate::input::{EffectReport, Input};
use crate::jobs::driver::Phase;
use crate::jobs::driver::slots::WAITING_MAX;
use crate::output::Effect;
use crate::records::job::{JobContextRecord, JobError, JobRefusal, JobState, Payload};
use crate::records::long_lived::{LIFE_HOURS, LongLivedRecord};
use crate::records::spare::Spare;
use crate::store::transaction::Change;
use crate::wire::Message;
use std::time::Duration;

#[test]
fn result_and_end_stored_atomically() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    assert_eq!(world.started(), [job_id(1)]);
    assert_eq!(world.open(1).unwrap().state, JobState::Submitted);
    world.running(1);
    assert_eq!(world.open(1).unwrap().state, JobState::Running);
    world.finish(1, "[1]");
    let done = world.done(1).unwrap();
    assert_eq!(done.state, JobState::Finished);
    assert_eq!(done.result, Some(Payload::Inline("[1]".into())));
    assert_eq!(done.ended, Some(world.stamp()));
    assert_eq!(world.open(1), None);
    let index = world.layout.job_context(&job_id(1));
    assert!(world.store.records().all(|(key, _)| *key != index));
    // One transaction, so no reader sees the job finished without its result, twice, or not at all.
    let (last, _) = world.commits.last().unwrap();
    assert_eq!(last.operations.len(), 4);
}

/// The record is stored under the hour of its id; the index lets a scan of recent ends find it.
#[test]
fn long_job_is_indexed_by_end() {
    let made = hour_of(job_id(1).as_str()).unwrap();
    for (hours, is_named) in [(LIFE_HOURS, false), (LIFE_HOURS + 1, true)] {
        let mut world = World::launched(&context());
        world.store_clock = (made + hours) * 3_600_000;
        world.run();
        world.report(EffectReport::EngineReady {
            application_id: None,
            url: None,
        });
        world.submit(&job(1));
        world.running(1);
        world.finish(1, "1");
        let name = world.layout.long_lived(made + hours);
        let named = world
            .get::<LongLivedRecord>(&name.child(job_id(1).as_str()))
            .map(|named| named.value.record);
        let done = world.layout.done(&job_id(1));
        assert_eq!(named, is_named.then_some(done), "{hours} hours");
    }
}

#[test]
fn start_in_id_order() {
    let mut world = World::launched(&context());
    world.run();
    world.submit(&job(2));
    world.submit(&job(1));
    assert!(world.started().is_empty());
    world.report(EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    assert_eq!(world.started(), [job_id(1), job_id(2)]);
}

#[test]
fn slow_store_lets_a_job_wait_for_fresh_slots() {
    let round_trip = Duration::from_millis(300);
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.answers = Answers::Held;
    world.running(1);
    world.pass(round_trip);
    world.release();
    (2..=9).for_each(|number| world.submit(&job(number)));
    assert_eq!(world.open(9).unwrap().state, JobState::Submitted);
    world.finish(1, "1");
    assert_eq!(world.started().last(), Some(&job_id(9)));
    world.submit(&job(10));
    assert_eq!(world.open(10).unwrap().state, JobState::Submitted);
    world.pass(round_trip);
    let refusal = JobRefusal::NoSlots { max: 8 };
    assert_eq!(world.open(10).unwrap().state, JobState::Refused { refusal });
}

#[test]
fn ninth_job_is_refused() {
    let mut world = World::ready(&context());
    for number in 1..=9 {
        world.submit(&job(number));
    }
    assert_eq!(world.started().len(), 8);
    let refused = world.open(9).unwrap();
    let refusal = JobRefusal::NoSlots { max: 8 };
    assert_eq!(refused.state, JobState::Refused { refusal });
    assert!(refused.ended.is_some());
    world.running(3);
    world.finish(3, "1");
    world.submit(&job(10));
    assert_eq!(world.started().last(), Some(&job_id(10)));
    assert_eq!(
        world
            .started()
            .iter()
            .filter(|id| **id == job_id(9))
            .count(),
        0
    );
}

#[test]
fn newcomer_awaits_ending_jobs_slot() {
    let mut world = World::ready(&context());
    (1..=8).for_each(|number| world.submit(&job(number)));
    world.answers = Answers::Held;
    world.finish(1, "1");
    world.submit(&job(9));
    assert_eq!(
        world.started().len(),
        8,
        "the end is not known to be stored"
    );
    world.release();
    assert_eq!(world.started().last(), Some(&job_id(9)));
}

#[test]
fn failed_validation_frees_slot() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    let refusal = JobRefusal::ValidationFailed {
        error: JobError::new("java.lang.Throwable", "No input"),
    };
    world.report(EffectReport::JobRefused {
        job: job_id(1),
        refusal: refusal.clone(),
    });
    assert_eq!(world.open(1).unwrap().state, JobState::Refused { refusal });
    assert_eq!(world.done(1), None);
    let key = world.layout.job(&context_id(), &job_id(1));
    world.other(|transaction| transaction.delete_any(key));
    (2..=9).for_each(|number| world.submit(&job(number)));
    assert_eq!(world.started().len(), 9);
}

#[test]
fn early_end_is_stored() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.answers = Answers::Held;
    world.running(1);
    world.finish(1, "7");
    assert_eq!(world.done(1), None, "one commit about a job at a time");
    world.release();
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
    world.submit(&job(2));
    let error = JobError::new("E", "threw at once");
    world.report(EffectReport::JobFailed {
        job: job_id(2),
        error: error.clone(),
    });
    assert_eq!(world.done(2).unwrap().error, Some(error));
}

#[test]
fn exit_code_only_if_reported() {
    let mut world = World::ready(&context());
    let error = JobError::of_exit(7, None, String::new());
    (1..=2).for_each(|number| world.submit(&job(number)));
    world.report(EffectReport::JobExited {
        job: job_id(1),
        code: 7,
        error: error.clone(),
    });
    world.report(EffectReport::JobFailed {
        job: job_id(2),
        error: error.clone(),
    });
    let exited = world.done(1).unwrap();
    assert_eq!(exited.rest["exit_code"], 7);
    assert_eq!(exited.state, JobState::Error);
    assert_eq!(exited.error, Some(error));
    assert!(!world.done(2).unwrap().rest.contains_key("exit_code"));
}

/// J2: a job that was reported as running is acknowledged, whether or not that state was committed.
/// Any other job is answered with its outcome.
#[test]
fn record_says_whether_it_ran() {
    let failed = |number| EffectReport::JobFailed {
        job: job_id(number),
        error: JobError::new("ValueError", "validate is broken"),
    };
    let mut world = World::ready(&context());
    (1..=5).for_each(|number| world.submit(&job(number)));
    world.report(failed(1));
    world.kill(2);
    world.report(EffectReport::JobKilled {
        job: job_id(2),
        rung: "terminated".into(),
    });
    world.finish(3, "1");
    world.answers = Answers::Held;
    world.running(4);
    world.report(failed(4));
    world.release();
    // Job 5 ends before it is stored as running.
    world.answers = Answers::Unavailable;
    world.running(5);
    world.report(failed(5));
    world.answers = Answers::AtOnce;
    world.pass(std::time::Duration::from_secs(10));
    let ends = [1, 2, 3, 4, 5].map(|number| {
        let done = world.done(number).unwrap();
        (done.state, done.never_ran)
    });
    let expected = [
        (JobState::Error, true),
        (JobState::Killed, true),
        (JobState::Finished, false),
        (JobState::Error, false),
        (JobState::Error, false),
    ];
    assert_eq!(ends, expected);
}

#[test]
fn kill_while_running() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.running(1);
    world.kill(1);
    world.kill(1);
    assert_eq!(world.count(&Effect::KillJob { job: job_id(1) }), 1);
    world.report(EffectReport::JobKilled {
        job: job_id(1),
        rung: "terminated".into(),
    });
    let done = world.done(1).unwrap();
    assert_eq!(done.state, JobState::Killed);
    let error = done.error.unwrap();
    assert_eq!(error.message, format!("Job {} killed", job_id(1)));
    assert_eq!(
        error.error_class,
        "spark.jobserver.JobManagerActor$JobKilledException"
    );
    assert_eq!(error.stack, "rung: terminated");
}

#[test]
fn kill_during_commit_is_kept() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.watched = false;
    world.kill(1);
    world.running(1);
    assert_eq!(world.open(1).unwrap().state, JobState::Running);
    assert!(world.open(1).unwrap().kill);
    assert_eq!(world.count(&Effect::KillJob { job: job_id(1) }), 1);
}

#[test]
fn result_wins_against_kill() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.running(1);
    world.kill(1);
    world.finish(1, "1");
    world.report(EffectReport::JobKilled {
        job: job_id(1),
        rung: "killed".into(),
    });
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
}

#[test]
fn killed_waiting_job_never_starts() {
    let mut world = World::launched(&context());
    world.run();
    world.submit(&job(1));
    world.kill(1);
    assert_eq!(world.done(1).unwrap().state, JobState::Killed);
    world.report(EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    assert!(world.started().is_empty());
}

#[test]
fn unreadable_record_is_skipped() {
    let mut world = World::ready(&context());
    let key = world.layout.jobs(&context_id()).child("nonsense");
    world.other(|transaction| transaction.create(key, "{".into()));
    world.submit(&job(1));
    world.submit(&job(2));
    assert_eq!(world.started(), [job_id(1), job_id(2)]);
    assert_eq!(world.warnings().len(), 1);
}

#[test]
fn end_repairs_unreadable_record() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    let key = world.layout.job(&context_id(), &job_id(1));
    world.other(|transaction| transaction.put_any(key, "{".into()));
    assert_eq!(world.count(&Effect::KillJob { job: job_id(1) }), 0);
    world.finish(1, "1");
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
}

#[test]
fn oversized_result_is_replaced() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.running(1);
    world.finish(1, &"x".repeat(300_000));
    let done = world.done(1).unwrap();
    assert_eq!(done.state, JobState::Error);
    assert_eq!(done.error.unwrap().error_class, "doyen.RecordTooLarge");
}

#[test]
fn index_may_be_missing() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    let key = world.layout.job_context(&job_id(1));
    world.other(|transaction| transaction.delete_any(key));
    world.finish(1, "1");
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
}

#[test]
fn rewritten_job_keeps_index() {
    for rewritten in [false, true] {
        let mut world = World::ready(&context());
        let mut record = job(1);
        record.rewritten = rewritten;
        world.submit(&record);
        world.finish(1, "1");
        assert_eq!(world.done(1).unwrap().state, JobState::Finished);
        let place = world.layout.job_context(&job_id(1));
        assert_eq!(world.get::<JobContextRecord>(&place).is_some(), rewritten);
    }
}

#[test]
fn inherited_running_job_fails() {
    let mut world = World::launched(&context());
    let mut left = job(1);
    left.state = JobState::Running;
    world.submit(&left);
    world.run();
    let done = world.done(1).unwrap();
    let message = done.error.unwrap().message;
    assert_eq!(message, "Unexpected termination of context ctx");
    assert!(!done.never_ran);
    assert!(world.started().is_empty());
}

#[test]
fn removed_record_kills_job() {
    let mut world = World::ready(&context());
    (1..=8).for_each(|number| world.submit(&job(number)));
    let key = world.layout.job(&context_id(), &job_id(1));
    world.other(|transaction| transaction.delete_any(key));
    assert_eq!(world.count(&Effect::KillJob { job: job_id(1) }), 1);
    let job_killed = |id: JobId| EffectReport::JobKilled {
        job: id,
        rung: "killed".into(),
    };
    world.report(job_killed(job_id(1)));
    world.submit(&job(9));
    assert_eq!(world.started().last(), Some(&job_id(9)));
    assert_eq!(world.done(1), None);
}

#[test]
fn overflow_is_answered() {
    let mut world = World::launched(&context());
    world.run();
    (1..=200).for_each(|number| world.submit(&job(number)));
    world.report(EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    assert_eq!(world.started().len(), 8);
    let refusal = JobRefusal::NoSlots { max: 8 };
    for number in 9..=200 {
        let state = JobState::Refused {
            refusal: refusal.clone(),
        };
        assert_eq!(world.open(number).unwrap().state, state, "{number}");
    }
}

fn hint(world: &mut World, number: u16) {
    let message = Message::JobHint {
        context: context_id(),
        job: job_id(number),
    };
    world.handle(Input::Message {
        from: server(1),
        message,
    });
}

#[test]
fn b1_short_job_is_read_once() {
    let mut world = World::ready(&context());
    let before = world.reads;
    world.submit(&job(1));
    hint(&mut world, 1);
    world.running(1);
    // The event of its end overtakes the response.
    world.answers = Answers::Held;
    world.finish(1, "1");
    world.release();
    world.pass(Duration::from_secs(2));
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
    assert_eq!(world.reads - before, 1);
}

#[test]
fn b1_late_echoes_cause_no_read() {
    let mut world = World::ready(&context());
    world.reads = 0;
    world.watched = false;
    world.submit(&job(1));
    hint(&mut world, 1);
    world.running(1);
    world.answers = Answers::Held;
    world.finish(1, "1");
    let key = world.layout.job(&context().id, &job_id(1));
    for _ in 0..3 {
        world.handle(Input::StoreChanged(Change::Record(key.clone())));
    }
    world.release();
    world.pass(Duration::from_secs(2));
    assert_eq!(world.reads, 1);
}

#[test]
fn b1_kill_mistaken_for_echo() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.watched = false;
    world.running(1);
    world.watched = true;
    world.kill(1);
    world.pass(Duration::from_secs(1));
    assert!(world.effects.contains(&Effect::KillJob { job: job_id(1) }));
}

#[test]
fn job_beyond_first_page_stays() {
    let [one_page, two_pages] = [0, 130].map(|refused| {
        let mut world = World::ready(&context());
        world.submit(&job(500));
        world.running(500);
        for mut job in (0..refused).map(job) {
            job.state = JobState::Refused {
                refusal: JobRefusal::WrongType,
            };
            world.submit(&job);
        }
        let reads_by_name = world.reads - world.listings;
        world.handle(Input::StoreChanged(Change::Everything));
        world.reads - world.listings - reads_by_name
    });
    assert_eq!(one_page, two_pages);
}

#[test]
fn read_respects_waiting_limit() {
    let mut world = World::launched(&context());
    world.watched = false;
    (0..100).for_each(|number| world.submit(&job(number)));
    world.handle(Input::StoreChanged(Change::Everything));
    let Phase::Owning(attempt) = &world.driver.phase else {
        panic!("it has not taken its context");
    };
    assert_eq!(attempt.jobs.waiting(), WAITING_MAX);
}

#[test]
fn long_stack_keeps_tail() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    let mut error = JobError::new("E", "failed");
    error.stack = "é".repeat(10_000) + "cause";
    world.report(EffectReport::JobFailed {
        job: job_id(1),
        error,
    });
    let stack = world.done(1).unwrap().error.unwrap().stack;
    assert_eq!(stack.len(), 16 * 1024 - 1);
    assert!(stack.ends_with("cause"));
}

#[test]
fn spare_adopts_settings_once() {
    let mut spare = context();
    spare.set_spare(&Spare {
        pool: "p".into(),
        fit: "f".into(),
    });
    let mut world = World::ready(&spare);
    let mut owned = context();
    owned.settings = r#"{"a":1}"#.into();
    world.change_context(|context| context.clone_from(&owned));
    world.submit(&job(1));
    assert_eq!(
        world.count(&Effect::Adopt {
            context: owned.into()
        }),
        1
    );
    assert!(!world.status().is_unclaimed());
}
