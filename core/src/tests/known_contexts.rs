//! J1 and J2 for a context to which this server has submitted before: the job is written without a
//! read, guarded by the cached versions, and acknowledged by that write while the queue has room.

use super::fixtures::{context_id, deletion, is_running, job_key};
use super::world::{StoreResponse, World, config, layout};
use crate::output::Answer;
use crate::records::context::{ContextState, LifeRecord};
use crate::records::job::JobRefusal;
use crate::store::transaction::Operation;

/// The driver advertises this much room in its queue.
fn offers(world: &mut World, room: u32) {
    let key = layout().life(&context_id(1));
    let mut status = world.get::<LifeRecord>(&key).unwrap().value;
    (status.room, status.count) = (room, status.count + 1);
    world.puts(key, &status);
}

fn looks(world: &World) -> usize {
    let of_contexts = |query: &&crate::store::transaction::Query| {
        let name = layout().context_name("etl");
        query.keys.contains(&name) || query.keys.contains(&layout().owner(&context_id(1)))
    };
    world.queries.iter().filter(of_contexts).count()
}

#[test]
fn next_job_needs_no_read() {
    for queue in [0, 100] {
        let mut config = config();
        config.limits.queued_per_context = queue;
        let mut world = World::member_with(1, &[1], 1, config).runs_context();
        world.submits(1, true);
        let before = looks(&world);
        world.submits(2, true);
        assert!(world.live_job(2).is_some());
        assert_eq!(looks(&world), before);
        // The driver's status is read again if it can bring credits.
        offers(&mut world, 0);
        let before = looks(&world);
        world.submits(3, true);
        assert!(world.live_job(3).is_some());
        assert_eq!(looks(&world) > before, queue > 0, "{queue}");
    }
}

/// W3: no event came, so only the guards detect the change.
#[test]
fn unseen_change_is_decided_again() {
    let mut world = World::with_context();
    assert!(is_running(&world, 1));
    world.submits(1, true);
    world.watched = false;
    let key = layout().context(&context_id(1));
    let mut record = world.context(1).unwrap();
    record.state = ContextState::Stopping;
    world.puts(key, &record);
    world.submits(2, false);
    assert_eq!(world.live_job(2), None);
    let answer = Answer::JobRefused(JobRefusal::ContextStopping);
    assert_eq!(world.answer_to(2), Some(&answer));
}

#[test]
fn j2_credit_acknowledges_with_write() {
    let mut world = World::with_context();
    offers(&mut world, 2);
    for number in [2, 3] {
        world.submits(number, false);
        let job = world.live_job(number).unwrap();
        assert!(job.queued);
        let answer = Answer::JobAccepted(Box::new(job));
        assert_eq!(world.answer_to(number), Some(&answer));
    }
    let (guarded, _) = world.commits.last().unwrap();
    let status = layout().life(&context_id(1));
    let guards_room =
        |operation: &Operation| matches!(operation, Operation::Check { key, .. } if *key == status);
    assert!(guarded.operations.iter().any(guards_room));
    world.submits(4, false);
    assert!(!world.live_job(4).unwrap().queued, "its driver decides");
    assert_eq!(world.answer_to(4), None);
    // There is room again, but a synchronous request is not answered just because its job is
    // queued.
    offers(&mut world, 1);
    world.submits(5, true);
    assert!(!world.live_job(5).unwrap().queued);
    world.submits(6, false);
    assert!(world.live_job(6).unwrap().queued);
}

/// W4: the outcome is unknown, and the record says that it was queued.
#[test]
fn j2_read_settles_lost_queue_response() {
    let mut world = World::with_context();
    offers(&mut world, 5);
    world.hold(job_key(2));
    world.submits(2, false);
    assert_eq!(world.answer_to(2), None);
    world.let_go(StoreResponse::Lost);
    let answer = Answer::JobAccepted(Box::new(world.live_job(2).unwrap()));
    assert_eq!(world.answer_to(2), Some(&answer));
}

#[test]
fn stopping_context_gets_no_write() {
    let mut world = World::with_context();
    world.submits(1, true);
    world.asks(9, deletion("etl"));
    world.submits(2, false);
    assert!(world.written(&job_key(2)).is_empty());
}
