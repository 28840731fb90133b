//! Spark's standalone master: its REST port submits, kills and reports why a driver failed.
//!
//! That port has no list, so applications are found in `/json/` of the master's web UI. There a
//! driver shows nothing of its own but its main class, which therefore carries the tag.

mod executors;

use crate::managers::manager::{Application, Manager, State, Submission, SubmitError, Target};
use anyhow::{Context, anyhow};
use async_trait::async_trait;
use doyen_core::jobs::application::executors::{Earlier, Executors};
use doyen_support::errors::{has_cause, root_cause};
use doyen_support::net::client::{self, BodyError, Trust};
use doyen_support::net::request;
use executors::App;
use futures_util::stream::{FuturesUnordered, StreamExt};
use reqwest::{Client, RequestBuilder, StatusCode, redirect};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::io;
use std::time::Duration;
use url::Url;

const REST_PORT: &str = "spark.master.rest.port";
const UI_PORT: &str = "spark.master.ui.port";
const AUTH_SECRET: &str = "spark.authenticate.secret";
/// The master's own port. Any other one in `spark.master` is taken for the REST port, as
/// spark-jobserver's configurations have it.
const RPC_PORT_DEFAULT: u16 = 7077;
const REST_PORT_DEFAULT: u16 = 6066;
const UI_PORT_DEFAULT: u16 = 8080;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// Spark 3.5 opens these packages for `spark-submit`, but not for drivers that come by REST.
const OPENED: &str = "java.lang java.lang.invoke java.lang.reflect java.io java.net java.nio \
                      java.util java.util.concurrent java.util.concurrent.atomic jdk.internal.ref \
                      sun.nio.ch sun.nio.cs sun.security.action sun.util.calendar";

/// The masters of one standalone cluster.
pub(super) struct Standalone {
    name: String,
    masters: Vec<Master>,
    spark_version: String,
    has_auth_secret: bool,
    client: Client,
}

#[derive(Debug, PartialEq, Eq)]
struct Master {
    rest: String,
    ui: String,
}

/// `/json/` of a master.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Overview {
    status: String,
    workers: Vec<Worker>,
    activedrivers: Vec<Driver>,
    completeddrivers: Vec<Driver>,
    activeapps: Vec<App>,
    completedapps: Vec<App>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Worker {
    id: String,
    webuiaddress: String,
    state: String,
    lastheartbeat: u64,
    coresfree: i64,
    memoryfree: i64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Driver {
    id: String,
    state: String,
    cores: i64,
    memory: i64,
    worker: String,
    mainclass: String,
}

/// An answer of the REST port.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Reply {
    action: String,
    success: bool,
    message: Option<String>,
}

impl Standalone {
    pub(super) fn new(target: &Target) -> anyhow::Result<Self> {
        let port = |key: &str| {
            let value = target.properties.get(key);
            let parse = |value: &String| {
                let port = value.parse::<u16>();
                port.map_err(|_| anyhow!("the setting {key} is `{value}`: expected a port"))
            };
            value.map(parse).transpose()
        };
        let masters = masters(&target.master, port(REST_PORT)?, port(UI_PORT)?)?;
        // Plain HTTP: loading the trusted certificates would be the largest cost of a poll.
        let client = client::builder_for_users(Trust::Nobody)
            .redirect(redirect::Policy::default())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(ANSWER_WITHIN)
            .build();
        let pages: Vec<&str> = masters.iter().map(|master| master.ui.as_str()).collect();
        Ok(Self {
            name: format!("{} ({})", target.master, pages.join(", ")),
            masters,
            spark_version: target.spark_version.clone(),
            has_auth_secret: target.properties.contains_key(AUTH_SECRET),
            client: client.map_err(|error| anyhow!(root_cause(&error)))?,
        })
    }

    /// The master that is `ALIVE`. All are asked at once, so that a dead host delays nothing.
    async fn active(&self) -> anyhow::Result<(&Master, Overview)> {
        let mut asked = FuturesUnordered::new();
        for master in &self.masters {
            let request = self.client.get(format!("{}/json/", master.ui));
            asked.push(async move { (master, ask::<Overview>(request).await) });
        }
        let mut problems = Vec::new();
        while let Some((master, answer)) = asked.next().await {
            let ui = &master.ui;
            problems.push(match answer {
                Ok(overview) if overview.status == "ALIVE" => return Ok((master, overview)),
                Ok(overview) => format!("{ui} is {}", overview.status),
                Err(why) => format!("{ui}: {why}"),
            });
        }
        problems.sort();
        Err(anyhow!(
            "no master is active ({}); check spark.master and {UI_PORT}",
            problems.join("; ")
        ))
    }

    fn request(&self, submission: &Submission) -> Value {
        let mut properties = submission.properties.clone();
        let mut prepend = |key: &str, first: String, separator: &str| {
            let parts: Vec<String> = [first].into_iter().chain(properties.remove(key)).collect();
            properties.insert(key.to_owned(), parts.join(separator));
        };
        let opens = OPENED.split(' ');
        let opens = opens.map(|name| format!(" --add-opens=java.base/{name}=ALL-UNNAMED"));
        let options = format!(
            "-XX:+IgnoreUnrecognizedVMOptions{}",
            opens.collect::<String>()
        );
        prepend("spark.driver.extraJavaOptions", options, " ");
        prepend("spark.jars", submission.jar_url.clone(), ",");
        json!({
            "action": "CreateSubmissionRequest",
            "clientSparkVersion": self.spark_version,
            "appResource": submission.tag_jar_url,
            "mainClass": submission.tag.to_string(),
            "appArgs": [submission.staging_url],
            "environmentVariables": submission.environment,
            "sparkProperties": properties,
        })
    }
}

#[async_trait]
impl Manager for Standalone {
    fn name(&self) -> String {
        self.name.clone()
    }

    async fn submit(&self, submission: &Submission) -> Result<(), SubmitError> {
        let proxy_user = submission.properties.get("spark.proxy.user");
        if proxy_user.is_some_and(|user| !user.is_empty()) {
            return Err(SubmitError::Refused(
                "a standalone master cannot start a driver as spark.proxy.user: set \
                 spark.submit.deployMode=client"
                    .to_owned(),
            ));
        }
        let active = self.active().await;
        let (master, _) = active.map_err(|error| SubmitError::Unknown(format!("{error:#}")))?;
        let rest = &master.rest;
        let request = self.client.post(format!("{rest}/v1/submissions/create"));
        let reply = ask::<Reply>(request.json(&self.request(submission))).await;
        let reply = reply.map_err(|why| {
            if self.has_auth_secret && why.is_refused() {
                return SubmitError::Refused(format!(
                    "{rest} is closed, and a master with {AUTH_SECRET} cannot open its REST port, \
                     which cluster mode needs: set spark.submit.deployMode=client"
                ));
            }
            SubmitError::Unknown(format!(
                "{rest}: {why}; check {REST_PORT}, and that the master has \
                 spark.master.rest.enabled=true"
            ))
        })?;
        let message = first_line(reply.message.as_deref().unwrap_or("no reason is given"));
        match reply.action.as_str() {
            _ if reply.success => Ok(()),
            // The master's internal request timed out, and it may still start the driver.
            "ErrorResponse" if !message.contains("Timeout") => Err(SubmitError::Refused(format!(
                "{rest} refused the driver: {message}"
            ))),
            _ => Err(SubmitError::Unknown(format!("{rest}: {message}"))),
        }
    }

    async fn applications(&self) -> anyhow::Result<Vec<Application>> {
        Ok(self.active().await?.1.applications())
    }

    async fn kill(&self, application: &Application) -> anyhow::Result<()> {
        let rest = &self.active().await?.0.rest;
        let url = format!("{rest}/v1/submissions/kill/{}", application.id);
        // The master reports a failure for a driver that has already ended.
        match ask::<Reply>(self.client.post(url)).await {
            Ok(reply) if reply.action == "KillSubmissionResponse" => Ok(()),
            Ok(reply) => Err(anyhow!(
                "{rest}: {}",
                first_line(&reply.message.unwrap_or_default())
            )),
            Err(why) => Err(anyhow!("{rest}: {why}")),
        }
    }

    async fn diagnostics(&self, application: &Application) -> String {
        let exception = async {
            let rest = &self.active().await.ok()?.0.rest;
            let url = format!("{rest}/v1/submissions/status/{}", application.id);
            ask::<Reply>(self.client.get(url)).await.ok()?.message
        };
        let detail = &application.detail;
        match exception.await {
            Some(text) => format!(
                "{detail}: {}",
                text.lines().take(2).collect::<Vec<_>>().join(" ")
            ),
            None => format!("{detail}; see its stderr in the master's web UI"),
        }
    }

    async fn executors(&self, earlier: &Earlier) -> anyhow::Result<Vec<Executors>> {
        self.executors_of(earlier).await
    }

    async fn remains(&self) -> anyhow::Result<Vec<Executors>> {
        let active = self.active().await?.1.activeapps;
        let running = active.iter().map(App::running);
        Ok(running.filter(|app| app.tag.is_some()).collect())
    }

    async fn kill_executors(&self, executors: &Executors) -> anyhow::Result<()> {
        self.kill_application(&executors.id).await
    }

    fn kill_settles_in(&self) -> Duration {
        Duration::ZERO
    }
}

impl Overview {
    fn applications(&self) -> Vec<Application> {
        let drivers = self.activedrivers.iter().chain(&self.completeddrivers);
        let application = |driver: &Driver| {
            let state = match driver.state.as_str() {
                "SUBMITTED" => State::Waiting,
                "FINISHED" | "FAILED" | "KILLED" => State::Exited,
                // A master that takes over drops the drivers that no worker has reported, as those
                // that still waited. Their absence proves nothing, and a launch submits again.
                "ERROR" if driver.worker == "None" => return None,
                // The master also reports this for the drivers of a worker that it has lost.
                "ERROR" => State::Lost,
                _ => State::Running,
            };
            let detail = match (state, driver.worker.as_str()) {
                (State::Waiting, _) => self.shortage(driver),
                (_, "None" | "") => driver.state.clone(),
                (_, worker) => format!("{} on {worker}", driver.state),
            };
            let tag = driver.mainclass.parse().ok()?;
            Some(Application::new(driver.id.clone(), tag, state, detail))
        };
        drivers.filter_map(application).collect()
    }

    fn shortage(&self, driver: &Driver) -> String {
        let alive = self.workers.iter().filter(|worker| worker.state == "ALIVE");
        let best = alive
            .map(|worker| (worker.coresfree, worker.memoryfree))
            .max();
        let free = best.map_or_else(
            || "no worker is alive".to_owned(),
            |(cores, memory)| format!("the freest worker has {cores} and {memory} MiB"),
        );
        format!(
            "a worker with {} free cores (spark.driver.cores) and {} MiB (spark.driver.memory); {free}",
            driver.cores, driver.memory
        )
    }
}

fn masters(url: &str, rest: Option<u16>, ui: Option<u16>) -> anyhow::Result<Vec<Master>> {
    let master = |address: &str| {
        let parsed = Url::parse(&format!("spark://{}", address.trim())).ok()?;
        let host = parsed.host_str()?;
        let port = parsed.port()?;
        let named = (port != RPC_PORT_DEFAULT).then_some(port);
        Some(Master {
            rest: format!(
                "http://{host}:{}",
                rest.or(named).unwrap_or(REST_PORT_DEFAULT)
            ),
            ui: format!("http://{host}:{}", ui.unwrap_or(UI_PORT_DEFAULT)),
        })
    };
    let addresses = url.trim_start_matches("spark://").split(',');
    let masters: Option<Vec<Master>> = addresses.map(master).collect();
    masters
        .with_context(|| format!("spark.master is `{url}`: expected spark://HOST:PORT[,HOST:PORT]"))
}

/// Why a request to a master or a worker failed.
#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("{0}")]
    Http(#[from] BodyError),
    #[error("HTTP {0} without a master's JSON")]
    NotJson(StatusCode),
}

impl RequestError {
    /// Whether nothing listens on the port.
    fn is_refused(&self) -> bool {
        has_cause(self, |cause: &io::Error| {
            cause.kind() == io::ErrorKind::ConnectionRefused
        })
    }
}

/// The JSON of a response, whatever its status: the master's errors are JSON too.
async fn ask<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, RequestError> {
    let (status, body) = body(request).await?;
    serde_json::from_slice(&body).map_err(|_| RequestError::NotJson(status))
}

async fn body(request: RequestBuilder) -> Result<(StatusCode, Vec<u8>), BodyError> {
    let mut response = request::send_for_user(request).await?;
    let body = client::read_body(&mut response, ANSWER_BYTES_MAX).await?;
    Ok((response.status(), body))
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn closed_port_is_recognised() {
        let client = client::builder_for_users(Trust::Nobody).build().unwrap();
        let failure = async |url: String| ask::<Value>(client.get(url)).await.unwrap_err();
        let no_json =
            doyen_support::net::testing::server("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
        assert!(!failure(no_json).await.is_refused());
        // The socket reserves the port, but does not listen.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let closed = format!("http://{}", socket.local_addr().unwrap());
        assert!(failure(closed).await.is_refused());
    }

    /// The setting wins, then the port of the URL unless that is the master's own.
    #[test]
    fn choice_of_rest_port() {
        for (url, setting, expected) in [
            ("spark://a:7077", None, "http://a:6066"),
            ("spark://b:1,a:6067", None, "http://a:6067"),
            ("spark://[::1]:7078", Some(9), "http://[::1]:9"),
        ] {
            assert_eq!(
                masters(url, setting, None).unwrap().pop().unwrap().rest,
                expected
            );
        }
        assert!(
            masters("spark://a", None, None)
                .unwrap_err()
                .to_string()
                .contains("HOST:PORT")
        );
    }

    /// Other applications are not listed.
    #[test]
    fn only_worker_report_is_proof() {
        let driver = |state: &str, class: &str| json!({"state": state, "mainclass": class});
        let tag = "doyen_1_2_3_4";
        let overview: Overview = serde_json::from_value(json!({
            "activedrivers": [driver("UNKNOWN", tag), driver("RUNNING", "org.example.Main")],
            "completeddrivers": [driver("ERROR", tag), driver("KILLED", tag)],
        }))
        .unwrap();
        let states: Vec<State> = overview.applications().iter().map(|a| a.state).collect();
        assert_eq!(states, [State::Running, State::Lost, State::Exited]);
    }
}
