//! Chooses the folder of a context's Hive tables and embedded metastore, by its name and owner.
//!
//! A warehouse is never moved, because its metastore holds absolute paths.
//!
//! The folder is `NAME.DIGEST`, with a digest of the creator, or `NAME` for a context without an
//! owner. A name with other characters than letters, digits, `-` and `_` is replaced by its
//! SHA-256.

use crate::settings::Settings;
use doyen_auth::ANONYMOUS;
use doyen_auth::engine_user::make_private;
use doyen_core::jobs::application::is_cluster_mode;
use doyen_core::records::context::ContextRecord;
use doyen_core::store::key::escape;
use doyen_support::hex::hex;
use sha2::{Digest, Sha256};
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// The folder of Hive's warehouses in the data directory.
pub const WAREHOUSES: &str = "warehouse";
const NAME_BYTES_MAX: usize = 200;

/// The warehouses of one host, as its server sees them.
#[derive(Clone, Debug)]
pub struct Warehouses(PathBuf);

impl Warehouses {
    pub fn of(data_dir: &Path) -> Self {
        Self(data_dir.join(WAREHOUSES))
    }

    /// The names whose folder says nothing about its owner, and has no claim.
    pub fn unclaimed(&self) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let folder = entry?.file_name().to_string_lossy().into_owned();
            if !folder.contains('.') && read_claim(&claims(&self.0).join(&folder))?.is_none() {
                names.push(folder);
            }
        }
        Ok(names)
    }

    /// Keeps the folder of this name for an owner, unless it has a claim.
    pub fn claim(&self, name: &str, owner: &str) -> io::Result<()> {
        claim(&claims(&self.0), &folder_name(name), owner).map(drop)
    }
}

/// Whether a context with these settings (JSON) has a warehouse here, unless Spark has a `hive-site.xml`.
pub fn may_use_one(settings: &str, is_default: bool) -> bool {
    let parsed = Settings::parse(settings);
    parsed.is_ok_and(|parsed| wants_hive(&parsed, is_default)) && !is_cluster_mode(settings)
}

/// `is_default`: the context's defaults turn Hive on. So do spark-jobserver's factories.
pub fn wants_hive(settings: &Settings, is_default: bool) -> bool {
    const HIVE: &str = "spark.session.hive.enabled";
    const FACTORY: &str = "context-factory";
    let has_factory = settings.get(FACTORY).is_some() && !settings.state().is_defaulted(FACTORY);
    settings.flag(HIVE) || ((is_default || has_factory) && settings.get(HIVE).is_none())
}

/// Whether Livy's API has named this context for one session: `[USER~]livy-session-NUMBER-RANDOM`.
pub fn is_of_livy_session(context: &ContextRecord) -> bool {
    let name = context.name.rsplit('~').next().unwrap_or_default();
    let rest = name.strip_prefix("livy-session-");
    let parts = rest.and_then(|rest| rest.split_once('-'));
    parts.is_some_and(|(number, _)| number.parse::<u32>().is_ok())
}

/// It is also the context's name, unless that is long or has special characters.
pub fn folder_name(name: &str) -> String {
    match escape(name) {
        name if name.len() <= NAME_BYTES_MAX && !name.contains('%') => name,
        _ => hex(&Sha256::digest(name)),
    }
}

/// Outside the warehouses, which the engines' account may write.
fn claims(warehouses: &Path) -> PathBuf {
    warehouses.with_file_name("warehouse-owners")
}

/// `owner` is the context's creator, also after a transfer.
pub fn of_owner(warehouses: &Path, name: &str, owner: &str) -> io::Result<PathBuf> {
    let name = folder_name(name);
    // No escaped name has a dot.
    let own = warehouses.join(format!("{name}.{}", hex(&Sha256::digest(owner)[..16])));
    let plain = warehouses.join(&name);
    let claims = claims(warehouses);
    let has_plain = match read_claim(&claims.join(&name))? {
        Some(claimant) => claimant == owner,
        None if owner == ANONYMOUS => true,
        None if own.try_exists()? || !plain.try_exists()? => false,
        None => claim(&claims, &name, owner)? == owner,
    };
    Ok(if has_plain { plain } else { own })
}

fn read_claim(file: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(file) {
        Ok(owner) => Ok(Some(owner.trim_start_matches('\u{feff}').trim().to_owned())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Records the owner unless one is recorded, and returns the recorded one.
fn claim(folder: &Path, name: &str, owner: &str) -> io::Result<String> {
    let path = folder.join(name);
    if let Some(claimant) = read_claim(&path)? {
        return Ok(claimant);
    }
    make_private(folder)?;
    let mut file = NamedTempFile::new_in(folder)?;
    writeln!(file, "{owner}")?;
    file.as_file().sync_all()?;
    file.persist_noclobber(path)?;
    Ok(owner.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_warehouse_per_owner() {
        for existed in [false, true] {
            let data = tempfile::tempdir().unwrap();
            let plain = data.path().join("warehouse/etl");
            let open = |owner| {
                let folder = of_owner(&data.path().join("warehouse"), "etl", owner).unwrap();
                fs::create_dir_all(&folder).unwrap();
                folder
            };
            if existed {
                assert_eq!(open(ANONYMOUS), plain);
            }
            let [ann, bob, site] = ["ann", "bob", ANONYMOUS].map(open);
            assert!(ann != bob && ann != site && bob != site);
            assert_eq!(&plain, if existed { &ann } else { &site });
            assert_eq!(["ann", "bob", ANONYMOUS].map(open), [ann, bob, site]);
        }
    }
}
