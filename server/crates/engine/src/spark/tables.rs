//! Where a context keeps its tables. This predicts it from settings and files; a running context
//! judges by Spark's effective settings, in `Warehouse.scala`.

use super::{Installation, failed, placed, site_files};
use crate::paths::DriverFolder;
use crate::request_settings::RequestSettings;
use doyen_config::context_settings::HIVE;
use doyen_core::identity::Address;
use doyen_core::jobs::application::is_cluster_mode;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::JobError;
use doyen_jobs::warehouse::{self, wants_hive};
use doyen_stores::binaries::hdfs::hive_properties;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

type Properties = BTreeMap<String, String>;

const REMOTE_METASTORE: [&str; 3] = [
    "hive.metastore.uris",
    "hive.metastore.client.factory.class",
    "hive.imetastoreclient.factory.class",
];

/// How widely a cluster spreads its drivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    /// Or several that share their data directory.
    OneServer,
    OneHost,
    Hosts,
}

impl Spread {
    pub fn of<'a>(servers: impl Iterator<Item = &'a Address>) -> Self {
        let servers: BTreeSet<String> = servers.map(ToString::to_string).collect();
        let hosts = servers.iter().filter_map(|it| Some(it.rsplit_once(':')?.0));
        match (servers.len(), hosts.collect::<BTreeSet<_>>().len()) {
            (_, 2..) => Self::Hosts,
            (2.., _) => Self::OneHost,
            _ => Self::OneServer,
        }
    }

    /// The same for servers that may have the embedded store in this folder: they then all share it.
    #[must_use]
    pub fn in_data_dir(self, data_dir: &Path) -> Self {
        match self {
            Self::OneHost if data_dir.join("store/socket").exists() => Self::OneServer,
            other => other,
        }
    }

    /// The environment variable that passes it to the JVM.
    pub fn variable(self) -> Option<(String, String)> {
        let value = match self {
            Self::OneServer => return None,
            Self::OneHost => "servers",
            Self::Hosts => "hosts",
        };
        Some(("DOYEN_CLUSTER_SPREAD".to_owned(), value.to_owned()))
    }
}

/// Where a catalog or the files of tables are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Memory,
    DriverFolder,
    DataDirectory,
    /// A path of the driver's host, which may be a shared mount.
    LocalPath,
    Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Places {
    pub catalog: Place,
    pub files: Place,
}

impl Places {
    /// The places for a named context with these settings (JSON).
    pub fn predict(
        settings: &str,
        spark: &Installation,
        environment: &Properties,
    ) -> anyhow::Result<Self> {
        let parsed = RequestSettings::of_operator(settings).map_err(anyhow::Error::msg)?;
        let of_spark = placed::properties(&parsed, "", spark, environment)?;
        let hadoop = ["YARN_CONF_DIR", "HADOOP_CONF_DIR"].into_iter();
        let folders = hadoop.filter_map(|name| environment.get(name).map(PathBuf::from));
        let mut is_configured = of_spark.keys().any(|key| key.contains("hive.metastore."));
        let mut all = Properties::new();
        for folder in folders.chain([site_files::folder(&spark.home, environment)]) {
            is_configured |= folder.join("hive-site.xml").is_file();
            let variable = |name: &str| environment.get(name).cloned();
            all.extend(hive_properties(&folder, &variable)?);
        }
        for (key, value) in of_spark {
            let key = key.strip_prefix("spark.hadoop.").unwrap_or(&key);
            all.insert(key.replace("spark.hive.", "hive."), value);
        }
        all.retain(|_, value| !value.is_empty());
        let kind = all.get("spark.sql.catalogImplementation");
        let is_wanted = wants_hive(parsed.for_jobs(), parsed.defaults().turns_on(HIVE));
        let has_hive = kind.map_or(is_wanted, |kind| kind == "hive");
        let default = match has_hive && !is_configured && !is_cluster_mode(settings) {
            true => Place::DataDirectory,
            false => Place::DriverFolder,
        };
        Ok(Self {
            catalog: match has_hive {
                true => metastore(&all).unwrap_or(default),
                false => Place::Memory,
            },
            files: files(&all).unwrap_or(default),
        })
    }
}

/// Hive's folder, by name and owner: only one JVM at a time can open its metastore. A name that is never
/// used again gets none, since no later context would find its tables.
pub(super) fn warehouse(
    folder: &DriverFolder,
    context: &ContextRecord,
    settings: &RequestSettings,
) -> Result<Option<PathBuf>, JobError> {
    // One that has asked for Hive keeps its files, which other catalogs may name.
    let is_of_session =
        warehouse::is_of_livy_session(context) && !wants_hive(settings.for_jobs(), false);
    if context.adhoc || context.is_spare() || is_of_session {
        return Ok(None);
    }
    warehouse::of_owner(&folder.warehouses(), &context.name, &context.user)
        .map(Some)
        .map_err(|error| failed(format!("cannot choose the Hive warehouse: {error}")))
}

/// `None` for Derby's home folder.
fn metastore(all: &Properties) -> Option<Place> {
    if REMOTE_METASTORE.iter().any(|key| all.contains_key(*key)) {
        return Some(Place::Shared);
    }
    let url = all.get("javax.jdo.option.ConnectionURL")?;
    let embedded = url.strip_prefix("jdbc:derby:");
    let Some(name) = embedded.filter(|name| !name.starts_with("//")) else {
        return Some(Place::Shared);
    };
    match name.rsplit(";databaseName=").next()? {
        last if name.starts_with("memory:") || last.starts_with("memory:") => Some(Place::Memory),
        last if last.trim_start_matches("directory:").starts_with('/') => Some(Place::LocalPath),
        _ => None,
    }
}

fn files(all: &Properties) -> Option<Place> {
    let of_hive = all.get("hive.metastore.warehouse.dir");
    let folder = all.get("spark.sql.warehouse.dir").or(of_hive)?;
    let file_system = match folder.contains(":/") {
        true => Some(folder),
        false => all.get("fs.defaultFS"),
    };
    Some(match file_system {
        Some(uri) if !uri.starts_with("file:") => Place::Shared,
        _ if folder.trim_start_matches("file:").starts_with('/') => Place::LocalPath,
        _ => Place::DriverFolder,
    })
}
