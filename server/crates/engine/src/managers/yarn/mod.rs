//! YARN: `spark-submit` submits, and the ResourceManager's REST API lists and kills.
//!
//! Applications have the tags `doyen` and `doyen_<launch>`. `spark.yarn.maxAppAttempts` is 1,
//! because a restart is a new application. Requests have `user.name` set to `HADOOP_USER_NAME` or
//! the server's account, and that user is added to `spark.ui.view.acls`. A kill is sent as the
//! application's owner. YARN heeds `user.name` only with pseudo authentication, which it turns on
//! unless Kerberos is on or `hadoop.http.filter.initializers` is set.
//!
//! | the ResourceManager's web port | cluster mode |
//! | --- | --- |
//! | has pseudo authentication | works, also with `yarn.acl.enable` and `yarn.webapp.filter-entity-list-by-user` |
//! | ignores `user.name` | works. A denied kill goes over RPC. ACLs hide the driver's node, so only an exit code proves a death |
//! | the same, with ACLs and that filter | a creation fails, because its application is not listed. The application exits when YARN starts it |
//! | requires a login (SPNEGO) | a creation fails, and submits nothing |

mod addresses;
mod executors;
mod report;
mod rest;
mod rpc;
#[cfg(test)]
mod tests;

use super::spark_submit;
use crate::kerberos::proxy_user;
use crate::managers::manager::{Application, Manager, State, Submission, SubmitError, Target};
use anyhow::{Context, anyhow, bail};
use async_trait::async_trait;
use doyen_core::jobs::application::executors::{Earlier, Executors};
use doyen_support::errors::root_cause;
use doyen_support::net::client::{self, Trust};
use futures_util::future::join_all;
use report::{Container, Report, Verdict};
use reqwest::{Client, Method, RequestBuilder};
use rest::{Answer, Failure};
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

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
    /// The caller of the REST API. With ACLs, YARN shows a caller only what it may view.
    user: String,
    /// Held during a kill over RPC, each of which starts a JVM.
    killing: tokio::sync::Mutex<()>,
}

impl Yarn {
    /// # Errors
    /// Hadoop's configuration is missing or names no ResourceManager.
    pub(super) fn new(target: &Target) -> anyhow::Result<Self> {
        let addresses = addresses::of(target)?;
        let trust = match addresses.iter().all(|url| url.starts_with("http://")) {
            true => Trust::Nobody,
            false => Trust::SystemAnd(Vec::new()),
        };
        // A standby's redirect is not followed: the active ResourceManager is in the list anyway.
        let client = client::builder_for_users(trust)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT);
        let user = target.environment.get("HADOOP_USER_NAME").cloned();
        let user = user.filter(|user| !user.is_empty());
        let user = user.or_else(|| whoami::username().ok());
        Ok(Self {
            user: user.unwrap_or_else(|| "doyen".to_owned()),
            killing: tokio::sync::Mutex::default(),
            target: target.clone(),
            addresses,
            client: client
                .build()
                .map_err(|error| anyhow!(root_cause(&error)))?,
        })
    }

    /// Kills an application, also one of client mode. One that has ended or is unknown is no error.
    /// The REST API is tried first; RPC, which takes seconds, only if that denies the request.
    pub(super) async fn kill_by_id(&self, id: &str) -> anyhow::Result<()> {
        if !report::is_id(id) {
            bail!("`{id}` is not the id of an application of YARN");
        }
        let mut owner = proxy_user(&self.target.properties).map(str::to_owned);
        let by_rest = async {
            let path = format!("apps/{id}");
            let report = self.get(&path).await?.body;
            if report.is_null()
                || report["app"]["state"]
                    .as_str()
                    .is_some_and(report::is_terminal)
            {
                return Ok(());
            }
            // With a proxy user, the owner is not the user of this server.
            owner = report["app"]["user"].as_str().map(str::to_owned);
            let path = format!("{path}/state");
            let user = owner.as_ref().unwrap_or(&self.user);
            let kill = |request: RequestBuilder| request.json(&json!({"state": "KILLED"}));
            self.request(Method::PUT, &path, user, kill).await.map(drop)
        };
        let denied = match by_rest.await {
            Err(failure) if failure.is_denied => failure.reason,
            outcome => return Ok(outcome?),
        };
        let Ok(_only) = self.killing.try_lock() else {
            bail!("another kill is in progress");
        };
        let by_rpc = rpc::kill(&self.target, id, owner.as_deref()).await;
        by_rpc.with_context(|| format!("{denied}, and the kill over RPC failed"))
    }

    async fn get(&self, path: &str) -> Result<Answer, Failure> {
        self.request(Method::GET, path, &self.user, |request| request)
            .await
    }

    /// The active ResourceManager's answer.
    async fn request(
        &self,
        method: Method,
        path: &str,
        user: &str,
        complete: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Answer, Failure> {
        let mut reasons = Vec::new();
        let mut is_denied = false;
        for address in &self.addresses {
            let url = format!("{address}/ws/v1/cluster/{path}");
            match rest::send(complete(self.client.request(method.clone(), url)), user).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => {
                    reasons.push(format!("{address}: {}", failure.reason));
                    is_denied |= failure.is_denied;
                }
            }
        }
        let what = match is_denied {
            true => "YARN's REST API denied the request",
            false => "no active ResourceManager of YARN answered",
        };
        Err(Failure {
            reason: format!("{what} ({})", reasons.join("; ")),
            is_denied,
        })
    }

    /// The reports of the applications with a tag, and the answer that held them.
    async fn reports(&self, tag: &str) -> anyhow::Result<(Vec<Report>, Answer)> {
        let path = format!("apps?applicationTags={tag}&deSelects=resourceRequests");
        let mut answer = self.get(&path).await?;
        let reports = report::list(answer.body.take())
            .with_context(|| format!("cannot read the applications of {}", self.name()))?;
        Ok((reports, answer))
    }

    /// `listed` is the answer with this report, to a request that began at `asked`.
    async fn application(
        &self,
        report: Report,
        listed: &Answer,
        asked: Instant,
    ) -> Option<Application> {
        let tag = report.tag()?;
        let state = match report.verdict() {
            Verdict::Known(state) => state,
            Verdict::AskNode(container) => {
                let ages = [report.launched(), report.finished_time].map(|at| listed.age_of(at));
                match ages {
                    [Some(age), Some(ended_for)] if ended_for < CONFIRM_WITHIN => {
                        let age_max = || age + Duration::from_secs(1) + asked.elapsed();
                        let state = self.ask_node(&container, age_max).await;
                        state.unwrap_or(State::Lost)
                    }
                    _ => State::Lost,
                }
            }
        };
        let detail = report.detail(state);
        Some(Application::new(report.id, tag, state, detail))
    }

    /// The ResourceManager reports an end before the JVM has exited, and also when its node is
    /// unreachable. Only the NodeManager knows; it forgets a container soon after the exit.
    async fn ask_node(
        &self,
        container: &Container,
        age_max: impl Fn() -> Duration + Send,
    ) -> Option<State> {
        let get = |path: &str| {
            let url = format!("{}/ws/v1/node/{path}", container.node_url);
            rest::send(self.client.get(url).timeout(CONNECT_TIMEOUT), &self.user)
        };
        let path = format!("containers/{}", container.id);
        let found = get(&path).await.ok()?.body;
        if !found.is_null() && found["container"]["state"].as_str()? != "DONE" {
            return Some(State::Running);
        }
        // Containers outlive a crash of their NodeManager, whose successor may not know them.
        // Order matters: a restart between the two requests must show in this one.
        let info = get("info").await.ok()?;
        let uptime = info.age_of(info.body["nodeInfo"]["nmStartupTime"].as_u64()?)?;
        (uptime > age_max()).then_some(State::Exited)
    }

    /// Refuses an accepted application that the list hides: submitting again would not help.
    async fn check_listed(&self, submission: &Submission) -> Result<(), SubmitError> {
        match self.reports(&submission.tag.to_string()).await {
            Ok((reports, _)) if reports.is_empty() => Err(SubmitError::Refused(format!(
                "YARN accepted its application, but its REST API does not list it for the user \
                 `{}`, so Doyen cannot follow it. With yarn.webapp.filter-entity-list-by-user, the \
                 ResourceManager must take the caller from `user.name` (pseudo authentication in \
                 hadoop.http.filter.initializers); otherwise use client mode",
                self.user
            ))),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

#[async_trait]
impl Manager for Yarn {
    fn name(&self) -> String {
        let name = format!("YARN at {}", self.addresses.join(","));
        // One principal may not kill another's applications.
        match self.target.properties.get("spark.kerberos.principal") {
            Some(principal) => format!("{name} as {principal}"),
            None => name,
        }
    }

    async fn submit(&self, submission: &Submission) -> Result<(), SubmitError> {
        // Fails within seconds where `spark-submit` would retry in silence, and never submits an
        // application that could not be followed.
        self.get("metrics").await.map_err(|failure| {
            let Failure { reason, is_denied } = failure;
            match is_denied {
                true => SubmitError::Refused(format!(
                    "{reason}: it requires a login, which cluster mode does not support; use \
                     client mode"
                )),
                false => SubmitError::Unknown(reason),
            }
        })?;
        let mut properties =
            spark_submit::properties(&self.target, submission, &CREDENTIAL_SETTINGS);
        let mut add = |key: &str, ours: String| {
            let own = properties.get(key).filter(|own| !own.is_empty());
            let all = own.map(|own| format!("{ours},{own}")).unwrap_or(ours);
            properties.insert(key.to_owned(), all);
        };
        add(
            "spark.yarn.tags",
            format!("{COMMON_TAG},{}", submission.tag),
        );
        // Spark makes it the application's view ACL. The owner may be a proxy user or a principal.
        add("spark.ui.view.acls", self.user.clone());
        let mut set = |key: &str, value: &str| properties.insert(key.to_owned(), value.to_owned());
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
        spark_submit::run(&self.target, submission, &jar, &properties).await?;
        self.check_listed(submission).await
    }

    async fn applications(&self) -> anyhow::Result<Vec<Application>> {
        let asked = Instant::now();
        let (reports, answer) = self.reports(COMMON_TAG).await?;
        let applications = reports
            .into_iter()
            .map(|it| self.application(it, &answer, asked));
        Ok(join_all(applications).await.into_iter().flatten().collect())
    }

    async fn executors(&self, earlier: &Earlier) -> anyhow::Result<Vec<Executors>> {
        self.executors_of(earlier).await
    }

    async fn kill_executors(&self, executors: &Executors) -> anyhow::Result<()> {
        self.kill_by_id(&executors.id).await
    }

    async fn kill(&self, application: &Application) -> anyhow::Result<()> {
        self.kill_by_id(&application.id).await
    }
}
