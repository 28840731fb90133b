//! With `doyen.access.uploads = private`: checks the data files and the files of applications that a
//! request names.
//!
//! Code that works out a data file's name at run time gets the file only if its user owns it or has
//! a personal grant. That check is for the whole context: each job can read what the context or any
//! of its unfinished jobs may read. Servers make it for a relayed driver. A driver with direct
//! access makes it itself, by the setting at its start, and in cluster mode not at all.

use super::catalog::charged_change;
use super::reads::first_record;
use super::{Error, Service, data, upload};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::jobs::catalog::Edit;
use doyen_core::records::data::DataRecord;
use doyen_core::records::grants::Right;
use doyen_core::records::ownership::UploadPolicy;
use doyen_core::records::quota::Account;
use doyen_core::records::uploads::UploadsRecord;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;
use std::collections::BTreeMap;

const FILES_PER_READ: usize = 64;

pub(super) fn are_checked_for(service: &Service, caller: &Caller) -> bool {
    service.extras.upload_policy == UploadPolicy::Private && !caller.has(Permission::AllUsers)
}

/// Refuses a job's configuration that names a data file which the caller may not use. A driver relies
/// on this: it serves every file that the configuration of one of its jobs names.
pub(super) async fn check_config(
    service: &Service,
    caller: &Caller,
    text: &str,
) -> Result<(), Error> {
    if !are_checked_for(service, caller) {
        return Ok(());
    }
    check_data_files(service, caller, service.layout()?.data_files_in(text)).await
}

/// The same for a context's settings, but for the files that the server's own file names.
pub(super) async fn check_settings(
    service: &Service,
    caller: &Caller,
    text: &str,
) -> Result<(), Error> {
    if !are_checked_for(service, caller) {
        return Ok(());
    }
    let layout = service.layout()?;
    let defaults = service.settings.context_defaults.to_string();
    let mut named = layout.data_files_in(text);
    let configured = layout.data_files_in(&defaults);
    named.retain(|key, _| !configured.contains_key(key));
    check_data_files(service, caller, named).await
}

async fn check_data_files(
    service: &Service,
    caller: &Caller,
    named: BTreeMap<Key, &str>,
) -> Result<(), Error> {
    let named = Vec::from_iter(named);
    for named in named.chunks(FILES_PER_READ) {
        let query = Query::keys(named.iter().map(|(key, _)| key.clone()));
        let snapshot = service.read_within(query, service.settings.operation_timeout);
        let snapshot = snapshot.await?;
        for (key, end) in named {
            let missing = || {
                Error::not_found(format!(
                    "the request names a data file that ends with {end}, and you have no such \
                     file: GET /data lists yours"
                ))
            };
            let file = first_record::<DataRecord>(&snapshot, &[key], "a data file")?
                .ok_or_else(missing)?;
            data::check_right(caller, &file.value, Right::Use, missing)?;
        }
    }
    Ok(())
}

/// Makes the caller an owner of a stored file of an application. This is done under every policy, so
/// that a file stays usable when the policy changes.
pub(super) async fn record_owner(
    service: &Service,
    caller: &Caller,
    hash: &str,
    bytes: u64,
    account: Option<Account>,
) -> Result<(), Error> {
    let Some(user) = caller.name() else {
        return Ok(());
    };
    let edit = Edit::add_application_file(user.to_owned(), hash.to_owned(), bytes);
    let changed =
        charged_change(service, edit, account, service.settings.operation_timeout).await?;
    changed.map_err(|failed| upload::storage_failure(failed.reason()))?;
    Ok(())
}

/// Refuses a file of an application unless the caller has uploaded that content.
pub(super) async fn check_owner(
    service: &Service,
    caller: &Caller,
    name: &str,
    hash: &str,
) -> Result<(), Error> {
    if !are_checked_for(service, caller) {
        return Ok(());
    }
    let key = service.layout()?.uploads_of(caller.owner());
    let snapshot = service.read_within(
        Query::keys([key.clone()]),
        service.settings.operation_timeout,
    );
    let snapshot = snapshot.await?;
    let own = first_record::<UploadsRecord>(&snapshot, &[key], "a user's uploads")?;
    match own.is_some_and(|own| {
        own.value
            .current(snapshot.stamp)
            .any(|file| file.hash == hash)
    }) {
        true => Ok(()),
        false => Err(Error::not_found(format!(
            "{name} is not among the files that you uploaded in the last day: upload it again"
        ))
        .of_other_user()),
    }
}
