//! `/data`: files that clients upload for jobs. Their records are in the metadata store and their
//! content is in the binary store, so every server serves every file.

mod changes;

use super::App;
use super::access::Refusal;
use super::body::Bounded;
use super::reader::{self, record};
use super::reply::{self, Failure, Outcome};
use super::request::Asked;
use super::upload;
use axum::body::{Body, Bytes};
use axum::http::header::{
    CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use doyen_core::records::data::{DATA_OBJECT, DataRecord};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;
use doyen_runtime::store::{BinaryError, Content};
use futures_util::{Stream, StreamExt, stream};
use serde_json::json;
use std::sync::Arc;
use std::time::Instant;

/// With the upload time it stays below the 255 bytes of a file name.
const PREFIX_BYTES_MAX: usize = 200;
const PAGE_RECORDS: usize = 1_000;

/// `GET /data`: the names, oldest first.
pub(crate) async fn list(app: &Arc<App>, asked: &Asked) -> Outcome {
    let names = || async {
        let files = all(app, asked).await?;
        let names: Vec<&str> = files.iter().map(|(_, file)| file.name.as_str()).collect();
        Ok(reply::json(StatusCode::OK, &names))
    };
    let resource = asked.caller.cache_key("/data");
    Ok(reader::answer(app, &resource, names).await)
}

/// `POST /data/<prefix>`.
pub(crate) async fn post(app: &Arc<App>, prefix: &str, asked: &Asked, body: Body) -> Outcome {
    let body = Bounded::upload(app, &asked.headers, body)?;
    app.check_ready()?;
    if let Err(why) = check_prefix(prefix) {
        let shown = &prefix[..prefix.floor_char_boundary(PREFIX_BYTES_MAX)];
        let text = format!("Failed to store data file '{shown}'. {why}");
        return Ok(reply::error(StatusCode::BAD_REQUEST, &text));
    }
    changes::check_room(app).await?;
    let spooled = upload::spool(app, body, false).await?;
    let object = format!("{}-{DATA_OBJECT}{}", spooled.hash, uuid::Uuid::now_v7());
    let user = asked.caller.owner().to_owned();
    let file = DataRecord::new(prefix.to_owned(), object, spooled.bytes, user);
    let until = Instant::now() + app.settings.gateway_hold;
    upload::store(app, &file.object, spooled, until).await?;
    let name = changes::add(app, file).await?;
    let body = json!({"result": {"filename": name}});
    Ok(reply::json(StatusCode::OK, &body))
}

/// Clients may use a name as that of a local file, so it must not read as a path.
fn check_prefix(prefix: &str) -> Result<(), String> {
    let is_forbidden = |c: char| c == '/' || c == '\\' || c.is_control();
    if prefix.is_empty() || prefix.len() > PREFIX_BYTES_MAX {
        Err(format!("A name has 1 to {PREFIX_BYTES_MAX} bytes."))
    } else if prefix.contains("..") || prefix.contains(is_forbidden) {
        Err("A name must not contain `..`, slashes or control characters.".to_owned())
    } else {
        Ok(())
    }
}

/// `GET /data/<name>`: the content.
pub(crate) async fn get(app: &Arc<App>, name: &str, asked: &Asked) -> Outcome {
    let missing = || reply::error(StatusCode::NOT_FOUND, &format!("No such data file {name}"));
    let (_, file) = find(app, name, asked, missing).await?;
    let content = match app.binaries.get(&file.object).await {
        Ok(content) => content,
        Err(error @ BinaryError::NotFound(_)) => {
            // It may have been deleted just now.
            find(app, name, asked, missing).await?;
            let text = format!("the content of data file {name} is lost: {error}; upload it again");
            return Ok(reply::error(StatusCode::INTERNAL_SERVER_ERROR, &text));
        }
        Err(error) => return Err(Failure::StoreAway(error.to_string())),
    };
    let mut response = Response::new(Body::from_stream(one_piece_behind(content)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_LENGTH, file.bytes.into());
    // A browser must not run an upload as a page of this server.
    for (header, value) in [
        (CONTENT_TYPE, "application/octet-stream"),
        (CONTENT_DISPOSITION, "attachment"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        headers.insert(header, HeaderValue::from_static(value));
    }
    Ok(response)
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

/// `DELETE /data/<name>`.
pub(crate) async fn delete(app: &Arc<App>, name: &str, asked: &Asked) -> Outcome {
    app.check_ready()?;
    let missing = || {
        let text = format!("Unable to delete data file '{name}'. GET /data lists the names.");
        reply::error(StatusCode::BAD_REQUEST, &text)
    };
    let file = find(app, name, asked, missing).await?;
    changes::remove(app, &[file]).await?;
    // As in spark-jobserver: labelled as JSON, which it is not.
    Ok(reply::json_bytes(StatusCode::OK, Bytes::from_static(b"OK")))
}

/// `PUT /data?reset=reboot`: deletes all files of the caller.
pub(crate) async fn reset(app: &Arc<App>, asked: &Asked) -> Outcome {
    let sync = asked.query.boolean("sync")?.unwrap_or(true);
    match asked.query.get("reset") {
        Some("reboot") => app.check_ready()?,
        // Both as in spark-jobserver.
        Some(_) => return Ok(reply::text(StatusCode::OK, "ERROR")),
        None => {
            let text = "Request is missing required query parameter 'reset'";
            return Ok(reply::text(StatusCode::NOT_FOUND, text));
        }
    }
    let limit = app.settings.gateway_hold;
    let files = app.patiently(limit, || all(app, asked)).await?;
    if sync {
        changes::remove(app, &files).await?;
        return Ok(reply::success(StatusCode::OK, Some("Data reset")));
    }
    let app = Arc::clone(app);
    tokio::spawn(async move {
        if changes::remove(&app, &files).await.is_err() {
            tracing::error!("the store failed during PUT /data?reset: repeat the request");
        }
    });
    Ok(reply::success(StatusCode::OK, Some("Data reset requested")))
}

/// The file of this name. Another user's gets the same response as one that does not exist.
async fn find(
    app: &App,
    name: &str,
    asked: &Asked,
    missing: impl Fn() -> Response,
) -> Result<(Key, DataRecord), Failure> {
    let key = app.layout()?.data_file(name).ok_or_else(&missing)?;
    let query = Query::keys([key.clone()]);
    let found = app.read_within(query, app.settings.short_timeout).await?;
    let file = record::<DataRecord>(&found, &key, "a data file").map(|file| file.value);
    let file = file.filter(|file| file.name == name).ok_or_else(&missing)?;
    if !asked.caller.may_access(&file.user) {
        return Err(Refusal::mark(missing(), "the object belongs to another user").into());
    }
    Ok((key, file))
}

/// All files that the caller may access.
async fn all(app: &App, asked: &Asked) -> Result<Vec<(Key, DataRecord)>, Failure> {
    let folder = app.layout()?.data_files();
    let mut files = Vec::new();
    let mut next = Some(Query::default().with_page(folder.clone(), PAGE_RECORDS));
    while let Some(query) = next {
        let found = app.read(query.clone()).await?;
        for (key, _) in found.in_folder(&folder) {
            let file = record::<DataRecord>(&found, key, "a data file");
            files.extend(file.map(|file| (key.clone(), file.value)));
        }
        next = query.next_pages(&found);
    }
    files.retain(|(_, file)| asked.caller.may_access(&file.user));
    Ok(files)
}
