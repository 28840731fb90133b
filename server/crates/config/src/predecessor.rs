//! Where a spark-jobserver site keeps its data, as its own configuration file says it.
//!
//! Unlike a server's configuration, this has spark-jobserver's defaults, and only the keys of the
//! stores count. Doyen's keys for logins, such as `doyen.zookeeper.login-file`, apply too.

use super::checks::Context;
use super::defaults;
use super::document::parse_file;
use super::features::object_stores;
use super::report::{ConfigErrors, Report, problem};
use super::stores::jdbc::Database;
use super::stores::{
    BinaryClass, METADATA, SQL_CLASS, ZOOKEEPER_CLASS, binary_class, hdfs, postgres, zookeeper,
};
use super::values::Values;
use doyen_metadata::postgres::PostgresOptions;
use doyen_metadata::zookeeper::ZooKeeperOptions;
use doyen_stores::binaries::hdfs::{HdfsConfigError, HdfsOptions};
use doyen_stores::binaries::s3::{Location, S3Options};
use std::path::{Path, PathBuf};

const CACHE_DIR_DEFAULT: &str = "/tmp/jobserver-dao";

pub struct Predecessor {
    pub metadata: MetadataSource,
    pub binaries: BinarySource,
    /// `daorootdir`: copies of binaries, for as long as the server runs.
    pub cache_dir: PathBuf,
}

pub enum MetadataSource {
    ZooKeeper(Box<ZooKeeperOptions>),
    Postgres(Box<PostgresOptions>),
    /// The name of a database for which there is no client here.
    Unreadable(String),
}

pub enum BinarySource {
    Hdfs(HdfsOptions),
    S3(S3Options),
    Local(PathBuf),
    Postgres(Box<PostgresOptions>),
    Unreadable,
}

impl Predecessor {
    /// Reads the file, or spark-jobserver's defaults, with `KEY=VALUE` laid over it.
    pub fn load(file: Option<&Path>, overrides: &[String]) -> Result<Self, ConfigErrors> {
        let document = parse_file(file, overrides, &defaults::variables())
            .map_err(|(sources, fault)| ConfigErrors(vec![problem(&sources, file, &fault)]))?;
        // What Doyen would refuse of the other keys does not matter here.
        let values = Values::read(Some(&document), &mut Report::default());
        let mut report = Report::default();
        let mut context = Context {
            values: &values,
            report: &mut report,
            is_site_host: true,
        };
        let metadata = metadata(&mut context);
        let binaries = match metadata {
            // Without the hashes in the metadata, no binary can be found.
            MetadataSource::Unreadable(_) => BinarySource::Unreadable,
            _ => binaries(&mut context),
        };
        report.errors.dedup();
        if !report.errors.is_empty() {
            return Err(ConfigErrors(report.errors));
        }
        let cache_dir = values.maybe_text("spark.jobserver.daorootdir");
        Ok(Self {
            metadata,
            binaries,
            cache_dir: cache_dir.unwrap_or(CACHE_DIR_DEFAULT.to_owned()).into(),
        })
    }
}

fn metadata(context: &mut Context<'_>) -> MetadataSource {
    match context.values.maybe_text(METADATA).as_deref() {
        Some(ZOOKEEPER_CLASS) => MetadataSource::ZooKeeper(Box::new(zookeeper::options(context))),
        None | Some(SQL_CLASS) => match postgres::jdbc_database(context.values) {
            Database::Postgres(url) => {
                MetadataSource::Postgres(Box::new(postgres::from_jdbc(context, url)))
            }
            Database::LocalH2 => MetadataSource::Unreadable("H2".to_owned()),
            Database::Other(name) => MetadataSource::Unreadable(name),
        },
        Some(class) => MetadataSource::Unreadable(class.to_owned()),
    }
}

fn binaries(context: &mut Context<'_>) -> BinarySource {
    match (
        binary_class(context),
        postgres::jdbc_database(context.values),
    ) {
        (Some(BinaryClass::Hadoop), _) => folder(context),
        (_, Database::Postgres(url)) => {
            BinarySource::Postgres(Box::new(postgres::from_jdbc(context, url)))
        }
        _ => BinarySource::Unreadable,
    }
}

/// As in Hadoop, a path without a scheme is local unless `fs.defaultFS` says otherwise.
fn folder(context: &mut Context<'_>) -> BinarySource {
    let dir = context.values.maybe_text(hdfs::DIR).unwrap_or_default();
    if Location::is_s3(&dir) {
        return BinarySource::S3(object_stores::s3(context, hdfs::DIR));
    }
    let is_no_hdfs = || {
        matches!(
            HdfsOptions::new(&dir).check(),
            Err(HdfsConfigError::Dir { .. })
        )
    };
    let path = match dir.strip_prefix("file:") {
        Some(path) => path.strip_prefix("//").unwrap_or(path),
        None if dir.starts_with('/') && is_no_hdfs() => &dir,
        None => return BinarySource::Hdfs(hdfs::options(context)),
    };
    if !Path::new(path).is_dir() {
        let message = format!(
            "{path} is not a directory of this host; if it is in HDFS, set HADOOP_CONF_DIR"
        );
        context.refuse(hdfs::DIR, message);
    }
    BinarySource::Local(path.into())
}
