//! PostgreSQL as the metadata store. The binary store shares its checks of the database.

use super::{Backend, CHECK, Client, LocalFiles};
use crate::admin::finding::Finding;
use async_trait::async_trait;
use doyen_config::Settings;
use doyen_core::store::content::Content;
use doyen_core::store::key::Key;
use doyen_core::time::Stamp;
use doyen_metadata::folders::{FolderList, PostgresFolders};
use doyen_metadata::postgres::{
    DriverOptions, PlainConnection, PostgresOptions, PostgresStore, listing,
};
use doyen_metadata::zookeeper::Watched;
use doyen_service::headroom::{Space, Warning};
use doyen_support::exit::Failure;
use futures_util::FutureExt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use tokio_postgres::types::Type;

const FACTS: &str = "
    SELECT current_database()::text, current_setting('server_encoding'),
        current_setting('fsync') <> 'off',
        has_table_privilege(to_regclass($1)::oid, 'UPDATE'),
        coalesce(has_schema_privilege(current_schema(), 'CREATE'), false),
        clock_timestamp(),
        has_function_privilege(
            to_regproc(CASE $1 WHEN 'doyen_store' THEN 'doyen_apply_batch' ELSE 'doyen_write' END), 'EXECUTE'),
        current_setting('track_activities') = 'on'";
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

#[async_trait]
impl Backend for PostgresOptions {
    fn open(&self, _: &Settings, _: &Path, watched: Watched) -> Result<Client, Failure> {
        let store = Arc::new(match watched {
            Watched::All => PostgresStore::open(self.clone()),
            Watched::Part { .. } => PostgresStore::open(DriverOptions(self.clone())),
        });
        Ok(Client {
            metadata: store.clone(),
            folders: store.clone(),
            rolled_back: store.rolled_back().boxed(),
            history: Arc::new(move || store.history()),
        })
    }

    async fn inspect(&self, _: &Settings) -> Vec<Finding> {
        match inspect_database(CHECK, self, "doyen_store").await {
            Ok((finding, clock)) => vec![finding, clock],
            Err(error) => vec![unavailable(CHECK, &error)],
        }
    }

    async fn measure(&self, _: &Settings) -> anyhow::Result<Space> {
        let tables = ["doyen_records", "doyen_store", "doyen_history"];
        let (connection, space) = measure_tables(self, &tables).await?;
        let warning = old_snapshot(&connection).await?;
        Ok(Space { warning, ..space })
    }

    async fn read_once(&self, _: &Settings, key: &Key) -> anyhow::Result<Option<(Content, Stamp)>> {
        listing::read_once(self, key).await
    }

    fn local_files(&self, _: &Settings) -> Option<LocalFiles> {
        None
    }

    fn check_host(&self, _: &Settings) -> Result<(), Failure> {
        Ok(())
    }

    fn access_warning(&self) -> Option<&'static str> {
        None
    }

    /// On its own connection, a listing may take longer than a store operation.
    fn bulk_folder_list(&self) -> Option<Arc<dyn FolderList>> {
        Some(Arc::new(PostgresFolders::new(self.clone())))
    }

    fn check_folder_size(&self, _: &str, _: usize) -> anyhow::Result<()> {
        Ok(())
    }

    fn empty_store_remedy(&self) -> &'static str {
        "set doyen.postgres.url to an empty database"
    }
}

/// The findings about the database, in which `table` is one of ours, and about its clock.
pub(crate) async fn inspect_database(
    check: &'static str,
    options: &PostgresOptions,
    table: &str,
) -> io::Result<(Finding, Finding)> {
    let connection = PlainConnection::open(options).await?;
    let failed = |error: tokio_postgres::Error| connection.failure(&error);
    let client = connection.client();
    let sent_at = SystemTime::now();
    let facts = client.query_typed_one(FACTS, &[(&table, Type::TEXT)]).await;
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
    Ok((finding, Finding::clock("PostgreSQL", time, sent_at)))
}

pub(crate) fn unavailable(check: &'static str, error: &io::Error) -> Finding {
    let remedy = "start PostgreSQL, or correct its URL, the password or pg_hba.conf";
    Finding::failed(check, error, remedy)
}

pub(crate) async fn measure_tables(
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
    let age: i32 = row.try_get(0)?;
    let holder: &str = row.try_get(1)?;
    Ok(Some(Warning {
        problem: format!(
            "{holder} of PostgreSQL holds a snapshot that is {age} transactions old, so the store \
             gets slower with each commit"
        ),
        remedy: "end that transaction, as the manual's PostgreSQL page shows",
    }))
}
