//! Sites with something in them, and the commands under test.

use doyen_tests::api::{Api, Query, encode, path};
use doyen_tests::cli::Outcome;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON};
use doyen_tests::http::Call;
use doyen_tests::program::root;
use doyen_tests::wait;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Its class says what it does.
const JOB: &str = r#"#!/bin/sh
case "$1" in
echo) cat >&3 ;;
print) yes 'a line of the log, which is long enough to fill segments' | head -n 6000 ;;
fail) echo 'it went wrong' >&2; exit 1 ;;
wait) exec sleep 600 ;;
esac
"#;

/// The bodies of `GET` by path.
pub(super) type Answers = BTreeMap<String, String>;

pub(super) fn golden() -> PathBuf {
    root().join("tests/tests/backup/format-1.backup")
}

/// Configuration files and no more.
pub(super) fn empty_site(servers: usize, settings: &str) -> Fixture {
    Fixture::servers(servers)
        .settings(format!(
            "spark.jobserver.max-jobs-per-context = 8\n{settings}"
        ))
        .prepare()
}

pub(super) async fn doyen(site: &Cluster, verb: &str, file: &Path, flags: &[&str]) -> Outcome {
    let mut command = site.doyen(verb);
    command.arg(file).args(flags);
    run(command).await
}

pub(super) async fn run(command: Command) -> Outcome {
    output(command).await.into()
}

/// Through pipes, since a backup may go to standard output.
pub(super) async fn output(mut command: Command) -> Output {
    let ended = tokio::task::spawn_blocking(move || command.output());
    let output = tokio::time::timeout(SOON, ended).await;
    output.unwrap().unwrap().unwrap()
}

pub(super) fn submission(context: &str, class: &str, more: Query<'_>) -> Call {
    let query = [
        &[("cp", "job"), ("context", context), ("mainClass", class)],
        more,
    ]
    .concat();
    Call::post(path("/jobs", &query), "")
}

/// Stores one of each kind of thing, and leaves [`CONTEXT`] running.
pub(super) async fn populate(api: &Api) -> Answers {
    api.upload_executable("job", "#!/bin/sh\n").await.unwrap();
    api.upload_executable("job", JOB).await.unwrap();
    let file = Call::post(
        format!("/data/{}", encode("größe.csv")),
        "ä,b\r\n".repeat(20_000),
    );
    let file = api.call(file).await.unwrap().json()["result"]["filename"].clone();
    api.create_process_context("past").await.unwrap();
    let mut paths = vec![
        "/binaries".to_owned(),
        "/contexts/past".to_owned(),
        "/jobs?context=past".to_owned(),
        format!("/data/{}", encode(file.as_str().unwrap())),
    ];
    let large = json!({"text": "ü".repeat(20_000)});
    for (class, config, state) in [
        ("echo", &large, "FINISHED"),
        ("print", &json!({"a": 1}), "FINISHED"),
        ("fail", &json!({}), "ERROR"),
    ] {
        let id = api.start_job("past", "job", class, config).await.unwrap();
        api.wait_job(&id, state, SOON).await.unwrap();
        paths.extend(["", "/config", "/log"].map(|part| format!("/jobs/{id}{part}")));
    }
    api.delete_context("past").await.unwrap();
    api.wait_context("past", &["FINISHED"], SOON).await.unwrap();
    api.create_process_context(CONTEXT).await.unwrap();
    let mut answers = Answers::new();
    for path in paths {
        let reply = api.get(&path).await.unwrap().expect(&[200]).unwrap();
        answers.insert(path, reply.text());
    }
    answers
}

/// A later release may add fields to an answer.
fn has(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (_, Value::Object(fields)) => fields.iter().all(|(name, value)| has(&found[name], value)),
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len() && found.iter().zip(expected).all(|(a, b)| has(a, b))
        }
        _ => found == expected,
    }
}

pub(super) async fn assert_answers(api: &Api, answers: &Answers) {
    for (path, expected) in answers {
        let reply = api.get(path).await.unwrap().expect(&[200]).unwrap();
        let is_same = match serde_json::from_str(expected) {
            Ok(expected) => has(&reply.json(), &expected),
            Err(_) => reply.text() == *expected,
        };
        assert!(
            is_same,
            "{path}: {}\nexpected {expected:.2000}",
            reply.brief()
        );
    }
}

/// Polls until a request gets this status.
pub(super) async fn until_status(api: &Api, call: &Call, status: u16) -> Value {
    let ask = async || {
        let reply = api
            .call(call.clone())
            .await
            .map_err(|error| format!("{error:#}"))?;
        (reply.status == status)
            .then(|| reply.json())
            .ok_or(reply.brief())
    };
    wait::until(&call.path, SOON, ask).await.unwrap()
}
