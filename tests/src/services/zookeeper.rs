//! ZooKeeper: one server or an ensemble, as real as in production, on loopback.

pub mod secured;

use super::DetachedServer;
use super::jars::{self, Jar};
use crate::hosts::Host;
use crate::ports;
use crate::running::{ChildProcess, Fault, tail};
use anyhow::{Context, Result};
use secured::{NETTY, TlsEndpoint};
use std::fs;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The release that tests run against.
pub const VERSION: &str = "3.9.5";
/// A server or ensemble is up in one to three seconds, on a busy machine in more.
const UP_WITHIN: Duration = Duration::from_secs(60);
/// The timeout of a probe: a paused server accepts connections and never responds, and one that is
/// starting may leave a request open for ever.
const PROBE: Duration = Duration::from_secs(1);
const SLF4J: [Jar; 2] = [
    Jar {
        path: "org/slf4j/slf4j-api/2.0.13/slf4j-api-2.0.13.jar",
        sha256: "e7c2a48e8515ba1f49fa637d57b4e2f590b3f5bd97407ac699c3aa5efb1204a9",
    },
    Jar {
        path: "org/slf4j/slf4j-simple/2.0.13/slf4j-simple-2.0.13.jar",
        sha256: "3153fe1d689cffb94f1530b58470c306685ba68844de8857116e3b6ebb81d9f7",
    },
];

/// What a release is made of: only what its server loads.
const CURRENT: [Jar; 4] = [
    Jar {
        path: "org/apache/zookeeper/zookeeper/3.9.5/zookeeper-3.9.5.jar",
        sha256: "936d025db1a85f085edea25048c3f5b3de5fc29329c371a10925e3b78b0b38a0",
    },
    Jar {
        path: "org/apache/zookeeper/zookeeper-jute/3.9.5/zookeeper-jute-3.9.5.jar",
        sha256: "abcbc7f9d6c493daa118da6fa3061a201e2c521217526e8535adfb56b629e52a",
    },
    Jar {
        path: "io/dropwizard/metrics/metrics-core/4.1.12.1/metrics-core-4.1.12.1.jar",
        sha256: "cec34936faa625039f4e46123eccaa10a9eb9d9a40c6075830cd81330e259cf9",
    },
    Jar {
        path: "org/xerial/snappy/snappy-java/1.1.10.5/snappy-java-1.1.10.5.jar",
        sha256: "0f3f1857ed33116583f480b4df5c0218836c47bfbc9c6221c0d73f356decf37b",
    },
];

/// What `zkCli.sh` needs besides, with Netty.
const COMMAND_LINE: Jar = Jar {
    path: "commons-cli/commons-cli/1.9.0/commons-cli-1.9.0.jar",
    sha256: "d3d530d0f28fd0fbbffe2b0b338f70e8cb96f1605579e2e3abd4db29cac24e69",
};

/// The last release without recursive watches.
const OLD: [Jar; 2] = [
    Jar {
        path: "org/apache/zookeeper/zookeeper/3.5.10/zookeeper-3.5.10.jar",
        sha256: "6e464f38311feafa64c1759ba70c99a8df7c5fa73015566106472dbeae9f91a2",
    },
    Jar {
        path: "org/apache/zookeeper/zookeeper-jute/3.5.10/zookeeper-jute-3.5.10.jar",
        sha256: "edc31093829ab70f082456d0baecf1eade3f3d6f4dc81c1d3a1e04ed2920086d",
    },
];

/// What to start.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// How many servers: 1, or an ensemble of 3.
    pub servers: usize,
    /// The last release before 3.6, which Doyen refuses.
    pub is_old: bool,
    /// Where its data lie; a temporary folder that goes with it when `None`.
    pub folder: Option<PathBuf>,
    /// Where each of them runs; those that have no host here run on this machine's loopback.
    pub hosts: Vec<Host>,
    /// Whether clients can reach it with TLS and a login, too; then quotas are enforced.
    pub is_secured: bool,
    /// For benchmarks: the JVM uses its optimising compiler as in production, whose warm-up takes
    /// longer than most tests.
    pub is_measured: bool,
    /// The heap of each server, instead of 1 GiB.
    pub heap_mib: Option<u32>,
}

/// One server.
#[derive(Debug)]
pub struct Server {
    host: Host,
    /// The port of clients.
    pub port: u16,
    /// How it is reached with TLS, if it is.
    pub secured: Option<TlsEndpoint>,
    folder: PathBuf,
    running: Option<ChildProcess>,
}

impl Server {
    /// Where its data lie, its transaction log among them.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Where clients reach it.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        (self.host.address(), self.port).into()
    }
}

/// The servers, which end when this is dropped.
#[derive(Debug)]
pub struct ZooKeeper {
    servers: Vec<Server>,
    java: PathBuf,
    class_path: String,
    compiles_little: bool,
    heap_mib: u32,
    _folder: Option<TempDir>,
}

impl ZooKeeper {
    /// Fetches what is needed, starts the servers and waits until they serve.
    ///
    /// # Errors
    /// No Java, no network for the first fetch, or a server that does not come up.
    pub async fn start(options: Options, say: &mut dyn FnMut(&str)) -> Result<Self> {
        let java = super::java().context(
            "ZooKeeper needs Java 8 or later: install one (Debian: `apt install \
                 openjdk-17-jre-headless`) or set JAVA_HOME",
        )?;
        let release: &[Jar] = if options.is_old { &OLD } else { &CURRENT };
        let netty: &[Jar] = if options.is_secured { &NETTY } else { &[] };
        let wanted: Vec<Jar> = release.iter().chain(&SLF4J).chain(netty).copied().collect();
        let files = jars::fetch(&wanted, say)?;
        let class_path: Vec<String> = files.iter().map(|f| f.display().to_string()).collect();
        let (folder, path) = match &options.folder {
            Some(path) => (None, path.clone()),
            None => {
                let folder = tempfile::Builder::new().prefix("doyen-zk-").tempdir()?;
                let path = folder.path().to_path_buf();
                (Some(folder), path)
            }
        };
        let mut all = Self {
            servers: configure(&java, &path, &options)?,
            java,
            class_path: class_path.join(":"),
            compiles_little: !options.is_measured,
            heap_mib: options.heap_mib.unwrap_or(1_024),
            _folder: folder,
        };
        for index in 0..all.servers.len() {
            say(&format!("starting ZooKeeper server {}", index + 1));
            all.restart(index)?;
        }
        all.wait_ready().await?;
        Ok(all)
    }

    /// `HOST:PORT` of all servers, with commas.
    #[must_use]
    pub fn connection_string(&self) -> String {
        let each = self.servers.iter().map(|s| s.address().to_string());
        each.collect::<Vec<_>>().join(",")
    }

    /// `HOST:PORT` of all but the leader. A session there may read stale data.
    pub async fn followers(&self) -> String {
        let leader = self.leader().await;
        let servers = self.servers.iter().enumerate();
        let followers = servers.filter(|(index, _)| Some(*index) != leader);
        let each = followers.map(|(_, server)| server.address().to_string());
        each.collect::<Vec<_>>().join(",")
    }

    /// The servers.
    #[must_use]
    pub fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// Starts a server that does not run, on its data.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn restart(&mut self, index: usize) -> Result<()> {
        let server = &mut self.servers[index];
        let mut command = server.host.command(&self.java);
        if server.secured.is_some() {
            let users = secured::users(&server.folder);
            command.arg(format!(
                "-Djava.security.auth.login.config={}",
                users.display()
            ));
        }
        command
            .args([&format!("-Xmx{}m", self.heap_mib), "-XX:+UseSerialGC"])
            .args(self.compiles_little.then_some("-XX:TieredStopAtLevel=1"))
            .args(["-Djava.net.preferIPv4Stack=true", "-cp", &self.class_path])
            // With a few busy clients, passing work to another thread only costs time.
            .arg("-Dzookeeper.nio.numWorkerThreads=0")
            .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
            .arg(server.folder.join("zoo.cfg"))
            // Its own process group, so that Ctrl-C in a terminal does not reach a server that was
            // left running.
            .process_group(0);
        server.running = Some(ChildProcess::start(command, &server.folder, "server")?);
        Ok(())
    }

    /// Types these lines into `zkCli.sh`, connected to the first server.
    ///
    /// # Errors
    /// It cannot be installed, or fails.
    pub async fn command_line(&self, lines: &str) -> Result<()> {
        let more = jars::fetch(&[&[COMMAND_LINE], &NETTY[..]].concat(), &mut |_| ())?;
        let more: String = more
            .iter()
            .map(|jar| format!(":{}", jar.display()))
            .collect();
        let server = &self.servers[0];
        let script = server.folder.join("commands");
        fs::write(&script, format!("{lines}\nquit\n"))?;
        let output = tokio::process::Command::new(&self.java)
            // As in the manual.
            .arg("-Djute.maxbuffer=134217728")
            .args(["-XX:TieredStopAtLevel=1", "-cp"])
            .arg(format!("{}{more}", self.class_path))
            .args(["org.apache.zookeeper.ZooKeeperMain", "-server"])
            .arg(server.address().to_string())
            .stdin(fs::File::open(script)?)
            .kill_on_drop(true)
            .output();
        let output = timeout(UP_WITHIN, output).await??;
        let errors = String::from_utf8_lossy(&output.stderr);
        let succeeded = output.status.success().then_some(());
        succeeded.with_context(|| format!("zkCli: {}", tail(&errors, 8)))
    }

    /// Signals a server.
    ///
    /// # Errors
    /// It does not run.
    pub fn fault(&mut self, index: usize, fault: Fault) -> Result<()> {
        let running = self.servers[index].running.as_mut();
        running
            .context("this ZooKeeper server does not run")?
            .send(fault)
    }

    /// Kills a server with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        self.servers[index].running = None;
    }

    /// The index of the leader. A single server counts as one.
    pub async fn leader(&self) -> Option<usize> {
        for (index, server) in self.servers.iter().enumerate() {
            if matches!(
                mode(server.address()).await.as_deref(),
                Some("leader" | "standalone")
            ) {
                return Some(index);
            }
        }
        None
    }

    /// Waits until every server that runs serves.
    ///
    /// # Errors
    /// Not in time, or a server has ended; the error shows its last output.
    pub async fn wait_ready(&mut self) -> Result<()> {
        for server in &mut self.servers {
            let Some(running) = &mut server.running else {
                continue;
            };
            let address = (server.host.address(), server.port).into();
            super::serving("ZooKeeper", running, UP_WITHIN, async || {
                let mode = mode(address).await;
                mode.map(drop)
                    .with_context(|| format!("no mode at {address}"))
            })
            .await?;
        }
        Ok(())
    }

    /// Leaves the servers running when this is dropped.
    #[must_use]
    pub fn keep(mut self) -> Vec<DetachedServer> {
        let servers = self.servers.iter_mut();
        let kept = servers.filter_map(|server| {
            let running = server.running.take()?;
            let address = server.address().to_string();
            Some(DetachedServer::new("zookeeper", address, running))
        });
        kept.collect()
    }
}

/// What a server that was kept says of itself: `leader`, `follower` or `standalone`; `None` when it
/// does not serve.
pub async fn mode(server: SocketAddr) -> Option<String> {
    let ask = async {
        let mut stream = TcpStream::connect(server).await?;
        stream.write_all(b"srvr").await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        anyhow::Ok(answer)
    };
    let answer = timeout(PROBE, ask).await.ok()?.ok()?;
    let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "));
    mode.map(str::to_owned)
}

fn configure(java: &Path, folder: &Path, options: &Options) -> Result<Vec<Server>> {
    let count = options.servers.max(1);
    let host = |index| options.hosts.get(index).cloned().unwrap_or(Host::local());
    // The ports for clients, followers, elections, and clients with TLS.
    let free = ports::free(count * 4)?;
    let peers: String = free
        .chunks(4)
        .enumerate()
        .map(|(index, port)| {
            let address = host(index).address();
            format!("server.{}={address}:{}:{}\n", index + 1, port[1], port[2])
        })
        .collect();
    let ensemble = if count > 1 {
        format!("initLimit=20\nsyncLimit=6\n{peers}")
    } else {
        String::new()
    };
    let mut servers = Vec::new();
    for (index, port) in free.chunks(4).enumerate() {
        let own = folder.join(format!("zookeeper-{}", index + 1));
        let data = own.join("data");
        fs::create_dir_all(&data)?;
        fs::write(data.join("myid"), format!("{}\n", index + 1))?;
        let (secured, lines) = if options.is_secured {
            let address = (host(index).address(), port[3]).into();
            let (secured, lines) = secured::prepare(java, &own, address)?;
            (Some(secured), format!("enforceQuota=true\n{lines}"))
        } else {
            (None, String::new())
        };
        let text = format!(
            "tickTime=500\ndataDir={}\nclientPort={}\nclientPortAddress={}\n\
             admin.enableServer=false\n4lw.commands.whitelist=srvr\nmaxClientCnxns=0\n\
             minSessionTimeout=1000\nmaxSessionTimeout=60000\n{ensemble}{lines}",
            data.display(),
            port[0],
            host(index).address(),
        );
        fs::write(own.join("zoo.cfg"), text)?;
        servers.push(Server {
            host: host(index),
            port: port[0],
            secured,
            folder: own,
            running: None,
        });
    }
    Ok(servers)
}
