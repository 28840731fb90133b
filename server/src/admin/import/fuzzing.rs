//! Fuzz targets for spark-jobserver's formats. A damaged record is reported and stops no import.

use super::source::{Error, OldContext, OldJob, Result, full_hash, storage_id};
use super::{java, rest, zookeeper};
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;

const JAVA_HEADER: [u8; 4] = [0xAC, 0xED, 0x00, 0x05];

/// A result becomes valid JSON, and a result that is cut short never becomes another one.
pub fn import_java(bytes: &[u8]) {
    let json = match java::to_json(bytes) {
        Ok(json) => json,
        Err(error) => return assert!(error.to_string().starts_with("it "), "{error}"),
    };
    assert!(serde_json::from_str::<IgnoredAny>(&json).is_ok(), "{json}");
    if bytes.starts_with(&JAVA_HEADER) {
        for length in [bytes.len() / 2, bytes.len() - 1] {
            assert!(
                java::to_json(&bytes[..length])
                    .ok()
                    .is_none_or(|cut| cut == json)
            );
        }
    }
}

/// What is read from a node is what the node says, and a hash is safe as the name of a file.
pub fn import_zookeeper(bytes: &[u8]) {
    let record: Value = zookeeper::decode(bytes).unwrap_or_default();
    if let Some(Some(binary)) = accepted(zookeeper::decode(bytes).and_then(zookeeper::newest)) {
        assert_is_hash(&binary.hash.unwrap_or_default());
    }
    if let Some(job) = accepted(zookeeper::decode(bytes).and_then(zookeeper::old_job)) {
        assert_states(&job, &record, ["contextName", "state"]);
        if let Some(listed) = record["cp"].as_array() {
            assert_eq!(job.class_path.len(), listed.len());
        }
        for hash in job
            .class_path
            .iter()
            .filter_map(|entry| entry.hash.as_ref())
        {
            assert_is_hash(hash);
        }
    }
    if let Some(context) = accepted(zookeeper::decode::<OldContext>(bytes)) {
        assert!(!record.is_object() || record["name"] == context.name);
    }
}

/// What is read from an answer is what it says; no job ends before its start, or finishes with an error.
pub fn import_rest(bytes: &[u8]) {
    let Ok(raw) = serde_json::from_slice::<&RawValue>(bytes) else {
        return;
    };
    let report: Value = serde_json::from_str(raw.get()).unwrap_or_default();
    if let Some(binary) = accepted(rest::old_binary(&report)) {
        assert!(binary.hash.is_none() && report["upload-time"].is_string());
    }
    if let Some(job) = accepted(rest::old_job(raw)) {
        assert_states(&job, &report, ["context", "status"]);
        assert!(job.ended.is_none_or(|ended| ended >= job.started));
        assert!(job.state != "FINISHED" || job.error.is_none());
    }
}

fn accepted<T>(outcome: Result<T>) -> Option<T> {
    assert!(!matches!(outcome, Err(Error::Fatal(_))));
    outcome.ok()
}

fn assert_states(job: &OldJob, record: &Value, [context, state]: [&str; 2]) {
    if record.is_object() {
        assert_eq!(record["classPath"], job.main_class);
        assert_eq!(record[context], job.context_name);
        assert_eq!(record[state], job.state);
    }
}

fn assert_is_hash(hash: &str) {
    assert!(hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()));
    assert_eq!(full_hash(&storage_id(hash)).ok().as_deref(), Some(hash));
}
