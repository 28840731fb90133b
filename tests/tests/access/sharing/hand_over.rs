//! Objects that outlast their creators.

use super::{PERMISSIONS, PRIVATE, READER, Team, expect, send};
use doyen_tests::api::encode;
use doyen_tests::fixtures::SOON;
use doyen_tests::wait;
use serde_json::json;

fn objects(site: &Team) -> [String; 3] {
    let file = format!("data/{}", encode(&site.file));
    ["contexts/team".to_owned(), "binaries/team".to_owned(), file]
}

/// The role gets an owner's rights, and the creator keeps none.
#[tokio::test]
async fn transfer_to_a_role() {
    let site = Team::start(PRIVATE).await;
    let alice = &site.alice;
    let bob = site.user("bob", &["etl"]);
    let carol = site.user("carol", &[]);
    site.share_all("user=carol&right=see").await;
    for object in objects(&site) {
        let to = |owner| format!("PUT /{object}/owner?{owner}");
        expect(&bob, &to("user=bob"), 404).await;
        expect(&carol, &to("user=carol"), 403).await;
        expect(alice, &to("role=elt"), 400).await;
        expect(alice, &to("role=etl"), 200).await;
        expect(alice, &to("user=alice"), 404).await;
        let grants = expect(&bob, &format!("GET /{object}/grants"), 200).await;
        let expected = json!({
            "owner": "role:etl", "ownerRole": "etl", "grants": [{"user": "carol", "right": "see"}],
        });
        assert_eq!(grants.json(), expected);
    }
    for list in ["GET /contexts", "GET /data"] {
        assert_eq!(expect(alice, list, 200).await.json(), json!([]));
    }
    assert_eq!(expect(alice, "GET /binaries", 200).await.json(), json!({}));
    let submit = "POST /jobs?cp=team&mainClass=1&context=team";
    assert_eq!(send(alice, submit, "").await.status, 404);
    expect(alice, "DELETE /contexts/team", 404).await;
    expect(alice, "GET /contexts/team/log", 404).await;

    // Neither the creator's reset nor a member's ends what belongs to the role.
    for api in [alice, &bob] {
        expect(api, "PUT /contexts?reset=reboot", 200).await;
        expect(api, "PUT /data?reset=reboot", 200).await;
    }
    let context = expect(&bob, "GET /contexts/team", 200).await.json();
    let fields = ["state", "user", "creator"].map(|name| context[name].clone());
    assert_eq!(fields, ["RUNNING", "role:etl", "alice"]);
    let listed = expect(&carol, "GET /contexts?details=true", 200).await;
    assert_eq!(listed.json()[0]["user"], "role:etl");
    for list in ["GET /contexts?details=true", "GET /data?details=true"] {
        assert_eq!(expect(&bob, list, 200).await.json()[0]["creator"], "alice");
    }

    expect(&bob, &format!("DELETE /jobs/{}", site.job), 200).await;
    alice.wait_job(&site.job, "KILLED", SOON).await.unwrap();
    for object in objects(&site) {
        expect(&bob, &format!("DELETE /{object}"), 200).await;
    }

    // The history stays the role's, also when the grants of ended contexts are cleaned up.
    expect(
        alice,
        "POST /contexts/next?spark.session.hive.enabled=true",
        200,
    )
    .await;
    let handed = expect(alice, "PUT /contexts/next/owner?user=bob", 200).await;
    assert!(handed.text().contains("Hive tables"), "{}", handed.brief());
    expect(&bob, "GET /contexts/team/log", 200).await;
    for api in [alice, &carol] {
        expect(api, "GET /contexts/team", 404).await;
    }
    bob.delete_context("next").await.unwrap();
}

#[tokio::test]
async fn transfer_ends_former_owners_stream() {
    let site = Team::start(PRIVATE).await;
    let bob = site.user("bob", &[]);
    let root = site.server.tokens().add("root", &["*"]);
    let admin = site.server.bearer(&root);
    let follow = async |path: &str, token: &str| {
        let request = reqwest::Client::new().get(bob.client().url(path));
        let response = request.bearer_auth(token).timeout(SOON).send().await;
        response.unwrap().error_for_status().unwrap()
    };
    let alices = site.server.tokens().add("alice", PERMISSIONS);
    let log = follow("/contexts/team/log?follow=true", &alices).await;
    for object in objects(&site) {
        expect(&admin, &format!("PUT /{object}/owner?user=bob"), 200).await;
    }
    let error = log
        .text()
        .await
        .expect_err("the log must not look complete");
    assert!(!error.is_timeout());
    let listed = expect(&admin, "GET /contexts?details=true", 200).await;
    assert_eq!(listed.json()[0]["user"], "bob");
    let mut events = follow("/events?type=context&user=bob", &root).await;
    expect(&bob, "PUT /contexts?reset=reboot", 200).await;
    let mut text = String::new();
    while !text.contains(r#""user":"bob""#) {
        text += str::from_utf8(&events.chunk().await.unwrap().unwrap()).unwrap();
    }
    let context = expect(&bob, "GET /contexts/team", 200).await.json();
    assert_eq!(context["stoppedBy"], "bob");
}

#[tokio::test]
async fn configured_and_adhoc_contexts_stay() {
    let site = Team::start("spark.contexts.common.doyen.engine = process\n").await;
    let admin = site.server.user("root", &["*"]);
    let running = async || {
        let reply = send(&admin, "GET /contexts/common", "").await;
        (reply.status == 200).then_some(()).ok_or(reply.brief())
    };
    wait::until("the site's context exists", SOON, running)
        .await
        .unwrap();
    expect(&site.alice, "PUT /contexts/common/owner?user=alice", 403).await;
    let submit = "POST /jobs?cp=team&mainClass=3";
    let job = send(&site.alice, submit, "seconds = 3600").await.json();
    for (name, why) in [
        ("common", "it belongs to the site"),
        (job["context"].as_str().unwrap(), "it ends with its job"),
    ] {
        let request = format!("PUT /contexts/{}/owner?user=alice", encode(name));
        let refusal = expect(&admin, &request, 400).await.text();
        assert!(refusal.contains(why), "{refusal}");
        admin.delete_context(name).await.unwrap();
    }
    site.alice.delete_context("team").await.unwrap();
}

#[tokio::test]
async fn file_access_follows_new_owner() {
    let site = Team::start(PRIVATE).await;
    let [bob, carol] = ["bob", "carol"].map(|name| site.user(name, &[]));
    let his = send(&bob, "POST /data/his", "x").await.json();
    let his = his["result"]["filename"].as_str().unwrap();
    site.share_all("user=carol&right=use").await;
    let revoke = format!("DELETE /data/{}/grants?user=carol", encode(&site.file));
    expect(&site.alice, &revoke, 200).await;
    expect(&site.alice, "PUT /contexts/team/owner?user=bob", 200).await;
    // An unfinished job of the creator would give the context her right.
    expect(&bob, &format!("DELETE /jobs/{}", site.job), 200).await;
    bob.wait_job(&site.job, "KILLED", SOON).await.unwrap();
    carol
        .upload_executable("reader", READER.as_bytes())
        .await
        .unwrap();
    for (file, is_served) in [(his, true), (&site.file, false)] {
        let config = json!({});
        let result = carol.run_job("team", "reader", file, &config).await;
        assert_eq!(result.unwrap(), is_served, "{file}");
    }
    bob.delete_context("team").await.unwrap();
}

/// The new owner has the stored name, also after the context's end.
#[tokio::test]
async fn transfer_with_proxy_users() {
    let site = Team::start("access-control.shiro.use-as-proxy-user = on\n").await;
    let bob = site.user("bob", &[]);
    expect(&site.alice, "PUT /contexts/team/owner?user=bob", 200).await;
    let listed = expect(&bob, "GET /contexts", 200).await;
    assert_eq!(listed.json(), json!(["alice~team"]));
    bob.delete_context("alice~team").await.unwrap();
    expect(&bob, "GET /contexts/alice~team", 200).await;
    expect(&site.alice, "GET /contexts/team", 404).await;
}
