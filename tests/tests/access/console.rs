//! The console has the logins, permissions and owners of the API.

use super::support::{client_output, start_with_tokens};
use doyen_tests::api::Api;
use doyen_tests::browser::Browser;
use doyen_tests::fixtures::{SOON, executable};
use doyen_tests::http::Call;
use doyen_tests::program::find_doyen;
use doyen_tests::wait;
use serde_json::json;

/// The id of a running job in the context `private`.
pub(super) async fn start_private_job(api: &Api) -> String {
    let program = executable("long_job").unwrap();
    api.upload_executable("long", program).await.unwrap();
    api.create_process_context("private").await.unwrap();
    let config = json!({"seconds": 3_600});
    let job = api.start_job("private", "long", "long", &config).await;
    let job = job.unwrap();
    api.wait_job(&job, "RUNNING", SOON).await.unwrap();
    job
}

#[tokio::test]
async fn every_page_checks_access() {
    let server = start_with_tokens("").await;
    let alice = server.user("alice", &["*"]);
    let job = start_private_job(&alice).await;
    alice.create_process_context("private-2").await.unwrap();
    alice.delete_context("private-2").await.unwrap();
    let ended = alice.wait_context("private-2", &["FINISHED"], SOON).await;
    ended.unwrap();
    let groups = ["cluster", "contexts", "jobs", "binaries", "data"];
    let upload = alice.call(Call::post("/data/private", "x")).await;
    upload.unwrap().expect(&[200]).unwrap();
    let bob = server.user("bob", &groups);
    let job_page = format!("/console/jobs/{job}");
    for (page, permission, for_bob) in [
        ("/", "", 200),
        ("/console/cluster", "cluster:read", 200),
        ("/console/contexts", "contexts:read", 200),
        ("/console/contexts/private", "contexts:read", 404),
        ("/console/jobs", "jobs:read", 200),
        (job_page.as_str(), "jobs:read", 404),
        ("/console/binaries", "binaries:read", 200),
        ("/console/data", "data:read", 200),
    ] {
        let reply = server.stranger().get(page).await.unwrap();
        assert_eq!(reply.status, 401, "{page}");
        assert!(reply.headers.contains_key("www-authenticate"), "{page}");
        assert_eq!(server.last_audited()["outcome"], "refused", "{page}");
        let reply = alice.get(page).await.unwrap();
        assert!(
            reply.status == 200 && reply.text().contains("private"),
            "{page}"
        );

        let reply = bob.get(page).await.unwrap();
        assert_eq!(reply.status, for_bob, "{page}");
        let is_common = page == "/console/binaries";
        assert_eq!(reply.text().contains("alice"), is_common, "{page}");
        assert!(
            for_bob == 404 || !reply.text().contains("private"),
            "{page}"
        );

        let unrelated = server.user("alice", &["metrics"]);
        let reply = unrelated.get(page).await.unwrap();
        if permission.is_empty() {
            let text = reply.text();
            assert!(reply.status == 200 && !text.contains("private") && !text.contains("Servers"));
            continue;
        }
        assert!(
            reply.status == 403 && reply.text().contains(permission),
            "{page}"
        );
        let reader = server.user("alice", &[permission]);
        let reply = reader.get(page).await.unwrap();
        assert!(!reply.text().contains(r#"id="create""#), "{page}");
        assert!(
            reply.status == 200 && !reply.text().contains("data-delete="),
            "{page}"
        );
    }

    let foreign = Call::post(format!("/jobs/{job}?_method=DELETE"), "");
    let foreign = foreign.header("origin", "https://other.example");
    assert_eq!(alice.call(foreign).await.unwrap().status, 403);
    assert_eq!(alice.job(&job).await.unwrap()["status"], "RUNNING");
    alice.delete_context("private").await.unwrap();
}

#[needs(Browser)]
#[tokio::test]
async fn token_login_is_audited() {
    let server = start_with_tokens("").await;
    let token = server.tokens().add("<b>alice", &["*"]);
    let alice = server.bearer(&token);
    let job = start_private_job(&alice).await;
    let folder = tempfile::tempdir().unwrap();
    let browser = Browser::start(folder.path()).await.unwrap();
    let url = alice.client().url(&format!("/console/jobs/{job}"));
    let url = url.replace("://", &format!("://any:{token}@"));
    browser.open(&url).await.unwrap();
    browser.wait_for_text(".user", "<b>alice").await.unwrap();
    browser.wait_for_text("#log", "working for").await.unwrap();
    browser.click_and_confirm("[data-delete]").await.unwrap();
    browser.wait_for_text("#job", "KILLED").await.unwrap();
    browser.wait_for_text("#toast", "Kill").await.unwrap();
    let audit = server.audit();
    let kill = audit.iter().find(|line| line["method"] == "DELETE");
    assert_eq!(kill.unwrap()["user"], "<b>alice");
    browser.close().await.unwrap();
    alice.delete_context("private").await.unwrap();
}

/// The message of the 404 that a job for the context `etl` gets.
async fn refusal_of_job(api: &Api) -> String {
    let query = [("context", "etl"), ("appName", "job"), ("classPath", "m")];
    let reply = api.submit(&query, &json!({})).await.unwrap();
    assert_eq!(reply.status, 404, "{}", reply.text());
    reply.json()["result"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn end_cause_needs_the_permission() {
    let server = start_with_tokens("").await;
    let groups = ["contexts", "jobs", "binaries"];
    let [alice, bob] = ["alice", "bob"].map(|user| server.user(user, &groups));
    let submitter = server.user("alice", &["jobs"]);
    let admin = server.user("admin", &["*"]);
    admin
        .upload_executable("job", executable("quick_job").unwrap())
        .await
        .unwrap();
    let delete = |path: &str| Some(Call::post(format!("{path}_method=DELETE"), ""));
    let reset = Some(Call::post("/contexts?reset=reboot&_method=PUT", ""));
    let idle = ("doyen.idle-timeout", "1s");
    let old = ("doyen.max-age", "1s");
    let lasting = ("doyen.idle-timeout", "1h");
    for (setting, stop, cause, message) in [
        (idle, None, "idle-timeout", "It was idle for 1 s"),
        (old, None, "max-age", "maximum age of 1 s"),
        (
            lasting,
            delete("/contexts/etl?"),
            "deleted",
            "stopped by admin",
        ),
        (
            lasting,
            delete("/contexts/etl?force=true&"),
            "forced",
            "by admin with force",
        ),
        (lasting, reset, "reset", "reset of all contexts by admin"),
    ] {
        let created = alice
            .create_context("etl", &[("doyen.engine", "process"), setting])
            .await;
        created.unwrap().expect(&[200]).unwrap();
        let stopped_by = json!(stop.as_ref().map(|_| "admin"));
        if let Some(stop) = stop {
            admin.call(stop).await.unwrap().expect(&[200]).unwrap();
        }
        alice
            .wait_context("etl", &["FINISHED"], SOON)
            .await
            .unwrap();
        let report = alice.get("/contexts/etl").await.unwrap().json();
        assert_eq!(
            (&report["endCause"], &report["stoppedBy"]),
            (&json!(cause), &stopped_by)
        );
        assert!(
            report["endMessage"].as_str().unwrap().contains(message),
            "{report}"
        );
        for reader in [&alice, &admin] {
            let text = refusal_of_job(reader).await;
            assert!(
                text.starts_with("context etl not found: ") && text.contains(message),
                "{text}"
            );
        }
        for other in [&bob, &submitter] {
            assert_eq!(refusal_of_job(other).await, "context etl not found");
        }
    }
    assert_history_and_charts_keep_to_owners([&admin, &alice, &bob]).await;
}

#[tokio::test]
async fn former_owner_reads_reused_name() {
    let server = start_with_tokens("").await;
    let users = ["alice", "bob", "carol"];
    let [alice, bob, carol] = users.map(|user| server.user(user, &["contexts"]));
    let get = async |api: &Api, path: String| api.get(path).await.unwrap();
    let create = async |api: &Api| {
        api.create_process_context("etl").await.unwrap();
        let context = api.get("/contexts/etl").await.unwrap().json();
        context["id"].as_str().unwrap().to_owned()
    };
    let end = async |api: &Api| {
        api.delete_context("etl").await.unwrap();
        api.wait_context("etl", &["FINISHED"], SOON).await.unwrap();
    };
    let hers = create(&alice).await;
    end(&alice).await;
    let log = alice
        .get("/contexts/etl/log?follow=true")
        .await
        .unwrap()
        .text();
    assert!(!log.is_empty());
    let his = create(&bob).await;
    let token = server.tokens().add("alice", &["contexts"]);
    for has_ended in [false, true] {
        if has_ended {
            end(&bob).await;
        }
        for name in ["etl", &hers] {
            let printed =
                client_output(&server, &token, find_doyen(), &["logs", "--context", name]);
            assert_eq!(printed, log);
            assert_eq!(
                get(&alice, format!("/contexts/{name}/log")).await.text(),
                log
            );
            let page = get(&alice, format!("/console/contexts/{name}"))
                .await
                .text();
            assert!(page.contains(&format!("/contexts/{hers}/log")) && !page.contains(&his));
        }
        assert_ne!(bob.get("/contexts/etl/log").await.unwrap().text(), log);
        assert_eq!(alice.get("/contexts/etl").await.unwrap().status, 404);
        assert_each_reads_their_own([&alice, &bob, &carol], &hers, &his).await;
    }
}

async fn assert_each_reads_their_own([alice, bob, carol]: [&Api; 3], hers: &str, his: &str) {
    for path in [
        "/contexts/*",
        "/contexts/*/config",
        "/contexts/*/log",
        "/console/contexts/*",
    ] {
        for (api, name, status) in [
            (alice, hers, 200),
            (bob, his, 200),
            (alice, his, 404),
            (bob, hers, 404),
            (carol, "etl", 404),
        ] {
            assert_eq!(
                api.get(path.replace('*', name)).await.unwrap().status,
                status,
                "{path} {name}"
            );
        }
    }
}

/// Bob takes the name of alice's contexts. She gets the page of her last one.
async fn assert_history_and_charts_keep_to_owners([admin, alice, bob]: [&Api; 3]) {
    bob.create_process_context("etl").await.unwrap();
    bob.run_job("etl", "job", "m", &json!({})).await.unwrap();
    for (reader, sees_history, jobs) in [(admin, true, 1), (bob, false, 1), (alice, true, 0)] {
        let page = reader.get("/console/contexts/etl").await.unwrap().text();
        assert_eq!(page.contains("It was idle for 1 s"), sees_history, "{page}");
        assert_eq!(page.contains(">bob<"), jobs == 1, "{page}");
        let counted = async || {
            let page = reader.get("/").await.unwrap().text();
            let count = format!("last hour: <strong>{jobs}<");
            page.contains(&count).then_some(()).ok_or(page)
        };
        wait::until("the job is counted", SOON, counted)
            .await
            .unwrap();
    }
    bob.delete_context("etl").await.unwrap();
}

#[needs(Browser)]
#[tokio::test]
async fn owner_shares_in_the_browser() {
    let server = start_with_tokens("").await;
    let groups = ["contexts", "jobs", "binaries", "data"];
    let token = server.tokens().add("alice", &groups);
    let alice = server.bearer(&token);
    let bob = server.user("bob", &groups);
    let job_page = format!("/console/jobs/{}", start_private_job(&alice).await);
    let page = async |api: &Api, path: &str| api.get(path).await.unwrap().text();
    assert!(!page(&alice, &job_page).await.contains(">replaced<"));
    bob.upload_executable("long", "#!/bin/sh\n").await.unwrap();
    assert!(page(&alice, &job_page).await.contains(">replaced<"));
    let versions = page(&alice, "/console/binaries/long").await;
    for uploader in ["alice", "bob"] {
        assert!(
            versions.contains(&format!(r#""Uploader">{uploader}<"#)),
            "{versions}"
        );
    }
    let file = alice
        .call(Call::post("/data/prices", "x"))
        .await
        .unwrap()
        .json();
    let file = format!(
        "/console/data/{}",
        file["result"]["filename"].as_str().unwrap()
    );
    assert!(page(&alice, &file).await.contains(r#"id="share""#));
    assert_eq!(bob.get(&file).await.unwrap().status, 404);

    let folder = tempfile::tempdir().unwrap();
    let context = "/console/contexts/private";
    let browser = Browser::start(folder.path()).await.unwrap();
    let url = alice
        .client()
        .url(context)
        .replace("://", &format!("://any:{token}@"));
    browser.open(&url).await.unwrap();
    browser.fill("[name=grantee]", "bob").await.unwrap();
    browser.click("#share button").await.unwrap();
    browser.wait_for_text("#grants", "user bob").await.unwrap();
    let shared = page(&bob, context).await;
    assert!(
        shared.contains("user bob") && shared.contains(&job_page),
        "{shared}"
    );
    for control in [r#"id="share""#, ">Revoke<", ">Stop<"] {
        assert!(!shared.contains(control), "{control}");
    }
    browser
        .click_and_confirm("#grants [data-delete]")
        .await
        .unwrap();
    browser.wait_for_text("#grants", "no grants").await.unwrap();
    assert_eq!(bob.get(context).await.unwrap().status, 404);
    browser.close().await.unwrap();
    alice.delete_context("private").await.unwrap();
}

#[tokio::test]
async fn grantee_sees_only_usable_buttons() {
    let private = "doyen.access.uploads = private";
    let server = start_with_tokens(private).await;
    let groups = ["contexts", "jobs", "binaries"];
    let [alice, bob] = ["alice", "bob"].map(|user| server.user(user, &groups));
    let job_page = format!("/console/jobs/{}", start_private_job(&alice).await);
    let has = async |api: &Api, path: &str, label: &str| {
        let reply = api.get(path).await.unwrap();
        assert_eq!(reply.status, 200, "{path}");
        reply.text().contains(&format!(">{label}</button>"))
    };
    for right in ["see", "use"] {
        for object in ["/contexts/private", "/binaries/long"] {
            let path = format!("{object}/grants?user=bob&right={right}");
            let granted = alice.call(Call::post(path, "")).await;
            granted.unwrap().expect(&[200]).unwrap();
        }
        for (path, label, for_bob) in [
            ("/console/jobs", "Kill", false),
            (job_page.as_str(), "Kill", false),
            ("/console/binaries", "Delete", false),
            ("/console/binaries", "Run", right == "use"),
        ] {
            assert!(has(&alice, path, label).await, "{label} on {path}");
            assert_eq!(has(&bob, path, label).await, for_bob, "{label} on {path}");
        }
    }
    let config = json!({"seconds": 3_600});
    let job = bob.start_job("private", "long", "long", &config).await;
    let page = format!("/console/jobs/{}", job.unwrap());
    assert!(has(&bob, &page, "Kill").await && has(&alice, &page, "Kill").await);
    alice.delete_context("private").await.unwrap();
}

#[tokio::test]
async fn overview_shows_only_own_quota() {
    let quotas = "doyen.quotas.default { contexts = 1, jobs = 4 }";
    let server = start_with_tokens(quotas).await;
    let groups = ["contexts", "jobs"];
    let [alice, bob] = ["alice", "bob"].map(|user| server.user(user, &groups));
    alice.create_process_context("etl").await.unwrap();
    for (api, contexts, other) in [(&alice, ">1 of 1<", "bob"), (&bob, ">0 of 1<", "alice")] {
        let page = api.get("/").await.unwrap().text();
        assert!(
            page.contains(contexts) && page.contains(">0 of 4<"),
            "{page}"
        );
        assert!(!page.contains(&format!("user {other}")), "{page}");
    }
    alice.delete_context("etl").await.unwrap();
}
