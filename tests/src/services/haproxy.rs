//! HAProxy with the configuration that is shipped, in front of servers of a test.

use super::DetachedServer;
use super::debian::tool;
use crate::ports;
use crate::program::root;
use crate::running::ChildProcess;
use anyhow::{Result, bail};
use std::fmt::Display;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::time::Duration;

/// It is up in half a second.
const UP_WITHIN: Duration = Duration::from_secs(20);
/// The file that is shipped, and what in it differs from site to site.
const SHIPPED: &str = "docs/deploy/haproxy.cfg";
const BIND: &str = "bind 127.0.0.1:8090";
const SHIPPED_CONNECT: &str = "docs/deploy/haproxy-connect.cfg";
const BIND_CONNECT: &str = "bind 127.0.0.1:15002";
const SERVER: &str = "  server ";

/// The proxy, which ends when this is dropped.
#[derive(Debug)]
pub struct HaProxy {
    address: SocketAddr,
    running: ChildProcess,
}

impl HaProxy {
    /// Starts it on this address in front of these servers, with its file in a folder.
    ///
    /// # Errors
    /// It cannot be installed, or refuses its configuration.
    pub async fn start(
        address: SocketAddr,
        servers: &[SocketAddr],
        folder: &Path,
        say: &mut dyn FnMut(&str),
    ) -> Result<Self> {
        let text = configure(&shipped(SHIPPED)?, BIND, address, servers)?;
        Self::run(&text, address, folder, say).await
    }

    /// The same with the section for Spark Connect on this address. Each server is the address of
    /// its gateway, and its HTTP port.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_for_connect(
        address: SocketAddr,
        servers: &[(SocketAddr, u16)],
        folder: &Path,
    ) -> Result<Self> {
        let line = |(gateway, http): &(SocketAddr, u16)| format!("{gateway} port {http}");
        let gateways: Vec<String> = servers.iter().map(line).collect();
        let of_http = SocketAddr::new(address.ip(), ports::free(1)?[0]);
        let text = configure(&shipped(SHIPPED)?, BIND, of_http, &[] as &[String])?
            + &configure(&shipped(SHIPPED_CONNECT)?, BIND_CONNECT, address, &gateways)?;
        Self::run(&text, address, folder, &mut |_| ()).await
    }

    async fn run(
        text: &str,
        address: SocketAddr,
        folder: &Path,
        say: &mut dyn FnMut(&str),
    ) -> Result<Self> {
        let haproxy = tool("haproxy", "haproxy", say)?;
        let file = folder.join("haproxy.cfg");
        fs::write(&file, text)?;
        let mut command = haproxy.command();
        command.args(["-db", "-f"]).arg(&file).process_group(0);
        let mut running = ChildProcess::start(command, folder, "haproxy")?;
        super::serving("HAProxy", &mut running, UP_WITHIN, async || {
            super::listens(address).await
        })
        .await?;
        Ok(Self { address, running })
    }

    /// Where it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Leaves it running.
    #[must_use]
    pub fn keep(self) -> Vec<DetachedServer> {
        vec![DetachedServer::new(
            "haproxy",
            self.address.to_string(),
            self.running,
        )]
    }
}

fn shipped(path: &str) -> Result<String> {
    Ok(fs::read_to_string(root().join(path))?)
}

/// A shipped file with other addresses and nothing else changed.
fn configure(
    shipped: &str,
    bind: &str,
    address: SocketAddr,
    servers: &[impl Display],
) -> Result<String> {
    if !shipped.contains(bind) || !shipped.contains(SERVER) {
        bail!("the shipped file has no `{bind}` or no servers");
    }
    let mut text = String::new();
    for line in shipped.lines().filter(|line| !line.starts_with(SERVER)) {
        text.push_str(&line.replace(bind, &format!("bind {address}")));
        text.push('\n');
    }
    for (server, number) in servers.iter().zip(1..) {
        text.push_str(&format!("{SERVER}doyen{number} {server}\n"));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_change() {
        let shipped = "a\n  bind 127.0.0.1:8090\n  x\n  server doyen1 127.0.0.1:8091\n";
        let servers: [SocketAddr; 2] =
            ["10.0.0.1:1", "10.0.0.2:2"].map(|server| server.parse().unwrap());
        let text = configure(shipped, BIND, "127.0.0.1:9".parse().unwrap(), &servers).unwrap();
        assert_eq!(
            text,
            "a\n  bind 127.0.0.1:9\n  x\n  server doyen1 10.0.0.1:1\n  server doyen2 10.0.0.2:2\n"
        );
        assert!(configure("nothing", BIND, servers[0], &servers).is_err());
    }
}
