//! Whether a worker can reach the stores and servers, as far as the configuration shows it.

use crate::process_table::host_id;
use anyhow::{anyhow, bail};
use doyen_config::features::driver_access::DriverAccess;
use doyen_config::{BinaryKind, Settings, StoreKind};
use doyen_support::net::dial::USER_NAMES;
use doyen_support::net::host::is_loopback;
use serde::{Deserialize, Serialize};
use std::net::UdpSocket;
use std::path::PathBuf;

/// What a driver must have in common with its server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Needs {
    /// The server's host.
    host: String,
    /// What exists on that host only, each with its remedy.
    local: Vec<String>,
    /// The server's data directory, if a store is in it. The driver then uses it too.
    pub(super) data_dir: Option<PathBuf>,
    /// The directory of binaries that all hosts are said to mount.
    mounted: Option<PathBuf>,
}

impl Needs {
    pub(super) fn of(settings: &Settings, data_dir: PathBuf, access: DriverAccess) -> Self {
        let is_direct = access == DriverAccess::Direct;
        let is_embedded = is_direct && settings.store == StoreKind::Embedded;
        let has_files = is_direct && settings.binaries == BinaryKind::Files;
        let is_mounted = has_files && settings.is_set("doyen.binaries-dir");
        let is_zookeeper_local = matches!(&settings.store, StoreKind::ZooKeeper(options)
            if is_direct && hosts(&options.servers).all(is_loopback));
        let local = [
            (
                is_embedded,
                "records are in the embedded store (set doyen.store to zookeeper or postgres)",
            ),
            (
                has_files && !is_mounted,
                "binaries are in local files (set spark.jobserver.binarydao.class, or \
                 doyen.binaries-dir to a directory that all hosts mount)",
            ),
            (
                is_zookeeper_local,
                "ZooKeeper has a loopback address (set \
                 spark.jobserver.zookeeperdao.connection-string)",
            ),
            (
                is_loopback(settings.cluster.address.host()),
                "the cluster port has a loopback address (set akka.remote.netty.tcp.hostname)",
            ),
        ];
        let local = local.into_iter().filter(|(holds, _)| *holds);
        Self {
            host: host_id(),
            local: local.map(|(_, what)| what.to_owned()).collect(),
            data_dir: (is_embedded || has_files && !is_mounted).then_some(data_dir),
            mounted: is_mounted.then(|| settings.binaries_dir.clone()),
        }
    }

    /// On the server: a standalone master on another host has its workers there too.
    pub(super) async fn check_master(&self, master: &str) -> anyhow::Result<()> {
        let addresses = master.strip_prefix("spark://");
        let Some(addresses) = addresses.filter(|_| !self.local.is_empty()) else {
            return Ok(());
        };
        for host in hosts(addresses) {
            // The manager reports a name that does not resolve.
            let Ok(found) = USER_NAMES.look_up(host, 0).await else {
                return Ok(());
            };
            if found.iter().any(|address| UdpSocket::bind(address).is_ok()) {
                return Ok(());
            }
        }
        Err(self.refusal(&format!("the workers of {master}")))
    }

    /// On the worker.
    pub(super) fn check_here(&self) -> anyhow::Result<()> {
        self.check_host(&host_id())
    }

    fn check_host(&self, host: &str) -> anyhow::Result<()> {
        let worker = format!("the worker {}", host.rsplit('/').next().unwrap_or(host));
        if host != self.host && !self.local.is_empty() {
            return Err(self.refusal(&worker));
        }
        for folder in self.data_dir.iter().chain(&self.mounted) {
            if let Err(error) = rustix::fs::access(folder, rustix::fs::Access::WRITE_OK) {
                let folder = folder.display();
                bail!("{worker} cannot write to the store in {folder}: {error}");
            }
        }
        Ok(())
    }

    fn refusal(&self, workers: &str) -> anyhow::Error {
        let local = self.local.join("; ");
        anyhow!("{workers} cannot reach what is on the server's host only: {local}")
    }
}

/// The hosts in `HOST:PORT,HOST:PORT`.
fn hosts(addresses: &str) -> impl Iterator<Item = &str> {
    addresses.split(',').map(|address| {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        host.trim().trim_matches(['[', ']'])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn embedded_store_needs_local_workers() {
        let folder = tempfile::tempdir().unwrap();
        let (settings, _) = Settings::load(None).unwrap();
        let needs = Needs::of(&settings, folder.path().to_owned(), DriverAccess::Direct);
        needs.check_here().unwrap();
        let refusal = needs.check_host("0123/w7").unwrap_err().to_string();
        for part in [
            "worker w7",
            "embedded store",
            "doyen.binaries-dir",
            "tcp.hostname",
        ] {
            assert!(refusal.contains(part), "{refusal}");
        }
        drop(folder);
        assert!(
            needs
                .check_here()
                .unwrap_err()
                .to_string()
                .contains("cannot write to the store")
        );
    }
}
