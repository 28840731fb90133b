//! Opens a session at the first ZooKeeper server that accepts one.
//!
//! The crate would look names up itself, within the timeout by which it detects a silent server, so
//! it is given addresses. But TLS and Kerberos need the names, and so does a password, which the
//! crate would send to those addresses months later. In those cases a name that resolves slowly
//! gets a [`Bridge`].

use super::access::with_kerberos;
use super::bridge::{Bridge, Target};
use super::{Login, Tls, ZooKeeperOptions};
use anyhow::{anyhow, bail};
use doyen_support::net::dial::{self, DialError, PASSWORD_ADDRESS_AGE_MAX, SITE_NAMES};
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;
use zookeeper_client::{Client, Connector, Error};

const PORT_DEFAULT: u16 = 2181;
/// A faster look-up fits into every timeout that callers set.
const LOOKUP_SLOW_AFTER: Duration = Duration::from_millis(500);

/// A server whose name has been looked up.
struct Server {
    host: String,
    port: u16,
    /// Its part of the connection string for the crate; `None` if it needs a bridge.
    endpoints: Option<String>,
}

impl ZooKeeperOptions {
    /// A name that resolves more slowly than the others is awaited only if those accept no session.
    pub(super) async fn dial(&self, connector: &Connector) -> anyhow::Result<Client> {
        let servers = &self.servers;
        let (hosts, chroot) = servers.split_at(servers.find('/').unwrap_or(servers.len()));
        let mut lookups = FuturesUnordered::new();
        for server in hosts.split(',') {
            lookups.push(self.look_up(server));
        }
        let mut found = Vec::new();
        let mut failures = Vec::new();
        loop {
            let more = dial::first_successes(&mut lookups, &mut failures).await;
            if more.is_empty() {
                break;
            }
            found.extend(more);
            if let Some(client) = self.open(connector, &found, chroot).await? {
                return Ok(client);
            }
        }
        let has_tls = self.tls.is_some();
        let diagnose = |server: Server| async move {
            dial::diagnose(&SITE_NAMES, &server.host, server.port, has_tls).await
        };
        failures.extend(join_all(found.into_iter().map(diagnose)).await);
        Err(anyhow!(self.nobody(&failures)))
    }

    async fn look_up(&self, server: &str) -> Result<Server, DialError> {
        let split = server.rsplit_once(':');
        let split = split.and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = split.unwrap_or((server, PORT_DEFAULT));
        let is_prompt = async {
            let time = timeout(LOOKUP_SLOW_AFTER, SITE_NAMES.measure(host)).await;
            matches!(time, Ok(Ok(time)) if time < LOOKUP_SLOW_AFTER)
        };
        let endpoints = if self.tls.is_none() && self.login.is_none() {
            let addresses = dial::look_up(host, port).await?;
            let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
            Some(addresses.join(","))
        } else if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || is_prompt.await {
            Some(server.to_owned())
        } else {
            dial::look_up_recent(host, port, self.address_age_max()).await?;
            None
        };
        let host = host.to_owned();
        Ok(Server {
            host,
            port,
            endpoints,
        })
    }

    const fn address_age_max(&self) -> Duration {
        match (&self.login, &self.tls) {
            (Some(Login::Password { .. }), None) => PASSWORD_ADDRESS_AGE_MAX,
            _ => Duration::MAX,
        }
    }

    /// `None` if none of these servers accepts a session.
    async fn open(
        &self,
        connector: &Connector,
        servers: &[Server],
        chroot: &str,
    ) -> anyhow::Result<Option<Client>> {
        let direct = Vec::from_iter(
            servers
                .iter()
                .filter_map(|server| server.endpoints.as_deref()),
        );
        if !direct.is_empty() {
            let cluster = format!("{}{chroot}", direct.join(","));
            let outcome = match self.tls {
                Some(_) => connector.clone().secure_connect(&cluster).await,
                None => connector.clone().connect(&cluster).await,
            };
            if let Some(client) = self.session(outcome)? {
                return Ok(Some(client));
            }
        }
        // One at a time, since the crate takes a single host name for Kerberos.
        for server in servers {
            if server.endpoints.is_some() {
                continue;
            }
            let target = Target {
                host: server.host.clone(),
                port: server.port,
                address_age_max: self.address_age_max(),
                tls: self.tls.as_ref().map(Tls::connector).transpose()?,
            };
            let bridge = Bridge::open(target).await?;
            let connector = match self.login {
                Some(Login::Kerberos) => with_kerberos(connector.clone(), Some(&server.host))?,
                _ => connector.clone(),
            };
            let cluster = format!("{}{chroot}", bridge.address);
            if let Some(client) = self.session(connector.connect(&cluster).await)? {
                bridge.keep_for(&client);
                return Ok(Some(client));
            }
        }
        Ok(None)
    }

    fn session(&self, outcome: Result<Client, Error>) -> anyhow::Result<Option<Client>> {
        let servers = &self.servers;
        match outcome {
            Ok(client) => Ok(Some(client)),
            Err(Error::NoHosts | Error::Timeout) => Ok(None),
            Err(Error::AuthFailed) => bail!("ZooKeeper at {servers} refuses the credentials"),
            Err(other) => bail!("ZooKeeper at {servers}: {other}"),
        }
    }
}
