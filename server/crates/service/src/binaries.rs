//! Binaries: list, get, upload and delete.

use super::catalog::{change, charged_change};
use super::grants::Kind;
use super::owners::owner_name;
use super::reads::first_record;
use super::{Error, NAME_BYTES_MAX, Service, quotas, upload};
use bytes::Bytes;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::jobs::catalog::{ChangeError, Edit, Requester};
use doyen_core::records::grants::Right;
use doyen_core::records::job::{BinaryRecord, BinaryType, BinaryVersion};
use doyen_core::records::ownership::UploadPolicy;
use doyen_core::store::transaction::Query;
use doyen_core::time::Stamp;
use doyen_support::script;
use futures_util::Stream;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const DELETE_TIMEOUT: Duration = Duration::from_secs(10);

/// What an upload claims to be.
#[derive(Clone, Copy)]
pub struct Format {
    pub binary_type: BinaryType,
    /// Whether it must be a ZIP archive.
    pub is_archive: bool,
}

/// A binary that the caller may see.
pub struct Binary {
    /// `None` if it was uploaded without a login, or by an older release.
    pub owner: Option<String>,
    pub newest: Version,
    /// Newest first.
    pub(crate) earlier: Vec<Version>,
    /// Whether its owner and grants let the caller run it.
    pub may_use: bool,
    /// Whether they let the caller replace or delete it.
    pub may_change: bool,
}

/// One upload of a binary. A job names it by its checksum.
pub struct Version {
    pub sha256: String,
    pub binary_type: BinaryType,
    pub bytes: u64,
    pub uploaded: Stamp,
    pub uploader: Option<String>,
}

impl Binary {
    /// `None` if the caller may not see it.
    fn of(record: &BinaryRecord, policy: UploadPolicy, caller: &Caller) -> Option<Self> {
        let right = policy.right_to(record, caller)?;
        let mut versions = record.uploads().map(|(version, uploader)| Version {
            sha256: version.hash.clone(),
            binary_type: version.binary_type,
            bytes: version.bytes,
            uploaded: version.uploaded,
            uploader,
        });
        Some(Self {
            owner: record.current_owner().as_ref().map(owner_name),
            newest: versions.next()?,
            earlier: versions.collect(),
            may_use: right >= Right::Use,
            may_change: policy.may_change(record, caller),
        })
    }

    /// Newest first.
    pub fn versions(&self) -> impl Iterator<Item = &Version> {
        std::iter::once(&self.newest).chain(&self.earlier)
    }
}

/// A version that was stored.
pub struct StoredVersion {
    pub sha256: String,
    /// Why it may not run.
    pub warning: Option<String>,
}

/// Why a caller gets no binary of a name. Only the audit log may tell the two apart.
pub(super) enum Absence {
    Missing,
    Hidden,
}

impl Absence {
    pub(super) fn error(&self, name: &str, message: String) -> Error {
        let missing = Error::unknown_binary(name, message);
        match self {
            Self::Missing => missing,
            Self::Hidden => missing.of_other_user(),
        }
    }
}

/// The binaries that the caller may see, by name.
pub async fn list(service: &Service, caller: &Caller) -> Result<BTreeMap<String, Binary>, Error> {
    caller.require(Permission::BinariesRead)?;
    let policy = service.extras.upload_policy;
    let all = service.read_folder(service.layout()?.binaries(), "a binary");
    let shown = |record: BinaryRecord| {
        let binary = Binary::of(&record, policy, caller)?;
        Some((record.name, binary))
    };
    Ok(all.await?.into_iter().filter_map(shown).collect())
}

pub async fn get(service: &Service, caller: &Caller, name: &str) -> Result<Binary, Error> {
    caller.require(Permission::BinariesRead)?;
    let record = visible(service, caller, name).await?;
    Binary::of(&record, service.extras.upload_policy, caller)
        .ok_or_else(|| Error::unknown_binary(name, not_found(name)))
}

fn not_found(name: &str) -> String {
    format!("Can't find binary with name {name}")
}

pub(super) async fn visible(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<BinaryRecord, Error> {
    let found = find(service, caller, name).await?;
    let (record, _) = found.map_err(|absent| absent.error(name, not_found(name)))?;
    Ok(record)
}

/// The newest version for a class path of the caller. It waits for the store as a write does.
pub(super) async fn newest(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<Result<BinaryVersion, Absence>, Error> {
    let found = service.patiently(service.settings.operation_timeout, || {
        find(service, caller, name)
    });
    match found.await? {
        Ok((record, Right::See)) => {
            let owner = record.grants().owner(record.owner().unwrap_or_default());
            Err(Kind::Binary.refusal(name, &owner, Right::Use))
        }
        Ok((record, _)) => Ok(record.versions.into_iter().next().ok_or(Absence::Missing)),
        Err(absent) => Ok(Err(absent)),
    }
}

/// A binary, and the caller's right to it.
async fn find(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<Result<(BinaryRecord, Right), Absence>, Error> {
    let key = service.layout()?.binary(name);
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    let Some(found) = first_record::<BinaryRecord>(&snapshot, &[key], "a binary")? else {
        return Ok(Err(Absence::Missing));
    };
    let right = service.extras.upload_policy.right_to(&found.value, caller);
    Ok(right
        .map(|right| (found.value, right))
        .ok_or(Absence::Hidden))
}

/// Refuses a change before its body is read, and with the reason. Core checks again when it commits.
async fn check_may_change(
    service: &Service,
    caller: &Caller,
    name: &str,
    if_hidden: Error,
) -> Result<(), Error> {
    if service.extras.upload_policy == UploadPolicy::Shared {
        return Ok(());
    }
    let found = service.patiently(service.settings.operation_timeout, || {
        find(service, caller, name)
    });
    match found.await? {
        Ok((_, Right::Own)) | Err(Absence::Missing) => Ok(()),
        Err(Absence::Hidden) => Err(if_hidden),
        Ok((record, _)) => Err(match record.current_owner() {
            Some(owner) => Kind::Binary.refusal(name, &owner, Right::Own),
            None => Error::NotAllowed(format!(
                "binary {name} has no owner, so only a user with all-users may replace or delete it"
            )),
        }),
    }
}

fn name_taken(name: &str) -> Error {
    Error::NotAllowed(format!(
        "binary {name} belongs to another user: choose another name"
    ))
}

fn requester(service: &Service, caller: &Caller) -> Option<Requester> {
    let policy = service.extras.upload_policy;
    caller
        .name()
        .map(|_| Requester::new(Box::new(caller.clone()), policy))
}

/// Stores a new version of a binary. `E` is the caller's error, for content that does not arrive.
pub async fn upload<E: From<Error>>(
    service: &Service,
    caller: &Caller,
    name: &str,
    format: Format,
    length: Option<u64>,
    content: impl Stream<Item = Result<Bytes, E>>,
) -> Result<StoredVersion, E> {
    caller
        .require(Permission::BinariesUpload)
        .map_err(Error::from)?;
    service.check_ready()?;
    if name.len() > NAME_BYTES_MAX {
        let length = name.len();
        let text = format!("binary name of {length} bytes is too long: at most {NAME_BYTES_MAX}");
        return Err(Error::Invalid(text).into());
    }
    service.check_budget()?;
    check_may_change(service, caller, name, name_taken(name)).await?;
    let account = quotas::account(service, caller).await?;
    let expected = upload::ExpectedUpload {
        user: caller.name(),
        account: account.as_ref(),
        binary: Some(name),
        length,
        is_archive: format.is_archive,
        is_of_application: false,
    };
    let spooled = upload::spool(service, content, expected).await?;
    let shortest = if format.is_archive { 5 } else { 1 };
    if spooled.bytes < shortest {
        return Err(upload::wrong_format().into());
    }
    let checked = match format.binary_type {
        _ if format.is_archive => Ok(None),
        BinaryType::Executable => script::check_executable(&spooled.head),
        _ => script::check_python(&spooled.head),
    };
    let warning = checked.map_err(|error| Error::Invalid(error.to_string()))?;
    let version = BinaryVersion {
        hash: spooled.hash.clone(),
        binary_type: format.binary_type,
        uploaded: Stamp(0),
        bytes: spooled.bytes,
    };
    let until = Instant::now() + service.settings.operation_timeout;
    upload::store(service, &version.hash, spooled, account.as_ref(), until).await?;
    // A large object may have taken longer than that.
    let left = until.saturating_duration_since(Instant::now());
    let left = left.max(service.settings.short_timeout);
    let sha256 = version.hash.clone();
    let edit = match requester(service, caller) {
        Some(requester) => Edit::upload_binary_as(name.to_owned(), version, requester),
        None => Edit::upload_binary(name.to_owned(), version),
    };
    let changed = charged_change(service, edit, account, left).await?;
    changed.map_err(|failed| match failed.error {
        ChangeError::NotOwner => name_taken(name),
        _ => upload::storage_failure(failed.reason()),
    })?;
    Ok(StoredVersion { sha256, warning })
}

/// Deletes all versions of a binary, unless a job that has not ended uses it.
pub async fn delete(service: &Service, caller: &Caller, name: &str) -> Result<(), Error> {
    caller.require(Permission::BinariesDelete)?;
    service.check_ready()?;
    let missing = || Error::unknown_binary(name, format!("can't find binary with name {name}"));
    check_may_change(service, caller, name, missing().of_other_user()).await?;
    let edit = match requester(service, caller) {
        Some(requester) => Edit::delete_binary_as(name.to_owned(), requester),
        None => Edit::delete_binary(name.to_owned()),
    };
    let Err(failed) = change(service, edit, DELETE_TIMEOUT).await? else {
        return Ok(());
    };
    Err(match failed.error {
        ChangeError::NotFound => missing(),
        ChangeError::NotOwner => missing().of_other_user(),
        ChangeError::InUse(jobs) => {
            let visible = jobs.iter().filter(|(_, user)| caller.may_access(user));
            let mut ids: Vec<&str> = visible.map(|(id, _)| id.as_str()).collect();
            if ids.len() < jobs.len() {
                ids.push("jobs of other users");
            }
            Error::InUse(format!("Binary is in use by job(s): {}", ids.join(", ")))
        }
        ChangeError::Unreadable(reason) | ChangeError::Uncommitted(reason) => {
            match failed.is_in_doubt {
                true => Error::outcome_unknown(
                    format!("unknown: it may have been deleted: {reason}"),
                    1,
                ),
                false => Error::StoreUnavailable(reason),
            }
        }
        _ => {
            tracing::error!(name, "the store did not commit the deletion of a binary");
            Error::Internal("Failed to delete binary due to internal error. Check logs.".to_owned())
        }
    })
}
