//! A site in H2, read through its REST interface. A stand-in gives spark-jobserver's responses.

use super::{
    ago, assert_problems, assert_stored, counts, get, id, import, iso, jar, job_ids, old_config,
    shown,
};
use doyen_tests::fixtures::{cluster, stop_clean};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use time::macros::format_description;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// `user:pass` in HTTP Basic.
const LOGIN: &str = "dXNlcjpwYXNz";

/// Answers `GET` of these paths, and 405 to any other method. Returns its URL.
pub(super) async fn serve(responses: BTreeMap<String, (u16, String)>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/sjs/", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let mut socket = BufReader::new(socket);
            let mut head = String::new();
            while socket.read_line(&mut head).await.unwrap_or(0) > 2 {}
            let path = head
                .strip_prefix("GET /sjs")
                .and_then(|rest| rest.split([' ', '?']).next());
            let (status, body) = match path {
                _ if !head.contains(LOGIN) => (401, String::new()),
                Some(path) => responses.get(path).cloned().unwrap_or((404, String::new())),
                None => (405, String::new()),
            };
            let length = body.len();
            let text = format!(
                "HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
            );
            let _ = socket.write_all(text.as_bytes()).await;
        }
    });
    url
}

pub(super) fn report(number: u8, status: &str, duration: &str) -> Value {
    json!({
        "jobId": id(number), "startTime": iso(ago(number.into())), "classPath": "com.acme.Count",
        "context": "etl", "contextId": id(99), "duration": duration, "status": status,
    })
}

fn responses() -> BTreeMap<String, (u16, String)> {
    let mut failed = report(2, "ERROR", "0.0 secs");
    failed["result"] = json!({"message": null, "errorClass": "Npe", "stack": "at x"});
    let jobs = json!([
        report(1, "FINISHED", "6.341 secs"),
        failed,
        report(3, "RUNNING", "Job not done yet"),
        report(4, "FINISHED", "1.0 secs"),
    ]);
    let binary = json!({"binary-type": "Jar", "upload-time": shown(ago(7))});
    let binaries = json!({"count": binary, "uncached": binary});
    let finished = jobs[0]
        .to_string()
        .replace('}', r#","result":{"a":1.0E+10}}"#);
    BTreeMap::from([
        ("/binaries".to_owned(), (200, binaries.to_string())),
        ("/contexts".to_owned(), (200, r#"["etl"]"#.to_owned())),
        ("/jobs".to_owned(), (200, jobs.to_string())),
        (format!("/jobs/{}", id(1)), (200, finished)),
        (
            format!("/jobs/{}/config", id(1)),
            (200, "{\n \"n\" : 1\n}\n".to_owned()),
        ),
        (format!("/jobs/{}", id(4)), (500, String::new())),
    ])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_and_cached_binaries() {
    let url = serve(responses()).await;
    let cluster = cluster(1).await;
    let cache = tempfile::tempdir().unwrap();
    let jar = jar(1_000);
    let format =
        format_description!("[year][month][day]_[hour][minute][second]_[subsecond digits:3]");
    let cached = |time: time::OffsetDateTime| {
        cache
            .path()
            .join(format!("count-{}.jar", time.format(format).unwrap()))
    };
    fs::write(cached(ago(7)), &jar).unwrap();
    fs::write(cached(ago(8) - time::Duration::SECOND), "an older version").unwrap();
    let old = old_config(
        &cluster,
        &format!("daorootdir = {}", cache.path().display()),
    );
    let login = cluster.path().join("login").display().to_string();
    fs::write(&login, "\u{feff}user:pass\r\n").unwrap();

    let ended = import(&cluster, &["--from", &old]).await;
    ended.fails(2, "--from-url");
    let ended = import(&cluster, &["--from", &old, "--from-url", &url]).await;
    ended.fails(1, "--from-login-file");

    let arguments = [
        "--from",
        &old,
        "--from-url",
        &url,
        "--from-login-file",
        &login,
        "--json",
    ];
    let report = import(&cluster, &arguments).await.report(3);
    assert_eq!(counts(&report, "binaries"), "failed=1 imported=1");
    assert_eq!(counts(&report, "jobs"), "imported=2 partial=1 unfinished=1");
    assert_problems(
        &report,
        &[("uncached", "upload it to Doyen"), (&id(4), "answers 500")],
    );
    assert_eq!(report["running_contexts"], json!(["etl"]));
    assert_stored(&cluster, &jar).await;
    assert_eq!(job_ids(&cluster).await, [1, 2, 4].map(id));
    let job = cluster
        .api(0)
        .get(format!("/jobs/{}", id(1)))
        .await
        .unwrap()
        .text();
    assert!(
        job.contains("6.341 secs") && job.contains(r#""result":{"a":1.0E+10}"#),
        "{job}"
    );
    let config = get(&cluster, &format!("/jobs/{}/config", id(1))).await;
    assert_eq!(config, json!({"n": 1}));
    let failed = get(&cluster, &format!("/jobs/{}", id(2))).await;
    assert_eq!(failed["result"]["errorClass"], "Npe");
    stop_clean(cluster, &[]).await;
}
