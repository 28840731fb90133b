//! The hosts of a site, and the files that follow from them.

use doyen_core::identity::Address;
use ipnet::IpNet;
use rustls::pki_types::DnsName;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// A DNS name in lower case, or an IP address. It is safe as a folder's name and in a shell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Host(String);

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        match text.parse::<IpAddr>() {
            Ok(address) if !address.is_unspecified() => Ok(Self(address.to_string())),
            Err(_) if DnsName::try_from(text).is_ok() && !text.ends_with('.') => {
                Ok(Self(text.to_ascii_lowercase()))
            }
            _ => Err("expected one host's DNS name or IP address, without a scheme or a port"),
        }
    }
}

impl TryFrom<String> for Host {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Host {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn is_ipv6(&self) -> bool {
        self.0.parse::<Ipv6Addr>().is_ok()
    }

    pub(super) fn is_loopback(&self) -> bool {
        doyen_support::net::host::is_loopback(&self.0)
    }

    /// Spelled as browsers send it in `Origin`.
    fn url(&self, port: u16) -> String {
        let address = self.with_port(port);
        format!(
            "https://{}",
            address.strip_suffix(":443").unwrap_or(&address)
        )
    }

    fn with_port(&self, port: u16) -> String {
        Address::new(self.as_str(), port).to_string()
    }
}

/// What later commands need to know. It is stored as `site.json`.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Site {
    /// In the order of the seed list.
    pub(super) hosts: Vec<Host>,
    pub(super) public_names: Vec<Host>,
    pub(super) http_port: u16,
    pub(super) cluster_port: u16,
    pub(super) has_shared_stores: bool,
}

impl Site {
    pub(super) fn add(&mut self, host: &Host) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.hosts.contains(host),
            "the site already has the host {host}"
        );
        if let Some(first) = self.hosts.first() {
            anyhow::ensure!(
                self.has_shared_stores,
                "several hosts need shared stores: write a site with --store postgres://…, or with \
                 --store zookeeper://… and --binaries"
            );
            anyhow::ensure!(
                first.is_loopback() == host.is_loopback(),
                "{first} and {host} cannot reach each other: one of them is a loopback address"
            );
        }
        self.hosts.push(host.clone());
        Ok(())
    }

    pub(super) fn remove(&mut self, host: &Host) -> anyhow::Result<()> {
        let hosts: Vec<_> = self.hosts.iter().map(Host::as_str).collect();
        anyhow::ensure!(
            self.hosts.contains(host),
            "the site has no host {host}, only {}",
            hosts.join(", ")
        );
        anyhow::ensure!(
            hosts.len() > 1,
            "{host} is the site's only host: first add another with `doyen init add-host`"
        );
        self.hosts.retain(|other| other != host);
        Ok(())
    }

    /// The /24 or /64 of each of its addresses, and `more`.
    pub(super) fn networks(&self, more: &[IpNet]) -> Vec<IpNet> {
        let addresses = self.hosts.iter().chain(&self.public_names);
        let addresses = addresses.filter_map(|host| host.0.parse::<IpAddr>().ok());
        let around = |ip: IpAddr| IpNet::new_assert(ip, if ip.is_ipv4() { 24 } else { 64 });
        // An empty list would permit every address.
        let loopback = [
            IpNet::new_assert(Ipv4Addr::LOCALHOST.into(), 8),
            IpNet::new_assert(Ipv6Addr::LOCALHOST.into(), 128),
        ];
        let all = addresses
            .map(around)
            .chain(loopback)
            .chain(more.iter().copied());
        IpNet::aggregate(&all.map(|network| network.trunc()).collect())
    }

    /// The DNS domains of its names, and `more`. `None` if a name has none, so that the next host's
    /// cannot be foreseen.
    pub(super) fn domains(&self, more: &[Host]) -> Option<Vec<String>> {
        // An empty list would permit every name.
        let mut domains = BTreeSet::from(["localhost"]);
        domains.extend(more.iter().map(Host::as_str));
        for name in self
            .hosts
            .iter()
            .chain(&self.public_names)
            .map(Host::as_str)
        {
            if name.parse::<IpAddr>().is_err() && !domains.contains(name) {
                let (_, parent) = name.split_once('.')?;
                domains.insert(if parent.contains('.') { parent } else { name });
            }
        }
        Some(domains.into_iter().map(str::to_owned).collect())
    }

    /// The names by which clients call this host.
    pub(super) fn names<'a>(&'a self, host: &'a Host) -> Vec<&'a Host> {
        let shared = self.public_names.iter().filter(|name| *name != host);
        std::iter::once(host).chain(shared).collect()
    }

    pub(super) fn servers_conf(&self) -> String {
        let seeds: Vec<_> = self
            .hosts
            .iter()
            .map(|host| host.with_port(self.cluster_port))
            .collect();
        format!(
            "# `doyen init add-host` updates the list of servers, and keeps your edits.\n\
             spark.jobserver.ha.masters = {}\n\
             akka.remote.netty.tcp.port = {}\n\
             spark.jobserver.port = {}\n",
            json!(seeds),
            self.cluster_port,
            self.http_port
        )
    }

    pub(super) fn host_conf(&self, host: &Host) -> String {
        let bind = match (host.is_loopback(), host.is_ipv6()) {
            (true, _) => host.as_str(),
            (false, true) => "::",
            (false, false) => "0.0.0.0",
        };
        let names = self.names(host);
        let mut origins: BTreeSet<_> = names.iter().map(|name| name.url(self.http_port)).collect();
        origins.extend(self.public_names.iter().map(|name| name.url(443)));
        // Addresses are always accepted, and an empty list would accept every name.
        let names = names.into_iter().map(Host::as_str);
        let mut names: Vec<_> = names
            .filter(|name| name.parse::<IpAddr>().is_err())
            .collect();
        if names.is_empty() {
            names.push("localhost");
        }
        format!(
            "# What differs between the hosts. site.conf includes this file.\n\
             akka.remote.netty.tcp.hostname = \"{host}\"\n\
             spark.jobserver.bind-address = \"{bind}\"\n\
             doyen.host-names = {}\n\
             doyen.allowed-origins = {}\n",
            json!(names),
            json!(origins)
        )
    }

    /// `folder` is the site's absolute path, quoted for a shell.
    pub(super) fn client_env(&self, folder: &str) -> String {
        let urls: Vec<_> = self
            .hosts
            .iter()
            .map(|host| host.url(self.http_port))
            .collect();
        format!(
            "# Makes a shell's `doyen` commands the administrator's: . ./client.env\n\
             export DOYEN_URL='{}'\n\
             export DOYEN_CA_FILE={folder}/common/ca.crt\n\
             export DOYEN_TOKEN_FILE={folder}/admin.token\n\
             unset DOYEN_TOKEN\n",
            urls.join(",")
        )
    }
}
