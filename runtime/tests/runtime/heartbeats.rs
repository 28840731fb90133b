//! Heartbeats have their own lane and thread.

use crate::peer::{Peer, beat, free_address, hint, identity, up};
use doyen_core::identity::{Identity, Incarnation};
use doyen_core::input::Input;
use doyen_core::output::BeatPlan;
use doyen_runtime::beat::{BeatThread, STALE_AFTER};
use std::sync::Arc;
use std::time::{Duration, Instant};

fn plan(from: &Identity, targets: &[(&Identity, u64)]) -> BeatPlan {
    let targets = targets
        .iter()
        .map(|(to, ms)| (to.address.clone(), Duration::from_millis(*ms)));
    BeatPlan {
        beat: Some(beat(from)),
        targets: Arc::new(targets.collect()),
    }
}

#[tokio::test]
async fn sent_only_while_renewed() {
    let first = Peer::member(identity(1)).await;
    let mut second = Peer::member(identity(2)).await;
    let thread = BeatThread::start(&first.transport).unwrap();
    thread.plan(plan(&first.me, &[(&second.me, 10)]));
    let renewed = Instant::now();
    let heartbeat = second.beat().await;
    assert_eq!(heartbeat.from, first.me);
    let mut last = heartbeat.sequence;
    // The plan is not renewed again, so a silence of many intervals means that heartbeats have
    // stopped.
    let pause = Duration::from_millis(300);
    while let Ok(beat) = tokio::time::timeout(pause, second.beat()).await {
        assert!(beat.sequence > last);
        last = beat.sequence;
    }
    let stopped = renewed.elapsed();
    assert!(stopped >= STALE_AFTER, "stopped after {stopped:?}");
    assert!(last > 20, "{last} heartbeats");
    thread.plan(plan(&first.me, &[(&second.me, 10)]));
    assert!(second.beat().await.sequence > last);
}

#[tokio::test]
async fn a_new_interval_keeps_the_connection() {
    let first = Peer::member(identity(1)).await;
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = proxy.local_addr().unwrap().port();
    let target = Identity::new(
        doyen_core::identity::Address::new("127.0.0.1", port),
        Incarnation(2),
    );
    let address = free_address();
    let mut config = crate::peer::config(target.clone());
    config.listen = Some(address.clone());
    let mut second = Peer::with(config).await;
    second.transport.credentials(crate::peer::credentials());
    // It passes on only one connection.
    tokio::spawn(async move {
        let mut near = proxy.accept().await?.0;
        let mut far = tokio::net::TcpStream::connect(address.to_string()).await?;
        tokio::io::copy_bidirectional(&mut near, &mut far).await
    });
    let thread = BeatThread::start(&first.transport).unwrap();
    for interval_ms in [3_600_000, 10, 10, 10] {
        thread.plan(plan(&first.me, &[(&target, interval_ms)]));
        second.beat().await;
    }
}

#[tokio::test]
async fn dead_target_delays_no_other() {
    let first = Peer::member(identity(1)).await;
    let mut second = Peer::member(identity(2)).await;
    let nobody = Identity::new(free_address(), Incarnation(3));
    // It accepts connections, and never sends anything.
    let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = mute.local_addr().unwrap().port();
    let mute_id = Identity::new(
        doyen_core::identity::Address::new("127.0.0.1", port),
        Incarnation(4),
    );
    let thread = BeatThread::start(&first.transport).unwrap();
    let targets = [(&nobody, 10), (&mute_id, 10), (&second.me.clone(), 10)];
    for _ in 0..20 {
        thread.plan(plan(&first.me, &targets));
        second.beat().await;
    }
}

/// Nor do they wait for a full host.
#[tokio::test]
async fn pass_a_full_main_lane() {
    let mut first = Peer::member(identity(1)).await;
    let mut second = Peer::member(identity(2)).await;
    first.dial(&[&second.me]);
    first.until_link(up(&second.me)).await;
    let thread = BeatThread::start(&first.transport).unwrap();
    thread.plan(plan(&first.me, &[(&second.me, 10)]));
    second.beat().await;
    // Bulk for the main lane: far more than can be sent between two heartbeats.
    let long = hint(&"x".repeat(500_000));
    let mut gaps = Vec::new();
    for _ in 0..20 {
        thread.plan(plan(&first.me, &[(&second.me, 10)]));
        for _ in 0..4 {
            first.transport.send(&second.me, &long);
        }
        let since = Instant::now();
        second.beat().await;
        gaps.push(since.elapsed());
    }
    gaps.sort();
    assert!(gaps[10] < Duration::from_millis(200), "{gaps:?}");
}

#[tokio::test]
async fn wrong_sender_is_dropped() {
    let first = Peer::member(identity(1)).await;
    let mut second = Peer::member(identity(2)).await;
    let thread = BeatThread::start(&first.transport).unwrap();
    let mut forged = plan(&first.me, &[(&second.me, 10)]);
    forged.beat = Some(beat(&identity(8)));
    thread.plan(forged);
    let none = tokio::time::timeout(Duration::from_millis(300), second.beat()).await;
    assert!(none.is_err(), "{none:?}");
    thread.plan(plan(&first.me, &[(&second.me, 10)]));
    assert_eq!(second.beat().await.from, first.me);
}

#[tokio::test]
async fn follow_a_new_incarnation() {
    let first = Peer::member(identity(1)).await;
    let mut second = Peer::member(identity(2)).await;
    let thread = BeatThread::start(&first.transport).unwrap();
    thread.plan(plan(&first.me, &[(&second.me, 10)]));
    second.beat().await;
    let new = Identity::new(first.me.address.clone(), Incarnation(50));
    first.transport.identity(new.clone());
    first.transport.credentials(crate::peer::credentials());
    thread.plan(plan(&new, &[(&second.me, 10)]));
    loop {
        let beat = second.beat().await;
        if beat.from == new {
            break;
        }
        assert_eq!(beat.from, first.me);
    }
}

#[tokio::test]
async fn full_host_loses_only_heartbeats() {
    let first = Peer::member(identity(1)).await;
    let small = crate::peer::config(identity(2));
    let to = small.identity.clone();
    let (sender, mut events) = tokio::sync::mpsc::channel(1);
    let second = doyen_runtime::transport::Transport::bind(small, sender)
        .await
        .unwrap();
    second.credentials(crate::peer::credentials());
    let mut third = Peer::member(identity(3)).await;
    let thread = BeatThread::start(&first.transport).unwrap();
    thread.plan(plan(&first.me, &[(&to, 5), (&third.me, 5)]));
    // The third peer's heartbeats show that as many went to the second meanwhile.
    for _ in 0..40 {
        third.beat().await;
    }
    // One was kept, the others were dropped: what comes next is new.
    let mut next = async || loop {
        let event = tokio::time::timeout(crate::peer::DEADLINE, events.recv()).await;
        if let Input::Beat(beat) = event.unwrap().unwrap().input {
            return beat.sequence;
        }
    };
    let kept = next().await;
    let fresh = next().await;
    assert!(fresh > kept + 10, "{kept} then {fresh}");
}
