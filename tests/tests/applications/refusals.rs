//! What is refused before Spark is needed.

use super::command::User;
use doyen_tests::applications::upload;
use doyen_tests::fixtures::{cluster, stop_clean};
use doyen_tests::http::Call;
use serde_json::{Value, json};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

/// Each with its status and words. `script` and `other` are different uploads of one name.
#[rustfmt::skip]
fn bad_applications(script: &str, other: &str) -> Vec<(Value, u16, &'static str)> {
    let conf = |key: &str, value: &str| json!({"file": script, "conf": {key: value}});
    let env = |name: &str, value: &str| json!({"file": script, "env": {name: value}});
    let many_files: Vec<_> = (0..256).map(|index| format!("{script}{index}")).collect();
    vec![
        (json!({"file": script, "className": "C"}), 400, "unknown field `className`"),
        (json!({}), 400, "missing field `file`"),
        (json!({"file": "/etc/a.py"}), 400, "names no file"),
        (json!({"file": "--help"}), 404, "binary --help not found"),
        (json!({"file": "upload:../a.py"}), 400, "not what an upload returns"),
        (json!({"file": "hdfs:///a.txt"}), 400, "must end in .jar or .py"),
        (json!({"file": script, "class": "C"}), 400, "has no class"),
        (json!({"file": "file:///a.jar", "class": "org.apache.spark.repl.Main"}), 400, "Spark's shells"),
        (json!({"file": script, "pyFiles": [other]}), 400, "two different files"),
        (json!({"file": script, "files": ["file:///x#../y"]}), 400, "no slash"),
        (json!({"file": script, "jars": ["file:///x.jar#y"]}), 400, "has a #alias"),
        (json!({"file": script, "args": ["\0"]}), 400, "NUL"),
        (json!({"file": script, "args": ["", "x".repeat(128 << 10)]}), 400, "argument 2 exceeds"),
        (json!({"file": script, "args": vec!["x".repeat(100_000); 32]}), 413, "pass data in a file"),
        (env("A", &"x".repeat(128 << 10)), 400, "the variable A exceeds"),
        (json!({"file": script, "files": many_files}), 400, "at most 256 uploaded files"),
        (conf("doyen.restart.max-restarts", "many"), 400, "or unlimited"),
        (json!({"file": script, "supervise": true, "args": ["x".repeat(20_000)]}), 400, "pass data in a file"),
        (json!({"file": script, "gracePeriod": "30"}), 400, "with its unit"),
        (json!({"file": script, "gracePeriod": "2h", "context": "plain"}), 400, "from 0s to 1h"),
        (env("A B", ""), 400, "cannot be the name"),
        (env("A", "\0"), 400, "NUL"),
        (env("DOYEN_ATTEMPT", ""), 400, "is reserved"),
        (env("LD_PRELOAD", ""), 400, "is reserved"),
        (env("BASH_ENV", ""), 400, "is reserved"),
        (env("JAVA_TOOL_OPTIONS", ""), 400, "is reserved"),
        (env("SPARK_SUBMIT_OPTS", ""), 400, "is reserved"),
        (env("HADOOP_PROXY_USER", ""), 400, "is reserved"),
        (conf("doyen.engine", "process"), 400, "leave out the setting doyen.engine"),
        (json!({"file": script, "context": "none"}), 404, "context none not found"),
        (json!({"file": script, "context": "plain"}), 400, "needs Spark"),
        (json!({"file": script, "context": "plain", "proxyUser": "u"}), 400, "proxy user"),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_application_leaves_nothing() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    api.create_process_context("plain").await.unwrap();
    let script = upload(&api, "a.py", "1").await.unwrap();
    let other = upload(&api, "a.py", "2").await.unwrap();
    for (body, status, words) in bad_applications(&script, &other) {
        let reply = api
            .call(Call::post("/applications", body.to_string()))
            .await
            .unwrap();
        assert!(
            reply.status == status && reply.text().contains(words),
            "{words}: {}",
            reply.brief()
        );
    }
    let engine = [("doyen.engine", "application")];
    assert_eq!(api.create_context("c", &engine).await.unwrap().status, 400);

    let user = User::of(&cluster, &[0]);
    user.write("a.py", "");
    std::fs::write(user.path("").join(OsStr::from_bytes(b"\xff.jar")), "").unwrap();
    for (line, expected, words) in [
        ("missing.py", 2, "missing.py: No such file"),
        ("a.py --files .", 2, "expected a regular file"),
        ("a.py --jars *.jar", 2, "is not valid UTF-8"),
        ("a.py --conf nothing", 2, "expected KEY=VALUE"),
        ("a.py --deploy-mode local", 2, "client, cluster"),
        ("a.py --env UNSET", 2, "is not set"),
        ("a.py --env DOYEN_URL", 1, "is reserved"),
        ("a.py --input x", 2, "-- --input"),
        ("a.py --class C", 1, "has no class"),
    ] {
        let (code, output) = user.run(&line.split(' ').collect::<Vec<_>>()).await;
        assert!(
            code == expected && output.contains(words),
            "{line}: {code} {output}"
        );
    }
    for (path, left) in [
        ("/binaries", json!({})),
        ("/jobs", json!([])),
        ("/contexts", json!(["plain"])),
    ] {
        assert_eq!(api.get(path).await.unwrap().json(), left);
    }
    stop_clean(cluster, &["plain"]).await;
}
