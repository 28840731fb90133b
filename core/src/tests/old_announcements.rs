//! An announcement that is read while its writer still counts as connected (rules R4, S5).
//!
//! Server 1 is the oldest of five, and server 5 announces a side of its own.

use super::contests::disconnect;
use super::splits::{DECIDES, side_announces, split_off};
use super::survivors::{ALL, assert_acts_after};
use super::world::{World, ms, s, secs};

/// Detection plus a steady side: when the others act if the announcement holds.
const HURRIED: u64 = 6_500;
const OTHERS: [u16; 4] = [1, 2, 3, 4];

/// Its side has been unchanged for longer than an announcement holds.
fn settled() -> World {
    let mut world = World::member(1, &ALL, 1);
    world.pass(secs(20));
    world
}

fn resumed() -> World {
    let mut world = settled();
    world.pause(secs(30));
    world
}

fn silent_server_announces(mut world: World) -> World {
    split_off(&mut world, &[5]);
    side_announces(&mut world, &[5], 3);
    world
}

#[test]
fn s5_holds_after_a_pause() {
    let mut world = silent_server_announces(resumed());
    assert_acts_after(&mut world, HURRIED, &OTHERS);
}

#[test]
fn s5_each_pause_renews_it() {
    let mut world = silent_server_announces(resumed());
    for _ in 0..2 {
        world.pass(secs(4));
        world.pause(secs(30));
    }
    assert_acts_after(&mut world, HURRIED, &OTHERS);
}

#[test]
fn s5_short_stall_does_not_renew_it() {
    let mut world = resumed();
    world.pass(secs(7));
    let mut world = silent_server_announces(world);
    world.pause(ms(900));
    assert_acts_after(&mut world, DECIDES - 200, &OTHERS);
}

#[test]
fn r4_has_expired_on_an_unchanged_side() {
    let mut world = silent_server_announces(settled());
    assert_acts_after(&mut world, DECIDES, &OTHERS);
}

#[test]
fn s5_pause_does_not_revive_it() {
    let mut world = silent_server_announces(settled());
    world.pause(secs(30));
    assert_acts_after(&mut world, DECIDES, &OTHERS);
}

#[test]
fn r4_ends_when_its_writer_is_heard() {
    let mut world = resumed();
    side_announces(&mut world, &[5], 3);
    world.pass(secs(1));
    split_off(&mut world, &[5]);
    assert_acts_after(&mut world, DECIDES, &OTHERS);
}

#[test]
fn r4_ends_with_its_generation() {
    let mut world = silent_server_announces(resumed());
    world.writes_roster(&ALL.map(s));
    assert_acts_after(&mut world, DECIDES, &OTHERS);
}

#[test]
fn r4_does_not_hurry_the_downing_of_another_member() {
    let mut world = resumed();
    side_announces(&mut world, &[5], 3);
    disconnect(&mut world, 4);
    assert_acts_after(&mut world, 20_000, &[1, 2, 3, 5]);
}
