//! Checks the metadata store and the binary store. Their usual clients create what is missing, so
//! these checks use connections that only read.

use super::folders::writable;
use crate::admin::finding::Finding;
use crate::admin::preflight;
use crate::admin::stores::{backend, postgres};
use doyen_config::{BinaryKind, Settings};
use doyen_runtime::store::{BinaryDao, BinaryError};
use doyen_stores::binaries::hdfs;
use doyen_stores::binaries::s3::{S3Binaries, S3Options};
use std::time::Duration;

const HDFS_TIMEOUT: Duration = Duration::from_secs(4);
const S3_TIMEOUT: Duration = Duration::from_secs(18);

pub(super) async fn metadata(settings: &Settings) -> Vec<Finding> {
    backend(&settings.store).inspect(settings).await
}

pub(super) async fn binaries(settings: &Settings) -> Vec<Finding> {
    const CHECK: &str = "binaries";
    vec![match &settings.binaries {
        // The checks of the start report it.
        BinaryKind::Files if preflight::shared_folder(settings).is_err() => return Vec::new(),
        BinaryKind::Files => {
            let folder = settings.binaries_dir.join("binaries");
            writable(CHECK, &folder, "doyen.binaries-dir")
        }
        BinaryKind::Hdfs(options) => {
            let folder = &options.dir;
            let mut options = options.clone();
            options.call_timeout = HDFS_TIMEOUT;
            let remedy = "start HDFS, or correct HADOOP_CONF_DIR, the folder or the login";
            match hdfs::ask(options).await {
                Ok(()) => Finding::ok(CHECK, format!("HDFS responds for {folder}")),
                Err(why) => Finding::failed(CHECK, why, remedy),
            }
        }
        BinaryKind::S3(options) => match s3(options).await {
            Ok(()) => Finding::ok(CHECK, format!("{} can be listed", options.location)),
            Err(error) => {
                let remedy = "check the bucket, the endpoint and the credentials under doyen.s3";
                Finding::failed(CHECK, error, remedy)
            }
        },
        BinaryKind::Postgres(options) => {
            match postgres::inspect_database(CHECK, options, "doyen_objects").await {
                Ok((finding, _)) => finding,
                Err(error) => postgres::unavailable(CHECK, &error),
            }
        }
    }]
}

async fn s3(options: &S3Options) -> Result<(), BinaryError> {
    let store = S3Binaries::open(options)?;
    options.within(S3_TIMEOUT, store.page(None)).await.map(drop)
}
