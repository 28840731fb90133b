//! The Spark Connect gateway: with a mock in place of Spark, and with Spark's own clients.

mod gateway;
pub(crate) mod grpc;
pub(crate) mod mock;
mod personal;
mod spark;

use doyen_tests::certificates::Authority;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, Fixture};
use doyen_tests::ports;
use std::net::{Ipv4Addr, SocketAddr};

/// Starts servers on this machine; returns them with the addresses of their gateways.
pub(crate) async fn start_servers(builder: Builder) -> (Fixture, Vec<SocketAddr>) {
    start_with_port(builder, "doyen.connect.port").await
}

/// The same for the port of any key.
pub(crate) async fn start_with_port(builder: Builder, key: &str) -> (Fixture, Vec<SocketAddr>) {
    let mut cluster = builder.prepare();
    let ports = ports::free(cluster.len()).unwrap();
    for (index, port) in ports.iter().enumerate() {
        cluster.configure(index, &format!("{key} = {port}"));
        cluster.start_server(index).unwrap();
    }
    let all: Vec<usize> = (0..cluster.len()).collect();
    cluster.wait_up(&all).await.unwrap();
    let address = |port| (Ipv4Addr::LOCALHOST, port).into();
    (cluster, ports.into_iter().map(address).collect())
}

fn cluster_tls(authority: &Authority) -> String {
    let own = authority.issue("member").unwrap();
    let files = own.settings("doyen.cluster-tls");
    let ca_file = authority.ca_file();
    format!("{files}doyen.cluster-tls.ca-file = {ca_file:?}\n")
}

/// The value of the sample that begins with these words; 0 if there is none.
async fn metric(cluster: &Cluster, server: usize, sample: &str) -> u64 {
    let text = cluster.api(server).get("/metrics").await.unwrap().text();
    let value = text.lines().find_map(|line| line.strip_prefix(sample));
    value.map_or(0, |value| value.trim().parse().unwrap())
}

/// The port on loopback that follows these words in a context's log.
async fn logged_port(cluster: &Cluster, context: &str, words: &str) -> u16 {
    let find = async || {
        let reply = cluster.api(0).get(format!("/contexts/{context}/log")).await;
        let log = reply.unwrap().text();
        let (_, rest) = log.split_once(words).ok_or(log.clone())?;
        let address = rest.split_once("127.0.0.1:").ok_or(log.clone());
        address.map(|(_, rest)| {
            let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
            digits.parse().unwrap()
        })
    };
    let found = doyen_tests::wait::until(words, doyen_tests::fixtures::SOON, find);
    found.await.unwrap()
}
