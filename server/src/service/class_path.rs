//! What `POST /jobs` asks for: class path, class, context.

use super::App;
use super::binaries;
use super::body::cannot_parse;
use super::reply::{self, Failure};
use super::request::Params;
use axum::http::StatusCode;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobError};
use serde_json::{Map, Value};

/// The most entries of a class path: each is a read, and part of a record.
const ENTRIES_MAX: usize = 256;
/// The most bytes of a class's name or of an entry.
const TEXT_BYTES_MAX: usize = 1024;
/// The most bytes of all entries: they travel with a job's configuration and its error (W6).
const CLASS_PATH_BYTES_MAX: usize = 16 * 1024;

/// What to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// The class, or the first argument of an executable.
    pub(crate) main_class: String,
    /// Names of binaries and URIs, in order.
    pub(crate) entries: Vec<String>,
}

/// The class and the class path, by either style of parameters; the URL wins over the body.
pub(crate) fn wanted(query: &Params, body: &Map<String, Value>) -> Result<Wanted, Failure> {
    let parameter = |name: &str| query.get(name).filter(|value| !value.is_empty());
    let wanted = if let Some(app_name) = parameter("appName") {
        let main_class = parameter("classPath")
            .ok_or_else(|| cannot_parse("classPath parameter is missing!"))?;
        let mut entries = texts(body.get("dependent-jar-uris"));
        entries.push(app_name.to_owned());
        Wanted {
            main_class: main_class.to_owned(),
            entries,
        }
    } else {
        let entries = match parameter("cp") {
            Some(cp) => split(cp),
            None => texts(body.get("cp")),
        };
        if entries.is_empty() {
            let text = "To start the job appName or cp parameters should be configured!";
            return Err(cannot_parse(text));
        }
        let main_class = parameter("mainClass")
            .or_else(|| body.get("mainClass").and_then(Value::as_str))
            .ok_or_else(|| cannot_parse("mainClass parameter is missing!"))?;
        Wanted {
            main_class: main_class.to_owned(),
            entries,
        }
    };
    check_entries(&wanted.entries).map_err(|text| cannot_parse(&text))?;
    let length = wanted.main_class.len();
    if length > TEXT_BYTES_MAX {
        let text = format!("a class's name of {length} bytes: at most {TEXT_BYTES_MAX}");
        return Err(cannot_parse(&text));
    }
    Ok(wanted)
}

/// Bounds a class path.
///
/// # Errors
/// What it may have, in words.
pub(super) fn check_entries(entries: &[String]) -> Result<(), String> {
    let bytes: usize = entries.iter().map(String::len).sum();
    if entries.len() > ENTRIES_MAX
        || bytes > CLASS_PATH_BYTES_MAX
        || entries.iter().any(|entry| entry.len() > TEXT_BYTES_MAX)
    {
        return Err(format!(
            "a class path has at most {ENTRIES_MAX} entries and {CLASS_PATH_BYTES_MAX} bytes, an \
             entry at most {TEXT_BYTES_MAX}"
        ));
    }
    Ok(())
}

/// A list, or a comma-separated string. Any other value is a name too, as a number may be: it is
/// looked up, and reported if there is no such binary.
pub(super) fn texts(value: Option<&Value>) -> Vec<String> {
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

fn split(text: &str) -> Vec<String> {
    text.split(',')
        .map(|item| item.trim().to_owned())
        .filter(|item| !item.is_empty())
        .collect()
}

/// Fixes the class path: names become the hashes of their newest versions, URIs stay.
pub(crate) async fn class_path(
    app: &App,
    entries: &[String],
) -> Result<Vec<ClassPathEntry>, Failure> {
    let mut resolved = Vec::with_capacity(entries.len());
    for entry in entries {
        let scheme = scheme(entry);
        if let Some(uri) = scheme.as_ref().and_then(|scheme| uri(entry, scheme)) {
            resolved.push(uri);
            continue;
        }
        // The name of a binary may look like a URI.
        let newest = binaries::newest(app, entry).await?;
        let newest = match (newest, scheme.as_deref()) {
            (Some(newest), _) => newest,
            // These two come after binaries, which earlier releases let have such names.
            (None, Some("https" | "hdfs")) => {
                resolved.push(by_uri(entry.clone()));
                continue;
            }
            (None, Some(scheme)) => return Err(unknown_protocol(scheme)),
            (None, None) => {
                let text = format!("appName {entry} not found");
                return Err(reply::error(StatusCode::NOT_FOUND, &text).into());
            }
        };
        resolved.push(ClassPathEntry {
            name: entry.clone(),
            binary_type: newest.binary_type,
            hash: Some(newest.hash),
        });
    }
    Ok(resolved)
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

fn unknown_protocol(scheme: &str) -> Failure {
    let class = "java.net.MalformedURLException";
    let error = JobError::new(class, format!("unknown protocol: {scheme}"));
    let label = "JOB LOADING FAILED: Malformed URL";
    reply::exception(StatusCode::BAD_REQUEST, label, &error).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn class_and_class_path_come_from_either_style_and_the_url_wins() {
        for (query, body, class, entries) in [
            ("cp=a,%20b&mainClass=M", json!({}), "M", vec!["a", "b"]),
            (
                "",
                json!({"cp": "a,b", "mainClass": "M"}),
                "M",
                vec!["a", "b"],
            ),
            (
                "",
                json!({"cp": ["a", 7], "mainClass": "M"}),
                "M",
                vec!["a", "7"],
            ),
            (
                "cp=u&mainClass=N",
                json!({"cp": "a", "mainClass": "M"}),
                "N",
                vec!["u"],
            ),
            (
                "appName=x&classPath=C&cp=z&mainClass=Y",
                json!({"dependent-jar-uris": ["d1", "d2"]}),
                "C",
                vec!["d1", "d2", "x"],
            ),
        ] {
            let wanted = wanted(&Params::parse(query), body.as_object().unwrap()).unwrap();
            assert_eq!(wanted.main_class, class, "{query}");
            assert_eq!(wanted.entries, entries, "{query}");
        }
    }

    #[test]
    fn class_paths_beyond_their_bounds_are_refused() {
        for (entries, bytes, fits) in [
            (256, 64, true),
            (257, 1, false),
            (1, 1_025, false),
            (17, 1_000, false),
        ] {
            let cp = vec!["x".repeat(bytes); entries];
            let body = json!({"cp": cp, "mainClass": "M"});
            let wanted = wanted(&Params::parse(""), body.as_object().unwrap());
            assert_eq!(wanted.is_ok(), fits, "{entries} entries of {bytes} bytes");
        }
    }

    #[test]
    fn only_texts_with_a_scheme_are_uris() {
        assert_eq!(scheme("wordcount"), None);
        assert_eq!(scheme("a b:c"), None);
        assert_eq!(scheme("HDFS://x/y").as_deref(), Some("hdfs"));
        let local = uri("local:///opt/x.jar", "local").unwrap();
        assert_eq!(local.name, "file:///opt/x.jar");
        assert!(uri("hdfs://x/y", "hdfs").is_none());
    }
}
