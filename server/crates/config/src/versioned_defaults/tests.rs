//! What `doyen.defaults` changes for servers, drivers and reloads.

use super::*;
use crate::drivers::without_stores;
use crate::{Configuration, Input, Scope, Snapshot};
use doyen_core::records::ownership::UploadPolicy;
use serde_json::json;
use std::collections::BTreeMap;

const NEW: &str = "doyen.defaults = 0.6\n";
const OPEN: &str = "spark.jobserver.bind-address = \"0.0.0.0\"\n";
const LOGINS: &str = "doyen.token-file = /etc/tokens\n";

fn inspect(snapshot: &Snapshot, set: &[String], scope: Scope) -> (Configuration, Report) {
    let input = Input::Snapshot(snapshot);
    let (read, report) = Configuration::inspect(input, set, BTreeMap::new(), scope);
    (read.unwrap(), report)
}

fn read(lines: &[&str]) -> (Configuration, Report) {
    let snapshot = Snapshot::of_text("site.conf", &lines.concat());
    inspect(&snapshot, &[], Scope::Nothing)
}

fn queue(read: &Configuration) -> u32 {
    read.cluster.core.limits().queued_per_context
}

#[test]
fn key_selects_every_default() {
    let (new, report) = read(&[NEW, LOGINS]);
    assert_eq!(report.errors, []);
    let expected = json!({"doyen.defaults": "0.6", "doyen": {"defaulted": ["python.executable"]},
                          "python": {"executable": "python3"}});
    assert_eq!(new.contexts.defaults, expected);
    assert_eq!(new.contexts.spark_master, "local[*]");
    assert_eq!(queue(&new), 100);
    assert!(new.api.livy.is_exact);
    assert_eq!(new.api.spark_ui.port, Some(8095));
    assert_eq!(new.security.access.uploads, UploadPolicy::Protected);
    let shown = |key: &str| report.understood.iter().find(|row| row.key == key);
    let grant = shown("doyen.access.role-names-grant").unwrap();
    assert_eq!((&*grant.value, &grant.source), ("false", &Source::Default));
    assert_eq!(new.source.newer_defaults, []);
}

#[test]
fn without_key_nothing_changes() {
    for first in ["", "doyen.defaults = \"0.5\"\n"] {
        let (old, report) = read(&[first, LOGINS, "spark.executor.memory = 2g"]);
        let settings = &old.contexts.defaults;
        assert_eq!(settings["memory-per-node"], "512m");
        assert_eq!(settings["num-cpu-cores"], 4);
        assert!(settings[KEY].is_null() && settings["spark"].is_null());
        assert_eq!(report.unknown[0].key, "spark.executor.memory");
        assert_eq!((queue(&old), old.api.spark_ui.port), (0, None));
        assert_eq!(old.source.newer_defaults.len(), CHANGES.len());
    }
}

#[test]
fn explicit_key_wins() {
    let own = "doyen { max-queued-jobs-per-context = 0, livy.exact = off, spark-ui.port = 0 }\n\
               spark.context-settings.num-cpu-cores = 4";
    let (new, _) = read(&[NEW, own]);
    assert_eq!((queue(&new), new.api.spark_ui.port), (0, None));
    assert!(!new.api.livy.is_exact);
    assert_eq!(new.contexts.defaults["num-cpu-cores"], 4);
}

#[test]
fn differences_are_those_of_the_file() {
    let own = "doyen.livy.exact = off\nspark.sql.ansi.enabled = true\n\
               spark.context-settings { spark.executor.memory = 2g, spark.master = yarn }";
    let differences = read(&[OPEN, own]).0.source.newer_defaults;
    let rows = differences.iter().map(|it| (&*it.key, it.now, it.then));
    let expected = [
        ("spark.context-settings.num-cpu-cores", "4", "unset"),
        ("spark.sql.ansi.enabled", "ignored", "applied"),
        ("doyen.max-queued-jobs-per-context", "0", "100"),
        ("doyen.runs.max-per-server", "unlimited", "auto"),
        ("doyen.runs.max-memory-per-server", "unlimited", "auto"),
        ("doyen.personal-contexts.enabled", "false", "true"),
        (
            "spark.context-settings.spark.session.hive.enabled",
            "false",
            "true",
        ),
        (
            "spark.context-settings.doyen.sql.login-is-current-user",
            "false",
            "true",
        ),
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
}

#[test]
fn unknown_version_is_refused() {
    for value in ["0.7", "0.60", "\"0.6.0\"", "latest", "[0.6]"] {
        let (_, report) = read(&["doyen.defaults = ", value]);
        let [error] = report.errors.as_slice() else {
            panic!("{value}: {:?}", report.errors);
        };
        let text = error.to_string();
        assert!(text.contains("site.conf:1:"), "{text}");
        assert!(text.contains(" doyen.defaults: found `"), "{text}");
    }
}

#[test]
fn spark_settings_beside_master_apply() {
    let own = "spark.executor.memory = 2g\n\"spark.sql.ansi.enabled\" = true\n\
               spark.speculation = true\nspark.speculation.quantile = 0.9\n\
               spark.cores.max = 9\nspark.context-settings.num-cpu-cores = 2\n\
               spark.mastr = yarn\nspark.jobserver.prot = 1\nspark.context-setings.a = 1";
    let (new, report) = read(&[NEW, own]);
    let settings = &new.contexts.defaults;
    let nested = json!({"executor": {"memory": "2g"}, "speculation": {"quantile": 0.9}});
    assert_eq!(settings["spark"], nested);
    assert_eq!(settings["spark.sql.ansi.enabled"], true);
    assert_eq!(settings["spark.speculation"], true);
    let unknown: Vec<_> = report.unknown.iter().map(|it| &it.key).collect();
    let misspelt = [
        "spark.context-setings.a",
        "spark.jobserver.prot",
        "spark.mastr",
    ];
    assert_eq!(unknown, misspelt);
    let lost = "spark.cores.max has no effect: spark.context-settings sets it too";
    assert!(matches!(&report.notes[..], [note] if note.ends_with(lost)));
}

#[test]
fn default_ui_port_gives_way() {
    let (new, report) = read(&[NEW, "spark.jobserver.port = 8095"]);
    assert_eq!(report.errors, []);
    assert_eq!(new.api.spark_ui.port, Some(0));
}

/// Such a driver does not know whether its server has logins.
#[test]
fn relayed_driver_follows_its_context() {
    for (file, has_ui) in [
        (vec![], true),
        (vec![NEW, OPEN], false),
        (vec![OPEN], false),
        (vec![NEW, OPEN, LOGINS], true),
    ] {
        let (server, _) = read(&file);
        let serves_ui = server.api.spark_ui.port.is_some();
        assert_eq!(serves_ui, has_ui && file.contains(&NEW), "{file:?}");
        let shipped = without_stores(&server.settings(), &server.source.snapshot).unwrap();
        let driver = |context: &str| {
            let set = [DefaultsVersion::of_context(context).assignment()];
            let (driver, _) = inspect(&shipped, &set, Scope::Attempt);
            (queue(&driver), driver.api.spark_ui.port.is_some())
        };
        assert_eq!(driver("{}"), (0, false), "{file:?}");
        for version in ["0.6", "9.9"] {
            let context = json!({ KEY: version }).to_string();
            assert_eq!(driver(&context), (100, has_ui), "{file:?}");
        }
    }
}

#[test]
fn reload_keeps_the_defaults() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let input = Input::File(Some(file.path()));
    let (started, _) = Configuration::inspect(input, &[], BTreeMap::new(), Scope::Nothing);
    std::fs::write(&file, NEW).unwrap();
    let reload = started.unwrap().reload().unwrap();
    assert_eq!(reload.needs_restart, [KEY]);
    assert_eq!(reload.configuration.source.defaults, DefaultsVersion::V0_5);
}
