//! `services`: real servers on free loopback ports, left running for manual tests.
//!
//! Their data and their pids and addresses are in `target/services/<name>/`.

use crate::say::{self, Step};
use crate::{Verdict, python};
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use comfy_table::Table;
use doyen_tests::hosts::Host;
use doyen_tests::services::DetachedServer;
use doyen_tests::services::haproxy::HaProxy;
use doyen_tests::services::hdfs::{self, Hdfs};
use doyen_tests::services::kubernetes::Kubernetes;
use doyen_tests::services::monit::Monit;
use doyen_tests::services::spark::Standalone;
use doyen_tests::services::yarn::Yarn;
use doyen_tests::services::zookeeper::{self, ZooKeeper};
use doyen_tests::{ports, program, wait};
use serde_json::json;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The servers that `docs/deploy/haproxy.cfg` lists as HAProxy's backends.
const BACKENDS: [u16; 3] = [8091, 8092, 8093];
const REMOVED_WITHIN: Duration = Duration::from_secs(10);

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Verb {
    /// Fetch what is missing, start the servers, and print their addresses.
    Up {
        #[command(flatten)]
        options: Options,
        /// How many ZooKeeper servers. With more than one, HDFS has two NameNodes, one of them
        /// active.
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=3))]
        servers: u8,
    },
    /// Stop the servers and remove their data.
    Down(Options),
    /// List the running servers.
    Status(Options),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Which service. HAProxy has the shipped configuration, in front of servers on the ports 8091
    /// to 8093; monit reads the files in its folder `conf.d`. Kubernetes is an API server without
    /// nodes; it needs `micromamba`, so `up all` skips it.
    #[arg(
        value_parser = ["zookeeper", "hdfs", "spark", "yarn", "kubernetes", "haproxy", "monit", "all"],
        default_value = "all"
    )]
    service: String,
    /// End with one JSON object on one line: `services`, each with `name`, `address`, `pid` and
    /// `state`.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Service {
    ZooKeeper,
    Hdfs,
    Spark,
    Yarn,
    Kubernetes,
    HaProxy,
    Monit,
}

const SERVICES: [(&str, Service); 7] = [
    ("zookeeper", Service::ZooKeeper),
    ("hdfs", Service::Hdfs),
    ("spark", Service::Spark),
    ("yarn", Service::Yarn),
    ("kubernetes", Service::Kubernetes),
    ("haproxy", Service::HaProxy),
    ("monit", Service::Monit),
];

pub(crate) async fn run(verb: Verb) -> Result<Verdict> {
    let (Verb::Up { options, .. } | Verb::Down(options) | Verb::Status(options)) = &verb;
    let mut running = Vec::new();
    for (name, service) in SERVICES {
        if options.service != "all" && options.service != name {
            continue;
        }
        let folder = program::target().join("services").join(name);
        match verb {
            Verb::Up { .. } if service == Service::Kubernetes && options.service == "all" => {}
            Verb::Up { servers, .. } => up(name, service, servers, &folder).await?,
            Verb::Down(_) => down(name, &folder).await?,
            Verb::Status(_) => {}
        }
        running.extend(known(&folder));
    }
    list(options, &running).await
}

/// The recorded servers of a service.
fn known(folder: &Path) -> Vec<DetachedServer> {
    let text = fs::read_to_string(folder.join("running.json")).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

/// Whether all its servers listen. The remains of a dead service, as after a reboot, are removed.
async fn is_up(name: &str, folder: &Path) -> Result<bool> {
    let kept = known(folder);
    let mut dead = Vec::new();
    for server in &kept {
        if server.listens().await.is_err() {
            dead.push(server.address.as_str());
        }
    }
    if dead.len() == kept.len() && !kept.is_empty() {
        say::note(format!("{name} has died: starting it again"));
        down(name, folder).await?;
    } else if !dead.is_empty() {
        let dead = dead.join(", ");
        let remedy =
            format!("`cargo xtask services down {name}` stops the others and removes their data");
        bail!("{name} is up except for {dead}: {remedy}");
    }
    Ok(dead.is_empty() && !kept.is_empty())
}

async fn up(name: &str, service: Service, servers: u8, folder: &Path) -> Result<()> {
    if is_up(name, folder).await? {
        let remedy = format!("`cargo xtask services down {name}` stops it");
        say::note(format!("{name} is up already; {remedy}"));
        return Ok(());
    }
    fs::create_dir_all(folder)?;
    // This prints its own step, so it comes before the one below.
    let python = match service {
        Service::Spark => python::spark_python()?,
        _ => PathBuf::new(),
    };
    let step = Step::begin(name);
    let started = start(service, servers, &python, folder, &mut |text| {
        step.progress(text);
    })
    .await;
    match started {
        Ok(kept) => {
            let text = serde_json::to_string(&kept)?;
            fs::write(folder.join("running.json"), text)?;
            step.done(usage(service, folder));
            Ok(())
        }
        Err(error) => {
            step.failed();
            Err(error)
        }
    }
}

async fn start(
    service: Service,
    servers: u8,
    python: &Path,
    folder: &Path,
    say: &mut dyn FnMut(&str),
) -> Result<Vec<DetachedServer>> {
    match service {
        Service::ZooKeeper => {
            let options = zookeeper::Options {
                servers: servers.into(),
                folder: Some(folder.to_path_buf()),
                ..Default::default()
            };
            ZooKeeper::start(options, say).await.map(ZooKeeper::keep)
        }
        Service::Hdfs => {
            let options = hdfs::Options {
                datanodes: 2,
                has_standby: servers > 1,
                folder: Some(folder.to_path_buf()),
                ..Default::default()
            };
            Hdfs::start(options, say).await.map(Hdfs::keep)
        }
        Service::Spark => {
            let host = Host::local();
            let started = Standalone::start(python, &host, folder).await;
            started.map(Standalone::keep)
        }
        Service::Yarn => Yarn::start(folder, say).await.map(Yarn::keep),
        Service::Kubernetes => Kubernetes::start(folder, say).await.map(Kubernetes::keep),
        Service::HaProxy => {
            let address = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            let own = address(ports::free(1)?[0]);
            let servers = BACKENDS.map(address);
            let started = HaProxy::start(own, &servers, folder, say);
            started.await.map(HaProxy::keep)
        }
        Service::Monit => {
            let host = Host::local();
            let started = Monit::start(&host, folder, say).await;
            started.map(Monit::keep)
        }
    }
}

/// The files that a client needs besides the address.
fn usage(service: Service, folder: &Path) -> String {
    let folder = folder.display();
    match service {
        Service::Yarn | Service::Hdfs => format!("HADOOP_CONF_DIR={folder}/conf"),
        Service::Kubernetes => {
            format!("token in {folder}/admin.token, certificate in {folder}/certs/apiserver.crt")
        }
        Service::ZooKeeper | Service::Spark | Service::HaProxy | Service::Monit => String::new(),
    }
}

async fn down(name: &str, folder: &Path) -> Result<()> {
    if !folder.exists() {
        return Ok(());
    }
    let step = Step::begin(format!("stopping {name}"));
    for server in known(folder) {
        server.end(folder).await?;
    }
    // A server's children, such as Spark's executors, end a moment after it and may write until then.
    wait::until("its folder is removed", REMOVED_WITHIN, async || {
        fs::remove_dir_all(folder)
    })
    .await?;
    step.done("");
    Ok(())
}

/// Lists the servers. The verdict is good if all of them answer.
async fn list(options: &Options, servers: &[DetachedServer]) -> Result<Verdict> {
    let mut rows = Vec::new();
    let mut good = true;
    for server in servers {
        let state = state(server).await;
        good &= state.is_ok();
        rows.push(json!({
            "name": server.name,
            "address": server.address,
            "pid": server.pid,
            "state": state.unwrap_or_else(|why| format!("{why:#}")),
        }));
    }
    if options.json {
        say::json(&json!({ "services": rows }));
        return Ok(Verdict::of(good));
    }
    if rows.is_empty() {
        say::line("nothing runs; `cargo xtask services up` starts it");
        return Ok(Verdict::Good);
    }
    let mut table = Table::new();
    table.set_header(["service", "address", "pid", "state"]);
    for row in &rows {
        let text = |name: &str| {
            row[name]
                .as_str()
                .map_or(row[name].to_string(), str::to_owned)
        };
        table.add_row(["name", "address", "pid", "state"].map(text));
    }
    say::line(table.to_string());
    Ok(Verdict::of(good))
}

/// The state that a server reports, or else that it listens.
async fn state(server: &DetachedServer) -> Result<String> {
    let address = server.listens().await?;
    let mode = if server.name == "zookeeper" {
        zookeeper::mode(address).await
    } else {
        Some("listens".to_owned())
    };
    mode.context("does not answer")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    /// A service that listens is up. The remains of a dead one are removed.
    #[tokio::test]
    async fn live_and_dead_services() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("zookeeper");
        assert!(!is_up("none", &folder).await.unwrap());
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let kept = DetachedServer {
            name: "zookeeper".to_owned(),
            address: listener.local_addr().unwrap().to_string(),
            pid: u32::MAX,
        };
        fs::create_dir(&folder).unwrap();
        let text = serde_json::to_string(&[kept]).unwrap();
        fs::write(folder.join("running.json"), text).unwrap();
        assert!(is_up("a live one", &folder).await.unwrap());
        assert!(folder.exists());
        drop(listener);
        assert!(!is_up("one that is dead", &folder).await.unwrap());
        assert!(!folder.exists());
    }
}
