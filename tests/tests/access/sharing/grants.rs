//! Giving and revoking grants, and how long they hold.

use super::{PERMISSIONS, PRIVATE, Team, expect};
use crate::access::support::shiro_settings;
use doyen_tests::api::{Api, encode};
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::{Fixture, SOON, drivers, executable};
use doyen_tests::running::{Fault, send};
use serde_json::{Value, json};

#[tokio::test]
async fn grants_are_validated_and_audited() {
    let roles: String = (0..64)
        .map(|n| format!("doyen.access.roles.r{n} = []\n"))
        .collect();
    let site = Team::start(&roles).await;
    let alice = &site.alice;
    let bob = site.user("bob", &["analysts"]);
    let admin = site.server.user("admin", &["*"]);
    let grants = "/contexts/team/grants";
    for (api, query, words) in [
        (
            alice,
            "role=nobody&right=use",
            "no role nobody: an administrator can define it",
        ),
        (alice, "role=Analysts&right=use", "did you mean analysts?"),
        (alice, "user=Bob&right=use", "did you mean bob?"),
        (alice, "user=carol&right=use", "there is no user carol"),
        (alice, "user=analysts&right=use", "the role of that name"),
        (alice, "role=bob&right=use", "the user of that name"),
        (alice, "user=anonymous&right=use", "reserved"),
        (alice, "user=&right=use", "1 to 128 bytes"),
        (alice, "user=alice&right=use", "alice is the owner"),
        (&admin, "user=admin&right=use", "to yourself"),
        (alice, "user=bob&right=own", "see or use"),
        (alice, "user=bob", "see or use"),
        (alice, "user=bob&role=analysts&right=use", "one grantee"),
        (alice, "user=bob&user=admin&right=use", "one grantee"),
        (
            alice,
            "group=analysts&right=use",
            "expected one of user, role",
        ),
    ] {
        let reply = expect(api, &format!("POST {grants}?{query}"), 400).await;
        assert!(reply.text().contains(words), "{query}: {}", reply.brief());
    }
    expect(
        alice,
        &format!("POST {grants}?role=analysts&right=see"),
        200,
    )
    .await;
    let line = site.server.last_audited();
    let line = json!([
        line["user"],
        line["grantee"],
        line["right"],
        line["outcome"]
    ]);
    assert_eq!(line, json!(["alice", "role analysts", "see", "ok"]));
    for n in 0..63 {
        expect(&admin, &format!("POST {grants}?role=r{n}&right=use"), 200).await;
    }
    let full = expect(alice, &format!("POST {grants}?role=r63&right=use"), 400).await;
    assert!(full.text().contains("has 64 grants"), "{}", full.brief());
    expect(
        alice,
        &format!("POST {grants}?role=analysts&right=use"),
        200,
    )
    .await;
    let own = json!({"owner": "alice", "grants": [{"role": "analysts", "right": "use"}]});
    assert_eq!(bob.get(grants).await.unwrap().json(), own);
    expect(alice, &format!("DELETE {grants}?role=Analysts"), 404).await;
    let idle = expect(alice, "POST /binaries/team/grants?user=bob&right=see", 200).await;
    assert!(idle.text().contains("is not private"), "{}", idle.brief());
    alice.delete_context("team").await.unwrap();
}

/// Only a user who may list names learns that one is missing or hidden.
#[tokio::test]
async fn unknown_names_need_list_permission() {
    let site = Team::start("").await;
    let bob = site.user("bob", &[]);
    let carol = site.server.user("carol", &["jobs"]);
    for (query, code) in [
        ("cp=missing", "unknown-binary"),
        ("cp=team&context=missing", "unknown-context"),
        ("cp=team&context=team", "unknown-context"),
    ] {
        let request = format!("POST /jobs?mainClass=m&{query}");
        assert_eq!(expect(&bob, &request, 404).await.code(), code);
        assert_eq!(expect(&carol, &request, 404).await.code(), "not-found");
    }
    site.alice.delete_context("team").await.unwrap();
}

#[tokio::test]
async fn grantee_learns_no_secret() {
    let site = Team::start("").await;
    let alice = &site.alice;
    let bob = site.user("bob", &[]);
    expect(alice, "POST /contexts/team/grants?user=bob&right=use", 200).await;
    let shows = async |api: &Api, path: &str, text: &str| {
        let reply = expect(api, &format!("GET {path}"), 200).await;
        reply.text().contains(text)
    };
    assert!(shows(&bob, "/", "Running jobs</span><strong>1<").await);

    let hook = alice.client().url("/hook-of-alice");
    let query = [
        ("cp", "team"),
        ("mainClass", "m"),
        ("context", "team"),
        ("callbackUrl", hook.as_str()),
    ];
    let reply = alice.submit(&query, &json!({"seconds": 3_600})).await;
    let job = reply.unwrap().json()["jobId"].as_str().unwrap().to_owned();
    for path in [format!("/jobs/{job}"), format!("/console/jobs/{job}")] {
        assert!(shows(alice, &path, "hook-of-alice").await, "{path}");
        assert!(!shows(&bob, &path, "hook-of-alice").await, "{path}");
    }

    expect(alice, &format!("DELETE /jobs/{}", site.job), 200).await;
    alice.delete_context("team").await.unwrap();
    bob.create_process_context("team").await.unwrap();
    expect(&bob, "POST /contexts/team/grants?user=alice&right=use", 200).await;
    let page = format!("/console/jobs/{}", site.job);
    assert!(shows(alice, &page, "context team, which belongs to bob?").await);
    bob.delete_context("team").await.unwrap();
}

#[tokio::test]
async fn revocation_ends_streams_but_not_jobs() {
    let site = Team::start("").await;
    let alice = &site.alice;
    let token = site.server.tokens().add("bob", PERMISSIONS);
    let bob = site.server.bearer(&token);
    expect(alice, "POST /contexts/team/grants?user=bob&right=use", 200).await;
    let follow = async |path: &str| {
        let request = reqwest::Client::new().get(bob.client().url(path));
        let response = request.bearer_auth(&token).timeout(SOON).send().await;
        response.unwrap().error_for_status().unwrap()
    };
    let events = follow("/events").await;
    let job_log = follow(&format!("/jobs/{}/log?follow=true", site.job)).await;
    let context_log = follow("/contexts/team/log?follow=true").await;
    let config = json!({"seconds": 3_600, "password": "of-bob"});
    let his = bob.start_job("team", "team", "m", &config).await.unwrap();
    alice
        .run_job("team", "team", "hers", &json!({"seconds": 0}))
        .await
        .unwrap();

    let again = expect(&bob, &format!("POST /jobs/{}/rerun", site.job), 403).await;
    assert!(again.text().contains("only its owner may run it again"));

    expect(alice, "DELETE /contexts/team/grants?user=bob", 200).await;
    assert_eq!(site.server.last_audited()["right"], "none");
    for log in [job_log, context_log] {
        let error = log
            .text()
            .await
            .expect_err("the log must not look complete");
        assert!(!error.is_timeout());
    }
    assert!(
        events
            .text()
            .await
            .unwrap()
            .contains(r#""name":"team hers","user":"alice""#)
    );
    expect(&bob, "POST /jobs?cp=team&mainClass=m&context=team", 404).await;
    expect(&bob, &format!("GET /jobs/{}", site.job), 404).await;
    expect(&bob, &format!("POST /jobs/{his}/rerun"), 403).await;
    let config = format!("GET /jobs/{his}/config");
    assert!(expect(&bob, &config, 200).await.text().contains("of-bob"));
    assert!(!expect(alice, &config, 200).await.text().contains("of-bob"));
    let killed = expect(alice, &format!("DELETE /jobs/{his}"), 200).await;
    assert_eq!(killed.json()["status"], "KILLED");
    alice.delete_context("team").await.unwrap();
}

/// It stays in its owner's namespace, and roles come from every source.
#[tokio::test]
async fn grant_survives_a_context_restart() {
    let shiro = tempfile::NamedTempFile::new().unwrap();
    let users = "[users]\nbob = pw, staff\ncarol = pw\ndave = pw\n[roles]\nstaff = data:read\n";
    std::fs::write(&shiro, users).unwrap();
    let settings = shiro_settings(shiro.path())
        + "access-control.shiro.use-as-proxy-user = on
           spark.context-settings.doyen.restart.policy = always
           doyen.access { default-roles = [contexts, jobs], roles.ops = [], users.carol = [ops] }";
    let site = Team::start(&settings).await;
    let [bob, carol, dave] = ["bob", "carol", "dave"].map(|user| site.server.basic(user, "pw"));
    for role in ["staff", "ops"] {
        let request = format!("POST /contexts/team/grants?role={role}&right=use");
        expect(&site.alice, &request, 200).await;
    }
    expect(&site.alice, &format!("DELETE /jobs/{}", site.job), 200).await;
    send(drivers(&site.server)[0], Fault::Kill).unwrap();
    site.alice
        .wait_attempt("team", "RUNNING", 2, SOON)
        .await
        .unwrap();
    for api in [&bob, &carol] {
        assert_eq!(
            api.get("/contexts").await.unwrap().json(),
            json!(["alice~team"])
        );
        expect(api, "GET /contexts/team", 404).await;
        let config = json!({"seconds": 0});
        api.run_job("alice~team", "team", "m", &config)
            .await
            .unwrap();
        expect(api, "PUT /contexts?reset=reboot", 200).await;
    }
    expect(&dave, "GET /contexts/alice~team", 404).await;
    assert_eq!(site.alice.context_state("team").await.unwrap(), "RUNNING");
    site.alice.delete_context("team").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_keeps_owners_and_grants() {
    let site = Team::start(PRIVATE).await;
    let [bob, carol] = ["bob", "carol"].map(|user| site.server.tokens().add(user, PERMISSIONS));
    site.share_all("user=bob&right=see").await;
    let mut cluster = Fixture::servers(1)
        .settings(site.server.tokens().settings() + PRIVATE)
        .bearer(&site.server.tokens().add("admin", &["*"]))
        .prepare();
    let file = cluster.path().join("site.backup");
    for (verb, of) in [
        ("backup", &site.server),
        ("restore --start-contexts all", &cluster),
    ] {
        of.doyen(verb).arg(&file).run().ok();
    }
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    let admin = cluster.api(0);

    admin
        .wait_context("team", &["RUNNING"], SOON)
        .await
        .unwrap();
    let grants = json!({"owner": "alice", "grants": [{"user": "bob", "right": "see"}]});
    let file = format!("data/{}", encode(&site.file));
    for object in ["contexts/team", "binaries/team", &file] {
        let request = format!("GET /{object}/grants");
        assert_eq!(
            expect(&cluster.bearer(&bob), &request, 200).await.json(),
            grants
        );
        expect(&cluster.bearer(&carol), &request, 404).await;
    }
    admin.delete_context("team").await.unwrap();
    site.alice.delete_context("team").await.unwrap();
}

/// What the Python client must make of the same site.
const PYTHON: &str = r#"
import sys
from doyen_client import Client, Grant, NotFoundError
client = Client(sys.argv[1], token=sys.argv[2])
(binary,) = client.binaries()
assert (binary.owner, binary.uploader) == ("alice", "alice")
assert binary.sha256 == client.versions("team")[0].sha256
client.share("binary", "team", "see", user="bob")
assert client.grants("binary", "team") == [Grant("see", user="bob"), Grant("use", role="analysts")]
client.unshare("binary", "team", user="bob")
client.hand_over("binary", "team", user="alice")
try:
    client.unshare("binary", "team", user="bob")
except NotFoundError:
    print(*(version.uploader for version in client.versions("team")))
"#;

#[tokio::test]
async fn clients_share_and_list_versions() {
    let site = Team::start(PRIVATE).await;
    let file = site.server.tokens().path().to_str().unwrap();
    let create = |line| cli::doyen(line).args(["--file", file]).run().stdout;
    let token = create("token create bob -p binaries --roles analysts");
    let bob = site.server.bearer(token.trim());
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    let secret = create("token create alice -p *");
    std::fs::write(&token, &secret).unwrap();
    let url = site.alice.client().url("");
    let run = |line: &str| {
        let login = ["--url", &url, "--token-file", token.to_str().unwrap()];
        let ended = cli::doyen(line).args(login).run();
        ended.ok().split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let shared = run("share binary team use --with-role analysts");
    assert_eq!(shared, "Shared team: role analysts may use it");
    expect(&bob, "GET /binaries/team", 200).await;
    assert!(run("grants binary team").ends_with("alice own analysts use"));
    let program = executable("quick_job").unwrap();
    site.alice.upload_executable("team", program).await.unwrap();
    let versions: Value = serde_json::from_str(&run("versions team --json")).unwrap();
    assert!(run("versions team").ends_with(versions[1]["sha256"].as_str().unwrap()));

    let python = std::process::Command::new("python3")
        .args(["-B", "-c", PYTHON, &url, secret.trim()])
        .current_dir(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../server/clients/python"
        ))
        .output()
        .unwrap();
    assert_eq!(python.stdout, b"alice alice\n", "{python:?}");
    run("unshare binary team --with-role analysts");
    expect(&bob, "GET /binaries/team", 404).await;
    let handed = run("hand-over binary team --to-role analysts");
    assert_eq!(handed, "Handed team over to role analysts");
    expect(&site.alice, "GET /binaries/team", 404).await;
    expect(&bob, "GET /binaries/team", 200).await;
    site.alice.delete_context("team").await.unwrap();
}
