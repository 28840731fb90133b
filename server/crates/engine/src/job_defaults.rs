//! Merges a job's posted configuration over the keys of the server's file that jobs may read.
//!
//! That happens here, and not on submission, so that those keys are never stored with the job.

use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

/// Rewrites the file with a job's configuration. Both it and `defaults` are JSON objects.
pub(super) async fn apply(defaults: Arc<str>, file: PathBuf) -> io::Result<()> {
    let rewrite = move || fs::write(&file, merge(&defaults, &fs::read_to_string(&file)?)?);
    tokio::task::spawn_blocking(rewrite).await?
}

/// As HOCON's `withFallback`: objects are merged, and any other posted value wins. Values are copied as
/// text, so numbers keep their digits.
fn merge(defaults: &str, posted: &str) -> serde_json::Result<String> {
    if !defaults.starts_with('{') || !posted.starts_with('{') {
        return Ok(posted.to_owned());
    }
    let defaults: BTreeMap<String, &RawValue> = serde_json::from_str(defaults)?;
    let mut fields: BTreeMap<String, Box<RawValue>> = serde_json::from_str(posted)?;
    for (key, default) in defaults {
        let value = match fields.get(&key) {
            Some(posted) => RawValue::from_string(merge(default.get(), posted.get())?)?,
            None => default.to_owned(),
        };
        fields.insert(key, value);
    }
    serde_json::to_string(&fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn posted_values_win_objects_merge() {
        let defaults = r#"{"a":{"list":[1],"n":1.10,"x":1},"b":{"y":2},"c":3}"#;
        let posted = r#"{"a":{"list":[2],"x":123456789012345678901},"b":null,"c":{"z":4}}"#;
        let merged =
            r#"{"a":{"list":[2],"n":1.10,"x":123456789012345678901},"b":null,"c":{"z":4}}"#;
        assert_eq!(merge(defaults, posted).unwrap(), merged);
        assert_eq!(merge(defaults, "{}").unwrap(), defaults);
    }
}
