//! One seed on one path: what is sent where, and how it is read back.

use super::plan::{Alphabet, Pace, Plan, STDERR, STDOUT, same, size};
use super::site::{MockedSpark, PROGRAMS, SPARK};
use crate::connect::grpc::{Channel, framed};
use anyhow::{Context, Result, ensure};
use arrow_array::{ArrayRef, RecordBatch, StringArray};
use bytes::Bytes;
use doyen_stores::rows::encoder::{Encoder, Format};
use doyen_tests::applications::{end, submit, upload};
use doyen_tests::cli;
use doyen_tests::fixtures::SOON;
use doyen_tests::http::Call;
use fastrand::Rng;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use serde_json::{Value, json};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::sleep;

/// Every way that a user's bytes take through Doyen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Path {
    /// `spark-submit` writes to an application's named pipes, and `doyen run` prints.
    OwnContext,
    /// The same from a forked Python process, which gets its arguments through a pipe.
    SharedScript,
    /// An uploaded file and arguments go to the JVM, and its named pipes to a follower over HTTP.
    SharedClass,
    /// A job's log as events on the JVM's channel, with its configuration and its result.
    JvmJob,
    /// The same through the pipes of a Python process.
    PythonJob,
    /// The same through a keeper's pipes.
    Executable,
    /// The JVM's own output, in cluster mode through the sidecar.
    ContextLog,
    /// Pieces from the JVM, through the binary store, as CSV.
    Rows,
    /// An upload that may break off, and its download.
    DataFile,
    /// Both directions of a call, through the gateway and a tunnel.
    Connect,
    /// A response of Spark's UI, through a tunnel.
    SparkUi,
}

pub(super) const PATHS: [Path; 11] = [
    Path::OwnContext,
    Path::SharedScript,
    Path::SharedClass,
    Path::JvmJob,
    Path::PythonJob,
    Path::Executable,
    Path::ContextLog,
    Path::Rows,
    Path::DataFile,
    Path::Connect,
    Path::SparkUi,
];

struct Case<'a> {
    site: &'a MockedSpark,
    rng: Rng,
    plan: Plan,
    folder: TempDir,
}

/// # Errors
/// The bytes that arrive are not those that were sent.
pub(super) async fn check(site: &MockedSpark, path: Path, seed: u64) -> Result<()> {
    let mut rng = Rng::with_seed(seed * PATHS.len() as u64 + path as u64);
    let alphabet = match path {
        Path::ContextLog | Path::Rows => Alphabet::Letters,
        _ => Alphabet::Binary,
    };
    let mut plan = Plan::new(&mut rng, alphabet);
    if path == Path::ContextLog {
        // All cases share it, and the disk keeps only 2 MiB of its end for sure.
        plan.truncate((2 << 20) / super::CASES_AT_ONCE - 10_000);
    }
    let folder = tempfile::tempdir_in(site.folder.path())?;
    plan.save(folder.path())?;
    let mut case = Case {
        site,
        rng,
        plan,
        folder,
    };
    match path {
        Path::OwnContext => case.run(&["--", "plan"]).await,
        Path::SharedScript => case.run(&["--context", SPARK, "--"]).await,
        Path::SharedClass => case.shared_class().await,
        Path::JvmJob => case.job(SPARK, "jar", path).await,
        Path::PythonJob => case.job(SPARK, "script", path).await,
        Path::Executable => case.job(PROGRAMS, "executable", path).await,
        Path::ContextLog => case.context_log().await,
        Path::Rows => case.rows().await,
        Path::DataFile => case.data_file().await,
        Path::Connect => case.connect().await,
        Path::SparkUi => case.spark_ui().await,
    }
}

impl Case<'_> {
    async fn run(&mut self, options: &[&str]) -> Result<()> {
        let script = self.folder.path().join("main.py");
        fs::write(&script, "pass")?;
        let mut command = tokio::process::Command::from(cli::doyen("run"));
        command.args(["--url", &self.url("")]).arg(script);
        command.args(options).args(self.arguments());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.stdin(Stdio::null()).kill_on_drop(true).spawn()?;
        let (stdout, stderr) = tokio::try_join!(
            read_pipe(child.stdout.take().unwrap(), Pace::new(&mut self.rng)),
            read_pipe(child.stderr.take().unwrap(), Pace::new(&mut self.rng))
        )?;
        let status = child.wait().await?;
        let said = String::from_utf8_lossy(&stderr);
        let last = &said[said.floor_char_boundary(said.len().saturating_sub(600))..];
        let code = if self.plan.is_killed { 137 } else { 0 };
        ensure!(status.code() == Some(code), "{status}: {last}");
        same("standard output", &stdout, &self.plan.bytes(Some(STDOUT)))?;
        let errors = String::from_utf8(self.plan.bytes(Some(STDERR)))?;
        ensure!(
            said.contains(&errors),
            "standard error is incomplete: {last}"
        );
        Ok(())
    }

    async fn shared_class(&mut self) -> Result<()> {
        let api = &self.site.api;
        let mut files = Vec::new();
        if !self.plan.writes.is_empty() {
            files.push(self.upload("/applications/files/input").await?["file"].take());
        }
        let application = json!({
            "file": upload(api, "app.jar", self.site.jar.clone()).await?, "class": "Main",
            "args": self.arguments(), "files": files, "context": SPARK,
        });
        let job = submit(api, &application).await?;
        for (name, descriptor) in [("stdout", STDOUT), ("stderr", STDERR)] {
            let log = format!("/jobs/{job}/log?stream={name}&follow=true");
            self.follow(&log, &self.plan.bytes(Some(descriptor)))
                .await?;
        }
        end(api, &job).await?.has(0, &[]);
        Ok(())
    }

    async fn job(&mut self, context: &str, binary: &str, path: Path) -> Result<()> {
        let job = self.start_job(context, binary, path).await?;
        let log = format!("/jobs/{job}/log?follow=true");
        self.follow(&log, &self.plan.bytes(None)).await?;
        if self.plan.is_killed && path != Path::JvmJob {
            return self.site.api.wait_job(&job, "ERROR", SOON).await.map(drop);
        }
        let report = self.site.api.wait_job(&job, "FINISHED", SOON).await?;
        let result = report["result"].as_str().context("no result")?;
        same("the result", result.as_bytes(), self.plan.input.as_bytes())
    }

    async fn context_log(&mut self) -> Result<()> {
        let log = format!("/contexts/{SPARK}/log");
        let before = self.site.api.get(format!("{log}?size=0")).await?;
        let from = before.headers["doyen-log-end"].to_str()?;
        let job = self.start_job(SPARK, "jar", Path::ContextLog).await?;
        let follow = self.url(&format!("{log}?from={from}&follow=true"));
        let mut response = successful(self.site.http.get(follow).send().await?).await?;
        let tag = self.folder.path().file_name().unwrap().to_str().unwrap();
        let expected = self.plan.bytes(None);
        let mut own = String::new();
        let mut unread = String::new();
        while own.len() < expected.len() {
            let chunk = response.chunk().await?.context("the log has ended")?;
            unread += &String::from_utf8_lossy(&chunk);
            let whole = unread.rfind('\n').map_or(0, |end| end + 1);
            own.extend(
                unread[..whole]
                    .lines()
                    .filter_map(|it| it.strip_prefix(tag)),
            );
            unread.drain(..whole);
        }
        self.site.api.wait_job(&job, "FINISHED", SOON).await?;
        same("the context's log", own.as_bytes(), &expected)
    }

    /// Each write is a row.
    async fn rows(&mut self) -> Result<()> {
        let rows = self.plan.writes.iter().map(|it| str::from_utf8(&it.bytes));
        let rows = rows.collect::<Result<Vec<_>, _>>()?;
        let mut pieces: Vec<&[&str]> = rows.chunks(self.rng.usize(1..=8)).collect();
        pieces.resize(pieces.len().max(1), &[]);
        for (number, rows) in pieces.iter().enumerate() {
            fs::write(
                self.folder.path().join(format!("piece-{number}")),
                piece(rows)?,
            )?;
        }
        let counts: Vec<usize> = pieces.iter().map(|rows| rows.len()).collect();
        fs::write(self.folder.path().join("rows"), json!(counts).to_string())?;
        let sql = self.folder.path().display().to_string();
        let query = Call::post(format!("/contexts/{SPARK}/sql"), sql);
        let posted = self.site.api.call(query).await?.expect(&[202])?.json();
        let job = posted["jobId"].as_str().context("no job")?;
        self.site.api.wait_job(job, "FINISHED", SOON).await?;
        let expected = [&["a"], &rows[..], &[""]].concat().join("\n");
        let found = self
            .get(&format!("/jobs/{job}/rows?format=csv"), usize::MAX)
            .await?;
        same("the CSV", &found, expected.as_bytes())
    }

    async fn data_file(&mut self) -> Result<()> {
        let prefix = self.folder.path().file_name().unwrap().to_str().unwrap()[1..].to_owned();
        let api = &self.site.api;
        let path = format!("/data/{prefix}");
        if self.plan.is_killed {
            let broken = stream::iter([Err(io::Error::other("the client has died"))]);
            let body = reqwest::Body::wrap_stream(self.paced(Vec::new()).chain(broken));
            let sent = self.site.http.post(self.url(&path)).body(body).send().await;
            ensure!(sent.is_err(), "a broken upload was answered: {sent:?}");
        }
        let stored = self.upload(&path).await?;
        let name = stored["result"]["filename"].as_str().context("no name")?;
        let listed = api.get("/data").await?.text();
        ensure!(
            listed.matches(&prefix).count() == 1,
            "a broken upload was stored"
        );
        let path = format!("/data/{}", doyen_tests::api::encode(name));
        same(
            "the file",
            &self.get(&path, usize::MAX).await?,
            &self.plan.bytes(None),
        )?;
        api.call(Call::delete(path)).await?.expect(&[200]).map(drop)
    }

    /// One message with a session's name and a field of bytes, which the service echoes.
    async fn connect(&mut self) -> Result<()> {
        let content = self.plan.bytes(None);
        let length =
            [0, 7, 14, 21].map(|shift| u8::try_from(content.len() >> shift & 0x7f).unwrap());
        let length = [
            length[0] | 0x80,
            length[1] | 0x80,
            length[2] | 0x80,
            length[3],
        ];
        let message = framed(&[b"\x0a\x01s\x7a", &length[..], &content].concat());
        let head = message[..message.len() - content.len()].to_vec();
        let body = StreamBody::new(self.paced(head).map_ok(Frame::data)).boxed_unsync();
        let channel = Channel::open(self.site.gateway)
            .await
            .with("context", SPARK);
        let mut response = channel.begin("AddArtifacts", body).await.into_body();
        let mut found = Vec::new();
        let mut pace = Pace::new(&mut self.rng);
        while let Some(frame) = response.frame().await {
            found.extend_from_slice(frame?.data_ref().map_or(&[], |bytes| bytes));
            pace.after_read().await;
        }
        same("the echo", &found, &message)
    }

    async fn spark_ui(&mut self) -> Result<()> {
        let context = self
            .site
            .api
            .get(format!("/contexts/{SPARK}"))
            .await?
            .json();
        let link = format!(
            "/console/spark/{}",
            context["id"].as_str().context("no id")?
        );
        let page = format!("api/v1/applications?{}", self.folder.path().display());
        let link = doyen_tests::api::path(&link, &[("page", &page)]);
        if self.plan.is_killed {
            let leaves_after = size(&mut self.rng);
            self.get(&link, leaves_after).await?;
        }
        same(
            "the page",
            &self.get(&link, usize::MAX).await?,
            &self.plan.bytes(None),
        )
    }

    /// The plan's folder, and its input in pieces that Linux takes as arguments.
    fn arguments(&self) -> Vec<String> {
        let pieces = self.plan.input.as_bytes().chunks(100_000);
        let pieces = pieces.map(|piece| String::from_utf8_lossy(piece).into_owned());
        [self.folder.path().display().to_string()]
            .into_iter()
            .chain(pieces)
            .collect()
    }

    fn url(&self, path: &str) -> String {
        self.site.api.client().url(path)
    }

    async fn start_job(&self, context: &str, binary: &str, path: Path) -> Result<String> {
        let class = format!("{path:?}");
        let config = json!({"args": self.arguments()});
        self.site
            .api
            .start_job(context, binary, &class, &config)
            .await
    }

    /// The plan's writes as a body.
    fn paced(&self, head: Vec<u8>) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        let writes = self
            .plan
            .writes
            .iter()
            .map(|it| (it.pause_us, it.bytes.clone()));
        let writes: Vec<_> = [(0, head.into())].into_iter().chain(writes).collect();
        stream::iter(writes).then(|(pause_us, bytes)| async move {
            if pause_us > 0 {
                sleep(Duration::from_micros(pause_us)).await;
            }
            Ok(bytes)
        })
    }

    async fn upload(&self, path: &str) -> Result<Value> {
        let body = reqwest::Body::wrap_stream(self.paced(Vec::new()));
        let response = self
            .site
            .http
            .post(self.url(path))
            .body(body)
            .send()
            .await?;
        Ok(successful(response).await?.json().await?)
    }

    /// The reader leaves at any byte, and resumes there.
    async fn follow(&mut self, log: &str, expected: &[u8]) -> Result<()> {
        let leaves_after = self.rng.usize(0..=expected.len());
        let mut found = self.get(&format!("{log}&from=0"), leaves_after).await?;
        found.extend(
            self.get(&format!("{log}&from={}", found.len()), usize::MAX)
                .await?,
        );
        same(log, &found, expected)
    }

    async fn get(&mut self, path: &str, bytes_max: usize) -> Result<Vec<u8>> {
        let mut response = successful(self.site.http.get(self.url(path)).send().await?).await?;
        let mut found = Vec::new();
        let mut pace = Pace::new(&mut self.rng);
        while found.len() < bytes_max
            && let Some(chunk) = response.chunk().await?
        {
            found.extend_from_slice(&chunk);
            pace.after_read().await;
        }
        found.truncate(bytes_max);
        Ok(found)
    }
}

async fn successful(response: reqwest::Response) -> Result<reqwest::Response> {
    let status = response.status();
    ensure!(status.is_success(), "{status}: {}", response.text().await?);
    Ok(response)
}

async fn read_pipe(mut pipe: impl AsyncRead + Unpin, mut pace: Pace) -> io::Result<Vec<u8>> {
    let mut found = Vec::new();
    let mut buffer = vec![0; 50_000];
    while let count @ 1.. = pipe.read(&mut buffer).await? {
        found.extend_from_slice(&buffer[..count]);
        pace.after_read().await;
    }
    Ok(found)
}

fn piece(rows: &[&str]) -> Result<Vec<u8>> {
    let column: ArrayRef = Arc::new(StringArray::from(rows.to_vec()));
    let batch = RecordBatch::try_from_iter([("a", column)])?;
    let mut encoder = Encoder::begin(Format::Arrow, &batch.schema(), rows.len() as u64)?;
    encoder.write(&batch)?;
    encoder.end()?;
    Ok(encoder.take())
}
