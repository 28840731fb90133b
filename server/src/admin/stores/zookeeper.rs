//! ZooKeeper as the metadata store.

use super::{Backend, CHECK, Client, LocalFiles};
use crate::admin::finding::Finding;
use anyhow::{anyhow, bail, ensure};
use async_trait::async_trait;
use doyen_config::Settings;
use doyen_core::store::content::Content;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::FOLDER_RECORDS_MAX;
use doyen_core::time::Stamp;
use doyen_metadata::folders::FolderList;
use doyen_metadata::zookeeper::{Watched, ZooKeeperOptions, ZooKeeperStore};
use doyen_service::headroom::Space;
use doyen_support::exit::Failure;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// For each server that `doyen doctor` tries.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

#[async_trait]
impl Backend for ZooKeeperOptions {
    fn open(&self, _: &Settings, _: &Path, watched: Watched) -> Result<Client, Failure> {
        let options = Self {
            watched,
            ..self.clone()
        };
        let store = ZooKeeperStore::open(options).map_err(Failure::usage)?;
        Ok(Client::without_history(store.clone(), store))
    }

    async fn inspect(&self, _: &Settings) -> Vec<Finding> {
        let remedy = "start ZooKeeper, or correct its connection string, login or TLS files";
        let finding = match describe(self).await {
            Ok(state) => Finding::ok(CHECK, state),
            Err(why) => Finding::failed(CHECK, why, remedy),
        };
        let remedy = "see the manual's ZooKeeper page";
        let warning = self.access_warning();
        let warning = warning.map(|text| Finding::warning(CHECK, text, remedy));
        [finding].into_iter().chain(warning).collect()
    }

    /// ZooKeeper does not report its heap to clients. The budget takes the place of that figure.
    async fn measure(&self, _: &Settings) -> anyhow::Result<Space> {
        Ok(Space::default())
    }

    async fn read_once(&self, _: &Settings, key: &Key) -> anyhow::Result<Option<(Content, Stamp)>> {
        Self::read_once(self, key).await
    }

    fn local_files(&self, _: &Settings) -> Option<LocalFiles> {
        None
    }

    fn check_host(&self, _: &Settings) -> Result<(), Failure> {
        Ok(())
    }

    fn access_warning(&self) -> Option<&'static str> {
        Self::access_warning(self)
    }

    fn bulk_folder_list(&self) -> Option<Arc<dyn FolderList>> {
        None
    }

    fn check_folder_size(&self, folder: &str, records: usize) -> anyhow::Result<()> {
        ensure!(
            records <= FOLDER_RECORDS_MAX,
            "the backup has {records} records in `{folder}`, and ZooKeeper takes \
             {FOLDER_RECORDS_MAX} in one folder; restore into PostgreSQL or the embedded store"
        );
        Ok(())
    }

    fn empty_store_remedy(&self) -> &'static str {
        "set spark.jobserver.zookeeperdao.dir to a new path"
    }
}

async fn describe(options: &ZooKeeperOptions) -> anyhow::Result<String> {
    let connector = zookeeper_client::Client::connector()
        .with_session_timeout(options.session_timeout)
        .with_connection_timeout(CONNECT_TIMEOUT)
        .with_fail_eagerly();
    let client = options.connect(connector).await?;
    let place = format!("ZooKeeper at {}", options.servers);
    let dir = format!("/{}", options.dir.trim_matches('/'));
    let failed = |error: zookeeper_client::Error| anyhow!("{place}, reading {dir}: {error}");
    if client.check_stat("/").await.map_err(failed)?.is_none() {
        bail!("the chroot of {place} does not exist");
    }
    let mark = format!("{}/doyen-store", dir.trim_end_matches('/'));
    match client.get_data(&mark).await {
        Ok(_) => Ok(format!("{place} has a store in {dir}")),
        Err(zookeeper_client::Error::NoNode) => Ok(format!(
            "{place} accepts a session; the first server creates the store in {dir}"
        )),
        Err(error) => Err(failed(error)),
    }
}
