//! HOCON and JSON, read as `com.typesafe:config` reads them: configuration files and request bodies.
//!
//! Bytes become text ([`doyen_support::encoding`]), tokens ([`lexer`]), definitions ([`parser`], [`include`],
//! [`tree`]) and values ([`resolve`]), which [`json`] writes for jobs. The test `hocon` of the
//! whole-program tests compares the results with that library.
//!
//! The `hocon-parser` crate reads `.properties` files only. Its parser ignores the text after a stray
//! `}`, and its resolver has no bound on work, overflows the stack on some cycles and forgets where a
//! value was written.
//!
//! The manual shows both tables below. Texts are read in these encodings:
//!
//! | input | read as |
//! | --- | --- |
//! | no byte order mark and no `charset` | UTF-8; other bytes are ignored in comments and refused elsewhere |
//! | a byte order mark | UTF-8 or UTF-16, as it says |
//! | a file in UTF-16 without a byte order mark | UTF-16, if it begins with two Latin characters |
//! | `charset` in `Content-Type` | UTF-8, ISO-8859-1 or UTF-16; any other is 415 |
//! | percent escapes in a URL | UTF-8; anything else is 400 |
//! | `Content-Encoding: gzip` or another compression | 415, for uploads too |
//! | line ends | LF or CRLF |
//!
//! These are all known differences from the library:
//!
//! | text | the library | Doyen |
//! | --- | --- | --- |
//! | `a = true`, `a.b = 1` among Spark's settings of a context | keeps the later one | keeps both |
//! | `a = [1] x` | drops `x` | refuses |
//! | `{0 = x} [y]` | takes the object for a list | refuses |
//! | a cycle through `${?path}` or through an earlier value of another key | drops the substitution, or depends on hash order | refuses |
//! | lines that end in CR alone | reads one line | refuses where that changes the meaning |
//! | `"\ud83d"`, half of a surrogate pair | keeps it | refuses |
//! | `a = ${b}`, then `a.list += x` several times | keeps the last element | keeps all |
//! | `include "more.properties"` | reads it as HOCON | reads it as properties |
//! | an error in a value that a later one hides | refuses | ignores it |
//! | an integer beyond 64 bits | makes it a string | passes it to a job as a number |

pub(super) mod fault;
mod hidden;
mod include;
mod json;
mod lexer;
mod limits;
mod parser;
mod resolve;
mod snapshot;
#[cfg(test)]
mod tests;
mod tree;
pub(super) mod value;

pub use hidden::Hidden;
pub use limits::{BODY_MAX, DEPTH_MAX};
pub use snapshot::Snapshot;
pub(super) use tree::{Assigned, Assignment};

use doyen_support::allowance::Scope;
use fault::{BodyError, Fault, Origin, Sources};
use include::{Files, WORKING_DIRECTORY};
use parser::Loader;
use resolve::{Fallbacks, Merge, resolve};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tree::Fields;
use value::Located;

/// Reads the body of a request, HOCON or JSON. An empty text is an empty object.
///
/// Size, nesting and work are bounded. Includes are refused, and substitutions see only the text
/// itself: neither the server's configuration nor its environment.
///
/// # Errors
/// What is wrong and where, worded to follow `Cannot parse config: `.
pub fn parse_untrusted(text: &str) -> Result<Value, BodyError> {
    if text.len() > BODY_MAX {
        let length = text.len();
        let message = format!("the text has {length} bytes, at most {BODY_MAX} are allowed");
        return Err(BodyError(Fault::whole(message)));
    }
    Ok(parse_text(text).map_err(BodyError)?.to_json())
}

/// Converts the body of a request to the JSON that a job gets. The caller limits its length.
pub fn body_to_json(text: &str) -> Result<String, BodyError> {
    let _tree_memory = Scope::begin();
    let mut out = json::copy(text).unwrap_or_default();
    if out.is_empty() {
        json::write(&parse_text(text).map_err(BodyError)?, &mut out);
    }
    String::from_utf8(out).map_err(|error| BodyError(Fault::whole(error.to_string())))
}

/// The same, with substitutions that may refer to the keys of the JSON object `defaults`.
pub(super) fn body_over_defaults_to_json(text: &str, defaults: &str) -> Result<String, BodyError> {
    if !(text.contains("${") || text.contains("+=")) || json::copy(text).is_some() {
        return body_to_json(text);
    }
    let resolved = with_body(text, defaults, |fields, fallbacks, bytes| {
        within_depth(resolve(fields, Some(fallbacks), bytes, Merge::Hocon)?)
    });
    Ok(to_json_text(&resolved?))
}

/// What HOCON drops of Spark's keys in a body. Substitutions may refer to the JSON object `defaults`.
pub fn hidden_in_body(text: &str, defaults: Option<&str>) -> Result<Vec<Hidden>, BodyError> {
    if json::copy(text).is_some() {
        return Ok(Vec::new());
    }
    with_body(
        text,
        defaults.unwrap_or_default(),
        |fields, fallbacks, bytes| {
            let resolved = resolve(fields, Some(fallbacks), bytes, Merge::Hocon)?;
            hidden::find(fields, Some(fallbacks), bytes, &resolved)
        },
    )
}

/// Parses a body and its defaults, and calls `read` with them and their length.
fn with_body<T>(
    text: &str,
    defaults: &str,
    read: impl FnOnce(&Fields, &Fallbacks<'_>, usize) -> Result<T, Fault>,
) -> Result<T, BodyError> {
    let _tree_memory = Scope::begin();
    let mut fields = Fields::new();
    let mut default_fields = Fields::new();
    for (text, fields) in [(text, &mut fields), (defaults, &mut default_fields)] {
        Loader::default().add(text, 0, fields).map_err(BodyError)?;
    }
    let fallbacks = Fallbacks {
        defaults: &default_fields,
        environment: &BTreeMap::new(),
        missing: "no such key here, or below the server's doyen.job-config-roots",
    };
    read(&fields, &fallbacks, text.len() + defaults.len()).map_err(BodyError)
}

/// A value as JSON, with numbers as they were written.
pub(super) fn to_json_text(value: &Located) -> String {
    let mut out = Vec::new();
    json::write(value, &mut out);
    String::from_utf8_lossy(&out).into_owned()
}

fn parse_text(text: &str) -> Result<Located, Fault> {
    let mut fields = Fields::new();
    Loader::default().add(text, 0, &mut fields)?;
    within_depth(resolve(&fields, None, text.len(), Merge::Hocon)?)
}

/// A configuration with everything resolved.
#[derive(Clone, Debug)]
pub struct Document {
    /// The texts it was made from.
    pub sources: Sources,
    /// Its root, an object. It holds what the texts set, and no defaults.
    pub root: Located,
    /// Included files that do not exist, with the place that includes them.
    pub missing_includes: Vec<(Origin, PathBuf)>,
    /// The environment variables that it names.
    pub environment: BTreeMap<String, String>,
}

/// Where the texts of a configuration come from.
#[derive(Clone, Copy)]
pub enum Input<'a> {
    /// A file of any kind, or nothing but the defaults.
    File(Option<&'a Path>),
    /// What was read earlier. No file is opened.
    Snapshot(&'a Snapshot),
}

impl Input<'_> {
    pub(super) fn file(self) -> Option<PathBuf> {
        match self {
            Self::File(path) => path.map(Path::to_path_buf),
            Self::Snapshot(snapshot) => snapshot.file(),
        }
    }
}

/// A document, and what it was made from.
pub(super) struct Parsed {
    pub(super) document: Document,
    pub(super) snapshot: Arc<Snapshot>,
    /// Those that the filter chose, in the order of the text.
    pub(super) assignments: Vec<Assignment>,
    pub(super) hidden: Vec<Hidden>,
}

/// Reads the input and lays `overrides` over it. Substitutions see these texts, then the HOCON text
/// `defaults`, then `environment`. `filter` chooses the assignments to list, by their key's last part.
pub(super) fn parse(
    input: Input<'_>,
    overrides: &[String],
    defaults: &str,
    environment: &BTreeMap<String, String>,
    filter: Option<fn(&str) -> bool>,
) -> Result<Parsed, (Sources, Fault)> {
    let mut loader = Loader::default();
    loader.filter = filter;
    let working_directory = environment.get(WORKING_DIRECTORY).map(PathBuf::from);
    loader.files = Some(Files::new(input, working_directory.unwrap_or_default()));
    let root = read_all(
        &mut loader,
        input.file().as_deref(),
        overrides,
        defaults,
        environment,
    );
    let files = loader.files.unwrap_or_default();
    let (root, hidden) = match root {
        Ok(read) => read,
        Err(fault) => return Err((files.sources, fault)),
    };
    let mut environment = environment.clone();
    environment.retain(|name, _| loader.variables.contains(name));
    Ok(Parsed {
        document: Document {
            sources: files.sources,
            root,
            missing_includes: files.missing,
            environment,
        },
        snapshot: Arc::new(files.snapshot),
        assignments: loader.assignments,
        hidden,
    })
}

fn read_all(
    loader: &mut Loader,
    path: Option<&Path>,
    overrides: &[String],
    default_text: &str,
    environment: &BTreeMap<String, String>,
) -> Result<(Located, Vec<Hidden>), Fault> {
    let mut fields = Fields::new();
    if let Some(path) = path {
        loader.add_file(path, None, &mut fields)?;
    }
    for text in overrides {
        // A value may be a secret, and places go into logs.
        let key = text.split('=').next().unwrap_or_default();
        let sources = &mut loader.files.get_or_insert_default().sources;
        let source = sources.add(format!("--set {key}"));
        let quoted = with_quotes(text);
        loader.add(quoted.as_deref().unwrap_or(text), source, &mut fields)?;
    }
    let mut defaults = Fields::new();
    Loader::default().add(default_text, 0, &mut defaults)?;
    let fallbacks = Fallbacks {
        defaults: &defaults,
        environment,
        missing: "no such key, default or environment variable",
    };
    let fallbacks = Some(&fallbacks);
    let bytes = loader.bytes;
    let root = within_depth(resolve(&fields, fallbacks, bytes, Merge::Hocon)?)?;
    let hidden = hidden::find(&fields, fallbacks, bytes, &root)?;
    Ok((root, hidden))
}

/// An override whose value is one word that HOCON takes only in quotes, which a shell removes.
fn with_quotes(assignment: &str) -> Option<String> {
    let (key, value) = assignment.split_once('=')?;
    let is_word = value.starts_with(|c: char| c.is_alphanumeric() || c == '/')
        && value
            .chars()
            .all(|c| c.is_alphanumeric() || "/:.,-_@+*[]".contains(c));
    (is_word && parse_text(assignment).is_err()).then(|| format!("{key}=\"{value}\""))
}

/// A default from the table of keys. Tests read all of them.
pub(super) fn parse_value(text: &str) -> Located {
    match parse_text(&format!("v = {text}")).map(|root| root.get(&["v"]).cloned()) {
        Ok(Some(value)) => value,
        _ => panic!("the default {text} in the table of keys is not HOCON"),
    }
}

/// Substitutions can nest values deeper than the text does.
fn within_depth(root: Located) -> Result<Located, Fault> {
    if root.depth() > DEPTH_MAX {
        return Err(Fault::whole(too_deep()));
    }
    Ok(root)
}

fn too_deep() -> String {
    format!("keys and values are nested deeper than {DEPTH_MAX} levels")
}

const fn start(source: usize) -> Origin {
    Origin {
        source,
        line: 1,
        column: 1,
    }
}
