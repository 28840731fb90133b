//! `/metrics`, and the alert rules, the dashboard and the manual's table that are made for it.

use crate::reference::{self, code};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, SOON, cluster, drivers, executable, stop_clean};
use doyen_tests::program::root;
use doyen_tests::running::{Fault, send};
use doyen_tests::services::debian;
use doyen_tests::{ports, wait};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::process::Stdio;

const RULES: &str = "docs/deploy/prometheus-rules.yml";
const DASHBOARD: &str = "docs/deploy/grafana-dashboard.json";

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

fn value(scrape: &str, series: &str) -> Option<f64> {
    let mut samples = scrape.lines().filter_map(|line| line.rsplit_once(' '));
    samples.find(|(name, _)| *name == series)?.1.parse().ok()
}

/// The first scrape that has these values.
async fn scrape_with(api: &Api, expected: &[(&str, f64)]) -> String {
    let what = format!("{expected:?}");
    let scrape = wait::until(&what, SOON, async || {
        let text = api
            .get("/metrics")
            .await
            .map_err(|error| format!("{error:#}"))?
            .text();
        match expected
            .iter()
            .all(|(name, n)| value(&text, name) == Some(*n))
        {
            true => Ok(text),
            false => Err(text),
        }
    });
    scrape.await.unwrap()
}

pub(crate) fn promtool(arguments: &[&str], input: Stdio) {
    let tool = debian::tool("prometheus", "promtool", &mut |_| ()).unwrap();
    let mut command = tool.command();
    command.args(arguments).current_dir(root()).stdin(input);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
}

/// Checks a table of the manual against the scrape's own descriptions of the metrics with `prefix`.
pub(crate) fn check_manual(part: &str, scrape: &str, prefix: &str) {
    let mut rows = Vec::new();
    let families = scrape.split("# HELP ").skip(1);
    for family in families.filter(|family| family.starts_with(prefix)) {
        let mut lines = family.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let kind = lines.next().unwrap().rsplit(' ').next().unwrap();
        let sample = lines.next().unwrap_or_else(|| panic!("no {name}"));
        let pairs = sample
            .split(['{', ','])
            .filter_map(|part| part.split_once('='));
        let labels = pairs.filter(|(label, _)| *label != "le");
        let labels: Vec<_> = labels.map(|(label, _)| code(label)).collect();
        let labels = labels.join(", ");
        rows.push([code(name), kind.to_owned(), labels, help.to_owned()]);
    }
    let table = reference::table(["metric", "type", "labels", "meaning"], rows);
    reference::check("reference/metrics.md", part, &table);
}

fn check_against_the_shipped_files(scrape: &str) {
    check_manual("metrics", scrape, "");
    let names = scrape
        .lines()
        .filter_map(|line| line.split(['{', ' ']).next());
    let names: BTreeSet<&str> = names.collect();
    for file in [RULES, DASHBOARD] {
        let text = read(file);
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let used = words.filter(|word| word.starts_with("doyen_") || word.starts_with("process_"));
        let used: BTreeSet<&str> = used.collect();
        assert!(used.len() >= 10, "{file}: {used:?}");
        let missing: Vec<_> = used.difference(&names).collect();
        assert!(missing.is_empty(), "{file} names {missing:?}");
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), scrape).unwrap();
    promtool(&["check", "metrics"], file.reopen().unwrap().into());
}

#[needs(Promtool)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrape_has_every_shipped_metric() {
    let limits = "spark.jobserver.max-jobs-per-context = 1\ndoyen.max-queued-jobs-per-context = 4";
    let quota = "doyen.quotas.default.jobs = 4, doyen.access.protect-metrics = off";

    let cluster = Fixture::servers(1)
        .login("secret")
        .settings(limits)
        .settings(quota)
        .start()
        .await;
    let api = cluster.api(0);
    let long = executable("long_job").unwrap();
    api.upload_executable("secret", long).await.unwrap();
    let settings = [
        ("doyen.engine", "process"),
        ("doyen.restart.policy", "on-failure"),
    ];
    let created = api.create_context("secret", &settings).await.unwrap();
    created.expect(&[200]).unwrap();
    send(drivers(&cluster)[0], Fault::Kill).unwrap();
    let restarted = [
        ("doyen_context_restarts", 1.0),
        ("doyen_context_consecutive_restarts", 1.0),
        (r#"doyen_contexts{state="RUNNING"}"#, 1.0),
    ];
    scrape_with(&api, &restarted).await;
    let config = json!({"seconds": 3_600});
    for _ in 0..3 {
        let started = api.start_job("secret", "secret", "secret", &config);
        started.await.unwrap();
        api.get("/jobs/secret").await.unwrap();
    }
    let expected = [
        (r#"doyen_jobs{state="RUNNING"}"#, 1.0),
        (r#"doyen_jobs{state="QUEUED"}"#, 2.0),
        (r#"doyen_quota_highest_use_ratio{resource="jobs"}"#, 0.75),
        (
            r#"doyen_http_requests_total{operation="get-job",code="404"}"#,
            3.0,
        ),
        (
            r#"doyen_http_request_duration_seconds_bucket{operation="get-job",le="40"}"#,
            3.0,
        ),
        (r#"doyen_members{role="driver",reachable="true"}"#, 1.0),
    ];
    let scrape = scrape_with(&api, &expected).await;
    let commits = r#"doyen_store_operation_duration_seconds_sum{operation="commit"}"#;
    assert!(value(&scrape, commits).unwrap() > 0.0);
    assert!(value(&scrape, "doyen_queue_oldest_age_seconds").unwrap() < 3_600.0);
    assert!(!scrape.contains("secret"), "users' names are no labels");
    check_against_the_shipped_files(&scrape);
    stop_clean(cluster, &["secret"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scrape_shows_a_take_over() {
    let mut cluster = cluster(2).await;
    let holder = cluster.holder().await.unwrap();
    let api = cluster.api(1 - holder);
    let servers = r#"doyen_members{role="server",reachable="true"}"#;
    let before = scrape_with(&api, &[(servers, 2.0), ("doyen_seed_nodes", 2.0)]).await;
    cluster.kill(holder).await.unwrap();
    let after = scrape_with(&api, &[(servers, 1.0), ("doyen_singleton_holder", 1.0)]).await;
    let epoch = |scrape: &str| value(scrape, "doyen_singleton_epoch").unwrap();
    assert!(epoch(&after) > epoch(&before));
    stop_clean(cluster, &[]).await;
}

#[tokio::test]
async fn scrape_without_the_store() {
    let port = ports::free(1).unwrap()[0];
    let builder = Fixture::servers(1).zookeeper(&format!("127.0.0.1:{port}"));
    let mut cluster = builder.prepare();
    cluster.start_server(0).unwrap();
    let api = cluster.api(0);
    let failures = r#"doyen_store_failures_total{operation="read"}"#;
    let scrape = wait::until("a failed read", SOON, async || {
        let scrape = scrape_with(&api, &[("doyen_workload_up", 0.0), ("doyen_ready", 0.0)]).await;
        match value(&scrape, failures) > Some(0.0) {
            true => Ok(scrape),
            false => Err(scrape),
        }
    });
    let scrape = scrape.await.unwrap();
    assert!(value(&scrape, "doyen_store_age_seconds").unwrap() > 0.0);
    assert!(!scrape.contains("doyen_jobs"), "unknown is not zero");
    cluster.kill(0).await.unwrap();
}

#[needs(Promtool)]
#[test]
fn rules_fire_and_are_documented() {
    promtool(&["check", "rules", RULES], Stdio::null());
    promtool(
        &["test", "rules", "tests/prometheus/alerts.yml"],
        Stdio::null(),
    );
    let rules = read(RULES);
    let page = read("docs/src/reference/alerts.md");
    let cases = read("tests/prometheus/alerts.yml");
    let alerts = rules
        .lines()
        .filter_map(|line| line.split_once("- alert: "));
    let alerts: Vec<&str> = alerts.map(|(_, name)| name).collect();
    assert_eq!(alerts.len(), page.matches("\n| `Doyen").count());
    for alert in alerts {
        assert!(page.contains(&format!("\n| `{alert}` |")), "{alert}");
        assert!(cases.contains(alert), "no test fires {alert}");
    }
}

#[needs(Promtool)]
#[test]
fn dashboard_queries_are_valid() {
    let dashboard: Value = serde_json::from_str(&read(DASHBOARD)).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().unwrap());
    let rules = targets.enumerate().map(|(index, target)| {
        let query = target["expr"].as_str().unwrap();
        let query = query.replace("$__rate_interval", "5m");
        json!({"record": format!("query:{index}"), "expr": query})
    });
    let rules: Vec<Value> = rules.collect();
    assert!(!rules.is_empty());
    let file = tempfile::NamedTempFile::new().unwrap();
    let groups = json!({"groups": [{"name": "dashboard", "rules": rules}]});
    fs::write(file.path(), groups.to_string()).unwrap();
    promtool(
        &["check", "rules", file.path().to_str().unwrap()],
        Stdio::null(),
    );
}
