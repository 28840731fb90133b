//! Callbacks of jobs, to receivers on loopback.

pub(crate) mod web;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use doyen_tests::api::{Api, encode, path};
use doyen_tests::certificates::Authority;
use doyen_tests::fixtures::{Builder, CONTEXT, Fixture, SOON, cluster_with, stop_clean};
use doyen_tests::http::{Call, Reply};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::wait;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use web::{Request, Response, WebServer};

const QUICK_RETRIES: &str = "doyen.callbacks { retry-interval = 50ms, max-retry-interval = 1s }\n";
const PROGRAM: &str = r#"#!/bin/sh
case "$1 $2" in
  "--validate invalid") echo "no input" >&2; exit 1;;
  --validate*) ;;
  fail*) exit 3;;
  wait*) sleep 600;;
  large*) printf '"%0100000d"' 7 >&3;;
  *) echo '{"n": 1.10}' >&3;;
esac
"#;

async fn prepare(api: &Api) {
    api.upload_executable("job", PROGRAM).await.unwrap();
    let settings = [("doyen.engine", "process"), ("doyen.validate", "true")];
    let created = api.create_context(CONTEXT, &settings).await.unwrap();
    created.expect(&[200]).unwrap();
}

fn submission(class: &str, url: &str) -> Call {
    let query = [
        ("cp", "job"),
        ("context", CONTEXT),
        ("mainClass", class),
        ("callbackUrl", url),
    ];
    Call::post(path("/jobs", &query), "")
}

fn id_of(reply: Reply) -> String {
    let job = reply.expect(&[202]).unwrap().json();
    job["jobId"].as_str().unwrap().to_owned()
}

async fn submit(api: &Api, class: &str, url: &str) -> String {
    id_of(api.call(submission(class, url)).await.unwrap())
}

/// Waits until the job's callback has this status.
async fn callback(api: &Api, job: &str, status: &str) -> Value {
    let found = wait::until(status, SOON, async || {
        let report = api.job(job).await.map_err(|error| format!("{error:#}"))?;
        assert!(report["callback"].is_object(), "{report}");
        match report["callback"]["status"] == status {
            true => Ok(report["callback"].clone()),
            false => Err(report["callback"].to_string()),
        }
    });
    found.await.unwrap()
}

async fn nothing_is_pending(api: &Api) {
    let none = wait::until("no pending callback", SOON, async || {
        let metrics = api.get("/metricz").await.unwrap().json();
        let pending = &metrics["doyen.callbacks"]["pending"]["value"];
        (*pending == 0).then_some(()).ok_or(pending.to_string())
    });
    none.await.unwrap();
}

/// HMAC by its definition, for keys of up to 64 bytes.
fn signature(secret: &[u8], request: &Request) -> String {
    let padded = |pad: u8| (0..64).map(move |at| secret.get(at).unwrap_or(&0) ^ pad);
    let headers = &request.headers;
    let head = format!(
        "{}.{}.",
        headers["webhook-id"], headers["webhook-timestamp"]
    );
    let inner = padded(0x36).chain(head.bytes()).chain(request.body.clone());
    let outer = padded(0x5c).chain(Sha256::digest(inner.collect::<Vec<_>>()));
    let mac = Sha256::digest(outer.collect::<Vec<_>>());
    format!("v1,{}", STANDARD.encode(mac))
}

/// Each callback is signed, and sent over TLS.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_end_is_posted_once() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path(), "ca").unwrap();
    let certificate = authority.issue("receiver").unwrap();
    let web = WebServer::start(Some(&certificate), |_, _| Response::Status(204)).await;
    let secret = [7; 32];
    let file = folder.path().join("secret");
    std::fs::write(&file, format!("whsec_{}\n", STANDARD.encode(secret))).unwrap();
    let settings = format!(
        "doyen {{ callbacks.secret-file = {file:?}, http-client.ca-file = {:?} }}",
        authority.ca_file()
    );
    let cluster = cluster_with(2, &settings).await;
    let api = cluster.api(0);
    let other = cluster.api(1);
    prepare(&api).await;

    // A repeated request makes one job and one callback, whose query arrives as it was given.
    let keyed = submission("ok", &web.url("/ok?token=a%2Bb")).header("idempotency-key", "k");
    let job = id_of(api.call(keyed.clone()).await.unwrap());
    assert_eq!(id_of(other.call(keyed).await.unwrap()), job);
    let state = callback(&other, &job, "DELIVERED").await;
    assert_eq!(state["url"], web.url("/ok"));
    assert!(state["endTime"].is_string() && state["lastError"].is_null());
    let posted = web.first("/ok?token=a%2Bb").await;
    assert_eq!(posted.json(), json!({"jobId": job, "result": {"n": 1.1}}));
    assert_eq!(posted.headers["content-type"], "application/json");
    assert_eq!(posted.headers["webhook-id"], job);

    // Encoded twice, as spark-jobserver allows.
    submit(&api, "large", &encode(&web.url("/large"))).await;
    let large = web.first("/large").await;
    assert_eq!(large.json()["result"].as_str().unwrap().len(), 100_000);
    for request in [posted, large] {
        let expected = signature(&secret, &request);
        assert_eq!(request.headers["webhook-signature"], expected);
    }

    let job = submit(&api, "fail", &web.url("/fail")).await;
    let error = api.wait_job(&job, "ERROR", SOON).await.unwrap()["result"].clone();
    let expected = json!({"jobId": job, "status": "ERROR", "result": error});
    assert_eq!(web.first("/fail").await.json(), expected);

    let job = submit(&api, "wait", &web.url("/killed")).await;
    assert_eq!(callback(&other, &job, "WAITING").await["attempts"], 0);
    api.call(Call::delete(format!("/jobs/{job}")))
        .await
        .unwrap();
    assert_eq!(web.first("/killed").await.json()["status"], "KILLED");

    let refused = api.call(submission("invalid", &web.url("/invalid"))).await;
    refused.unwrap().expect(&[400]).unwrap();
    let posted = web.first("/invalid").await.json();
    assert_eq!(posted["result"]["message"], "no input");

    let mut nowhere = submission("ok", &web.url("/never"));
    nowhere.path = nowhere.path.replace(CONTEXT, "absent");
    api.call(nowhere).await.unwrap().expect(&[404]).unwrap();
    nothing_is_pending(&api).await;
    let counts = [
        "/ok?token=a%2Bb",
        "/large",
        "/fail",
        "/killed",
        "/invalid",
        "/never",
    ]
    .map(|target| web.requests(target).len());
    assert_eq!(counts, [1, 1, 1, 1, 1, 0]);
    let job = api.start_job(CONTEXT, "job", "ok", &Value::Null).await;
    let report = api.wait_job(&job.unwrap(), "FINISHED", SOON).await.unwrap();
    assert_eq!(report.get("callback"), None);
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misbehaving_receivers_are_limited() {
    let forbidden = WebServer::start(None, |_, _| Response::Status(200)).await;
    let elsewhere = forbidden.url("/");
    let web = WebServer::start(None, move |request, earlier| match &*request.target {
        "/hangs" => Response::Silence,
        "/redirects" => Response::Redirect(elsewhere.clone()),
        "/endless" => Response::Endless,
        "/recovers" if earlier > 0 => Response::Status(200),
        _ => Response::Status(503),
    })
    .await;
    let settings = format!(
        "{QUICK_RETRIES}doyen.callbacks {{ timeout = 3s, max-attempts = 3, \
         allowed-hosts = [\"127.0.0.1:{}\"] }}",
        web.port
    );
    let cluster = cluster_with(1, &settings).await;
    let api = cluster.api(0);
    prepare(&api).await;
    let mut jobs = Vec::new();
    for (target, status, error) in [
        ("/hangs", "FAILED", "no response within 3s"),
        ("/redirects", "FAILED", "redirects are not followed"),
        ("/down?token=hunter2", "FAILED", "status 503"),
        ("/recovers", "DELIVERED", "status 503"),
        ("/endless", "DELIVERED", ""),
    ] {
        jobs.push((submit(&api, "ok", &web.url(target)).await, status, error));
    }
    for (job, status, error) in &jobs {
        let state = callback(&api, job, status).await;
        let last_error = state["lastError"].as_str().unwrap_or_default();
        assert!(last_error.contains(error), "{state}");
    }
    let counts = ["/down?token=hunter2", "/redirects"].map(|target| web.requests(target).len());
    assert_eq!(counts, [3, 1]);
    let unsigned = web.first("/redirects").await;
    assert!(!unsigned.headers.contains_key("webhook-signature"));

    for (url, status, words) in [
        (forbidden.url("/"), 400, "doyen.callbacks.allowed-hosts"),
        (web.url("/a\r\nb: c"), 400, "control characters"),
        (web.url(&"/x".repeat(1_100)), 400, "2048 bytes"),
        ("http://".to_owned(), 400, "not a URL"),
        ("file:///x".to_owned(), 500, "'http'/'https'"),
    ] {
        let reply = api.call(submission("ok", &url)).await.unwrap();
        assert!(reply.expect(&[status]).unwrap().text().contains(words));
    }
    assert!(forbidden.requests("/").is_empty());
    let listed = api.get("/jobs").await.unwrap().json();
    assert_eq!(listed.as_array().unwrap().len(), jobs.len());
    let logged = wait::until("three are logged as given up", SOON, async || {
        let mut events = cluster.events(0, 0.0);
        events.retain(|event| event.name == "callback-failed");
        (events.len() == 3)
            .then_some(())
            .ok_or(format!("{events:?}"))
    });
    logged.await.unwrap();
    assert!(!cluster.logs(10_000).contains("hunter2"));
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn survive_server_death() {
    survive(Fixture::servers(2)).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_on_postgres() {
    let postgres = Postgres::start().await.unwrap();
    let builder = Fixture::servers(2).postgres(&postgres.url(postgres.port));
    survive(builder).await;
}

async fn survive(builder: Builder) {
    let is_up = Arc::new(AtomicBool::new(false));
    let works = Arc::clone(&is_up);
    let web = WebServer::start(None, move |request, _| match &*request.target {
        _ if works.load(Ordering::SeqCst) => Response::Status(200),
        "/in-flight" => Response::Silence,
        _ => Response::Status(500),
    })
    .await;
    let mut cluster = builder
        .settings(QUICK_RETRIES)
        .settings("doyen.callbacks { timeout = 3s, max-attempts = 1000 }\n")
        .start()
        .await;
    let api = cluster.api(0);
    prepare(&api).await;
    let mut jobs = vec![submit(&api, "ok", &web.url("/retrying")).await];
    assert!(callback(&api, &jobs[0], "RETRYING").await["nextAttemptTime"].is_string());
    jobs.push(submit(&api, "wait", &web.url("/waiting")).await);
    jobs.push(submit(&api, "ok", &web.url("/in-flight")).await);
    web.first("/in-flight").await;

    // Both die, so that nothing is left in any memory, and only the other one comes back.
    cluster.kill(0).await.unwrap();
    cluster.kill(1).await.unwrap();
    is_up.store(true, Ordering::SeqCst);
    cluster.start_server(1).unwrap();
    cluster.wait_up(&[1]).await.unwrap();
    let survivor = cluster.api(1);
    // The end of its context ends the job that waits.
    survivor.delete_context(CONTEXT).await.unwrap();
    for job in &jobs {
        callback(&survivor, job, "DELIVERED").await;
    }
    assert!(web.requests("/in-flight").len() > 1);
    assert_eq!(web.requests("/waiting").len(), 1);
    nothing_is_pending(&survivor).await;
    let ended = survivor.wait_context(CONTEXT, &["FINISHED", "KILLED", "ERROR"], SOON);
    ended.await.unwrap();
    stop_clean(cluster, &[]).await;
}
