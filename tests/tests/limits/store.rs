//! A flood beyond the capacity of a real store.

use doyen_tests::cluster::ThrottledCluster;
use doyen_tests::events::now_ms;
use doyen_tests::fixtures::{Fixture, SOON, TokenFile};
use doyen_tests::http::{Call, Client};
use doyen_tests::load::flood::{Answer, count_answers, offer};
use doyen_tests::services::throttle::Protocol;
use futures_util::future::join_all;
use std::time::{Duration, Instant};

/// Deletions of a missing context for six seconds. Returns the distinct answers.
async fn answers_to(client: &Client, per_second: f64) -> Vec<String> {
    let start = Instant::now();
    let request = |_| {
        let client = client.clone();
        async move {
            let reply = client
                .call_within(Call::delete("/contexts/missing"), SOON)
                .await;
            if let Some(refusal) = reply.as_ref().ok().filter(|reply| reply.status == 503) {
                assert!(refusal.headers.contains_key("retry-after"));
            }
            Answer::of(&reply, 404)
        }
    };
    let exchanges = offer(per_second, start..start + Duration::from_secs(6), request).await;
    count_answers(&exchanges).into_keys().collect()
}

/// Two servers on a small store, and alice and bob as clients of the second.
async fn start(tokens: &TokenFile) -> (ThrottledCluster, [Client; 2]) {
    let users = ["alice", "bob"].map(|user| tokens.add(user, &["*"]));
    let logins = users.each_ref().map(|token| format!("Bearer {token}"));
    let builder = Fixture::servers(2)
        .settings(tokens.settings())
        .bearer(&users[1]);
    let site = ThrottledCluster::start(builder.into_options(), Protocol::Embedded, 100);
    let site = site.await.unwrap();
    let address = site.cluster.server(1).http_address();
    (
        site,
        logins.map(|login| Client::new(address).authorized(&login)),
    )
}

#[tokio::test]
async fn long_lists_take_turns() {
    let tokens = TokenFile::new();
    let (_site, [alice, bob]) = start(&tokens).await;
    let list = async |client: &Client| {
        let reply = client.call_within(Call::get("/jobs?limit=10000"), SOON);
        reply.await.unwrap()
    };
    let flood = join_all((0..300).map(|_| list(&alice)));
    let (flood, modest) = tokio::join!(flood, list(&bob));
    assert_eq!(modest.status, 200, "{}", modest.brief());
    let (served, refused): (Vec<_>, Vec<_>) = flood.iter().partition(|reply| reply.status == 200);
    assert!(!served.is_empty() && !refused.is_empty());
    for reply in refused {
        super::assert_overloaded(reply);
        assert!(reply.text().contains("long lists"), "{}", reply.brief());
    }
}

#[tokio::test]
async fn flood_spares_its_neighbour() {
    let tokens = TokenFile::new();
    let (site, [alice, bob]) = start(&tokens).await;
    let since = now_ms();

    let (flood, modest) = tokio::join!(answers_to(&alice, 150.0), answers_to(&bob, 2.0));

    assert_eq!(flood, ["404 served", "503 overloaded"]);
    assert_eq!(modest, ["404 served"]);
    for (path, shown) in [
        ("/readyz", "overloaded"),
        ("/console", "more than it can serve"),
        ("/console/cluster", "refused for store"),
    ] {
        let reply = bob.call(Call::get(path)).await.unwrap();
        assert_eq!(reply.status, 200, "{path}");
        assert!(reply.text().contains(shown), "{}", reply.text());
    }
    let after = alice.call(Call::delete("/contexts/missing")).await.unwrap();
    assert_eq!(after.status, 404);
    let mut events = (0..2).flat_map(|index| site.cluster.events(index, since));
    assert!(events.all(|event| event.name != "office-taken"));
}
