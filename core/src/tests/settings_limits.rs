//! The holder keeps all calls and contexts in memory, so their settings are limited together.

use super::fixtures::{call_id, context_id, creation, deletion, gateway, new_job};
use super::world::{World, layout, secs};
use crate::input::{Command, Input, NewAdhoc, RequestId};
use crate::output::Answer;
use crate::records::call::{CallOperation, CallOutcome};

/// Sixteen of these are a mebibyte.
fn large_settings() -> String {
    "x".repeat(64 * 1024)
}

fn large(n: u64) -> CallOperation {
    CallOperation::CreateContext {
        name: format!("c{n}"),
        settings: large_settings(),
        adhoc: false,
    }
}

#[test]
fn live_and_pending_share_limit() {
    let mut world = World::holder();
    world.hold(layout().context(&context_id(64)));
    for n in 1..=64 {
        world.others_call(n, large(n));
        assert_eq!(world.settled(n), None);
    }
    world.others_call(65, creation("small"));
    let limit = "4 MiB of settings in all live contexts".to_owned();
    assert_eq!(world.settled(65), Some(CallOutcome::TooMany { limit }));

    world.others_call(66, deletion("c1"));
    world.others_call(67, large(67));
    assert!(world.context(67).is_some(), "one that ended made room");
}

#[test]
fn full_gateway_still_takes_deletions() {
    let mut world = gateway();
    for n in 1..=15 {
        world.asks(n, large(n));
    }
    let mut job = new_job(16, false);
    job.adhoc = Some(NewAdhoc {
        call: call_id(16),
        settings: large_settings(),
        wait: secs(30),
    });
    world.submits_job(16, job);
    assert_eq!(world.answers, []);
    world.forget();
    world.asks(17, creation("small"));
    let limit = "1 MiB of contexts' settings in requests held by this server".to_owned();
    assert_eq!(world.answer_to(17), Some(&Answer::TooMany { limit }));
    assert_eq!(world.commits, []);

    world.asks(18, deletion("c1"));
    assert!(world.call(18).is_some());
}

/// C6: nobody decides the calls, and their clients hang up.
#[test]
fn abandoned_calls_count_until_expired() {
    let mut world = gateway();
    for n in 1..=100 {
        if n % 2 == 0 {
            world.asks(n, large(n));
        } else {
            let mut job = new_job(n, false);
            job.adhoc = Some(NewAdhoc {
                call: call_id(n),
                settings: large_settings(),
                wait: secs(30),
            });
            world.submits_job(n, job);
        }
        world.handle(Input::Command(Command::Forget {
            request: RequestId(n),
        }));
    }
    assert_eq!(world.keys_with("/call/").len(), 16);
    assert!(matches!(world.answer_to(17), Some(Answer::TooMany { .. })));

    world.pass(secs(31));
    assert_eq!(world.keys_with("/call/"), [""; 0]);
    for n in 1..=16 {
        assert_eq!(world.settled(n), Some(CallOutcome::Expired));
        assert_eq!(world.answer_to(n), None);
    }
    world.asks(101, large(101));
    assert!(world.call(101).is_some());
}
