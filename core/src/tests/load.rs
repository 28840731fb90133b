//! A gateway with many requests (rules A6 to A8, A11, C6).

use super::fixtures::{call_id, context_id, deletion, gateway, job_key, key, new_job};
use super::jobs::kill;
use super::world::{StoreResponse, World, config, layout, ms, secs};
use crate::input::{Command, Input, NewJob, RequestId, Ticket};
use crate::load::{Access, Admission, Class, Refusal, Window, is_urgent_commit, is_urgent_read};
use crate::output::Answer;
use crate::records::call::{CallRecord, CallState};
use crate::records::job::{JobRefusal, JobState};
use crate::records::quota::{Account, Quota, Resource};
use crate::store::transaction::Change;
use crate::time::Time;

fn is_refused(world: &World, request: u64) -> bool {
    matches!(world.answer_to(request), Some(Answer::TooMany { .. }))
}

fn submit_as(world: &mut World, n: u64, user: &str) {
    let user = user.to_owned();
    world.submits_job(
        n,
        NewJob {
            user,
            ..new_job(n, true)
        },
    );
}

fn answer_oldest_commit(world: &mut World, response: StoreResponse) {
    let (ticket, transaction) = world.held.pop_front().unwrap();
    world.answer_commit(ticket, &transaction, response);
    world.run();
}

#[test]
fn a6_heartbeats_and_kills_go_first() {
    let mut world = World::with_context();
    world.puts_job(1, JobState::Running);
    for n in 10..110 {
        world.hold(job_key(n));
        world.submits(n, true);
    }
    assert_eq!(world.held.len(), 32);
    kill(&mut world, 5, 1);
    answer_oldest_commit(&mut world, StoreResponse::Commit);
    assert!(world.live_job(1).unwrap().kill);
    assert_eq!(world.held.len(), 32);
    world.forget();
    world.pass(secs(2));
    assert_eq!(world.written(&layout().pulse()).len(), 1);
}

#[test]
fn a6_dropped_writes_follow_outage() {
    let mut world = gateway();
    for n in 1..=100 {
        world.hold(layout().call(&call_id(n)));
        world.asks(n, deletion("etl"));
    }
    world.holding.clear();
    world.store_unavailable = true;
    while !world.held.is_empty() {
        answer_oldest_commit(&mut world, StoreResponse::Unknown);
    }
    assert_eq!(world.written(&layout().call(&call_id(100))).len(), 0);
    world.store_unavailable = false;
    world.pass(secs(1));
    assert!((1..=100).all(|n| world.call(n).is_some() && world.answer_to(n).is_none()));
}

#[test]
fn a7_requests_share_reads() {
    let mut world = World::with_context();
    (10..310).for_each(|n| world.submits(n, true));
    world.watched = false;
    (10..310).for_each(|n| world.job_is_done(n, JobState::Finished));
    world.queries.clear();
    world.handle(Input::StoreChanged(Change::Everything));
    assert!((10..310).all(|n| matches!(world.answer_to(n), Some(Answer::JobDone(_)))));
    assert!(world.queries.len() < 20, "{}", world.queries.len());
}

#[test]
fn a8_full_context_refuses_flooding_user() {
    let mut world = World::with_context();
    (10..20).for_each(|n| submit_as(&mut world, n, "flood"));
    let refusal = JobRefusal::NoSlots { max: 8 };
    world.job_becomes(19, JobState::Refused { refusal });
    submit_as(&mut world, 20, "flood");
    assert!(is_refused(&world, 20) && world.live_job(20).is_none());
    submit_as(&mut world, 21, "other");
    assert!(world.live_job(21).is_some());
    (10..12).for_each(|n| world.job_becomes(n, JobState::Running));
    submit_as(&mut world, 22, "flood");
    assert!(world.live_job(22).is_some());
}

#[test]
fn a8_heartbeat_in_outage_counts_after_it() {
    let mut config = config();
    config.times.driver_beat = secs(5);
    let mut world = World::member_with(1, &[1], 1, config);
    world.pass(ms(50));
    let mut world = world.runs_context();
    (10..20).for_each(|n| submit_as(&mut world, n, "flood"));
    let refusal = JobRefusal::NoSlots { max: 8 };
    world.job_becomes(19, JobState::Refused { refusal });
    world.outage(ms(1_900));
    submit_as(&mut world, 20, "flood");
    world.outage(secs(4));
    world.driver_heartbeat(1, 2);
    for n in 21..25 {
        world.pass(secs(1));
        submit_as(&mut world, n, "flood");
        assert!(is_refused(&world, n), "{n}");
    }
}

#[test]
fn a8_repeats_do_not_distort_rate() {
    let mut world = World::with_context();
    let keyed = |n| NewJob {
        key: key("ab1", "body"),
        ..new_job(n, true)
    };
    world.submits_job(1, keyed(1));
    world.job_is_done(1, JobState::Finished);
    (10..40).for_each(|n| world.submits(n, true));
    for n in 2..9 {
        world.pass(ms(500));
        world.submits_job(n, keyed(n));
        assert!(matches!(world.answer_to(n), Some(Answer::JobDone(_))));
    }
    world.submits(40, true);
    assert!(world.live_job(40).is_some());
}

fn holder_accepts(world: &mut World, n: u64) {
    let key = layout().call(&call_id(n));
    let mut call = world.get::<CallRecord>(&key).unwrap().value;
    call.progress = CallState::Accepted {
        context: context_id(n),
        until: world.stamp(),
    };
    world.puts(key, &call);
}

#[test]
fn a11_only_undecided_calls_are_a_backlog() {
    let mut world = gateway();
    (1..=200).for_each(|n| world.asks(n, deletion("etl")));
    world.pass(secs(3));
    world.asks(201, deletion("etl"));
    assert!(world.call(201).is_some(), "it waits for a holder");
    for n in 1..=10 {
        world.pass(ms(100));
        holder_accepts(&mut world, n);
    }
    world.asks(202, deletion("etl"));
    assert!(is_refused(&world, 202) && world.call(202).is_none());
    (11..=195).for_each(|n| holder_accepts(&mut world, n));
    world.asks(203, deletion("etl"));
    assert!(world.call(203).is_some());
}

#[test]
fn c6_flood_spares_others_and_kills() {
    let mut config = config();
    config.limits.held_max = 20;
    let mut world = World::member_with(1, &[1], 1, config).runs_context();
    (10..=30).for_each(|n| submit_as(&mut world, n, "flood"));
    assert!(!is_refused(&world, 29) && is_refused(&world, 30));
    kill(&mut world, 5, 10);
    assert!(world.live_job(10).unwrap().kill);
    for (n, user) in (40..).zip(["a", "a", "b", "c", "d", "e"]) {
        submit_as(&mut world, n, user);
    }
    let refused: Vec<_> = (40..46).filter(|n| is_refused(&world, *n)).collect();
    assert_eq!(refused, [41, 45]);
}

#[test]
fn a6_only_heartbeats_are_urgent() {
    let mut world = World::with_context();
    for is_idle in [true, false] {
        world.commits.clear();
        world.queries.clear();
        match is_idle {
            true => world.pass(secs(2)),
            false => {
                world.submits(5, true);
                world.asks(6, deletion("missing"));
            }
        }
        assert!(!world.commits.is_empty());
        assert!(
            world
                .commits
                .iter()
                .all(|(commit, _)| is_urgent_commit(commit) == is_idle)
        );
        assert_eq!(world.queries.iter().any(is_urgent_read), is_idle);
    }
}

#[test]
fn a6_long_waiting_write_is_dropped() {
    let mut world = gateway();
    for n in 1..=32 {
        world.hold(layout().call(&call_id(n)));
        world.asks(n, deletion("etl"));
    }
    world.asks_with(33, deletion("etl"), None, secs(1));
    world.pass(secs(4));
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.answer_to(33), Some(&Answer::Unknown));
    assert_eq!(world.call(33), None);
}

#[test]
fn a6_timeouts_shrink_the_window() {
    let mut window = Window::default();
    (0..32).for_each(|n| window.sent(Time::ZERO, Ticket(n), Access::Commit));
    window.ended(Time::from_millis(800), Ticket(0), false, ms(800));
    assert!(window.has_room());
    window.ended(Time::from_millis(1_600), Ticket(1), false, ms(800));
    assert!(!window.has_room());
}

/// An admission without a free seat, whose store has just been called.
fn full_admission() -> Admission {
    let mut admission = Admission::new(&config().times);
    admission.store_called(Time::ZERO);
    for user in ["flood", "other"] {
        for _ in 0..100 {
            admission.arrive(Time::ZERO, user, Class::Write);
        }
    }
    admission
}

#[test]
fn unseated_users_keep_arrival_order() {
    let mut admission = full_admission();
    let (seated, _) = admission.poll_decision().unwrap();
    while admission.poll_decision().is_some() {}
    let [first, _] = ["zoe", "amy"].map(|user| admission.arrive(Time::ZERO, user, Class::Write));
    assert_eq!(admission.poll_decision(), None);
    admission.leave(Time::ZERO, seated);
    assert_eq!(admission.poll_decision(), Some((first, Ok(()))));
}

#[test]
fn outage_refuses_waiting_read() {
    let mut admission = full_admission();
    while admission.poll_decision().is_some() {}
    let read = admission.arrive(Time::ZERO, "amy", Class::Read);
    admission.step(Time::from_millis(1_000));
    assert_eq!(
        admission.poll_decision(),
        Some((read, Err(Refusal::StoreUnavailable)))
    );
    assert_eq!(admission.poll_decision(), None, "writes go on waiting");
}

#[test]
fn shared_quota_submissions_take_turns() {
    let mut world = World::with_context();
    let account = Account {
        user: "u".into(),
        quotas: vec![Quota::of_user("u", [(Resource::Jobs, 9)].into())],
    };
    world.hold(job_key(10));
    for n in 10..14 {
        let submit = Command::Submit {
            request: RequestId(n),
            job: new_job(n, true).into(),
        };
        world.handle(Input::Command(submit.charged(Some(account.clone()))));
    }
    world.let_go(StoreResponse::Commit);
    assert!((10..14).all(|n| world.live_job(n).is_some()));
    assert_eq!(world.commits.len(), 4);
}
