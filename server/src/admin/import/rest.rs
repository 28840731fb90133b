//! A running spark-jobserver, read with `GET` requests only.
//!
//! It shows jobs with their configurations and results. It does not show class paths, the settings
//! of contexts, or the content of binaries.
//!
//! It gives up to a million jobs. Binaries are looked for in its cache, which it deletes at its
//! exit.

use super::source::{
    Error, Metadata, OldBinary, OldContext, OldJob, Result, binary_type, damaged, stamp,
};
use anyhow::{anyhow, bail};
use async_trait::async_trait;
use doyen_core::records::job::JobError;
use doyen_core::time::Stamp;
use doyen_support::named_file;
use doyen_support::net::client::{self, BodyError, Proxy, Trust};
use doyen_support::net::request::{self, RequestFailure};
use doyen_support::net::tls::pem::authorities;
use reqwest::{Client, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use url::Url;

const TIMEOUT: Duration = Duration::from_secs(300);
/// The interface has no paging, so all jobs come in one response.
const JOBS_MAX: usize = 1_000_000;
const RESPONSE_BYTES_MAX: usize = 512 * 1024 * 1024;

pub(crate) struct RestSource {
    client: Client,
    base: Url,
    /// User and password.
    login: Option<(String, String)>,
    /// What the list of jobs said, by id, until it is asked for.
    reports: RefCell<BTreeMap<String, Box<RawValue>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JobReport {
    start_time: String,
    class_path: String,
    context: String,
    #[serde(default)]
    context_id: String,
    duration: String,
    status: String,
    #[serde(default)]
    result: Value,
}

impl RestSource {
    /// Makes no request yet. The error is one of usage.
    pub(crate) fn new(
        base: Url,
        login_file: Option<&Path>,
        ca_file: Option<&Path>,
    ) -> anyhow::Result<Self> {
        if !matches!(base.scheme(), "http" | "https") {
            bail!("--from-url: expected http://HOST:PORT or https://HOST:PORT");
        }
        if !base.username().is_empty() || base.password().is_some() {
            bail!("--from-url: put the user and password into --from-login-file");
        }
        let trust = Trust::SystemAnd(ca_file.map(authorities).transpose()?.unwrap_or_default());
        let client = client::builder(trust, Proxy::FromEnvironment).timeout(TIMEOUT);
        let login = |file: &Path| {
            let text = named_file::read_text(file);
            let text = text.map_err(|error| anyhow!("cannot read {}: {error}", file.display()))?;
            let line = text.lines().next().and_then(|line| line.split_once(':'));
            line.map(|(user, password)| (user.to_owned(), password.to_owned()))
                .ok_or_else(|| anyhow!("{}: expected a line USER:PASSWORD", file.display()))
        };
        Ok(Self {
            client: client.build().map_err(anyhow::Error::msg)?,
            base,
            login: login_file.map(login).transpose()?,
            reports: RefCell::default(),
        })
    }

    /// The result of a finished job, as JSON text.
    pub(super) async fn result(&self, id: &str) -> Result<Option<String>> {
        let report = self
            .get::<BTreeMap<String, Box<RawValue>>>(&["jobs", id], None)
            .await?;
        let result = report.and_then(|mut report| report.remove("result"));
        Ok(result.map(|result| result.get().to_owned()))
    }

    /// A route that every spark-jobserver has.
    pub(super) async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        query: Option<&str>,
    ) -> Result<T> {
        let reason = match self.get(&[path], query).await {
            Ok(Some(list)) => return Ok(list),
            Ok(None) => format!("GET /{path} answers 404"),
            Err(Error::Record(reason)) => reason,
            Err(fatal) => return Err(fatal),
        };
        Err(Error::Fatal(format!(
            "{}: {reason}; check that this is a working spark-jobserver",
            self.base
        )))
    }

    /// `None` for 404.
    async fn get<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: Option<&str>,
    ) -> Result<Option<T>> {
        let mut url = self.base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        url.set_query(query);
        let failed = |reason: &str| format!("GET {} {reason}", url.path());
        let unreachable = |error: RequestFailure| Error::Fatal(format!("GET {url}: {error}"));
        let mut request = self.client.get(url.clone());
        if let Some((user, password)) = &self.login {
            request = request.basic_auth(user, Some(password));
        }
        let mut response = request::send_proxied(request).await.map_err(unreachable)?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::NOT_FOUND => return Ok(None),
            status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                let reason = format!("answers {status}; see --from-login-file");
                return Err(Error::Fatal(failed(&reason)));
            }
            status => return Err(Error::Record(failed(&format!("answers {status}")))),
        }
        let body = client::read_body(&mut response, RESPONSE_BYTES_MAX).await;
        let body = body.map_err(|error| match error {
            BodyError::Transport(error) => unreachable(error),
            BodyError::TooLarge(limit) => {
                Error::Record(failed(&format!("answers more than {} MiB", limit >> 20)))
            }
        })?;
        serde_json::from_slice(&body)
            .map(Some)
            .map_err(|error| Error::Record(failed(&format!("answers no valid JSON: {error}"))))
    }
}

#[async_trait(?Send)]
impl Metadata for RestSource {
    async fn binary_names(&self) -> Result<Vec<String>> {
        let binaries: BTreeMap<String, Value> = self.list("binaries", None).await?;
        Ok(binaries.into_keys().collect())
    }

    async fn binary(&self, name: &str) -> Result<Option<OldBinary>> {
        // Older releases have no route for one binary.
        let mut binaries: BTreeMap<String, Value> = self.list("binaries", None).await?;
        binaries.remove(name).as_ref().map(old_binary).transpose()
    }

    async fn job_ids(&self) -> Result<Vec<String>> {
        #[derive(Deserialize)]
        struct Identified {
            #[serde(rename = "jobId")]
            id: String,
        }
        let query = format!("limit={}", JOBS_MAX + 1);
        let list: Vec<Box<RawValue>> = self.list("jobs", Some(&query)).await?;
        if list.len() > JOBS_MAX {
            let reason = format!("{} has more than {JOBS_MAX} jobs", self.base);
            return Err(Error::Fatal(reason));
        }
        let mut reports = self.reports.borrow_mut();
        for report in list {
            let job: Identified = serde_json::from_str(report.get()).map_err(damaged)?;
            reports.insert(job.id, report);
        }
        Ok(reports.keys().cloned().collect())
    }

    async fn job(&self, id: &str) -> Result<Option<OldJob>> {
        let report = self.reports.borrow_mut().remove(id);
        report.as_deref().map(old_job).transpose()
    }

    async fn job_config(&self, id: &str) -> Result<Option<String>> {
        let config: Option<Box<RawValue>> = self.get(&["jobs", id, "config"], None).await?;
        Ok(config.map(|config| config.get().to_owned()))
    }

    async fn context_ids(&self) -> Result<Vec<String>> {
        self.list("contexts", None).await
    }

    async fn live_context(&self, name: &str) -> Result<Option<OldContext>> {
        Ok(Some(OldContext {
            name: name.to_owned(),
            state: "RUNNING".to_owned(),
            config: None,
        }))
    }
}

pub(super) fn old_binary(binary: &Value) -> Result<OldBinary> {
    Ok(OldBinary {
        binary_type: binary_type(&text(binary, "binary-type"))?,
        uploaded: stamp(&text(binary, "upload-time"))?,
        hash: None,
    })
}

pub(super) fn old_job(report: &RawValue) -> Result<OldJob> {
    let report: JobReport = serde_json::from_str(report.get()).map_err(damaged)?;
    let started = stamp(&report.start_time)?;
    let seconds = report
        .duration
        .strip_suffix(" secs")
        .and_then(|s| s.parse().ok());
    let duration = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let millis = duration.and_then(|time| u64::try_from((time.as_micros() + 500) / 1000).ok());
    let has_error = report.status != "FINISHED" && report.result.is_object();
    Ok(OldJob {
        context_id: report.context_id,
        context_name: report.context,
        main_class: report.class_path,
        class_path: Vec::new(),
        state: report.status,
        started,
        ended: millis.map(|millis| Stamp(started.0.saturating_add(millis))),
        error: has_error.then(|| JobError {
            message: text(&report.result, "message"),
            error_class: text(&report.result, "errorClass"),
            stack: text(&report.result, "stack"),
        }),
    })
}

fn text(object: &Value, name: &str) -> String {
    object[name].as_str().unwrap_or_default().to_owned()
}
