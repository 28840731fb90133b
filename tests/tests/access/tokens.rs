//! `doyen token` and the token file.

use super::support::{assert_nowhere, start_server, status, wait_for_status};
use doyen_tests::cli::{self, Outcome, Run};
use doyen_tests::fixtures::TokenFile;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn run_token(file: &str, arguments: &[&str]) -> Outcome {
    cli::doyen("token")
        .args(arguments)
        .args(["--file", file])
        .run()
}

fn token(file: &str, arguments: &[&str]) -> String {
    run_token(file, arguments).ok().trim().to_owned()
}

#[tokio::test]
async fn create_and_revoke_without_restart() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokens");
    let file = path.to_str().unwrap();
    let admin = token(file, &["create", "admin", "-p", "*"]);
    assert_eq!(
        fs::metadata(file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let server = start_server(&format!("doyen.token-file = {file:?}")).await;
    assert_eq!(status(&server.bearer(&admin)).await, 200);
    assert_eq!(status(&server.basic("", &admin)).await, 200);

    let etl = token(
        file,
        &[
            "create",
            "etl",
            "-p",
            "jobs,data:read",
            "--expires-in",
            "90d",
        ],
    );
    assert_eq!(
        status(&server.bearer(&etl)).await,
        200,
        "a new token works at once"
    );
    let listed: Value = serde_json::from_str(&token(file, &["list", "--json"])).unwrap();
    assert_eq!(listed[1]["permissions"], json!(["jobs", "data:read"]));
    let id = listed[1]["id"].as_str().unwrap();
    assert_eq!(
        server.bearer(&etl).get("/binaries").await.unwrap().status,
        403
    );
    assert_eq!(server.last_audited()["login"], format!("token {id}"));
    let stored = fs::read_to_string(file).unwrap();
    assert!(!(stored.clone() + &token(file, &["list"])).contains(&etl[6..]));

    token(file, &["revoke", id]);
    wait_for_status(&server.bearer(&etl), 401).await;
    assert_eq!(run_token(file, &["revoke", id]).code, Some(1));
    assert_eq!(status(&server.bearer(&admin)).await, 200);

    // The broken edit may have been a revocation, so the old content must not stay in force.
    fs::write(file, format!("{stored}{{\"user\":")).unwrap();
    wait_for_status(&server.bearer(&admin), 503).await;
    assert!(
        server.last_audited()["reason"]
            .as_str()
            .unwrap()
            .contains("tokens:3: ")
    );
    fs::write(file, format!("\u{feff}{}", stored.replace('\n', "\r\n"))).unwrap();
    wait_for_status(&server.bearer(&admin), 200).await;

    assert_eq!(status(&server.basic(&admin, "")).await, 401);
    assert_nowhere(&server, &[&admin[6..], &etl[6..]]);
}

#[tokio::test]
async fn flood_locks_out_no_valid_token() {
    let tokens = TokenFile::new();
    let valid = tokens.add("alice", &["jobs"]);
    let server = start_server(&tokens.settings()).await;
    let wrong = server.bearer("doyen_0123");
    let mut attempts = 0;
    while status(&wrong).await == 401 {
        attempts += 1;
        assert!(attempts < 1_000);
    }
    assert_eq!(server.last_audited()["status"], 429);
    assert_eq!(status(&server.bearer(&valid)).await, 200);
}

#[test]
fn wrong_arguments_write_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokens");
    for (arguments, expected) in [
        (
            &["create", "alice", "-p", "job:read"][..],
            "not a permission",
        ),
        (&["create", "alice"], "--permissions"),
        (&["create", "anonymous", "-p", "jobs"], "reserved"),
        (
            &["create", "alice", "-p", "jobs", "--expires-in", "90"],
            "with a unit",
        ),
        (&["revoke", "--user", "alice"], "cannot read"),
    ] {
        let ended = run_token(path.to_str().unwrap(), arguments);
        assert!(
            !ended.is_ok() && ended.stderr.contains(expected),
            "{ended:?}"
        );
        assert!(!path.exists());
    }
}
