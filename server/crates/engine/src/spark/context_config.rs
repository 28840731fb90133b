//! What factories and jobs get as `contextConfig`: the context's settings, over the defaults of
//! spark-jobserver and the values that its server adds.
//!
//! They are only for reading: they are not stored, and Spark does not get them.

use crate::request_settings::RequestSettings;
use doyen_config::versioned_defaults::DefaultsVersion;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::server_state::hide_spare_notes;
use serde_json::{Map, Value, json};

/// As JSON text.
pub(super) fn of(context: &ContextRecord, settings: &RequestSettings) -> String {
    let mut config = visible(&context.settings);
    let factory = "spark.jobserver.context.DefaultSparkContextFactory";
    let resources = [
        ("memory-per-node", json!("512m")),
        ("num-cpu-cores", json!(4)),
    ];
    let has_resources = settings.defaults() == DefaultsVersion::V0_5;
    let resources = resources.into_iter().filter(|_| has_resources);
    for (path, default) in resources.chain([
        ("context.name", json!(context.name)),
        ("context.id", json!(context.id.as_str())),
        ("is-adhoc", json!(context.adhoc)),
        ("context-factory", json!(factory)),
        ("context-init-timeout", json!("60s")),
        ("forked-jvm-init-timeout", json!("30s")),
        ("launcher.spark.driver.memory", json!("1g")),
        (
            "passthrough.spark.driver.allowMultipleContexts",
            json!(true),
        ),
        ("python.executable", json!("python3")),
        ("python.paths", json!([])),
        ("spark.session.hive.enabled", json!(true)),
        ("streaming.batch_interval", json!(1000)),
        ("streaming.stopGracefully", json!(true)),
        ("streaming.stopSparkContext", json!(true)),
    ]) {
        // Typesafe Config does not find a path that was written as one key with dots.
        let value = settings.for_jobs().get(path).cloned().unwrap_or(default);
        add(&mut config, path, value);
    }
    Value::Object(config).to_string()
}

/// The stored settings without the server's notes about spares.
fn visible(settings: &str) -> Map<String, Value> {
    let mut config: Map<_, _> = serde_json::from_str(settings).unwrap_or_default();
    hide_spare_notes(&mut config);
    config
}

/// Sets a dotted path, unless it or a part of it has a value.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hides_notes_about_spares() {
        let stored = json!({"a": 1, "doyen.spare-fit": "0f", "doyen.spare-miss": "none ready"});
        assert_eq!(Value::Object(visible(&stored.to_string())), json!({"a": 1}));
    }
}
