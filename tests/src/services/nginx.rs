//! nginx with the shipped configuration, in front of servers of a test.

use super::conda;
use super::debian::tool;
use crate::fixtures::SOON;
use crate::ports;
use crate::program::root;
use crate::running::ChildProcess;
use anyhow::{Result, bail};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

/// One process, so that a kill leaves no worker. It writes only into its folder. It keeps its user,
/// but as root it looks up the configured one, whose default may lack a group.
const MAIN: &str =
    "user root; daemon off; master_process off; pid nginx.pid; events { worker_connections 1000; }
http {
  access_log access.log;
  client_body_temp_path body; proxy_temp_path proxy;
  fastcgi_temp_path proxy; uwsgi_temp_path proxy; scgi_temp_path proxy;
  include doyen.conf;
}
";

/// An address of the proxy, and the servers behind it.
pub type Route<'a> = (SocketAddr, &'a [SocketAddr]);

/// The proxy, which ends when this is dropped.
#[derive(Debug)]
pub struct Nginx {
    _running: ChildProcess,
}

impl Nginx {
    /// Starts it on this address in front of these servers, with its files below a folder.
    ///
    /// # Errors
    /// It cannot be installed, or refuses its configuration.
    pub async fn start(address: SocketAddr, servers: &[SocketAddr], folder: &Path) -> Result<Self> {
        let unused = SocketAddr::new(address.ip(), ports::free(1)?[0]);
        Self::start_with_ui((address, servers), (unused, servers), folder).await
    }

    /// The same with Spark's UI.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with_ui(http: Route<'_>, ui: Route<'_>, folder: &Path) -> Result<Self> {
        let command = tool("nginx", "nginx", &mut |_| ())?.command();
        Self::launch(command, http, ui, folder).await
    }

    /// The same with [`conda::NGINX`].
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_new(http: Route<'_>, ui: Route<'_>, folder: &Path) -> Result<Self> {
        let command = Command::new(conda::program(conda::NGINX, "nginx", &mut |_| ())?);
        Self::launch(command, http, ui, folder).await
    }

    async fn launch(
        mut command: Command,
        http: Route<'_>,
        ui: Route<'_>,
        folder: &Path,
    ) -> Result<Self> {
        let shipped = fs::read_to_string(root().join("docs/deploy/nginx.conf"))?;
        let folder = folder.join("nginx");
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("nginx.conf"), MAIN)?;
        fs::write(folder.join("doyen.conf"), configure(&shipped, http, ui)?)?;
        command
            .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
            .arg(&folder);
        let mut running = ChildProcess::start(command, &folder, "nginx")?;
        super::serving("nginx", &mut running, SOON, async || {
            super::listens(http.0).await.and(super::listens(ui.0).await)
        })
        .await?;
        Ok(Self { _running: running })
    }
}

/// The shipped file with other addresses and nothing else changed.
fn configure(shipped: &str, http: Route<'_>, ui: Route<'_>) -> Result<String> {
    let mut lines = Vec::new();
    for line in shipped.lines() {
        let Some((before, rest)) = line.split_once("127.0.0.1:") else {
            lines.push(line.to_owned());
            continue;
        };
        let (port, after) = rest.split_at(4);
        let addresses: &[SocketAddr] = match port {
            "8090" => &[http.0],
            "8091" => http.1,
            "8095" => &[ui.0],
            "8096" => ui.1,
            "8092" | "8093" | "8097" | "8098" => &[],
            _ => bail!("an unknown address in `{line}`"),
        };
        lines.extend(
            addresses
                .iter()
                .map(|address| format!("{before}{address}{after}")),
        );
    }
    Ok(lines.join("\n"))
}
