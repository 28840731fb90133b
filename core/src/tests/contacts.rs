//! Whom a starting server contacts, what members answer, and when its turn comes (rules F1 to F4, F7).

use super::formation::{ack, contacted, digest, joins, link, nack};
use super::races::warnings;
use super::rebootstrap::refuse;
use super::world::{World, cluster, config, ms, s, secs};
use crate::input::{Command, Input, LinkEvent};
use crate::records::cluster::Generation;
use crate::store::model::StoreModel;
use crate::wire::{Message, NackReason};

#[test]
fn f1_starter_contacts_seeds_and_members() {
    for (mut world, expected) in [
        (World::newcomer(&s(1), &[4], 4), &[2, 4][..]),
        (World::member(1, &[1, 4], 4), &[]),
    ] {
        for peer in [2, 4, 9] {
            link(&mut world, peer);
        }
        assert!(contacted(&world).iter().eq(expected));
    }
}

#[test]
fn f1_disconnect_forgets_answer() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    nack(&mut world, 2, NackReason::Storeless);
    world.handle(Input::Link(LinkEvent::Down { peer: s(2) }));
    ack(&mut world, 1);
    assert_eq!(joins(&world), [(1, 3)]);
}

/// A member that cannot write declines joiners only if the holder is unreachable.
#[test]
fn f1_read_only_member_needs_holder() {
    for (holder, peer_is_alive, accepts) in [(1, true, true), (2, true, true), (2, false, false)] {
        let mut world = World::member(1, &[1, 2], holder);
        world.read_only = true;
        world.holder_writes_heartbeats = false;
        world.peer(&s(2)).sends_heartbeats = peer_is_alive;
        world.pass(secs(35));
        world.forget();
        world.says(&s(3), Message::Contact { seeds: digest() });
        assert_eq!(
            matches!(world.sent[0].1, Message::ContactAck { .. }),
            accepts,
            "holder {holder}"
        );
    }
}

#[test]
fn f2_refusal_after_admission_is_ignored() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    ack(&mut world, 1);
    world.writes_roster(&[1, 2, 3].map(s));
    let generation = Generation(4);
    world.says(&s(2), Message::JoinRefused { generation });
    assert_eq!(world.stops, []);
}

#[test]
fn f3_stopped_server_does_not_bootstrap() {
    let mut world = World::without_cluster(&s(1));
    world.pass(ms(4_999));
    world.now = world.now.after(ms(1));
    world.handle(Input::Command(Command::Leave));
    assert_eq!(world.commits, []);
}

#[test]
fn f4_turn_has_own_timer() {
    let mut config = config();
    config.times.refound_after = ms(10_030);
    let mut store = StoreModel::new();
    cluster(&mut store, 3, &[2], &s(2));
    let mut world = World::start(&s(1), store, config);
    world.run();
    refuse(&mut world, &[2]);
    world.pass(ms(10_029));
    assert_eq!(world.members(), [s(2)]);
    world.pass(ms(1));
    assert_eq!(world.members(), [s(2), s(1)]);
}

#[test]
fn f7_undialled_rejection_is_forgotten() {
    let mut world = World::member(1, &[1, 2], 1);
    let rejected = Input::Link(LinkEvent::Rejected {
        address: s(2).address,
        reason: "another cluster".into(),
    });
    world.handle(rejected.clone());
    world.writes_roster(&[s(1)]);
    world.handle(rejected);
    assert_eq!(warnings(&world).len(), 2);
}
