//! A cluster of real `doyen server` processes on loopback, with one data directory in a temporary
//! folder. Dropping it kills what it started and removes the folder.

mod container;
mod stores;
mod throttled;
mod upkeep;

pub use throttled::ThrottledCluster;

use crate::api::{Api, ClusterState};
use crate::hosts::Host;
use crate::http::Client;
use crate::leftovers::{self, Leftover};
use crate::running::{ChildProcess, Fault, send, tail};
use crate::{events, ports, wait};
use anyhow::{Context, Result, bail, ensure};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;
use tempfile::TempDir;

/// Bootstrapping takes at most the seeds' turns (rule F3), and joining one more contact; the rest
/// is for a busy machine.
const UP_WITHIN: Duration = Duration::from_secs(120);
/// Drain 2 s, leave at most 10 s, and something for a busy machine.
pub const STOP_WITHIN: Duration = Duration::from_secs(60);
/// The timeout of a quick step on a busy machine.
const SOON: Duration = Duration::from_secs(60);
/// A store that nobody uses ends by itself after 30 s.
const GONE_WITHIN: Duration = Duration::from_secs(25);

/// The variable that sets `doyen.driver-access` for every cluster that does not set it itself.
pub const DRIVER_ACCESS: &str = "DOYEN_TEST_DRIVER_ACCESS";

/// Variables that would lead servers to the user's own Spark, or even to a real cluster.
const OWN_SPARK: [&str; 7] = [
    "SPARK_HOME",
    "SPARK_CONF_DIR",
    "SPARK_REMOTE",
    "PYSPARK_PYTHON",
    "PYSPARK_DRIVER_PYTHON",
    "HADOOP_CONF_DIR",
    "YARN_CONF_DIR",
];

/// What a cluster is made of.
#[derive(Clone, Debug)]
pub struct Options {
    /// The `doyen` program.
    pub program: PathBuf,
    /// How many servers.
    pub servers: usize,
    /// The Python with PySpark, for contexts of the `spark` engine.
    pub python: Option<PathBuf>,
    /// Further HOCON text at the end of every server's file.
    pub extra: String,
    /// Environment of the servers.
    pub environment: Vec<(String, String)>,
    /// Where each of them runs; those that have no host here run on this machine's loopback.
    pub hosts: Vec<Host>,
    /// Each server runs in a container with a volume of its own. Needs root.
    pub in_containers: bool,
    /// The authority that clients trust, if `extra` turns TLS on.
    pub ca_file: Option<PathBuf>,
    /// The `Authorization` header of clients, if `extra` turns authentication on.
    pub authorization: Option<String>,
}

impl Options {
    /// `servers` servers of this program.
    #[must_use]
    pub fn new(program: &Path, servers: usize) -> Self {
        Self {
            program: program.to_path_buf(),
            servers,
            python: None,
            extra: String::new(),
            environment: Vec::new(),
            hosts: Vec::new(),
            in_containers: false,
            ca_file: None,
            authorization: None,
        }
    }
}

/// One server: where it listens, and its process while it runs.
#[derive(Debug)]
pub struct Server {
    /// Where it runs.
    pub host: Host,
    /// Its HTTP port.
    pub http: u16,
    /// Its cluster port.
    pub member: u16,
    /// Its configuration file.
    pub config: PathBuf,
    /// The program that its next start runs.
    pub program: PathBuf,
    running: Option<ChildProcess>,
}

impl Server {
    /// Its address among members.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{}:{}", self.host.address(), self.member)
    }

    /// Where its REST interface listens.
    #[must_use]
    pub fn http_address(&self) -> SocketAddr {
        (self.host.address(), self.http).into()
    }

    /// Its process.
    ///
    /// # Errors
    /// It does not run.
    pub fn process(&mut self) -> Result<&mut ChildProcess> {
        let address = self.address();
        self.running
            .as_mut()
            .with_context(|| format!("server {address} does not run"))
    }

    /// Its pid, while it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.running.as_ref().map(ChildProcess::pid)
    }
}

/// The servers and their folder.
#[derive(Debug)]
pub struct Cluster {
    options: Options,
    folder: Option<TempDir>,
    path: PathBuf,
    servers: Vec<Server>,
}

impl Cluster {
    /// Makes folder and configuration files; starts nothing.
    ///
    /// # Errors
    /// No folder or no ports.
    pub fn prepare(options: Options) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("doyen-").tempdir()?;
        let path = folder.path().to_path_buf();
        let free = ports::free(options.servers * 2)?;
        let host = |index| options.hosts.get(index).cloned().unwrap_or(Host::local());
        let servers = free.chunks(2).enumerate().map(|(index, pair)| Server {
            host: host(index),
            http: pair[0],
            member: pair[1],
            config: path.join(format!("server-{index}.conf")),
            program: options.program.clone(),
            running: None,
        });
        let mut cluster = Self {
            servers: servers.collect(),
            options,
            folder: Some(folder),
            path,
        };
        for index in 0..cluster.servers.len() {
            cluster.write_config(index)?;
        }
        Ok(cluster)
    }

    /// Prepares and starts all servers, and waits until all are Up.
    ///
    /// # Errors
    /// A server ends or is not Up in time; the error shows the ends of the logs.
    pub async fn start(options: Options) -> Result<Self> {
        let mut cluster = Self::prepare(options)?;
        cluster.start_all().await?;
        Ok(cluster)
    }

    pub(crate) async fn start_all(&mut self) -> Result<()> {
        let all: Vec<usize> = (0..self.len()).collect();
        for index in &all {
            self.start_server(*index)?;
        }
        self.wait_up(&all).await
    }

    fn write_config(&mut self, index: usize) -> Result<()> {
        let masters: Vec<String> = self
            .servers
            .iter()
            .map(|s| format!("\"{}\"", s.address()))
            .collect();
        let path = self.path.display();
        let server = &self.servers[index];
        let python = self
            .options
            .python
            .as_ref()
            .map_or_else(String::new, |python| {
                format!(
                    "  context-settings {{ python.executable = \"{}\", doyen.jvm-dir = \"{}\" }}\n",
                    python.display(),
                    crate::jvm::folder().display()
                )
            });
        let folders = if self.options.in_containers {
            format!("data-dir = \"{path}/volume\", binaries-dir = \"{path}/data\"")
        } else if server.host == Host::local() {
            format!("data-dir = \"{path}/data\"")
        } else {
            // Hosts share nothing but what all of them mount.
            format!("data-dir = \"{path}/host-{index}\", binaries-dir = \"{path}/data\"")
        };
        // Servers do not create a folder that they share.
        if folders.contains("binaries-dir") {
            fs::create_dir_all(self.data_dir())?;
        }
        let access = std::env::var(DRIVER_ACCESS).map(|way| format!(", driver-access = {way}"));
        let access = access.unwrap_or_default();
        let text = format!(
            "doyen {{ {folders}{access} }}\n\
             spark {{\n  master = \"local[2]\"\n{python}  jobserver {{\n    port = {http}\n    \
             bind-address = \"{host}\"\n    ha.masters = [{masters}]\n    \
             daorootdir = \"{path}/cache-{index}\"\n  }}\n}}\n\
             akka {{\n  remote.netty.tcp {{ hostname = \"{host}\", port = {member} }}\n  \
             cluster {{\n    auto-down-unreachable-after = off\n    \
             downing-provider-class = \"akka.downing.KeepOldestDowningProvider\"\n  }}\n}}\n{extra}\n",
            host = server.host.address(),
            http = server.http,
            masters = masters.join(", "),
            member = server.member,
            extra = self.options.extra,
        );
        fs::write(&server.config, text)?;
        Ok(())
    }

    /// Starts a server, at the address that it always has.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start_server(&mut self, index: usize) -> Result<()> {
        let server = &mut self.servers[index];
        let mut command = if self.options.in_containers {
            let volume = self.path.join(format!("host-{index}"));
            let mount = (volume.as_path(), &*self.path.join("volume"));
            let name = format!("container-{index}");
            container::command(&server.host, &name, mount, &server.program)?
        } else {
            server.host.command(&server.program)
        };
        command
            .args(["server", "--log-format", "json", "--config"])
            .arg(&server.config);
        for name in OWN_SPARK {
            command.env_remove(name);
        }
        command.envs(
            self.options
                .environment
                .iter()
                .map(|(name, value)| (name, value)),
        );
        server.running = Some(ChildProcess::start(
            command,
            &self.path,
            &format!("server-{index}"),
        )?);
        Ok(())
    }

    /// The folder of everything.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The data directory that all servers share.
    #[must_use]
    pub fn data_dir(&self) -> PathBuf {
        self.path.join("data")
    }

    /// How many servers there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.servers.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.servers.is_empty()
    }

    /// A server.
    #[must_use]
    pub fn server(&self, index: usize) -> &Server {
        &self.servers[index]
    }

    /// A server, to signal it.
    pub fn server_mut(&mut self, index: usize) -> &mut Server {
        &mut self.servers[index]
    }

    /// A fresh client of a server.
    ///
    /// # Panics
    /// [`Options::ca_file`] cannot be read.
    #[must_use]
    pub fn api(&self, index: usize) -> Api {
        let mut client = self.client(index);
        if let Some(header) = &self.options.authorization {
            client = client.authorized(header);
        }
        Api::new(client)
    }

    /// The same without a login.
    pub(crate) fn client(&self, index: usize) -> Client {
        let client = Client::new(self.servers[index].http_address());
        match &self.options.ca_file {
            Some(file) => client.trusting(file).expect("the test wrote this file"),
            None => client,
        }
    }

    /// These servers with their HTTP addresses, as [`crate::load::Load`] calls them.
    #[must_use]
    pub fn targets(&self, indices: &[usize]) -> Vec<(usize, SocketAddr)> {
        let address = |index: &usize| (*index, self.servers[*index].http_address());
        indices.iter().map(address).collect()
    }

    /// All servers but one.
    #[must_use]
    pub fn others(&self, index: usize) -> Vec<usize> {
        (0..self.servers.len())
            .filter(|other| *other != index)
            .collect()
    }

    /// The index of the singleton holder, as the first running server that knows one reports it.
    ///
    /// # Errors
    /// No running server names a holder within a minute.
    pub async fn holder(&self) -> Result<usize> {
        let running: Vec<usize> = (0..self.len())
            .filter(|i| self.servers[*i].running.is_some())
            .collect();
        wait::until("a holder", SOON, async || {
            for index in &running {
                let state = self
                    .api(*index)
                    .cluster()
                    .await
                    .map_err(|error| format!("{error:#}"))?;
                let holder = state.holder.unwrap_or_default();
                if let Some(at) = self.servers.iter().position(|s| s.address() == holder) {
                    return Ok(at);
                }
            }
            Err("no server names one".to_owned())
        })
        .await
    }

    /// Waits until each of these servers is ready and sees all of them Up and reachable under one
    /// holder among them. Fails early when one of them ends.
    ///
    /// # Errors
    /// Not in time; the error shows the ends of the logs.
    pub async fn wait_up(&mut self, indices: &[usize]) -> Result<()> {
        let addresses: Vec<String> = indices.iter().map(|i| self.servers[*i].address()).collect();
        let apis: Vec<Api> = indices.iter().map(|i| self.api(*i)).collect();
        let mut ended = None;
        let outcome = wait::until("all servers Up", UP_WITHIN, async || {
            for index in indices {
                let status = self.servers[*index]
                    .running
                    .as_mut()
                    .map(ChildProcess::ended);
                if !matches!(status, Some(Ok(None))) {
                    ended = Some(*index);
                    return Ok(());
                }
            }
            let mut holders = Vec::new();
            for api in &apis {
                api.ready().await?;
                let state = api.cluster().await?;
                state.all_up(&addresses)?;
                holders.push((state.epoch, state.holder));
            }
            holders.dedup();
            ensure!(holders.len() == 1, "holders {holders:?}");
            Ok(())
        })
        .await;
        match (outcome, ended) {
            (Ok(()), None) => Ok(()),
            (Ok(()), Some(index)) => {
                let logs = self.logs(20);
                bail!("server {index} has ended while starting\n{logs}")
            }
            (Err(error), _) => bail!("{error:#}\n{}", self.logs(20)),
        }
    }

    /// Kills a server with SIGKILL and sees it end.
    ///
    /// # Errors
    /// It does not run.
    pub async fn kill(&mut self, index: usize) -> Result<ExitStatus> {
        self.fault(index, Fault::Kill)?;
        self.reap(index, SOON).await
    }

    /// Signals a server.
    ///
    /// # Errors
    /// It does not run.
    pub fn fault(&mut self, index: usize, fault: Fault) -> Result<()> {
        let process = self.servers[index].process()?;
        if self.options.in_containers && process.ended()?.is_none() {
            return send(container::receiver(process.pid(), fault)?, fault);
        }
        process.send(fault)
    }

    /// Waits until a server that was signalled has exited.
    ///
    /// # Errors
    /// It still runs after `limit`.
    pub async fn reap(&mut self, index: usize, limit: Duration) -> Result<ExitStatus> {
        let status = self.servers[index].process()?.wait(limit).await?;
        self.servers[index].running = None;
        Ok(status)
    }

    /// Stops a server gracefully, with SIGTERM.
    ///
    /// # Errors
    /// It does not end in time.
    pub async fn stop(&mut self, index: usize) -> Result<ExitStatus> {
        self.fault(index, Fault::Terminate)?;
        self.reap(index, STOP_WITHIN).await
    }

    /// Stops all servers gracefully, and then the store. Kills and returns the processes that still
    /// use the folder.
    ///
    /// # Errors
    /// A server does not end in time or not with 0.
    pub async fn stop_all(&mut self) -> Result<Vec<Leftover>> {
        for index in 0..self.len() {
            if self.servers[index].running.is_some() {
                let status = self.stop(index).await?;
                ensure!(
                    status.code() == Some(0),
                    "server {index} stopped with {status}"
                );
            }
        }
        let gone = wait::until("nothing left", GONE_WITHIN, async || {
            let left = leftovers::of_folder(&self.path);
            // The store would exit after 30 s without users; SIGTERM saves that time. It goes last,
            // because a driver that is still exiting would start another.
            let stores = leftovers::with_verb(&self.path, "store");
            if stores.len() == left.len() {
                for store in stores {
                    let _ = send(store.pid, Fault::Terminate);
                }
            }
            if left.is_empty() {
                Ok(())
            } else {
                Err(format!("{} left", left.len()))
            }
        })
        .await;
        Ok(match gone {
            Ok(()) => Vec::new(),
            Err(_) => leftovers::sweep(&self.path, Duration::from_secs(10)),
        })
    }

    /// The events of a server's log since a time of the wall clock.
    #[must_use]
    pub fn events(&self, index: usize, since_ms: f64) -> Vec<events::Event> {
        events::read(&self.path.join(format!("server-{index}.err")), since_ms)
    }

    /// The ends of all logs.
    #[must_use]
    pub fn logs(&self, lines: usize) -> String {
        let mut text = String::new();
        for index in 0..self.len() {
            let path = self.path.join(format!("server-{index}.err"));
            let log = fs::read_to_string(path).unwrap_or_default();
            text.push_str(&format!("--- server {index}\n{}\n", tail(&log, lines)));
        }
        text
    }

    /// Copies the servers' logs into a folder, which it creates.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn save_logs(&self, folder: &Path) -> Result<()> {
        fs::create_dir_all(folder)?;
        for index in 0..self.len() {
            let log = format!("server-{index}.err");
            fs::copy(self.path.join(&log), folder.join(&log))?;
        }
        Ok(())
    }

    /// Leaves everything as it is: processes and folder stay. Returns the folder.
    #[must_use]
    pub fn keep(mut self) -> PathBuf {
        if let Some(folder) = self.folder.take() {
            let _ = folder.keep();
        }
        for server in &mut self.servers {
            let _ = server.running.take().map(ChildProcess::keep);
        }
        self.path.clone()
    }

    /// Removes the folder, as dropping does, and says whether that worked.
    ///
    /// # Errors
    /// Something in it cannot be removed.
    pub fn remove(mut self) -> Result<()> {
        self.servers.clear();
        Ok(self.folder.take().map_or(Ok(()), TempDir::close)?)
    }

    /// What a server sees of the cluster.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn state(&self, index: usize) -> Result<ClusterState> {
        self.api(index).cluster().await
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.folder.is_none() {
            return;
        }
        if std::thread::panicking() {
            eprintln!("{}", self.logs(40));
        }
        for server in &mut self.servers {
            server.running = None;
        }
        leftovers::sweep(&self.path, Duration::from_secs(10));
    }
}

#[cfg(test)]
mod tests;
