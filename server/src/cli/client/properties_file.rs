//! `--properties-file`.
//!
//! It has Java's format, in UTF-8 or UTF-16. Beside Spark's settings it may have those below
//! `doyen` and `python`.

use crate::client::connection::read_bounded;
use crate::client::error::Error;
use crate::client::http::Client;
use doyen_config::spark_settings::spark_key;
use doyen_engine::spark::properties::{self, Property};
use doyen_support::encoding::{NOT_UTF_8, UNDECODABLE};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

/// Ten times what a context keeps of settings.
const BYTES_MAX: u64 = 1024 * 1024;
const PREFIXES: [&str; 3] = ["spark.", "doyen.", "python."];
/// Stands for invalid bytes, and is not trimmed from a value.
const DAMAGED: &str = "\u{ffff}";

/// The file's settings. As in `spark-submit`, any other entry gets a warning.
pub(super) fn read(client: &Client, path: &Path) -> Result<BTreeMap<String, String>, Error> {
    let text = read_bounded(File::open(path), path, BYTES_MAX)?.replace(UNDECODABLE, DAMAGED);
    let name = path.display();
    let entries = properties::parse(&text).map_err(|why| Error::Usage(format!("{name}: {why}")))?;
    let mut settings = BTreeMap::new();
    for Property { line, key, value } in entries {
        if !PREFIXES.iter().any(|prefix| key.starts_with(prefix)) && spark_key(&key).is_none() {
            // The key is not shown: it may be the second line of a secret.
            client.progress.note(&format!(
                "warning: {name}:{line} is ignored: its key does not begin with `spark.`"
            ));
        } else if key.contains(DAMAGED) || value.contains(DAMAGED) {
            return Err(Error::Usage(format!("{name}:{line}: {NOT_UTF_8}")));
        } else {
            settings.insert(key, value);
        }
    }
    Ok(settings)
}
