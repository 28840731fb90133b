//! `doyen.job-config-roots`.

use doyen_tests::api::path;
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::{CONTEXT, SOON, cluster_with, stop_clean};
use doyen_tests::http::Call;
use serde_json::json;

const SITE: &str = r#"
doyen.job-config-roots = [myapp, shared.region]
myapp { url = "jdbc:x", pool { size = 4, idle = 1 } }
shared { region = north, password = hunter2 }
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_get_only_configured_roots() {
    let cluster = cluster_with(1, SITE).await;
    let api = cluster.api(0);
    let echo = api.upload_executable("echo", "#!/bin/sh\ncat >&3\n").await;
    echo.unwrap();
    api.create_process_context(CONTEXT).await.unwrap();
    let jobs = path(
        "/jobs",
        &[("cp", "echo"), ("mainClass", "m"), ("context", CONTEXT)],
    );
    // The long one does not fit into a record.
    for text in ["x".to_owned(), "x".repeat(20_000)] {
        let body = format!("myapp.pool.size = 8, table = ${{shared.region}}_t, text = {text}");
        let reply = api.call(Call::post(&jobs, body)).await.unwrap();
        let id = reply.expect(&[202]).unwrap().json()["jobId"].clone();
        let id = id.as_str().unwrap();
        let mut posted = json!({"myapp": {"pool": {"size": 8}}, "table": "north_t", "text": text});
        let stored = api.get(format!("/jobs/{id}/config")).await.unwrap();
        assert_eq!(stored.json(), posted);
        posted["myapp"] = json!({"url": "jdbc:x", "pool": {"size": 8, "idle": 1}});
        posted["shared"] = json!({"region": "north"});
        let report = api.wait_job(id, "FINISHED", SOON).await.unwrap();
        assert_eq!(report["result"], posted);
    }
    let unlisted = api.call(Call::post(&jobs, "a = ${shared.password}")).await;
    let refusal = unlisted.unwrap().expect(&[400]).unwrap().result();
    assert!(refusal.contains("doyen.job-config-roots"), "{refusal}");
    let log = cluster.logs(1_000);
    assert!(log.contains("shared.password") && !log.contains("myapp"));
    stop_clean(cluster, &[CONTEXT]).await;
}

#[test]
fn bad_settings_name_their_key() {
    for (key, value, words) in [
        ("doyen.job-config-roots", "[doyen]", "passwords"),
        ("doyen.job-config-roots", "[\"a..b\"]", "expected a path"),
        ("doyen.job-config-roots", "{a = 1}", "list of strings"),
        (
            "doyen.callbacks.allowed-hosts",
            "[\"http://localhost\"]",
            "without scheme",
        ),
        ("doyen.callbacks.retry-interval", "2h", "max-retry-interval"),
        ("doyen.callbacks.secret-file", "\"/dev/null\"", "0 secrets"),
        ("doyen.http-client.ca-file", "\"/dev/null\"", "PEM"),
    ] {
        let setting = format!("{key}={value}");
        let output = cli::doyen("config check --json --set").arg(setting).run();
        let report: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        let error = &report["errors"][0];
        assert_eq!((output.code, &error["key"]), (Some(2), &json!(key)));
        assert!(error.to_string().contains(words), "{error}");
    }
}
