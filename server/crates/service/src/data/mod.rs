//! Data files, which clients upload for jobs. Their records are in the metadata store and their
//! content is in the binary store, so every server serves every file.

mod changes;

use super::grants::Kind;
use super::reads::first_record;
use super::{Error, Service, quotas, upload};
use bytes::Bytes;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::jobs::reset::may_reset;
use doyen_core::records::data::{DATA_OBJECT, DataRecord};
use doyen_core::records::grants::Right;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;
use doyen_runtime::store::{BinaryError, Content};
use doyen_stores::records::record;
use futures_util::{Stream, StreamExt, stream};
use std::sync::Arc;
use std::time::Instant;

/// With the upload time it stays below the 255 bytes of a file name.
const PREFIX_BYTES_MAX: usize = 200;
const PAGE_RECORDS: usize = 1_000;

/// The files that the caller may see, oldest first.
pub async fn list(service: &Service, caller: &Caller) -> Result<Vec<DataRecord>, Error> {
    caller.require(Permission::DataRead)?;
    let files = all(service, caller, Right::See).await?;
    Ok(files.into_iter().map(|(_, file)| file).collect())
}

/// The checksum of a file, with which the name of its object begins.
pub fn sha256(file: &DataRecord) -> &str {
    file.object.split('-').next().unwrap_or_default()
}

/// The record of a file that the caller may see.
pub async fn describe(service: &Service, caller: &Caller, name: &str) -> Result<DataRecord, Error> {
    caller.require(Permission::DataRead)?;
    Ok(find(service, caller, name, Right::See).await?.1)
}

/// Stores a file, and returns its name. `E` is the API's error, for content that does not arrive.
pub async fn upload<E: From<Error>>(
    service: &Service,
    caller: &Caller,
    prefix: &str,
    length: Option<u64>,
    content: impl Stream<Item = Result<Bytes, E>>,
) -> Result<String, E> {
    caller
        .require(Permission::DataUpload)
        .map_err(Error::from)?;
    service.check_ready()?;
    check_prefix(prefix)?;
    service.check_budget()?;
    changes::check_room(service).await?;
    let account = quotas::account(service, caller).await?;
    let expected = upload::ExpectedUpload {
        user: caller.name(),
        account: account.as_ref(),
        binary: None,
        length,
        is_archive: false,
        is_of_application: false,
    };
    let spooled = upload::spool(service, content, expected).await?;
    let object = format!("{}-{DATA_OBJECT}{}", spooled.hash, uuid::Uuid::now_v7());
    let user = caller.owner().to_owned();
    let file = DataRecord::new(prefix.to_owned(), object, spooled.bytes, user);
    let until = Instant::now() + service.settings.operation_timeout;
    upload::store(service, &file.object, spooled, account.as_ref(), until).await?;
    Ok(changes::add(service, file, account).await?)
}

/// Clients may use a name as that of a local file, so it must not read as a path.
fn check_prefix(prefix: &str) -> Result<(), Error> {
    let is_forbidden = |c: char| c == '/' || c == '\\' || c.is_control();
    let why = if prefix.is_empty() || prefix.len() > PREFIX_BYTES_MAX {
        format!("A name has 1 to {PREFIX_BYTES_MAX} bytes.")
    } else if prefix.contains("..") || prefix.contains(is_forbidden) {
        "A name must not contain `..`, slashes or control characters.".to_owned()
    } else {
        return Ok(());
    };
    let shown = &prefix[..prefix.floor_char_boundary(PREFIX_BYTES_MAX)];
    Err(Error::Invalid(format!(
        "Failed to store data file '{shown}'. {why}"
    )))
}

/// The length of a file, and its content.
pub async fn read(service: &Service, caller: &Caller, name: &str) -> Result<(u64, Content), Error> {
    caller.require(Permission::DataRead)?;
    let (_, file) = find(service, caller, name, Right::Use).await?;
    match service.binaries.get(&file.object).await {
        Ok(content) => Ok((file.bytes, one_piece_behind(content).boxed())),
        Err(error @ BinaryError::NotFound(_)) => {
            // It may have been deleted just now.
            find(service, caller, name, Right::Use).await?;
            let text = format!("the content of data file {name} is lost: {error}; upload it again");
            Err(Error::Internal(text))
        }
        Err(error) => Err(Error::StoreUnavailable(error.to_string())),
    }
}

/// Damage shows only after the last piece. That piece is held back until then, or the client would
/// have its full length and take the file for whole.
fn one_piece_behind(content: Content) -> impl Stream<Item = Result<Bytes, BinaryError>> {
    let pieces = content.map(Some).chain(stream::iter([None]));
    pieces.scan(Bytes::new(), |held, piece| {
        let piece = piece.unwrap_or_else(|| Ok(Bytes::new()));
        let earlier = std::mem::take(held);
        std::future::ready(Some(piece.map(|piece| {
            *held = piece;
            earlier
        })))
    })
}

pub async fn delete(service: &Service, caller: &Caller, name: &str) -> Result<(), Error> {
    caller.require(Permission::DataDelete)?;
    service.check_ready()?;
    let (key, file) = find(service, caller, name, Right::Own).await?;
    changes::remove_one(service, caller, key, file).await
}

/// Finds all files of the caller. The future that it returns deletes them.
pub async fn reset(
    service: &Arc<Service>,
    caller: &Caller,
) -> Result<impl Future<Output = Result<(), Error>> + use<>, Error> {
    caller.require(Permission::DataReset)?;
    service.check_ready()?;
    let files = service.patiently(service.settings.operation_timeout, || {
        all(service, caller, Right::Own)
    });
    let mut files = files.await?;
    files.retain(|(_, file)| may_reset(caller, &file.current_owner()));
    let service = Arc::clone(service);
    let caller = caller.clone();
    Ok(async move { changes::remove(&service, &caller, &files).await })
}

pub(super) async fn find(
    service: &Service,
    caller: &Caller,
    name: &str,
    needed: Right,
) -> Result<(Key, DataRecord), Error> {
    let missing = || Error::not_found(format!("No such data file {name}"));
    let key = service.layout()?.data_file(name).ok_or_else(missing)?;
    let query = Query::keys([key.clone()]);
    let snapshot = service
        .read_within(query, service.settings.short_timeout)
        .await?;
    let file =
        first_record::<DataRecord>(&snapshot, &[&key], "a data file")?.map(|file| file.value);
    let file = file.filter(|file| file.name == name).ok_or_else(missing)?;
    check_right(caller, &file, needed, missing)?;
    Ok((key, file))
}

pub fn right_to(caller: &Caller, file: &DataRecord) -> Option<Right> {
    let grants = file.grants();
    let granted = || grants.right_of(&file.user, caller);
    caller.right_to(&grants.owner(&file.user)).or_else(granted)
}

/// A caller without any right gets the error for a missing file.
pub(super) fn check_right(
    caller: &Caller,
    file: &DataRecord,
    needed: Right,
    missing: impl FnOnce() -> Error,
) -> Result<(), Error> {
    match right_to(caller, file) {
        Some(right) if right >= needed => Ok(()),
        Some(_) => Err(Kind::DataFile.refusal(&file.name, &file.current_owner(), needed)),
        None => Err(missing().of_other_user()),
    }
}

/// All files to which the caller has this right.
async fn all(
    service: &Service,
    caller: &Caller,
    needed: Right,
) -> Result<Vec<(Key, DataRecord)>, Error> {
    let folder = service.layout()?.data_files();
    let mut files = Vec::new();
    let mut next = Some(Query::default().with_page(folder.clone(), PAGE_RECORDS));
    while let Some(query) = next {
        let snapshot = service.read(query.clone()).await?;
        for (key, _) in snapshot.in_folder(&folder) {
            let file = record::<DataRecord>(&snapshot, key, "a data file");
            files.extend(file.map(|file| (key.clone(), file.value)));
        }
        next = query.next_pages(&snapshot);
    }
    files.retain(|(_, file)| right_to(caller, file) >= Some(needed));
    Ok(files)
}
