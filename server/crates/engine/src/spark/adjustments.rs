//! The settings of Spark that Doyen needs, and that depend on the master.
//!
//! The driver applies them to an application's properties. For other contexts only the JVM knows
//! the master, so `doyen.host.SparkSettings` gets this list and applies it.

use crate::base::EngineBase;
use serde::Serialize;
use std::collections::BTreeMap;

type Properties = BTreeMap<String, String>;

/// A change of one setting.
#[derive(Serialize)]
pub(super) struct Adjustment {
    #[serde(flatten)]
    scope: Scope,
    key: &'static str,
    #[serde(flatten)]
    action: Action,
}

/// The masters that begin with one of `masters`, and with none of `except`.
#[derive(Clone, Copy, Serialize)]
struct Scope {
    masters: &'static [&'static str],
    except: &'static [&'static str],
}

#[derive(Serialize)]
#[serde(tag = "action", content = "value", rename_all = "kebab-case")]
enum Action {
    Default(String),
    Set(String),
    Append(Vec<String>),
    /// Removes every setting that begins with the key.
    RemovePrefix,
}

const ANY: Scope = Scope::new(&[""], &[]);
const LOCAL: Scope = Scope::new(&["local"], &["local-cluster"]);
const YARN: Scope = Scope::new(&["yarn"], &[]);
const KUBERNETES: Scope = Scope::new(&["k8s://"], &[]);
/// YARN admits only its own proxy to the UI.
const RELAYED: Scope = Scope::new(&[""], &["yarn"]);

/// Those of this driver, in the order in which they apply.
pub(super) fn of(base: &EngineBase) -> Vec<Adjustment> {
    let tag = base.succession.map(|succession| succession.tag.to_string());
    list(base.view.proxies_ui(), tag)
}

fn list(proxies_ui: bool, tag: Option<String>) -> Vec<Adjustment> {
    let default = |value: &str| Action::Default(value.to_owned());
    let set = |value: &str| Action::Set(value.to_owned());
    // Nothing listens beyond loopback unless configured.
    let mut list = vec![
        (LOCAL, "spark.driver.host", default("127.0.0.1")),
        (LOCAL, "spark.driver.bindAddress", default("127.0.0.1")),
    ];
    if proxies_ui {
        list.extend([
            (RELAYED, "spark.ui.enabled", default("true")),
            // A server admits a kill by a cookie, which a sandboxed page sends only with a GET.
            (RELAYED, "spark.ui.actionsViaGetEnabled", set("true")),
            // These would replace the prefix that a server gives the UI's links.
            (RELAYED, "spark.ui.reverseProxy", set("false")),
            (RELAYED, "spark.ui.proxy", Action::RemovePrefix),
        ]);
    }
    list.push((ANY, "spark.ui.enabled", default("false")));
    // By these a server finds the executors of a driver that is lost (rule E14).
    if let Some(tag) = tag {
        let label = "spark.kubernetes.executor.label.doyen-executor-of";
        list.push((KUBERNETES, label, set(&tag)));
        let tags = vec!["doyen".to_owned(), tag];
        list.push((YARN, "spark.yarn.tags", Action::Append(tags)));
    }
    let adjustment = |(scope, key, action)| Adjustment { scope, key, action };
    list.into_iter().map(adjustment).collect()
}

impl Adjustment {
    pub(super) fn apply(self, master: &str, properties: &mut Properties) {
        if !self.scope.contains(master) {
            return;
        }
        let key = self.key;
        match self.action {
            Action::Default(value) => _ = properties.entry(key.to_owned()).or_insert(value),
            Action::Set(value) => _ = properties.insert(key.to_owned(), value),
            Action::Append(values) => append(properties, key, &values),
            Action::RemovePrefix => properties.retain(|name, _| !name.starts_with(key)),
        }
    }
}

impl Scope {
    const fn new(masters: &'static [&'static str], except: &'static [&'static str]) -> Self {
        Self { masters, except }
    }

    fn contains(self, master: &str) -> bool {
        let is_among = |starts: &[&str]| starts.iter().any(|start| master.starts_with(start));
        is_among(self.masters) && !is_among(self.except)
    }
}

/// Adds to a list, where an option of `spark-submit` would replace the site's entries.
pub(super) fn append(properties: &mut Properties, key: &str, more: &[String]) {
    if !more.is_empty() {
        let known = properties.get(key).filter(|known| !known.is_empty());
        let all: Vec<&str> = known.into_iter().chain(more).map(String::as_str).collect();
        let all = all.join(",");
        properties.insert(key.to_owned(), all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn adjusted(master: &str, proxies_ui: bool, given: &Value) -> Value {
        let mut properties = serde_json::from_value(given.clone()).unwrap();
        for adjustment in list(proxies_ui, Some("t".to_owned())) {
            adjustment.apply(master, &mut properties);
        }
        json!(properties)
    }

    #[test]
    fn each_master_gets_its_own_settings() {
        let given = json!({"spark.ui.proxyBase": "/p", "spark.driver.host": "h"});
        let relayed = json!({
            "spark.driver.bindAddress": "127.0.0.1",
            "spark.driver.host": "h",
            "spark.ui.actionsViaGetEnabled": "true",
            "spark.ui.enabled": "true",
            "spark.ui.reverseProxy": "false",
        });
        assert_eq!(adjusted("local[2]", true, &relayed), relayed);
        assert_eq!(adjusted("local[2]", true, &given), relayed);
        let on_yarn = json!({"spark.ui.enabled": "false", "spark.yarn.tags": "a,doyen,t"});
        let given = json!({"spark.yarn.tags": "a"});
        assert_eq!(adjusted("yarn", true, &given), on_yarn);
        let label = "spark.kubernetes.executor.label.doyen-executor-of";
        let on_pods = json!({"spark.ui.enabled": "false", label: "t"});
        assert_eq!(adjusted("k8s://a", false, &json!({})), on_pods);
        let plain = json!({"spark.ui.enabled": "false"});
        assert_eq!(adjusted("local-cluster[1,1,512]", false, &json!({})), plain);
    }

    #[test]
    fn the_jvm_gets_flat_entries() {
        let entries = json!(list(true, Some("t".to_owned())));
        let removal = json!({
            "masters": [""], "except": ["yarn"], "key": "spark.ui.proxy", "action": "remove-prefix",
        });
        let tags = json!({
            "masters": ["yarn"], "except": [], "key": "spark.yarn.tags",
            "action": "append", "value": ["doyen", "t"],
        });
        for entry in [removal, tags] {
            assert!(entries.as_array().unwrap().contains(&entry), "{entries}");
        }
    }
}
