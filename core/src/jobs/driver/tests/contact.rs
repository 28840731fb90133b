//! E8, E9: a driver dials servers and sends them heartbeats, and exits if it is isolated for too
//! long.

use super::world::{Answers, World, context, context_id, job, server};
use crate::config::Config;
use crate::gossip::Status;
use crate::identity::{ClusterId, Role};
use crate::input::{EffectReport, Input, LinkEvent};
use crate::output::{Effect, StopReason};
use crate::records::cluster::Secret;
use crate::records::spare::Spare;
use crate::wire::Message;
use std::collections::BTreeSet;
use std::time::Duration;

fn last_beat(world: &World) -> u64 {
    let beat = |(_, message): &(_, Message)| match message {
        Message::DriverBeat { sequence, .. } => Some(*sequence),
        _ => None,
    };
    world.sent.iter().rev().find_map(beat).unwrap()
}

fn heard(world: &mut World, port: u16, sequence: u64) {
    world.tell(Input::Message {
        from: server(port),
        message: Message::DriverHeard {
            sequence,
            servers: vec![server(1), server(2)],
        },
    });
}

#[test]
fn every_connected_server_gets_a_beat_a_second() {
    let mut world = World::ready(&context());
    world.link(1);
    world.link(2);
    world.sent.clear();
    world.pass(Duration::from_secs(3));
    assert_eq!(world.sent.len(), 6);
    let Message::DriverBeat {
        context,
        context_name,
        owns,
        ..
    } = &world.sent[0].1
    else {
        panic!("{:?}", world.sent[0])
    };
    assert_eq!(
        (context, context_name.as_str(), *owns),
        (&context_id(), "etl", true)
    );
    world.tell(Input::Link(LinkEvent::Down { peer: server(1) }));
    world.sent.clear();
    world.pass(Duration::from_secs(3));
    assert_eq!(world.sent.len(), 3);
}

#[test]
fn a_server_hears_at_once_that_the_driver_owns_its_context() {
    let mut world = World::launched(&context());
    world.answers = Answers::Away;
    world.run();
    world.link(1);
    world.answers = Answers::AtOnce;
    world.pass(Duration::from_millis(200));
    let owns: Vec<bool> = world
        .sent
        .iter()
        .map(|(_, message)| matches!(message, Message::DriverBeat { owns: true, .. }))
        .collect();
    assert_eq!(owns, [false, true]);
}

#[test]
fn alone_for_four_fifths_it_kills_its_child() {
    let mut world = World::ready(&context());
    world.answers = Answers::Away;
    world.pass(Duration::from_secs(239));
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count(&Effect::StopEngine), 1);
    world.engine_ended(true);
    assert!(matches!(world.stop, Some(StopReason::DriverFenced { .. })));
}

#[test]
fn a_driver_whose_host_slept_asks_before_it_gives_up() {
    for (answers, kept) in [(Answers::AtOnce, true), (Answers::Away, false)] {
        let mut world = World::ready(&context());
        world.answers = answers;
        world.now = world.now.after(Duration::from_secs(8 * 3600));
        world.tell(Input::Timeout);
        world.pass(Duration::from_secs(9));
        assert_eq!(world.count(&Effect::StopEngine), 0);
        world.pass(Duration::from_secs(60));
        assert_eq!(world.count(&Effect::StopEngine) == 0, kept);
    }
}

#[test]
fn a_driver_that_is_lost_soon_asks_after_a_short_sleep_too() {
    let mut config = Config::new(Vec::new());
    config.times.driver_lost_after = Duration::from_secs(12);
    config.times.driver_stamp = Duration::from_secs(2);
    let mut world = World::with(&context(), config);
    world.run();
    world.report(EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    world.now = world.now.after(Duration::from_millis(11_500));
    world.tell(Input::Timeout);
    world.pass(Duration::from_secs(5));
    assert_eq!(world.count(&Effect::StopEngine), 0);
}

#[test]
fn a_server_that_hears_it_keeps_it_alive_without_the_store() {
    let mut world = World::ready(&context());
    world.link(1);
    world.answers = Answers::Away;
    for _ in 0..60 {
        world.pass(Duration::from_secs(10));
        let last = last_beat(&world);
        heard(&mut world, 1, last);
    }
    // The timeout runs from when the confirmed heartbeat was sent, not from its confirmation. The
    // confirmation of a heartbeat that was never sent is ignored.
    assert!((0..4).any(|_| heartbeats(&mut world, 1, &[]) == 1));
    let last = last_beat(&world);
    world.pass(Duration::from_secs(100));
    heard(&mut world, 1, last);
    heard(&mut world, 1, 1_000_000);
    world.pass(Duration::from_secs(139));
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count(&Effect::StopEngine), 1);
}

#[test]
fn a_stamp_counts_from_its_sending() {
    let mut world = World::ready(&context());
    world.pass(Duration::from_secs(59));
    world.answers = Answers::Held;
    world.pass(Duration::from_secs(41));
    world.release();
    assert_eq!(world.life().count, 3, "taken, ready, one stamp");
    world.answers = Answers::Away;
    world.pass(Duration::from_secs(199));
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count(&Effect::StopEngine), 1, "240 s after 60 s");
}

#[test]
fn the_store_alone_keeps_it_alive_and_reads_of_it_do_not() {
    let mut world = World::ready(&context());
    let before = world.life().count;
    world.pass(Duration::from_secs(600));
    assert_eq!(world.stop, None);
    assert_eq!(world.life().count - before, 10, "a stamp every 60 s");
    // Store heartbeats get no more responses. Reads still succeed, but confirm nothing.
    let reads = world.reads;
    world.answers = Answers::Held;
    world.pass(Duration::from_secs(239));
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.pass(Duration::from_secs(60));
    assert!(world.reads > reads + 20);
    assert_eq!(world.count(&Effect::StopEngine), 1);
}

#[test]
fn no_server_left_is_no_reason_to_end() {
    let mut world = World::ready(&context());
    world.link(1);
    world.tell(Input::Link(LinkEvent::Down { peer: server(1) }));
    world.change_cluster(|cluster| {
        cluster.roster.generation = cluster.roster.generation.next();
        cluster.roster.listed.clear();
    });
    world.pass(Duration::from_secs(900));
    assert_eq!(world.stop, None);
    world.submit(&job(1));
    assert_eq!(world.started().len(), 1);
    assert!(!world.dials.last().unwrap().is_empty());
}

#[test]
fn it_dials_servers_that_came_after_it_started() {
    let mut world = World::ready(&context());
    world.link(1);
    let before = world.dials.len();
    let message = Message::DriverHeard {
        sequence: 0,
        servers: vec![server(1), server(2), server(3)],
    };
    let from = server(1);
    world.tell(Input::Message { from, message });
    heard(&mut world, 2, 0);
    assert_eq!(world.dials.len(), before + 1);
    let ports: BTreeSet<u16> = world.dials[before]
        .iter()
        .map(crate::identity::Address::port)
        .collect();
    assert_eq!(ports, BTreeSet::from([1, 2, 3]));
    // A new roster overrides the server list from a server that is not a member any more.
    world.change_cluster(|cluster| {
        cluster.roster.generation = cluster.roster.generation.next();
        cluster.roster.listed = vec![server(2)];
    });
    world.pass(Duration::from_secs(10));
    let ports: BTreeSet<u16> = world.dials[before + 1]
        .iter()
        .map(crate::identity::Address::port)
        .collect();
    assert_eq!(ports, BTreeSet::from([1, 2]));
}

fn dialled(world: &World) -> Vec<u16> {
    let addresses = world.dials.last().unwrap().iter();
    addresses.map(crate::identity::Address::port).collect()
}

#[test]
fn e9_it_follows_a_failover_without_reading_the_store() {
    let mut world = World::ready(&context());
    for port in [1, 2] {
        world.link(port);
        world.server_names(port, &[1, 2]);
    }
    let reads = world.reads;
    world.tell(Input::Link(LinkEvent::Down { peer: server(1) }));
    world.change_cluster(|cluster| cluster.roster.listed = vec![server(2), server(3)]);
    world.server_names(2, &[2, 3]);
    assert_eq!((dialled(&world), world.reads), (vec![2, 3], reads));
}

#[test]
fn e9_it_reads_the_roster_when_its_last_connection_breaks_or_a_server_rejects_it() {
    let address = server(2).address;
    let reason = "wrong secret".to_owned();
    for event in [
        LinkEvent::Down { peer: server(1) },
        LinkEvent::Rejected { address, reason },
    ] {
        let mut world = World::ready(&context());
        world.link(1);
        world.change_cluster(|cluster| cluster.roster.listed = vec![server(3)]);
        assert_eq!(dialled(&world), [1, 2]);
        world.tell(Input::Link(event));
        assert_eq!(dialled(&world), [3]);
    }
}

#[test]
fn its_view_shows_itself_and_whom_it_is_connected_with() {
    let mut world = World::launched(&context());
    let view = world.driver.view(world.now);
    assert_eq!(view.members.len(), 1);
    assert_eq!(view.members[0].status, Status::Joining);
    assert!(!view.ready);
    world.run();
    world.link(2);
    world.link(1);
    let view = world.driver.view(world.now);
    let shown: Vec<_> = view
        .members
        .iter()
        .map(|one| (one.role, one.status, one.age, one.identity.address.port()))
        .collect();
    assert_eq!(
        shown,
        [
            (Role::Server, Status::Up, Some(0), 1),
            (Role::Server, Status::Up, Some(1), 2),
            (Role::Driver, Status::Up, None, 0),
        ]
    );
    assert_eq!(view.members[2].context.as_deref(), Some("etl"));
    assert_eq!(
        view.not_ready.as_deref(),
        Some("the engine of context ctx is not ready")
    );
}

#[test]
fn e9_each_secret_of_its_cluster_is_handed_to_the_transport_once_and_none_of_another() {
    let mut world = World::ready(&context());
    world.change_cluster(|cluster| cluster.roster.listed.push(server(9)));
    world.pass(Duration::from_secs(10));
    world.change_cluster(|cluster| cluster.secret = Secret("new".into()));
    world.pass(Duration::from_secs(10));
    world.change_cluster(|cluster| {
        cluster.id = ClusterId::new("two");
        cluster.secret = Secret("foreign".into());
    });
    world.pass(Duration::from_secs(10));
    let given = world.credentials.iter().flatten();
    let secrets: Vec<&str> = given.map(|one| one.secret.0.as_str()).collect();
    assert_eq!(secrets, ["secret", "new"]);
    let warning = "`cluster` is of cluster two, this driver is of one";
    assert_eq!(world.warnings(), [warning]);
}

#[test]
fn a_server_gets_a_beat_as_soon_as_it_is_linked() {
    let mut world = World::ready(&context());
    for port in [1, 2, 2] {
        world.link(port);
    }
    let beaten: Vec<_> = world.sent.iter().map(|(to, _)| to.clone()).collect();
    assert_eq!(beaten, [server(1), server(2)]);
}

#[test]
fn a_refusal_by_a_dialled_server_is_said_once_until_it_changes_or_was_over() {
    let mut world = World::ready(&context());
    let rejects = |world: &mut World, port, reason: &str| {
        let address = server(port).address;
        let reason = reason.to_owned();
        world.tell(Input::Link(LinkEvent::Rejected { address, reason }));
    };
    for (port, reason) in [(1, "old"), (1, "old"), (9, "not dialled"), (1, "foreign")] {
        rejects(&mut world, port, reason);
    }
    world.link(1);
    rejects(&mut world, 1, "foreign");
    let said = ["old", "foreign", "foreign"];
    let said = said.map(|why| format!("10.0.0.1:1 refused this driver: {why}"));
    assert_eq!(world.warnings(), said);
}

#[test]
fn a_driver_of_a_full_cluster_learns_of_a_replaced_member() {
    let mut config = Config::new(Vec::new());
    config.limits.members_max = 2;
    let mut world = World::with(&context(), config);
    world.run();
    for port in [1, 2] {
        world.link(port);
        world.server_names(port, &[1, 2]);
    }
    world.server_names(1, &[1, 3]);
    assert!(world.dials.last().unwrap().contains(&server(3).address));
}

/// Counts the heartbeats of this time, which these servers confirm.
fn heartbeats(world: &mut World, seconds: u32, confirming: &[u16]) -> u64 {
    let before = last_beat(world);
    for _ in 0..seconds {
        world.pass(Duration::from_secs(1));
        let last = last_beat(world);
        for port in confirming {
            heard(world, *port, last);
        }
    }
    last_beat(world) - before
}

fn idle() -> World {
    let mut world = World::ready(&context());
    world.link(1);
    world.link(2);
    assert_eq!(heartbeats(&mut world, 12, &[1, 2]), 11);
    world
}

#[test]
fn e21_an_idle_minute() {
    let mut world = idle();
    world.reads = 0;
    world.commits.clear();
    assert_eq!(heartbeats(&mut world, 60, &[1, 2]), 15);
    assert_eq!((world.reads, world.commits.len()), (6, 1));
}

#[test]
fn e21_a_job_ends_idleness_at_once() {
    let mut world = idle();
    assert_eq!(heartbeats(&mut world, 2, &[1, 2]), 0);
    world.sent.clear();
    world.submit(&job(1));
    assert_eq!((world.started().len(), world.sent.len()), (1, 2));
    assert_eq!(heartbeats(&mut world, 30, &[1, 2]), 30);
}

#[test]
fn e21_an_unannounced_job_is_found_in_ten_seconds() {
    let mut world = idle();
    world.watched = false;
    world.submit(&job(1));
    heartbeats(&mut world, 10, &[1, 2]);
    assert_eq!(world.started().len(), 1);
}

#[test]
fn e21_late_servers_get_no_more_heartbeats() {
    let mut world = idle();
    assert_eq!(heartbeats(&mut world, 12, &[1]), 3);
    assert_eq!(heartbeats(&mut world, 12, &[]), 3);
}

#[test]
fn e21_a_lost_server_is_dialled_later() {
    let causes: [fn(&mut World); 3] = [
        |world| assert_eq!(heartbeats(world, 4, &[1]), 1),
        |world| world.submit(&job(1)),
        |world| world.tell(Input::Link(LinkEvent::Down { peer: server(1) })),
    ];
    for (cause, stays_idle) in causes.into_iter().zip([true, false, false]) {
        let mut world = idle();
        world.tell(Input::Link(LinkEvent::Down { peer: server(2) }));
        assert_eq!(dialled(&world), [1]);
        cause(&mut world);
        assert_eq!(dialled(&world), [1, 2]);
        let address = server(2).address;
        world.tell(Input::Link(LinkEvent::Refused { address }));
        assert_eq!(dialled(&world) == [1], stays_idle);
    }
}

#[test]
fn e21_a_starting_server_is_dialled_later() {
    let mut world = idle();
    world.tell(Input::Link(LinkEvent::Down { peer: server(2) }));
    heartbeats(&mut world, 4, &[1]);
    let address = server(2).address;
    world.tell(Input::Link(LinkEvent::Silent { address }));
    assert_eq!(dialled(&world), [1]);
}

#[test]
fn e21_a_spare_is_never_idle() {
    let mut spare = context();
    spare.set_spare(&Spare {
        pool: "p".into(),
        fit: "f".into(),
    });
    let mut world = World::ready(&spare);
    world.link(1);
    world.link(2);
    assert_eq!(heartbeats(&mut world, 60, &[1, 2]), 60);
}
