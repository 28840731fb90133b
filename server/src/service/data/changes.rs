//! Creates and deletes the records of data files, and answers the failures.

use crate::api::App;
use crate::api::catalog::{FailedChange, change};
use crate::api::format::instant;
use crate::api::reply;
use crate::api::reply::Failure;
use axum::http::StatusCode;
use doyen_core::jobs::catalog::{ChangeError, Changed, Edit};
use doyen_core::records::data::{DATA_FILES_MAX, DataIndex, DataRecord};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;

/// Refuses an upload at the limit, before its body is read.
pub(super) async fn check_room(app: &App) -> Result<(), Failure> {
    let layout = app.layout()?;
    let query = Query::keys([layout.data_index()]);
    let found = app.read_within(query, app.settings.gateway_hold).await?;
    let index = DataIndex::read(&layout, &found).map_err(|error| damaged(&error.to_string()))?;
    index.next_upload().map(drop).ok_or_else(full)
}

/// Records a file whose object is stored, and whose name is its prefix. Returns its whole name.
pub(super) async fn add(app: &App, file: DataRecord) -> Result<String, Failure> {
    let changed = apply(app, Edit::add_data_file(file, instant)).await?;
    Ok(changed.name.unwrap_or_default())
}

/// Deletes these files: first their records, then their objects.
pub(super) async fn remove(app: &App, files: &[(Key, DataRecord)]) -> Result<(), Failure> {
    for files in files.chunks(Edit::DATA_FILES_MAX) {
        let files = files
            .iter()
            .map(|(key, file)| (key.clone(), file.object.clone()));
        let edit = Edit::delete_data_files(files.collect());
        for object in apply(app, edit).await?.released {
            if let Err(error) = app.binaries.delete(&object).await {
                tracing::warn!(%error, "the content of deleted data files stays until it is swept");
                break;
            }
        }
    }
    Ok(())
}

async fn apply(app: &App, edit: Edit) -> Result<Changed, Failure> {
    change(app, edit, app.settings.gateway_hold)
        .await?
        .map_err(failure)
}

fn failure(failed: FailedChange) -> Failure {
    match &failed.error {
        ChangeError::Full => full(),
        ChangeError::Damaged(why) => damaged(why),
        _ if failed.is_in_doubt => {
            let reason = failed.reason();
            let text =
                format!("unknown: the store failed after the write ({reason}); see GET /data");
            reply::unavailable("ERROR", &text, 1).into()
        }
        _ => Failure::StoreAway(failed.reason()),
    }
}

fn full() -> Failure {
    let text = format!("too many data files: at most {DATA_FILES_MAX}; delete some");
    reply::error(StatusCode::INSUFFICIENT_STORAGE, &text).into()
}

fn damaged(why: &str) -> Failure {
    reply::error(StatusCode::INTERNAL_SERVER_ERROR, why).into()
}
