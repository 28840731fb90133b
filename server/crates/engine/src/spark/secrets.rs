//! How each Spark setting that holds a secret reaches Spark, off command lines and out of the
//! objects that a cluster manager shows.
//!
//! | secret setting, in cluster mode | its way |
//! | --- | --- |
//! | `spark.kubernetes.driverEnv.*` | a Secret that the pod refers to |
//! | `spark.yarn.appMasterEnv.*` | the container's environment, which YARN copies into its logs; with a warning |
//! | `spark.executorEnv.*` | on Kubernetes the same Secret; elsewhere through the cluster manager, with a warning |
//! | `spark.*.extraJavaOptions`, `spark.driver.extra*`, `spark.jars*` | on command lines, with a warning |
//! | others that only the submission reads | withheld, with a warning |
//! | a pod's annotations and labels | withheld with a warning, unless the name has the word `secret`, as those of injectors do |
//! | all others | from the driver to the JVM |
//!
//! In client mode on Kubernetes a launch has no Secret, so a secret in `spark.executorEnv.*` is
//! refused.

use anyhow::anyhow;
use doyen_config::spark_settings::{holds_secret, is_secret, may_hold_secret};
use std::collections::BTreeMap;

/// Makes Spark's UI and event log mask what Doyen masks. Spark's default knows four words.
pub(super) const REDACTION: &str = r"(?i)secret|passw(or)?d|passphrase|token|encryption|credential(?!s?[._-]?provider)|(access|account|api|private)[._-]?key|env\..*_(key|pass|pwd)$|(^|[._-])(pwd|pass|authorization|cookie)($|[ =])|jdbc:oracle:[^@]*/[^@]*@|\.sas\.|://[^/@]*:[^/@]*@";
pub(super) const EXECUTOR_VARIABLE: &str = "spark.executorEnv.";
const KUBERNETES: &str = "spark.kubernetes.";
const POD_VARIABLE: &str = "spark.kubernetes.driverEnv.";
const POD_VARIABLE_OF_SECRET: &str = "spark.kubernetes.driver.secretKeyRef.";
const YARN_VARIABLE: &str = "spark.yarn.appMasterEnv.";
/// What Spark reads before the driver's JVM runs Doyen's code.
const NEEDED_EARLY: [&str; 3] = [
    "spark.driver.defaultJavaOptions",
    "spark.driver.extra",
    "spark.jars",
];
/// Below `spark.kubernetes.`: settings that name a Secret or a volume, and hold none.
const REFERENCES: [&str; 8] = [
    "container.image.pullSecrets",
    "driver.secretKeyRef.",
    "driver.secrets.",
    "driver.volumes.",
    "executor.secretKeyRef.",
    "executor.secrets.",
    "executor.volumes.",
    "kerberos.tokenSecret.",
];

type Properties = BTreeMap<String, String>;

/// The settings of a launch in cluster mode, by the way that they take. No `Debug`.
#[derive(Default)]
pub(crate) struct Split {
    /// The cluster manager gets them in clear.
    pub(crate) submitted: Properties,
    /// They reach the JVM from its driver.
    pub(crate) withheld: Properties,
    /// Secret variables of the driver's JVM, by name.
    pub(crate) driver_variables: Properties,
    /// Secret variables of executors' pods, by name.
    pub(crate) executor_variables: Properties,
    /// The names of all variables that the settings give to the driver's JVM.
    pub(crate) variable_names: Vec<String>,
    /// For the context, such as of settings that have no effect because they are withheld.
    pub(crate) warnings: Vec<String>,
}

impl Split {
    pub(crate) fn of(properties: &Properties, master: &str) -> Self {
        let mut split = Self::default();
        let is_kubernetes = is_kubernetes(master);
        let is_yarn = master == "yarn";
        for (key, value) in properties.clone() {
            let name_after = |prefix: &str, applies: bool| {
                let name = key.strip_prefix(prefix).filter(|_| applies);
                name.map(str::to_owned)
            };
            let of_driver = name_after(POD_VARIABLE, is_kubernetes)
                .or_else(|| name_after(YARN_VARIABLE, is_yarn));
            let referenced = name_after(POD_VARIABLE_OF_SECRET, is_kubernetes);
            split
                .variable_names
                .extend(of_driver.clone().or(referenced));
            if is_submitted(&key, &value) {
                split.submitted.insert(key, value);
            } else if let Some(name) = of_driver {
                split.driver_variables.insert(name, value);
            } else if let Some(name) = name_after(EXECUTOR_VARIABLE, is_kubernetes) {
                split.executor_variables.insert(name, value);
            } else {
                if is_read_by_submission(&key, master) {
                    split.warnings.push(format!(
                        "{key} has no effect: it seems to hold a secret, so the cluster manager \
                         does not get it. Pass the secret in a variable or a file"
                    ));
                }
                split.withheld.insert(key, value);
            }
        }
        split
    }
}

/// Whether a setting goes to the JVM over its connection, and not on the command line.
pub(super) fn is_late(key: &str, value: &str) -> bool {
    let is_hidden = is_secret(key) || holds_secret(value) && !is_needed_early(key);
    is_hidden || is_secret_json(key, value) || !key.starts_with("spark.")
}

/// JSON that may hold a secret. That is a guess, so it counts only where a setting has the same effect
/// when it reaches the JVM later.
fn is_secret_json(key: &str, value: &str) -> bool {
    let mut of_manager = [KUBERNETES, "spark.yarn.", EXECUTOR_VARIABLE].into_iter();
    value.trim_start().starts_with(['{', '['])
        && value.contains('"')
        && may_hold_secret(value)
        && !is_needed_early(key)
        && !of_manager.any(|prefix| key.starts_with(prefix))
}

/// Whether `spark-submit` may need a late setting anyway: in client mode it opens the URIs of jars
/// and files itself, with Hadoop's file systems.
pub(super) fn is_file_system_secret(key: &str, value: &str) -> bool {
    key.starts_with("spark.hadoop.") && is_late(key, value)
}

/// A warning if Spark itself puts this setting's secret on a command line.
pub(super) fn exposure(key: &str, value: &str) -> Option<String> {
    let is_shown = is_needed_early(key) || key.ends_with("JavaOptions");
    (is_shown && holds_secret(value)).then(|| {
        format!(
            "{key} seems to hold a secret, which Spark shows on command lines and to the cluster \
             manager. Pass it in another setting or a file"
        )
    })
}

/// A warning if the cluster manager shows this variable's secret to its own users.
pub(super) fn variable_exposure(key: &str, value: &str, master: &str) -> Option<String> {
    let is_executors = key.starts_with(EXECUTOR_VARIABLE);
    let place = if master == "yarn" && (is_executors || key.starts_with(YARN_VARIABLE)) {
        "YARN copies into each container's logs, unless \
         yarn.nodemanager.log-container-debug-info.enabled is false"
    } else if master.starts_with("spark://") && is_executors {
        "the web UIs of standalone workers show"
    } else {
        return None;
    };
    (!is_harmless(key, value)).then(|| {
        format!("{key} seems to hold a secret, which {place}. Pass it in another setting or a file")
    })
}

/// In client mode no Secret exists for a launch, and Spark writes executors' variables into the
/// specification of their pods.
pub(super) fn check_in_client_mode(key: &str, value: &str, master: &str) -> anyhow::Result<()> {
    match key.strip_prefix(EXECUTOR_VARIABLE) {
        Some(name) if is_kubernetes(master) && !is_harmless(key, value) => Err(anyhow!(
            "the setting {key} seems to hold a secret, which every executor's pod would show. \
             Put it into a Secret and set spark.kubernetes.executor.secretKeyRef.{name} instead, \
             or use cluster mode. If it is no secret, set it in spark-defaults.conf"
        )),
        _ => Ok(()),
    }
}

fn is_kubernetes(master: &str) -> bool {
    master.starts_with("k8s://")
}

fn is_needed_early(key: &str) -> bool {
    NEEDED_EARLY.iter().any(|prefix| key.starts_with(prefix))
}

/// A switch is no secret whatever its name, nor is the path of a file with one.
fn is_harmless(key: &str, value: &str) -> bool {
    let mut endings = ["_FILE", "_PATH", "_DIR", "_CREDENTIALS"].into_iter();
    let is_path = value.starts_with('/') && endings.any(|ending| key.ends_with(ending));
    let is_switch = matches!(value, "" | "true" | "false" | "0" | "1");
    is_switch || !holds_secret(value) && (is_path || !is_secret(key))
}

fn is_submitted(key: &str, value: &str) -> bool {
    match key.strip_prefix(KUBERNETES) {
        Some(rest) if REFERENCES.iter().any(|prefix| rest.starts_with(prefix)) => true,
        // These tell injectors which Secret to fetch.
        Some(rest) if !key.starts_with(POD_VARIABLE) && describes_pod(rest) => {
            let names_secret = key.to_lowercase().contains("secret") && !holds_secret(value);
            names_secret || is_harmless(key, value)
        }
        _ if is_secret_json(key, value) => false,
        _ => key.starts_with("spark.") && (is_needed_early(key) || is_harmless(key, value)),
    }
}

fn describes_pod(key: &str) -> bool {
    let mut parts = [".annotation.", ".label.", "node.selector."].into_iter();
    parts.any(|part| key.contains(part))
}

fn is_read_by_submission(key: &str, master: &str) -> bool {
    match key.strip_prefix(KUBERNETES) {
        // The manager passes on its logins itself, and the JVM creates executors.
        Some(rest) if rest.starts_with("authenticate.") || rest.starts_with("executor.") => false,
        Some(_) => is_kubernetes(master),
        None => master == "yarn" && key.starts_with("spark.yarn."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const K8S: &str = "k8s://https://api";

    /// How one setting reaches Spark, and whether it causes a warning.
    fn way(master: &str, key: &str, value: &str) -> String {
        let split = Split::of(&[(key.to_owned(), value.to_owned())].into(), master);
        let ways = [
            ("submitted", split.submitted.len()),
            ("withheld", split.withheld.len()),
            ("driver", split.driver_variables.len()),
            ("executor", split.executor_variables.len()),
            ("warning", split.warnings.len()),
        ];
        let taken = ways.into_iter().filter(|(_, count)| *count > 0);
        taken.map(|(way, _)| way).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn secret_neither_exposed_nor_silently_dropped() {
        let table = "\
            spark://m | es.nodes | h | withheld
            spark://m | spark.db.url | jdbc:pg://anna:pw@h/d | withheld
            spark://m | spark.driver.memory | 1g | submitted
            spark://m | spark.hadoop.fs.s3a.secret.key | s | withheld
            spark://m | spark.executorEnv.DB_PASSWORD | s | withheld
            spark://m | spark.kubernetes.driverEnv.AWS_SECRET_ACCESS_KEY | s | withheld
            yarn | spark.yarn.appMasterEnv.DB_PASSWORD | s | driver
            yarn | spark.yarn.appMasterEnv.REGION | eu | submitted
            yarn | spark.yarn.security.credentials.hive.enabled | false | submitted
            yarn | spark.yarn.dist.files | https://anna:pw@h/f | withheld warning
            k8s://a | spark.kubernetes.driverEnv.AWS_SECRET_ACCESS_KEY | /s | driver
            k8s://a | spark.kubernetes.driverEnv.AWS_ACCESS_KEY_ID | s | driver
            k8s://a | spark.kubernetes.driverEnv.DB | pg://anna:pw@h/d | driver
            k8s://a | spark.executorEnv.OPENAI_KEY | s | executor
            k8s://a | spark.executorEnv.TOKENIZERS_PARALLELISM | false | submitted
            k8s://a | spark.kubernetes.driver.secrets.db | /etc/db | submitted
            k8s://a | spark.kubernetes.executor.secretKeyRef.PASSWORD | db:pw | submitted
            k8s://a | spark.kubernetes.driver.annotation.inject-secret-db-password | a/db | submitted
            k8s://a | spark.kubernetes.driver.annotation.password | s | withheld warning
            k8s://a | spark.kubernetes.authenticate.submission.oauthToken | s | withheld";
        for line in table.lines() {
            let row: Vec<&str> = line.split('|').map(str::trim).collect();
            assert_eq!(way(row[0], row[1], row[2]), row[3], "{line}");
        }
    }

    /// It stays off the command line, or causes a warning.
    #[test]
    fn secret_in_a_value() {
        assert!(is_late("spark.db.url", "jdbc:pg://h/d?password=pw"));
        assert!(!is_late("spark.db.url", "jdbc:pg://h/d"));
        let options = "spark.driver.extraJavaOptions";
        assert!(!is_late(options, "-Ddb.password=hunter2"));
        let warning = exposure(options, "-Ddb.password=hunter2").unwrap();
        assert!(warning.contains(options) && !warning.contains("hunter2"));
        assert_eq!(exposure(options, "-Da=b"), None);
    }

    #[test]
    fn exposed_variable_gets_warning() {
        for (master, key, expected) in [
            ("yarn", "spark.yarn.appMasterEnv.DB_PASSWORD", Some("logs")),
            ("yarn", "spark.executorEnv.DB_PASSWORD", Some("logs")),
            (
                "spark://m",
                "spark.executorEnv.DB_PASSWORD",
                Some("web UIs"),
            ),
            ("spark://m", "spark.executorEnv.REGION", None),
            ("local[2]", "spark.executorEnv.DB_PASSWORD", None),
        ] {
            let warning = variable_exposure(key, "hunter2", master);
            assert_eq!(warning.is_some(), expected.is_some(), "{master} {key}");
            let warning = warning.unwrap_or_default();
            assert!(warning.contains(expected.unwrap_or_default()) && !warning.contains("hunter2"));
        }
    }

    #[test]
    fn client_mode_refuses_only_pod_secrets() {
        let check = |name: &str, value, master| {
            check_in_client_mode(&format!("{EXECUTOR_VARIABLE}{name}"), value, master)
        };
        let refusal = check("DB_PASSWORD", "hunter2", K8S)
            .unwrap_err()
            .to_string();
        assert!(refusal.contains("secretKeyRef.DB_PASSWORD") && !refusal.contains("hunter2"));
        check("DB_PASSWORD", "hunter2", "yarn").unwrap();
        check("GOOGLE_APPLICATION_CREDENTIALS", "/k", K8S).unwrap();
    }

    #[test]
    fn json_is_withheld_silently() {
        let json = r#"{"max_tokens": 5, "password": "x"}"#;
        assert!(is_late("spark.etl.config", json));
        assert!(!is_late("spark.etl.config", r#"{"day": 2}"#));
        assert_eq!(way(K8S, "spark.etl.config", json), "withheld");
        for key in [
            "spark.executorEnv.MODEL",
            "spark.yarn.tags",
            "spark.kubernetes.driver.annotation.model",
            "spark.driver.extraJavaOptions",
        ] {
            let json = r#"{"max_tokens": 5}"#;
            assert!(!is_late(key, json), "{key}");
            assert_eq!(exposure(key, json), None);
            for master in [K8S, "yarn"] {
                assert_eq!(way(master, key, json), "submitted", "{key}");
                assert_eq!(variable_exposure(key, json, master), None);
                check_in_client_mode(key, json, master).unwrap();
            }
        }
    }
}
