//! Asks the stores for their space, for `doyen doctor` and a server's metrics. It only reads, and may
//! block its thread.

use super::preflight::nearest_existing;
use doyen_config::{BinaryKind, Settings, StoreKind};
use doyen_metadata::embedded::listing::database;
use doyen_metadata::postgres::{PlainConnection, PostgresOptions};
use doyen_service::headroom::{Space, Warning, mib};
use doyen_stores::binaries::hdfs::HdfsOptions;
use doyen_stores::binaries::hdfs::quota::{Quota, quotas};
use std::path::Path;
use tokio_postgres::types::Type;

/// At this age of the oldest snapshot, a job costs the database almost twice the usual time.
const SNAPSHOT_AGE_HIGH: i32 = 10_000;
const TABLE_BYTES: &str = "
    SELECT coalesce(sum(pg_total_relation_size(to_regclass(name))), 0)::bigint
    FROM unnest($1) name";
/// What keeps old row versions from being removed. Autovacuum has no user, and keeps none. A
/// transaction that has written, in any database, makes all new snapshots as old, so it comes first.
const OLDEST_SNAPSHOT: &str = "
    SELECT age, holder FROM (
        SELECT age(backend_xid), 0, 'process ' || pid FROM pg_stat_activity
        UNION ALL SELECT age(transaction), 0, 'a prepared transaction' FROM pg_prepared_xacts
        UNION ALL SELECT age(xmin), 1, 'a replication slot' FROM pg_replication_slots
        UNION ALL SELECT age(backend_xmin), 2, 'process ' || pid FROM pg_stat_activity
        WHERE usesysid IS NOT NULL AND pid <> pg_backend_pid()
            AND (datname IS NULL OR datname = current_database())
    ) holders (age, rank, holder) WHERE age >= $1 ORDER BY age DESC, rank LIMIT 1";

pub(crate) async fn of_metadata(settings: &Settings) -> anyhow::Result<Space> {
    match &settings.store {
        StoreKind::Embedded => {
            let file = database(&settings.data_dir);
            Ok(Space {
                used_bytes: Some(file.metadata().map_or(0, |file| file.len())),
                ..of_disk(&file)?
            })
        }
        // It tells its clients nothing of its heap; the budget stands for that.
        StoreKind::ZooKeeper(_) => Ok(Space::default()),
        StoreKind::Postgres(options) => {
            let tables = ["doyen_records", "doyen_store", "doyen_history"];
            let (connection, space) = of_tables(options, &tables).await?;
            let warning = old_snapshot(&connection).await?;
            Ok(Space { warning, ..space })
        }
    }
}

pub(crate) async fn of_binaries(settings: &Settings) -> anyhow::Result<Space> {
    match &settings.binaries {
        BinaryKind::Files => of_disk(&settings.binaries_dir.join("binaries")),
        BinaryKind::Hdfs(options) => of_hdfs(options).await,
        BinaryKind::S3(_) => Ok(Space::default()),
        BinaryKind::Postgres(options) => Ok(of_tables(options, &["doyen_objects", "doyen_chunks"])
            .await?
            .1),
    }
}

fn of_disk(path: &Path) -> anyhow::Result<Space> {
    let disk = rustix::fs::statvfs(nearest_existing(path))?;
    Ok(Space {
        free_bytes: Some(disk.f_bavail.saturating_mul(disk.f_frsize)),
        ..Space::default()
    })
}

async fn of_tables(
    options: &PostgresOptions,
    tables: &[&str],
) -> anyhow::Result<(PlainConnection, Space)> {
    let connection = PlainConnection::open(options).await?;
    let row = connection
        .client()
        .query_typed_one(TABLE_BYTES, &[(&tables, Type::TEXT_ARRAY)])
        .await;
    let bytes: i64 = row
        .map_err(|error| connection.failure(&error))?
        .try_get(0)?;
    let space = Space {
        used_bytes: Some(bytes.unsigned_abs()),
        ..Space::default()
    };
    Ok((connection, space))
}

async fn old_snapshot(connection: &PlainConnection) -> anyhow::Result<Option<Warning>> {
    let rows = connection
        .client()
        .query_typed(OLDEST_SNAPSHOT, &[(&SNAPSHOT_AGE_HIGH, Type::INT4)])
        .await;
    let Some(row) = rows.map_err(|error| connection.failure(&error))?.pop() else {
        return Ok(None);
    };
    let (age, holder): (i32, &str) = (row.try_get(0)?, row.try_get(1)?);
    Ok(Some(Warning {
        problem: format!(
            "{holder} of PostgreSQL holds a snapshot that is {age} transactions old, so the store \
             gets slower with each commit"
        ),
        remedy: "end that transaction, as the manual's PostgreSQL page shows",
    }))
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
