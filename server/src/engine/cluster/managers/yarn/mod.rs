//! YARN: `spark-submit` submits, and the ResourceManager's REST API lists and kills.

mod addresses;
mod report;

use super::spark_submit;
use crate::engine::cluster::manager::{
    Application, Manager, State, Submission, SubmitError, Target,
};
use crate::engine::cluster::root_cause;
use async_trait::async_trait;
use futures_util::future::join_all;
use report::{Report, Verdict};
use reqwest::{Client, Method, RequestBuilder, StatusCode, redirect};
use serde_json::{Value, json};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// All of Doyen's applications carry this tag too, because YARN cannot search by a prefix.
const COMMON_TAG: &str = "doyen";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// For how long after its end an application's node is asked to confirm the exit.
const CONFIRM_WITHIN: Duration = Duration::from_secs(120);
/// Switches for delegation tokens, which `spark-submit` obtains.
const CREDENTIAL_SETTINGS: [&str; 2] = ["spark.security.credentials.", "spark.kerberos."];

/// One YARN cluster.
pub(super) struct Yarn {
    target: Target,
    /// The web addresses of its ResourceManagers, of which one is active.
    addresses: Vec<String>,
    client: Client,
}

impl Yarn {
    /// # Errors
    /// Hadoop's configuration is missing or names no ResourceManager.
    pub(super) fn new(target: &Target) -> Result<Self, String> {
        let addresses = addresses::of(target)?;
        let mut client = Client::builder()
            .no_proxy()
            // A standby redirects to the active one, which is in the list anyway.
            .redirect(redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT);
        if addresses.iter().all(|url| url.starts_with("http://")) {
            // A host without trusted certificates can still speak plain HTTP.
            client = client.tls_certs_only([]);
        }
        Ok(Self {
            target: target.clone(),
            addresses,
            client: client.build().map_err(|error| root_cause(&error))?,
        })
    }

    /// The active ResourceManager's answer; `Null` for an application that it does not know.
    async fn request(
        &self,
        method: Method,
        path: &str,
        complete: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Value, String> {
        let mut failures = Vec::new();
        for address in &self.addresses {
            let url = format!("{address}/ws/v1/cluster/{path}");
            match answer(complete(self.client.request(method.clone(), url))).await {
                Ok(body) => return Ok(body),
                Err(failure) => failures.push(format!("{address}: {failure}")),
            }
        }
        Err(format!(
            "no active ResourceManager of YARN answered ({})",
            failures.join("; ")
        ))
    }

    async fn application(&self, report: Report) -> Option<Application> {
        let tag = report.tag()?;
        let state = match report.verdict() {
            Verdict::Known(state) => state,
            Verdict::AskNode(url) if is_recent(report.finished_time) => self.ask_node(&url).await,
            Verdict::AskNode(_) => State::Lost,
        };
        Some(Application {
            detail: report.detail(state),
            id: report.id,
            tag,
            state,
        })
    }

    /// The ResourceManager reports an end before the JVM has exited, and also when its node is
    /// unreachable. Only the NodeManager knows; it forgets a container soon after the exit.
    async fn ask_node(&self, url: &str) -> State {
        match answer(self.client.get(url).timeout(CONNECT_TIMEOUT)).await {
            Ok(body) if body.is_null() || body["container"]["state"] == "DONE" => State::Exited,
            Ok(_) => State::Running,
            Err(_) => State::Lost,
        }
    }
}

#[async_trait]
impl Manager for Yarn {
    fn name(&self) -> String {
        format!("YARN at {}", self.addresses.join(","))
    }

    async fn submit(&self, submission: &Submission) -> Result<(), SubmitError> {
        // Fails within seconds where `spark-submit` would retry in silence, and never submits an
        // application that could not be followed.
        let reachable = self.request(Method::GET, "metrics", |request| request);
        reachable.await.map_err(SubmitError::Unknown)?;
        let mut properties =
            spark_submit::properties(&self.target, submission, &CREDENTIAL_SETTINGS);
        let mut tags = format!("{COMMON_TAG},{}", submission.tag);
        if let Some(own) = properties.get("spark.yarn.tags") {
            tags = format!("{tags},{own}");
        }
        let mut set = |key: &str, value: &str| properties.insert(key.to_owned(), value.to_owned());
        set("spark.yarn.tags", &tags);
        set("spark.yarn.maxAppAttempts", "1");
        set("spark.yarn.submit.waitAppCompletion", "false");
        for (name, value) in &submission.environment {
            set(&format!("spark.yarn.appMasterEnv.{name}"), value);
        }
        let pyspark = self.target.spark_home.join("python/lib/pyspark.zip");
        if pyspark.is_file() {
            // Spark then ships PySpark to the executors, which have no Spark installed.
            let is_python = properties.entry("spark.yarn.isPython".to_owned());
            is_python.or_insert_with(|| "true".to_owned());
        }
        let jar = submission.jar.to_string_lossy();
        spark_submit::run(&self.target, submission, &jar, &properties).await
    }

    async fn applications(&self) -> Result<Vec<Application>, String> {
        let query = [
            ("applicationTags", COMMON_TAG),
            ("deSelects", "resourceRequests"),
        ];
        let listed = self.request(Method::GET, "apps", |request| request.query(&query));
        let reports = report::list(listed.await?)
            .map_err(|error| format!("cannot read the applications of {}: {error}", self.name()))?;
        let applications = reports.into_iter().map(|report| self.application(report));
        Ok(join_all(applications).await.into_iter().flatten().collect())
    }

    async fn kill(&self, application: &Application) -> Result<(), String> {
        let path = format!("apps/{}", application.id);
        let report = self.request(Method::GET, &path, |request| request).await?;
        // With a proxy user, the owner is not the user of this server.
        let Some(owner) = report["app"]["user"].as_str() else {
            return Ok(());
        };
        let kill = |request: RequestBuilder| {
            let request = request.query(&[("user.name", owner)]);
            request.json(&json!({"state": "KILLED"}))
        };
        let path = format!("{path}/state");
        self.request(Method::PUT, &path, kill).await.map(drop)
    }
}

/// The JSON of a successful answer; `Null` if YARN says that it does not know the object.
async fn answer(request: RequestBuilder) -> Result<Value, String> {
    let failed = |error: reqwest::Error| root_cause(&error.without_url());
    let request = request.header("accept", "application/json");
    let response = request.send().await.map_err(failed)?;
    let status = response.status();
    let body = response.bytes().await.map_err(failed)?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let exception = &body["RemoteException"];
    match status {
        _ if status.is_success() && body.is_object() => Ok(body),
        _ if status.is_success() => Err("the answer is not JSON".to_owned()),
        _ if status.is_redirection() => Err("it is on standby".to_owned()),
        StatusCode::NOT_FOUND if exception["exception"] == "NotFoundException" => Ok(Value::Null),
        StatusCode::UNAUTHORIZED => Err(
            "its REST API requires a login, which cluster mode does not support; use client mode"
                .to_owned(),
        ),
        _ => Err(match exception["message"].as_str() {
            Some(message) => format!("{status}: {message}"),
            None => status.to_string(),
        }),
    }
}

fn is_recent(time_ms: u64) -> bool {
    let time = UNIX_EPOCH + Duration::from_millis(time_ms);
    SystemTime::now().duration_since(time).unwrap_or_default() < CONFIRM_WITHIN
}
