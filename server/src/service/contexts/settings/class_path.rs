//! The class path of a context: JARs for Spark, uploaded ones by name and others by URI.

use super::Layer;
use crate::service::class_path::{check_entries, scheme, texts, uri};
use crate::service::{Error, Service, binaries};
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
/// The client names a binary that is missing or no JAR, or the store is unavailable.
pub(super) async fn resolve(
    service: &Service,
    settings: &Layer,
    asked: &Layer,
) -> Result<Vec<Value>, Error> {
    let mut path = asked.class_path.clone();
    for key in KEYS {
        let entries = texts(settings.get(key));
        let is_asked = asked.get(key).is_some();
        // Each name is a read.
        let names: Vec<String> = entries.iter().filter(|e| is_name(e)).cloned().collect();
        if let Err(text) = check_entries(&names) {
            if is_asked {
                return Err(Error::Invalid(text));
            }
            tracing::warn!(key, text, "ignoring a class path of the configuration");
            continue;
        }
        for entry in entries {
            if !is_name(&entry) {
                path.push(Value::from(entry));
                continue;
            }
            match jar(service, &entry).await? {
                Ok(jar) => path.push(jar),
                Err(error) if is_asked => return Err(error),
                Err(error) => {
                    let text = error.to_string();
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
async fn jar(service: &Service, name: &str) -> Result<Result<Value, Error>, Error> {
    let Some(newest) = binaries::newest(service, name).await? else {
        let text = format!(
            "binary {name} of the context's class path not found: upload it as a JAR, or give a \
             URI, as file:///path/to/it.jar"
        );
        return Ok(Err(Error::NotFound(text)));
    };
    Ok(match newest.binary_type {
        BinaryType::Jar => Ok(json!({"name": name, "hash": newest.hash})),
        _ => {
            let text = format!(
                "binary {name} is not a jar: the class path of a context takes JARs only; Python \
                 packages come with their jobs, or by the setting python.paths"
            );
            Err(Error::Invalid(text))
        }
    })
}
