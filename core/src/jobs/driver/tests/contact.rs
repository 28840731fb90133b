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

fn last_heartbeat(world: &World) -> u64 {
    let sequence_of = |(_, message): &(_, Message)| match message {
        Message::DriverBeat { sequence, .. } => Some(*sequence),
        _ => None,
    };
    world.sent.iter().rev().find_map(sequence_of).unwrap()
}

fn confirm(world: &mut World, port: u16, sequence: u64) {
    world.handle(Input::Message {
        from: server(port),
        message: Message::DriverHeard {
            sequence,
            servers: vec![server(1), server(2)],
        },
    });
}

#[test]
fn heartbeat_every_second() {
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
    world.handle(Input::Link(LinkEvent::Down { peer: server(1) }));
    world.sent.clear();
    world.pass(Duration::from_secs(3));
    assert_eq!(world.sent.len(), 3);
}

#[test]
fn ownership_is_announced_immediately() {
    let mut world = World::launched(&context());
    world.answers = Answers::Unavailable;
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
fn isolation_stops_engine() {
    let mut world = World::ready(&context());
    world.answers = Answers::Unavailable;
    world.pass(Duration::from_secs(239));
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count(&Effect::StopEngine), 1);
    world.engine_ended(true);
    assert!(matches!(world.stop, Some(StopReason::DriverFenced { .. })));
}

#[test]
fn long_pause_gets_grace() {
    for (answers, kept) in [(Answers::AtOnce, true), (Answers::Unavailable, false)] {
        let mut world = World::ready(&context());
        world.answers = answers;
        world.now = world.now.after(Duration::from_secs(8 * 3600));
        world.handle(Input::Timeout);
        world.pass(Duration::from_secs(9));
        assert_eq!(world.count(&Effect::StopEngine), 0);
        world.pass(Duration::from_secs(60));
        assert_eq!(world.count(&Effect::StopEngine) == 0, kept);
    }
}

#[test]
fn short_timeout_gets_grace_too() {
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
    world.handle(Input::Timeout);
    world.pass(Duration::from_secs(5));
    assert_eq!(world.count(&Effect::StopEngine), 0);
}

#[test]
fn server_confirmation_replaces_store() {
    let mut world = World::ready(&context());
    world.link(1);
    world.answers = Answers::Unavailable;
    for _ in 0..60 {
        world.pass(Duration::from_secs(10));
        let last = last_heartbeat(&world);
        confirm(&mut world, 1, last);
    }
    // The timeout runs from when the confirmed heartbeat was sent, not from its confirmation. The
    // confirmation of a heartbeat that was never sent is ignored.
    assert!((0..4).any(|_| heartbeats(&mut world, 1, &[]) == 1));
    let last = last_heartbeat(&world);
    world.pass(Duration::from_secs(100));
    confirm(&mut world, 1, last);
    confirm(&mut world, 1, 1_000_000);
    world.pass(Duration::from_secs(139));
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count(&Effect::StopEngine), 1);
}

#[test]
fn store_heartbeat_counts_from_sending() {
    let mut world = World::ready(&context());
    world.pass(Duration::from_secs(59));
    world.answers = Answers::Held;
    world.pass(Duration::from_secs(41));
    world.release();
    assert_eq!(world.status().count, 3, "taken, ready, one store heartbeat");
    world.answers = Answers::Unavailable;
    world.pass(Duration::from_secs(199));
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count(&Effect::StopEngine), 1, "240 s after 60 s");
}

#[test]
fn only_store_writes_confirm() {
    let mut world = World::ready(&context());
    let before = world.status().count;
    world.pass(Duration::from_secs(600));
    assert_eq!(world.stop, None);
    assert_eq!(
        world.status().count - before,
        10,
        "a store heartbeat every 60 s"
    );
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
fn survives_without_servers() {
    let mut world = World::ready(&context());
    world.link(1);
    world.handle(Input::Link(LinkEvent::Down { peer: server(1) }));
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
fn dials_new_servers() {
    let mut world = World::ready(&context());
    world.link(1);
    let before = world.dials.len();
    let message = Message::DriverHeard {
        sequence: 0,
        servers: vec![server(1), server(2), server(3)],
    };
    let from = server(1);
    world.handle(Input::Message { from, message });
    confirm(&mut world, 2, 0);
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
fn e9_failover_needs_no_read() {
    let mut world = World::ready(&context());
    for port in [1, 2] {
        world.link(port);
        world.server_names(port, &[1, 2]);
    }
    let reads = world.reads;
    world.handle(Input::Link(LinkEvent::Down { peer: server(1) }));
    world.change_cluster(|cluster| cluster.roster.listed = vec![server(2), server(3)]);
    world.server_names(2, &[2, 3]);
    assert_eq!((dialled(&world), world.reads), (vec![2, 3], reads));
}

#[test]
fn e9_disconnect_or_rejection_rereads_roster() {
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
        world.handle(Input::Link(event));
        assert_eq!(dialled(&world), [3]);
    }
}

#[test]
fn view_shows_connected_servers() {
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
        .map(|member| {
            (
                member.role,
                member.status,
                member.age,
                member.identity.address.port(),
            )
        })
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
fn e9_only_own_secrets_reach_transport() {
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
    let secrets: Vec<&str> = given
        .map(|credentials| credentials.secret.0.as_str())
        .collect();
    assert_eq!(secrets, ["secret", "new"]);
    let warning = "`cluster` is of cluster two, this driver is of one";
    assert_eq!(world.warnings(), [warning]);
}

#[test]
fn new_link_gets_heartbeat_immediately() {
    let mut world = World::ready(&context());
    for port in [1, 2, 2] {
        world.link(port);
    }
    let receivers: Vec<_> = world.sent.iter().map(|(to, _)| to.clone()).collect();
    assert_eq!(receivers, [server(1), server(2)]);
}

#[test]
fn rejection_is_logged_once() {
    let mut world = World::ready(&context());
    let rejects = |world: &mut World, port, reason: &str| {
        let address = server(port).address;
        let reason = reason.to_owned();
        world.handle(Input::Link(LinkEvent::Rejected { address, reason }));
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
fn full_cluster_replacement_is_dialled() {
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
    let before = last_heartbeat(world);
    for _ in 0..seconds {
        world.pass(Duration::from_secs(1));
        let last = last_heartbeat(world);
        for port in confirming {
            confirm(world, *port, last);
        }
    }
    last_heartbeat(world) - before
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
fn e21_job_ends_idleness_immediately() {
    let mut world = idle();
    assert_eq!(heartbeats(&mut world, 2, &[1, 2]), 0);
    world.sent.clear();
    world.submit(&job(1));
    assert_eq!((world.started().len(), world.sent.len()), (1, 2));
    assert_eq!(heartbeats(&mut world, 30, &[1, 2]), 30);
}

#[test]
fn e21_unannounced_job_is_found() {
    let mut world = idle();
    world.watched = false;
    world.submit(&job(1));
    heartbeats(&mut world, 10, &[1, 2]);
    assert_eq!(world.started().len(), 1);
}

#[test]
fn e21_late_servers_get_no_extra() {
    let mut world = idle();
    assert_eq!(heartbeats(&mut world, 12, &[1]), 3);
    assert_eq!(heartbeats(&mut world, 12, &[]), 3);
}

#[test]
fn e21_lost_server_is_dialled_later() {
    let causes: [fn(&mut World); 3] = [
        |world| assert_eq!(heartbeats(world, 4, &[1]), 1),
        |world| world.submit(&job(1)),
        |world| world.handle(Input::Link(LinkEvent::Down { peer: server(1) })),
    ];
    for (cause, stays_idle) in causes.into_iter().zip([true, false, false]) {
        let mut world = idle();
        world.handle(Input::Link(LinkEvent::Down { peer: server(2) }));
        assert_eq!(dialled(&world), [1]);
        cause(&mut world);
        assert_eq!(dialled(&world), [1, 2]);
        let address = server(2).address;
        world.handle(Input::Link(LinkEvent::Refused { address }));
        assert_eq!(dialled(&world) == [1], stays_idle);
    }
}

#[test]
fn e21_starting_server_is_dialled_later() {
    let mut world = idle();
    world.handle(Input::Link(LinkEvent::Down { peer: server(2) }));
    heartbeats(&mut world, 4, &[1]);
    let address = server(2).address;
    world.handle(Input::Link(LinkEvent::Silent { address }));
    assert_eq!(dialled(&world), [1]);
}

#[test]
fn e21_spare_is_never_idle() {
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
