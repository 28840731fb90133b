//! monit, watching what its files say, and the file for it that is shipped.

use super::DetachedServer;
use super::debian::{Tool, tool};
use crate::hosts::Host;
use crate::ports;
use crate::program::{find_doyen, root};
use crate::running::{ChildProcess, run};
use anyhow::{Result, ensure};
use std::fs::{self, Permissions};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// It is up in half a second.
const UP_WITHIN: Duration = Duration::from_secs(20);

const SHIPPED: &str = "docs/deploy/doyen.monitrc";

/// monit, which ends when this is dropped; what it started runs on.
#[derive(Debug)]
pub struct Monit {
    address: SocketAddr,
    host: Host,
    tool: Tool,
    file: PathBuf,
    running: Option<ChildProcess>,
}

impl Monit {
    /// Starts it on a host with cycles of a second. It reads its checks from `conf.d` below the
    /// folder, as from `/etc/monit`.
    ///
    /// # Errors
    /// It cannot be installed, or refuses a file.
    pub async fn start(host: &Host, folder: &Path, say: &mut dyn FnMut(&str)) -> Result<Self> {
        let tool = tool("monit", "monit", say)?;
        fs::create_dir_all(folder.join("conf.d"))?;
        let port = ports::free(1)?[0];
        let path = folder.display();
        let text = format!(
            "set daemon 1\nset log {path}/monit.log\nset pidfile {path}/monit.pid\n\
             set idfile {path}/monit.id\nset statefile {path}/monit.state\n\
             set httpd port {port} and use address 127.0.0.1 allow 127.0.0.1\n\
             include {path}/conf.d/*\n"
        );
        let file = folder.join("monitrc");
        fs::write(&file, text)?;
        // monit refuses a file that others may read.
        fs::set_permissions(&file, Permissions::from_mode(0o600))?;
        let mut monit = Self {
            address: (Ipv4Addr::LOCALHOST, port).into(),
            host: host.clone(),
            tool,
            file,
            running: None,
        };
        let mut command = monit.command();
        command.arg("-I").process_group(0);
        let mut running = ChildProcess::start(command, folder, "monit")?;
        super::serving("monit", &mut running, UP_WITHIN, async || {
            monit.run_command(&["summary"]).map(drop)
        })
        .await?;
        monit.running = Some(running);
        Ok(monit)
    }

    fn command(&self) -> Command {
        let mut command = self.host.command(self.tool.program());
        command.envs(self.tool.environment());
        command.arg("-c").arg(&self.file);
        command
    }

    /// Runs a command such as `monit stop all`, and returns its output.
    ///
    /// # Errors
    /// It refuses.
    pub fn run_command(&self, words: &[&str]) -> Result<String> {
        run(self.command().args(words))
    }

    /// Its pid.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.running.as_ref().map(ChildProcess::pid)
    }

    /// Leaves it running.
    #[must_use]
    pub fn keep(self) -> Vec<DetachedServer> {
        let running = self.running.into_iter();
        running
            .map(|running| DetachedServer::new("monit", self.address.to_string(), running))
            .collect()
    }
}

/// The shipped file, adapted to a server with this folder, configuration and HTTP port.
///
/// # Errors
/// The file no longer has one of the texts that are replaced.
///
/// # Panics
/// There is no `doyen` program.
pub fn shipped(folder: &Path, config: &Path, port: u16) -> Result<String> {
    let user = rustix::process::getuid().as_raw();
    let folder = folder.display();
    with(&[
        ("/run/", format!("{folder}/")),
        ("/var/log/", format!("{folder}/")),
        ("/usr/local/bin/doyen", find_doyen().display().to_string()),
        ("/etc/doyen/1.conf", config.display().to_string()),
        ("--chuid doyen", format!("--chuid {user}")),
        ("port 8091", format!("port {port}")),
    ])
}

/// The shipped file with these texts in place of others, addresses and paths, and nothing else
/// changed.
fn with(places: &[(&str, String)]) -> Result<String> {
    let mut text = fs::read_to_string(root().join(SHIPPED))?;
    for (shipped, here) in places {
        ensure!(text.contains(shipped), "{SHIPPED} has no `{shipped}`");
        text = text.replace(shipped, here);
    }
    Ok(text)
}
