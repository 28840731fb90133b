//! The part of a server's configuration that its drivers get.

use super::context_defaults::PYTHON;
use super::features::cluster_mode::{SERVERS_ONLY, SHIPPED};
use super::features::data::ROOTS;
use super::features::downing;
use super::features::driver_access::{self, DriverAccess};
use super::hocon::Snapshot;
use super::key::Kind;
use super::keys::key_table;
use super::report::Report;
use super::types::Settings;
use super::values::Values;
use super::versioned_defaults::{self, DefaultsVersion};
use super::{document, spray, stores};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

impl Settings {
    /// The overrides with which a driver reads the same values from the file, although it has its own
    /// working directory and environment.
    #[must_use]
    pub fn overrides_of_drivers(&self) -> Vec<String> {
        let mut overrides = self.overrides.clone();
        let mut set = |key: &str, path: &Path| {
            let path = Value::from(path.to_string_lossy());
            overrides.push(format!("{key}={path}"));
        };
        set("doyen.data-dir", &self.data_dir);
        set(stores::BINARIES_DIR, &self.binaries_dir);
        set("spark.jobserver.daorootdir", &self.cache_dir);
        set(PYTHON, Path::new(&self.python));
        overrides
    }
}

/// A server's configuration for a driver on another host. No `Debug`: it may hold secrets.
pub struct DriverConfig {
    /// With includes and substitutions resolved.
    pub tree: Value,
    /// The files that it names, by key.
    pub files: BTreeMap<String, PathBuf>,
}

impl DriverConfig {
    pub fn of(
        settings: &Settings,
        snapshot: &Snapshot,
        access: DriverAccess,
    ) -> anyhow::Result<Self> {
        let mut tree = resolved(settings, snapshot, access)?;
        for (block, name) in SERVERS_ONLY.iter().filter_map(|key| key.rsplit_once('.')) {
            if let Some(Value::Object(block)) = tree.pointer_mut(&pointer(block)) {
                block.remove(name);
            }
        }
        let paths = key_table()
            .into_iter()
            .filter(|row| row.kind == Kind::Path && access.ships(row.key));
        let files = paths.filter_map(|row| {
            let path = PathBuf::from(tree.pointer(&pointer(row.key))?.as_str()?);
            path.is_file().then(|| (row.key.to_owned(), path))
        });
        let files = files.collect();
        Ok(Self { tree, files })
    }

    /// Selects the defaults that the driver's context was created with.
    pub fn select_defaults(&mut self, version: DefaultsVersion) {
        self.tree["doyen"]["defaults"] = version.name().into();
    }
}

/// The configuration of a driver on the server's host that reaches the stores through servers.
pub fn without_stores(settings: &Settings, snapshot: &Snapshot) -> anyhow::Result<Arc<Snapshot>> {
    let tree = resolved(settings, snapshot, DriverAccess::Servers)?;
    Ok(Snapshot::of_text("driver.json", &tree.to_string()))
}

fn resolved(
    settings: &Settings,
    snapshot: &Snapshot,
    access: DriverAccess,
) -> anyhow::Result<Value> {
    let overrides = settings.overrides_of_drivers();
    let mut document = document::of_snapshot(&settings.environment, snapshot, &overrides)?;
    spray::rename(&mut document, &mut Report::default());
    let values = Values::read(Some(&document), &mut Report::default());
    versioned_defaults::settle_conditions(&mut document, &values);
    let shipped = match access {
        DriverAccess::Direct => SHIPPED,
        DriverAccess::Servers => {
            downing::rename(&mut document, &mut Report::default());
            driver_access::SHIPPED
        }
    };
    let mut tree = document.root.to_json();
    let roots: Vec<String> = match tree.pointer(&pointer(ROOTS)) {
        Some(Value::String(roots)) => roots.split(',').map(str::to_owned).collect(),
        Some(roots) => serde_json::from_value(roots.clone()).unwrap_or_default(),
        None => Vec::new(),
    };
    let paths = shipped
        .iter()
        .copied()
        .chain(roots.iter().map(|root| root.trim()));
    keep(&mut tree, &paths.collect::<Vec<_>>());
    Ok(tree)
}

/// Removes what lies outside these dotted paths.
fn keep(tree: &mut Value, paths: &[&str]) {
    let Value::Object(fields) = tree else { return };
    fields.retain(|name, value| {
        let below = paths
            .iter()
            .filter_map(|path| path.strip_prefix(name.as_str())?.strip_prefix('.'));
        let below: Vec<&str> = below.collect();
        let is_whole = paths.contains(&name.as_str());
        if !is_whole {
            keep(value, &below);
        }
        is_whole || value.as_object().is_some_and(|inner| !inner.is_empty())
    });
}

fn pointer(key: &str) -> String {
    format!("/{}", key.replace('.', "/"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Configuration, Input, Scope};

    #[test]
    fn resolved_values_without_http_settings() {
        let folder = tempfile::tempdir().unwrap();
        let [file, password] = ["site.conf", "password"].map(|name| folder.path().join(name));
        std::fs::write(&password, "secret").unwrap();
        let text = format!(
            "base = {:?}\nspark.contexts.a.b = 1\nakka.http.server.keystorePW = hunter2\n\
             app {{ a = 1, b = hunter2 }}\ndoyen.job-config-roots = [app.a]\n\
             doyen.token-file = ${{base}}/tokens\ndoyen.quotas.default.jobs = 1\n\
             doyen {{ data-dir = ${{base}}, store = postgres, postgres.url = \"postgres://u@h/d\"\n\
             postgres.password-file = ${{base}}/password }}",
            folder.path()
        );
        std::fs::write(&file, text).unwrap();
        let input = Input::File(Some(&file));
        let (read, _) = Configuration::inspect(input, &[], BTreeMap::new(), Scope::Stores);
        let read = read.unwrap();
        let settings = read.settings();
        std::fs::remove_file(&file).unwrap();
        let config =
            DriverConfig::of(&settings, &read.source.snapshot, DriverAccess::Direct).unwrap();
        let expected = [("doyen.postgres.password-file".to_owned(), password)];
        assert_eq!(config.files, expected.into());
        assert_eq!(config.tree["doyen"]["store"], "postgres");
        assert_eq!(config.tree["app"]["a"], 1);
        // Without the logins, which it does not get, a driver would refuse them.
        assert!(config.tree["doyen"]["quotas"].is_null());
        assert!(!config.tree.to_string().contains("hunter2"));
        assert!(config.tree["base"].is_null() && config.tree["spark"]["contexts"].is_null());
    }

    #[test]
    fn relayed_driver_gets_no_login() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["ca", "private"] {
            std::fs::write(folder.path().join(name), "text").unwrap();
        }
        let text = format!(
            "base = {:?}\nspark.jobserver {{ ha.masters = [\"a:1\", \"b:1\"], max-jobs-per-context = 3 }}\n\
             akka.remote.netty.tcp {{ hostname = a, port = 1 }}\n\
             spark.jobserver.sqldao.jdbc.password = private\n\
             spark.context-settings {{ context-init-timeout = 7m, spark.token = private }}\n\
             akka.cluster.split-brain-resolver.stable-after = 9s\n\
             doyen {{ data-dir = ${{base}}, store = postgres, binary-store = postgres\n\
             times.driver-lost-after = 9m, max-queued-jobs-per-context = 5\n\
             postgres {{ url = \"postgres://private@h/d\", password-file = ${{base}}/private }}\n\
             cluster-tls {{ ca-file = ${{base}}/ca, key-file = ${{base}}/private\n\
             certificate-file = ${{base}}/private }} }}",
            folder.path()
        );
        let read = |snapshot: &Snapshot, scope| {
            let input = Input::Snapshot(snapshot);
            let (read, report) = Configuration::inspect(input, &[], BTreeMap::new(), scope);
            assert!(report.errors.is_empty(), "{:?}", report.errors);
            read.unwrap()
        };
        let snapshot = Snapshot::of_text("site.conf", &text);
        let server = read(&snapshot, Scope::Stores).settings();

        let on_worker = DriverConfig::of(&server, &snapshot, DriverAccess::Servers).unwrap();
        assert!(
            !on_worker.tree.to_string().contains("private"),
            "{}",
            on_worker.tree
        );
        assert!(on_worker.files.keys().eq(["doyen.cluster-tls.ca-file"]));

        let driver = read(&without_stores(&server, &snapshot).unwrap(), Scope::Attempt);
        assert_eq!(driver.cluster.core.times(), server.core.times());
        assert_eq!(driver.cluster.core.limits(), server.core.limits());
        assert_eq!(driver.cluster.member.seeds, server.cluster.seeds);
        let tls = driver.security.tls.cluster.unwrap();
        assert!(tls.is_required && tls.identity.is_none());
    }
}
