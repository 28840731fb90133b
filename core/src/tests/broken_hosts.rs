//! How the holder avoids a broken host, and returns to it (rule E10).

use super::fixtures::context_id;
use super::world::{World, ms, s, secs};
use crate::input::{EffectReport, Input, Verdict};
use crate::output::ClusterEvent;
use crate::records::call::CallOperation;
use crate::records::context::DriverPhase;
use crate::records::host_fault::{HostFault, TRIES_MAX};
use crate::records::job::JobError;
use crate::wire::{Message, Placement};
use serde_json::json;

fn create(world: &mut World, n: u64, engine: &str) {
    let settings = json!({"doyen.placement": "spread", "doyen.engine": engine}).to_string();
    let name = format!("c{n}");
    let adhoc = false;
    world.asks(
        n,
        CallOperation::CreateContext {
            name,
            settings,
            adhoc,
        },
    );
}

fn server_of(world: &World, n: u64) -> u16 {
    let context = world.context(n).unwrap();
    let is_it = |server: &u16| context.server() == Some(s(*server).address.to_string().as_str());
    (1..=6).find(is_it).unwrap()
}

fn launch_fails(world: &mut World, n: u64) {
    let context = context_id(n);
    let intent = world.owner(n).intent;
    match server_of(world, n) {
        1 => {
            let error =
                Some(HostFault::DiskFull.mark(JobError::new("doyen.LaunchFailed", "no space")));
            world.handle(Input::EffectReport(EffectReport::Launched {
                context,
                intent,
                error,
            }));
        }
        server => {
            let error = Some(HostFault::NoMemory.tag("no fork"));
            let response = Placement::Launched {
                context,
                intent,
                error,
            };
            world.says(&s(server), Message::Placement(Box::new(response)));
        }
    }
}

fn engine_fails(world: &mut World, n: u64, error: JobError) {
    world.driver_takes(n);
    world.driver_says(
        n,
        DriverPhase::Ended {
            orderly: false,
            error: Some(error),
        },
    );
}

fn starts(world: &mut World, n: u64) {
    world.driver_takes(n);
    world.driver_is_ready(n);
}

fn host_events(world: &World) -> Vec<&'static str> {
    let names = world.events.iter().map(ClusterEvent::name);
    names.filter(|name| name.starts_with("host-")).collect()
}

#[test]
fn e10_avoidance_doubles_until_recovery() {
    let mut world = World::member(1, &[1, 2], 1);
    for (n, avoided_for) in [(1, 10), (3, 20), (5, 40), (7, 60)] {
        create(&mut world, n, "process");
        assert_eq!(server_of(&world, n), 1);
        launch_fails(&mut world, n);
        starts(&mut world, n);
        world.pass(secs(avoided_for - 1));
        create(&mut world, n + 1, "process");
        starts(&mut world, n + 1);
        assert_eq!([n, n + 1].map(|n| server_of(&world, n)), [2, 2]);
        world.pass(ms(1_100));
    }
    assert_eq!(host_events(&world), ["host-broken"; 4]);
    create(&mut world, 9, "process");
    starts(&mut world, 9);
    assert_eq!(host_events(&world).last(), Some(&"host-recovered"));
}

#[test]
fn e10_error_names_every_failed_host() {
    let mut world = World::member(1, &[1, 2], 1);
    for n in [1, 2] {
        create(&mut world, n, "process");
        launch_fails(&mut world, n);
        launch_fails(&mut world, n);
        let [first, second] = [1, 2].map(|server| s(server).address);
        let error = world.ended(n).unwrap().error.unwrap();
        assert_eq!(error.error_class, "doyen.LaunchFailed");
        assert_eq!(
            error.message,
            format!("no fork (server {first} has a full disk; server {second} is out of memory)")
        );
    }
}

#[test]
fn e10_late_server_gets_more_time() {
    let mut world = World::member(1, &[1, 2], 1);
    create(&mut world, 1, "process");
    // The second report is a late one about the same launch.
    for _ in 0..2 {
        world.handle(Input::EffectReport(EffectReport::Verified {
            context: context_id(1),
            driver: None,
            verdict: Verdict::Dead,
            last_output: String::new(),
        }));
        assert_eq!(server_of(&world, 1), 2);
    }
    world.pass(secs(25));
    assert_eq!(world.owner(1).intent.0, 3);
    world.pass(secs(5));
    assert_eq!(world.ended(1).unwrap().failed_hosts().len(), 3);
}

#[test]
fn e10_tries_are_limited() {
    let mut world = World::member(1, &[1, 2, 3, 4, 5, 6], 1);
    create(&mut world, 1, "process");
    for _ in 0..TRIES_MAX {
        launch_fails(&mut world, 1);
    }
    assert!(world.ended(1).is_some());
}

#[test]
fn e10_user_error_marks_no_host() {
    let mut world = World::member(1, &[1, 2], 1);
    create(&mut world, 1, "spark");
    engine_fails(
        &mut world,
        1,
        JobError::new("java.io.IOException", "No space left"),
    );
    assert!(world.ended(1).is_some());
    assert!(host_events(&world).is_empty());
}

#[test]
fn e10_missing_spark_affects_only_spark() {
    let mut world = World::member(1, &[1, 2], 1);
    create(&mut world, 1, "spark");
    engine_fails(
        &mut world,
        1,
        HostFault::NoSpark.mark(JobError::new("doyen.EngineFailed", "no Java")),
    );
    assert!(host_events(&world).is_empty());
    starts(&mut world, 1);
    world.pass(ms(100));
    for (n, engine, server) in [(2, "spark", 2), (3, "process", 1)] {
        create(&mut world, n, engine);
        starts(&mut world, n);
        assert_eq!(server_of(&world, n), server);
    }
    assert_eq!(host_events(&world), ["host-broken"]);
}

#[test]
fn e10_oversized_files_move_without_mark() {
    let mut world = World::member(1, &[1, 2], 1);
    create(&mut world, 1, "spark");
    engine_fails(&mut world, 1, HostFault::NoRoom.mark(JobError::default()));
    starts(&mut world, 1);
    create(&mut world, 2, "spark");
    assert_eq!([1, 2].map(|n| server_of(&world, n)), [2, 1]);
    assert!(host_events(&world).is_empty());
}

#[test]
fn e10_driver_output_marks_no_host() {
    let mut world = World::member(1, &[1, 2], 1);
    create(&mut world, 1, "process");
    starts(&mut world, 1);
    world.handle(Input::EffectReport(EffectReport::Verified {
        context: context_id(1),
        driver: world.owner(1).owner.map(|owner| owner.driver),
        verdict: Verdict::Dead,
        last_output: HostFault::DiskFull.tag("printed"),
    }));
    assert_eq!(world.ended(1).unwrap().error.unwrap().stack, "printed");
}
