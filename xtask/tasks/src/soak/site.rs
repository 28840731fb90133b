//! Three servers on loopback with their stores.

use super::stores::Stores;
use super::{Options, Run};
use crate::{python, say};
use anyhow::Result;
use doyen_tests::cluster::{self, Cluster};
use doyen_tests::jvm::{self, Classes, JobApi};
use doyen_tests::program::{Profile, build_doyen};
use doyen_tests::{leftovers, ports};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

const SERVERS: usize = 3;
/// The times suit a busy machine.
/// A JVM touches its whole heap at the start, so that its memory shows native leaks. Spark's own
/// histories are short, so that they fill during the warm-up.
const SETTINGS: &str = r#"
doyen.times { store-timeout = 3s, store-unreachable-after = 3s, downing-delay = 7s }
doyen.times { challenge-after = 2s, challenge-timeout = 1s }
custom-downing.stable-after = 60s
spark.jobserver.short-timeout = 10s
doyen.max-queued-jobs-per-context = 100
doyen.access.uploads = private
doyen.quotas.default { contexts = 20, jobs = 100, bytes = 1 GiB }
doyen.callbacks { allowed-hosts = ["127.0.0.1"], retry-interval = 1s, max-retry-interval = 5s }
spark.context-settings {
  forked-jvm-init-timeout = 180s
  context-init-timeout = 180s
  spark.driver.memory = 640m
  spark.driver.extraJavaOptions = "-XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=128m -XX:+UseSerialGC -XX:MarkSweepAlwaysCompactCount=1 -Xms640m -XX:+AlwaysPreTouch"
  spark.sql.shuffle.partitions = 2
  spark.sql.ui.retainedExecutions = 10
  spark.ui { retainedJobs = 20, retainedStages = 20 }
}
"#;

pub(super) struct Tools {
    pub(super) doyen: PathBuf,
    /// With PySpark and the client of Spark Connect.
    pub(super) python: PathBuf,
    pub(super) classes: Classes,
}

impl Tools {
    pub(super) fn prepare(profile: Profile) -> Result<Self> {
        let doyen = build_doyen(profile)?;
        let python = python::connect_python()?;
        jvm::install_connect(&doyen, &python)?;
        let classes =
            JobApi::install(&doyen, &python)?.compile("xtask/tasks/src/soak/jobs/Sum.scala")?;
        Ok(Self {
            doyen,
            python,
            classes,
        })
    }
}

/// Where one server takes requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Doors {
    pub(super) http: SocketAddr,
    pub(super) connect_port: u16,
}

/// Dropping it saves the logs, and ends all processes.
pub(super) struct SoakCluster {
    pub(super) cluster: Cluster,
    pub(super) stores: Stores,
    /// The one server that faults end.
    pub(super) first_holder: usize,
    /// The ids of the contexts that last for the whole run, by name.
    pub(super) contexts: BTreeMap<String, String>,
    doors: Vec<Doors>,
    output: PathBuf,
}

impl SoakCluster {
    pub(super) async fn start(options: &Options, run: &Run, output: &Path) -> Result<Self> {
        let mut servers = cluster::Options::new(&run.tools.doyen, SERVERS);
        servers.use_spark(&run.tools.python)?;
        servers.extra += SETTINGS;
        servers.extra += &run.periods.settings();
        servers.extra += options.driver_access.settings();
        run.credentials.secure(&mut servers)?;
        let stores = Stores::start(options.stores, &mut servers).await?;
        let mut cluster = Cluster::prepare(servers)?;
        let mut doors = Vec::new();
        for (index, connect_port) in ports::free(SERVERS)?.into_iter().enumerate() {
            let server = cluster.server(index);
            let mut config = File::options().append(true).open(&server.config)?;
            writeln!(config, "doyen.connect.port = {connect_port}")?;
            doors.push(Doors {
                http: server.http_address(),
                connect_port,
            });
            cluster.start_server(index)?;
        }
        cluster.wait_up(&Vec::from_iter(0..SERVERS)).await?;
        say::note(format!("the site's folder: {}", cluster.path().display()));
        Ok(Self {
            first_holder: cluster.holder().await?,
            cluster,
            stores,
            contexts: BTreeMap::new(),
            doors,
            output: output.to_owned(),
        })
    }

    pub(super) fn doors(&self) -> Vec<Doors> {
        self.doors.clone()
    }

    /// The pids of the lasting contexts' drivers, by name.
    pub(super) fn drivers(&self) -> BTreeMap<&str, u32> {
        let drivers = leftovers::with_verb(self.cluster.path(), "driver");
        let found = self.contexts.iter().filter_map(|(name, id)| {
            let driver = drivers.iter().find(|driver| driver.command.contains(id))?;
            Some((name.as_str(), driver.pid))
        });
        found.collect()
    }

    fn save_logs(&self) -> Result<()> {
        self.cluster.save_logs(&self.output)?;
        for (name, id) in &self.contexts {
            for log in ["driver.log", "engine.log"] {
                let file = self.cluster.data_dir().join("drivers").join(id).join(log);
                if file.exists() {
                    fs::copy(file, self.output.join(format!("{name}-{log}")))?;
                }
            }
        }
        let mut listing = String::new();
        for (path, bytes) in super::probes::entries(self.cluster.path()) {
            listing += &format!("{bytes} {}\n", path.display());
        }
        fs::write(self.output.join("files.txt"), listing)?;
        Ok(())
    }
}

impl Drop for SoakCluster {
    fn drop(&mut self) {
        if let Err(error) = self.save_logs() {
            say::note(format!(
                "cannot keep the logs in {}: {error:#}",
                self.output.display()
            ));
        }
    }
}
