//! Kubernetes: `spark-submit` creates the driver's pod, and the API server lists and deletes it.
//!
//! The pod's name is always Doyen's, so that a launch cannot get two pods. A kill deletes the pod
//! with its grace period. A pod that has ended stays with its log, as for any Spark application.
//! One that another container, such as an injected proxy, keeps running after its driver's exit is
//! deleted (rule M4).

mod client;
mod jar_parts;
mod pod;
mod secrets;

use super::manager::{Application, Manager, State, Submission, SubmitError, Tag, Target};
use super::spark_submit;
use anyhow::bail;
use async_trait::async_trait;
use client::{ApiClient, ApiError, SUBMISSION};
use doyen_core::jobs::application::executors::{Earlier, ExecutorState, Executors};
use reqwest::{Method, StatusCode};
use secrets::Secrets;
use serde_json::{Value, json};
use std::time::Duration;

/// The label of a driver's pod whose value is the tag.
const LABEL: &str = "doyen-tag";
/// The same of an executor's pod; `doyen.host.SparkSettings` sets it.
const EXECUTOR_LABEL: &str = "doyen-executor-of";
/// The grace period of an executor that is killed, in seconds. With none, the API server would
/// remove the pod without its kubelet's confirmation.
const EXECUTOR_GRACE: u64 = 2;
const NAMESPACE: &str = "spark.kubernetes.namespace";
/// Settings whose values Spark puts into a Secret.
const SECRET_SETTINGS: [&str; 1] = ["spark.kubernetes.authenticate.driver."];

/// One namespace of one Kubernetes cluster.
pub(super) struct Kubernetes {
    target: Target,
    namespace: String,
    api: ApiClient,
}

impl Kubernetes {
    /// # Errors
    /// The master, the namespace or the credentials are not usable.
    pub(super) fn new(target: &Target) -> anyhow::Result<Self> {
        let namespace = target.properties.get(NAMESPACE);
        let namespace = namespace.map_or("default", String::as_str);
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if namespace.is_empty() || !namespace.chars().all(is_allowed) {
            bail!("{NAMESPACE} is `{namespace}`: expected lower-case letters, digits and `-`");
        }
        Ok(Self {
            api: ApiClient::new(target, namespace)?,
            namespace: namespace.to_owned(),
            target: target.clone(),
        })
    }

    async fn pod(&self, name: &str) -> Result<Option<Value>, ApiError> {
        let path = format!("pods/{name}");
        match self.api.request(Method::GET, &path, None).await {
            Err(error) if error.status == Some(StatusCode::NOT_FOUND) => Ok(None),
            answer => answer.map(Some),
        }
    }

    async fn create_pod(
        &self,
        name: &str,
        submission: &Submission,
        secrets: &Secrets,
    ) -> Result<(), SubmitError> {
        let mut properties = spark_submit::properties(&self.target, submission, &SECRET_SETTINGS);
        properties.retain(|key, _| !key.starts_with(SUBMISSION));
        let mut set = |key: &str, value: &str| {
            properties.insert(format!("spark.kubernetes.{key}"), value.to_owned());
        };
        set("driver.pod.name", name);
        set(
            &format!("driver.label.{LABEL}"),
            &submission.tag.to_string(),
        );
        set("submission.waitAppCompletion", "false");
        properties.extend(secrets.settings.clone());
        // Spark copies all properties into a ConfigMap, so it gets the token in a file.
        let token = self.api.token();
        let token = token.map_err(|error| SubmitError::Refused(format!("{error:#}")))?;
        let token = token.as_deref().map(spark_submit::private_file).transpose();
        let token = token.map_err(|error| {
            SubmitError::Refused(format!("cannot write a temporary file: {error}"))
        })?;
        if let Some(file) = &token {
            let path = file.path().to_string_lossy().into_owned();
            properties.insert(format!("{SUBMISSION}oauthTokenFile"), path);
        }
        properties.extend(self.api.certificate_settings());
        spark_submit::run(
            &self.target,
            submission,
            &secrets::jar_resource(),
            &properties,
        )
        .await
    }

    async fn create_secrets(&self, pod: &Value, secrets: &Secrets) -> Result<(), ApiError> {
        for secret in secrets.objects(pod) {
            let created = self.api.request(Method::POST, "secrets", Some(secret));
            match created.await {
                Err(error) if error.status != Some(StatusCode::CONFLICT) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// The pods with this label, each with its name and tag.
    async fn pods(&self, label: &str) -> anyhow::Result<Vec<(String, Tag, Value)>> {
        let path = format!("pods?labelSelector={label}");
        let mut list = self.api.request(Method::GET, &path, None).await?;
        let Some(Value::Array(pods)) = list.get_mut("items").map(Value::take) else {
            bail!("{} sent no list of pods", self.name());
        };
        let named = |pod: Value| {
            let name = pod["metadata"]["name"].as_str()?.to_owned();
            let tag = pod["metadata"]["labels"][label].as_str()?.parse().ok()?;
            Some((name, tag, pod))
        };
        Ok(pods.into_iter().filter_map(named).collect())
    }

    async fn executor_pods(&self) -> anyhow::Result<Vec<Executors>> {
        let executor = |(name, tag, pod): (String, Tag, Value)| {
            let (state, detail) = pod::executor_state(&pod, EXECUTOR_GRACE);
            Executors::new(name, Some(tag), state, detail)
        };
        let pods = self.pods(EXECUTOR_LABEL).await?;
        Ok(pods.into_iter().map(executor).collect())
    }

    async fn delete_pod(&self, name: &str, options: Option<Value>) -> Result<(), ApiError> {
        let path = format!("pods/{name}");
        match self.api.request(Method::DELETE, &path, options).await {
            Err(error) if error.status == Some(StatusCode::NOT_FOUND) => Ok(()),
            answer => answer.map(drop),
        }
    }
}

#[async_trait]
impl Manager for Kubernetes {
    fn name(&self) -> String {
        let url = self.api.url();
        let namespace = &self.namespace;
        format!("Kubernetes at {url} (namespace {namespace})")
    }

    async fn submit(&self, submission: &Submission) -> Result<(), SubmitError> {
        // The API server refuses a second pod of this name.
        let name = submission.tag.to_string().replace('_', "-");
        let secrets = Secrets::of(&name, submission)?;
        let pod = match self.pod(&name).await? {
            Some(pod) => pod,
            None => {
                let created = self.create_pod(&name, submission, &secrets).await;
                if matches!(created, Err(SubmitError::Refused(_))) {
                    return created;
                }
                let found = self.pod(&name).await;
                let found = found.map_err(|error| SubmitError::Unknown(error.message))?;
                let missing = || SubmitError::Unknown(format!("the pod {name} is missing"));
                found.ok_or_else(|| created.err().unwrap_or_else(missing))?
            }
        };
        let Err(error) = self.create_secrets(&pod, &secrets).await else {
            return Ok(());
        };
        // Without its Secrets the pod would wait for ever.
        match self.delete_pod(&name, None).await {
            Ok(()) => Err(error.into()),
            Err(_) => Err(SubmitError::Unknown(error.message)),
        }
    }

    async fn applications(&self) -> anyhow::Result<Vec<Application>> {
        let application = |(id, tag, pod): (String, Tag, Value)| {
            let (state, detail) = pod::state(&pod);
            Application::new(id, tag, state, detail)
        };
        Ok(self
            .pods(LABEL)
            .await?
            .into_iter()
            .map(application)
            .collect())
    }

    async fn kill(&self, application: &Application) -> anyhow::Result<()> {
        Ok(self.delete_pod(&application.id, None).await?)
    }

    async fn executors(&self, _earlier: &Earlier) -> anyhow::Result<Vec<Executors>> {
        self.executor_pods().await
    }

    async fn remains(&self) -> anyhow::Result<Vec<Executors>> {
        let mut remains = self.executor_pods().await?;
        for (name, tag, pod) in self.pods(LABEL).await? {
            // Another container, as an injected proxy, keeps the pod and its resources.
            if let (State::Exited, detail) = pod::state(&pod)
                && pod::holds_resources(&pod)
            {
                remains.push(Executors::new(
                    name,
                    Some(tag),
                    ExecutorState::Running,
                    detail,
                ));
            }
        }
        remains.retain(|pod| pod.state == ExecutorState::Running);
        Ok(remains)
    }

    async fn kill_executors(&self, executors: &Executors) -> anyhow::Result<()> {
        let options = json!({"gracePeriodSeconds": EXECUTOR_GRACE});
        Ok(self.delete_pod(&executors.id, Some(options)).await?)
    }

    fn kill_settles_in(&self) -> Duration {
        Duration::ZERO
    }
}

impl From<ApiError> for SubmitError {
    fn from(error: ApiError) -> Self {
        match error.status {
            Some(status) if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS => {
                Self::Refused(error.message)
            }
            _ => Self::Unknown(error.message),
        }
    }
}
