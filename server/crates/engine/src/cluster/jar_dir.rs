//! Doyen's jars in `doyen.cluster-mode.jar-dir`, for a standalone cluster.
//!
//! Its master takes no upload, and its workers run whatever a URL gives them. From a directory
//! that they mount, the jars do not cross the staging port (rule M5).

use super::package::sha256_of;
use super::tag_jar;
use crate::managers::manager::Tag;
use doyen_support::errors::named;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tempfile::NamedTempFile;
use url::Url;

/// The jars of one submission. The host jar stays, since JVMs and executors go on reading it.
pub(super) struct SharedJars {
    pub(super) host_url: String,
    pub(super) tag_url: String,
    _tag_jar: NamedTempFile,
}

impl SharedJars {
    pub(super) fn write(folder: &Path, host_jar: &Path, tag: Tag) -> io::Result<Self> {
        let written = || {
            let host = folder.join(format!("doyen-host-{}.jar", sha256_of(host_jar)?));
            if !host.is_file() {
                readable_file(folder, &fs::read(host_jar)?)?.persist(&host)?;
            }
            let tag_jar = readable_file(folder, &tag_jar::of(tag))?;
            Ok(Self {
                host_url: url_of(&host)?,
                tag_url: url_of(tag_jar.path())?,
                _tag_jar: tag_jar,
            })
        };
        written().map_err(|e| named(&e, "cannot write to doyen.cluster-mode.jar-dir,", folder))
    }
}

fn readable_file(folder: &Path, bytes: &[u8]) -> io::Result<NamedTempFile> {
    let mut builder = tempfile::Builder::new();
    let builder = builder.prefix("doyen-launch-").suffix(".jar");
    let file = builder.tempfile_in(folder)?;
    fs::write(file.path(), bytes)?;
    fs::set_permissions(file.path(), Permissions::from_mode(0o644))?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn url_of(file: &Path) -> io::Result<String> {
    let url = Url::from_file_path(file).map(String::from);
    url.map_err(|()| io::Error::other("the path is not absolute"))
}
