//! Which gossip is dropped, which is answered, and what counts for convergence (rule R2).

use super::{Cluster, id, identity_of, roster};
use crate::cluster::membership::{Membership, Received};
use crate::gossip::Gossip;
use std::sync::Arc;

/// Server 1 of three that agree, and a copy of their state.
fn agreed() -> (Membership, Gossip) {
    let member = Cluster::of(3).at(&id(1)).clone();
    let gossip = (**member.gossip()).clone();
    (member, gossip)
}

#[test]
fn removed_joiner_is_no_news() {
    let (mut receiver, _) = agreed();
    receiver.add_joining(&id(4), "1");
    let stale = receiver.gossip().clone();
    assert!(receiver.remove_joining(&id(4)));
    let received = receiver.receive(&id(2), &id(1), &stale);
    assert!(!received.changed && received.reply);
    assert!(!receiver.members().contains_key(&id(4)));
}

#[test]
fn invalid_or_foreign_state_is_dropped() {
    let (mut sender, _) = agreed();
    let mut receiver = sender.clone();
    sender.add_joining(&id(4), "1");
    receiver.add_joining(&id(5), "1");
    let news = sender.gossip();
    let mut invalid = news.clone();
    Arc::make_mut(&mut invalid).version.increment(&id(9));
    for (from, to, gossip) in [
        (id(2), id(1), &invalid),
        (id(2), identity_of(1, 9), news),
        (id(4), id(1), news),
        (id(5), id(1), news),
    ] {
        assert_eq!(
            receiver.receive(&from, &to, gossip),
            Received::default(),
            "{from} {to}"
        );
    }
    assert!(receiver.receive(&id(2), &id(1), news).changed);
}

#[test]
fn local_changes_reset_the_seen_set() {
    let adopt: fn(&mut Membership) -> bool = |member| member.adopt(&roster(6, &[id(1), id(2)]));
    for change in [adopt, |member| member.remove_joining(&id(4))] {
        let mut cluster = Cluster::of(2);
        cluster.at(&id(1)).add_joining(&id(4), "1");
        cluster.settle();
        let member = cluster.at(&id(1));
        let before = member.gossip().version.clone();
        assert!(change(member));
        assert_ne!(member.gossip().version, before);
        assert_eq!(member.gossip().seen, [id(1)].into());
    }
}

#[test]
fn reports_about_us_do_not_count() {
    let (mut member, mut gossip) = agreed();
    gossip.reachability.observe(&id(2), &id(1), false);
    gossip.reachability.observe(&id(2), &id(3), false);
    member.receive(&id(2), &id(1), &Arc::new(gossip));
    assert_eq!(member.unreachable(), [id(3)].into());
    assert!(member.is_unreachable(&id(3)) && !member.is_unreachable(&id(1)));
    assert!(member.blockers().keys().eq([&id(3)]));
}

#[test]
fn converges_without_an_exiting_member() {
    let mut cluster = Cluster::of(2);
    let member = cluster.at(&id(1));
    assert!(member.set_leaving(&id(2)) && member.set_exiting(&id(2)));
    assert!(member.observe(&id(2), false));
    assert!(member.is_converged());
}

#[test]
fn removed_server_never_converges() {
    let (mut member, _) = agreed();
    member.adopt(&roster(6, &[]));
    assert!(!member.is_converged());
}

#[test]
fn newer_sender_gets_missing_news() {
    let (mut member, mut gossip) = agreed();
    gossip.roster.generation = gossip.roster.generation.next();
    member.set_leaving(&id(1));
    assert!(member.receive(&id(2), &id(1), &Arc::new(gossip)).reply);
}

#[test]
fn smaller_seen_set_keeps_convergence() {
    let (mut member, mut gossip) = agreed();
    gossip.seen.remove(&id(3));
    member.receive(&id(2), &id(1), &Arc::new(gossip));
    assert!(member.is_converged());
}
