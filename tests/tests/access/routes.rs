//! Every route of the OpenAPI document against no login, a wrong one, an expired one, too few
//! permissions and another user's object. `sharing` has the same for grants and private uploads.

use super::support::{start_server, start_with_tokens};
use doyen_tests::api::{Api, encode};
use doyen_tests::fixtures::{Fixture, SOON, TokenFile, executable};
use doyen_tests::http::{Call, Reply};
use serde_json::json;
use std::collections::BTreeSet;

/// What a user with the permission gets from a route when all objects are somebody else's.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Other {
    /// The route concerns no object that has an owner.
    NoOwner,
    /// The status of a missing object.
    Missing(u16),
    /// A success that neither shows nor changes those objects.
    Filtered,
}
use Other::{Filtered, Missing, NoOwner};

/// The route with a query, its permission, the case of another user, and the owner's status. What
/// destroys an object comes after what needs it.
#[rustfmt::skip]
const ROUTES: &[(&str, &str, Other, u16)] = &[
    ("GET /healthz", "", NoOwner, 200),
    ("GET /livez", "", NoOwner, 200),
    ("GET /readyz", "", NoOwner, 200),
    ("GET /openapi.json", "", NoOwner, 200),
    ("GET /metrics", "metrics:read", NoOwner, 200),
    ("GET /metricz", "metrics:read", NoOwner, 200),
    ("GET /cluster", "cluster:read", NoOwner, 200),
    ("GET /spares", "cluster:read", Filtered, 200),
    ("GET /quotas", "jobs:read", Filtered, 200),
    ("GET /events", "events:read", Filtered, 200),
    ("POST /binaries/{name}", "binaries:upload", NoOwner, 201),
    ("GET /binaries", "binaries:read", NoOwner, 200),
    ("GET /binaries/{name}", "binaries:read", NoOwner, 200),
    ("GET /binaries/{name}/versions", "binaries:read", NoOwner, 200),
    ("POST /binaries/{name}/grants?user=bob&right=see", "binaries:upload", NoOwner, 200),
    ("GET /binaries/{name}/grants", "binaries:read", NoOwner, 200),
    ("DELETE /binaries/{name}/grants?user=bob", "binaries:upload", NoOwner, 200),
    ("PUT /binaries/{name}/owner?user=alice", "binaries:upload", NoOwner, 200),
    ("DELETE /binaries/{name}", "binaries:delete", NoOwner, 200),
    ("GET /data", "data:read", Filtered, 200),
    ("GET /data/{name}", "data:read", Missing(404), 200),
    ("POST /data/{name}/grants?user=bob&right=see", "data:upload", Missing(404), 200),
    ("GET /data/{name}/grants", "data:read", Missing(404), 200),
    ("DELETE /data/{name}/grants?user=bob", "data:upload", Missing(404), 200),
    ("PUT /data/{name}/owner?user=alice", "data:upload", Missing(404), 200),
    ("DELETE /data/{name}", "data:delete", Missing(400), 200),
    ("POST /data/{name}", "data:upload", NoOwner, 200),
    ("PUT /data?reset=reboot", "data:reset", Filtered, 200),
    ("GET /jobs", "jobs:read", Filtered, 200),
    ("POST /jobs?cp=long&mainClass=long&context=private", "jobs:start", Missing(404), 202),
    ("POST /applications/files/{name}", "binaries:upload", NoOwner, 201),
    // Each user has their own files; `quotas` tests that.
    ("GET /applications/files", "binaries:read", NoOwner, 200),
    ("GET /applications/files/{name}?sha256=e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", "binaries:upload", NoOwner, 200),
    ("DELETE /applications/files?sha256=e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", "binaries:delete", NoOwner, 200),
    // The driver of her context refuses it, since it has no Spark.
    ("POST /applications", "jobs:start", Missing(404), 400),
    ("GET /jobs/{id}", "jobs:read", Missing(404), 200),
    ("GET /jobs/{id}/config", "jobs:read", Missing(404), 200),
    ("POST /jobs/{id}/rerun", "jobs:start", Missing(404), 202),
    ("GET /jobs/{id}/log", "jobs:log", Missing(404), 200),
    ("GET /jobs/{id}/rows", "jobs:read", Missing(404), 404),
    ("GET /jobs/{id}/files", "jobs:read", Missing(404), 404),
    ("POST /contexts/{name}/sql", "jobs:start", Missing(404), 400),
    // This site has neither personal contexts nor Spark Connect; `connect` and `analysts` have.
    ("POST /sql", "jobs:start", NoOwner, 404),
    ("GET /connect/sessions", "jobs:read", Filtered, 200),
    ("DELETE /connect/sessions/{id}", "jobs:delete", NoOwner, 404),
    ("DELETE /connect/queries/{id}", "jobs:delete", NoOwner, 404),
    ("DELETE /jobs/{id}", "jobs:delete", Missing(404), 200),
    ("GET /version", "", NoOwner, 200),
    ("GET /batches", "jobs:read", Filtered, 200),
    ("GET /batches/{id}", "jobs:read", Missing(404), 200),
    ("GET /batches/{id}/state", "jobs:read", Missing(404), 200),
    ("GET /batches/{id}/log", "jobs:log", Missing(404), 200),
    ("DELETE /batches/{id}", "jobs:delete", Missing(404), 200),
    ("POST /batches", "jobs:start", NoOwner, 201),
    ("GET /sessions", "jobs:read", Filtered, 200),
    ("GET /sessions/{id}", "jobs:read", Missing(404), 200),
    ("GET /sessions/{id}/state", "jobs:read", Missing(404), 200),
    ("GET /sessions/{id}/log", "jobs:log", Missing(404), 200),
    ("GET /sessions/{id}/statements", "jobs:read", Missing(404), 200),
    ("POST /sessions/{id}/statements", "jobs:start", Missing(404), 400),
    ("GET /sessions/{id}/statements/{statement}", "jobs:read", Missing(404), 404),
    ("POST /sessions/{id}/statements/{statement}/cancel", "jobs:delete", Missing(404), 200),
    ("POST /sessions/{id}/completion", "jobs:start", Missing(404), 400),
    ("POST /sessions/{id}/stop", "jobs:delete", Missing(404), 204),
    ("POST /sessions/{id}/interrupt", "jobs:delete", Missing(404), 200),
    ("DELETE /sessions/{id}", "jobs:delete", Missing(404), 200),
    ("POST /sessions", "jobs:start", NoOwner, 201),
    ("GET /contexts", "contexts:read", Filtered, 200),
    ("GET /contexts/{name}", "contexts:read", Missing(404), 200),
    ("GET /contexts/{name}/config", "contexts:read", Missing(404), 200),
    ("GET /contexts/{name}/log", "contexts:log", Missing(404), 200),
    ("GET /contexts/{name}/objects", "objects:read", Missing(404), 200),
    ("DELETE /contexts/{name}/objects/{object}", "objects:delete", Missing(404), 404),
    ("POST /contexts/{name}/grants?user=bob&right=see", "contexts:start", Missing(404), 200),
    ("GET /contexts/{name}/grants", "contexts:read", Missing(404), 200),
    ("DELETE /contexts/{name}/grants?user=bob", "contexts:start", Missing(404), 200),
    ("PUT /contexts/{name}/owner?user=alice", "contexts:start", Missing(404), 200),
    ("DELETE /contexts/{name}", "contexts:delete", Missing(404), 200),
    ("POST /contexts/{name}", "contexts:start", NoOwner, 200),
    ("PUT /contexts?reset=reboot", "contexts:reset", Filtered, 200),
    ("PUT /cluster/drains/{server}", "drain", NoOwner, 200),
    ("GET /cluster/drains/{server}", "drain", NoOwner, 200),
    ("DELETE /cluster/drains/{server}", "drain", NoOwner, 200),
    // Each user has their own tokens; `stored_tokens` tests that.
    ("PUT /tokens/{id}?user=alice&comment=private", "tokens", NoOwner, 200),
    ("GET /tokens", "tokens", Filtered, 200),
    ("DELETE /tokens/{id}", "tokens", NoOwner, 200),
    ("GET /users/{user}/objects", "tokens", NoOwner, 200),
    ("DELETE /users/{user}/tokens", "tokens", NoOwner, 200),
    ("POST /cluster/leave", "cluster:leave", NoOwner, 202),
];

const BATCH: &str = r#"{"file": "empty.py", "name": "private"}"#;
/// It finds no Spark, and so takes no statement.
const SESSION: &str = r#"{"name": "private", "conf": {"spark.home": "/nonexistent"}}"#;

/// Alice's objects. Her context, batch, session and her file have `private` in their names.
struct Objects {
    job: String,
    file: String,
}

impl Objects {
    async fn create(alice: &Api) -> Self {
        alice
            .upload_executable("long", executable("long_job").unwrap())
            .await
            .unwrap();
        alice.create_process_context("private").await.unwrap();
        let config = json!({"seconds": 3_600});
        let job = alice
            .start_job("private", "long", "long", &config)
            .await
            .unwrap();
        alice.wait_job(&job, "RUNNING", SOON).await.unwrap();
        let script = b"#!/usr/bin/env python3\n".as_slice();
        alice.upload_executable("empty.py", script).await.unwrap();
        let batch = alice.call(Call::post("/batches", BATCH)).await.unwrap();
        batch.expect(&[201]).unwrap();
        let session = alice.call(Call::post("/sessions", SESSION)).await.unwrap();
        session.expect(&[201]).unwrap();
        let stored = alice.call(Call::post("/data/private", "x")).await.unwrap();
        let file = stored.json()["result"]["filename"].as_str().map(encode);
        Self {
            job,
            file: file.unwrap_or_else(|| panic!("{}", stored.brief())),
        }
    }

    async fn call(&self, api: &Api, route: &str) -> Reply {
        let (method, path) = route.split_once(' ').unwrap();
        let is_file = path.starts_with("/data") && route != "POST /data/{name}";
        let path = path
            .replace("{name}", if is_file { &self.file } else { "private" })
            .replace("/batches/{id}", "/batches/0")
            .replace("/sessions/{id}", "/sessions/0")
            .replace("/tokens/{id}", &format!("/tokens/{:064}", 0))
            .replace("{user}", "alice")
            .replace("{statement}", "0")
            .replace("{server}", "127.0.0.1")
            .replace("{id}", &self.job)
            .replace("{object}", "none");
        let mut call = Call::new(method.parse().unwrap(), path);
        if route == "POST /binaries/{name}" {
            call = call.header("content-type", "application/x-executable");
            call.body = executable("quick_job").unwrap().into();
        } else if route == "POST /data/{name}" || route.ends_with("/sql") {
            call.body = "x".into();
        } else if route == "POST /applications" {
            call.body = r#"{"file": "hdfs:///a.py", "context": "private"}"#.into();
        } else if route == "POST /batches" {
            call.body = BATCH.into();
        } else if route == "POST /sessions" {
            call.body = SESSION.into();
        } else if route.starts_with("POST /sessions/") {
            call.body = r#"{"code": "1", "kind": "sql"}"#.into();
        } else if route == "GET /events" {
            // The stream has no end; a test of its own reads it.
            call.method = hyper::Method::HEAD;
        }
        api.call(call).await.unwrap()
    }
}

fn without_query(route: &str) -> String {
    route.split('?').next().unwrap().to_owned()
}

pub(crate) async fn documented(api: &Api) -> BTreeSet<String> {
    let document = api.get("/openapi.json").await.unwrap().json();
    let mut routes = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let operations = item.as_object().unwrap().iter();
        let operations = operations.filter(|(_, operation)| operation.get("responses").is_some());
        routes.extend(operations.map(|(method, _)| format!("{} {path}", method.to_uppercase())));
    }
    routes
}

#[tokio::test]
async fn every_route_checks_access() {
    let tokens = TokenFile::new();
    let settings = "doyen.access { protect-metrics = on, stored-tokens = on }";
    let server = start_server(&(tokens.settings() + settings)).await;
    let tested: BTreeSet<_> = ROUTES.iter().map(|row| without_query(row.0)).collect();
    assert_eq!(
        documented(&server.stranger()).await,
        tested,
        "every route needs a row"
    );
    let alice = server.bearer(&tokens.add("alice", &["*"]));
    let objects = Objects::create(&alice).await;
    let expired = server.bearer(&tokens.add_until("alice", &["*"], "2020-01-01T00:00:00Z"));
    let strangers = [server.stranger(), server.bearer("doyen_wrong"), expired];
    let refused = async |api: &Api, route: &str, status: u16| {
        let before = server.audit().len();
        assert_eq!(objects.call(api, route).await.status, status, "{route}");
        let lines = server.audit().split_off(before);
        assert!(
            lines.len() == 1 && lines[0]["outcome"] == "refused",
            "{route}: {lines:?}"
        );
    };

    for &(route, permission, other, _) in ROUTES.iter().filter(|row| !row.1.is_empty()) {
        for stranger in &strangers {
            refused(stranger, route, 401).await;
        }
        let others = ROUTES.iter().map(|row| row.1).chain(["all-users"]);
        let others: Vec<_> = others
            .filter(|name| !["", permission].contains(name))
            .collect();
        refused(&server.bearer(&tokens.add("alice", &others)), route, 403).await;
        let bob = server.bearer(&tokens.add("bob", &[permission]));
        match other {
            NoOwner => {}
            Missing(status) => refused(&bob, route, status).await,
            Filtered => {
                let reply = objects.call(&bob, route).await;
                assert!(
                    reply.status == 200 && !reply.text().contains("private"),
                    "{route}: {}",
                    reply.brief()
                );
            }
        }
    }

    check_owner(&server, &tokens, &objects).await;
}

/// All objects have survived, and the one permission is enough.
async fn check_owner(server: &Fixture, tokens: &TokenFile, objects: &Objects) {
    let alice = server.bearer(&tokens.add("alice", &["*"]));
    for &(route, permission, _, status) in ROUTES {
        let api = match permission {
            "" => server.stranger(),
            _ => server.bearer(&tokens.add("alice", &[permission])),
        };
        let before = server.audit().len();
        let reply = objects.call(&api, route).await;
        if route == "DELETE /contexts/{name}" && reply.status == 202 {
            alice
                .wait_context("private", &["FINISHED", "KILLED"], SOON)
                .await
                .unwrap();
        } else {
            assert_eq!(reply.status, status, "{route}: {}", reply.brief());
        }
        let lines = server.audit().split_off(before);
        assert_eq!(
            lines.len(),
            usize::from(!route.starts_with("GET")),
            "{route}"
        );
        assert!(
            lines
                .iter()
                .all(|line| line["user"] == "alice" && line["outcome"] != "refused")
        );
        if route.starts_with("GET /applications/files/") {
            // Her upload exists now, and tells him nothing.
            let bob = server.bearer(&tokens.add("bob", &[permission]));
            assert_eq!(objects.call(&bob, route).await.status, 404);
        }
    }
}

/// It shows only the user's objects, and ends with the login.
#[tokio::test]
async fn event_stream_follows_its_login() {
    let server = start_with_tokens("").await;
    let [alice, bob] =
        ["alice", "bob"].map(|user| server.tokens().add(user, &["contexts", "events"]));
    let request = reqwest::Client::new().get(server.stranger().client().url("/events"));
    let mut stream = request
        .bearer_auth(&bob)
        .timeout(SOON)
        .send()
        .await
        .unwrap();
    server
        .bearer(&alice)
        .create_process_context("private")
        .await
        .unwrap();
    server
        .bearer(&bob)
        .create_process_context("own-of-bob")
        .await
        .unwrap();
    let mut text = String::new();
    while !text.contains("own-of-bob") {
        text += &String::from_utf8_lossy(&stream.chunk().await.unwrap().unwrap());
    }
    assert!(!text.contains("private"), "{text}");

    server.tokens().revoke_all();
    let error = loop {
        match stream.chunk().await {
            Ok(chunk) => assert!(chunk.is_some(), "the stream must not look complete"),
            Err(error) => break error,
        }
    };
    assert!(!error.is_timeout());
}

#[tokio::test]
async fn proxy_user_of_a_batch() {
    let tokens = TokenFile::new();
    let proxied = "access-control.shiro.use-as-proxy-user = on";
    for (settings, expected) in [
        (
            "",
            [json!(null), json!("bob"), json!("carol"), json!("bob")],
        ),
        (
            proxied,
            [json!("alice"), json!(403), json!(403), json!(403)],
        ),
    ] {
        let server = start_server(&(tokens.settings() + settings)).await;
        let alice = server.bearer(&tokens.add("alice", &["*"]));
        let script = b"#!/usr/bin/env python3\n".as_slice();
        alice.upload_executable("empty.py", script).await.unwrap();
        let mut created = 0;
        for ((query, fields), expected) in [
            ("", ""),
            ("", r#", "proxyUser": "bob""#),
            ("?doAs=carol", r#", "proxyUser": "bob""#),
            ("", r#", "conf": {"passthrough.spark.proxy.user": "bob"}"#),
        ]
        .into_iter()
        .zip(expected)
        {
            let body = format!(r#"{{"file": "empty.py"{fields}}}"#);
            let reply = alice.call(Call::post(format!("/batches{query}"), body));
            let reply = reply.await.unwrap();
            if reply.status != 201 {
                assert_eq!(expected, reply.status, "{}", reply.brief());
                assert_eq!(server.last_audited()["outcome"], "refused");
                continue;
            }
            let batch = reply.json();
            assert_eq!(
                (&batch["owner"], &batch["proxyUser"]),
                (&json!("alice"), &expected)
            );
            let path = format!("/batches/{created}");
            let as_bob = alice.get(format!("{path}?doAs=bob")).await.unwrap();
            assert_eq!(
                as_bob.status == 200,
                expected == "bob",
                "{}",
                as_bob.brief()
            );
            alice
                .call(Call::delete(path))
                .await
                .unwrap()
                .expect(&[200])
                .unwrap();
            created += 1;
        }
    }
}
