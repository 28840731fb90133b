//! spark-jobserver's metadata in ZooKeeper.
//!
//! ```text
//! <dir>/binaries/<name>    a JSON array of versions
//! <dir>/contexts/<id>      JSON
//! <dir>/jobs/<id>          JSON
//! <dir>/jobs/<id>/config   a JSON string that holds JSON
//! ```

use super::source::{
    Error, LIVE_STATES, Metadata, OldBinary, OldContext, OldJob, Result, binary_type, damaged,
    full_hash, stamp,
};
use async_trait::async_trait;
use doyen_core::records::job::{ClassPathEntry, JobError};
use doyen_metadata::zookeeper::ZooKeeperOptions;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::timeout;
use zookeeper_client::{Client, Error as ClientError};

const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct ZooKeeperSource {
    client: Client,
    /// With a leading slash and no trailing one; empty for the root.
    dir: String,
    place: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BinaryInfo {
    app_name: String,
    binary_type: String,
    upload_time: String,
    binary_storage_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct JobInfo {
    context_id: String,
    context_name: String,
    /// The main class.
    class_path: String,
    state: String,
    start_time: String,
    end_time: Option<String>,
    error: Option<ErrorData>,
    cp: Option<Vec<BinaryInfo>>,
    /// Older releases wrote this in place of `cp`.
    binary_info: Option<BinaryInfo>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ErrorData {
    message: Option<String>,
    error_class: Option<String>,
    stack_trace: Option<String>,
}

impl ZooKeeperSource {
    pub(super) async fn open(options: &ZooKeeperOptions) -> Result<Self> {
        let client = options
            .connect(
                Client::connector()
                    .with_session_timeout(options.session_timeout)
                    .with_fail_eagerly(),
            )
            .await;
        let dir = format!("/{}", options.dir.trim_matches('/'));
        let source = Self {
            client: client.map_err(|error| Error::Fatal(error.to_string()))?,
            dir: dir.trim_end_matches('/').to_owned(),
            place: format!("ZooKeeper at {}", options.servers),
        };
        let found = source.ask(source.client.list_children(&dir)).await?;
        let is_known = |name: &String| ["binaries", "contexts", "jobs"].contains(&name.as_str());
        if !found.unwrap_or_default().iter().any(is_known) {
            return Err(Error::Fatal(format!(
                "{} has no data of spark-jobserver under {dir}; check \
                 spark.jobserver.zookeeperdao.dir",
                source.place
            )));
        }
        Ok(source)
    }

    /// `None` for a missing node.
    async fn ask<T>(
        &self,
        request: impl Future<Output = std::result::Result<T, ClientError>>,
    ) -> Result<Option<T>> {
        let place = &self.place;
        match timeout(TIMEOUT, request).await {
            Ok(Ok(value)) => Ok(Some(value)),
            Ok(Err(ClientError::NoNode)) => Ok(None),
            Ok(Err(error @ (ClientError::NoAuth | ClientError::BadArguments(_)))) => {
                Err(Error::Record(format!("{place}: {error}")))
            }
            Ok(Err(error)) => Err(Error::Fatal(format!("{place}: {error}"))),
            Err(_) => Err(Error::Fatal(format!(
                "{place}: no answer within {TIMEOUT:?}"
            ))),
        }
    }

    async fn children(&self, folder: &str) -> Result<Vec<String>> {
        let path = format!("{}/{folder}", self.dir);
        let names = self.ask(self.client.list_children(&path)).await?;
        Ok(names.unwrap_or_default())
    }

    async fn json<T: DeserializeOwned>(&self, path: String) -> Result<Option<T>> {
        let path = format!("{}/{path}", self.dir);
        let Some((bytes, _)) = self.ask(self.client.get_data(&path)).await? else {
            return Ok(None);
        };
        if bytes.is_empty() {
            return Err(Error::Record(format!(
                "{path} is empty: it was never completed"
            )));
        }
        decode(&bytes).map(Some)
    }
}

#[async_trait(?Send)]
impl Metadata for ZooKeeperSource {
    async fn binary_names(&self) -> Result<Vec<String>> {
        self.children("binaries").await
    }

    async fn binary(&self, name: &str) -> Result<Option<OldBinary>> {
        let versions: Option<Vec<BinaryInfo>> = self.json(format!("binaries/{name}")).await?;
        newest(versions.unwrap_or_default())
    }

    async fn job_ids(&self) -> Result<Vec<String>> {
        self.children("jobs").await
    }

    async fn job(&self, id: &str) -> Result<Option<OldJob>> {
        let job = self.json(format!("jobs/{id}")).await?;
        job.map(old_job).transpose()
    }

    async fn job_config(&self, id: &str) -> Result<Option<String>> {
        self.json(format!("jobs/{id}/config")).await
    }

    async fn context_ids(&self) -> Result<Vec<String>> {
        self.children("contexts").await
    }

    async fn live_context(&self, id: &str) -> Result<Option<OldContext>> {
        let context: Option<OldContext> = self.json(format!("contexts/{id}")).await?;
        Ok(context.filter(|context| LIVE_STATES.contains(&context.state.as_str())))
    }
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    // spark-jobserver writes the low 8 bits of each character, which is right for Latin-1.
    let latin = |_| bytes.iter().copied().map(char::from).collect();
    let text = String::from_utf8(bytes.to_vec()).unwrap_or_else(latin);
    serde_json::from_str(&text).map_err(damaged)
}

pub(super) fn newest(versions: Vec<BinaryInfo>) -> Result<Option<OldBinary>> {
    let convert = |info: BinaryInfo| {
        let id = info
            .binary_storage_id
            .ok_or_else(|| damaged("it has no hash"))?;
        Ok(OldBinary {
            binary_type: binary_type(&info.binary_type)?,
            uploaded: stamp(&info.upload_time)?,
            hash: Some(full_hash(&id)?),
        })
    };
    // The newest is first.
    versions.into_iter().next().map(convert).transpose()
}

pub(super) fn old_job(job: JobInfo) -> Result<OldJob> {
    let entry = |info: BinaryInfo| {
        Ok(ClassPathEntry {
            name: info.app_name,
            binary_type: binary_type(&info.binary_type)?,
            hash: info.binary_storage_id.and_then(|id| full_hash(&id).ok()),
        })
    };
    let class_path = job
        .cp
        .unwrap_or_else(|| job.binary_info.into_iter().collect());
    Ok(OldJob {
        context_id: job.context_id,
        context_name: job.context_name,
        main_class: job.class_path,
        class_path: class_path.into_iter().map(entry).collect::<Result<_>>()?,
        state: job.state,
        started: stamp(&job.start_time)?,
        ended: job.end_time.as_deref().map(stamp).transpose()?,
        error: job.error.map(|error| JobError {
            message: error.message.unwrap_or_default(),
            error_class: error.error_class.unwrap_or_default(),
            stack: error.stack_trace.unwrap_or_default(),
        }),
    })
}
