//! The faults of a run. They end neither the Spark contexts nor two of the servers, because a new
//! process would hide the leaks of the old one.

use super::site::SoakCluster;
use anyhow::{Context, Result};
use doyen_tests::running::{Fault as Signal, send};
use std::time::Duration;
use tokio::time::sleep;

/// Long enough for a take-over, and too short for a server to be downed.
pub(super) const OUTAGE: Duration = Duration::from_secs(5);
/// The context whose driver is killed.
const RESTARTED: &str = "blue-process";

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    KillServer,
    MetadataStoreOutage,
    KillDriver,
    BinaryStoreOutage,
    PauseHolder,
    RestartServer,
}

impl Fault {
    pub(super) const ALL: [Self; 6] = [
        Self::KillServer,
        Self::MetadataStoreOutage,
        Self::KillDriver,
        Self::BinaryStoreOutage,
        Self::PauseHolder,
        Self::RestartServer,
    ];

    /// Returns once all servers are Up again.
    pub(super) async fn inject(self, site: &mut SoakCluster) -> Result<()> {
        let cluster = &mut site.cluster;
        let victim = site.first_holder;
        match self {
            Self::KillServer => {
                cluster.kill(victim).await?;
                sleep(OUTAGE).await;
                cluster.start_server(victim)?;
            }
            Self::RestartServer => {
                cluster.stop(victim).await?;
                cluster.start_server(victim)?;
            }
            Self::PauseHolder => {
                let holder = cluster.holder().await?;
                cluster.fault(holder, Signal::Stop)?;
                sleep(OUTAGE).await;
                cluster.fault(holder, Signal::Continue)?;
            }
            Self::KillDriver => {
                let driver = site.drivers().remove(RESTARTED);
                send(
                    driver.with_context(|| format!("{RESTARTED} has no driver"))?,
                    Signal::Kill,
                )?;
            }
            Self::MetadataStoreOutage => site.stores.interrupt_metadata().await?,
            Self::BinaryStoreOutage => site.stores.interrupt_binaries().await?,
        }
        let all: Vec<usize> = (0..site.cluster.len()).collect();
        site.cluster.wait_up(&all).await
    }
}
