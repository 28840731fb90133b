//! MinIO from conda-forge: an S3 server on loopback with one bucket.

use super::conda;
use crate::http::{Call, Client};
use crate::ports;
use crate::running::ChildProcess;
use anyhow::Result;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

pub(crate) const PACKAGE: &str = "minio-server";
const UP_WITHIN: Duration = Duration::from_secs(120);
/// The bucket that exists from the start.
pub const BUCKET: &str = "jobs";
/// The access key of the server's only user.
pub const KEY_ID: &str = "doyen-test";
/// That user's secret key.
pub const SECRET: &str = "doyen-test-secret";

/// The server, which ends when this is dropped.
#[derive(Debug)]
pub struct Minio {
    /// Where it listens.
    pub address: SocketAddr,
    _running: ChildProcess,
    folder: TempDir,
}

impl Minio {
    /// Starts the server.
    ///
    /// # Errors
    /// It cannot be installed, or does not come up.
    pub async fn start() -> Result<Self> {
        let program = conda::program(PACKAGE, "minio", &mut |_| ())?;
        let folder = tempfile::Builder::new().prefix("doyen-minio-").tempdir()?;
        let data = folder.path().join("data");
        fs::create_dir_all(data.join(BUCKET))?;
        let keys =
            format!("[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n");
        fs::write(folder.path().join("credentials"), keys)?;
        let address = SocketAddr::from(([127, 0, 0, 1], ports::free(1)?[0]));
        let mut command = Command::new(program);
        command.args(["server", "--quiet", "--address", &address.to_string()]);
        command.arg(data).env("HOME", folder.path());
        command.envs([
            ("MINIO_ROOT_USER", KEY_ID),
            ("MINIO_ROOT_PASSWORD", SECRET),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
            ("MINIO_CALLHOME_ENABLE", "off"),
        ]);
        let mut running = ChildProcess::start(command, folder.path(), "minio")?;
        let client = Client::new(address);
        let is_healthy = async || {
            let reply = client.call(Call::get("/minio/health/cluster")).await;
            let healthy = reply.and_then(|reply| reply.expect(&[200]));
            healthy.map(drop)
        };
        super::serving("MinIO", &mut running, UP_WITHIN, is_healthy).await?;
        Ok(Self {
            address,
            _running: running,
            folder,
        })
    }

    /// The file with the keys, in the format of `~/.aws/credentials`.
    #[must_use]
    pub fn credentials_file(&self) -> PathBuf {
        self.folder.path().join("credentials")
    }

    /// The folder in which the server keeps its buckets.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }
}
