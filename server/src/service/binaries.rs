//! `/binaries`: list, get, delete.

use super::App;
use super::access::Caller;
use super::catalog::change;
use super::format::instant;
use super::reader::{record, records};
use super::reply::{self, Failure, Outcome};
use axum::http::StatusCode;
use doyen_core::jobs::catalog::{ChangeError, Edit};
use doyen_core::records::job::{BinaryRecord, BinaryType, BinaryVersion};
use doyen_core::records::transaction::Query;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::time::Duration;

const DELETE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct BinaryReport<'a> {
    app_name: &'a str,
    binary_type: BinaryType,
    upload_time: String,
}

/// `GET /binaries`: the newest version of each.
pub(crate) async fn list(app: &App) -> Outcome {
    let folder = app.layout()?.binaries();
    let snapshot = app
        .read(Query::default().with_folder(folder.clone()))
        .await?;
    let mut all = Map::new();
    for binary in records::<BinaryRecord>(&snapshot, &folder, "a binary") {
        if let Some(newest) = binary.versions.first() {
            let shown = json!({
                "binary-type": newest.binary_type,
                "upload-time": instant(newest.uploaded),
            });
            all.insert(binary.name, shown);
        }
    }
    Ok(reply::json(StatusCode::OK, &Value::Object(all)))
}

/// `GET /binaries/<name>`: its newest version.
pub(crate) async fn get(app: &App, name: &str) -> Outcome {
    let key = app.layout()?.binary(name);
    let snapshot = app.read(Query::keys([key.clone()])).await?;
    let found = record::<BinaryRecord>(&snapshot, &key, "a binary");
    let Some(newest) = found
        .as_ref()
        .and_then(|found| found.value.versions.first())
    else {
        let text = format!("Can't find binary with name {name}");
        return Ok(reply::error(StatusCode::NOT_FOUND, &text));
    };
    let report = BinaryReport {
        app_name: name,
        binary_type: newest.binary_type,
        upload_time: instant(newest.uploaded),
    };
    Ok(reply::json(StatusCode::OK, &report))
}

/// The newest version of a binary, for the class path of a job.
pub(crate) async fn newest(app: &App, name: &str) -> Result<Option<BinaryVersion>, Failure> {
    let key = app.layout()?.binary(name);
    let bound = app.settings.gateway_hold;
    let snapshot = app.read_within(Query::keys([key.clone()]), bound).await?;
    let found = record::<BinaryRecord>(&snapshot, &key, "a binary");
    Ok(found.and_then(|found| found.value.versions.into_iter().next()))
}

/// `DELETE /binaries/<name>`: all its versions, unless a job that is not final uses it.
pub(crate) async fn delete(app: &App, caller: &Caller, name: &str) -> Outcome {
    app.check_ready()?;
    let edit = Edit::delete_binary(name.to_owned());
    let Err(failed) = change(app, edit, DELETE_TIMEOUT).await? else {
        return Ok(reply::success(StatusCode::OK, None));
    };
    let (status, text) = match failed.error {
        ChangeError::NotFound => (
            StatusCode::NOT_FOUND,
            format!("can't find binary with name {name}"),
        ),
        ChangeError::InUse(jobs) => {
            let visible = jobs.iter().filter(|(_, user)| caller.may_access(user));
            let mut ids: Vec<&str> = visible.map(|(id, _)| id.as_str()).collect();
            if ids.len() < jobs.len() {
                ids.push("jobs of other users");
            }
            (
                StatusCode::FORBIDDEN,
                format!("Binary is in use by job(s): {}", ids.join(", ")),
            )
        }
        ChangeError::Unreadable(reason) => return Err(Failure::StoreAway(reason)),
        _ => {
            tracing::error!(name, "the store did not commit the deletion of a binary");
            let text = "Failed to delete binary due to internal error. Check logs.";
            (StatusCode::INTERNAL_SERVER_ERROR, text.to_owned())
        }
    };
    Ok(reply::error(status, &text))
}
