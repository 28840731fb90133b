//! Owners of contexts and jobs, proxy users, idempotency keys, and the audit log of changes.

use super::support::{start_server, start_with_tokens};
use doyen_tests::api::{Api, path};
use doyen_tests::fixtures::{SOON, TokenFile, executable};
use doyen_tests::http::{Call, Reply};
use serde_json::{Value, json};

const USER: &[&str] = &["binaries", "contexts", "jobs"];

async fn submit(api: &Api, context: &str, key: &str) -> Reply {
    let query = [
        ("cp", "quick"),
        ("mainClass", "quick"),
        ("context", context),
    ];
    let call = Call::post(path("/jobs", &query), "").header("idempotency-key", key);
    api.call(call).await.unwrap()
}

async fn get(api: &Api, path: &str) -> Value {
    api.get(path).await.unwrap().expect(&[200]).unwrap().json()
}

async fn upload(api: &Api) {
    api.upload_executable("quick", executable("quick_job").unwrap())
        .await
        .unwrap();
}

#[tokio::test]
async fn only_configured_contexts_are_shared() {
    let server = start_with_tokens("spark.contexts.shared { a = 1 }").await;
    let [alice, bob] = ["alice", "bob"].map(|user| server.user(user, USER));
    let auditor = server.user("auditor", &["jobs:read", "all-users"]);
    upload(&alice).await;
    alice
        .wait_context("shared", &["RUNNING"], SOON)
        .await
        .unwrap();

    let job = |reply: Reply| reply.expect(&[202]).unwrap().json()["jobId"].clone();
    let hers = job(submit(&alice, "shared", "key").await);
    let line = server.last_audited();
    let shown = [
        "user", "method", "path", "context", "jobId", "status", "outcome",
    ]
    .map(|name| &line[name]);
    assert_eq!(
        json!(shown),
        json!(["alice", "POST", "/jobs", "shared", hers, 202, "ok"])
    );
    let his = job(submit(&bob, "shared", "key").await);
    assert_ne!(hers, his, "a key belongs to its user");
    assert_eq!(job(submit(&alice, "shared", "key").await), hers);
    let listed = get(&bob, "/jobs").await;
    assert_eq!(
        (listed.as_array().unwrap().len(), &listed[0]["jobId"]),
        (1, &his)
    );
    assert_eq!(get(&auditor, "/jobs").await.as_array().unwrap().len(), 2);
    auditor.job(hers.as_str().unwrap()).await.unwrap();

    // A name passes from one user to another.
    alice.create_process_context("work").await.unwrap();
    assert_eq!(bob.create_context("work", &[]).await.unwrap().status, 400);
    let first = job(submit(&alice, "work", "once").await);
    alice
        .wait_job(first.as_str().unwrap(), "FINISHED", SOON)
        .await
        .unwrap();
    alice
        .delete_context("work")
        .await
        .unwrap()
        .expect(&[200, 202])
        .unwrap();
    alice
        .wait_context("work", &["FINISHED"], SOON)
        .await
        .unwrap();
    assert_eq!(bob.get("/contexts/work").await.unwrap().status, 404);
    bob.create_process_context("work").await.unwrap();
    assert_eq!(submit(&alice, "work", "twice").await.status, 404);
    assert_eq!(
        server.last_audited()["reason"],
        "the object belongs to another user"
    );
    assert_eq!(
        job(submit(&alice, "work", "once").await),
        first,
        "a retry finds its job"
    );
    assert_eq!(get(&alice, "/contexts").await, json!(["shared"]));
}

#[tokio::test]
async fn proxy_users_have_own_namespaces() {
    let settings = "access-control.shiro.use-as-proxy-user = on\nspark.contexts.shared { a = 1 }";
    let server = start_with_tokens(settings).await;
    let [short, long] = ["a", "a~b"].map(|user| server.user(user, USER));
    let admin = server.user("admin", &["*"]);
    upload(&short).await;
    admin
        .wait_context("shared", &["RUNNING"], SOON)
        .await
        .unwrap();
    let body =
        json!({"spark": {"context-settings": {"passthrough": {"spark.proxy.user": "root"}}}});
    let create = Call::post(
        "/contexts/work?spark.proxy.user=root&launcher.spark.proxy.user=root",
        body.to_string(),
    );
    short.call(create).await.unwrap().expect(&[200]).unwrap();
    long.create_process_context("work").await.unwrap();

    let config = get(&short, "/contexts/work/config").await;
    assert_eq!(config["settings"]["spark"]["proxy"]["user"], "a");
    assert!(!config["settings"].to_string().contains("root"), "{config}");
    for api in [&short, &long] {
        assert_eq!(get(api, "/contexts").await, json!(["work"]));
    }
    assert_eq!(
        get(&admin, "/contexts").await,
        json!(["a~~b~work", "a~work", "shared"])
    );
    let report = submit(&long, "work", "1")
        .await
        .expect(&[202])
        .unwrap()
        .json();
    assert_eq!(report["context"], "a~~b~work");
    assert_eq!(
        get(&long, "/contexts/a~~b~work").await["id"],
        report["contextId"]
    );
    for name in ["a~~b~work", "~b~work", "shared"] {
        assert_eq!(
            short.get(format!("/contexts/{name}")).await.unwrap().status,
            404,
            "{name}"
        );
        assert_eq!(submit(&short, name, "2").await.status, 404, "{name}");
        assert_eq!(
            short.delete_context(name).await.unwrap().status,
            404,
            "{name}"
        );
    }

    assert_eq!(
        get(&long, "/jobs?context=work").await[0]["jobId"],
        report["jobId"]
    );

    short
        .delete_context("work")
        .await
        .unwrap()
        .expect(&[200, 202])
        .unwrap();
    short
        .wait_context("work", &["FINISHED"], SOON)
        .await
        .unwrap();
    assert_eq!(long.context_state("work").await.unwrap(), "RUNNING");
}

#[tokio::test]
async fn adhoc_context_has_proxy_user() {
    let server = start_with_tokens("access-control.shiro.use-as-proxy-user = on").await;
    let user = server.user("a~b", USER);
    upload(&user).await;
    let query = [
        ("cp", "quick"),
        ("mainClass", "quick"),
        ("spark.proxy.user", "root"),
    ];
    let adhoc = user
        .submit(&query, &Value::Null)
        .await
        .unwrap()
        .expect(&[202])
        .unwrap()
        .json();
    let name = adhoc["context"].as_str().unwrap();
    assert!(name.starts_with("a~~b~"), "{name}");
    let config = get(&user, &format!("/contexts/{name}/config")).await;
    assert_eq!(config["settings"]["spark"]["proxy"]["user"], "a~b");

    let created = user.create_context("c", &[("spark", "x")]).await;
    created.unwrap().expect(&[200]).unwrap();
    let config = get(&user, "/contexts/c/config").await;
    assert_eq!(config["settings"]["spark.proxy.user"], "a~b", "{config}");
}

#[tokio::test]
async fn driver_needs_no_login_files() {
    let tokens = TokenFile::new();
    let token = tokens.add("alice", USER);
    let ini = tempfile::NamedTempFile::new().unwrap();
    let server =
        start_server(&(tokens.settings() + &super::support::shiro_settings(ini.path()))).await;
    drop(ini);
    server
        .bearer(&token)
        .create_process_context("work")
        .await
        .unwrap();
}

#[tokio::test]
async fn only_owner_reads_job_secrets() {
    let server = start_with_tokens("").await;
    let alice = server.user("alice", USER);
    let auditor = server.user("auditor", &["jobs:read", "all-users"]);
    upload(&alice).await;
    alice.create_process_context("work").await.unwrap();
    // The larger one is not in the job's record.
    for padding in [0, 100_000] {
        let config = json!({"db": {"password": "hunter2", "host": "h"}, "x": "x".repeat(padding)});
        let job = alice
            .start_job("work", "quick", "quick", &config)
            .await
            .unwrap();
        let route = format!("/jobs/{job}/config");
        let page = format!("/console/jobs/{job}");
        assert_eq!(get(&alice, &route).await, config);
        let expected = json!({"password": "*********(redacted)", "host": "h"});
        assert_eq!(get(&auditor, &route).await["db"], expected);
        for (api, is_shown) in [(&alice, padding == 0), (&auditor, false)] {
            let page = api.get(&page).await.unwrap().expect(&[200]).unwrap();
            assert_eq!(page.text().contains("hunter2"), is_shown);
        }
    }
}

#[tokio::test]
async fn shared_routes_hide_other_users() {
    let server = start_with_tokens("").await;
    let permissions = [USER, &["cluster:read"]].concat();
    let [alice, bob] = ["alice", "bob"].map(|user| server.user(user, &permissions));
    let admin = server.user("admin", &["*"]);
    let job = super::console::start_private_job(&alice).await;
    let mut leaks = Vec::new();
    for route in [
        "/cluster",
        "/metrics",
        "/metricz",
        "/readyz",
        "/binaries/long",
    ] {
        let text = bob.get(route).await.unwrap().expect(&[200]).unwrap().text();
        // A binary that everybody may use shows who uploaded it.
        let names_user = text.contains("alice") && !route.starts_with("/binaries");
        if names_user || text.contains("private") || text.contains(&job) {
            leaks.push(text);
        }
    }
    let refusal = async |api: &Api| {
        let reply = api.call(Call::delete("/binaries/long")).await.unwrap();
        reply.expect(&[403]).unwrap().text()
    };
    leaks.extend(Some(refusal(&bob).await).filter(|text| text.contains(&job)));
    for api in [&alice, &admin] {
        assert!(get(api, "/cluster").await.to_string().contains("private"));
        assert!(refusal(api).await.contains(&job));
    }
    alice.delete_context("private").await.unwrap();
    assert_eq!(leaks, [""; 0]);
}
