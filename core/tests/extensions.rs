//! Every extension in the source of `records` is checked by each record that uses it (rule W7).
#![allow(clippy::unwrap_used, reason = "a test")]

use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::call::{CallOperation, CallRecord, CallState};
use doyen_core::records::cluster::{ClusterRecord, Roster};
use doyen_core::records::context::{ContextRecord, LifeRecord};
use doyen_core::records::data::DataRecord;
use doyen_core::records::job::{BinaryRecord, JobRecord};
use doyen_core::records::livy::{Kind, ObjectRecord, Statements, Timeouts};
use doyen_core::time::Stamp;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

/// The error of a valid record once `field` has a value that no extension takes.
fn damage(record: &str, field: &str) -> Option<String> {
    fn of<T: DeserializeOwned>(mut record: Value, field: &str) -> Option<String> {
        T::deserialize(&record).unwrap();
        record[field] = json!(0.5);
        T::deserialize(&record).err().map(|error| error.to_string())
    }
    match record {
        "BinaryRecord" => of::<BinaryRecord>(json!({"name": "b", "versions": []}), field),
        "CallRecord" => {
            let operation = CallOperation::DeleteContext { name: "n".into() };
            let call = json!({"id": "c", "user": "u", "route": "r", "deadline_ms": 1,
                "operation": operation, "progress": CallState::Open});
            of::<CallRecord>(call, field)
        }
        "ClusterRecord" => {
            let cluster = json!({"id": "c", "secret": "s", "roster": Roster::default()});
            of::<ClusterRecord>(cluster, field)
        }
        "ContextRecord" => {
            let context = json!({"id": "c", "name": "n", "settings": "{}", "adhoc": false,
                "user": "u", "state": "RUNNING", "started": 1});
            of::<ContextRecord>(context, field)
        }
        "DataRecord" => {
            let file = json!({"name": "n", "object": "o", "bytes": 1, "user": "u"});
            of::<DataRecord>(file, field)
        }
        "JobRecord" => {
            let job = JobRecord::new(JobId::new("j"), ContextId::new("c"), "n", "Main", Stamp(1));
            of::<JobRecord>(json!(job), field)
        }
        "LifeRecord" => {
            let life = json!({"driver": null, "phase": {"phase": "starting"}, "count": 1});
            of::<LifeRecord>(life, field)
        }
        "ObjectRecord" => {
            let batch = json!({"id": Kind::Batch.id(0), "token": "t", "holds_name": false,
                "owner": "u", "details": null, "created": 1, "context": "c", "context_name": "n",
                "owns_context": true, "starting_bytes": 0, "idle_contexts": 0, "heartbeat": 1,
                "statements": Statements::default(), "timeouts": Timeouts::default(),
                "active": 1, "deleted": false});
            of::<ObjectRecord>(batch, field)
        }
        _ => panic!("`{record}` has an extension: add a valid one to this function"),
    }
}

/// The name and the text of each module, without its tests.
fn modules(folder: &Path) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(modules(&path));
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let name = path.file_stem().unwrap().to_str().unwrap();
        found.push((name.to_owned(), code.to_owned()));
    }
    found
}

/// The constant and the field of each extension that a module declares.
fn extensions(code: &str) -> impl Iterator<Item = (&str, &str)> {
    code.match_indices("Extension::new(\"").map(|(at, start)| {
        let declaration = code[..at].rsplit("const ").next().unwrap();
        let field = code[at + start.len()..].split('"').next().unwrap();
        (declaration.split(':').next().unwrap(), field)
    })
}

/// The records whose methods use this constant.
fn users<'a>(code: &'a str, constant: &'a str) -> impl Iterator<Item = &'a str> {
    code.split("\nimpl ").skip(1).filter_map(move |rest| {
        let (record, body) = rest.split("\n}\n").next()?.split_once(" {")?;
        let mut words = body.split(|c: char| !c.is_alphanumeric() && c != '_');
        (record.ends_with("Record") && words.any(|word| word == constant)).then_some(record)
    })
}

#[test]
fn every_extension_is_checked_when_decoded() {
    let modules = modules(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/records"));
    let mut checked = Vec::new();
    for (module, code) in &modules {
        for (constant, field) in extensions(code) {
            let path = format!("{module}::{constant}");
            let named = modules.iter().filter(|(_, other)| other.contains(&path));
            let texts = named.map(|(_, other)| other).chain([code]);
            let records: Vec<&str> = texts.flat_map(|text| users(text, constant)).collect();
            assert!(!records.is_empty(), "no record's methods use `{path}`");
            for record in records {
                let error = damage(record, field);
                assert!(
                    error.is_some_and(|error| error.contains(&format!("field `{field}`"))),
                    "`{record}` does not check `{path}`: list it in records/decoders.rs"
                );
                checked.push((record, field));
            }
        }
    }
    assert!(checked.contains(&("ClusterRecord", "former")));
    assert!(checked.contains(&("ObjectRecord", "stopped_by")));
}
