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
    let mut first = Peer::member(ids[0].clone()).await;
    let mut second = Peer::member(ids[1].clone()).await;
    let mut third = Peer::member(ids[2].clone()).await;
    // The first two dial each other. The third is dialled by both, and does not dial.
    first.dial(&[&ids[1], &ids[2]]);
    second.dial(&[&ids[0], &ids[2]]);
    for (peer, others) in [
        (&mut first, [1, 2]),
        (&mut second, [0, 2]),
        (&mut third, [0, 1]),
    ] {
        let mut received = BTreeSet::new();
        while received.len() < 2 {
            match peer.link().await {
                LinkEvent::Up { peer } => assert!(received.insert(peer), "up twice"),
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(received, BTreeSet::from(others.map(|i| ids[i].clone())));
    }
    for (from, to) in [(&first, &mut second), (&first, &mut third)] {
        from.transport.send(&to.me, &hint("there"));
        to.until(&message(&ids[0], "there")).await;
    }
    for from in [&second, &third] {
        from.transport.send(&ids[0], &hint("back"));
    }
    let mut back = BTreeSet::new();
    while back.len() < 2 {
        if let Input::Message { from, .. } = first.next().await {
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
    let mut first = Peer::with(config(identity(1))).await;
    let mut second = Peer::with(config(identity(2))).await;
    first.dial(&[&second.me]);
    first.until_link(up(&second.me)).await;
    second.until_link(up(&first.me)).await;
    let contact = Message::Contact { seeds: "s".into() };
    first.transport.send(&second.me, &hint("too early"));
    first.transport.send(&second.me, &contact);
    let from = first.me.clone();
    let message = contact.clone();
    assert_eq!(second.until(&Input::Message { from, message }).await, []);

    first.transport.credentials(credentials());
    // The second has not read the cluster record. It refuses the link, without a warning.
    first.until_link(down(&second.me)).await;
    let address = second.me.address.clone();
    assert_eq!(first.link().await, LinkEvent::Silent { address });
    second.until_link(down(&first.me)).await;
    second.transport.credentials(credentials());
    second.until_link(up(&first.me)).await;
    second.transport.send(&first.me, &hint("proved"));
    first
        .until(&crate::peer::message(&second.me, "proved"))
        .await;
}

#[tokio::test]
async fn no_dial_before_store_id() {
    let second = Peer::member(identity(2)).await;
    let mut early = config(identity(1));
    early.store_id = None;
    let mut first = Peer::with(early).await;
    first.transport.credentials(credentials());
    first.dial(&[&second.me]);
    let quiet = tokio::time::timeout(Duration::from_millis(100), first.events.recv()).await;
    assert!(quiet.is_err(), "{quiet:?}");
    first.transport.store_id("store".into());
    assert_eq!(first.link().await, up(&second.me));
}

#[tokio::test]
async fn new_incarnation_is_reported_up() {
    let mut first = Peer::member(identity(1)).await;
    let mut second = Peer::member(identity(2)).await;
    first.dial(&[&second.me]);
    first.until_link(up(&second.me)).await;
    second.until_link(up(&first.me)).await;
    let old = second.me.clone();
    let new = Identity::new(old.address.clone(), Incarnation(77));
    second.transport.identity(new.clone());
    second.transport.credentials(credentials());
    first.until_link(down(&old)).await;
    // Between the two calls it knows no cluster, so a refusal may come first.
    first.until_link(up(&new)).await;
    first.transport.send(&new, &hint("hello"));
    // Events carry their incarnation, and the new one gets none about the old one's links.
    loop {
        let event = tokio::time::timeout(DEADLINE, second.events.recv())
            .await
            .unwrap()
            .unwrap();
        assert_ne!(event.input, Input::Link(down(&first.me)), "{event:?}");
        if event.input == message(&first.me, "hello") {
            assert_eq!(event.life, Incarnation(77));
            break;
        }
    }
}

#[tokio::test]
async fn removed_address_is_disconnected() {
    let mut first = Peer::member(identity(1)).await;
    let mut second = Peer::member(identity(2)).await;
    first.dial(&[&second.me]);
    first.until_link(up(&second.me)).await;
    first.dial(&[]);
    first.until_link(down(&second.me)).await;
    second.until_link(down(&first.me)).await;
    // A dropped transport releases its port, so a dial is refused.
    let gone = second.me.clone();
    drop(second);
    first.dial(&[&gone]);
    first.until_link(refused(&gone)).await;
}

#[tokio::test]
async fn graceful_close_flushes_queue() {
    let mut first = Peer::member(identity(1)).await;
    let mut second = Peer::member(identity(2)).await;
    first.dial(&[&second.me]);
    first.until_link(up(&second.me)).await;
    for i in 0..200 {
        first.transport.send(&second.me, &hint(&format!("{i}")));
    }
    first.transport.close(Duration::from_secs(5)).await;
    let before = second.until_link(down(&first.me)).await;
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
    let mut first = Peer::member(identity(1)).await;
    first.dial(&[&nobody]);
    let mut times = Vec::new();
    for _ in 0..5 {
        assert_eq!(first.link().await, refused(&nobody));
        times.push(std::time::Instant::now());
    }
    // The five attempts are 20, 40, 80 and 160 ms apart.
    assert!(times[4] - times[0] >= Duration::from_millis(300));
}
