//! HDFS: a NameNode or a pair of them, and DataNodes, as real as in production, all on one host.

mod layout;
mod secured;

pub use secured::Identity;

use super::{DetachedServer, hadoop, jars};
use crate::hosts::Host;
use crate::http::{Call, Client};
use crate::running::{ChildProcess, Fault, tail};
use crate::{ports, wait};
use anyhow::{Context, Result, anyhow, bail, ensure};
use layout::{NAME_SERVICE, Ports};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// The release that tests run against.
pub const VERSION: &str = "3.5.0";
/// The jars that its servers load, of the 128 that Maven would fetch: SHA-256 and path of each.
const JARS: &str = include_str!("hdfs/jars.txt");
/// A NameNode is up in five seconds, on a busy machine in more.
const UP_WITHIN: Duration = Duration::from_secs(90);
/// The timeout of a probe: a paused server accepts connections and never responds.
const PROBE: Duration = Duration::from_secs(1);
/// An administrator's command is a Java process of two seconds.
const ENDS_WITHIN: Duration = Duration::from_secs(60);

/// What to start.
#[derive(Clone, Debug)]
pub struct Options {
    /// How many DataNodes, at least 1; each file is on as many of them as there are.
    pub datanodes: usize,
    /// Two NameNodes with a journal, the first one active; else one.
    pub has_standby: bool,
    /// Where its data lie; a temporary folder that goes with it when `None`.
    pub folder: Option<PathBuf>,
    /// Where its servers run.
    pub host: Host,
    /// Its servers' identity in Kerberos, which all clients then need too. Only for one NameNode.
    pub kerberos: Option<Identity>,
    /// Further properties of an HDFS with Kerberos.
    pub properties: Vec<(String, String)>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            datanodes: 1,
            has_standby: false,
            folder: None,
            host: Host::local(),
            kerberos: None,
            properties: Vec::new(),
        }
    }
}

/// One of the servers; the first NameNode or DataNode is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node {
    /// Knows the files.
    Name(usize),
    /// Holds their blocks.
    Data(usize),
    /// Holds what the NameNodes of a pair share.
    Journal,
}

#[derive(Debug)]
struct Server {
    node: Node,
    /// Where it listens.
    address: String,
    /// Class and arguments.
    arguments: Vec<String>,
    running: Option<ChildProcess>,
}

/// The servers, which end when this is dropped.
#[derive(Debug)]
pub struct Hdfs {
    names: Vec<Ports>,
    servers: Vec<Server>,
    java: PathBuf,
    class_path: String,
    folder: PathBuf,
    host: Host,
    kerberos: Option<Identity>,
    _temporary: Option<TempDir>,
}

impl Hdfs {
    /// Fetches what is needed, starts the servers and waits until files can be written.
    ///
    /// # Errors
    /// No Java, no network for the first fetch, or a server that does not come up.
    pub async fn start(options: Options, say: &mut dyn FnMut(&str)) -> Result<Self> {
        let java = super::java().context(
            "HDFS needs Java 11 or later: install one (Debian: `apt install \
                 openjdk-17-jre-headless`) or set JAVA_HOME",
        )?;
        let files = jars::fetch(&hadoop::parse_jars(JARS), say)?;
        let (temporary, folder) = match &options.folder {
            Some(path) => (None, path.clone()),
            None => {
                let folder = tempfile::Builder::new().prefix("doyen-hdfs-").tempdir()?;
                let path = folder.path().to_path_buf();
                (Some(folder), path)
            }
        };
        let conf = folder.join("conf");
        let mut class_path = vec![conf.display().to_string()];
        class_path.extend(files.iter().map(|file| file.display().to_string()));
        let mut all = Self {
            names: Vec::new(),
            servers: Vec::new(),
            java,
            class_path: class_path.join(":"),
            folder,
            host: options.host.clone(),
            kerberos: options.kerberos.clone(),
            _temporary: temporary,
        };
        all.lay_out(&options, say).await?;
        for index in 0..all.servers.len() {
            let node = all.servers[index].node;
            say(&format!("starting HDFS: {node:?}"));
            all.restart(node)?;
        }
        if options.has_standby {
            all.wait_until("both NameNodes to answer", async |all| {
                for index in 0..all.names.len() {
                    all.state(index).await?;
                }
                Ok(())
            })
            .await?;
            say("making the first NameNode active");
            all.make_active(0).await?;
        }
        all.wait_ready().await?;
        Ok(all)
    }

    /// Writes the configuration and what each server begins with.
    async fn lay_out(&mut self, options: &Options, say: &mut dyn FnMut(&str)) -> Result<()> {
        let names = 1 + usize::from(options.has_standby);
        let datanodes = options.datanodes.max(1);
        let free = ports::free(names * 2 + datanodes * 3 + 2)?;
        let (of_names, rest) = free.split_at(names * 2);
        let (of_data, journal) = rest.split_at(datanodes * 3);
        self.names = of_names
            .chunks(2)
            .map(|port| Ports {
                rpc: port[0],
                http: port[1],
            })
            .collect();
        let conf = self.config_dir();
        let host = self.host.address();
        say("laying out HDFS");
        // One NameNode is formatted without a journal that runs; a pair begins with the same files.
        layout::configure(&conf, host, &self.names[..1], journal[0], datanodes)?;
        for index in 0..names {
            let own = self.folder.join(format!("name-{}", index + 1));
            layout::name_space(VERSION, &own, |folder| {
                let directory = format!("dfs.namenode.name.dir=file://{}", folder.display());
                let mut command = self.java("org.apache.hadoop.hdfs.server.namenode.NameNode");
                command.args(["-D", &directory, "-format", "-nonInteractive"]);
                command
            })
            .await?;
            let mut settings = vec![("dfs.namenode.name.dir", format!("file://{}", own.display()))];
            if options.has_standby {
                settings.push(("dfs.ha.namenode.id", format!("nn{}", index + 1)));
            }
            let address = self.local(self.names[index].rpc);
            let class = "server.namenode.NameNode";
            self.add(Node::Name(index), address, class, &settings);
        }
        layout::configure(&conf, host, &self.names, journal[0], datanodes)?;
        if let Some(identity) = &self.kerberos {
            identity.secure(&conf, &options.properties)?;
        }
        if options.has_standby {
            let own = self.folder.join("journal");
            layout::journal_space(&self.folder.join("name-1"), &own)?;
            let settings = [
                ("dfs.journalnode.edits.dir", own.display().to_string()),
                ("dfs.journalnode.rpc-address", self.local(journal[0])),
                ("dfs.journalnode.http-address", self.local(journal[1])),
            ];
            let address = self.local(journal[0]);
            let class = "qjournal.server.JournalNode";
            self.add(Node::Journal, address, class, &settings);
            // NameNodes end when the journal does not answer for long.
            self.servers.rotate_right(1);
        }
        for (index, port) in of_data.chunks(3).enumerate() {
            let own = self.folder.join(format!("data-{}", index + 1));
            let settings = [
                ("dfs.datanode.data.dir", format!("file://{}", own.display())),
                ("dfs.datanode.address", self.local(port[0])),
                ("dfs.datanode.ipc.address", self.local(port[1])),
                ("dfs.datanode.http.address", self.local(port[2])),
            ];
            let address = self.local(port[0]);
            let class = "server.datanode.DataNode";
            self.add(Node::Data(index), address, class, &settings);
        }
        Ok(())
    }

    fn add(&mut self, node: Node, address: String, class: &str, settings: &[(&str, String)]) {
        let mut arguments = vec![format!("org.apache.hadoop.hdfs.{class}")];
        for (key, value) in settings {
            arguments.extend(["-D".to_owned(), format!("{key}={value}")]);
        }
        self.servers.push(Server {
            node,
            address,
            arguments,
            running: None,
        });
    }

    /// The folder with `core-site.xml` and `hdfs-site.xml`, for `HADOOP_CONF_DIR`.
    #[must_use]
    pub fn config_dir(&self) -> PathBuf {
        self.folder.join("conf")
    }

    /// `hdfs://HOST:PORT` of the NameNode, or `hdfs://NAME` of the pair.
    #[must_use]
    pub fn url(&self) -> String {
        match self.names.as_slice() {
            [one] => format!("hdfs://{}", self.local(one.rpc)),
            _ => format!("hdfs://{NAME_SERVICE}"),
        }
    }

    /// The port of a NameNode's web page.
    #[must_use]
    pub fn web_port(&self, index: usize) -> u16 {
        self.names[index].http
    }

    /// Where a server takes its clients' requests.
    ///
    /// # Errors
    /// There is no such server.
    pub fn address(&self, node: Node) -> Result<std::net::SocketAddr> {
        let address = &self.servers[self.index(node)?].address;
        Ok(address.parse()?)
    }

    /// Starts a server that does not run, on its data.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn restart(&mut self, node: Node) -> Result<()> {
        self.restart_with(node, &[])
    }

    /// The same with settings `KEY=VALUE` for this time.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn restart_with(&mut self, node: Node, settings: &[&str]) -> Result<()> {
        let index = self.index(node)?;
        let server = &self.servers[index];
        let mut command = self.java(&server.arguments[0]);
        command.args(&server.arguments[1..]);
        for setting in settings {
            command.args(["-D", setting]);
        }
        // Its own process group, so that Ctrl-C in a terminal does not reach a server that was left
        // running.
        command.process_group(0);
        let running = ChildProcess::start(command, &self.folder, &log_name(node))?;
        self.servers[index].running = Some(running);
        Ok(())
    }

    /// Signals a server.
    ///
    /// # Errors
    /// It does not run.
    pub fn fault(&mut self, node: Node, fault: Fault) -> Result<()> {
        let index = self.index(node)?;
        let running = self.servers[index].running.as_mut();
        running
            .with_context(|| format!("{node:?} of HDFS does not run"))?
            .send(fault)
    }

    /// Kills a server with SIGKILL.
    ///
    /// # Errors
    /// There is no such server.
    pub fn kill(&mut self, node: Node) -> Result<()> {
        let index = self.index(node)?;
        self.servers[index].running = None;
        Ok(())
    }

    fn index(&self, node: Node) -> Result<usize> {
        let index = self.servers.iter().position(|server| server.node == node);
        index.with_context(|| format!("this HDFS has no {node:?}"))
    }

    /// Makes a NameNode of a pair the active one, also when the other one is dead or hangs.
    ///
    /// # Errors
    /// It refuses.
    pub async fn make_active(&self, index: usize) -> Result<()> {
        let id = format!("nn{}", index + 1);
        let arguments = ["-transitionToActive", "--forceactive", &id];
        self.run("hdfs.tools.DFSHAAdmin", &arguments).await
    }

    /// `hdfs dfsadmin …`, as the superuser.
    ///
    /// # Errors
    /// It fails; the error has its last output.
    pub async fn admin(&self, arguments: &[&str]) -> Result<()> {
        self.run("hdfs.tools.DFSAdmin", arguments).await
    }

    /// `hdfs dfs …`, as the superuser.
    ///
    /// # Errors
    /// It fails; the error has its last output.
    pub async fn files(&self, arguments: &[&str]) -> Result<()> {
        self.run("fs.FsShell", arguments).await
    }

    /// Restarts the only NameNode with a store of keys, and makes a new folder an encryption zone.
    ///
    /// # Errors
    /// A step fails; the error has its last output.
    pub async fn create_zone(&mut self, folder: &str) -> Result<()> {
        let keys = format!("jceks://file{}/keys.jceks", self.folder.display());
        let create = ["create", "zone", "-provider", &keys];
        self.run("crypto.key.KeyShell", &create).await?;
        self.kill(Node::Name(0))?;
        let provider = format!("hadoop.security.key.provider.path={keys}");
        self.restart_with(Node::Name(0), &[&provider])?;
        self.wait_ready().await?;
        self.files(&["-mkdir", folder]).await?;
        let zone = ["-createZone", "-keyName", "zone", "-path", folder];
        self.run("hdfs.tools.CryptoAdmin", &zone).await
    }

    async fn run(&self, class: &str, arguments: &[&str]) -> Result<()> {
        let mut command = self.java(&format!("org.apache.hadoop.{class}"));
        command.args(arguments);
        if let Some(identity) = &self.kerberos {
            command.env("KRB5PRINCIPAL", &identity.principal);
            command.env("KRB5KEYTAB", &identity.keytab);
        }
        let log = tempfile::tempdir_in(&self.folder)?;
        let mut running = ChildProcess::start(command, log.path(), "admin")?;
        let ended = running.wait(ENDS_WITHIN).await?;
        if ended.success() {
            return Ok(());
        }
        let words = tail(&running.stderr(), 6);
        bail!("{class} {arguments:?}: {ended}\n{words}")
    }

    /// Waits until files can be written: every NameNode that runs answers, and the active one is
    /// not in safe mode and knows of the DataNodes that run and of no other.
    ///
    /// # Errors
    /// Not in time, or a server has ended; the error shows its last output.
    pub async fn wait_ready(&mut self) -> Result<()> {
        let is_data = |server: &&Server| matches!(server.node, Node::Data(_));
        let runs = |server: &&Server| server.running.is_some();
        let wanted = self.servers.iter().filter(is_data).filter(runs).count();
        self.wait_until("HDFS to take files", async |all| {
            let mut said = Vec::new();
            for index in 0..all.names.len() {
                if all.runs(Node::Name(index)) {
                    all.state(index).await?;
                }
            }
            for index in 0..all.names.len() {
                match all.live(index).await {
                    Ok(found) if found == wanted => return Ok(()),
                    Ok(found) => said.push(format!("{found} of {wanted} DataNodes")),
                    Err(reason) => said.push(format!("{reason:#}")),
                }
            }
            bail!(said.join("; "))
        })
        .await
    }

    fn runs(&self, node: Node) -> bool {
        let mut servers = self.servers.iter();
        servers.any(|server| server.node == node && server.running.is_some())
    }

    async fn wait_until(
        &mut self,
        what: &str,
        ask: impl AsyncFn(&Self) -> Result<()>,
    ) -> Result<()> {
        wait::until(what, UP_WITHIN, async || {
            for server in &mut self.servers {
                let Some(running) = &mut server.running else {
                    continue;
                };
                if let Ok(Some(status)) = running.ended() {
                    let words = tail(&running.stderr(), 12);
                    return Ok(Err(anyhow!(
                        "{:?} ended with {status}\n{words}",
                        server.node
                    )));
                }
            }
            ask(self).await.map(Ok)
        })
        .await?
    }

    /// The DataNodes that an active NameNode outside of safe mode knows of.
    async fn live(&self, index: usize) -> Result<usize> {
        let state = self.state(index).await?;
        ensure!(state == "active", "NameNode {} is {state}", index + 1);
        let beans = self.beans(index, "NameNodeInfo").await?;
        let safe = beans["Safemode"].as_str().unwrap_or("no answer");
        ensure!(safe.is_empty(), "{safe}");
        let live = beans["LiveNodes"].as_str().unwrap_or_default();
        let live: serde_json::Value = serde_json::from_str(live).unwrap_or_default();
        Ok(live.as_object().map_or(0, serde_json::Map::len))
    }

    /// The bytes that the first NameNode believes to be free on its DataNodes.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn free_bytes(&self) -> Result<u64> {
        let free = self.beans(0, "NameNodeInfo").await?["Free"].as_u64();
        free.context("no answer")
    }

    /// A figure of the first NameNode's `FSNamesystemState`, such as `BlocksTotal`.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn figure(&self, name: &str) -> Result<u64> {
        let beans = async || self.beans(0, "FSNamesystemState").await;
        let beans = crate::wait::until("the NameNode's figures", UP_WITHIN, beans).await?;
        beans[name]
            .as_u64()
            .with_context(|| format!("the NameNode has no {name}"))
    }

    /// `active` or `standby`.
    async fn state(&self, index: usize) -> Result<String> {
        let beans = self.beans(index, "NameNodeStatus").await?;
        let state = beans["State"].as_str();
        state.map(str::to_owned).context("no state")
    }

    async fn beans(&self, index: usize, name: &str) -> Result<serde_json::Value> {
        let path = format!("/jmx?qry=Hadoop:service=NameNode,name={name}");
        let client = Client::new((self.host.address(), self.names[index].http).into());
        let asked = tokio::time::timeout(PROBE, client.call(Call::get(path))).await;
        let answer = asked.context("no answer")??;
        Ok(answer.json()["beans"][0].clone())
    }

    fn local(&self, port: u16) -> String {
        format!("{}:{port}", self.host.address())
    }

    fn java(&self, class: &str) -> Command {
        let mut command = self.host.command(&self.java);
        command
            // Its web server leaves files there when it is killed.
            .arg(format!("-Djava.io.tmpdir={}", self.folder.display()))
            .args(["-Xmx96m", "-Xss512k", "-XX:+UseSerialGC"])
            // This saves a fifth of the start-up work, and these jars are checked by their hashes.
            .args(["-XX:TieredStopAtLevel=1", "-XX:+UnlockDiagnosticVMOptions"])
            .args(["-XX:-BytecodeVerificationRemote", "-cp", &self.class_path])
            .args(self.kerberos.as_ref().map(Identity::of_java))
            .arg(class);
        command
    }

    /// Leaves the servers running.
    #[must_use]
    pub fn keep(self) -> Vec<DetachedServer> {
        let running = self.servers.into_iter().filter_map(|server| {
            let name = log_name(server.node);
            Some(DetachedServer::new(&name, server.address, server.running?))
        });
        running.collect()
    }
}

fn log_name(node: Node) -> String {
    match node {
        Node::Name(index) => format!("namenode-{}", index + 1),
        Node::Data(index) => format!("datanode-{}", index + 1),
        Node::Journal => "journalnode".to_owned(),
    }
}
