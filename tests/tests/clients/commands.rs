//! What each command prints, and how it exits.

use super::support::User;
use doyen_tests::fixtures::{SOON, cluster, cluster_with, stop_clean};
use doyen_tests::ports;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;

fn rows(table: &str) -> Vec<Vec<&str>> {
    let rows = table.lines().map(|row| row.split_whitespace().collect());
    rows.collect()
}

/// The URL of a port on which nothing listens.
fn nobody() -> String {
    format!("http://127.0.0.1:{}", ports::free(1).unwrap()[0])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manage_binaries_and_contexts() {
    let cluster = cluster_with(1, "akka.http.server.parsing.max-content-length = 1m").await;
    let user = User::new(&[cluster.url(0)]);
    let wheel = "my_jobs-1.0-py3-none-any.whl";
    user.write(wheel, b"PK\x03\x04 the rest");
    let uploaded = user.run(&format!("upload {wheel} --json")).await.json();
    assert_eq!(uploaded["name"], "my_jobs");
    let odd = "a/b ?#%2e ü";
    user.run_with("upload echo.sh --name", &[odd]).await.ok();
    let listed = user.run("binaries --json").await.json();
    assert_eq!(listed[odd]["binary-type"], "Executable");
    user.run_with("binaries delete", &[odd]).await.ok();
    let listed = user.run("binaries").await;
    assert_eq!(rows(listed.ok())[1][..2], ["my_jobs", "Wheel"]);
    assert_eq!(rows(listed.ok()).len(), 2);
    user.write("text.jar", "no archive");
    user.run("upload text.jar").await.fails(1, "right format");
    user.write("large.jar", b"PK\x03\x04".repeat(8 << 20));
    let large = user.run("upload large.jar").await;
    large.fails(1, "cannot upload large.jar: the file large exceeds");
    large.fails(1, "HTTP 413");

    let file = "spark.context-settings { doyen.engine = process, a = file, b = file }\nstray = 1";
    user.write("work.conf", file);
    let created = user
        .run("contexts create work -c work.conf --set b=flag")
        .await;
    assert_eq!(created.ok(), "Created context work");
    assert!(created.stderr.contains("stray"), "{created:?}");
    let config = cluster.api(0).get("/contexts/work/config").await.unwrap();
    assert_eq!(config.json()["settings"]["a"], "file");
    assert_eq!(config.json()["settings"]["b"], "flag");
    let again = user.run("contexts create work --engine process").await;
    again.fails(1, "context work exists");
    let listed = user.run("contexts").await;
    assert_eq!(rows(listed.ok())[1][..2], ["work", "RUNNING"]);
    let shown = user.run("contexts show work --json").await.json();
    assert_eq!(
        user.run("contexts list --json").await.json(),
        json!([shown])
    );
    user.run("contexts delete work").await.ok();
    assert_eq!(user.run("contexts --json").await.json(), json!([]));
    user.run("contexts delete work").await.fails(1, "not found");
    stop_clean(cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn configuration_and_callback_arrive_unchanged() {
    let cluster = cluster(1).await;
    let user = User::new(&[cluster.url(0)]);
    user.prepare().await;
    let submit = "submit echo main --context work --wait";
    let text = "a \"b\" ${HOME} // c\nd = e \u{9b} ü";
    let set = format!("in.text={text}");
    let flags = [
        "--set",
        &set,
        "--set",
        "in.list=[1,2]",
        "--set",
        "in.empty=",
    ];
    let result = user.run_with(submit, &flags).await.json();
    assert_eq!(
        result,
        json!({"in": {"text": text, "list": [1, 2], "empty": ""}})
    );

    let file =
        "\u{feff}{\r\n\"in\": {\"a\": \"ü\", \"b\": 1},\r\n\"n\": 12345678901234567890123}\r\n";
    let utf_16: Vec<u8> = file.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [file.as_bytes(), &utf_16] {
        user.write("job.json", content);
        let ran = user
            .run_with(submit, &["-c", "job.json", "--set", "in.b=2"])
            .await;
        assert_eq!(ran.json()["in"], json!({"a": "ü", "b": 2}));
        assert!(ran.ok().contains("12345678901234567890123"), "{ran:?}");
    }
    user.write("bad.conf", "a = 1\nb = [");
    let ran = user.run_with(submit, &["-c", "bad.conf"]).await;
    ran.fails(1, "Cannot parse config");
    let ran = user
        .run_with(submit, &["-c", "bad.conf", "--set", "a=2"])
        .await;
    ran.fails(2, "bad.conf");

    let receiver = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = "/done%20now?a=b+c&d=%26";
    let callback = format!("http://{}{target}", receiver.local_addr().unwrap());
    user.run_with(submit, &["--callback-url", &callback])
        .await
        .ok();
    let called = tokio::time::timeout(SOON, receiver.accept()).await;
    let mut request = BufReader::new(called.unwrap().unwrap().0).lines();
    let line = request.next_line().await.unwrap().unwrap();
    assert_eq!(line, format!("POST {target} HTTP/1.1"));
    drop(request);
    stop_clean(cluster, &["work"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn used_key_submits_nothing() {
    let cluster = cluster(1).await;
    let user = User::new(&[cluster.url(0)]);
    user.prepare().await;
    let submit = "submit echo fail --context work --idempotency-key k";
    let first = user.run(&format!("{submit} --wait")).await;
    let id = &first.stderr.split_once("submitted job ").unwrap().1[..36];
    let again = user.run(&format!("{submit} --wait")).await;
    again.fails(3, &format!("following job {id}, submitted at 20"));
    assert!(!again.stderr.contains("submitted job"), "{again:?}");
    let detached = user.run(submit).await;
    assert!(
        detached.ok() == id && detached.stderr.contains("found job"),
        "{detached:?}"
    );

    let rerun = format!("rerun {id} --follow --idempotency-key k");
    user.run(&rerun).await.fails(3, "submitted job");
    user.run(&rerun).await.fails(3, "following job");

    let create = "contexts create once --engine process --idempotency-key k";
    assert!(!user.run(create).await.stderr.contains("found context"));
    user.run("contexts delete once").await.ok();
    let again = user.run(create).await;
    again.fails(0, "found context once, created at 20");
    again.fails(0, "it is FINISHED now");
    stop_clean(cluster, &["work"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exit_code_reports_the_outcome() {
    let cluster = cluster(1).await;
    let user = User::new(&[cluster.url(0)]);
    user.prepare().await;
    let keyed = "submit echo main --context work --set a=1 --idempotency-key k";
    let finished = user.run(keyed).await.ok().to_owned();
    assert_eq!(user.run(keyed).await.ok(), finished);
    assert_eq!(
        user.run(&format!("wait {finished}")).await.json(),
        json!({"a": 1})
    );
    assert_eq!(user.run(&format!("logs {finished}")).await.ok(), "job main");
    user.run(&format!("kill {finished}"))
        .await
        .fails(1, "FINISHED");
    let shown = user.run(&format!("jobs {finished}")).await;
    assert!(
        rows(shown.ok()).contains(&vec!["result", "{\"a\":1}"]),
        "{shown:?}"
    );

    let failed = user.run("submit echo fail --context work --wait").await;
    failed.fails(3, "it broke");
    assert_eq!(failed.stdout, "");
    user.run("submit none main --context work")
        .await
        .fails(1, "none not found");
    user.run("logs none").await.fails(1, "HTTP 404");

    let submit = format!("submit gated {} --context work --json", user.path("gate"));
    let running = user.run(&submit).await.json();
    let running = running["jobId"].as_str().unwrap();
    let waited = user.run(&format!("wait {running} --timeout 200ms")).await;
    waited.fails(4, running);
    for _ in 0..2 {
        user.run(&format!("kill {running}")).await.ok();
    }
    let waited = user.run(&format!("wait {running} --json")).await;
    waited.fails(3, "killed");
    assert!(waited.stdout.contains("\"KILLED\""), "{waited:?}");

    let listed = user.run("jobs --context work --since 1h").await;
    let statuses: Vec<&str> = rows(listed.ok()).iter().map(|row| row[1]).collect();
    assert_eq!(statuses, ["status", "KILLED", "ERROR", "FINISHED"]);
    let listed = user.run("jobs --status FINISHED --json").await.json();
    assert_eq!(listed[0]["jobId"], finished.as_str());
    assert_eq!(
        user.run("jobs --context other --json").await.json(),
        json!([])
    );
    assert_eq!(rows(user.run("jobs -n 1").await.ok()).len(), 2);
    stop_clean(cluster, &["work"]).await;
}

#[tokio::test]
async fn wrong_usage_sends_nothing() {
    let user = User::new(&[nobody()]);
    user.write("notes.txt", "text");
    user.write("empty", "\r\n");
    for (line, reason) in [
        ("jobs --url 127.0.0.1:1", "expected http://HOST:PORT"),
        (
            "jobs --url http://ann:hunter2@127.0.0.1:1",
            "--password-file",
        ),
        ("jobs --user ann:hunter2", "--password-file"),
        ("jobs --user ann", "needs a password"),
        ("jobs --token-file missing", "cannot read missing"),
        ("jobs --token-file empty", "empty is empty"),
        ("jobs --url https://127.0.0.1:1 --ca-file notes.txt", "PEM"),
        ("jobs --retry-for 30", "with its unit"),
        ("upload notes.txt", "--type"),
        ("upload missing.jar", "missing.jar"),
        ("upload .", "regular file"),
        ("contexts delete ..", "expected a name"),
        ("submit a b --set c", "KEY=VALUE"),
        ("submit a b --timeout 1s", "--wait"),
        ("logs", "<JOB>"),
    ] {
        let ended = user.run(line).await;
        ended.fails(2, reason);
        assert!(!ended.stderr.contains("hunter2"), "{ended:?}");
    }
}

#[tokio::test]
async fn unreachable_urls_are_named() {
    let urls = [nobody(), nobody()];
    let user = User::new(&urls);
    let ended = user.run("submit a b --retry-for 300ms").await;
    for url in &urls {
        ended.fails(
            69,
            &format!("no server answers at {url}: Connection refused"),
        );
    }
    ended.fails(69, "--idempotency-key");
    user.run("members").await.fails(1, "is it running?");
    user.run("leave").await.fails(1, "a single --url");
}
