//! The files of a session's context that lie in the binary store. They are entries of its
//! class path, which keeps them from the sweep.

use crate::application::{Resource, check_name};
use doyen_core::records::server_state::ClassPathItem;
use serde::{Deserialize, Serialize};
use serde_json::json;

const JARS: &str = "spark.jars";
pub const ARCHIVES: &str = "spark.archives";
/// The setting that links all files of a context into its working folder.
pub const LINK_FILES: &str = "doyen.link-files";

/// One such entry.
#[derive(Serialize, Deserialize)]
pub struct StoredFile {
    pub name: String,
    pub hash: String,
    /// The list of Spark that it belongs to.
    pub setting: String,
    /// The name under which code finds it.
    pub file: String,
    /// The folder that an archive is unpacked into.
    pub alias: Option<String>,
}

impl StoredFile {
    pub fn new(setting: &str, hash: &str, resource: Resource) -> anyhow::Result<Self> {
        // Only YARN knows the alias of a file, so a stored one is renamed instead.
        let (file, alias) = match resource.alias {
            Some(alias) if setting != ARCHIVES => (alias, None),
            alias => (resource.name, alias),
        };
        check_name(&file)?;
        alias.as_deref().map_or(Ok(()), check_name)?;
        Ok(Self {
            name: resource.from,
            hash: hash.to_owned(),
            setting: setting.to_owned(),
            file,
            alias,
        })
    }

    /// `None` for a jar, which is an entry like any other.
    pub fn of(entry: &ClassPathItem) -> Option<Self> {
        Self::deserialize(json!(entry))
            .ok()
            .filter(|file| file.setting != JARS)
    }
}
