//! The class path of a job: names of binaries, and URIs.

use super::{Error, Service, binaries};
use doyen_auth::caller::Caller;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobError};
use futures_util::future::join_all;
use serde_json::Value;

/// The maximum number of entries of a class path: each is a read, and part of a record.
pub(super) const ENTRIES_MAX: usize = 256;
/// This many entries share one read of the store.
const ENTRIES_PER_READ: usize = 32;
/// The maximum number of bytes of a class's name or of an entry: both are in every record of the job.
const TEXT_BYTES_MAX: usize = 1024;
/// The maximum number of bytes of all entries: they travel with a job's configuration and its error
/// (W6).
pub(super) const CLASS_PATH_BYTES_MAX: usize = 16 * 1024;

/// Checks the limits of a job's class and class path.
pub fn check(main_class: &str, entries: &[String]) -> Result<(), Error> {
    check_entries(entries)?;
    let length = main_class.len();
    match length > TEXT_BYTES_MAX {
        true => Err(Error::Invalid(format!(
            "a class's name of {length} bytes: at most {TEXT_BYTES_MAX}"
        ))),
        false => Ok(()),
    }
}

/// Checks the limits of a class path.
pub(super) fn check_entries(entries: &[String]) -> Result<(), Error> {
    let bytes: usize = entries.iter().map(String::len).sum();
    if entries.len() > ENTRIES_MAX
        || bytes > CLASS_PATH_BYTES_MAX
        || entries.iter().any(|entry| entry.len() > TEXT_BYTES_MAX)
    {
        return Err(Error::Invalid(format!(
            "a class path has at most {ENTRIES_MAX} entries and {CLASS_PATH_BYTES_MAX} bytes, an \
             entry at most {TEXT_BYTES_MAX}"
        )));
    }
    Ok(())
}

/// A list, or a comma-separated string. Any other value is a name too, as a number may be: it is
/// looked up, and reported if there is no such binary.
pub fn texts(value: Option<&Value>) -> Vec<String> {
    let text = |item: &Value| match item {
        Value::String(text) => text.trim().to_owned(),
        other => other.to_string(),
    };
    match value {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(items)) => {
            let names = items.iter().filter(|item| !item.is_null()).map(text);
            names.filter(|name| !name.is_empty()).collect()
        }
        Some(other) => split(&text(other)),
    }
}

/// The items of a comma-separated list.
pub fn split(text: &str) -> Vec<String> {
    text.split(',')
        .map(|item| item.trim().to_owned())
        .filter(|item| !item.is_empty())
        .collect()
}

/// Resolves the class path: names become the hashes of their newest versions, URIs stay.
pub(super) async fn resolve(
    service: &Service,
    caller: &Caller,
    entries: &[String],
) -> Result<Vec<ClassPathEntry>, Error> {
    let mut resolved = Vec::with_capacity(entries.len());
    for some in entries.chunks(ENTRIES_PER_READ) {
        let reads: Vec<_> = some
            .iter()
            .map(|entry| resolve_entry(service, caller, entry))
            .collect();
        // The error is that of the first entry that has one.
        for entry in join_all(reads).await {
            resolved.push(entry?);
        }
    }
    Ok(resolved)
}

async fn resolve_entry(
    service: &Service,
    caller: &Caller,
    entry: &str,
) -> Result<ClassPathEntry, Error> {
    let scheme = scheme(entry);
    if let Some(uri) = scheme.as_ref().and_then(|scheme| uri(entry, scheme)) {
        return Ok(uri);
    }
    // The name of a binary may look like a URI.
    let newest = binaries::newest(service, caller, entry).await?;
    match (newest, scheme.as_deref()) {
        (Ok(newest), _) => Ok(ClassPathEntry {
            name: entry.to_owned(),
            binary_type: newest.binary_type,
            hash: Some(newest.hash),
        }),
        // These two come after binaries, which earlier releases let have such names.
        (Err(_), Some("https" | "hdfs")) => Ok(by_uri(entry.to_owned())),
        (Err(_), Some(scheme)) => Err(unknown_protocol(scheme)),
        (Err(absent), None) => Err(absent.error(entry, format!("appName {entry} not found"))),
    }
}

/// The scheme of a URI; `None` for the name of a binary.
pub(super) fn scheme(entry: &str) -> Option<String> {
    let (scheme, _) = entry.split_once(':')?;
    let mut letters = scheme.chars();
    let begins = letters.next().is_some_and(|c| c.is_ascii_alphabetic());
    let goes_on = letters.all(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.'));
    (begins && goes_on).then(|| scheme.to_ascii_lowercase())
}

/// A URI of a scheme that is never taken for the name of a binary.
pub(super) fn uri(entry: &str, scheme: &str) -> Option<ClassPathEntry> {
    let name = match scheme {
        "local" => format!("file{}", entry.trim_start_matches(|c| c != ':')),
        "file" | "http" => entry.to_owned(),
        _ => return None,
    };
    Some(by_uri(name))
}

const fn by_uri(name: String) -> ClassPathEntry {
    ClassPathEntry {
        name,
        binary_type: BinaryType::Uri,
        hash: None,
    }
}

fn unknown_protocol(scheme: &str) -> Error {
    let class = "java.net.MalformedURLException";
    Error::LoadingFailed(JobError::new(class, format!("unknown protocol: {scheme}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_class_paths_are_refused() {
        for (entries, bytes, fits) in [
            (256, 64, true),
            (257, 1, false),
            (1, 1_025, false),
            (17, 1_000, false),
        ] {
            let cp = vec!["x".repeat(bytes); entries];
            assert_eq!(
                check("M", &cp).is_ok(),
                fits,
                "{entries} entries of {bytes} bytes"
            );
        }
    }

    #[test]
    fn uris_need_a_scheme() {
        assert_eq!(scheme("wordcount"), None);
        assert_eq!(scheme("a b:c"), None);
        assert_eq!(scheme("HDFS://x/y").as_deref(), Some("hdfs"));
        let local = uri("local:///opt/x.jar", "local").unwrap();
        assert_eq!(local.name, "file:///opt/x.jar");
        assert!(uri("hdfs://x/y", "hdfs").is_none());
    }
}
