//! Peers that speak another protocol, or hang.

use crate::peer::{DEADLINE, Peer, config, credentials, down, hint, identity, message, silent, up};
use doyen_core::identity::{Identity, Incarnation};
use doyen_core::input::LinkEvent;
use doyen_core::output::Credentials;
use doyen_core::records::cluster::Secret;
use doyen_core::wire::FRAME_BYTES_MAX;
use doyen_runtime::transport::TransportConfig;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

async fn rejection(mut change: impl FnMut(&mut TransportConfig, &mut Credentials)) -> String {
    let second = Peer::member(identity(2)).await;
    let mut ours = config(identity(1));
    let mut proof = credentials().unwrap();
    change(&mut ours, &mut proof);
    let mut first = Peer::with(ours).await;
    first.transport.credentials(Some(proof));
    first.dial(&[&second.me]);
    match first.link().await {
        LinkEvent::Rejected { address, reason } => {
            assert_eq!(address, second.me.address);
            reason
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn wrong_cluster_store_or_secret() {
    let reason = rejection(|config, _| config.cluster_name = "other".into()).await;
    assert!(reason.contains("cluster name `other`") && reason.contains("`test`"));
    let reason = rejection(|config, _| config.store_id = Some("mine".into())).await;
    assert!(reason.contains("store `mine`") && reason.contains("`store`"));
    let reason = rejection(|_, proof| proof.secret = Secret("guess".into())).await;
    assert!(reason.contains("secrets differ") && !reason.contains("guess"));
}

#[tokio::test]
async fn garbage_closes_only_its_connection() {
    let mut server = Peer::member(identity(1)).await;
    let target = (
        server.me.address.host().to_owned(),
        server.me.address.port(),
    );
    for garbage in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        b"\0\0\0\0\0\0\0\0",
        b"DOYEN\0\0\0\x01\xff\xff\xff\xff\xff",
        b"DOYEN\0\0\0\x01\0\0\0\x03\xff\xff\xff",
        b"DOYEN\0\0\0\x09",
    ] {
        let mut stream = TcpStream::connect(&target).await.unwrap();
        stream.write_all(garbage).await.unwrap();
        let mut answer = Vec::new();
        // Closed or reset, and at once.
        let end = stream.read_to_end(&mut answer);
        let _ = tokio::time::timeout(DEADLINE, end)
            .await
            .expect("left open");
        assert!(answer.len() < 200);
    }
    let mut second = Peer::member(identity(2)).await;
    second.dial(&[&server.me]);
    server.until_link(up(&second.me)).await;
}

/// Other peers are served meanwhile.
#[tokio::test]
async fn silent_peer_times_out() {
    let mut server = Peer::member(identity(1)).await;
    let target = (
        server.me.address.host().to_owned(),
        server.me.address.port(),
    );
    let began = Instant::now();
    let mut mute = Vec::new();
    for _ in 0..60 {
        mute.push(TcpStream::connect(&target).await.unwrap());
    }
    let mut second = Peer::member(identity(2)).await;
    second.dial(&[&server.me]);
    server.until_link(up(&second.me)).await;
    assert!(
        began.elapsed() < Duration::from_secs(2),
        "waited for the mute"
    );
    for mut stream in mute {
        let read = tokio::time::timeout(DEADLINE, stream.read(&mut [0]))
            .await
            .unwrap();
        assert!(matches!(read, Ok(0) | Err(_)));
    }
    assert!(began.elapsed() >= Duration::from_millis(1_900));
}

/// The connection that has been silent the longest is evicted.
#[tokio::test]
async fn silent_peers_cannot_block_member() {
    let server = Peer::member(identity(1)).await;
    let target = (
        server.me.address.host().to_owned(),
        server.me.address.port(),
    );
    let began = Instant::now();
    let mut streams = Vec::new();
    for _ in 0..65 {
        streams.push(TcpStream::connect(&target).await.unwrap());
    }
    let read = tokio::time::timeout(DEADLINE, streams[0].read(&mut [0]))
        .await
        .unwrap();
    assert!(matches!(read, Ok(0) | Err(_)));
    assert!(
        began.elapsed() < Duration::from_millis(1_500),
        "only timed out"
    );
    let mut member = Peer::member(identity(2)).await;
    member.dial(&[&server.me]);
    assert_eq!(member.link().await, up(&server.me));
}

#[tokio::test]
async fn silent_listener_proves_nothing() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let mute = Identity::new(
        doyen_core::identity::Address::new("127.0.0.1", port),
        Incarnation(1),
    );
    let mut first = Peer::member(identity(1)).await;
    first.dial(&[&mute]);
    // The kernel accepts for it; the handshake times out.
    assert_eq!(first.link().await, silent(&mute));
    drop(listener);
}

#[tokio::test]
async fn other_protocol_is_rejected() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.write_all(b"SSH-2.0-OpenSSH\r\n").await;
            let _ = stream.read(&mut [0; 64]).await;
        }
    });
    let address = doyen_core::identity::Address::new("127.0.0.1", port);
    let other = Identity::new(address, Incarnation(1));
    let mut first = Peer::member(identity(1)).await;
    first.dial(&[&other]);
    let event = first.link().await;
    let LinkEvent::Rejected { reason, .. } = &event else {
        panic!("{event:?}")
    };
    assert!(reason.contains("speaks no Doyen protocol"), "{reason}");
}

#[tokio::test]
async fn lagging_peer_is_disconnected() {
    let mut first = Peer::member(identity(1)).await;
    let two_me = identity(2);
    // The second host does not read: its inbox of one is full at once, so its reader waits.
    let (sender, mut events) = tokio::sync::mpsc::channel(1);
    let second = doyen_runtime::transport::Transport::bind(config(two_me.clone()), sender)
        .await
        .unwrap();
    second.credentials(credentials());
    first.dial(&[&two_me]);
    first.until_link(up(&two_me)).await;
    let long = "x".repeat(200);
    let deadline = Instant::now() + DEADLINE;
    let mut sent = 0;
    while first.events.is_empty() {
        assert!(Instant::now() < deadline, "never disconnected");
        first.transport.send(&two_me, &hint(&long));
        sent += 1;
        tokio::task::yield_now().await;
    }
    assert!(sent > 256, "after {sent}");
    assert_eq!(first.link().await, down(&two_me));
    // Once the second reads again, it is linked again.
    tokio::spawn(async move { while events.recv().await.is_some() {} });
    first.until_link(up(&two_me)).await;
}

#[tokio::test]
async fn oversized_message_keeps_the_link() {
    let mut first = Peer::member(identity(1)).await;
    let mut second = Peer::member(identity(2)).await;
    first.dial(&[&second.me]);
    first.until_link(up(&second.me)).await;
    first
        .transport
        .send(&second.me, &hint(&"x".repeat(FRAME_BYTES_MAX + 1)));
    first.transport.send(&second.me, &hint("short"));
    let before = second.until(&message(&first.me, "short")).await;
    assert_eq!(before, [doyen_core::input::Input::Link(up(&first.me))]);
}
