//! The two pairs of stores: their start, their outages, and what they hold.

use super::faults::OUTAGE;
use super::probes::{self, entries};
use super::series::{Measure, Sample};
use anyhow::{Context, Result};
use clap::ValueEnum;
use doyen_tests::cluster::Options;
use doyen_tests::leftovers;
use doyen_tests::running::{Fault, send};
use doyen_tests::services::hdfs::{self, Hdfs, Node};
use doyen_tests::services::minio::{BUCKET, Minio};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::zookeeper::{self, ZooKeeper};
use futures_util::future::join_all;
use std::path::Path;
use tempfile::TempDir;
use tokio::time::sleep;
use zookeeper_client::Error::NoNode;

const OWN_LOGS: Option<&str> = Some("the store's own checkpoints and purging");
const OWN_MEMORY: Option<&str> = Some("the store's own limits on heap and caches");

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
pub(super) enum Pair {
    /// ZooKeeper with HDFS.
    #[default]
    ZookeeperHdfs,
    /// PostgreSQL with MinIO.
    PostgresS3,
}

pub(super) enum Stores {
    ZookeeperHdfs(ZooKeeper, Box<Hdfs>, TempDir),
    PostgresS3(Postgres, Box<Minio>),
}

impl Stores {
    /// Starts them, and names them in the servers' options.
    pub(super) async fn start(pair: Pair, servers: &mut Options) -> Result<Self> {
        match pair {
            Pair::ZookeeperHdfs => {
                let parent = tempfile::Builder::new().prefix("doyen-stores-").tempdir()?;
                let folder = Some(parent.path().join("zookeeper"));
                let options = zookeeper::Options {
                    folder,
                    ..Default::default()
                };
                let zookeeper = ZooKeeper::start(options, &mut |_| ()).await?;
                let folder = Some(parent.path().join("hdfs"));
                let options = hdfs::Options {
                    folder,
                    ..Default::default()
                };
                let hdfs = Hdfs::start(options, &mut |_| ()).await?;
                servers.use_zookeeper(&zookeeper.connection_string());
                servers.use_hdfs(&hdfs);
                Ok(Self::ZookeeperHdfs(zookeeper, Box::new(hdfs), parent))
            }
            Pair::PostgresS3 => {
                let postgres = Postgres::start().await?;
                let minio = Minio::start().await?;
                servers.use_postgres(&postgres.url(postgres.port));
                let address = minio.address;
                let keys = minio.credentials_file();
                servers.extra += &format!(
                    "doyen.s3 {{ url = \"s3://{BUCKET}/soak\", endpoint = \"http://{address}\", \
                     credentials-file = {keys:?} }}\n"
                );
                Ok(Self::PostgresS3(postgres, Box::new(minio)))
            }
        }
    }

    pub(super) async fn interrupt_metadata(&mut self) -> Result<()> {
        match self {
            Self::ZookeeperHdfs(zookeeper, ..) => {
                zookeeper.kill(0);
                sleep(OUTAGE).await;
                zookeeper.restart(0)?;
                zookeeper.wait_ready().await
            }
            Self::PostgresS3(postgres, _) => {
                postgres.kill();
                sleep(OUTAGE).await;
                postgres.restart().await
            }
        }
    }

    pub(super) async fn interrupt_binaries(&mut self) -> Result<()> {
        match self {
            Self::ZookeeperHdfs(_, hdfs, _) => {
                hdfs.kill(Node::Name(0))?;
                hdfs.restart(Node::Name(0))?;
                hdfs.wait_ready().await
            }
            Self::PostgresS3(_, minio) => {
                let pid = process(&minio.data(), "minio server")?;
                send(pid, Fault::Stop)?;
                sleep(OUTAGE * 2).await;
                send(pid, Fault::Continue)
            }
        }
    }

    pub(super) async fn read(&self, sample: &mut Sample) -> Result<()> {
        match self {
            Self::ZookeeperHdfs(zookeeper, hdfs, parent) => {
                znodes(zookeeper, sample).await?;
                hdfs_objects(hdfs, sample).await?;
                sample.add("binaries", Measure::Size, block_bytes(parent.path()) / 1024);
                for (name, class) in [
                    ("zookeeper", "quorum.QuorumPeerMain"),
                    ("namenode", "namenode.NameNode"),
                    ("datanode", "datanode.DataNode"),
                ] {
                    let pid = process(parent.path(), class)?;
                    probes::process(name, pid, OWN_MEMORY, sample);
                    probes::jvm(name, pid, sample).await?;
                }
                disk("zookeeper disk", &parent.path().join("zookeeper"), sample);
                disk("hdfs disk", &parent.path().join("hdfs"), sample);
            }
            Self::PostgresS3(postgres, minio) => {
                rows(postgres, sample)?;
                s3_objects(minio, sample);
                let server = process(&postgres.data(), "postgres -D")?;
                for pid in probes::Tree::read()?.family(server) {
                    probes::process("postgres", pid, OWN_MEMORY, sample);
                    sample.add("postgres", Measure::Processes, 1);
                }
                probes::process(
                    "minio",
                    process(&minio.data(), "minio server")?,
                    OWN_MEMORY,
                    sample,
                );
                disk("postgres disk", &postgres.data(), sample);
                disk("minio disk", &minio.data(), sample);
            }
        }
        Ok(())
    }
}

fn process(folder: &Path, command: &str) -> Result<u32> {
    let mut all = leftovers::of_folder(folder).into_iter();
    let found = all.find(|process| process.command.contains(command));
    found
        .map(|process| process.pid)
        .with_context(|| format!("{command} does not run"))
}

fn disk(subject: &str, folder: &Path, sample: &mut Sample) {
    let bytes: u64 = entries(folder).iter().map(|(_, bytes)| bytes).sum();
    sample.add_bounded(subject, Measure::Size, bytes / 1024, OWN_LOGS);
}

/// Counts a record in the folder `c/CLUSTER/KIND/…` by its kind, so that a rare kind's leak shows.
fn count_record(folder: &str, sample: &mut Sample) {
    let kind = folder.split('/').nth(2).filter(|kind| !kind.is_empty());
    sample.add(
        &format!("metadata {}", kind.unwrap_or("root")),
        Measure::Records,
        1,
    );
}

async fn znodes(zookeeper: &ZooKeeper, sample: &mut Sample) -> Result<(), zookeeper_client::Error> {
    let root = format!("{}/jobserver/db", zookeeper.connection_string());
    let client = zookeeper_client::Client::connect(&root).await?;
    let mut paths = vec!["/c".to_owned()];
    let mut bytes = 0;
    while !paths.is_empty() {
        let replies = join_all(paths.iter().map(|path| client.get_children(path))).await;
        for (path, reply) in std::mem::take(&mut paths).into_iter().zip(replies) {
            let (children, stat) = match reply {
                Err(NoNode) => continue,
                reply => reply?,
            };
            bytes += u64::from(stat.data_length.unsigned_abs());
            match path[1..].rsplit_once("/=") {
                Some((folder, _)) => count_record(folder, sample),
                None => sample.add("metadata", Measure::Folders, 1),
            }
            paths.extend(children.iter().map(|child| format!("{path}/{child}")));
        }
    }
    sample.add("metadata", Measure::Size, bytes / 1024);
    Ok(())
}

fn rows(postgres: &Postgres, sample: &mut Sample) -> Result<()> {
    let rows = postgres.query("SELECT folder, octet_length(value) FROM doyen_records")?;
    let mut bytes = 0;
    for (folder, length) in rows.lines().filter_map(|row| row.rsplit_once('|')) {
        count_record(folder, sample);
        bytes += length.parse::<u64>()?;
    }
    sample.add("metadata", Measure::Size, bytes / 1024);
    Ok(())
}

/// Each object of a run has one block, in whichever folder it lies.
async fn hdfs_objects(hdfs: &Hdfs, sample: &mut Sample) -> Result<()> {
    /// Doyen's 256 subfolders, with their parents and with uploads in progress.
    const FOLDERS_MAX: u64 = 300;
    let entries = hdfs.figure("FilesTotal").await?;
    let blocks = hdfs.figure("BlocksTotal").await?;
    let folders = entries.saturating_sub(blocks).min(FOLDERS_MAX);
    sample.add("binaries", Measure::Objects, entries - folders);
    sample.add_bounded(
        "binaries",
        Measure::Folders,
        folders,
        Some("256 subfolders"),
    );
    Ok(())
}

fn block_bytes(folder: &Path) -> u64 {
    let files = entries(folder).into_iter();
    let blocks = files.filter(|(path, _)| path.to_string_lossy().contains("/blk_"));
    blocks.map(|(_, bytes)| bytes).sum()
}

/// MinIO keeps each object as a folder with the file `xl.meta`.
fn s3_objects(minio: &Minio, sample: &mut Sample) {
    let mut bytes = 0;
    for (path, length) in entries(&minio.data().join(BUCKET).join("soak/doyen")) {
        bytes += length;
        if path.ends_with("xl.meta")
            && let Some(kind) = path.iter().next()
        {
            sample.add(&format!("binaries {}", kind.display()), Measure::Objects, 1);
        }
    }
    sample.add("binaries", Measure::Size, bytes / 1024);
}
