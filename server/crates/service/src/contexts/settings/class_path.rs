//! The class path of a context: JARs for Spark, uploaded ones by name and others by URI.

use super::Layer;
use crate::class_path::{check_entries, scheme, texts, uri};
use crate::{Error, Service, binaries, private_uploads};
use doyen_auth::caller::Caller;
use doyen_core::records::job::BinaryType;
use doyen_core::records::server_state::{CLASS_PATH, ClassPathItem};

/// The settings that have it, in the order in which they count.
pub(super) const KEYS: [&str; 2] = ["cp", "dependent-jar-uris"];

/// The class path as the driver takes it: URIs, and names with the hashes of their newest versions, so
/// that an upload meanwhile changes nothing.
///
/// What the server's own configuration names and nobody can have is omitted: a file of spark-jobserver
/// must not keep everybody from making contexts.
///
/// # Errors
/// The client names a binary that is missing or no JAR, or the store is unavailable.
pub(super) async fn resolve(
    service: &Service,
    settings: &Layer,
    requested: &Layer,
) -> Result<Vec<ClassPathItem>, Error> {
    let mut path = requested.class_path.clone();
    for key in KEYS {
        let entries = texts(settings.get(key));
        let is_asked = requested.get(key).is_some();
        // The server's own file may name any user's binary.
        let caller = match is_asked {
            true => requested.caller.clone(),
            false => Caller::default(),
        };
        // Each name is a read.
        let names: Vec<String> = entries.iter().filter(|e| is_name(e)).cloned().collect();
        if let Err(error) = check_entries(&names) {
            if is_asked {
                return Err(error);
            }
            let text = error.to_string();
            tracing::warn!(key, text, "ignoring a class path of the configuration");
            continue;
        }
        for entry in entries {
            if !is_name(&entry) {
                path.push(ClassPathItem::Uri(entry));
                continue;
            }
            match jar(service, &caller, &entry).await? {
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

/// The resolved class path names objects by their checksums, which a user who may only see a binary
/// knows too. So with private uploads, a client that gives it is refused, and not only warned.
pub(super) fn refuse_resolved(service: &Service, requested: &Layer) -> Result<(), Error> {
    let is_given = requested
        .values
        .keys()
        .any(|path| path.starts_with(CLASS_PATH));
    match is_given && private_uploads::are_checked_for(service, &requested.caller) {
        true => Err(Error::NotAllowed(format!(
            "only the server sets {CLASS_PATH}: name binaries in the setting cp"
        ))),
        false => Ok(()),
    }
}

/// Whether it may be the name of a binary, which may have a colon.
fn is_name(entry: &str) -> bool {
    let known = scheme(entry).and_then(|scheme| uri(entry, &scheme));
    known.is_none() && !entry.contains("://")
}

/// An uploaded JAR, or why there is none.
async fn jar(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<Result<ClassPathItem, Error>, Error> {
    let newest = match binaries::newest(service, caller, name).await? {
        Ok(newest) => newest,
        Err(absent) => {
            let text = format!(
                "binary {name} of the context's class path not found: upload it as a JAR, or give \
                 a URI, as file:///path/to/it.jar"
            );
            return Ok(Err(absent.error(name, text)));
        }
    };
    Ok(match newest.binary_type {
        BinaryType::Jar => Ok(ClassPathItem::jar(name.to_owned(), newest.hash)),
        _ => {
            let text = format!(
                "binary {name} is not a jar: the class path of a context takes JARs only; Python \
                 packages come with their jobs, or by the setting python.paths"
            );
            Err(Error::Invalid(text))
        }
    })
}
