//! Quotas on every route, at two servers, and the order of a queue.

use super::support::{client_output, start_server};
use doyen_tests::api::{Api, encode, path};
use doyen_tests::cli::Run;
use doyen_tests::fixtures::{Builder, Fixture, SOON, TokenFile, executable, stop_clean};
use doyen_tests::http::{Call, Reply};
use doyen_tests::jvm::JobApi;
use doyen_tests::livy::Session;
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::{cli, wait};
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

const SHARED: &str = "doyen.engine = process, spark.contexts.shared {}\n\
    spark.jobserver.max-jobs-per-context = 1, doyen.max-queued-jobs-per-context = 500\n";

/// A user's clients of both servers.
struct User {
    token: String,
    at: [Api; 2],
}

/// Two servers that know the role `etl`. `admin` has uploaded the binaries `long` and `quick`.
async fn start(settings: &str) -> Fixture {
    start_with(Fixture::servers(2), settings).await
}

async fn start_with(builder: Builder, settings: &str) -> Fixture {
    let common = "doyen.access.roles.etl = [], doyen.access.protect-metrics = off";
    let builder = builder.login("admin").settings(common).settings(settings);
    let site = builder.start().await;
    for name in ["long", "quick"] {
        let content = executable(&format!("{name}_job")).unwrap();
        site.api(0).upload_executable(name, content).await.unwrap();
    }
    site
}

fn member_of_etl(site: &Fixture, name: &str) -> User {
    let rights = ["binaries", "contexts", "data", "jobs"];
    let token = site.tokens().add_with_roles(name, &rights, &["etl"]);
    let at = [0, 1].map(|server| site.bearer_at(server, &token));
    User { token, at }
}

async fn wait_for_shared(site: &Fixture) {
    let admin = site.api(0);
    let running = admin.wait_context("shared", &["RUNNING"], SOON);
    running.await.unwrap();
}

/// Kills each server in turn, and starts it with these further settings.
async fn restart_with(site: &mut Fixture, settings: &str) {
    for server in 0..2 {
        site.configure(server, settings);
        site.kill(server).await.unwrap();
        site.start_server(server).unwrap();
        site.wait_up(&[0, 1]).await.unwrap();
    }
}

async fn stop(site: Fixture) {
    let names: Vec<String> = serde_json::from_value(get(&site.api(0), "/contexts").await).unwrap();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    stop_clean(site, &names).await;
}

async fn get(api: &Api, path: &str) -> Value {
    api.get(path).await.unwrap().expect(&[200]).unwrap().json()
}

async fn send(api: &Api, call: Call) -> Reply {
    api.call(call).await.unwrap()
}

fn job(binary: &str, context: Option<&str>) -> Call {
    let mut query = vec![("cp", binary), ("mainClass", binary)];
    query.extend(context.map(|name| ("context", name)));
    Call::post(path("/jobs", &query), r#"{"seconds": 3600}"#)
}

fn script(name: &str, bytes: usize) -> Call {
    let head = format!("#!/bin/sh\n# {name}");
    let padding = "#".repeat(bytes.saturating_sub(head.len()));
    let content = head + &padding;
    Call::post(format!("/binaries/{name}"), content)
        .header("content-type", "application/x-executable")
}

fn id_of(reply: Reply) -> String {
    let job = reply.expect(&[202]).unwrap().json();
    job["jobId"].as_str().unwrap().to_owned()
}

async fn delete(api: &Api, path: String) {
    send(api, Call::delete(path)).await.expect(&[200]).unwrap();
}

#[track_caller]
fn assert_refused(reply: &Reply, reason: &str) {
    let is_refused = reply.status == 409 && reply.text().contains(reason);
    assert!(is_refused, "no 409 for `{reason}`: {}", reply.brief());
}

/// Sends `count` requests at once, of both users to both servers. Returns those that were not refused.
async fn race(
    users: [&User; 2],
    count: usize,
    call: impl Fn(usize) -> Call,
    reason: &str,
) -> Vec<Reply> {
    let sent = (0..count).map(|n| send(&users[n % 2].at[n / 2 % 2], call(n)));
    let replies = join_all(sent).await.into_iter();
    let (taken, refused): (Vec<_>, Vec<_>) = replies.partition(|reply| reply.status < 300);
    refused
        .iter()
        .for_each(|reply| assert_refused(reply, reason));
    taken
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_quota_is_exact_across_servers() {
    let quotas = "doyen.quotas.roles.etl { contexts = 1, jobs = 60, bytes = 1 kB }";
    let site = start(&format!("{SHARED}{quotas}")).await;
    let ann = member_of_etl(&site, "ann");
    let bob = member_of_etl(&site, "bob");
    let users = [&ann, &bob];
    let admin = site.api(1);
    wait_for_shared(&site).await;

    let create = |n| Call::post(format!("/contexts/c{n}"), "");
    let full = "role etl uses 1 of a quota of 1 contexts";
    assert_eq!(race(users, 8, create, full).await.len(), 1);
    let upload = |n: usize| match n % 3 {
        0 => script(&format!("b{n}"), 300),
        1 => Call::post("/data/f", format!("{n:300}")),
        _ => Call::post("/applications/files/f", format!("{n:300}")),
    };
    let full = "role etl uses 900 B of a quota of 1000 B for uploads, and this one needs at least \
        300 B: delete binaries or data files";
    assert_eq!(race(users, 12, upload, full).await.len(), 3);
    let submit = |_| job("long", Some("shared"));
    let full = "role etl uses 60 of a quota of 60 running and queued jobs";
    let mut jobs = race(users, 80, submit, full).await;
    assert_eq!(jobs.len(), 60);

    // The driver ends the job, and knows nothing of quotas.
    delete(&admin, format!("/jobs/{}", id_of(jobs.remove(0)))).await;
    let keyed = || job("long", Some("shared")).header("idempotency-key", "last");
    let retries = join_all([0, 1, 0, 1].map(|server| send(&ann.at[server], keyed()))).await;
    let ids: Vec<String> = retries.into_iter().map(id_of).collect();
    assert_eq!(ids, vec![id_of(send(&ann.at[1], keyed()).await); 4]);
    assert_refused(&send(&bob.at[0], submit(0)).await, full);

    let role = json!({
        "kind": "role", "name": "etl", "contexts": {"used": 1, "limit": 1},
        "jobs": {"used": 60, "limit": 60}, "bytes": {"used": 900, "limit": 1000},
    });
    let own = get(&bob.at[0], "/quotas").await;
    assert_eq!((&own[0]["name"], &own[1]), (&json!("bob"), &role));
    assert_eq!(own[0]["jobs"]["limit"], Value::Null);
    let all = get(&admin, "/quotas").await;
    let names: Vec<&Value> = all
        .as_array()
        .unwrap()
        .iter()
        .map(|quota| &quota["name"])
        .collect();
    assert_eq!(
        json!(names),
        json!(["admin", "ann", "anonymous", "bob", "etl"])
    );
    let metrics = admin.get("/metrics").await.unwrap().text();
    assert!(metrics.contains("doyen_quota_highest_use_ratio{resource=\"bytes\"} 0.9\n"));
    assert!(!metrics.contains("doyen_quota_refusals_total{resource=\"contexts\"} 0\n"));
    stop(site).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lowered_quota_refuses_but_ends_nothing() {
    let mut site = start(SHARED).await;
    let ann = member_of_etl(&site, "ann");
    let api = &ann.at[1];
    let mut jobs = Vec::new();
    for name in ["a", "b"] {
        api.create_process_context(name).await.unwrap();
        jobs.push(id_of(send(api, job("long", Some(name))).await));
    }
    send(api, script("big.py", 600))
        .await
        .expect(&[201])
        .unwrap();
    let quotas = "doyen.quotas { default { contexts = 9, jobs = 1, bytes = 500 B }\n\
        users.ann.contexts = 1, users.admin.bytes = unlimited }";
    restart_with(&mut site, quotas).await;

    let contexts = "user ann uses 2 of a quota of 1 contexts";
    let running = "user ann uses 2 of a quota of 1 running and queued jobs";
    let bytes = "user ann uses 600 B of a quota of 500 B for uploads";
    let never = "at least 2.00 KiB: ask an administrator for a higher limit";
    let shared = r#"{"file": "big.py", "context": "a"}"#;
    let own = r#"{"file": "big.py"}"#;
    for (call, reason) in [
        (Call::post("/contexts/c", ""), contexts),
        (job("quick", None), contexts),
        (Call::post("/batches", own), contexts),
        (Call::post("/sessions", "{}"), contexts),
        (Call::post("/applications", own), contexts),
        (job("quick", Some("a")), running),
        (Call::post("/applications", shared), running),
        (
            Call::post("/contexts/a/sql", r#"{"sql": "select 1"}"#),
            running,
        ),
        (Call::post(format!("/jobs/{}/rerun", jobs[0]), ""), running),
        (script("small", 30), bytes),
        (Call::post("/data/f", "x"), bytes),
        (Call::post("/data/f", "x".repeat(2_048)), never),
        (Call::post("/applications/files/f", "x"), bytes),
    ] {
        assert_refused(&send(api, call).await, reason);
    }
    assert_eq!(api.create_context("a", &[]).await.unwrap().status, 400);
    assert_refused_before_its_body(&site, &ann);
    assert_clients_report_it(&site, &ann);
    for id in &jobs {
        assert_eq!(api.job(id).await.unwrap()["status"], "RUNNING");
    }

    delete(api, "/binaries/big.py".to_owned()).await;
    send(api, script("b", 500)).await.expect(&[201]).unwrap();
    send(api, script("b", 500)).await.expect(&[201]).unwrap();
    for name in ["a", "b"] {
        delete(api, format!("/contexts/{name}")).await;
    }
    id_of(send(api, job("long", None)).await);
    stop(site).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_waits_for_stopping_context() {
    let site = start("doyen.engine = process, doyen.quotas.default.contexts = 1").await;
    let ann = member_of_etl(&site, "ann");
    let run = async |server: usize| {
        let call = Call::post("/jobs?cp=quick&mainClass=quick&sync=true", "");
        send(&ann.at[server], call).await.expect(&[200]).unwrap();
    };
    for number in 0..10 {
        run(number % 2).await;
    }
    let session = Call::post("/sessions", r#"{"conf": {"spark.home": "/nonexistent"}}"#);
    send(&ann.at[0], session).await.expect(&[201]).unwrap();
    delete(&ann.at[0], "/sessions/0".to_owned()).await;
    run(0).await;
    id_of(send(&ann.at[1], job("long", None)).await);
    let second = send(&ann.at[0], job("long", None)).await;
    assert_refused(&second, "user ann uses 1 of a quota of 1 contexts");
    stop(site).await;
}

/// One server with this quota for everybody, and a user with all permissions.
async fn with_bytes(tokens: &TokenFile, bytes: &str) -> (Fixture, Api) {
    let token = tokens.add("ann", &["*"]);
    let settings = format!("{}doyen.quotas.default.bytes = {bytes}", tokens.settings());
    let server = start_server(&settings).await;
    let ann = server.bearer(&token);
    (server, ann)
}

#[tokio::test]
async fn deleted_uploads_cannot_fill_store() {
    let tokens = TokenFile::new();
    let (server, ann) = with_bytes(&tokens, "500 kB").await;
    for number in 0..10 {
        let name = format!("b{number}");
        let reply = send(&ann, script(&name, 400_000)).await;
        if number < 2 {
            reply.expect(&[201]).unwrap();
            delete(&ann, format!("/binaries/{name}")).await;
        } else {
            assert_refused(&reply, "user ann has uploaded 781.25 KiB in the last day");
            assert_refused(&reply, "there is room for this one from 20");
            let line = server.last_audited();
            assert_eq!(line["outcome"], "refused");
            assert_eq!(line["reason"], reply.json()["result"]);
        }
        let stored = send(&ann, Call::post("/data/f", vec![number; 400_000])).await;
        let stored = stored.expect(&[200]).unwrap().json();
        let name = encode(stored["result"]["filename"].as_str().unwrap());
        delete(&ann, format!("/data/{name}")).await;
    }
    assert_eq!(files_of_size(&server.data_dir(), 400_000), 2);
}

fn files_of_size(folder: &Path, bytes: u64) -> usize {
    let entries = fs::read_dir(folder).unwrap().flatten();
    let count = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => files_of_size(&entry.path(), bytes),
        found => usize::from(found.is_ok_and(|found| found.len() == bytes)),
    };
    entries.map(count).sum()
}

#[tokio::test]
async fn replacing_version_needs_only_the_difference() {
    let tokens = TokenFile::new();
    let (_server, ann) = with_bytes(&tokens, "5000 B").await;
    let upload = async |name: &str, number: usize, bytes: usize| {
        let mut call = script(name, 0);
        call.body = script(&number.to_string(), bytes).body;
        send(&ann, call).await
    };
    // The first two versions have the same content.
    for number in [0].into_iter().chain(0..49) {
        upload("b", number, 100).await.expect(&[201]).unwrap();
    }
    upload("other", 100, 100).await.expect(&[201]).unwrap();
    let full = "user ann uses 4.88 KiB of a quota of 4.88 KiB";
    assert_refused(&upload("b", 101, 100).await, full);
    upload("b", 48, 100).await.expect(&[201]).unwrap();
    assert_refused(&upload("b", 101, 101).await, full);
    assert_refused(&upload("other", 101, 100).await, full);
    upload("b", 101, 99).await.expect(&[201]).unwrap();
    upload("b", 102, 101).await.expect(&[201]).unwrap();
    assert_eq!(get(&ann, "/quotas").await[0]["bytes"]["used"], 5_000);
}

const PYTHON_FILES: &str = "\
import doyen_client
client = doyen_client.Client()
[file] = client.application_files()
client.delete_application_file(file.sha256)
print(file.size, client.application_files())";

#[tokio::test]
async fn application_files_are_listed_and_deleted() {
    let tokens = TokenFile::new();
    let (server, ann) = with_bytes(&tokens, "1 kB").await;
    let bob = server.bearer(&tokens.add("bob", &["*"]));
    let file = |byte: u8| Call::post("/applications/files/f", vec![byte; 600]);
    let stored = send(&ann, file(1)).await.expect(&[201]).unwrap().json();
    assert_refused(&send(&ann, file(2)).await, "user ann uses 600 B");
    let listed = get(&ann, "/applications/files").await;
    let sha256 = listed[0]["sha256"].as_str().unwrap();
    assert_eq!(stored["file"], format!("upload:{sha256}/f"));
    assert_eq!(get(&bob, "/applications/files").await, json!([]));
    let deletion = || Call::delete(format!("/applications/files?sha256={sha256}"));
    assert_eq!(send(&bob, deletion()).await.status, 404);

    let token = tokens.add("ann", &["*"]);
    let shown = client_output(&server, &token, find_doyen(), &["application-files"]);
    assert!(shown.contains(sha256) && shown.contains("600 B"), "{shown}");
    client_output(
        &server,
        &token,
        find_doyen(),
        &["application-files", "delete", sha256],
    );
    assert_eq!(send(&ann, deletion()).await.status, 404);
    send(&ann, file(2)).await.expect(&[201]).unwrap();
    let shown = client_output(&server, &token, "python3", &["-Bc", PYTHON_FILES]);
    assert_eq!(shown, "600 []\n");
}

fn assert_refused_before_its_body(site: &Fixture, user: &User) {
    let address = site.server(0).http_address();
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!(
        "POST /data/f HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {}\r\n\
         Expect: 100-continue\r\nContent-Length: 5000000\r\n\r\n",
        user.token
    );
    stream.write_all(head.as_bytes()).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    let mut status = [0; 12];
    stream.read_exact(&mut status).unwrap();
    assert_eq!(String::from_utf8_lossy(&status), "HTTP/1.1 409");
}

const PYTHON: &str = "\
import doyen_client
client = doyen_client.Client()
print(client.quotas()[0].contexts)
try:
    client.create_context('c')
except doyen_client.QuotaExceededError as error:
    print(error.status)";

/// Both clients show the use, and give up at a refusal.
fn assert_clients_report_it(site: &Fixture, user: &User) {
    let token = site.path().join("token");
    fs::write(&token, &user.token).unwrap();
    let urls = [0, 1].map(|server| site.url(server));
    let run = |line| {
        let mut command = cli::doyen(line);
        command.env("DOYEN_URL", urls.join(","));
        command.arg("--token-file").arg(&token).run()
    };
    let shown = run("quotas").stdout;
    assert!(
        shown.contains("2 of 1") && shown.contains("600 B of 500 B"),
        "{shown}"
    );
    run("contexts create c").fails(1, "QUOTA EXCEEDED: user ann uses 2");
    let mut python = Command::new("python3");
    python
        .args(["-Bc", PYTHON])
        .env("DOYEN_URL", urls.join(","));
    python.env("PYTHONPATH", root().join("server/clients/python"));
    let ended = python.env("DOYEN_TOKEN", &user.token).output().unwrap();
    assert_eq!(ended.stdout, b"Usage(used=2, limit=1)\n409\n", "{ended:?}");
}

#[tokio::test]
async fn users_take_turns_without_quota() {
    let site = start(SHARED).await;
    let ann = member_of_etl(&site, "ann");
    let bob = member_of_etl(&site, "bob");
    wait_for_shared(&site).await;
    let mut ids = Vec::new();
    for user in [&ann, &ann, &ann, &bob, &bob] {
        ids.push(id_of(send(&user.at[0], job("long", Some("shared"))).await));
    }
    let admin = site.api(0);
    for next in [0, 3, 1, 4, 2] {
        let running = wait::until("a job runs", SOON, async || {
            let jobs = get(&admin, "/jobs?status=RUNNING").await;
            jobs[0]["jobId"]
                .as_str()
                .map(str::to_owned)
                .ok_or_else(|| "none".to_owned())
        });
        assert_eq!(running.await.unwrap(), ids[next], "{ids:?}");
        delete(&admin, format!("/jobs/{}", ids[next])).await;
    }
    stop(site).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_statements_count_as_jobs() {
    let builder = Fixture::servers(2).python(Need::Spark.python());
    JobApi::install(find_doyen(), &Need::Spark.python()).unwrap();
    let site = start_with(builder, "doyen.quotas.default { jobs = 2, contexts = 1 }").await;
    let ann = member_of_etl(&site, "ann");
    let request = json!({"kind": "pyspark"});
    let session = Session::create(&ann.at[0], &request).await.unwrap();
    let sleep = "import time; time.sleep(3600)";
    session.post("pyspark", sleep).await.unwrap();
    let waiting = session.post("pyspark", "1").await.unwrap();
    let full = r#"{"msg":"user ann uses 2 of a quota of 2 running and queued jobs"#;
    for (route, body) in [
        ("statements", r#"{"code": "a"}"#),
        ("completion", r#"{"code": "a", "cursor": 1}"#),
    ] {
        let post = Call::post(format!("/sessions/0/{route}"), body);
        assert_refused(&send(&ann.at[1], post).await, full);
    }
    let second = send(&ann.at[1], Call::post("/sessions", "{}")).await;
    assert_refused(&second, "1 of a quota of 1 contexts");
    session.cancel(waiting).await.unwrap();
    session.post("pyspark", "2").await.unwrap();
    session.delete().await.unwrap();
    stop(site).await;
}

/// Whether `doyen config check` accepts these settings, and its output.
fn check_config(settings: &str) -> (bool, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, settings).unwrap();
    let checked = cli::doyen("config check --json --config")
        .arg(file.path())
        .run();
    (checked.is_ok(), checked.text())
}

#[test]
fn ineffective_quota_is_reported() {
    let tokens = TokenFile::new();
    tokens.add("ann", &["jobs"]);
    let check = |quota| check_config(&format!("{}doyen.{quota}.jobs = 1", tokens.settings()));
    for (quota, is_valid, expected) in [
        ("quotas.users.Ann", true, "no user Ann; did you mean ann?"),
        ("quotas.users.anne", true, "a quota applies to nobody"),
        ("quota.default", false, "expected doyen.quotas.default"),
    ] {
        let (passes, said) = check(quota);
        assert!(passes == is_valid && said.contains(expected), "{said}");
    }
    let (passes, said) = check("quotas.users.ann");
    assert!(passes && !said.contains("applies to nobody"), "{said}");
}

#[test]
fn wrong_quota_is_explained() {
    let tokens = TokenFile::new();
    let login = tokens.settings() + "doyen.access.roles.etl = []\n";
    let login = login.as_str();
    for (login, quota, expected) in [
        ("", "default.jobs = 1", "quotas need authentication"),
        (
            login,
            "roles.ETL.jobs = 1",
            "no role ETL; did you mean etl?",
        ),
        (
            login,
            "default.bytes = 1000",
            "found `1000`, expected a size with a unit",
        ),
        (
            login,
            "default.bytes = -5 GiB",
            "found `-5 GiB`, expected a size",
        ),
        (
            login,
            "users.ann.jobs = -1",
            "ann: jobs: found `-1`, expected a whole number",
        ),
        (
            login,
            "users.ann.lee.jobs = 1",
            "quote a name that has dots",
        ),
        (login, "users.anonymous.jobs = 1", "is reserved"),
        (login, "users.ann = 3", "expected an object"),
        (
            login,
            "user.ann.jobs = 1",
            "unknown key: expected doyen.quotas.default",
        ),
    ] {
        let (passes, said) = check_config(&format!("{login}doyen.quotas.{quota}"));
        assert!(!passes && said.contains(expected), "{quota}: {said}");
    }
}
