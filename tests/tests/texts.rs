//! Settings and text files mean what people meant, or are reported with place and cause.

use doyen_tests::api::Api;
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::{cluster_with, stop_clean};
use doyen_tests::http::Call;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;

const EXECUTABLE: &str = "application/x-executable";
const PYTHON: &str = "text/x-python";

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Runs `config check` on `site.conf`, in a folder with one more file. `@` stands for that folder.
fn check(text: &str, (name, content): (&str, &[u8])) -> (Option<i32>, Value) {
    let folder = tempfile::tempdir().unwrap();
    let text = format!("{text}\ndoyen.data-dir = \"@/data\"");
    let text = text.replace('@', folder.path().to_str().unwrap());
    for (name, content) in [("site.conf", text.as_bytes()), (name, content)] {
        let file = folder.path().join(name);
        fs::write(&file, content).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let mut check = cli::doyen("config check --json --config site.conf");
    let output = check.current_dir(&folder).run();
    (output.code, serde_json::from_str(&output.stdout).unwrap())
}

const NO_FILE: (&str, &[u8]) = ("unused", b"");

/// The settings of `spark.contexts.c` by their dotted names.
fn configured(report: &Value) -> Value {
    let rows = report["understood"].as_array().unwrap();
    let row = rows
        .iter()
        .find(|row| row["key"] == "spark.contexts")
        .unwrap();
    let contexts: Value = serde_json::from_str(row["value"].as_str().unwrap()).unwrap();
    flat(&contexts["c"])
}

fn flat(value: &Value) -> Value {
    let mut all = json!({});
    for (key, value) in value.as_object().unwrap() {
        if !value.is_object() {
            all[key] = value.clone();
            continue;
        }
        for (inner, value) in flat(value).as_object().unwrap() {
            all[format!("{key}.{inner}")] = value.clone();
        }
    }
    all
}

#[test]
fn prefix_keys_are_both_kept() {
    let both = json!({"spark.a": 1, "spark.a.b": 2});
    for (block, expected) in [
        ("{ spark.a = 1, spark.a.b = 2 }", &both),
        ("{ spark.a.b = 2, spark.a = 1 }", &both),
        (
            "{ spark.a = 0, spark.a.b = 0, spark.a = 1, spark.a.b = 2 }",
            &both,
        ),
        ("{ spark.a.b = ${two}, spark.a = ${one} }", &both),
        (
            "{ spark.a = ${one}, spark.a = ${?unset}, spark.a { b = 2 } }",
            &both,
        ),
        ("{ \"spark.a\" = 1, spark.a = 0, spark.a.b = 2 }", &both),
        ("${shared}", &both),
        ("${base} { spark.a.b = 2 }", &both),
        (
            "{ spark.a = 1, spark.a = null, spark.a.b = 2 }",
            &json!({"spark.a.b": 2}),
        ),
        (
            "{ spark.a.b = 2, spark.a = null, spark.a = 1 }",
            &json!({"spark.a": 1}),
        ),
        (
            "{ spark.a.b = 2, spark.a = null }",
            &json!({"spark.a": null}),
        ),
        (
            "{ spark.a = ${unset}, spark.a = 1 }",
            &json!({"spark.a": 1}),
        ),
        (
            "{ hadoop.a = [1], hadoop.a.b.c = 2 }",
            &json!({"hadoop.a": [1], "hadoop.a.b.c": 2}),
        ),
        (
            "{ include \"more.properties\" }",
            &json!({"spark.a": "1", "spark.a.b": "2"}),
        ),
    ] {
        let text = format!(
            "one = 1, two = 2, base.spark.a = 1, shared {{ spark.a = 1, spark.a.b = 2 }}
             spark.contexts.c = {block}"
        );
        let (code, report) = check(&text, ("more.properties", b"spark.a.b=2\rspark.a 1\r\n"));
        assert_eq!(
            (code, &report["notes"]),
            (Some(0), &json!([])),
            "{block}: {report}"
        );
        assert_eq!(&configured(&report), expected, "{block}");
    }
}

/// A line of the file, the exit code of `config check`, and a part of its only message.
const MISTAKES: &str = r#"
    spark.context-settings.doyen.engine = proces         | 2 | it may be spark or process
    spark.context-settings.doyen.restart-policy = always | 2 | doyen.restart.policy
    spark.context-settings.doyen.restart.policy = alway  | 2 | on-failure or always
    spark.context-settings."doyen.placement" = spred     | 2 | one of spread
    spark.contexts.c.doyen.engine = proces               | 0 | `c` is not started: context setting
    spark.context-settings.doyen.idle-timout = 3s        | 0 | did you mean doyen.idle-timeout?
    spark.contexts.c.num_cpu_cores = 2                   | 0 | did you mean num-cpu-cores?
    spark.contexts.c.doyen.max-queued-jobs-per-context=2 | 0 | at the top level
    spark.context-settings.doyen.idle-timeout = 30       | 0 | write 30s for seconds
    spark.contexts.c.doyen.restart.backoff = 5           | 0 | write 5s for seconds
    spark.jobserver.dao-cleanup-after = 86400000         | 0 | means milliseconds
    spark.contexts.c { db = a, db.url = b }              | 0 | spark.contexts.c.db: HOCON drops it"#;

#[test]
fn mistakes_are_reported_with_place() {
    for line in MISTAKES.trim().lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let text = cells[0];
        let code = cells[1].parse().unwrap();
        let part = cells[2];
        let (got, report) = check(text, NO_FILE);
        let found = &report[if code == 0 { "notes" } else { "errors" }];
        let said = found.to_string();
        assert_eq!(
            (got, found.as_array().unwrap().len()),
            (Some(code), 1),
            "{text}: {report}"
        );
        assert!(
            said.contains(part) && said.contains("site.conf:1:"),
            "{text}: {said}"
        );
    }
    let right =
        "spark.context-settings { doyen { engine = process, idle-timeout = 30ms }, engine = 4 }";
    assert_eq!(check(right, NO_FILE).1["notes"], json!([]));
}

#[test]
fn named_file_in_utf_16() {
    let secret = "\r\nwhsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=\r\n";
    let text = "doyen.callbacks.secret-file = \"@/secret\"";
    let marked = format!("\u{feff}{secret}");
    for content in [utf16(secret), utf16(&marked), marked.into_bytes()] {
        let (code, report) = check(text, ("secret", &content));
        assert_eq!(code, Some(0), "{report}");
    }
    let (code, report) = check(text, ("secret", b"\nB\xfcro"));
    let said = report["errors"].to_string();
    assert!(
        code == Some(2) && said.contains("secret: line 2 is not valid UTF-8"),
        "{said}"
    );
    let (_, report) = check(
        "include \"more\"",
        ("more", &utf16("spark.contexts.c.a = ü\r\n")),
    );
    assert_eq!(configured(&report), json!({"a": "ü"}));
}

async fn create(api: &Api, target: &str, body: &'static str) -> Value {
    let reply = api.call(Call::post(target, body)).await.unwrap();
    reply.expect(&[200]).unwrap().json()
}

async fn settings(api: &Api, context: &str) -> Value {
    let reply = api
        .get(format!("/contexts/{context}/config"))
        .await
        .unwrap();
    flat(&reply.expect(&[200]).unwrap().json()["settings"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_keeps_keys_and_warns() {
    let cluster = cluster_with(1, "doyen.engine = process").await;
    let api = cluster.api(0);
    let body = "spark.context-settings {\n spark.a = 1, spark.a.b = 2\n db = x, db.url = y }";
    let query = "/contexts/c?doyen.idle-timout=3s&doyen.max-age=3600000&max-age=1h&spark.a=0&own=1\
                 &context-init-timeout=5m";
    let created = create(&api, query, body).await;
    let warnings = json!([
        "3:7: db: HOCON drops it, because a longer or shorter key follows: remove or rename one of the two",
        "context-init-timeout has no effect in a request: set spark.context-settings.context-init-timeout on the servers",
        "doyen.idle-timout is not a context setting that Doyen knows; did you mean doyen.idle-timeout?",
        "doyen.max-age: a number without a unit means milliseconds: write 3600000s for seconds, or 3600000ms",
        "max-age is not a context setting that Doyen knows; did you mean doyen.max-age?",
    ]);
    assert_eq!(created["warnings"], warnings);

    // The command rewrites a file that `--set` is added to.
    let file = cluster.path().join("context.conf");
    fs::write(
        &file,
        "spark.context-settings { spark.a.b = 2, spark.a = 1 }",
    )
    .unwrap();
    let mut command = tokio::process::Command::from(cli::doyen("contexts create d --set own=1"));
    command.arg("--config").arg(file);
    let url = cluster.url(0);
    let output = command.env("DOYEN_URL", url).output().await.unwrap();
    assert!(output.status.success(), "{output:?}");

    api.upload_executable("nothing", "#!/bin/sh\n")
        .await
        .unwrap();
    let submitted = api
        .call(Call::post("/jobs?cp=nothing&mainClass=m", body))
        .await;
    let job = submitted.unwrap().expect(&[202]).unwrap().json();
    for context in [job["context"].as_str().unwrap(), "c", "d"] {
        let got = settings(&api, context).await;
        assert_eq!(
            [&got["spark.a"], &got["spark.a.b"]],
            [1, 2],
            "{context}: {got}"
        );
    }
    let adhoc = job["context"].as_str().unwrap();
    api.delete_context(adhoc).await.unwrap();
    stop_clean(cluster, &["c", "d"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unrunnable_upload_is_refused() {
    let cluster = cluster_with(1, "doyen.engine = process").await;
    let api = cluster.api(0);
    let script = utf16("\u{feff}#!/bin/sh\n");
    let source = utf16("\u{feff}a = 1\n");
    let cases: [(&str, &[u8], u16, &str); 14] = [
        (EXECUTABLE, b"#!/bin/sh\r\necho 1\r\n", 400, "CRLF"),
        (EXECUTABLE, b"#!/bin/bash -e\r\n", 400, "CRLF"),
        (EXECUTABLE, b"#! /usr/bin/env python3\r\n", 400, "CRLF"),
        (
            EXECUTABLE,
            b"\xef\xbb\xbf#!/bin/sh\n",
            400,
            "byte order mark before",
        ),
        (EXECUTABLE, b"\n#!/bin/sh\n", 400, "empty line"),
        (EXECUTABLE, &script, 400, "UTF-16"),
        (PYTHON, &source, 400, "UTF-16"),
        (EXECUTABLE, b"echo 1\n", 201, "does not begin with `#!`"),
        (EXECUTABLE, b"#!/bin/sh\necho 1\r\n", 201, "CRLF"),
        (EXECUTABLE, b"#!/usr/bin/env -S sh -e\r\n", 201, "CRLF"),
        (
            PYTHON,
            b"a = 1\n# B\xfcro\n",
            201,
            "line 2 is not valid UTF-8",
        ),
        (
            EXECUTABLE,
            b"#!/usr/bin/env python3\n# B\xfcro\r\n",
            201,
            "",
        ),
        (PYTHON, b"# coding: latin-1\n# B\xfcro\n", 201, ""),
        (PYTHON, b"\xef\xbb\xbf#!/usr/bin/python3\r\n", 201, ""),
    ];
    for (index, (media, content, status, part)) in cases.into_iter().enumerate() {
        let reply = api
            .upload(&format!("b{index}"), media, content.to_vec())
            .await
            .unwrap();
        let said = reply.text();
        assert!(
            reply.status == status && said.contains(part),
            "{index}: {said}"
        );
        assert_eq!(
            said.contains("warnings"),
            status == 201 && !part.is_empty(),
            "{index}"
        );
        let stored = api.get(format!("/binaries/b{index}")).await.unwrap();
        assert_eq!(stored.status == 200, status == 201, "{index}");
    }
    stop_clean(cluster, &[]).await;
}
