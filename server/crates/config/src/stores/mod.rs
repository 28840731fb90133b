//! Which stores a configuration names, and whether its servers can share them.

pub(super) mod hdfs;
pub(super) mod jdbc;
pub(super) mod postgres;
pub(super) mod zookeeper;

use super::checks::{Context, MASTERS, is_loopback};
use super::features::object_stores::{self, BINARY_STORE, JDBC_URL, S3_URL};
use super::types::{BinaryKind, Cluster, StoreKind};
use jdbc::Database;

use doyen_core::jobs::budget::Budget;
use doyen_stores::binaries::s3::Location;
use std::collections::BTreeSet;

pub(super) const METADATA: &str = "spark.jobserver.metadatadao.class";
pub(super) const ZOOKEEPER_CLASS: &str = "spark.jobserver.io.zookeeper.MetaDataZookeeperDAO";
pub(super) const SQL_CLASS: &str = "spark.jobserver.io.MetaDataSqlDAO";
pub(super) const BINARY: &str = "spark.jobserver.binarydao.class";
pub(super) const BINARIES_DIR: &str = "doyen.binaries-dir";
const STORE: &str = "doyen.store";

/// What spark-jobserver's `binarydao.class` says.
pub(super) enum BinaryClass {
    /// Any file system of Hadoop, by the scheme of `binarydao.dir`.
    Hadoop,
    Sql,
}

/// Derives the choices of `doyen.store`, its parser and [`StoreKind::name`] from one table.
macro_rules! metadata_stores {
    ($($name:literal => $variant:ident $(($read_options:path))?,)*) => {
        pub(super) const NAMES: &[&str] = &[$($name),*];

        fn by_name(context: &mut Context<'_>, name: &str) -> StoreKind {
            match name {
                $($name => StoreKind::$variant $(($read_options(context)))?,)*
                _ => unreachable!("the reader has refused `{name}`, which is not in NAMES"),
            }
        }

        impl StoreKind {
            /// The value of `doyen.store` that selects this store.
            #[doc(hidden)]
            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant { .. } => $name,)*
                }
            }
        }
    };
}

metadata_stores! {
    "embedded" => Embedded,
    "zookeeper" => ZooKeeper(zookeeper::options),
    "postgres" => Postgres(postgres::options),
}

impl StoreKind {
    /// Whether it is a service that other hosts can reach too.
    #[doc(hidden)]
    pub const fn is_remote(&self) -> bool {
        match self {
            Self::Embedded => false,
            Self::ZooKeeper(_) | Self::Postgres(_) => true,
        }
    }

    /// The default of `doyen.store-budget`.
    pub(crate) const fn default_budget(&self) -> Option<Budget> {
        match self {
            // Half of ZooKeeper's default heap.
            Self::ZooKeeper(_) => Some(Budget(500 << 20)),
            Self::Embedded | Self::Postgres(_) => None,
        }
    }
}

/// Where records and binaries live.
pub(super) fn stores(context: &mut Context<'_>, cluster: &Cluster) -> (StoreKind, BinaryKind) {
    postgres::hide_passwords(context);
    let store = match context.values.maybe_text(STORE) {
        Some(name) => by_name(context, &name),
        None => {
            let store = by_class(context);
            context
                .report
                .describe_default(STORE, store.name().to_owned());
            store
        }
    };
    let binaries = binaries(context, &store);
    one_host(context, cluster, &store, &binaries);
    (store, binaries)
}

fn by_class(context: &mut Context<'_>) -> StoreKind {
    match context.values.maybe_text(METADATA).as_deref() {
        None => {
            // Release 0.1 used the embedded store with such a file, and its records are there.
            if matches!(
                postgres::jdbc_database(context.values),
                Database::Postgres(_)
            ) {
                let message = format!(
                    "records are in the embedded store: to keep them and the binaries in this \
                     database, set `{METADATA} = {SQL_CLASS}`"
                );
                context.note(JDBC_URL, &message);
            }
            StoreKind::Embedded
        }
        Some(ZOOKEEPER_CLASS) => StoreKind::ZooKeeper(zookeeper::options(context)),
        Some(SQL_CLASS) if has_postgres(context, METADATA, "the embedded store") => {
            StoreKind::Postgres(postgres::options(context))
        }
        Some(SQL_CLASS) => StoreKind::Embedded,
        Some(other) => {
            let message = format!(
                "found `{other}`, expected {ZOOKEEPER_CLASS} or {SQL_CLASS}, or nothing for the \
                 embedded store"
            );
            context.refuse(METADATA, message);
            StoreKind::Embedded
        }
    }
}

/// Whether the SQL class in `key` has PostgreSQL as its database. For an H2 file, notes that the
/// `substitute` is used; other databases are refused.
fn has_postgres(context: &mut Context<'_>, key: &str, substitute: &str) -> bool {
    if context.values.maybe_text(postgres::URL).is_some() {
        return true;
    }
    match postgres::jdbc_database(context.values) {
        Database::Postgres(_) => return true,
        Database::LocalH2 => {
            let message = format!(
                "Doyen uses {substitute} in place of H2; `doyen import` copies the old data"
            );
            context.note(key, &message);
        }
        Database::Other(name) => {
            let message = format!(
                "{JDBC_URL} names {name}, which is not supported: set {} for PostgreSQL, or \
                 `{STORE} = embedded` for one host; `doyen import` copies the old data",
                postgres::URL
            );
            context.refuse(key, message);
        }
    }
    false
}

fn binaries(context: &mut Context<'_>, store: &StoreKind) -> BinaryKind {
    let values = context.values;
    let has_bucket = values.maybe_text(S3_URL).is_some();
    let explicit = values.maybe_text(BINARY_STORE);
    let binaries = match explicit.as_deref() {
        Some("files") => BinaryKind::Files,
        Some("hdfs") => BinaryKind::Hdfs(hdfs::options(context)),
        Some("postgres") => in_postgres(context, store),
        None if !has_bucket => binaries_by_class(context, store),
        _ => BinaryKind::S3(object_stores::s3(context, S3_URL)),
    };
    let name = match &binaries {
        BinaryKind::Files => "files",
        BinaryKind::Hdfs(_) => "hdfs",
        BinaryKind::S3(_) => "s3",
        BinaryKind::Postgres(_) => "postgres",
    };
    if explicit.is_none() {
        let name = name.to_owned();
        context.report.describe_default(BINARY_STORE, name);
    } else if has_bucket && name != "s3" {
        let message = format!("has no effect, since {BINARY_STORE} is {name}");
        context.note(S3_URL, &message);
    }
    binaries
}

fn binaries_by_class(context: &mut Context<'_>, store: &StoreKind) -> BinaryKind {
    let explicit_store = context.values.maybe_text(STORE);
    if explicit_store.as_deref() == Some("embedded") {
        overridden(context);
        return BinaryKind::Files;
    }
    let is_postgres = matches!(store, StoreKind::Postgres(_));
    match binary_class(context) {
        Some(BinaryClass::Hadoop) => match context.values.maybe_text(hdfs::DIR) {
            Some(dir) if Location::is_s3(&dir) => {
                BinaryKind::S3(object_stores::s3(context, hdfs::DIR))
            }
            _ => BinaryKind::Hdfs(hdfs::options(context)),
        },
        Some(BinaryClass::Sql) if has_postgres(context, BINARY, "local files") => {
            in_postgres(context, store)
        }
        // MetaDataSqlDAO chose the database, and spark-jobserver keeps binaries there by default.
        None if is_postgres && explicit_store.is_none() => in_postgres(context, store),
        Some(BinaryClass::Sql) | None => BinaryKind::Files,
    }
}

/// `None` if the key is not set, or is refused.
pub(super) fn binary_class(context: &mut Context<'_>) -> Option<BinaryClass> {
    let class = context.values.maybe_text(BINARY)?;
    match class.strip_prefix("spark.jobserver.io.").unwrap_or(&class) {
        "HdfsBinaryDAO" | "HdfsBinaryObjectsDAO" => Some(BinaryClass::Hadoop),
        "BinarySqlDAO" | "SqlBinaryObjectsDAO" => Some(BinaryClass::Sql),
        _ => {
            let message = format!(
                "found `{class}`, expected spark.jobserver.io.HdfsBinaryObjectsDAO or \
                 spark.jobserver.io.SqlBinaryObjectsDAO; see also {BINARY_STORE}"
            );
            context.refuse(BINARY, message);
            None
        }
    }
}

fn in_postgres(context: &mut Context<'_>, store: &StoreKind) -> BinaryKind {
    BinaryKind::Postgres(match store {
        StoreKind::Postgres(options) => options.clone(),
        StoreKind::Embedded | StoreKind::ZooKeeper(_) => postgres::options(context),
    })
}

/// An explicit `doyen.store = embedded` holds for binaries too.
fn overridden(context: &mut Context<'_>) {
    for key in [METADATA, BINARY] {
        if let Some(class) = context.values.maybe_text(key) {
            let message = format!("{class} is overridden by `doyen.store = embedded`");
            context.note(key, &message);
        }
    }
}

/// Refuses stores on a single host if the servers are on several.
fn one_host(
    context: &mut Context<'_>,
    cluster: &Cluster,
    store: &StoreKind,
    binaries: &BinaryKind,
) {
    let hosts: BTreeSet<&str> = cluster
        .seeds
        .iter()
        .map(|seed| match seed.host() {
            host if is_loopback(host) => "loopback",
            host => host,
        })
        .collect();
    // Setting a folder for binaries declares that all hosts mount it.
    let mut errors = context.report.errors.iter();
    let is_refused = errors.any(|error| error.key.as_deref() == Some(BINARY));
    let is_shared = context.values.maybe_text(BINARIES_DIR).is_some();
    let records = (!store.is_remote()).then_some((
        "records are in the embedded store",
        "`doyen.store = zookeeper`",
    ));
    let objects = (!binaries.is_remote() && !is_refused && !is_shared).then_some((
        "binaries are in local files",
        "`doyen.binaries-dir` to a folder that all of them mount, or \
         `doyen.binary-store` to hdfs, s3 or postgres",
    ));
    let (what, keys): (Vec<_>, Vec<_>) = [records, objects].into_iter().flatten().unzip();
    if hosts.len() > 1 && !what.is_empty() {
        let names: Vec<&str> = hosts.into_iter().collect();
        let message = format!(
            "the servers are on several hosts ({}), but {}, for one host only: set {}, or run all \
             servers on one host",
            names.join(", "),
            what.join(" and "),
            keys.join(" and ")
        );
        context.refuse(MASTERS, message);
    }
}
