//! The certified provider `oidc-provider`, installed once under `target/services`.

use crate::ports;
use crate::program::target;
use crate::running::{ChildProcess, run};
use crate::services::{conda, listens, serving};
use anyhow::Result;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The secret of the client `doyen`. It must be encoded for Basic authentication.
pub const SECRET: &str = "hunter3 +/%";
const LOCK: &str = include_str!("package-lock.json");

/// Returns a command of Node.js that finds the package.
///
/// # Errors
/// Node.js or the package cannot be installed.
pub fn install(say: &mut dyn FnMut(&str)) -> Result<Command> {
    let program = conda::program("nodejs=22", "node", say)?;
    let folder = target().join("services/oidc-provider");
    let node = || {
        let mut node = Command::new(&program);
        node.current_dir(&folder);
        node
    };
    fs::create_dir_all(&folder)?;
    let turn = File::create(folder.join(".lock"))?;
    turn.lock()?;
    let installed = folder.join(".installed");
    if fs::read_to_string(&installed).unwrap_or_default() != LOCK {
        say("installing oidc-provider from npm");
        fs::write(folder.join("package.json"), include_str!("package.json"))?;
        fs::write(folder.join("package-lock.json"), LOCK)?;
        let arguments = "ci --ignore-scripts --no-audit --no-update-notifier --cache .cache";
        run(node()
            .arg(program.with_file_name("npm"))
            .args(arguments.split(' ')))?;
        fs::write(installed, LOCK)?;
    }
    Ok(node())
}

/// Returns its issuer and its process. Every name logs in with any password, and has the group `analysts`.
///
/// # Errors
/// It cannot be installed, or does not start.
pub async fn start(folder: &Path, console: &str) -> Result<(String, ChildProcess)> {
    let address = SocketAddr::from(([127, 0, 0, 1], ports::free(1)?[0]));
    let mut node = install(&mut |_| ())?;
    node.args([
        "--input-type=module",
        "--eval",
        include_str!("provider.mjs"),
    ]);
    node.arg(address.port().to_string()).arg(console);
    let mut running = ChildProcess::start(node, folder, "oidc-provider")?;
    let limit = Duration::from_secs(60);
    serving("oidc-provider", &mut running, limit, async || {
        listens(address).await
    })
    .await?;
    Ok((format!("http://{address}"), running))
}
