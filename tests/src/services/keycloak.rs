//! Keycloak in development mode, with one imported realm.

use super::jars::{Jar, fetch};
use crate::http::{Call, Client};
use crate::ports;
use crate::running::{ChildProcess, run};
use anyhow::Result;
use serde_json::Value;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const DISTRIBUTION: Jar = Jar {
    path: "org/keycloak/keycloak-quarkus-dist/26.7.3/keycloak-quarkus-dist-26.7.3.tar.gz",
    sha256: "77657f30b7e90d70f727712ce1c967f430fd6a5e9f458d32d8c6df0635345f47",
};
/// It rebuilds itself at its first start.
const UP_WITHIN: Duration = Duration::from_secs(480);
/// The user and the password of the administrator of the realm `master`.
pub const ADMIN: &str = "admin";

/// The server, which ends when this is dropped.
#[derive(Debug)]
pub struct Keycloak {
    /// `http://HOST:PORT`.
    pub url: String,
    /// Its process, for faults.
    pub running: ChildProcess,
}

impl Keycloak {
    /// Unpacks it into a folder and starts it with this realm, given as Keycloak exports it.
    ///
    /// # Errors
    /// It cannot be fetched, or does not start.
    pub async fn start(folder: &Path, realm: &Value) -> Result<Self> {
        let archive = fetch(&[DISTRIBUTION], &mut |text| eprintln!("{text}"))?;
        let home = folder.join("keycloak");
        let name = realm["realm"].as_str().unwrap_or_default();
        let import = home.join("data/import");
        fs::create_dir_all(&import)?;
        fs::write(import.join(format!("{name}-realm.json")), realm.to_string())?;
        let mut tar = Command::new("tar");
        run(tar
            .args(["--strip-components=1", "-xzf"])
            .args(archive)
            .current_dir(&home))?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::free(1)?[0]));
        let mut command = Command::new(home.join("bin/kc.sh"));
        command
            .args(["start-dev", "--import-realm", "--http-host=127.0.0.1"])
            .arg(format!("--http-port={}", address.port()))
            .env("KC_BOOTSTRAP_ADMIN_USERNAME", ADMIN)
            .env("KC_BOOTSTRAP_ADMIN_PASSWORD", ADMIN)
            .env("JAVA_OPTS_APPEND", "-XX:TieredStopAtLevel=1");
        let mut running = ChildProcess::start(command, folder, "keycloak")?;
        let client = Client::new(address);
        super::serving("Keycloak", &mut running, UP_WITHIN, async || {
            let reply = client.call(Call::get(format!("/realms/{name}"))).await;
            reply.and_then(|reply| reply.expect(&[200])).map(drop)
        })
        .await?;
        Ok(Self {
            url: client.url(""),
            running,
        })
    }
}
