//! Bootstrapping a cluster again from its record (rules F4, F5).

use super::formation::{ack, link, nack};
use super::world::{StoreResponse, World, cluster, config, layout, ms, reincarnated, s, secs};
use crate::config::seed_digest;
use crate::identity::Identity;
use crate::input::{Input, LinkEvent};
use crate::output::{ClusterEvent, StopReason};
use crate::records::cluster::{ClusterRecord, Generation};
use crate::records::layout::cluster_key;
use crate::store::model::StoreModel;
use crate::wire::{Message, NackReason};

/// Everything that F4 guards: roster, singleton and `pulse`, each by the version that was read.
const REBOOTSTRAP: [&str; 3] = ["put cluster@0", "put singleton@0", "put pulse@0"];

/// A restarted server that hears nothing of the members.
fn cut_off(n: u16, members: &[u16]) -> World {
    let holder = members.first().copied().unwrap_or(1);
    World::newcomer(&reincarnated(n), members, holder)
}

/// One whose connections all the members' addresses refuse.
fn restarted(n: u16, members: &[u16]) -> World {
    let mut world = cut_off(n, members);
    refuse(&mut world, members);
    world
}

pub(super) fn refuse(world: &mut World, servers: &[u16]) {
    for address in servers.iter().map(|n| s(*n).address) {
        if address != world.me.address {
            world.handle(Input::Link(LinkEvent::Refused { address }));
        }
    }
}

/// The members after a bootstrap at exactly this time from now.
fn bootstraps_after(mut world: World, millis: u64) -> Vec<Identity> {
    world.pass(ms(millis - 10));
    assert_eq!(world.commits, []);
    world.pass(ms(20));
    assert_eq!(world.written(&cluster_key()), [REBOOTSTRAP]);
    world.members()
}

#[test]
fn f4_silent_members_get_a_members_wait() {
    let alone = [reincarnated(1)];
    assert_eq!(bootstraps_after(cut_off(1, &[2, 3]), 27_000), alone);
    let mut world = cut_off(1, &[2, 3]);
    refuse(&mut world, &[2]);
    assert_eq!(bootstraps_after(world, 27_000), alone);
    let mut world = restarted(1, &[2, 3]);
    let address = s(3).address;
    world.handle(Input::Link(LinkEvent::Silent { address }));
    assert_eq!(bootstraps_after(world, 27_000), alone);
}

#[test]
fn f4_only_another_incarnation_shows_death() {
    let all = vec![s(2), s(3), reincarnated(1)];
    let alone = vec![reincarnated(1)];
    for (peer, wait, members) in [(reincarnated(3), 10_000, all), (s(3), 27_000, alone)] {
        let mut world = restarted(1, &[2, 3]);
        world.handle(Input::Link(LinkEvent::Up { peer }));
        assert_eq!(bootstraps_after(world, wait), members);
    }
}

#[test]
fn f4_old_offer_prevents_nothing() {
    let mut world = cut_off(1, &[2, 3]);
    link(&mut world, 2);
    ack(&mut world, 2);
    assert_eq!(bootstraps_after(world, 27_000), [reincarnated(1)]);
}

/// The holder is silent throughout. Server 3 answers once between two outages, and maybe after them.
#[test]
fn f4_outages_of_a_member_do_not_add_up() {
    for is_back in [false, true] {
        let mut world = cut_off(1, &[2, 3]);
        world.pass(secs(14));
        link(&mut world, 3);
        ack(&mut world, 3);
        world.pass(secs(19));
        if is_back {
            ack(&mut world, 3);
        }
        let left = if is_back { 27_000 } else { 8_000 };
        assert_eq!(bootstraps_after(world, left), [reincarnated(1)]);
    }
}

/// After a pause, a member answers the waiting contacts before it has reached the store again.
#[test]
fn f4_storeless_answer_ends_an_outage() {
    let mut world = cut_off(1, &[2, 3]);
    link(&mut world, 3);
    for _ in 0..2 {
        world.pass(secs(15));
        let seeds = seed_digest(&config().seeds);
        let reason = NackReason::Storeless;
        world.says(&s(3), Message::ContactNack { seeds, reason });
    }
    assert_eq!(bootstraps_after(world, 27_000), [reincarnated(1)]);
}

/// Server 2 is silent. Server 3 offers for 14 s, and then declines for this reason until `until`.
fn offers_then_declines(reason: NackReason, until: u64) -> World {
    let mut world = cut_off(1, &[2, 3]);
    link(&mut world, 3);
    for second in 1..=until {
        world.pass(secs(1));
        match second <= 14 {
            true => ack(&mut world, 3),
            false => nack(&mut world, 3, reason),
        }
    }
    world
}

/// A member goes on offering for 5 s without the store.
#[test]
fn f4_loss_of_the_store_counts_from_before_the_last_offer() {
    for (reason, at) in [(NackReason::Storeless, 9 + 27), (NackReason::Leaving, 27)] {
        let world = offers_then_declines(reason, at - 1);
        assert_eq!(bootstraps_after(world, 1_000), [reincarnated(1)]);
    }
}

#[test]
fn f4_member_with_the_store_again_gets_its_wait() {
    let mut world = offers_then_declines(NackReason::Storeless, 34);
    ack(&mut world, 3);
    refuse(&mut world, &[2]);
    assert_eq!(bootstraps_after(world, 2_000), [reincarnated(1)]);
}

#[test]
fn f4_outage_delays_nothing_if_nobody_is_downed() {
    let mut world = offers_then_declines(NackReason::Storeless, 15);
    refuse(&mut world, &[2]);
    assert_eq!(world.members(), [s(2), s(3), reincarnated(1)]);
}

/// A firewall refuses our dials, but server 3 has connected to us. The cluster was alive for long.
#[test]
fn f4_offer_prevents_it_for_unreachable_after() {
    let mut world = restarted(1, &[2, 3]);
    for _ in 0..15 {
        world.pass(secs(2));
        world.store_heartbeat();
    }
    world.pass(ms(8_500));
    link(&mut world, 3);
    ack(&mut world, 3);
    refuse(&mut world, &[3]);
    world.pass(ms(5_490));
    assert_eq!(world.commits, []);
    world.pass(ms(20));
    assert_eq!(world.members(), [s(2), s(3), reincarnated(1)]);
}

#[test]
fn f4_full_roster_is_kept_only_by_a_successor() {
    for (me, wait, members) in [
        (3, 10_000, vec![s(1), s(2), reincarnated(3)]),
        (4, 27_000, vec![reincarnated(4)]),
    ] {
        let mut config = config();
        config.limits.members_max = 3;
        let mut store = StoreModel::new();
        cluster(&mut store, 3, &[1, 2, 3], &s(1));
        let mut world = World::start(&reincarnated(me), store, config);
        world.run();
        refuse(&mut world, &[1, 2, 3]);
        assert_eq!(bootstraps_after(world, wait), members);
    }
}

#[test]
fn f4_offer_of_a_dead_member_delays_nothing() {
    let mut world = cut_off(1, &[2, 3]);
    world.pass(secs(14));
    link(&mut world, 3);
    ack(&mut world, 3);
    refuse(&mut world, &[3]);
    assert_eq!(bootstraps_after(world, 13_000), [reincarnated(1)]);
}

#[test]
fn f4_pause_does_not_age_an_offer() {
    let mut world = cut_off(1, &[2, 3]);
    link(&mut world, 2);
    ack(&mut world, 2);
    world.pause(secs(3_600));
    assert_eq!(world.commits, []);
}

#[test]
fn f4_stalled_store_heartbeat_allows_it() {
    let mut world = restarted(1, &[1, 2, 3]);
    world.pass(ms(9_990));
    assert_eq!(world.commits, []);
    world.pass(ms(20));
    assert_eq!(world.written(&cluster_key()), [REBOOTSTRAP]);
    let record: ClusterRecord = world.get(&cluster_key()).unwrap().value;
    assert_eq!(record.id.as_str(), "one");
    assert_eq!(record.secret.0, "secret");
    assert_eq!(record.roster.generation, Generation(4));
    assert_eq!(record.roster.listed, [s(2), s(3), reincarnated(1)]);
    assert_eq!(
        (world.singleton().epoch.0, world.singleton().holder),
        (6, reincarnated(1))
    );
    let generation = Generation(4);
    assert!(
        world
            .events
            .contains(&ClusterEvent::Refounded { generation })
    );
    assert!(world.server.view(world.now).ready);
}

/// While the store is unavailable, the holder cannot advance `pulse`; it does so as soon as it can.
#[test]
fn f4_stall_during_outage_proves_nothing() {
    let mut world = restarted(1, &[2, 3]);
    world.pass(secs(1));
    world.outage(secs(60));
    world.pass(ms(9_900));
    assert_eq!(world.commits, []);
    world.pass(secs(2));
    assert_eq!(world.written(&cluster_key()), [REBOOTSTRAP]);
}

#[test]
fn f4_short_outages_keep_turn() {
    // The turn is at 27 s. Outages less than 10 s apart put it off by 30 s.
    for (up, rounds) in [(15, 2), (4, 16)] {
        let mut world = cut_off(3, &[1, 2]);
        for round in 0..rounds {
            assert!(
                round > rounds * 3 / 4 || world.commits.is_empty(),
                "{round}"
            );
            world.pass(secs(up));
            world.outage(secs(1));
        }
        assert_eq!(world.members(), [reincarnated(3)]);
    }
}

#[test]
fn f4_holder_may_reconnect_after_outage() {
    let mut world = restarted(1, &[2, 3]);
    world.pass(secs(9));
    world.outage(secs(5));
    world.pass(ms(9_900));
    assert_eq!(world.commits, []);
    world.pass(secs(1));
    assert_eq!(world.written(&cluster_key()), [REBOOTSTRAP]);
}

/// The server reaches no member, but sees in the store that the cluster is alive.
#[test]
fn f4_advancing_store_heartbeat_prevents_it() {
    for watched in [true, false] {
        let mut world = restarted(1, &[2, 3]);
        world.watched = watched;
        for _ in 0..50 {
            world.pass(secs(2));
            world.store_heartbeat();
        }
        assert_eq!(world.commits, []);
    }
}

/// The guard on `pulse` decides: `pulse` advanced after it was last read.
#[test]
fn f4_unseen_store_heartbeat_refuses_commit() {
    let mut world = restarted(1, &[2, 3]);
    world.hold(cluster_key());
    world.pass(secs(11));
    assert_eq!(world.held(), [REBOOTSTRAP]);
    world.store_heartbeat();
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.members(), [s(2), s(3)]);
    world.pass(secs(9));
    assert_eq!(
        world.written(&cluster_key()).len(),
        1,
        "its ten seconds begin again"
    );
}

#[test]
fn f4_roster_or_singleton_change_refuses() {
    type Change = fn(&mut World);
    let changes: [Change; 2] = [
        |world| world.writes_roster(&[s(3)]),
        |world| world.takes_singleton(&s(3)),
    ];
    for change in changes {
        let mut world = restarted(1, &[2, 3]);
        world.hold(cluster_key());
        world.pass(secs(11));
        change(&mut world);
        let before = (world.roster(), world.singleton());
        world.let_go(StoreResponse::Commit);
        assert_eq!((world.roster(), world.singleton()), before);
    }
}

/// The store was unavailable at first: the wait counts only from the first successful read.
#[test]
fn f4_wait_starts_at_first_read() {
    let mut store = StoreModel::new();
    cluster(&mut store, 3, &[2, 3], &s(2));
    let mut world = World::start(&reincarnated(1), store, config());
    world.store_unavailable = true;
    world.run();
    refuse(&mut world, &[2, 3]);
    world.pass(secs(60));
    world.store_unavailable = false;
    world.pass(secs(10));
    assert_eq!(
        world.commits,
        [],
        "the first read was less than ten seconds ago"
    );
    world.pass(secs(1));
    assert_eq!(world.written(&cluster_key()), [REBOOTSTRAP]);
}

#[test]
fn f4_only_connected_earlier_seeds_take_turns() {
    for (me, connected, turn) in [
        (1, &[2, 3][..], 10_000),
        (3, &[], 10_000),
        (3, &[2], 10_150),
        (9, &[1, 2, 3], 10_450),
    ] {
        let mut world = restarted(me, &[4, 5]);
        for seed in connected {
            link(&mut world, *seed);
        }
        let members = bootstraps_after(world, turn);
        assert_eq!(members, [s(4), s(5), reincarnated(me)]);
    }
}

/// It waits as long as for a silent member: one that cannot write still answers.
#[test]
fn f4_answering_member_delays_it() {
    let mut world = restarted(1, &[2, 3]);
    let seeds = seed_digest(&config().seeds);
    world.handle(Input::Link(LinkEvent::Up { peer: s(2) }));
    for _ in 0..26 {
        world.pass(secs(1));
        let seeds = seeds.clone();
        let generation = Generation(3);
        world.says(&s(2), Message::ContactAck { seeds, generation });
    }
    assert_eq!((&world.commits[..], &world.stops[..]), (&[][..], &[][..]));
    world.pass(ms(2_100));
    assert_eq!(world.members(), [reincarnated(1)]);
}

/// Server 2 is dead. Server 3 answers `Storeless` for some seconds, and then something else happens.
#[test]
fn f4_storeless_member_is_kept_while_it_answers() {
    fn answers(world: &mut World, reason: NackReason) {
        let seeds = seed_digest(&config().seeds);
        world.says(&s(3), Message::ContactNack { seeds, reason });
    }
    type Then = fn(&mut World);
    let cases: [(u64, Then, u64); 4] = [
        (9, |_| (), 10),
        (8, |_| (), 8 + 27),
        (9, |world| answers(world, NackReason::Leaving), 9 + 27),
        (9, |world| ack(world, 3), 9 + 27),
    ];
    for (seconds, then, at) in cases {
        let mut world = cut_off(1, &[2, 3]);
        refuse(&mut world, &[2]);
        link(&mut world, 3);
        for _ in 0..seconds {
            world.pass(secs(1));
            answers(&mut world, NackReason::Storeless);
        }
        then(&mut world);
        let members = match at {
            10 => vec![s(2), s(3), reincarnated(1)],
            _ => vec![reincarnated(1)],
        };
        assert_eq!(bootstraps_after(world, (at - seconds) * 1_000), members);
    }
}

/// A Nack does not keep a dead cluster from being bootstrapped again.
#[test]
fn f4_nack_does_not_prevent_it() {
    let mut world = restarted(1, &[2, 3]);
    let seeds = seed_digest(&config().seeds);
    let reason = NackReason::Joining;
    world.says(&s(3), Message::ContactNack { seeds, reason });
    world.pass(ms(10_010));
    assert_eq!(world.written(&cluster_key()), [REBOOTSTRAP]);
}

#[test]
fn f4_read_confirms_lost_response() {
    let mut world = restarted(1, &[2, 3]);
    world.hold(cluster_key());
    world.pass(secs(11));
    world.let_go(StoreResponse::Lost);
    world.pass(secs(5));
    assert!(world.server.view(world.now).ready);
    assert_eq!(world.written(&cluster_key()).len(), 1);
}

/// The last server left gracefully.
#[test]
fn f5_empty_roster_needs_no_wait() {
    for me in [1, 2, 3, 9] {
        let world = restarted(me, &[]);
        assert_eq!(world.written(&cluster_key()), [REBOOTSTRAP]);
        assert_eq!(world.members(), [reincarnated(me)]);
    }
}

#[test]
fn f5_own_roster_needs_no_wait() {
    let world = restarted(2, &[2]);
    assert_eq!(world.written(&cluster_key()), [REBOOTSTRAP]);
    assert_eq!(world.members(), [reincarnated(2)]);
    let other = restarted(1, &[2]);
    assert_eq!(other.commits, []);
}

#[test]
fn f5_concurrent_attempts_make_one_roster() {
    let mut world = World::start(&reincarnated(2), StoreModel::new(), config());
    cluster(&mut world.store, 3, &[], &s(1));
    world.hold(cluster_key());
    world.run();
    assert_eq!(world.held(), [REBOOTSTRAP]);
    world.writes_roster(&[s(3)]);
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.members(), [s(3)]);
    assert_eq!(world.stops, []);
}

/// Rule W3: absence cannot be guarded against a cluster that is another one by now.
#[test]
fn f4_deleted_cluster_refuses_commit() {
    let mut world = restarted(1, &[2, 3]);
    world.hold(cluster_key());
    world.pass(secs(11));
    world.other(|write| {
        write
            .delete_any(cluster_key())
            .delete_any(layout().singleton())
    });
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.roster(), None);
}

/// An unreadable `singleton` cannot be taken; the server waits for its repair.
#[test]
fn f4_unreadable_singleton_prevents_it() {
    let mut store = StoreModel::new();
    cluster(&mut store, 3, &[2, 3], &s(2));
    let mut world = World::start(&reincarnated(1), store, config());
    let singleton = world.singleton();
    world.holder_writes_heartbeats = false;
    world.other(|write| write.put_any(layout().singleton(), "{".into()));
    world.pass(secs(60));
    assert_eq!(world.commits, []);
    world.puts(layout().singleton(), &singleton);
    world.pass(secs(1));
    let rebootstrap = ["put cluster@0", "put singleton@2", "put pulse@0"];
    assert_eq!(world.written(&cluster_key()), [rebootstrap]);
}

/// Its turn comes before the answers that wait in its queue. The guards in the store decide whether
/// the cluster is alive; then the answers are handled.
#[test]
fn f4_paused_server_still_joins() {
    let mut world = restarted(1, &[2, 3]);
    world.pass(secs(1));
    world.watched = false;
    world.store_heartbeat();
    world.hold(cluster_key());
    world.pause(secs(40));
    assert_eq!(world.held(), [REBOOTSTRAP], "its last read was long ago");
    world.let_go(StoreResponse::Commit);
    assert_eq!(
        world.members(),
        [s(2), s(3)],
        "the guard on `pulse` refused the bootstrap"
    );
    let seeds = seed_digest(&config().seeds);
    world.handle(Input::Link(LinkEvent::Up { peer: s(2) }));
    let generation = Generation(3);
    world.says(&s(2), Message::ContactAck { seeds, generation });
    world.pass(secs(1));
    let asks = |message: &Message| {
        matches!(
            message,
            Message::Join {
                generation: Generation(3),
                ..
            }
        )
    };
    assert!(
        world
            .sent
            .iter()
            .any(|(to, message)| *to == s(2) && asks(message))
    );
    assert_eq!(world.members(), [s(2), s(3)]);
}

/// F2: its bootstrap was committed without its knowledge, and others have since bootstrapped again
/// without it. This incarnation was a member once, so it must never rejoin.
#[test]
fn f2_possible_former_member_reincarnates() {
    for response in [StoreResponse::Lost, StoreResponse::Unknown] {
        let mut world = World::without_cluster(&s(1));
        world.hold(cluster_key());
        world.pass(secs(6));
        let (ticket, bootstrap) = world.held.pop_front().unwrap();
        world.slow_reads = true;
        world.answer_commit(ticket, &bootstrap, response);
        if response == StoreResponse::Unknown {
            cluster(&mut world.store, 2, &[2, 3], &s(2));
        } else {
            let key = cluster_key();
            let mut record: ClusterRecord = world.get(&key).unwrap().value;
            record.roster.generation = Generation(2);
            record.roster.listed = vec![s(2), s(3)];
            world.puts(key, &record);
        }
        world.run();
        world.slow_reads = false;
        world.release_reads();
        world.pass(ms(600));
        assert_eq!(world.stops, [StopReason::Reincarnate], "{response:?}");
    }
}

#[test]
fn f2_replaced_roster_needs_new_incarnation() {
    for response in [StoreResponse::Commit, StoreResponse::Unknown] {
        let mut store = StoreModel::new();
        cluster(&mut store, 3, &[], &s(2));
        let mut world = World::start(&s(1), store, config());
        world.hold(cluster_key());
        world.run();
        let bootstrap = world.held[0].1.clone();
        let (outcome, _) = world.store.commit(&bootstrap, world.stamp());
        world.early.insert(bootstrap.id, outcome);
        world.writes_roster(&[s(2)]);
        world.let_go(response);
        assert_eq!(world.stops, [StopReason::Reincarnate]);
    }
}

/// The server reads that it is the holder before it can read that it is a member.
#[test]
fn f4_tenure_begins_with_membership() {
    let mut world = restarted(1, &[1, 2, 3]);
    world.hold(cluster_key());
    world.pass(secs(11));
    world.watched = false;
    world.carry_out_held();
    let whole = world.store.get(&cluster_key()).unwrap().value.clone();
    world.other(|write| write.put_any(cluster_key(), "{".into()));
    world.let_go(StoreResponse::Unknown);
    world.other(|write| write.put_any(cluster_key(), whole));
    world.pass(secs(1));
    let is_take_over = |event: &ClusterEvent| matches!(event, ClusterEvent::OfficeTaken { .. });
    assert_eq!(world.events.iter().filter(|it| is_take_over(it)).count(), 1);
}
