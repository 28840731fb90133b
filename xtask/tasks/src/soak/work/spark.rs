//! Work on Spark, through each API.

use crate::soak::account::{Checked, Failure, same};
use crate::soak::team::{PATIENCE, Team, text};
use doyen_tests::http::Call;
use doyen_tests::running::tail;
use doyen_tests::wheel;
use serde_json::{Value, json};
use std::time::Instant;
use tokio::process::Command;
use tokio::time::timeout;

pub(super) const APPLICATION: &str = include_str!("../jobs/application.py");
const JOBS_PER_BUILD: usize = 6;

/// What all of this work computes: the sum of the hundred numbers from `order` on.
const fn sum(order: u64) -> u64 {
    order * 100 + 4_950
}

fn sum_query(order: u64) -> String {
    format!("select sum(id) from range({order}, {order} + 100)")
}

impl Team<'_> {
    /// Every few jobs, a new build replaces the classes in the driver.
    pub(super) async fn scala(&self, order: u64, round: usize) -> Checked {
        let team = self.name;
        let build = (round / JOBS_PER_BUILD).to_string();
        if round.is_multiple_of(JOBS_PER_BUILD) {
            let mut files = self.run.tools.classes.clone();
            files.push(("soak/build".to_owned(), build.clone().into_bytes()));
            self.replace("scala", "application/java-archive", wheel::zip(&files)?)
                .await?;
        }
        let path = format!("/jobs?context={team}-spark&cp={team}-scala&mainClass=soak.Sum");
        let config = json!({"order": order, "ledger": self.run.account.ledger, "leak": self.leaks});
        let job = self.submit(&path, order, &config).await?;
        self.expect_result(&job, format!("{} by build {build}", sum(order)))
            .await
    }

    /// A new build of a job that reads a new data file.
    pub(super) async fn python(&self, order: u64) -> Checked {
        let team = self.name;
        let source = include_str!("../jobs/job.py");
        let files = [(
            "soak_job.py".to_owned(),
            format!("{source}# {order}\n").into_bytes(),
        )];
        self.replace("python", "application/zip", wheel::zip(&files)?)
            .await?;
        let upload = self
            .call(
                Call::post(format!("/data/{team}"), order.to_string()),
                &[200],
            )
            .await?;
        let file = text(&upload.json()["result"], "filename")?;
        let path = format!("/jobs?context={team}-spark&cp={team}-python&mainClass=soak_job.Sum");
        let job = self
            .submit(
                &path,
                order,
                &json!({"file": file, "ledger": self.run.account.ledger}),
            )
            .await?;
        self.expect_result(&job, sum(order)).await?;
        // A repeated upload may have left a second file.
        self.call(
            Call::new(reqwest::Method::PUT, "/data?reset=reboot"),
            &[200],
        )
        .await
        .map(drop)
    }

    /// The rows lie in the job's record and in the binary store, in turn.
    pub(super) async fn sql(&self, order: u64, round: usize) -> Checked {
        let count = [10, 3_000][round % 2];
        let sql = format!("select id, id * :factor from range({count})");
        let query = json!({"sql": sql, "parameters": {"factor": order}});
        let job = self
            .submit(&format!("/contexts/{}-spark/sql", self.name), order, &query)
            .await?;
        self.wait(&job, "FINISHED").await?;
        let rows = self.get(&format!("{job}/rows")).await?.json();
        same(
            &job,
            &rows["rows"],
            Value::from_iter((0..count).map(|id| [id, id * order])),
        )
    }

    pub(super) async fn application(&self, order: u64) -> Checked {
        let upload = Call::post(
            "/applications/files/application.py",
            format!("{APPLICATION}# {order}\n"),
        );
        let file = text(&self.call(upload, &[201]).await?.json(), "file")?;
        let context = format!("{}-spark", self.name);
        let request = json!({"file": file, "args": self.arguments(order), "context": context});
        let job = self.submit("/applications", order, &request).await?;
        self.wait(&job, "FINISHED").await?;
        self.expect_in_log(&job, &format!("sum {}.", sum(order)))
            .await
    }

    /// Starts a Spark of its own, and is left to the retention.
    pub(super) async fn batch(&self, order: u64) -> Checked {
        let file = format!("{}-application.py", self.name);
        let request = json!({"file": file, "args": self.arguments(order), "conf": {"spark.log.level": "WARN"}});
        let batch = self.create_named("/batches", order, request).await?;
        self.wait(&batch, "success").await?;
        self.expect_in_log(&batch, &format!("sum {}.", sum(order)))
            .await
    }

    /// Attaches to the lasting context. Few sessions use Scala, whose compiler is costly.
    pub(super) async fn session(&self, order: u64, round: usize) -> Checked {
        let request = json!({"conf": {"doyen.context": format!("{}-spark", self.name)}});
        let session = self.create_named("/sessions", order, request).await?;
        let query = sum_query(order);
        let ledger = &self.run.account.ledger;
        let statements = async {
            self.wait(&session, "idle").await?;
            let table = self.statement(&session, "sql", &query).await?;
            same(
                "the table",
                &table["application/json"]["data"],
                [[sum(order)]],
            )?;
            let (kind, trace, field) = match round % 4 {
                0 => (
                    "spark",
                    format!(
                        "new java.io.FileWriter({ledger:?}, true).append(\"{order}\\n\").close()"
                    ),
                    "(0)",
                ),
                _ => (
                    "pyspark",
                    format!("print({order}, file=open({ledger:?}, 'a'), flush=True)"),
                    "[0]",
                ),
            };
            let code = format!("{trace}\nprint(spark.sql({query:?}).first(){field})");
            let output = text(&self.statement(&session, kind, &code).await?, "text/plain")?;
            same("the output", &output.trim().into(), sum(order).to_string())
        };
        statements.await.and(self.delete(&session).await)
    }

    pub(super) async fn connect(&self, order: u64) -> Checked {
        let port = self.next_server().connect_port;
        let team = self.name;
        let token = self.token();
        let mut client = Command::new(&self.run.tools.python);
        client.args(["-c", include_str!("../jobs/connect.py"), &sum_query(order)]);
        client.env(
            "SOAK_URL",
            format!("sc://localhost:{port}/;context={team}-spark;token={token}"),
        );
        client.env(
            "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH",
            self.run.credentials.ca_file(),
        );
        client.env("no_grpc_proxy", "localhost").kill_on_drop(true);
        let start = Instant::now();
        let output = timeout(PATIENCE, client.output()).await;
        let output = output.map_err(|_| Failure::Lost("the query does not end".to_owned()))??;
        let error = tail(&String::from_utf8_lossy(&output.stderr), 8);
        // This client cannot change its token, which may be over a day old at its start.
        let may_expire = start.elapsed() + self.run.periods.day * 2 > self.run.periods.lifetime();
        match serde_json::from_slice(&output.stdout) {
            Ok(found) => same("the sum", &found, sum(order)),
            Err(_) if may_expire && error.contains("token has expired") => {
                Err(Failure::Unknown(error))
            }
            Err(_) => Err(Failure::Wrong(error)),
        }
    }

    /// Deletes the old build first: a run is too short to reach a binary's 50 versions.
    async fn replace(&self, name: &str, media: &str, content: Vec<u8>) -> Checked {
        self.delete(&format!("/binaries/{}-{name}", self.name))
            .await?;
        self.upload(name, media, content).await
    }

    /// Livy has no idempotency keys, but refuses a repeated name. Returns the new path.
    async fn create_named(&self, route: &str, order: u64, mut request: Value) -> Checked<String> {
        let name = format!("{}-{order}", self.name);
        request["name"] = name.as_str().into();
        let reply = self
            .call(Call::post(route, request.to_string()), &[201, 400])
            .await?;
        if !reply.text().contains("Duplicate") {
            reply.expect(&[201])?;
        }
        Ok(format!("{route}/{name}"))
    }

    /// Returns the data of its output.
    async fn statement(&self, session: &str, kind: &str, code: &str) -> Checked<Value> {
        let call = Call::post(
            format!("{session}/statements"),
            json!({"kind": kind, "code": code}).to_string(),
        );
        let reply = self
            .attempt(&call, &self.token())
            .await
            .map_err(Failure::Unknown)?;
        let path = format!("{}/{}", call.path, reply.expect(&[201])?.json()["id"]);
        let statement = self.wait(&path, "available").await?;
        let data = statement["output"].get("data").cloned();
        data.ok_or_else(|| Failure::Wrong(format!("{path} has failed: {statement}")))
    }

    fn arguments(&self, order: u64) -> Value {
        json!([order.to_string(), self.run.account.ledger])
    }
}
