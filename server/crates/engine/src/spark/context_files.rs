//! The files of a session's context that lie in the binary store. They are entries of its
//! `doyen.class-path`, which keeps them from the sweep.

use super::{PACKAGE, failed};
use crate::application::{Resource, check_name};
use crate::base::EngineBase;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobError};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

const JARS: &str = "spark.jars";
pub const ARCHIVES: &str = "spark.archives";
/// The setting that links all files of a context into its working folder.
pub const LINK_FILES: &str = "doyen.link-files";

/// One such entry.
#[derive(Serialize, Deserialize)]
pub struct StoredFile {
    name: String,
    hash: String,
    /// The list of Spark that it belongs to.
    setting: String,
    /// The name under which code finds it.
    pub file: String,
    /// The folder that an archive is unpacked into.
    alias: Option<String>,
}

impl StoredFile {
    pub fn new(setting: &str, hash: &str, resource: Resource) -> Result<Self, String> {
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
    pub(super) fn of(entry: &Value) -> Option<Self> {
        (Self::deserialize(entry).ok()).filter(|file| file.setting != JARS)
    }
}

/// Fetches them into the working folder; returns their paths by Spark's settings.
pub(super) async fn fetch(base: &EngineBase) -> Result<BTreeMap<String, String>, JobError> {
    let entries = (base.settings.get("doyen.class-path")).and_then(Value::as_array);
    let files: Vec<StoredFile> =
        (entries.into_iter().flatten().filter_map(StoredFile::of)).collect();
    let mut lists = BTreeMap::<String, Vec<String>>::new();
    for mut file in files {
        check_name(&file.file).map_err(failed)?;
        if file.setting == ARCHIVES && file.alias.as_ref() == Some(&file.file) {
            // The folder with its content gets this name.
            file.file.insert_str(0, "packed-");
        }
        let entry = ClassPathEntry {
            name: file.name,
            binary_type: BinaryType::Uri,
            hash: Some(file.hash),
        };
        let fetched = base.setup.binaries.fetch(&entry).await?;
        let copy = (base.copies).of(fetched, &entry, base.context.id.as_str(), &PACKAGE);
        let (copy, link) = (copy.await?.keep(), base.folder.work().join(&file.file));
        let _ = std::fs::remove_file(&link);
        std::fs::hard_link(copy, &link)
            .map_err(|error| failed(format!("cannot make {}: {error}", link.display())))?;
        let alias = file.alias.map(|alias| format!("#{alias}"));
        let path = format!("{}{}", link.display(), alias.unwrap_or_default());
        lists.entry(file.setting).or_default().push(path);
    }
    let joined = |(setting, paths): (String, Vec<String>)| (setting, paths.join(","));
    Ok(lists.into_iter().map(joined).collect())
}
