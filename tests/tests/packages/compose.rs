//! The site of `docs/deploy/compose`, as Compose reads it.

use super::containers::Containers;
use super::output;
use anyhow::Result;
use doyen_tests::api::Api;
use doyen_tests::fixtures::SOON;
use doyen_tests::http::Client;
use doyen_tests::program::root;
use doyen_tests::running::{ChildProcess, run};
use doyen_tests::services::zookeeper::{self, ZooKeeper};
use doyen_tests::services::{conda, debian};
use doyen_tests::{ports, wait};
use serde_json::Value;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;

const SERVERS: [&str; 3] = ["doyen1", "doyen2", "doyen3"];

/// The text of the file that a service has mounted at this path.
fn mounted(service: &Value, path: &str) -> String {
    let mut volumes = service["volumes"].as_array().unwrap().iter();
    let volume = volumes.find(|volume| volume["target"] == path).unwrap();
    fs::read_to_string(volume["source"].as_str().unwrap()).unwrap()
}

/// Runs the proxy's own script, with loopback addresses and the folder for `/site` and `/tmp`.
fn start_proxy(
    service: &Value,
    folder: &Path,
    own: SocketAddr,
    servers: &[SocketAddr],
) -> ChildProcess {
    fs::create_dir(folder).unwrap();
    fs::write(
        folder.join("shipped.cfg"),
        mounted(service, "/site/haproxy.cfg"),
    )
    .unwrap();
    let haproxy = debian::tool("haproxy", "haproxy", &mut |_| ()).unwrap();
    let mut script = mounted(service, "/site/haproxy.sh")
        .replace("/site/haproxy.cfg", "shipped.cfg")
        .replace("/tmp/", "")
        .replace("0.0.0.0:8090", &own.to_string())
        .replace("exec haproxy", "exec \"$0\"");
    for (name, server) in SERVERS.iter().zip(servers) {
        script = script.replace(&format!("{name}:8090"), &server.to_string());
    }
    let mut command = Command::new("sh");
    command.args(["-c", &script]).arg(haproxy.program());
    command.envs(haproxy.environment()).current_dir(folder);
    ChildProcess::start(command, folder, "haproxy").unwrap()
}

/// Runs a service's health check, with `here` for the address in it.
fn check_health(service: &Value, port: u16, here: SocketAddr) -> Result<()> {
    let test = service["healthcheck"]["test"].as_array().unwrap();
    assert_eq!(test[0], "CMD");
    let mut words = test[1..].iter().map(|word| {
        let word = word.as_str().unwrap();
        let word = word.replace(&format!("127.0.0.1:{port}"), &here.to_string());
        let path = format!("{}/{}", here.ip(), here.port());
        word.replace(&format!("127.0.0.1/{port}"), &path)
    });
    let mut command = Command::new(words.next().unwrap());
    command.args(words).env("no_proxy", "*");
    run(&mut command).map(drop)
}

/// Three servers with the lines that the image writes into `zoo.cfg` for these services. Each is
/// unhealthy while it is down, and healthy in the ensemble, also as its leader.
async fn start_ensemble(services: &[&Value]) -> ZooKeeper {
    let options = zookeeper::Options {
        servers: services.len(),
        ..Default::default()
    };
    let mut zookeeper = ZooKeeper::start(options, &mut |_| ()).await.unwrap();
    let addresses = zookeeper.servers().iter().map(zookeeper::Server::address);
    let addresses: Vec<SocketAddr> = addresses.collect();
    for (index, service) in services.iter().enumerate() {
        zookeeper.kill(index);
        assert!(check_health(service, 2181, addresses[index]).is_err());
        let variable = |name: &str| service["environment"][name].as_str();
        let words = variable("ZOO_4LW_COMMANDS_WHITELIST").unwrap_or("srvr");
        let extra = variable("ZOO_CFG_EXTRA").unwrap().replace(' ', "\n");
        let file = zookeeper.servers()[index].data().with_file_name("zoo.cfg");
        let text = fs::read_to_string(&file).unwrap();
        let text = format!("{text}4lw.commands.whitelist={words}\n{extra}\n");
        fs::write(file, text).unwrap();
    }
    for index in 0..services.len() {
        zookeeper.restart(index).unwrap();
    }
    let elected = wait::until("two servers follow the third", SOON, async || {
        let mut modes = Vec::new();
        for address in &addresses {
            modes.push(zookeeper::mode(*address).await);
        }
        let known: Vec<_> = modes.iter().flatten().collect();
        let is_elected = known == ["follower", "follower"];
        is_elected.then_some(()).ok_or(format!("{modes:?}"))
    });
    elected.await.unwrap();
    for (service, address) in services.iter().zip(addresses) {
        check_health(service, 2181, address).unwrap();
    }
    zookeeper
}

#[needs(Heavy, Java, HaProxy, Compose)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_run_a_loopback_cluster() {
    const COMPOSE: &str = "docker-compose";
    let mut compose = Command::new(conda::program(COMPOSE, COMPOSE, &mut |_| ()).unwrap());
    compose.current_dir(root().join("docs/deploy/compose"));
    let site = output(compose.args(["config", "--format", "json"]));
    let site: Value = serde_json::from_str(&site).unwrap();
    let services = site["services"].as_object().unwrap();
    let published = services.values().filter_map(|s| s["ports"].as_array());
    let published: Vec<_> = published.flatten().map(|port| &port["host_ip"]).collect();
    assert_eq!(published, ["127.0.0.1"]);
    let build = &services["doyen1"]["build"];
    let context = Path::new(build["context"].as_str().unwrap());
    assert!(
        context
            .join(build["dockerfile"].as_str().unwrap())
            .is_file()
    );

    let config = mounted(&services["doyen1"], "/etc/doyen/1.conf");
    for name in SERVERS {
        assert_eq!(services[name]["environment"]["DOYEN_HOST"], name);
        assert_eq!(mounted(&services[name], "/etc/doyen/1.conf"), config);
    }
    let ensemble = services
        .iter()
        .filter(|(name, _)| name.starts_with("zookeeper"));
    let (ensemble, members): (Vec<_>, Vec<_>) = ensemble
        .map(|(name, service)| (format!("{name}:2181"), service))
        .unzip();
    let zookeeper = start_ensemble(&members).await;
    assert!(config.contains(&ensemble.join(",")), "{ensemble:?}");

    let mut containers = Containers::prepare();
    let store = (ensemble.join(","), zookeeper.connection_string());
    containers.start(&config, "DOYEN_HOST", SERVERS, &[store]);
    let address = (Ipv4Addr::LOCALHOST, ports::free(1).unwrap()[0]).into();
    let folder = containers.path("proxy");
    let _proxy = start_proxy(&services["haproxy"], &folder, address, &containers.http);
    let api = Api::new(Client::new(address));
    for (name, http) in SERVERS.into_iter().zip(&containers.http) {
        let check = async || check_health(&services[name], 8090, *http);
        wait::until("it is healthy", SOON, check).await.unwrap();
    }
    containers.assert_highly_available(&api).await;
    assert!(check_health(&services["doyen1"], 8090, containers.http[0]).is_err());
}
