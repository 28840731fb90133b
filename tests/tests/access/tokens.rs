//! `doyen token` and the token file.

use super::support::{Server, doyen, status, wait_for_status};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn token(file: &str, arguments: &[&str]) -> String {
    let output = doyen(&[&["token"], arguments, &["--file", file]].concat());
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[tokio::test]
async fn tokens_are_created_and_revoked_while_the_server_runs() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokens");
    let file = path.to_str().unwrap();
    let admin = token(file, &["create", "admin", "-p", "*"]);
    assert_eq!(
        fs::metadata(file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let server = Server::start(&format!("doyen.token-file = {file:?}")).await;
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
    assert_eq!(
        doyen(&["token", "revoke", id, "--file", file])
            .status
            .code(),
        Some(1)
    );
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
    server.assert_nowhere(&[&admin[6..], &etl[6..]]);
}

#[tokio::test]
async fn a_flood_of_wrong_tokens_does_not_lock_out_a_valid_one() {
    let tokens = super::support::TokenFile::new();
    let valid = tokens.add("alice", &["jobs"]);
    let server = Server::start(&tokens.settings()).await;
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
fn wrong_arguments_are_explained_and_write_nothing() {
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
        let output = doyen(&[&["token"], arguments, &["--file", path.to_str().unwrap()]].concat());
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && said.contains(expected),
            "{said}"
        );
        assert!(!path.exists());
    }
}
