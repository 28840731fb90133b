//! A site's Spark cluster for cluster mode: a master and workers, each on a host of its own.

use crate::hosts::Host;
use crate::services::spark::{Master, Ports, Worker};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// Room for a driver and an executor, also beside those of the attempt before.
const CORES: u32 = 4;
/// Small JVMs that start quickly, and timeouts for a busy machine.
const CONTEXT_SETTINGS: &str = "spark.context-settings {
  forked-jvm-init-timeout = 180s
  context-init-timeout = 180s
  num-cpu-cores = 1
  spark.driver.memory = 512m
  spark.driver.extraJavaOptions = \"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC\"
  spark.executor.extraJavaOptions = \"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC\"
}";

/// Master and workers, which end when this is dropped.
#[derive(Debug)]
pub struct SparkCluster {
    workers: Vec<(Host, Worker)>,
    master: Master,
    address: String,
    python: PathBuf,
    folder: TempDir,
}

impl SparkCluster {
    /// Starts a master on one host and a worker on each of the others. `python` has PySpark.
    ///
    /// # Errors
    /// One of them does not come up.
    pub async fn start(python: &Path, master: &Host, workers: &[Host]) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("doyen-spark-").tempdir()?;
        let master = Master::start(python, master, folder.path(), Ports::free()?, None).await?;
        let mut cluster = Self {
            workers: Vec::new(),
            address: Master::url(&[&master]),
            master,
            python: python.to_owned(),
            folder,
        };
        for host in workers {
            let worker = cluster.start_worker(host).await?;
            cluster.workers.push((host.clone(), worker));
        }
        Ok(cluster)
    }

    /// What `spark.master` is set to.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// HOCON that a server needs for this cluster, besides `spark.master` and the deploy mode.
    #[must_use]
    pub fn settings(&self) -> String {
        let work = self.folder.path().display();
        format!(
            "\n{CONTEXT_SETTINGS}\n{}\ndoyen.cluster-mode.work-dir = \"{work}\"\n",
            self.master.ports.settings()
        )
    }

    /// Starts the worker of a host again, after the host had no power.
    ///
    /// # Errors
    /// The host had no worker, or the new one does not come up.
    pub async fn restart_worker(&mut self, host: &Host) -> Result<()> {
        let index = self.workers.iter().position(|(own, _)| own == host);
        let index = index.with_context(|| format!("{} has no worker", host.name()))?;
        self.workers[index].1 = self.start_worker(host).await?;
        Ok(())
    }

    async fn start_worker(&self, host: &Host) -> Result<Worker> {
        let folder = self.folder.path().join(host.name());
        fs::create_dir_all(&folder)?;
        Worker::start(&self.python, host, &folder, self.address(), CORES).await
    }
}
