//! Each cause of a problem is named in four places: `/readyz`, `doctor`, the console and an alert.

use crate::reference::{self, code};
use anyhow::{Result, bail, ensure};
use doyen_support::health::{Cause, Severity};
use doyen_tests::api::Api;
use doyen_tests::cli::Run;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Fixture, SOON, cluster, stop_clean};
use doyen_tests::program::root;
use doyen_tests::running::ChildProcess;
use doyen_tests::services::postgres::Postgres;
use doyen_tests::{ports, wait};
use serde_json::{Value, json};
use std::fs;
use std::process::Stdio;

const RULES: &str = "docs/deploy/prometheus-rules.yml";

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

fn series(cause: Cause) -> String {
    format!("doyen_problem{{cause=\"{}\"}}", cause.name())
}

fn alert(cause: Cause) -> String {
    format!("Doyen{cause:?}")
}

/// Waits until a server names this cause, with these words of its evidence, in all four places. The
/// fault must last meanwhile.
pub(crate) async fn assert_named(cluster: &Cluster, index: usize, cause: Cause, words: &str) {
    let api = cluster.api(index);
    until_page(&api, "/readyz", |text| {
        let body: Value = serde_json::from_str(text).unwrap_or_default();
        let mut problems = body["problems"].as_array().into_iter().flatten();
        let is_named = problems.any(|problem| {
            problem["cause"] == cause.name()
                && problem["evidence"].as_str().unwrap().contains(words)
        });
        is_named && (cause.severity() != Severity::Outage || body["status"] != "ready")
    })
    .await;
    let sample = format!("{} 1\n", series(cause));
    let escapes = [
        ('&', "&amp;"),
        ('<', "&lt;"),
        ('>', "&gt;"),
        ('"', "&quot;"),
    ];
    let html = escapes
        .iter()
        .fold(words.to_owned(), |text, (from, to)| text.replace(*from, to));
    tokio::join!(
        until_page(&api, "/metrics", |text| text.contains(&sample)),
        until_page(&api, "/console", |text| text.contains(cause.title())
            && text.contains(&html)),
        until_doctor_names(cluster, index, cause, words),
    );
    assert!(
        read(RULES).contains(&series(cause)),
        "no alert for {cause:?}"
    );
}

/// Waits until a server no longer names this cause.
pub(crate) async fn assert_gone(cluster: &Cluster, index: usize, cause: Cause) {
    let api = cluster.api(index);
    for path in ["/readyz", "/console"] {
        until_page(&api, path, |text| !text.contains(cause.title())).await;
    }
    let sample = format!("{} 0\n", series(cause));
    until_page(&api, "/metrics", |text| text.contains(&sample)).await;
}

async fn until_page(api: &Api, path: &str, is_right: impl Fn(&str) -> bool) {
    let shown = wait::until(path, SOON, async || {
        let text = api.get(path).await?.expect(&[200, 503])?.text();
        ensure!(is_right(&text), text);
        Ok(())
    });
    shown.await.unwrap();
}

/// It does not wait for the later checks, which the fault may delay until their timeout.
async fn until_doctor_names(cluster: &Cluster, index: usize, cause: Cause, words: &str) {
    let server = cluster.server(index);
    let folder = tempfile::tempdir().unwrap();
    let start = || {
        let mut command = server.host.command(&server.program);
        command.args(["doctor", "--config"]).arg(&server.config);
        command.env_remove("SPARK_HOME");
        ChildProcess::start(command, folder.path(), "doctor")
    };
    let verdict = match cause.severity() {
        Severity::Outage => "FAIL  server",
        _ if cause == Cause::PoolFailing => "WARN  spares",
        _ => "WARN  server",
    };
    let parts = [verdict, cause.title(), words, cause.remedy()];
    let mut doctor = start().unwrap();
    let named = wait::until("doctor names it", SOON, async || -> Result<()> {
        let has_ended = doctor.ended()?.is_some();
        let output = doctor.stdout();
        if output
            .lines()
            .any(|line| parts.iter().all(|part| line.contains(part)))
        {
            return Ok(());
        }
        if has_ended {
            doctor = start()?;
        }
        bail!(output)
    });
    named.await.unwrap();
}

#[test]
fn each_cause_is_in_the_manual() {
    let alerts = read("docs/src/reference/alerts.md");
    assert!(Cause::ALL.is_sorted_by_key(|cause| cause.severity()));
    let rows = Cause::ALL.iter().map(|&cause| {
        [
            code(cause.name()),
            cause.severity().name().to_owned(),
            cause.title().to_owned(),
            code(&alert(cause)),
        ]
    });
    let table = reference::table(["cause", "severity", "title", "alert"], rows);
    reference::check("reference/metrics.md", "problems", &table);
    for &cause in Cause::ALL {
        let entry = format!("\n| `{}` |", alert(cause));
        assert!(alerts.contains(&entry), "alerts.md needs{entry}");
    }
}

#[needs(Promtool)]
#[test]
fn each_cause_fires_one_alert() {
    let case = |&cause: &Cause| {
        let seconds = match cause {
            Cause::BinaryStoreUnavailable => 120,
            Cause::PoolFailing => 900,
            _ => 30,
        };
        let input = |&other: &Cause| {
            let values = format!("{}x{}", u8::from(other == cause), seconds / 30);
            json!({"series": series(other), "values": values})
        };
        let severity = match cause.severity() {
            Severity::Outage => Severity::Critical.name(),
            other => other.name(),
        };
        let labels = format!("{{alertname=\"{}\",severity=\"{severity}\"}}", alert(cause));
        json!({
            "interval": "30s",
            "input_series": Vec::from_iter(Cause::ALL.iter().map(input)),
            "promql_expr_test": [{
                "expr": "count by (alertname, severity) (ALERTS{alertstate=\"firing\"})",
                "eval_time": format!("{seconds}s"),
                "exp_samples": [{"labels": labels, "value": 1}],
            }],
        })
    };
    // Six hours take long to evaluate, and `tests/prometheus/alerts.yml` has them.
    let prompt = Cause::ALL
        .iter()
        .filter(|cause| **cause != Cause::HostDrained);
    let tests = json!({
        "rule_files": [root().join(RULES)],
        "evaluation_interval": "30s",
        "tests": Vec::from_iter(prompt.map(case)),
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), tests.to_string()).unwrap();
    crate::metrics::promtool(
        &["test", "rules", file.path().to_str().unwrap()],
        Stdio::null(),
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unavailable_stores_are_named() {
    let port = ports::free(1).unwrap()[0];
    let mut cluster = Fixture::servers(1)
        .postgres(&format!("postgres://doyen@127.0.0.1:{port}/postgres"))
        .settings("doyen.binary-store = postgres\n")
        .prepare();
    cluster.start_server(0).unwrap();
    let port = port.to_string();
    tokio::join!(
        assert_named(&cluster, 0, Cause::StoreUnavailable, &port),
        assert_named(&cluster, 0, Cause::BinaryStoreUnavailable, &port),
    );
    cluster.kill(0).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_drained_server_is_named() {
    let cluster = cluster(1).await;
    let drain = format!("drain {}", cluster.server(0).address());
    cluster.doyen_at(0, &drain).run().ok();
    assert_named(&cluster, 0, Cause::NoUsableServer, "is drained").await;
    stop_clean(cluster, &[]).await;
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_store_is_named() {
    let postgres = Postgres::start().await.unwrap();
    let builder = Fixture::servers(1).postgres(&postgres.url(postgres.port));
    let cluster = builder.start().await;
    // A reason that Doyen has no cause for.
    let forbid = "ALTER TABLE doyen_store ADD CONSTRAINT never CHECK (false) NOT VALID";
    postgres.sql(forbid).unwrap();
    assert_named(&cluster, 0, Cause::CommitsFailing, "commits have failed").await;
    cluster.api(0).ready().await.expect("the proxy keeps it");
    postgres
        .sql("ALTER TABLE doyen_store DROP CONSTRAINT never")
        .unwrap();
    assert_gone(&cluster, 0, Cause::CommitsFailing).await;
    stop_clean(cluster, &[]).await;
}
