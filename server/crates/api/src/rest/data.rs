//! `/data`.

use crate::App;
use crate::description::common::name;
use crate::description::{Description, JSON, TEXT, array, binary, schema, string};
use crate::http::body::{BodyReader, announced};
use crate::http::error_code::ErrorCode;
use crate::http::reply::{self, Outcome, Refusal};
use crate::http::request::ApiRequest;
use axum::body::{Body, Bytes};
use axum::http::header::{
    CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use doyen_auth::caller::other_creator;
use doyen_service::owners::owner_name;
use doyen_service::{Error, data};
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

const BYTES: &str = "application/octet-stream";

/// A data file was stored.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct StoredData {
    pub result: DataFile,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct DataFile {
    /// The name to read or delete it by.
    pub filename: String,
}

/// A data file in a list.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ListedData {
    pub name: String,
    /// A user, or `role:` and a role.
    pub owner: String,
    /// Who created it, if that is not its owner. It counts for their quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub creator: Option<String>,
    pub bytes: u64,
    pub sha256: String,
}

pub(super) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let has_details = super::wants_details(request)?;
    let files = data::list(&app.service, &request.caller).await?;
    if !has_details {
        let names: Vec<&str> = files.iter().map(|file| file.name.as_str()).collect();
        return Ok(reply::json(StatusCode::OK, &names));
    }
    let entries = files.iter().map(|file| ListedData {
        name: file.name.clone(),
        owner: owner_name(&file.current_owner()),
        creator: other_creator(&file.user, &file.current_owner()).map(str::to_owned),
        bytes: file.bytes,
        sha256: data::sha256(file).to_owned(),
    });
    Ok(reply::json(StatusCode::OK, &entries.collect::<Vec<_>>()))
}

pub(super) async fn upload(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let content = BodyReader::upload(app, request, body)?.into_stream();
    let prefix = request.segment(1);
    let length = announced(&request.headers);
    let filename = data::upload(&app.service, &request.caller, prefix, length, content).await?;
    let result = DataFile { filename };
    Ok(reply::json(StatusCode::OK, &StoredData { result }))
}

pub(super) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let (length, content) = data::read(&app.service, &request.caller, request.segment(1)).await?;
    let mut response = Response::new(Body::from_stream(content));
    let headers = response.headers_mut();
    headers.insert(CONTENT_LENGTH, length.into());
    // A browser must not run an upload as a page of this server.
    for (header, value) in [
        (CONTENT_TYPE, BYTES),
        (CONTENT_DISPOSITION, "attachment"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        headers.insert(header, HeaderValue::from_static(value));
    }
    Ok(response)
}

pub(super) async fn delete(app: &App, request: &ApiRequest) -> Outcome {
    let name = request.segment(1);
    let missing = || {
        let text = format!("Unable to delete data file '{name}'. GET /data lists the names.");
        ErrorCode::NotFound.mark(reply::error(StatusCode::BAD_REQUEST, &text))
    };
    match data::delete(&app.service, &request.caller, name).await {
        // As in spark-jobserver: labelled as JSON, which it is not.
        Ok(()) => Ok(reply::json_bytes(StatusCode::OK, Bytes::from_static(b"OK"))),
        Err(Error::NotFound(_)) => Ok(missing()),
        Err(Error::NotTheOwner(_)) => Ok(Refusal::of_other_user(missing())),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn reset(app: &App, request: &ApiRequest) -> Outcome {
    let sync = request.query.boolean("sync")?.unwrap_or(true);
    let deletion = match request.query.get("reset") {
        Some("reboot") => data::reset(&app.service, &request.caller).await?,
        // As in spark-jobserver.
        Some(_) => return Ok(reply::text(StatusCode::OK, "ERROR")),
        None => return super::missing_reset(),
    };
    if sync {
        deletion.await?;
        return Ok(reply::success(StatusCode::OK, Some("Data reset")));
    }
    tokio::spawn(async move {
        if deletion.await.is_err() {
            tracing::error!("the store failed during PUT /data?reset: repeat the request");
        }
    });
    Ok(reply::success(StatusCode::OK, Some("Data reset requested")))
}

fn of_data_file(summary: &str) -> Description {
    Description::new("data", summary).path("name", &name(), "The name that the upload returned.")
}

pub(super) fn describe_list() -> Description {
    let files = array(&json!({"oneOf": [string(), schema("ListedData")]}));
    Description::new("data", "List the data files")
        .with_details()
        .json(
            200,
            &files,
            "Their names, or with `details` objects; oldest first.",
        )
}

pub(super) fn describe_reset() -> Description {
    Description::new("data", "Delete all data files")
        .details(
            "It deletes those that the caller may delete. Another value of `reset` gets 200 with \
             the text `ERROR`, as in spark-jobserver.",
        )
        .reset()
        .content(200, TEXT, &string(), "Done; with `sync=false`, begun.")
}

pub(super) fn describe_get() -> Description {
    of_data_file("Download a data file")
        .content(
            200,
            BYTES,
            &binary(),
            "Its content. If that is damaged, the connection breaks before its end.",
        )
        .error(404, "There is no such file.")
}

pub(super) fn describe_upload() -> Description {
    let prefix = json!({"type": "string", "minLength": 1, "maxLength": 200});
    let text = "The prefix of the file's name, without `..`, slashes or control characters.";
    let others = [
        "getData",
        "deleteData",
        "listDataGrants",
        "shareData",
        "unshareData",
        "handOverData",
    ];
    Description::new("data", "Upload a data file for jobs")
        .path("name", &prefix, text)
        .body(&[(BYTES, binary())], false, "The content, of any type.")
        .json(200, &schema("StoredData"), "It is stored.")
        .links(200, &others, "name", "$response.body#/result/filename")
        .error(400, "The prefix is not allowed.")
        .error(507, "There are too many data files.")
}

pub(super) fn describe_delete() -> Description {
    let text = "It is deleted. The body is `OK`, which as in spark-jobserver is labelled as JSON.";
    of_data_file("Delete a data file")
        .empty(200, text)
        .detail(200, "content", JSON, json!({}))
        .error(400, "There is no such file.")
        .error(404, "The name is too long.")
}
