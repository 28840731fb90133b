//! Clusters too large for all servers to monitor each other. Servers that exchange no heartbeats
//! rely on the reachability that others gossip (rule R3).

use crate::common::{answer, cluster, delete, holder, others, secs, serves, taken_by};
use doyen_core::output::{Answer, TakenBy};
use doyen_core::records::call::CallOutcome;

#[test]
fn only_dead_server_is_removed() {
    let (mut world, all) = cluster(12, 1);
    let before = world.view(&all[0]).unwrap().generation;
    world.run_for(secs(60));
    assert!(serves(&world, &all), "{}", world.story());
    assert_eq!(world.view(&all[0]).unwrap().generation, before);
    for victim in [&all[11], &all[4]] {
        let left = others(&all, victim);
        world.kill(victim);
        let out = world.run_until(secs(40), |world| {
            let members = |address| world.view(address).map(|view| view.members.len());
            left.iter().all(|address| members(address) == Some(11)) && serves(world, &left)
        });
        assert!(out, "{}", world.story());
        world.start(victim);
        assert!(world.run_until(secs(30), |world| serves(world, &all)));
        assert!(world.run_until(secs(30), |world| {
            all.iter()
                .all(|address| world.view(address).unwrap().members.len() == 12)
        }));
    }
    world.run_for(secs(40));
    assert!(serves(&world, &all), "{}", world.story());
}

#[test]
fn only_isolated_server_is_downed() {
    for lone in [2, 9] {
        let (mut world, all) = cluster(12, 2);
        let rest = others(&all, &all[lone]);
        world.isolate(&all[lone], false);
        world.run_for(secs(60));
        assert!(world.identity(&all[lone]).is_none(), "{}", world.story());
        assert!(serves(&world, &rest), "{}", world.story());
    }
}

#[test]
fn hand_over_to_next_oldest() {
    let (mut world, all) = cluster(12, 3);
    let mut rest = all.clone();
    for _ in 0..3 {
        let victim = holder(&world, &rest);
        rest = others(&rest, &victim);
        let mut ages: Vec<_> = world.view(&rest[0]).unwrap().members;
        ages.retain(|member| member.identity.address != victim);
        ages.sort_by_key(|member| member.age);
        world.leave(&victim);
        assert!(
            world.run_until(secs(10), |world| serves(world, &rest)),
            "{}",
            world.story()
        );
        assert_eq!(holder(&world, &rest), ages[0].identity.address);
        assert_eq!(taken_by(&world).last(), Some(&TakenBy::Grant));
        let asked = delete(&mut world, &rest[0], "absent");
        let answer = answer(&mut world, asked);
        assert_eq!(answer, Answer::Call(CallOutcome::ContextNotFound));
    }
}
