//! A standalone Spark cluster with two workers, for the benchmark in cluster mode.

use anyhow::{Context, Result};
use doyen_tests::cluster::Options as Servers;
use doyen_tests::hosts::Host;
use doyen_tests::running::{Fault, send};
use doyen_tests::services::spark::{Master, Ports, Worker};
use doyen_tests::services::zookeeper::{self, ZooKeeper};
use doyen_tests::{leftovers, procfs};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const WORKERS: usize = 2;

/// Everything ends when this is dropped.
pub(super) struct Workers {
    python: PathBuf,
    workers: Vec<Worker>,
    master: Master,
    _zookeeper: ZooKeeper,
    folder: TempDir,
}

impl Workers {
    /// Starts them, and configures the servers for them. Records go to ZooKeeper: with the embedded
    /// store a server would prove a driver's death by its lock file, as no real site can.
    pub(super) async fn start(python: &Path, servers: &mut Servers) -> Result<Self> {
        let options = zookeeper::Options {
            servers: 1,
            ..Default::default()
        };
        let zookeeper = ZooKeeper::start(options, &mut |_| ()).await?;
        let folder = tempfile::tempdir()?;
        let ports = Ports::free()?;
        let master = Master::start(python, &Host::local(), folder.path(), ports, None).await?;
        servers.use_zookeeper(&zookeeper.connection_string());
        servers.extra.push_str(&format!(
            "spark {{ master = \"{}\", submit.deployMode = cluster }}\n{}\
             spark.context-settings {{ num-cpu-cores = 1, forked-jvm-init-timeout = 2m }}\n\
             doyen {{ binaries-dir = ${{doyen.data-dir}}, cluster-mode.work-dir = {:?} }}\n",
            Master::url(&[&master]),
            ports.settings(),
            folder.path()
        ));
        let mut started = Self {
            python: python.to_owned(),
            workers: Vec::new(),
            master,
            _zookeeper: zookeeper,
            folder,
        };
        started.refill().await?;
        Ok(started)
    }

    /// Replaces workers that were killed.
    pub(super) async fn refill(&mut self) -> Result<()> {
        let url = Master::url(&[&self.master]);
        let host = Host::local();
        while self.workers.len() < WORKERS {
            let worker = Worker::start(&self.python, &host, self.folder.path(), &url, 2);
            self.workers.push(worker.await?);
        }
        Ok(())
    }

    /// Kills the one driver; `with_host` also its worker and JVM, so that nobody reports its end.
    pub(super) fn kill_driver(&mut self, with_host: bool) -> Result<()> {
        let driver = leftovers::with_verb(self.folder.path(), "driver").pop();
        let driver = driver.context("no driver runs")?.pid;
        let jvm = procfs::parent(procfs::parent(driver)?)?;
        let host = procfs::parent(jvm)?;
        send(driver, Fault::Kill)?;
        if with_host {
            self.workers.retain(|worker| worker.process.pid() != host);
            send(jvm, Fault::Kill)?;
        }
        Ok(())
    }
}
