//! Members connect, authenticate and disconnect.

use crate::peer::{
    DEADLINE, Peer, config, credentials, down, free_address, hint, identity, message, refused, up,
};
use doyen_core::identity::{Address, Identity, Incarnation};
use doyen_core::input::{Input, LinkEvent};
use doyen_core::wire::Message;
use doyen_runtime::transport::{Transport, TransportEvent};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::mpsc;

#[tokio::test]
async fn three_members_exchange_messages() {
    let ids = [identity(1), identity(2), identity(3)];
    let mut one = Peer::member(ids[0].clone()).await;
    let mut two = Peer::member(ids[1].clone()).await;
    let mut three = Peer::member(ids[2].clone()).await;
    // One and two dial each other; three is dialled by both and dials nobody.
    one.dial(&[&ids[1], &ids[2]]);
    two.dial(&[&ids[0], &ids[2]]);
    for (peer, others) in [(&mut one, [1, 2]), (&mut two, [0, 2]), (&mut three, [0, 1])] {
        let mut heard = BTreeSet::new();
        while heard.len() < 2 {
            match peer.link().await {
                LinkEvent::Up { peer } => assert!(heard.insert(peer), "up twice"),
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(heard, BTreeSet::from(others.map(|i| ids[i].clone())));
    }
    for (from, to) in [(&one, &mut two), (&one, &mut three)] {
        from.transport.send(&to.me, &hint("there"));
        to.until(&message(&ids[0], "there")).await;
    }
    for from in [&two, &three] {
        from.transport.send(&ids[0], &hint("back"));
    }
    let mut back = BTreeSet::new();
    while back.len() < 2 {
        if let Input::Message { from, .. } = one.next().await {
            back.insert(from);
        }
    }
    assert_eq!(back, BTreeSet::from([ids[1].clone(), ids[2].clone()]));
}

#[tokio::test]
async fn driver_is_reached_without_listening() {
    let mut server = Peer::member(identity(1)).await;
    let driver = Identity::new(Address::new("127.0.0.1", 0), Incarnation(5));
    let mut driver = Peer::member(driver).await;
    driver.dial(&[&server.me]);
    server.until_link(up(&driver.me)).await;
    server.transport.send(&driver.me, &hint("work"));
    driver.until(&message(&server.me, "work")).await;
}

/// The link is reconnected once the cluster is known.
#[tokio::test]
async fn only_contacts_pass_without_cluster() {
    let mut one = Peer::with(config(identity(1))).await;
    let mut two = Peer::with(config(identity(2))).await;
    one.dial(&[&two.me]);
    one.until_link(up(&two.me)).await;
    two.until_link(up(&one.me)).await;
    let contact = Message::Contact { seeds: "s".into() };
    one.transport.send(&two.me, &hint("too early"));
    one.transport.send(&two.me, &contact);
    let from = one.me.clone();
    let message = contact.clone();
    assert_eq!(two.until(&Input::Message { from, message }).await, []);

    one.transport.credentials(credentials());
    // Two has not read the cluster record. It refuses the link, which is no cause for a warning.
    one.until_link(down(&two.me)).await;
    let address = two.me.address.clone();
    assert_eq!(one.link().await, LinkEvent::Silent { address });
    two.until_link(down(&one.me)).await;
    two.transport.credentials(credentials());
    two.until_link(up(&one.me)).await;
    two.transport.send(&one.me, &hint("proved"));
    one.until(&crate::peer::message(&two.me, "proved")).await;
}

#[tokio::test]
async fn no_dial_before_store_id() {
    let two = Peer::member(identity(2)).await;
    let mut early = config(identity(1));
    early.store_id = None;
    let mut one = Peer::with(early).await;
    one.transport.credentials(credentials());
    one.dial(&[&two.me]);
    let quiet = tokio::time::timeout(Duration::from_millis(100), one.events.recv()).await;
    assert!(quiet.is_err(), "{quiet:?}");
    one.transport.store_id("store".into());
    assert_eq!(one.link().await, up(&two.me));
}

#[tokio::test]
async fn new_incarnation_is_reported_up() {
    let mut one = Peer::member(identity(1)).await;
    let mut two = Peer::member(identity(2)).await;
    one.dial(&[&two.me]);
    one.until_link(up(&two.me)).await;
    two.until_link(up(&one.me)).await;
    let old = two.me.clone();
    let new = Identity::new(old.address.clone(), Incarnation(77));
    two.transport.identity(new.clone());
    two.transport.credentials(credentials());
    one.until_link(down(&old)).await;
    // Between the two calls it knows no cluster, so a refusal may come first.
    one.until_link(up(&new)).await;
    one.transport.send(&new, &hint("hello"));
    // Events carry their incarnation, and the new one gets none about the old one's links.
    loop {
        let event = tokio::time::timeout(DEADLINE, two.events.recv())
            .await
            .unwrap()
            .unwrap();
        assert_ne!(event.input, Input::Link(down(&one.me)), "{event:?}");
        if event.input == message(&one.me, "hello") {
            assert_eq!(event.life, Incarnation(77));
            break;
        }
    }
}

#[tokio::test]
async fn removed_address_is_disconnected() {
    let mut one = Peer::member(identity(1)).await;
    let mut two = Peer::member(identity(2)).await;
    one.dial(&[&two.me]);
    one.until_link(up(&two.me)).await;
    one.dial(&[]);
    one.until_link(down(&two.me)).await;
    two.until_link(down(&one.me)).await;
    // A dropped transport releases its port, so a dial is refused.
    let gone = two.me.clone();
    drop(two);
    one.dial(&[&gone]);
    one.until_link(refused(&gone)).await;
}

#[tokio::test]
async fn graceful_close_flushes_queue() {
    let mut one = Peer::member(identity(1)).await;
    let mut two = Peer::member(identity(2)).await;
    one.dial(&[&two.me]);
    one.until_link(up(&two.me)).await;
    for i in 0..200 {
        one.transport.send(&two.me, &hint(&format!("{i}")));
    }
    one.transport.close(Duration::from_secs(5)).await;
    let before = two.until_link(down(&one.me)).await;
    let messages = before.iter().filter(|i| matches!(i, Input::Message { .. }));
    assert_eq!(messages.count(), 200);
}

#[tokio::test]
async fn port_in_use_names_setting() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = Address::new("127.0.0.1", taken.local_addr().unwrap().port());
    let (sender, _events) = mpsc::channel::<TransportEvent>(1);
    let me = Identity::new(address.clone(), Incarnation(1));
    let error = Transport::bind(config(me), sender).await.err().unwrap();
    let text = error.to_string();
    for part in [
        address.to_string().as_str(),
        "in use",
        "akka.remote.netty.tcp.port",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert_eq!(error.address, address);
}

#[tokio::test]
async fn refused_dials_back_off() {
    let nobody = Identity::new(free_address(), Incarnation(1));
    let mut one = Peer::member(identity(1)).await;
    one.dial(&[&nobody]);
    let mut told = Vec::new();
    for _ in 0..5 {
        assert_eq!(one.link().await, refused(&nobody));
        told.push(std::time::Instant::now());
    }
    // The five attempts are 20, 40, 80 and 160 ms apart.
    assert!(told[4] - told[0] >= Duration::from_millis(300));
}
