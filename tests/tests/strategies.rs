//! Split-brain strategies on real servers: which side of a partition survives.

use doyen_tests::fixtures::{Fixture, SOON};
use doyen_tests::hosts::Way;
use doyen_tests::http::{Call, Client};
use doyen_tests::running::Fault;
use doyen_tests::site::Site;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::sleep;

/// Short times, but a long head start for the preferred side: the machine may be busy.
const TIMES: &str = "custom-downing.stable-after = 6s\n\
                     doyen.times { unreachable-after = 2s, downing-delay = 20s }";

/// Servers on hosts of their own, in the order of their addresses.
async fn site(servers: usize, resolver: &str) -> Site {
    let builder = Fixture::servers(servers).settings(format!(
        "{TIMES}\nakka.cluster.split-brain-resolver {{ {resolver} }}"
    ));
    Site::start(builder.into_options(), 1, false).await.unwrap()
}

async fn get(site: &Site, server: usize, path: &str) -> doyen_tests::http::Reply {
    let client = Client::new(site.cluster.server(server).http_address());
    client.call(Call::get(path)).await.unwrap()
}

/// The index of the oldest member.
async fn oldest(site: &Site) -> usize {
    let members = site.cluster.state(0).await.unwrap().members;
    let is_oldest = |index: &usize| site.cluster.server(*index).address() == members[0].address;
    (0..site.cluster.len()).find(is_oldest).unwrap()
}

fn cut(site: &mut Site, losers: &[usize], winners: &[usize]) {
    for loser in losers {
        for winner in winners {
            site.network.between(*loser, *winner, Way::Cut).unwrap();
        }
    }
}

/// Partitions the servers, sees the `losers` downed and the `winners` go on, and heals.
async fn partition(site: &mut Site, losers: &[usize], winners: &[usize]) {
    cut(site, losers, winners);
    for loser in losers {
        let status = site.cluster.reap(*loser, SOON).await.unwrap();
        assert_eq!(status.code(), Some(75), "server {loser} is downed");
    }
    site.cluster.wait_up(winners).await.unwrap();
    assert_eq!(site.double_holders().unwrap(), [""; 0]);
    site.network.heal().unwrap();
    for loser in losers {
        site.cluster.start_server(*loser).unwrap();
    }
    let all = [losers, winners].concat();
    site.cluster.wait_up(&all).await.unwrap();
}

/// The strategy keeps the lower address, and downs the oldest.
#[needs(Java, Hosts)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keep_majority_with_two_servers() {
    let mut site = site(2, "active-strategy = keep-majority").await;
    site.cluster.stop(0).await.unwrap();
    site.cluster.start_server(0).unwrap();
    site.cluster.wait_up(&[0, 1]).await.unwrap();
    assert_eq!(oldest(&site).await, 1);
    let shown = get(&site, 0, "/cluster").await.json();
    assert_eq!(shown["strategy"], "keep-majority");
    assert_eq!(shown["quorum_size"], Value::Null);
    partition(&mut site, &[1], &[0]).await;
}

#[needs(Heavy, Java, Hosts)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn static_quorum_downs_the_oldest() {
    let resolver = "active-strategy = static-quorum, static-quorum.quorum-size = 3";
    let mut site = site(5, resolver).await;
    assert_eq!(
        get(&site, 0, "/cluster").await.json()["quorum_size"],
        json!(3)
    );
    let mut servers: Vec<usize> = (0..5).collect();
    servers.rotate_left(oldest(&site).await);
    let (losers, winners) = servers.split_at(2);
    partition(&mut site, losers, winners).await;
}

/// With the default strategy and times. The oldest server comes first.
async fn default_site(count: usize) -> (Site, Vec<usize>) {
    let builder = Fixture::servers(count);
    let site = Site::start(builder.into_options(), 1, false).await.unwrap();
    let mut servers: Vec<usize> = (0..count).collect();
    servers.rotate_left(oldest(&site).await);
    (site, servers)
}

#[needs(Heavy, Java, Hosts)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolation_then_death_of_oldest() {
    let (mut site, servers) = default_site(5).await;
    cut(&mut site, &servers[4..], &servers[..4]);
    // The death restarts `stable-after` for all but the isolated server.
    sleep(Duration::from_secs(8)).await;
    site.cluster.kill(servers[0]).await.unwrap();
    partition(&mut site, &servers[4..], &servers[1..4]).await;
}

#[needs(Heavy, Java, Hosts)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oldest_survives_stall_before_decision() {
    let (mut site, servers) = default_site(2).await;
    cut(&mut site, &servers[1..], &servers[..1]);
    sleep(Duration::from_secs(22)).await;
    site.cluster.fault(servers[0], Fault::Stop).unwrap();
    sleep(Duration::from_millis(1_500)).await;
    site.cluster.fault(servers[0], Fault::Continue).unwrap();
    partition(&mut site, &servers[1..], &servers[..1]).await;
}
