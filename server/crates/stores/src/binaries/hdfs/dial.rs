//! Finds the addresses of NameNodes, so that the crate need not look up or dial what is silent.
//! It does both in tasks that outlive their caller and have no timeout.

use super::failure::{Failure, Kind};
use super::site::Site;
use crate::binaries::environment::variable;
use doyen_support::net::dial::{self, DialError, Resolver, Step};
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};

/// Where each `HOST:PORT` has accepted a connection.
pub(super) type Addresses = BTreeMap<String, SocketAddr>;

/// The id and `HOST:PORT` of each NameNode. A single one has no id.
pub(super) fn name_nodes(site: &Site) -> Vec<(&str, &str)> {
    match &site.service {
        Some((_, all)) => all.iter().map(|(id, at)| (&**id, &**at)).collect(),
        None => vec![("", site.url.trim_start_matches("hdfs://"))],
    }
}

/// The NameNodes that accept connections: at least one.
pub(super) async fn locate(
    site: &Site,
    resolver: &Resolver,
    timeout: Duration,
) -> Result<Addresses, Failure> {
    let mut attempts = FuturesUnordered::new();
    for (_, name_node) in name_nodes(site) {
        attempts.push(connect(name_node, resolver, timeout));
    }
    let mut failures = Vec::new();
    let found = dial::first_successes(&mut attempts, &mut failures).await;
    if found.is_empty() {
        return Err(Failure::new(
            Kind::Unavailable,
            dial::describe_all(&failures),
        ));
    }
    Ok(found.into_iter().collect())
}

async fn connect(
    name_node: &str,
    resolver: &Resolver,
    timeout: Duration,
) -> Result<(String, SocketAddr), DialError> {
    let failed = |error| DialError::new(Step::Connect, name_node, error);
    let split = name_node.rsplit_once(':');
    let split = split.and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = split.ok_or_else(|| failed(io::Error::other("expected HOST:PORT")))?;
    let addresses = dial::look_up_in(resolver, host, port).await?;
    let stream = dial::connect_to(host, &addresses, timeout).await?;
    Ok((name_node.to_owned(), stream.peer_addr().map_err(failed)?))
}

/// What the crate is to dial for `HOST:PORT`. It needs the name to select a delegation token, and
/// to expand a name that stands for several NameNodes.
pub(super) fn target(site: &Site, addresses: &Addresses, name_node: &str) -> String {
    let expands = site.properties.values.iter().any(|(key, value)| {
        key.starts_with("dfs.client.failover.resolve-needed") && value.eq_ignore_ascii_case("true")
    });
    let needs_name = expands || variable("HADOOP_TOKEN_FILE_LOCATION").is_some();
    let address = addresses.get(name_node).filter(|_| !needs_name);
    address.map_or_else(|| name_node.to_owned(), ToString::to_string)
}

/// Runs the tasks of short-lived clients. Only its end closes their connections to a NameNode that
/// hangs.
pub(super) struct ProbeRuntime(Option<Runtime>);

impl ProbeRuntime {
    pub(super) fn start() -> Self {
        let mut builder = Builder::new_multi_thread();
        Self(builder.worker_threads(1).enable_all().build().ok())
    }

    pub(super) fn handle(&self) -> Option<Handle> {
        self.0.as_ref().map(|runtime| runtime.handle().clone())
    }
}

impl Drop for ProbeRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
