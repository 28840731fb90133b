//! Creates and deletes the records of data files.

use crate::catalog::{FailedChange, change, charged_change};
use crate::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_core::jobs::catalog::{ChangeError, Changed, Edit};
use doyen_core::records::data::{DATA_FILES_MAX, DataIndex, DataRecord};
use doyen_core::records::quota::Account;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;
use doyen_support::time::instant;

/// Refuses an upload at the limit, before its body is read.
pub(super) async fn check_room(service: &Service) -> Result<(), Error> {
    let layout = service.layout()?;
    let query = Query::keys([layout.data_index()]);
    let snapshot = service
        .read_within(query, service.settings.operation_timeout)
        .await?;
    let index =
        DataIndex::read(&layout, &snapshot).map_err(|error| Error::Internal(error.to_string()))?;
    index.next_upload().map(drop).ok_or_else(full)
}

/// Records a file whose object is stored, and whose name is its prefix. Returns its whole name.
pub(super) async fn add(
    service: &Service,
    file: DataRecord,
    account: Option<Account>,
) -> Result<String, Error> {
    let object = file.object.clone();
    let changed = apply(service, Edit::add_data_file(file, instant), account).await;
    if matches!(changed, Err(Error::QuotaExceeded(_)))
        && let Err(error) = service.binaries.delete(&object).await
    {
        tracing::warn!(%error, "the content of a refused data file stays until it is swept");
    }
    let unnamed = || Error::Internal("the data file was stored without a name".to_owned());
    changed?.name.ok_or_else(unnamed)
}

/// Deletes these files: first their records, then their objects.
pub(super) async fn remove(
    service: &Service,
    caller: &Caller,
    files: &[(Key, DataRecord)],
) -> Result<(), Error> {
    for files in files.chunks(Edit::DATA_FILES_MAX) {
        let files = files
            .iter()
            .map(|(key, file)| (key.clone(), file.object.clone()));
        let edit = Edit::delete_data_files(files.collect()).of_own_files(Box::new(caller.clone()));
        release(service, apply(service, edit, None).await?).await;
    }
    Ok(())
}

/// The same for one file, which is not found if another request has deleted it meanwhile.
pub(super) async fn remove_one(
    service: &Service,
    caller: &Caller,
    key: Key,
    file: DataRecord,
) -> Result<(), Error> {
    let edit = Edit::delete_data_file(key, file.object).of_own_files(Box::new(caller.clone()));
    let changed = change(service, edit, service.settings.operation_timeout).await?;
    let changed = changed.map_err(|failed| match failed.error {
        ChangeError::NotFound => Error::not_found(format!("No such data file {}", file.name)),
        _ => failure(failed),
    })?;
    release(service, changed).await;
    Ok(())
}

async fn release(service: &Service, changed: Changed) {
    for object in changed.released {
        if let Err(error) = service.binaries.delete(&object).await {
            tracing::warn!(%error, "the content of deleted data files stays until it is swept");
            break;
        }
    }
}

async fn apply(service: &Service, edit: Edit, account: Option<Account>) -> Result<Changed, Error> {
    charged_change(service, edit, account, service.settings.operation_timeout)
        .await?
        .map_err(failure)
}

fn failure(failed: FailedChange) -> Error {
    match &failed.error {
        ChangeError::Full => full(),
        ChangeError::NotOwner => {
            Error::NotAllowed("a data file was handed over to another owner just now".to_owned())
        }
        ChangeError::Damaged(why) => Error::Internal(why.clone()),
        _ if failed.is_in_doubt => {
            let reason = failed.reason();
            let text =
                format!("unknown: the store failed after the write ({reason}); see GET /data");
            Error::outcome_unknown(text, 1)
        }
        _ => Error::StoreUnavailable(failed.reason()),
    }
}

fn full() -> Error {
    let text = format!("too many data files: at most {DATA_FILES_MAX}; delete some");
    Error::Full(text)
}
