//! Binaries: list, get, upload and delete.

use super::catalog::change;
use super::{Error, NAME_BYTES_MAX, Service, upload};
use crate::auth::Permission;
use crate::auth::caller::Caller;
use crate::storage::records::record;
use crate::support::script;
use bytes::Bytes;
use doyen_core::jobs::catalog::{ChangeError, Edit};
use doyen_core::records::job::{BinaryRecord, BinaryType, BinaryVersion};
use doyen_core::store::transaction::Query;
use doyen_core::time::Stamp;
use futures_util::Stream;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const DELETE_TIMEOUT: Duration = Duration::from_secs(10);

/// What an upload claims to be.
#[derive(Clone, Copy)]
pub(crate) struct Format {
    pub(crate) binary_type: BinaryType,
    /// Whether it must be a ZIP archive.
    pub(crate) is_archive: bool,
}

/// The newest version of each binary, by name.
pub(crate) async fn list(
    service: &Service,
    caller: &Caller,
) -> Result<BTreeMap<String, BinaryVersion>, Error> {
    caller.require(Permission::BinariesRead)?;
    let all = service.read_folder(service.layout()?.binaries(), "a binary");
    let newest = |binary: BinaryRecord| Some((binary.name, binary.versions.into_iter().next()?));
    Ok(all.await?.into_iter().filter_map(newest).collect())
}

/// The newest version of a binary.
pub(crate) async fn get(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<BinaryVersion, Error> {
    caller.require(Permission::BinariesRead)?;
    let found = find(service, name).await?;
    found.ok_or_else(|| Error::NotFound(format!("Can't find binary with name {name}")))
}

/// The same for a class path, which waits for the store as a write does.
pub(super) async fn newest(service: &Service, name: &str) -> Result<Option<BinaryVersion>, Error> {
    service
        .patiently(service.settings.gateway_hold, || find(service, name))
        .await
}

async fn find(service: &Service, name: &str) -> Result<Option<BinaryVersion>, Error> {
    let key = service.layout()?.binary(name);
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    let found = record::<BinaryRecord>(&snapshot, &key, "a binary");
    Ok(found.and_then(|found| found.value.versions.into_iter().next()))
}

/// Stores a new version of a binary, and returns a warning if it may not run. `E` is the caller's
/// error, for content that does not arrive.
pub(crate) async fn upload<E: From<Error>>(
    service: &Service,
    caller: &Caller,
    name: &str,
    format: Format,
    content: impl Stream<Item = Result<Bytes, E>>,
) -> Result<Option<String>, E> {
    caller
        .require(Permission::BinariesUpload)
        .map_err(Error::from)?;
    service.check_ready()?;
    if name.len() > NAME_BYTES_MAX {
        let length = name.len();
        let text = format!("binary name of {length} bytes is too long: at most {NAME_BYTES_MAX}");
        return Err(Error::Invalid(text).into());
    }
    let spooled = upload::spool(service, content, format.is_archive).await?;
    let shortest = if format.is_archive { 5 } else { 1 };
    if spooled.bytes < shortest {
        return Err(upload::wrong_format().into());
    }
    let checked = match format.binary_type {
        _ if format.is_archive => Ok(None),
        BinaryType::Executable => script::check_executable(&spooled.head),
        _ => script::check_python(&spooled.head),
    };
    let warning = checked.map_err(Error::Invalid)?;
    let version = BinaryVersion {
        hash: spooled.hash.clone(),
        binary_type: format.binary_type,
        uploaded: Stamp(0),
        bytes: spooled.bytes,
    };
    let until = Instant::now() + service.settings.gateway_hold;
    upload::store(service, &version.hash, spooled, until).await?;
    // A large object may have taken longer than that.
    let left = until.saturating_duration_since(Instant::now());
    let left = left.max(service.settings.short_timeout);
    let changed = change(service, Edit::upload_binary(name.to_owned(), version), left).await?;
    changed.map_err(|failed| upload::storage_failure(failed.reason()))?;
    Ok(warning)
}

/// Deletes all versions of a binary, unless a job that has not ended uses it.
pub(crate) async fn delete(service: &Service, caller: &Caller, name: &str) -> Result<(), Error> {
    caller.require(Permission::BinariesDelete)?;
    service.check_ready()?;
    let edit = Edit::delete_binary(name.to_owned());
    let Err(failed) = change(service, edit, DELETE_TIMEOUT).await? else {
        return Ok(());
    };
    Err(match failed.error {
        ChangeError::NotFound => Error::NotFound(format!("can't find binary with name {name}")),
        ChangeError::InUse(jobs) => {
            let visible = jobs.iter().filter(|(_, user)| caller.may_access(user));
            let mut ids: Vec<&str> = visible.map(|(id, _)| id.as_str()).collect();
            if ids.len() < jobs.len() {
                ids.push("jobs of other users");
            }
            Error::InUse(format!("Binary is in use by job(s): {}", ids.join(", ")))
        }
        ChangeError::Unreadable(reason) => Error::StoreUnavailable(reason),
        _ => {
            tracing::error!(name, "the store did not commit the deletion of a binary");
            Error::Internal("Failed to delete binary due to internal error. Check logs.".to_owned())
        }
    })
}
