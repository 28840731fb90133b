//! The class path of a context: JARs for Spark, uploaded ones by name and others by URI.

use super::context_settings::{Layer, refused};
use super::job_request::{check_entries, scheme, texts, uri};
use super::reply::{self, Failure};
use super::{App, binaries};
use axum::http::StatusCode;
use doyen_core::records::job::BinaryType;
use serde_json::{Value, json};

/// The settings that have it, in the order in which they count.
const KEYS: [&str; 2] = ["cp", "dependent-jar-uris"];

/// The class path as the driver takes it: URIs, and names with the hashes of their newest versions, so
/// that an upload meanwhile changes nothing.
///
/// What the server's own configuration names and nobody can have is left out: a file of spark-jobserver
/// must not keep everybody from making contexts.
///
/// # Errors
/// The answer to a client who names what cannot be there; the store is away.
pub(crate) async fn class_path(
    app: &App,
    settings: &Layer,
    asked: &Layer,
) -> Result<Vec<Value>, Failure> {
    let mut path = Vec::new();
    for key in KEYS {
        let entries = texts(settings.get(key));
        let is_asked = asked.get(key).is_some();
        // Each name is a read.
        let names: Vec<String> = entries.iter().filter(|e| is_name(e)).cloned().collect();
        if let Err(text) = check_entries(&names) {
            if is_asked {
                return Err(refused(&text));
            }
            tracing::warn!(key, text, "ignoring a class path of the configuration");
            continue;
        }
        for entry in entries {
            if !is_name(&entry) {
                path.push(Value::from(entry));
                continue;
            }
            match jar(app, &entry).await? {
                Ok(jar) => path.push(jar),
                Err((status, text)) if is_asked => return Err(reply::error(status, &text).into()),
                Err((_, text)) => {
                    tracing::warn!(
                        key,
                        text,
                        "ignoring a class-path entry of the configuration"
                    );
                }
            }
        }
    }
    Ok(path)
}

/// Whether it may be the name of a binary, which may have a colon.
fn is_name(entry: &str) -> bool {
    let known = scheme(entry).and_then(|scheme| uri(entry, &scheme));
    known.is_none() && !entry.contains("://")
}

/// An uploaded JAR, or why there is none.
async fn jar(app: &App, name: &str) -> Result<Result<Value, (StatusCode, String)>, Failure> {
    let Some(newest) = binaries::newest(app, name).await? else {
        let text = format!(
            "binary {name} of the context's class path not found: upload it as a JAR, or give a \
             URI, as file:///path/to/it.jar"
        );
        return Ok(Err((StatusCode::NOT_FOUND, text)));
    };
    Ok(match newest.binary_type {
        BinaryType::Jar => Ok(json!({"name": name, "hash": newest.hash})),
        _ => {
            let text = format!(
                "binary {name} is not a jar: the class path of a context takes JARs only; Python \
                 packages come with their jobs, or by the setting python.paths"
            );
            Err((StatusCode::BAD_REQUEST, text))
        }
    })
}
