//! Asks the stores for their space, for `doyen doctor` and a server's metrics. It only reads, and may
//! block its thread.

use super::disk;
use super::stores::{backend, postgres};
use doyen_config::{BinaryKind, Settings};
use doyen_service::headroom::{Space, Warning, mib};
use doyen_stores::binaries::hdfs::HdfsOptions;
use doyen_stores::binaries::hdfs::quota::{Quota, quotas};

pub(crate) async fn of_metadata(settings: &Settings) -> anyhow::Result<Space> {
    backend(&settings.store).measure(settings).await
}

pub(crate) async fn of_binaries(settings: &Settings) -> anyhow::Result<Space> {
    match &settings.binaries {
        BinaryKind::Files => disk::free_space(&settings.binaries_dir.join("binaries")),
        BinaryKind::Hdfs(options) => of_hdfs(options).await,
        BinaryKind::S3(_) => Ok(Space::default()),
        BinaryKind::Postgres(options) => {
            let tables = ["doyen_objects", "doyen_chunks"];
            Ok(postgres::measure_tables(options, &tables).await?.1)
        }
    }
}

async fn of_hdfs(options: &HdfsOptions) -> anyhow::Result<Space> {
    let found = quotas(options.clone()).await?;
    let nearly_used = |quota: Quota, show: fn(u64) -> String| {
        let limit = quota
            .limit
            .filter(|limit| quota.used >= limit - limit / 5)?;
        let used = show(quota.used);
        let limit = show(limit);
        Some(Warning {
            problem: format!("the binary store uses {used} of its quota of {limit} in HDFS"),
            remedy: "raise the quota, or lower spark.jobserver.dao-cleanup-after",
        })
    };
    let free_bytes = found
        .bytes
        .limit
        .map(|limit| limit.saturating_sub(found.bytes.used));
    let too_little = free_bytes.filter(|free| *free < found.open_file_bytes);
    let too_little = too_little.map(|free| Warning {
        problem: format!(
            "the binary store has {} left of its quota in HDFS, and any write needs a whole block \
             for each replica ({})",
            mib(free),
            mib(found.open_file_bytes)
        ),
        remedy: "raise the quota",
    });
    Ok(Space {
        used_bytes: Some(found.bytes.used),
        free_bytes,
        warning: too_little
            .or_else(|| nearly_used(found.bytes, mib))
            .or_else(|| nearly_used(found.names, |count| format!("{count} names"))),
    })
}
