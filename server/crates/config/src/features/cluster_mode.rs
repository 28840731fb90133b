//! Spark's cluster deploy mode: its keys, and which keys drivers on workers get.

use super::driver_access::{self, DriverAccess};
use super::locks::Locks;
use crate::checks::{self, Context};
use crate::key::{KeyDoc, Kind, key};
use doyen_stores::binaries::hdfs::KeytabLogin;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;

const STAGING_PORT: &str = "doyen.cluster-mode.staging-port";
const WORK_DIR: &str = "doyen.cluster-mode.work-dir";
const PROGRAMS_DIR: &str = "doyen.cluster-mode.programs-dir";
const JAR_DIR: &str = "doyen.cluster-mode.jar-dir";
const WORKER_FILES: &str = "doyen.cluster-mode.worker-files";
const IMPERSONATION_PRINCIPAL: &str = "doyen.cluster-mode.impersonation-principal";
pub const IMPERSONATION_KEYTAB: &str = "doyen.cluster-mode.impersonation-keytab";
pub const ALLOWED_SETTINGS: &str = "doyen.cluster-mode.allowed-settings";

/// What a driver gets of the configuration, besides the paths in `doyen.job-config-roots`.
pub(crate) const SHIPPED: &[&str] = &[
    "akka.cluster",
    "akka.http.server.idle-timeout",
    "akka.http.server.request-timeout",
    "akka.remote",
    "custom-downing",
    "doyen",
    "spark",
];
/// What only servers use of that. These keys, and the files that they name, stay on their hosts.
pub(crate) const SERVERS_ONLY: &[&str] = &[
    "doyen.access",
    "doyen.locks",
    "doyen.quotas",
    "doyen.callbacks",
    "doyen.cluster-mode",
    "doyen.spares",
    "doyen.tls",
    "doyen.token-file",
    "spark.contexts",
    "spark.jobserver.bind-address",
];

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        STAGING_PORT,
        Kind::Port,
        "0",
        "Port on this server's cluster address from which workers fetch a driver's files; 0 picks \
         a free one. It opens at the first launch in cluster mode.",
    ),
    key(
        WORK_DIR,
        Kind::Name,
        "\"/tmp\"",
        "Directory on workers in which a driver keeps its files while it runs.",
    ),
    key(
        PROGRAMS_DIR,
        Kind::Path,
        "",
        "Directory with builds of this release for workers, named doyen-x86_64 and doyen-aarch64. \
         Unset: workers get the server's own program.",
    ),
    key(
        JAR_DIR,
        Kind::Path,
        "",
        "Directory that servers and standalone workers mount at the same path. Workers read \
         Doyen's jars from it. Unset: they fetch them from the staging port, unchecked.",
    ),
    key(
        WORKER_FILES,
        Kind::Object,
        "{}",
        "Files that workers have themselves, by the key that names the server's, e.g. \
         { doyen.s3.credentials-file = /etc/doyen/s3 }. Other files are copied once, at the launch.",
    ),
    key(
        ALLOWED_SETTINGS,
        Kind::Any,
        "[]",
        "Further Spark settings that users who are locked to cluster mode may set, with \
         doyen.driver-access = servers. A name that ends with a dot covers all that begin with it. \
         An entry such as s3a://bucket lets them name any file of that file system.",
    ),
    key(
        IMPERSONATION_PRINCIPAL,
        Kind::Text,
        "",
        "Kerberos principal with which the server submits the contexts of proxy users.",
    ),
    key(
        IMPERSONATION_KEYTAB,
        Kind::Path,
        "",
        "Keytab of that principal. No driver or job gets it.",
    ),
];

#[derive(Clone, Debug, Default)]
pub struct ClusterModeSettings {
    pub staging_port: u16,
    pub work_dir: PathBuf,
    pub programs_dir: Option<PathBuf>,
    pub jar_dir: Option<PathBuf>,
    /// Paths on workers, by key.
    pub worker_files: BTreeMap<String, PathBuf>,
    pub allowed_settings: Vec<String>,
    pub impersonation: Option<KeytabLogin>,
}

pub(crate) fn read(context: &mut Context<'_>, locks: &Locks) -> ClusterModeSettings {
    let values = context.values;
    let master = values.text("spark.master");
    if values.text("spark.submit.deployMode") == "cluster" && master.starts_with("local") {
        let message = format!(
            "spark.master is {master}, which has no cluster mode: each context must set its own \
             master, or spark.submit.deployMode=client"
        );
        context.note("spark.submit.deployMode", &message);
    }
    let work_dir = PathBuf::from(values.text(WORK_DIR));
    if work_dir.is_relative() {
        let message = format!("found `{}`, expected an absolute path", work_dir.display());
        context.refuse(WORK_DIR, message);
    }
    let mut worker_files = BTreeMap::new();
    read_worker_files(context, "", &values.json(WORKER_FILES), &mut worker_files);
    ClusterModeSettings {
        staging_port: values.port(STAGING_PORT),
        work_dir,
        programs_dir: directory(context, PROGRAMS_DIR),
        jar_dir: directory(context, JAR_DIR),
        worker_files,
        allowed_settings: super::data::texts(context, ALLOWED_SETTINGS),
        impersonation: impersonation(context, locks),
    }
}

fn impersonation(context: &mut Context<'_>, locks: &Locks) -> Option<KeytabLogin> {
    let principal = context.values.maybe_text(IMPERSONATION_PRINCIPAL);
    let (principal, keytab) = match (
        principal,
        checks::readable_file(context, IMPERSONATION_KEYTAB),
    ) {
        (Some(principal), Some(keytab)) => (principal, keytab),
        (None, None) => return None,
        _ => {
            let message = format!("set both this key and {IMPERSONATION_PRINCIPAL}");
            context.refuse(IMPERSONATION_KEYTAB, message);
            return None;
        }
    };
    if !locks.requires_cluster_mode()
        || driver_access::read(context.values) != DriverAccess::Servers
    {
        let message = "any job could get this file: set doyen.driver-access = servers, and \
                       doyen.locks.default.fixed { \"spark.submit.deployMode\" = cluster }";
        context.refuse(IMPERSONATION_KEYTAB, message);
    }
    let has_engine_user = context.values.maybe_text(super::engine_user::KEY).is_some();
    if context.values.text("doyen.engine") == "process" && !has_engine_user {
        let message = "with doyen.engine = process, jobs run on this host and could read this \
                       file: remove that setting, or set doyen.engine-user";
        context.refuse(IMPERSONATION_KEYTAB, message);
    }
    Some(KeytabLogin { principal, keytab })
}

fn directory(context: &mut Context<'_>, key: &str) -> Option<PathBuf> {
    let folder = checks::path(context, key)?;
    if !folder.is_dir() {
        context.refuse_on_host(key, format!("{} is not a directory", folder.display()));
    }
    Some(folder)
}

/// `value` is what [`WORKER_FILES`] has at the dotted path `key`.
fn read_worker_files(
    context: &mut Context<'_>,
    key: &str,
    value: &Value,
    files: &mut BTreeMap<String, PathBuf>,
) {
    if let Value::Object(fields) = value {
        for (name, value) in fields {
            let key = format!("{key}.{name}");
            read_worker_files(context, key.trim_start_matches('.'), value, files);
        }
        return;
    }
    let names_file = context.values.is_path(key)
        && context
            .values
            .maybe_text(key)
            .is_some_and(|path| !PathBuf::from(path).is_dir());
    let path = value.as_str().map(PathBuf::from);
    match path.filter(|path| path.is_absolute()) {
        _ if !names_file || !is_for_drivers(key) => {
            let message = format!("{key} names no file that drivers read in this configuration");
            context.refuse(WORKER_FILES, message);
        }
        Some(path) => {
            files.insert(key.to_owned(), path);
        }
        None => context.refuse(WORKER_FILES, format!("{key}: expected an absolute path")),
    }
}

/// Whether drivers use this key too.
pub(crate) fn is_for_drivers(key: &str) -> bool {
    let is_within = |block: &&str| super::data::is_within(key, block);
    SHIPPED.iter().any(is_within) && !SERVERS_ONLY.iter().any(is_within)
}

#[cfg(test)]
mod tests {
    use crate::Settings;

    #[test]
    fn impersonating_keytab_needs_confined_users() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = [
            "doyen.driver-access = servers",
            "doyen.locks.default.fixed { \"spark.submit.deployMode\" = cluster }",
            "doyen.cluster-mode.impersonation-principal = submitter",
            &format!("{} = {:?}", super::IMPERSONATION_KEYTAB, file.path()),
        ];
        let load = |text: String| {
            std::fs::write(file.path(), text).unwrap();
            Settings::load(Some(file.path()))
        };
        load(lines.join("\n")).unwrap();
        let incomplete = lines.map(|line| lines.join("\n").replace(line, ""));
        let on_this_host = lines.join("\n") + "\ndoyen.engine = process";
        for text in incomplete.into_iter().chain([on_this_host]) {
            let errors = load(text).unwrap_err();
            let error = errors.0[0].to_string();
            assert!(error.contains(super::IMPERSONATION_KEYTAB), "{error}");
        }
    }

    #[test]
    fn worker_files_are_only_for_drivers() {
        let password = tempfile::NamedTempFile::new().unwrap();
        let errors = |entry: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            let text = format!(
                "doyen {{ store = postgres, postgres.url = \"postgres://u@h/d\"\n\
                 postgres.password-file = {:?}\ncluster-mode.worker-files {{ {entry} }} }}",
                password.path()
            );
            std::fs::write(file.path(), text).unwrap();
            let errors = Settings::load(Some(file.path())).err();
            errors.map(|errors| errors.0[0].to_string())
        };
        assert_eq!(errors("doyen.postgres.password-file = /run/pw"), None);
        assert_eq!(errors("\"doyen.postgres.password-file\" = /run/pw"), None);
        for (entry, words) in [
            ("doyen.postgres.password-file = pw", "an absolute path"),
            ("doyen.postgres.url = /run/pw", "names no file"),
            ("doyen.s3.ca-file = /run/ca", "names no file"),
        ] {
            assert!(errors(entry).unwrap().contains(words), "{entry}");
        }
    }
}
