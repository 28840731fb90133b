//! Every route gets its largest request, or is asked for its largest response, 64 times at once.

use super::readers::{batch_with_log, query};
use super::{MIB, SmallServer, expect, filled};
use crate::access::routes::documented;
use doyen_tests::api::encode;
use doyen_tests::fixtures::{CONTEXT, SOON, prepare_process_context};
use doyen_tests::http::Call;
use doyen_tests::livy::Session;
use serde_json::json;
use std::collections::BTreeSet;

/// The arguments of [`filled`].
type Body = Option<(&'static str, &'static str, usize)>;

/// What is hashed for all 64 requests. A debug build would take an hour for the whole size, and 64 of
/// the smaller one exceed the server's memory too.
const HASHED_BYTES: usize = if cfg!(debug_assertions) {
    4 * MIB
} else {
    30 * MIB
};
/// The work of a debug build must not pass for an unavailable store.
const SETTINGS: &str = "spark.jobserver { max-jobs-per-context = 64, short-timeout = 30s }
                        akka.http.server { request-timeout = 60s, idle-timeout = 10m }
                        doyen.times { store-timeout = 10s, downing-delay = 30s, rebootstrap-after = 60s }";

const FILE: Body = Some(("#!/bin/sh\n@", "#", HASHED_BYTES));
const JOB: Body = Some((r#"{"z": "\n@", "a": 0}"#, "x", 30 * MIB));
/// It is parsed until it has used the whole budget.
const TREE: Body = Some(("a = [@0]", "100,", MIB));
/// These two are parsed whole, and refused by their context, which has no Spark.
const QUERY: Body = Some(("select '@'", "x", MIB));
const APPLICATION: Body = Some((
    r#"{"file": "lines.py", "context": "work", "args": [@""]}"#,
    r#""","#,
    MIB / 8,
));
/// The largest that fit this server's budget.
const STATEMENT: Body = Some((r#"{"kind": "pyspark", "code": "\n#@"}"#, "x", 40 * MIB));
const COMPLETION: Body = Some((
    r#"{"kind": "sql", "cursor": 1, "code": "\n@"}"#,
    "x",
    40 * MIB,
));
/// Their drivers find no Spark, and end at once.
const BATCH: Body = Some((
    r#"{"file": "lines.py", "conf": {"spark.home": "/none"}, "args": [@""]}"#,
    r#""a","#,
    MIB,
));
const SESSION: Body = Some((
    r#"{"conf": {"spark.home": "/none", "spark.a": "@"}}"#,
    "x",
    60_000,
));

/// Each route with its body and statuses. What destroys an object comes after what needs it.
#[rustfmt::skip]
const ROUTES: &[(&str, Body, &[u16])] = &[
    ("GET /healthz", None, &[200]),
    ("GET /livez", None, &[200]),
    ("GET /readyz", None, &[200]),
    ("GET /openapi.json", None, &[200]),
    ("GET /metrics", None, &[200]),
    ("GET /metricz", None, &[200]),
    ("GET /cluster", None, &[200]),
    ("GET /spares", None, &[200]),
    ("GET /quotas", None, &[200]),
    ("GET /tokens", None, &[200]),
    ("GET /users/{user}/objects", None, &[200]),
    ("PUT /tokens/{id}", None, &[400]),
    ("DELETE /tokens/{id}", None, &[400]),
    ("DELETE /users/{user}/tokens", None, &[400]),
    ("PUT /cluster/drains/{server}", None, &[404]),
    ("GET /cluster/drains/{server}", None, &[404]),
    ("DELETE /cluster/drains/{server}", None, &[404]),
    ("GET /events", None, &[200]),
    ("GET /version", None, &[200]),
    ("POST /binaries/{name}", FILE, &[201]),
    ("POST /applications/files/{name}", FILE, &[201]),
    ("GET /applications/files", None, &[200]),
    ("GET /applications/files/{name}?sha256=0", None, &[400]),
    ("DELETE /applications/files?sha256=0", None, &[404]),
    ("GET /binaries", None, &[200]),
    ("GET /binaries/{name}", None, &[200]),
    ("GET /binaries/{name}/versions", None, &[200]),
    ("GET /data", None, &[200]),
    ("GET /data/{name}", None, &[200]),
    ("GET /contexts", None, &[200]),
    ("GET /contexts/{name}", None, &[200]),
    ("GET /contexts/{name}/config", None, &[200]),
    ("GET /contexts/{name}/log", None, &[200]),
    ("GET /contexts/{name}/objects", None, &[200]),
    ("POST /binaries/{name}/grants?user=bob&right=see", None, &[200]),
    ("GET /binaries/{name}/grants", None, &[200]),
    ("DELETE /binaries/{name}/grants?user=bob", None, &[200, 404]),
    ("POST /data/{name}/grants?user=bob&right=see", None, &[200]),
    ("GET /data/{name}/grants", None, &[200]),
    ("DELETE /data/{name}/grants?user=bob", None, &[200, 404]),
    ("POST /contexts/{name}/grants?user=bob&right=see", None, &[200]),
    ("GET /contexts/{name}/grants", None, &[200]),
    ("DELETE /contexts/{name}/grants?user=bob", None, &[200, 404]),
    ("PUT /binaries/{name}/owner?user=alice", None, &[200]),
    ("PUT /data/{name}/owner?user=alice", None, &[200]),
    ("PUT /contexts/{name}/owner?user=alice", None, &[200]),
    ("DELETE /data/{name}", None, &[200, 400]),
    ("POST /data/{name}", FILE, &[200]),
    ("PUT /data?reset=reboot", None, &[200]),
    ("GET /jobs/{id}", None, &[200]),
    ("GET /jobs/{id}/config", None, &[200]),
    ("GET /jobs/{id}/log", None, &[200]),
    ("GET /jobs/{id}/rows?format=arrow", None, &[200]),
    ("GET /jobs/{id}/files", None, &[404]),
    ("GET /batches/{id}", None, &[200]),
    ("GET /batches/{id}/state", None, &[200]),
    ("GET /batches/{id}/log?size=-1", None, &[200]),
    ("GET /sessions/{id}", None, &[200]),
    ("GET /sessions/{id}/state", None, &[200]),
    ("GET /sessions/{id}/log?size=-1", None, &[200]),
    ("GET /sessions/{id}/statements", None, &[200]),
    ("GET /sessions/{id}/statements/{statement}", None, &[200]),
    ("POST /jobs?cp=quick&mainClass=quick&context=work", JOB, &[202]),
    ("POST /jobs/{id}/rerun", None, &[202]),
    ("POST /contexts/{name}", TREE, &[400]),
    ("POST /contexts/{name}/sql", QUERY, &[400]),
    ("POST /sql", QUERY, &[404]),
    ("GET /connect/sessions", None, &[200]),
    ("DELETE /connect/sessions/{id}", None, &[404]),
    ("DELETE /connect/queries/{id}", None, &[404]),
    ("POST /applications", APPLICATION, &[400]),
    ("POST /sessions/{id}/completion", COMPLETION, &[200]),
    ("POST /sessions/{id}/statements", STATEMENT, &[201]),
    ("POST /sessions/{id}/statements/{statement}/cancel", None, &[200]),
    ("POST /batches", BATCH, &[201]),
    ("POST /sessions", SESSION, &[201]),
    ("GET /jobs?limit=10000", None, &[200]),
    ("GET /batches?size=1000", None, &[200]),
    ("GET /sessions?size=1000", None, &[200]),
    ("DELETE /jobs/{id}", None, &[404]),
    ("DELETE /contexts/{name}/objects/{object}", None, &[404]),
    ("POST /sessions/{id}/stop", None, &[204]),
    ("POST /sessions/{id}/interrupt", None, &[200]),
    ("DELETE /sessions/{id}", None, &[200, 404]),
    ("DELETE /batches/{id}", None, &[200, 404]),
    ("DELETE /binaries/{name}", None, &[200, 404]),
    ("DELETE /contexts/{name}", None, &[200, 202, 404]),
    ("PUT /contexts?reset=reboot", None, &[200]),
];
/// The first such request stops the server.
const LEAVE: &str = "POST /cluster/leave";
const PAGES: &str = "cluster contexts contexts/sql jobs?limit=10000 jobs/{id} binaries \
                     binaries/quick data data/{name} sql?job={query} ?overview";

/// Makes large objects. Returns what stands for each placeholder of a path.
async fn objects(site: &SmallServer) -> Vec<(&'static str, String)> {
    let alice = &site.alice;
    prepare_process_context(alice).await.unwrap();
    let script = "#!/bin/sh\nx() { head -c $1 /dev/zero | tr '\\0' x; }\nx 13000000\n\
                  { printf '\"'; x 8000000; printf '\"'; } >&3\n";
    alice.upload_executable("large", script).await.unwrap();
    let config = json!({"text": "x".repeat(HASHED_BYTES - 20)});
    let job = alice
        .start_job(CONTEXT, "large", "main", &config)
        .await
        .unwrap();
    let small = alice
        .start_job(CONTEXT, "quick", "main", &config)
        .await
        .unwrap();
    alice.wait_job(&job, "FINISHED", SOON).await.unwrap();
    let file = expect(alice, Call::post("/data/file", vec![0; HASHED_BYTES]), 200)
        .await
        .json();
    let file = encode(file["result"]["filename"].as_str().unwrap());
    batch_with_log(site, 136_000).await;
    let query = query(site).await;
    let session = Session::create(alice, &json!({"conf": {"doyen.context": "sql"}}))
        .await
        .unwrap();
    for _ in 0..7 {
        session
            .run("pyspark", "print('x' * 8000000)")
            .await
            .unwrap();
    }
    vec![
        ("{id}/rows", format!("{query}/rows")),
        ("{id}/rerun", format!("{small}/rerun")),
        ("{query}", query),
        ("jobs/{id}", format!("jobs/{job}")),
        ("data/{name}", format!("data/{file}")),
        ("{name}", CONTEXT.to_owned()),
        ("{id}", "0".to_owned()),
        ("{statement}", "0".to_owned()),
        ("{object}", "none".to_owned()),
        ("{server}", "none".to_owned()),
        ("{user}", "alice".to_owned()),
    ]
}

#[tokio::test]
async fn every_route_has_a_row() {
    let site = SmallServer::start("").await;
    let routes = ROUTES.iter().map(|row| row.0.split('?').next().unwrap());
    let routes: BTreeSet<_> = routes.chain([LEAVE]).map(str::to_owned).collect();
    assert_eq!(routes, documented(&site.bob).await);
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn largest_requests_fit_256_mib() {
    let site = SmallServer::with_spark(SETTINGS).await;
    let objects = objects(&site).await;
    let epoch = site.bob.cluster().await.unwrap().epoch;
    let resolved = |path: &str| {
        objects
            .iter()
            .fold(path.to_owned(), |path, (from, to)| path.replace(from, to))
    };
    let mut failures = Vec::new();
    for page in PAGES.split(' ') {
        let call = Call::get(resolved(&format!("/console/{page}")));
        failures.extend(site.flood(&call, 64, &[200]).await);
    }
    for &(route, body, statuses) in ROUTES {
        let (method, path) = route.split_once(' ').unwrap();
        let path = if route == "POST /data/{name}" {
            "/data/new"
        } else {
            path
        };
        let mut call = Call::new(method.parse().unwrap(), resolved(path));
        if let Some((template, filler, bytes)) = body {
            call.body = filled(template, filler, bytes).into();
        }
        let call = call.header("content-type", "application/x-executable");
        failures.extend(site.flood(&call, 64, statuses).await);
    }
    assert!(failures.is_empty(), "{failures:#?}");
    site.wait_for_memory(|bytes| bytes == 0).await;
    assert_eq!(site.bob.cluster().await.unwrap().epoch, epoch);
}
