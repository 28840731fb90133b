//! A flood beyond the capacity of a real store.

use crate::access::support::TokenFile;
use doyen_tests::cluster::{Options, ThrottledCluster};
use doyen_tests::events::now_ms;
use doyen_tests::fixtures::SOON;
use doyen_tests::http::{Call, Client};
use doyen_tests::load::flood::{Answer, count_answers, offer};
use doyen_tests::program::find_doyen;
use doyen_tests::services::throttle::Protocol;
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

#[tokio::test]
async fn a_flood_is_served_in_part_and_its_neighbour_in_full() {
    let tokens = TokenFile::new();
    let logins = ["alice", "bob"].map(|user| format!("Bearer {}", tokens.add(user, &["*"])));
    let mut options = Options::new(find_doyen(), 2);
    options.extra = tokens.settings();
    options.authorization = Some(logins[1].clone());
    let site = ThrottledCluster::start(options, Protocol::Embedded, 100);
    let site = site.await.unwrap();
    let address = site.cluster.server(1).http_address();
    let [alice, bob] = logins.map(|login| Client::new(address).authorized(&login));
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
