//! `doyen drain`, with real servers.

use super::{Job, assert_has, context_is, create};
use crate::health::{assert_gone, assert_named};
use doyen_support::health::Cause;
use doyen_tests::api::Api;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, cluster_with, drivers, stop_clean};
use doyen_tests::program::{Release, find_doyen};
use doyen_tests::running::{Fault, send};
use doyen_tests::wait;
use serde_json::{Value, json};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

const ENGINE: (&str, &str) = ("doyen.engine", "process");
const LOCAL: (&str, &str) = ("doyen.placement", "local");
const SUPERVISE: (&str, &str) = ("spark.driver.supervise", "true");

fn spawn(cluster: &Cluster, via: usize, line: &str) -> Child {
    Command::from(cluster.doyen_at(via, line))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// Standard output and standard error of a command that must exit with this code.
async fn doyen(cluster: &Cluster, via: usize, line: &str, code: i32) -> [String; 2] {
    let output = spawn(cluster, via, line).wait_with_output().await.unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
}

async fn get_when(api: &Api, path: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let found = wait::until(path, SOON, async || {
        let body = api
            .get(path)
            .await
            .map_err(|error| format!("{error:#}"))?
            .json();
        if is_wanted(&body) {
            Ok(body)
        } else {
            Err(body.to_string())
        }
    });
    found.await.unwrap()
}

/// Creates a context without a restart policy, and returns its server.
async fn place(api: &Api, name: &str, placement: &str) -> Value {
    let settings = [ENGINE, ("doyen.placement", placement)];
    api.create_context(name, &settings)
        .await
        .unwrap()
        .expect(&[200])
        .unwrap();
    let path = format!("/contexts/{name}");
    get_when(api, &path, |context| context["server"].is_string()).await["server"].take()
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waits_for_jobs_across_failover() {
    let mut cluster = cluster_with(2, "").await;
    let holder = cluster.holder().await.unwrap();
    let other = 1 - holder;
    let [drained, target] = [holder, other].map(|index| cluster.server(index).address());
    let api = cluster.api(other);
    create(&api, &[LOCAL, SUPERVISE]).await;
    assert_eq!(place(&api, "plain", "local").await, drained);
    let job = Job::start(&cluster, "running").await;
    job.running(1).await;

    let [_, error] = doyen(&cluster, other, "drain typo", 1).await;
    assert!(
        error.contains(&drained) && error.contains(&target),
        "{error}"
    );
    let [plan, _] = doyen(&cluster, other, &format!("drain {drained} --dry-run"), 0).await;
    assert!(
        plan.contains("is not drained") && plan.contains("no restart policy"),
        "{plan}"
    );

    let line = format!("drain {drained} --timeout 1h");
    let mut command = spawn(&cluster, other, &format!("{line} --reason kernel"));
    let mut notes = BufReader::new(command.stderr.take().unwrap()).lines();
    let progress = async {
        while !notes
            .next_line()
            .await
            .unwrap()
            .unwrap()
            .contains("running jobs: 1")
        {}
    };
    tokio::time::timeout(SOON, progress).await.unwrap();
    send(command.id().unwrap(), Fault::Terminate).unwrap();
    assert_eq!(command.wait().await.unwrap().code(), Some(130));
    assert_eq!(place(&api, "local", "local").await, target);

    cluster.kill(holder).await.unwrap();
    cluster.wait_up(&[other]).await.unwrap();
    cluster.start_server(holder).unwrap();
    cluster.wait_up(&[0, 1]).await.unwrap();
    assert_eq!(place(&api, "packed", "pack").await, target);
    assert_eq!(job.finish(&api).await["attempt"], 1);
    let moved = context_is(&api, "RUNNING", 2).await;
    assert_eq!(moved["server"], target);
    assert_eq!(
        moved["restartCause"],
        format!("Server {drained} was drained")
    );

    let [report, _] = doyen(&cluster, other, &format!("{line} --json"), 1).await;
    let report: Value = serde_json::from_str(&report).unwrap();
    let contexts = report["contexts"].as_array().unwrap().iter();
    let fates: Value = contexts
        .map(|it| (it["name"].as_str().unwrap(), it["fate"].clone()))
        .collect();
    assert_eq!(fates, json!({"plain": "stays", CONTEXT: "moved"}));
    api.delete_context("plain").await.unwrap();
    doyen(&cluster, other, &line, 0).await;
    let shown = wait::until("members shows the drain", SOON, async || {
        let [members, _] = doyen(&cluster, holder, "members", 0).await;
        members.contains("(kernel)").then_some(()).ok_or(members)
    });
    shown.await.unwrap();
    assert_named(&cluster, other, Cause::HostDrained, &drained).await;

    doyen(&cluster, other, &format!("drain {drained} --undo"), 0).await;
    get_when(&api, "/cluster", |view| view["drains"] == json!([])).await;
    assert_gone(&cluster, other, Cause::HostDrained).await;
    stop_clean(cluster, &[CONTEXT, "local", "packed"]).await;
}

/// A drained site starts nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deadline_moves_cost_no_restart() {
    let extra = "doyen.spares.p { size = 1, settings { doyen.engine = process, spark.a = b } }";
    let cluster = cluster_with(2, extra).await;
    let api = cluster.api(0);
    create(&api, &[SUPERVISE, ("doyen.restart.max-restarts", "1")]).await;
    let job = Job::start(&cluster, "stream").await;
    let mut server = String::new();
    for attempt in 1..=2 {
        job.running(attempt).await;
        let context = context_is(&api, "RUNNING", attempt).await;
        assert_ne!(context["server"], server);
        if attempt > 1 {
            doyen(&cluster, 0, &format!("drain {server} --undo"), 0).await;
        }
        context["server"].as_str().unwrap().clone_into(&mut server);
        doyen(&cluster, 0, &format!("drain {server} --timeout 0s"), 0).await;
    }
    job.running(3).await;

    let last = context_is(&api, "RUNNING", 3).await;
    let line = format!("drain {} --timeout 0s", last["server"].as_str().unwrap());
    let [table, _] = doyen(&cluster, 0, &line, 4).await;
    assert!(table.contains("no other server can take it"), "{table}");
    let adhoc = [ENGINE, ("cp", "job"), ("mainClass", "main")];
    for refused in [
        api.create_context("new", &[ENGINE]).await,
        api.submit(&adhoc, &json!({})).await,
    ] {
        let text = refused.unwrap().expect(&[503]).unwrap().result();
        assert!(text.contains("every available server is drained"), "{text}");
    }
    let only = wait::until(
        "the spare's driver has exited",
        SOON,
        async || match drivers(&cluster)[..] {
            [pid] => Ok(pid),
            ref all => Err(format!("{all:?}")),
        },
    );
    send(only.await.unwrap(), Fault::Kill).unwrap();
    context_is(&api, "RESTARTING", 4).await;
    doyen(&cluster, 0, &format!("drain {server} --undo"), 0).await;
    assert_eq!(context_is(&api, "RUNNING", 4).await["server"], server);
    assert_eq!(job.finish(&api).await["attempt"], 4);
    get_when(&api, "/spares", |pools| pools[0]["ready"] == 1).await;
    doyen(&cluster, 0, &format!("drain {server} --cordon"), 0).await;
    get_when(&api, "/spares", |pools| pools[0]["spares"] == json!([])).await;
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test]
async fn only_stated_timeout_changes_deadline() {
    let cluster = cluster_with(1, "").await;
    let deadline = async |flags: &str| {
        let line = format!("drain {}{flags}", cluster.server(0).address());
        let [text, _] = doyen(&cluster, 0, &line, 0).await;
        let (_, rest) = text.split_once("jobs may run until ").unwrap();
        rest.lines().next().unwrap().to_owned()
    };
    let first = deadline(" --timeout 8h").await;
    assert_eq!(deadline("").await, first);
    assert_eq!(deadline(" --cordon").await, first);
    assert!(deadline(" --timeout 1h").await < first);
    stop_clean(cluster, &[]).await;
}

/// The holder fails the command, and the driver is killed.
#[needs(Heavy, Release1b809747)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_holder_and_older_driver() {
    let released = Release::Commit1b809747.program().unwrap();
    let mut cluster = Fixture::servers_of(&released, 2).start().await;
    let holder = cluster.holder().await.unwrap();
    let other = 1 - holder;
    cluster.stop(other).await.unwrap();
    cluster.server_mut(other).program = find_doyen().into();
    cluster.start_server(other).unwrap();
    cluster.wait_up(&[0, 1]).await.unwrap();
    let api = cluster.api(other);
    create(&api, &[LOCAL, SUPERVISE]).await;

    let line = format!("drain {} --timeout 0s", cluster.server(holder).address());
    let [_, error] = doyen(&cluster, other, &line, 1).await;
    assert!(error.contains("NOT in effect"), "{error}");
    cluster.stop(holder).await.unwrap();
    doyen(&cluster, other, &line, 0).await;
    let moved = context_is(&api, "RUNNING", 2).await;
    assert_has(
        &moved["restartCause"],
        "was drained, and the driver was killed",
    );
    cluster.start_server(holder).unwrap();
    cluster.wait_up(&[0, 1]).await.unwrap();
    stop_clean(cluster, &[CONTEXT]).await;
}
