//! Spark standalone: masters and workers, out of the PySpark of a Python environment.

use super::DetachedServer;
use crate::api::Api;
use crate::hosts::Host;
use crate::http::{Call, Client};
use crate::ports;
use crate::running::{ChildProcess, run};
use anyhow::{Result, bail, ensure};
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// A JVM on the busiest machine.
const UP_WITHIN: Duration = Duration::from_secs(180);

/// A master and a worker, which end when this is dropped.
#[derive(Debug)]
pub struct Standalone {
    address: String,
    /// The master.
    pub master: Master,
    /// Its worker, with 2 cores.
    pub worker: Worker,
}

/// The ports of a master. All masters of a cluster have the same, on different addresses.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    /// That of `spark.master`.
    pub rpc: u16,
    /// For submissions.
    pub rest: u16,
    /// The web UI.
    pub ui: u16,
}

/// A master, which ends when this is dropped.
#[derive(Debug)]
pub struct Master {
    address: Ipv4Addr,
    /// Where it listens.
    pub ports: Ports,
    /// Its JVM.
    pub process: ChildProcess,
}

/// A worker, which ends when this is dropped; its drivers and executors follow it.
#[derive(Debug)]
pub struct Worker {
    /// Its JVM.
    pub process: ChildProcess,
}

impl Standalone {
    /// Starts both on a host, with data in a folder, and waits until the worker is registered.
    /// `python` is one with PySpark.
    ///
    /// # Errors
    /// That Python has no PySpark, there is no Java, or a server does not come up.
    pub async fn start(python: &Path, host: &Host, folder: &Path) -> Result<Self> {
        Self::start_with(python, host, folder, &[]).await
    }

    /// The same with more variables for the worker, which its drivers inherit.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with(
        python: &Path,
        host: &Host,
        folder: &Path,
        variables: &[(String, String)],
    ) -> Result<Self> {
        let master = Master::start(python, host, folder, Ports::free()?, None).await?;
        let address = Master::url(&[&master]);
        let worker = Worker::start_with(python, host, folder, (&address, 2), variables).await?;
        Ok(Self {
            address,
            master,
            worker,
        })
    }

    /// What `spark.master` is set to.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Leaves both running.
    #[must_use]
    pub fn keep(self) -> Vec<DetachedServer> {
        let pages = format!("http://{}:{}", self.master.address, self.master.ports.ui);
        vec![
            DetachedServer::new("spark master", self.address, self.master.process),
            DetachedServer::new("spark worker", pages, self.worker.process),
        ]
    }
}

impl Ports {
    /// Three that are free.
    ///
    /// # Errors
    /// The system has none left.
    pub fn free() -> Result<Self> {
        let free = ports::free(3)?;
        Ok(Self {
            rpc: free[0],
            rest: free[1],
            ui: free[2],
        })
    }

    /// What a server's configuration needs for cluster mode with these ports.
    #[must_use]
    pub fn settings(&self) -> String {
        let Self { rest, ui, .. } = self;
        format!("spark.context-settings.spark.master {{ rest.port = {rest}, ui.port = {ui} }}\n")
    }
}

impl Master {
    /// Starts one and waits until its web UI answers. With `zookeeper` it may be a standby.
    ///
    /// # Errors
    /// That Python has no PySpark, there is no Java, or it does not come up.
    pub async fn start(
        python: &Path,
        host: &Host,
        folder: &Path,
        ports: Ports,
        zookeeper: Option<&str>,
    ) -> Result<Self> {
        Self::start_at(python, (host, host.address()), folder, ports, zookeeper).await
    }

    /// The same on another address of a host, as 127.0.0.2.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_at(
        python: &Path,
        (host, address): (&Host, Ipv4Addr),
        folder: &Path,
        ports: Ports,
        zookeeper: Option<&str>,
    ) -> Result<Self> {
        let rest = ports.rest;
        let mut options =
            format!("-Dspark.master.rest.enabled=true -Dspark.master.rest.port={rest}");
        if let Some(servers) = zookeeper {
            options.push_str(&format!(
                " -Dspark.deploy.recoveryMode=ZOOKEEPER -Dspark.deploy.zookeeper.url={servers} \
                 -Dcurator-default-session-timeout=15000"
            ));
        }
        let mut command = daemon(python, (host, address), folder, "master.Master", &options)?;
        command.args(["--port", &ports.rpc.to_string()]);
        command.args(["--webui-port", &ports.ui.to_string()]);
        let mut process = ChildProcess::start(command, folder, &format!("master-{address}"))?;
        let page = Api::new(Client::new((address, ports.ui).into()));
        super::serving("Spark's master", &mut process, UP_WITHIN, async || {
            look(&page, |state| {
                zookeeper.is_some() || state["status"] == "ALIVE"
            })
            .await
        })
        .await?;
        Ok(Self {
            address,
            ports,
            process,
        })
    }

    /// `spark.master` for these masters.
    #[must_use]
    pub fn url(masters: &[&Self]) -> String {
        let address = |master: &&Self| format!("{}:{}", master.address, master.ports.rpc);
        let addresses: Vec<String> = masters.iter().map(address).collect();
        format!("spark://{}", addresses.join(","))
    }

    /// Where it takes submissions.
    #[must_use]
    pub fn rest_address(&self) -> SocketAddr {
        (self.address, self.ports.rest).into()
    }

    /// A client of its web UI.
    #[must_use]
    pub fn ui(&self) -> Api {
        Api::new(Client::new((self.address, self.ports.ui).into()))
    }

    /// Its status, workers, applications and drivers.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn overview(&self) -> Result<Value> {
        Ok(self.ui().get("/json/").await?.expect(&[200])?.json())
    }

    /// Kills a driver, as an operator of Spark does.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn kill_driver(&self, id: &str) -> Result<()> {
        let call = Call::post(format!("/v1/submissions/kill/{id}"), "");
        let reply = Client::new(self.rest_address()).call(call).await?;
        reply.expect(&[200]).map(drop)
    }
}

impl Worker {
    /// Starts one with 1 GiB a core, and waits until it has registered with a master of `url`.
    ///
    /// # Errors
    /// That Python has no PySpark, there is no Java, or it does not come up.
    pub async fn start(
        python: &Path,
        host: &Host,
        folder: &Path,
        url: &str,
        cores: u32,
    ) -> Result<Self> {
        Self::start_with(python, host, folder, (url, cores), &[]).await
    }

    async fn start_with(
        python: &Path,
        host: &Host,
        folder: &Path,
        (url, cores): (&str, u32),
        variables: &[(String, String)],
    ) -> Result<Self> {
        let address = host.address();
        let port = ports::free(1)?[0];
        let mut command = daemon(python, (host, address), folder, "worker.Worker", "")?;
        command.args(["--webui-port", &port.to_string()]);
        command.args([
            "--cores",
            &cores.to_string(),
            "--memory",
            &format!("{cores}g"),
        ]);
        command.envs(variables.iter().cloned());
        command.arg("--work-dir").arg(folder.join("work")).arg(url);
        let mut process = ChildProcess::start(command, folder, &format!("worker-{address}"))?;
        let page = Api::new(Client::new((address, port).into()));
        super::serving("Spark's worker", &mut process, UP_WITHIN, async || {
            look(&page, |state| {
                state["masterurl"]
                    .as_str()
                    .is_some_and(|url| !url.is_empty())
            })
            .await
        })
        .await?;
        Ok(Self { process })
    }
}

fn daemon(
    python: &Path,
    (host, address): (&Host, Ipv4Addr),
    folder: &Path,
    class: &str,
    options: &str,
) -> Result<Command> {
    let home = home(python)?;
    // The folder also marks them as ours in their command lines.
    let options = format!(
        "-Djava.io.tmpdir={} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC {options}",
        folder.display()
    );
    let mut command = host.command(&home.join("bin/spark-class"));
    command
        .arg(format!("org.apache.spark.deploy.{class}"))
        .args(["--host", &address.to_string()])
        .env("SPARK_HOME", &home)
        .env("SPARK_LOCAL_IP", address.to_string())
        .env("SPARK_DAEMON_MEMORY", "256m")
        .env("SPARK_DAEMON_JAVA_OPTS", options)
        .process_group(0);
    Ok(command)
}

async fn look(page: &Api, good: impl Fn(&Value) -> bool) -> Result<()> {
    let reply = page.get("/json/").await?;
    ensure!(good(&reply.json()), reply.brief());
    Ok(())
}

/// The folder of the PySpark that this Python imports.
///
/// # Errors
/// It imports none, or one without Spark.
pub fn home(python: &Path) -> Result<PathBuf> {
    let script = "import os, pyspark; print(os.path.dirname(pyspark.__file__))";
    let said = run(Command::new(python).args(["-c", script]))?;
    let home = PathBuf::from(said.trim());
    if home.join("bin/spark-class").is_file() {
        return Ok(home);
    }
    bail!("no spark-class in {}", home.display())
}
