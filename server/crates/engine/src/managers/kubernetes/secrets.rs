//! The Secrets of a launch: one with the variables of its pods, and one with Doyen's jar, which
//! thus reaches the driver's pod through the API server (rule M5).

use crate::managers::manager::{HOST_JAR, Submission, SubmitError};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Where the driver's pod mounts the jar's Secret.
const JAR_FOLDER: &str = "/opt/doyen-launch";

/// No `Debug`: it holds secrets.
pub(super) struct Secrets {
    /// The settings by which Spark makes the pods use them.
    pub(super) settings: BTreeMap<String, String>,
    /// The data of each, in Base64, by its name.
    data: [(String, BTreeMap<String, String>); 2],
}

/// The application's jar, as the driver's pod finds it.
pub(super) fn jar_resource() -> String {
    format!("local://{JAR_FOLDER}/{HOST_JAR}")
}

impl Secrets {
    pub(super) fn of(pod_name: &str, submission: &Submission) -> Result<Self, SubmitError> {
        let (mut settings, mut variables) = (BTreeMap::new(), BTreeMap::new());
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
        // Spark names the volume after it, in at most 63 characters.
        let jar_name = format!("doyen-jar-{}", submission.tag.driver());
        let mount = format!("spark.kubernetes.driver.secrets.{jar_name}");
        settings.insert(mount, JAR_FOLDER.to_owned());
        let jar = std::fs::read(&submission.jar).map_err(|error| {
            SubmitError::Refused(format!("cannot read {}: {error}", submission.jar.display()))
        })?;
        let jar = [(HOST_JAR.to_owned(), STANDARD.encode(jar))].into();
        let data = [(jar_name, jar), (pod_name.to_owned(), variables)];
        Ok(Self { settings, data })
    }

    /// The pod's container waits for them, and as their owner the pod takes them along when it is
    /// deleted.
    pub(super) fn objects(&self, pod: &Value) -> [Value; 2] {
        let (name, uid) = (&pod["metadata"]["name"], &pod["metadata"]["uid"]);
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid});
        self.data.each_ref().map(|(name, data)| {
            json!({
                "metadata": {"name": name, "ownerReferences": [owner]},
                "immutable": true,
                "data": data,
            })
        })
    }
}
