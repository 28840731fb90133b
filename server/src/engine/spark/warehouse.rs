//! Chooses the folder of a context's Hive tables and embedded metastore, by its name and owner.
//!
//! A warehouse is never moved, because its metastore holds absolute paths.

use crate::auth::ANONYMOUS;
use crate::engine::paths::make_private;
use crate::support::hex::hex;
use doyen_core::store::key::escape;
use sha2::{Digest, Sha256};
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

const NAME_BYTES_MAX: usize = 200;

/// `owner` is the context's creator, also after a hand-over.
pub(super) fn of_owner(warehouses: &Path, name: &str, owner: &str) -> io::Result<PathBuf> {
    let name = match escape(name) {
        name if name.len() <= NAME_BYTES_MAX && !name.contains('%') => name,
        _ => hex(&Sha256::digest(name)),
    };
    // No escaped name has a dot.
    let own = warehouses.join(format!("{name}.{}", hex(&Sha256::digest(owner)[..16])));
    let plain = warehouses.join(&name);
    // Outside the warehouses, which the engines' account may write.
    let claims = warehouses.with_file_name("warehouse-owners");
    let has_plain = match read_claim(&claims.join(&name))? {
        Some(claimant) => claimant == owner,
        None if owner == ANONYMOUS => true,
        None if own.try_exists()? || !plain.try_exists()? => false,
        None => {
            make_private(&claims)?;
            claim(&claims, &name, owner)? == owner
        }
    };
    Ok(if has_plain { plain } else { own })
}

fn read_claim(file: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(file) {
        Ok(owner) => Ok(Some(owner.trim_end_matches('\n').to_owned())),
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
    fn each_owner_of_a_name_keeps_a_warehouse_of_their_own() {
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
