//! Owners, uploaders and versions of binaries, under each policy.

use super::{PRIVATE, READER, Team, expect, send};
use futures_util::future::join_all;
use serde_json::json;
use sha2::{Digest, Sha256};

#[tokio::test]
async fn anybody_replaces_binaries_by_default() {
    let site = Team::start("").await;
    let alice = &site.alice;
    let bob = site.user("bob", &[]);
    bob.upload_executable("team", READER).await.unwrap();
    let digest = Sha256::digest(READER);
    let sha256: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(site.server.last_audited()["sha256"], sha256);
    let get = async |path: &str| alice.get(path).await.unwrap().json();
    let binary = &get("/binaries").await["team"];
    assert!(
        binary
            .as_object()
            .unwrap()
            .values()
            .all(|value| value.is_string())
    );
    let shown = json!([binary["owner"], binary["uploader"], binary["sha256"]]);
    assert_eq!(shown, json!(["alice", "bob", sha256]));
    assert_eq!(get("/binaries?details=true").await["team"]["versions"], 2);
    let first = &get("/binaries/team/versions").await[1];
    assert_eq!(first["uploader"], "alice");

    let job = &get("/jobs").await[0];
    let shown = json!([job["user"], job["name"], job["classPath"], job["binaries"]]);
    let ran = json!([{"name": "team", "sha256": first["sha256"]}]);
    assert_eq!(shown, json!(["alice", "team 3", "3", ran]));
    assert_eq!(get("/contexts?details=true").await[0]["user"], "alice");
    assert_eq!(get("/contexts/team").await["user"], "alice");
    let file = &get("/data?details=true").await[0];
    assert_eq!(json!([file["owner"], file["bytes"]]), json!(["alice", 1]));
    assert!(
        file["sha256"]
            .as_str()
            .unwrap()
            .starts_with("2d711642b726b044")
    );
    alice.delete_context("team").await.unwrap();
}

#[tokio::test]
async fn racing_uploads_leave_one_owner() {
    let site = Team::start("doyen.access.uploads = protected").await;
    let users: Vec<_> = (0..8).map(|n| site.user(&format!("u{n}"), &[])).collect();
    let replies = join_all(
        users
            .iter()
            .map(|api| send(api, "POST /binaries/new", READER)),
    )
    .await;
    let winner = replies
        .iter()
        .position(|reply| reply.status == 201)
        .unwrap();
    assert_eq!(
        replies.iter().filter(|reply| reply.status == 403).count(),
        7
    );
    let binary = expect(&site.alice, "GET /binaries/new?details=true", 200)
        .await
        .json();
    assert_eq!(
        json!([binary["owner"], binary["versions"]]),
        json!([format!("u{winner}"), 1])
    );
    site.alice
        .run_job("team", "new", "m", &json!({}))
        .await
        .unwrap();
    let refused = expect(&site.alice, "DELETE /binaries/new", 403).await;
    assert!(refused.text().contains(&format!("belongs to u{winner}")));

    expect(
        &users[winner],
        "POST /binaries/new/grants?user=alice&right=use",
        200,
    )
    .await;
    let admin = site.server.user("admin", &["*"]);
    expect(&admin, "DELETE /binaries/new", 200).await;
    admin.upload_executable("new", READER).await.unwrap();
    let grants = expect(&admin, "GET /binaries/new/grants", 200).await.json();
    assert_eq!(grants, json!({"owner": "admin", "grants": []}));
    site.alice.delete_context("team").await.unwrap();
}

#[tokio::test]
async fn checksum_gives_no_access() {
    let site = Team::start(PRIVATE).await;
    let alice = &site.alice;
    let bob = site.user("bob", &[]);
    expect(alice, "POST /contexts/team/grants?user=bob&right=use", 200).await;
    let upload = send(alice, "POST /applications/files/a.py", "print(1)")
        .await
        .json();
    let body = json!({"file": upload["file"], "context": "team"}).to_string();
    // A 400 comes from the driver, which has no Spark.
    assert_eq!(send(alice, "POST /applications", &body).await.status, 400);
    let refused = send(&bob, "POST /applications", &body).await;
    assert!(
        refused.status == 404 && refused.text().contains("upload it again"),
        "{}",
        refused.brief()
    );
    assert_eq!(
        send(&bob, "POST /applications/files/b.py", "print(1)")
            .await
            .status,
        201
    );
    assert_eq!(send(&bob, "POST /applications", &body).await.status, 400);

    let entry = json!([{"name": "team", "hash": "0".repeat(64)}]);
    let body = json!({"spark.context-settings": {"doyen": {"class-path": entry}}});
    assert_eq!(
        send(&bob, "POST /contexts/own", &body.to_string())
            .await
            .status,
        403
    );
    alice.delete_context("team").await.unwrap();
}
