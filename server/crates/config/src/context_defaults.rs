//! What the server's configuration gives to every context.

use super::report::Source;
use super::values::Values;
use super::versioned_defaults::{self, DefaultsVersion};
use doyen_core::records::server_state::{DEFAULTED, ServerState};
use serde_json::{Map, Value, json};

/// The key that names the Python of jobs.
pub const PYTHON: &str = "spark.context-settings.python.executable";
const NAMED_OBJECT_TIMEOUT: &str = "spark.jobserver.named-object-creation-timeout";
const SUPERVISE: &str = "spark.driver.supervise";
/// Settings whose built-in default must not override what Spark's own files say.
const BUILT_IN: [&str; 3] = ["num-cpu-cores", "memory-per-node", "python.executable"];
/// Drivers have a working folder of their own, so these are made absolute.
const PATHS: [&str; 3] = ["/python/paths", "/spark/home", "/doyen/jvm-dir"];

/// The whole of `spark.context-settings`, with the defaults of the known keys that it lacks.
pub(super) fn of(values: &Values, version: DefaultsVersion) -> Value {
    let sources = values.sources();
    let is_set = |key: &str| sources.get(key).is_some_and(|s| *s != Source::Default);
    let mut map = object(values.json("spark.context-settings"));
    // The file cannot set the server's state.
    ServerState::split(&mut map);
    map.remove(versioned_defaults::KEY);
    if version != DefaultsVersion::default() {
        map.insert(versioned_defaults::KEY.to_owned(), json!(version.name()));
    }
    if let Some(cores) = values.maybe_whole("spark.context-settings.num-cpu-cores") {
        add(&mut map, "num-cpu-cores", json!(cores));
    }
    if let Some(memory) = values.maybe_text("spark.context-settings.memory-per-node") {
        add(&mut map, "memory-per-node", json!(memory));
    }
    for key in ["spark.home", "spark.master-provider"] {
        if let Some(value) = values.maybe_text(key) {
            add(&mut map, key, json!(value));
        }
    }
    if values.text("spark.submit.deployMode") == "cluster" {
        add(&mut map, "spark.submit.deployMode", json!("cluster"));
    }
    if is_set(SUPERVISE) {
        add(&mut map, SUPERVISE, json!(values.switch(SUPERVISE)));
    }
    if is_set(NAMED_OBJECT_TIMEOUT) {
        let timeout = format!("{} ms", values.time(NAMED_OBJECT_TIMEOUT).as_millis());
        add(
            &mut map,
            "doyen.named-object-creation-timeout",
            json!(timeout),
        );
    }
    let is_built_in = |name: &&str| values.has_default(&format!("spark.context-settings.{name}"));
    let built_in: Value = BUILT_IN.into_iter().filter(is_built_in).collect();
    add(&mut map, DEFAULTED, built_in);
    if let Value::Object(inner) = map.entry("python").or_insert_with(|| json!({})) {
        inner.insert("executable".to_owned(), json!(python(values)));
    }
    let mut settings = Value::Object(map);
    for pointer in PATHS {
        let paths: Vec<&mut Value> = match settings.pointer_mut(pointer) {
            Some(Value::Array(paths)) => paths.iter_mut().collect(),
            single => single.into_iter().collect(),
        };
        for path in paths {
            if let Value::String(path) = path {
                *path = absolute(path);
            }
        }
    }
    settings
}

/// The Python of contexts: a path, or a name that is looked up in `PATH`.
pub(super) fn python(values: &Values) -> String {
    let text = values.text(PYTHON);
    if text.contains('/') {
        absolute(&text)
    } else {
        text
    }
}

pub(super) fn object(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(map) => map,
        _ => Map::new(),
    }
}

/// Sets a dotted path, unless it has a value.
fn add(map: &mut Map<String, Value>, path: &str, value: Value) {
    match path.split_once('.') {
        None => {
            map.entry(path).or_insert(value);
        }
        Some((first, rest)) => {
            if let Value::Object(inner) = map.entry(first).or_insert_with(|| json!({})) {
                add(inner, rest, value);
            }
        }
    }
}

fn absolute(path: &str) -> String {
    let found = std::path::absolute(path);
    found.map_or_else(
        |_| path.to_owned(),
        |path| path.to_string_lossy().into_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Configuration, Input, Scope};
    use std::collections::BTreeMap;

    #[test]
    fn file_cannot_set_server_state() {
        let overrides = ["defaulted", "class-path"]
            .map(|name| format!("spark.context-settings.doyen.{name}=x"));
        let (read, report) = Configuration::inspect(
            Input::File(None),
            &overrides,
            BTreeMap::new(),
            Scope::Nothing,
        );
        let defaults = read.unwrap().contexts.defaults;
        assert_eq!(defaults["doyen"], json!({"defaulted": BUILT_IN}));
        let notes = report.notes.iter();
        assert_eq!(
            notes
                .filter(|note| note.ends_with("only the server sets it"))
                .count(),
            2
        );
    }
}
