//! The Secrets of a launch: one with the variables of its pods, and one for each part of
//! Doyen's jar, which thus reaches the driver's pod through the API server (rule M5).

use super::jar_parts;
use crate::managers::manager::{HOST_JAR, Submission, SubmitError};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Where the driver's pod mounts the first part. The names of the others end with their number.
const JAR_FOLDER: &str = "/opt/doyen-launch";

/// No `Debug`: it holds secrets.
pub(super) struct Secrets {
    /// The settings by which Spark makes the pods use them.
    pub(super) settings: BTreeMap<String, String>,
    /// The data of each, in Base64, by its name.
    data: Vec<(String, BTreeMap<String, String>)>,
}

/// The application's jar, as the driver's pod finds it.
pub(super) fn jar_resource() -> String {
    format!("local://{JAR_FOLDER}/{HOST_JAR}")
}

impl Secrets {
    pub(super) fn of(pod_name: &str, submission: &Submission) -> Result<Self, SubmitError> {
        let mut settings = BTreeMap::new();
        let mut variables = BTreeMap::new();
        for (role, prefix, environment) in [
            ("driver", "", &submission.environment),
            ("executor", "executor.", &submission.executor_environment),
        ] {
            for (name, value) in environment {
                let setting = format!("spark.kubernetes.{role}.secretKeyRef.{name}");
                settings.insert(setting, format!("{pod_name}:{prefix}{name}"));
                variables.insert(format!("{prefix}{name}"), STANDARD.encode(value));
            }
        }
        let parts = std::fs::read(&submission.jar).and_then(|jar| Ok(jar_parts::split(&jar)?));
        let parts = parts.map_err(|error| {
            SubmitError::Refused(format!("cannot read {}: {error}", submission.jar.display()))
        })?;
        let mut data = Vec::new();
        let mut jars = Vec::new();
        for (number, part) in (1..).zip(parts) {
            let mut suffix = String::new();
            let mut file = HOST_JAR.to_owned();
            if number > 1 {
                (suffix, file) = (format!("-{number}"), format!("doyen-part-{number}.jar"));
                jars.push(format!("local://{JAR_FOLDER}{suffix}/{file}"));
            }
            // Spark names the volume after it, in at most 63 characters.
            let name = format!("doyen-jar-{}{suffix}", submission.tag.driver());
            let mount = format!("spark.kubernetes.driver.secrets.{name}");
            settings.insert(mount, format!("{JAR_FOLDER}{suffix}"));
            data.push((name, [(file, STANDARD.encode(part))].into()));
        }
        if !jars.is_empty() {
            let others = submission.properties.get("spark.jars");
            jars.extend(others.filter(|it| !it.is_empty()).cloned());
            settings.insert("spark.jars".to_owned(), jars.join(","));
        }
        data.push((pod_name.to_owned(), variables));
        Ok(Self { settings, data })
    }

    /// The pod's container waits for them, and as their owner the pod takes them along when it is
    /// deleted.
    pub(super) fn objects(&self, pod: &Value) -> Vec<Value> {
        let name = &pod["metadata"]["name"];
        let uid = &pod["metadata"]["uid"];
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid});
        let objects = self.data.iter().map(|(name, data)| {
            json!({
                "metadata": {"name": name, "ownerReferences": [owner]},
                "immutable": true,
                "data": data,
            })
        });
        objects.collect()
    }
}
