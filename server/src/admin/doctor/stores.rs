//! Checks the metadata store and the binary store. Their usual clients create what is missing, so
//! these checks use connections that only read.

use super::finding::Finding;
use super::folders::writable;
use crate::admin::preflight;
use anyhow::{anyhow, bail};
use doyen_config::{BinaryKind, Settings, StoreKind};
use doyen_metadata::embedded;
use doyen_metadata::postgres::{PlainConnection, PostgresOptions};
use doyen_metadata::zookeeper::ZooKeeperOptions;
use doyen_runtime::store::{BinaryDao, BinaryError};
use doyen_stores::binaries::hdfs;
use doyen_stores::binaries::s3::{S3Binaries, S3Options};
use std::io;
use std::time::{Duration, SystemTime};
use tokio_postgres::types::Type;
use zookeeper_client::Client;

const HDFS_TIMEOUT: Duration = Duration::from_secs(4);
const S3_TIMEOUT: Duration = Duration::from_secs(18);
/// For each server.
const ZOOKEEPER_TIMEOUT: Duration = Duration::from_secs(4);
const POSTGRES_FACTS: &str = "
    SELECT current_database()::text, current_setting('server_encoding'),
        current_setting('fsync') <> 'off',
        has_table_privilege(to_regclass($1)::oid, 'UPDATE'),
        coalesce(has_schema_privilege(current_schema(), 'CREATE'), false),
        clock_timestamp(),
        has_function_privilege(
            to_regproc(CASE $1 WHEN 'doyen_store' THEN 'doyen_apply_batch' ELSE 'doyen_write' END), 'EXECUTE'),
        current_setting('track_activities') = 'on'";

pub(super) async fn metadata(settings: &Settings) -> Vec<Finding> {
    match &settings.store {
        StoreKind::Embedded => vec![match embedded::inspect(&settings.data_dir).await {
            Ok(state) => Finding::ok("store", state),
            Err(why) => Finding::failed("store", why, "see the manual's troubleshooting page"),
        }],
        StoreKind::ZooKeeper(options) => {
            let remedy = "start ZooKeeper, or correct its connection string, login or TLS files";
            let finding = match zookeeper(options).await {
                Ok(state) => Finding::ok("store", state),
                Err(why) => Finding::failed("store", why, remedy),
            };
            let remedy = "see the manual's ZooKeeper page";
            let warning = options.access_warning();
            let warning = warning.map(|text| Finding::warning("store", text, remedy));
            [finding].into_iter().chain(warning).collect()
        }
        StoreKind::Postgres(options) => match postgres("store", options, "doyen_store").await {
            Ok((finding, clock)) => vec![finding, clock],
            Err(error) => vec![no_postgres("store", &error)],
        },
    }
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
        BinaryKind::Postgres(options) => match postgres(CHECK, options, "doyen_objects").await {
            Ok((finding, _)) => finding,
            Err(error) => no_postgres(CHECK, &error),
        },
    }]
}

async fn s3(options: &S3Options) -> Result<(), BinaryError> {
    let store = S3Binaries::open(options)?;
    options.within(S3_TIMEOUT, store.page(None)).await.map(drop)
}

async fn zookeeper(options: &ZooKeeperOptions) -> anyhow::Result<String> {
    let connector = Client::connector()
        .with_session_timeout(options.session_timeout)
        .with_connection_timeout(ZOOKEEPER_TIMEOUT)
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

/// The findings about the database, in which `table` is one of ours, and about its clock.
async fn postgres(
    check: &'static str,
    options: &PostgresOptions,
    table: &str,
) -> io::Result<(Finding, Finding)> {
    let connection = PlainConnection::open(options).await?;
    let failed = |error: tokio_postgres::Error| connection.failure(&error);
    let client = connection.client();
    let asked = SystemTime::now();
    let facts = client
        .query_typed_one(POSTGRES_FACTS, &[(&table, Type::TEXT)])
        .await;
    let facts = facts.map_err(failed)?;
    let name: &str = facts.try_get(0).map_err(failed)?;
    let encoding: &str = facts.try_get(1).map_err(failed)?;
    let has_fsync: bool = facts.try_get(2).map_err(failed)?;
    let may_write: Option<bool> = facts.try_get(3).map_err(failed)?;
    let may_create: bool = facts.try_get(4).map_err(failed)?;
    let time: SystemTime = facts.try_get(5).map_err(failed)?;
    let may_call: Option<bool> = facts.try_get(6).map_err(failed)?;
    let shows_activity: bool = facts.try_get(7).map_err(failed)?;
    let place = format!("the PostgreSQL database {name}");
    let finding = if !["UTF8", "SQL_ASCII"].contains(&encoding) {
        let remedy = "use one made with `createdb --encoding=UTF8 --template=template0`";
        Finding::failed(
            check,
            format!("{place} has the encoding {encoding}"),
            remedy,
        )
    } else if !may_write.unwrap_or(may_create) {
        let evidence = format!("this login may not create or change {table} in {place}");
        Finding::failed(
            check,
            evidence,
            "make it the owner of the database and its tables",
        )
    } else if let Some(problem) = connection.blockage().await {
        Finding::failed(check, problem, "see the manual's PostgreSQL page")
    } else if !has_fsync {
        let evidence = format!("{place} runs with fsync = off, so a crash of its host loses data");
        Finding::warning(check, evidence, "set fsync = on in postgresql.conf")
    } else if !may_call.unwrap_or(may_create) {
        let evidence = format!(
            "this login may not create or call Doyen's procedures in {place}, so writes are \
             slower, and a host that dies during one can delay the others by seconds"
        );
        let remedy = "grant it CREATE on its schema for one start, or EXECUTE if they exist";
        Finding::warning(check, evidence, remedy)
    } else if !shows_activity {
        let evidence = format!("{place} hides what its sessions do, so silent ones are not ended");
        Finding::warning(check, evidence, "set track_activities = on for this login")
    } else if may_write.is_some() {
        Finding::ok(check, format!("{place} accepts writes and has {table}"))
    } else {
        let evidence = format!("{place} accepts writes; the first server creates its tables");
        Finding::ok(check, evidence)
    };
    Ok((finding, Finding::clock("PostgreSQL", time, asked)))
}

fn no_postgres(check: &'static str, error: &io::Error) -> Finding {
    let remedy = "start PostgreSQL, or correct its URL, the password or pg_hba.conf";
    Finding::failed(check, error, remedy)
}
