//! Lists and deletes the files that a user has uploaded for applications.

use super::catalog::change;
use super::reads::first_record;
use super::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::jobs::catalog::{ChangeError, Edit};
use doyen_core::records::uploads::{UploadedFile, UploadsRecord};
use doyen_core::store::transaction::Query;

/// The caller's files of the last day, newest first.
pub async fn list(service: &Service, caller: &Caller) -> Result<Vec<UploadedFile>, Error> {
    caller.require(Permission::BinariesRead)?;
    let key = service.layout()?.uploads_of(caller.owner());
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    let own = first_record::<UploadsRecord>(&snapshot, &[key], "a user's uploads")?;
    let files = own.iter().flat_map(|own| own.value.current(snapshot.stamp));
    Ok(files.cloned().collect())
}

/// Deletes one of them. Jobs that use it keep its content.
pub async fn delete(service: &Service, caller: &Caller, sha256: &str) -> Result<(), Error> {
    caller.require(Permission::BinariesDelete)?;
    service.check_ready()?;
    let edit = Edit::delete_application_file(caller.owner().to_owned(), sha256.to_owned());
    let Err(failed) = change(service, edit, service.settings.operation_timeout).await? else {
        return Ok(());
    };
    Err(match failed.error {
        ChangeError::NotFound => Error::not_found(
            "you have no file with this sha256: GET /applications/files lists yours",
        ),
        ChangeError::Damaged(why) => Error::Internal(why),
        _ if failed.is_in_doubt => {
            let reason = failed.reason();
            Error::outcome_unknown(format!("unknown: it may have been deleted: {reason}"), 1)
        }
        _ => Error::StoreUnavailable(failed.reason()),
    })
}
