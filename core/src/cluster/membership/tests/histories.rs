//! Random histories of a cluster beside a store whose roster changes.

use super::{Cluster, id, roster};
use crate::cluster::membership::Membership;
use crate::identity::Identity;
use crate::records::cluster::Roster;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// One step of a random history.
#[derive(Clone, Debug)]
enum Step {
    Send(u16, u16),
    Observe(u16, u16, bool),
    Leave(u16, u16),
    Join(u16, u16),
    GoAway(u16, u16),
    /// Server `a` admits or removes server `b` in the store, and adopts the new roster.
    Roster(u16, u16),
    Read(u16),
}

fn any_step() -> impl Strategy<Value = Step> {
    let in_roster = 1..=4_u16;
    let known = 1..=7_u16;
    prop_oneof![
        8 => (in_roster.clone(), known.clone()).prop_map(|(a, b)| Step::Send(a, b)),
        2 => (in_roster.clone(), known.clone(), any::<bool>())
            .prop_map(|(a, b, c)| Step::Observe(a, b, c)),
        1 => (in_roster.clone(), known.clone()).prop_map(|(a, b)| Step::Leave(a, b)),
        2 => (in_roster.clone(), 5..=7_u16).prop_map(|(a, b)| Step::Join(a, b)),
        1 => (in_roster.clone(), 5..=7_u16).prop_map(|(a, b)| Step::GoAway(a, b)),
        2 => (in_roster.clone(), 3..=7_u16).prop_map(|(a, b)| Step::Roster(a, b)),
        2 => in_roster.prop_map(Step::Read),
    ]
}

/// Changes the store's roster. A removed incarnation is never admitted again (F2).
fn change_roster(store: &mut Roster, ever: &mut BTreeSet<Identity>, subject: &Identity) {
    if store.lists(subject) {
        let stay = store.listed.iter().filter(|member| *member != subject);
        *store = store.keeping(&stay.cloned().collect());
    } else if ever.insert(subject.clone()) {
        *store = store.joined_by(std::slice::from_ref(subject));
    }
}

fn take(cluster: &mut Cluster, store: &mut Roster, ever: &mut BTreeSet<Identity>, step: &Step) {
    match *step {
        Step::Send(a, b) => cluster.send(&id(a), &id(b)),
        Step::Observe(a, b, reachable) => _ = cluster.at(&id(a)).observe(&id(b), reachable),
        Step::Leave(a, b) => _ = cluster.at(&id(a)).set_leaving(&id(b)),
        Step::Join(a, b) => _ = cluster.at(&id(a)).add_joining(&id(b), "1"),
        Step::GoAway(a, b) => _ = cluster.at(&id(a)).remove_joining(&id(b)),
        Step::Roster(a, b) => {
            change_roster(store, ever, &id(b));
            cluster.at(&id(a)).adopt(store);
        }
        Step::Read(a) => _ = cluster.at(&id(a)).adopt(store),
    }
}

proptest! {
    /// In any history every state stays valid and no removed member comes back. Once all members
    /// have read the roster and reach each other, they agree.
    #[test]
    fn states_stay_valid_and_converge(
        steps in proptest::collection::vec(any_step(), 0..60)
    ) {
        let mut cluster = Cluster::of(4);
        for joiner in 5..=7 {
            cluster.start(&id(joiner));
        }
        let mut store = roster(5, &[id(1), id(2), id(3), id(4)]);
        let mut ever: BTreeSet<Identity> = store.listed.iter().cloned().collect();
        for step in &steps {
            let before: Vec<Membership> = cluster.servers.values().cloned().collect();
            take(&mut cluster, &mut store, &mut ever, step);
            for (old, new) in before.iter().zip(cluster.servers.values()) {
                prop_assert_eq!(new.gossip().check(), Ok(()));
                prop_assert!(new.gossip().roster.generation >= old.gossip().roster.generation);
                for removed in old.gossip().tombstones.entries().keys() {
                    let back = new.status(removed);
                    prop_assert!(back.is_none() || new.gossip().roster.lists(removed));
                }
            }
        }
        cluster.servers.retain(|member, _| store.lists(member));
        let running: Vec<Identity> = cluster.servers.keys().cloned().collect();
        for member in &running {
            cluster.at(member).adopt(&store);
            for other in &running {
                cluster.at(member).observe(other, true);
            }
        }
        cluster.settle();
        let first = cluster.at(&running[0]).gossip().clone();
        for member in &running {
            prop_assert_eq!(cluster.at(member).gossip(), &first);
            prop_assert_eq!(first.members[member].status.is_listed(), true);
        }
    }

    /// While no member is removed, clocks are ordered as their states are.
    #[test]
    fn clocks_order_states_without_removals(
        steps in proptest::collection::vec(any_step(), 0..60)
    ) {
        let mut cluster = Cluster::of(4);
        let first = cluster.at(&id(1)).gossip().clone();
        for step in &steps {
            if matches!(step, Step::Send(..) | Step::Observe(..) | Step::Leave(..) | Step::Join(..)) {
                let mut store = first.roster.clone();
                let mut ever = BTreeSet::new();
                take(&mut cluster, &mut store, &mut ever, step);
            }
        }
        for member in cluster.servers.values() {
            for other in cluster.servers.values() {
                let member = member.gossip();
                let other = other.gossip();
                prop_assert_eq!(member.version.relation(&other.version), member.union(other).1);
            }
        }
    }
}
