//! Livy's batches: by hand, and with Airflow's `LivyOperator` and the `livy` package behind a proxy.

use super::support::User;
use doyen_tests::api::Api;
use doyen_tests::cli::Background;
use doyen_tests::cluster::{Cluster, ThrottledCluster};
use doyen_tests::fixtures::{Fixture, SOON, cluster_with, drivers, stop_clean};
use doyen_tests::http::{Call, Reply};
use doyen_tests::needs::Need;
use doyen_tests::running::Fault;
use doyen_tests::services::haproxy::HaProxy;
use doyen_tests::services::nginx::Nginx;
use doyen_tests::services::throttle::Protocol;
use doyen_tests::{ports, wait};
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::cell::Cell;
use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

/// `GATE LINES EXIT_CODE [spark]`: counts its runs in `GATE.runs`, prints numbered lines, and waits in
/// the middle of a line until the file `GATE` exists.
const SCRIPT: &str = r#"
import os, sys, time
gate, lines, code = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
with open(gate + ".runs", "a") as runs:
    runs.write("run\n")
if sys.argv[4:] == ["spark"]:
    from pyspark.sql import SparkSession
    spark = SparkSession.builder.getOrCreate()
    print("partitions", spark.conf.get("spark.sql.shuffle.partitions"))
    spark.stop()
print("\n".join(f"line {n} of the output" for n in range(lines)))
print("a line in", end="", flush=True)
while not os.path.exists(gate):
    time.sleep(0.1)
print(" two parts")
print("no line feed", end="")
sys.exit(code)
"#;

/// A user whose folder `jobs` is listed, and holds the script.
async fn site(servers: usize) -> (Fixture, User) {
    let user = User::new(&[]);
    fs::create_dir(user.path("jobs")).unwrap();
    user.write("jobs/app.py", SCRIPT);
    let folder = user.path("jobs");
    let settings = format!("doyen.livy.local-folders = [{folder:?}]\ndoyen.max-log-size = 1m");
    (cluster_with(servers, &settings).await, user)
}

async fn post(api: &Api, batch: &Value) -> Reply {
    let call = Call::post("/batches", batch.to_string());
    api.call(call).await.unwrap()
}

/// Starts the script as a batch with the name `gate`.
async fn start(api: &Api, user: &User, gate: &str, lines: u32, code: u32) -> Reply {
    let args = json!([user.path(gate), lines, code]);
    let batch = json!({"file": user.path("jobs/app.py"), "name": gate, "args": args,
        "queue": null, "conf": {"python.paths": user.path("jobs")}});
    post(api, &batch).await.expect(&[201]).unwrap()
}

async fn get(api: &Api, path: &str) -> Value {
    let reply = api.get(format!("/batches/{path}")).await.unwrap();
    reply.expect(&[200]).unwrap().json()
}

async fn log(api: &Api, batch: &str, query: &str) -> Vec<String> {
    let page = get(api, &format!("{batch}/log?{query}")).await;
    serde_json::from_value(page["log"].clone()).unwrap()
}

async fn terminal_state(api: &Api, batch: &str) -> String {
    let ended = wait::until("the batch has ended", SOON, async || {
        let state = get(api, &format!("{batch}/state")).await;
        match state["state"].as_str().unwrap() {
            state @ ("starting" | "running") => Err(state.to_owned()),
            state => Ok(state.to_owned()),
        }
    });
    ended.await.unwrap()
}

/// The lines so far, once the last one is this.
async fn log_up_to(api: &Api, batch: &str, last: &str) -> Vec<String> {
    let found = wait::until(last, SOON, async || {
        let lines = log(api, batch, "from=0&size=-1").await;
        match lines.last().is_some_and(|line| line == last) {
            true => Ok(lines),
            false => Err(format!("{:?}", lines.last())),
        }
    });
    found.await.unwrap()
}

fn runs(user: &User, gate: &str) -> usize {
    let runs = fs::read_to_string(user.path(&format!("{gate}.runs")));
    runs.unwrap_or_default().lines().count()
}

#[tokio::test]
async fn bad_requests_get_livys_errors() {
    let (cluster, user) = site(1).await;
    let api = cluster.api(0);
    let script = user.path("jobs/app.py");
    user.write("private.py", "");
    std::os::unix::fs::symlink(user.path("private.py"), user.path("jobs/link.py")).unwrap();
    let private = user.path("private.py");
    let outside = "doyen.livy.local-folders";
    let with_conf =
        |key: &str| json!({"file": script, "conf": {key: format!("{script}, file:{private}")}});
    for (batch, error) in [
        (
            json!({"file": script, "class": "Main"}),
            "Unrecognized field \"class\"",
        ),
        (json!({"name": "n"}), "`file` is required"),
        (json!([]), "no JSON object"),
        (
            json!({"file": script, "args": "a"}),
            "`args` must be a list",
        ),
        (
            json!({"file": script, "numExecutors": -1}),
            "`numExecutors` must be",
        ),
        (json!({"file": script, "name": ""}), "`name` must have"),
        (json!({"file": "unknown.py"}), "binary unknown.py not found"),
        (json!({"file": user.path("jobs/none.py")}), "cannot be read"),
        (json!({"file": private}), outside),
        (json!({"file": user.path("jobs/../private.py")}), outside),
        (json!({"file": user.path("jobs/link.py")}), outside),
        (json!({"file": format!("local:{private}")}), outside),
        (
            json!({"file": script, "pyFiles": [format!("file://{private}")]}),
            outside,
        ),
        (with_conf("spark.files"), outside),
        (with_conf("passthrough.spark.submit.pyFiles"), outside),
        (with_conf("spark.yarn.dist.files"), outside),
        (
            json!({"file": script, "conf": {"python.paths": user.path("jobs/..")}}),
            outside,
        ),
        (
            json!({"file": script, "proxyUser": "a", "conf": {"spark.proxy.user": "b"}}),
            "leave out one",
        ),
    ] {
        let reply = post(&api, &batch).await;
        let msg = reply.json()["msg"].as_str().map(str::to_owned);
        let is_named = msg.is_some_and(|msg| msg.contains(error));
        assert!(
            reply.status == 400 && is_named,
            "{batch}: {}",
            reply.brief()
        );
    }
    assert_eq!(get(&api, "").await["total"], 0);
    assert!(drivers(&cluster).is_empty());
}

#[tokio::test]
async fn empty_list_matches_livy() {
    let cluster = cluster_with(1, "").await;
    let api = cluster.api(0);
    let keyed = Call::post("/batches", r#"{"file": "hdfs:///app.py"}"#);
    for (call, status) in [
        (keyed.header("idempotency-key", "k"), 400),
        (Call::get("/batches?from=x"), 400),
        (Call::get("/batches/0/state"), 404),
        (Call::get("/batches/99999999999/log"), 404),
        (Call::delete("/batches/nightly"), 404),
    ] {
        let reply = api.call(call).await.unwrap();
        assert!(
            reply.status == status && reply.json()["msg"].is_string(),
            "{}",
            reply.brief()
        );
    }
    assert_eq!(
        get(&api, "").await,
        json!({"from": 0, "total": 0, "sessions": []})
    );
    let version = api.get("/version").await.unwrap().json();
    assert!(version["version"].as_str() >= Some("0.5.0") && version["url"].is_null());
}

#[needs(Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lifecycle_and_line_numbers() {
    let (cluster, user) = site(1).await;
    let api = cluster.api(0);
    let created = start(&api, &user, "good", 250, 0).await;
    let mut batch = created.json();
    let location = &created.headers["location"];
    assert!(batch["log"].take().is_array() && location == "/batches/0");
    let no_urls = json!({"driverLogUrl": null, "sparkUiUrl": null, "executorLogUrls": null});
    let expected = json!({"id": 0, "name": "good", "owner": null, "proxyUser": null,
        "state": "starting", "appId": null, "appInfo": no_urls, "log": null});
    assert_eq!(batch, expected);
    user.write("bad", "");
    start(&api, &user, "bad", 100_000, 3).await;
    start(&api, &user, "endless", 1, 0).await;
    let again = post(
        &api,
        &json!({"file": user.path("jobs/app.py"), "name": "good"}),
    )
    .await;
    assert!(
        again.status == 400 && again.text().contains("Duplicate"),
        "{}",
        again.brief()
    );
    // The file was copied at the request.
    fs::remove_file(user.path("jobs/app.py")).unwrap();

    let before = log_up_to(&api, "good", "line 249 of the output").await;
    assert_eq!(
        get(&api, "0/state").await,
        json!({"id": 0, "state": "running"})
    );
    user.write("good", "");
    assert_eq!(terminal_state(&api, "good").await, "success");
    let all = log(&api, "good", "from=0&size=-1").await;
    assert_eq!(all[..before.len()], before);
    assert_eq!(all[before.len()], "a line in two parts");
    // The JVM writes on in the same stream.
    assert!(all[before.len() + 1].starts_with("no line feed"));
    assert_eq!(log(&api, "good", "").await, all[all.len() - 100..]);
    assert_eq!(log(&api, "good", "from=7&size=3").await, all[7..10]);
    assert!(log(&api, "good", "from=9999").await.is_empty());
    assert_eq!(get(&api, "good").await["log"], json!(all[all.len() - 10..]));

    assert_eq!(terminal_state(&api, "bad").await, "dead");
    check_long_log(
        &api,
        all.iter()
            .position(|line| line.starts_with("line 0 "))
            .unwrap(),
    )
    .await;

    check_deletions(&api, &user).await;
    assert_eq!((runs(&user, "good"), runs(&user, "bad")), (1, 1));
    stop_clean(cluster, &[]).await;
}

async fn check_deletions(api: &Api, user: &User) {
    log_up_to(api, "endless", "line 0 of the output").await;
    let deleted = api.call(Call::delete("/batches/2")).await.unwrap();
    assert_eq!(
        (deleted.status, deleted.json()),
        (200, json!({"msg": "deleted"}))
    );
    assert_eq!(api.get("/batches/2").await.unwrap().status, 404);
    assert_eq!(api.get("/contexts").await.unwrap().json(), json!([]));
    let page = api.get("/batches?from=1&size=5").await.unwrap().json();
    assert_eq!(
        json!([page["total"], page["sessions"][0]["name"]]),
        json!([2, "bad"])
    );

    // A batch that is deleted at once has the next id, and leaves nothing.
    user.write("jobs/app.py", SCRIPT);
    assert_eq!(start(api, user, "endless", 1, 0).await.json()["id"], 3);
    api.call(Call::delete("/batches/endless"))
        .await
        .unwrap()
        .expect(&[200])
        .unwrap();
}

/// Of 2.4 MB the beginning is dropped. `first` is the number of the script's first line.
async fn check_long_log(api: &Api, first: usize) {
    let page = get(api, "bad/log?from=0&size=-1").await;
    let lines: Vec<String> = serde_json::from_value(page["log"].clone()).unwrap();
    let from = usize::try_from(page["from"].as_u64().unwrap()).unwrap();
    assert_eq!(page["total"], from + lines.len());
    assert!(lines[0].contains("lines were dropped"), "{}", lines[0]);
    assert!(
        lines[lines.len() - 1].contains("exit code 3"),
        "{:?}",
        lines.last()
    );
    for number in from + 1..first + 100_000 {
        assert_eq!(
            lines[number - from],
            format!("line {} of the output", number - first)
        );
    }
    // Pages that begin in different segments.
    for start in (from..from + lines.len() - 100).step_by(4_999) {
        let page = log(api, "bad", &format!("from={start}")).await;
        assert_eq!(page, lines[start - from..][..100]);
    }
    assert!(log(api, "bad", "from=100").await.is_empty());
}

/// The server that has taken a batch.
async fn taker(cluster: &Cluster) -> usize {
    for index in 0..cluster.len() {
        let metrics = cluster.api(index).get("/metrics").await.unwrap().text();
        if metrics.contains("operation=\"create-batch\",code=\"201\"") {
            return index;
        }
    }
    panic!("no server has taken a batch");
}

async fn restart(cluster: &mut Cluster, index: usize) {
    cluster.start_server(index).unwrap();
    cluster.wait_up(&[0, 1, 2]).await.unwrap();
}

#[needs(Heavy, Spark, Airflow, HaProxy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn airflow_survives_a_killed_server() {
    let (mut cluster, user) = site(3).await;
    let address = (Ipv4Addr::LOCALHOST, ports::free(1).unwrap()[0]).into();
    let servers: Vec<_> = (0..3).map(|i| cluster.server(i).http_address()).collect();
    let proxy = HaProxy::start(address, &servers, cluster.path(), &mut |_| ()).await;
    let proxy = proxy.unwrap();
    let client = |client: &str, gate: &str, more: &[&str]| {
        let mut command = user.script(&Need::Airflow.python(), "livy_batch_calls.py");
        command.env("NO_PROXY", "*").env("PYTHONUNBUFFERED", "1");
        command.args([client, &format!("http://{address}")]);
        command.args([user.path("jobs/app.py"), user.path(gate)]);
        command.args(more);
        Background::new(command)
    };

    // Its server dies as soon as Airflow has the id, and the singleton holder while it runs.
    let airflow = client("airflow", "first", &["450", "0", "spark"]);
    airflow.until_it_says("Generated batch-id is 0").await;
    let killed = taker(&cluster).await;
    cluster.kill(killed).await.unwrap();
    restart(&mut cluster, killed).await;
    log_up_to(&cluster.api(killed), "0", "line 449 of the output").await;
    let killed = cluster.holder().await.unwrap();
    cluster.kill(killed).await.unwrap();
    user.write("first", "");
    let ended = airflow.end().await;
    let said = format!("{}{}", ended.ok(), ended.stderr);
    assert!(
        said.contains("batch 0 succeeded as local-") && said.contains("partitions 3"),
        "{said}"
    );
    for number in 0..450 {
        assert_eq!(
            said.matches(&format!("line {number} of the")).count(),
            1,
            "{said}"
        );
    }
    assert!(said.contains("a line in two parts") && said.contains("no line feed"));
    restart(&mut cluster, killed).await;

    // The only server that runs takes a batch and dies, so that others must do the whole launch.
    let taker = cluster.others(cluster.holder().await.unwrap())[0];
    let others = cluster.others(taker);
    for other in &others {
        cluster.fault(*other, Fault::Stop).unwrap();
    }
    user.write("second", "");
    start(&cluster.api(taker), &user, "second", 1, 0).await;
    cluster.kill(taker).await.unwrap();
    for other in &others {
        cluster.fault(*other, Fault::Continue).unwrap();
    }
    assert_eq!(
        terminal_state(&cluster.api(others[0]), "second").await,
        "success"
    );
    restart(&mut cluster, taker).await;

    user.write("third", "");
    let ended = client("livy", "third", &["300", "3"]).end().await;
    let said = ended.ok();
    assert!(said.contains("state dead") && said.contains("line 0 of") && said.contains("code 3"));
    assert_eq!(
        ["first", "second", "third"].map(|gate| runs(&user, gate)),
        [1; 3]
    );
    drop(proxy);
    stop_clean(cluster, &[]).await;
}

/// 300 clients ask for missing objects without end, and count the refusals.
async fn flood(api: &Api, call: impl Fn(u32) -> Call, refusals: &Cell<u32>) {
    let client = async |number| {
        loop {
            let reply = api.client().call_within(call(number), SOON).await.unwrap();
            if reply.status != 404 {
                refusals.set(refusals.get() + 1);
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        }
    };
    join_all((100..400).map(client)).await;
}

#[needs(Heavy, Spark, Airflow, Nginx)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn airflow_runs_once_under_overload() {
    let user = User::new(&[]);
    let builder = Fixture::servers(1).python(Need::Spark.python());
    let site = ThrottledCluster::start(builder.into_options(), Protocol::Embedded, 150)
        .await
        .unwrap();
    let api = site.cluster.api(0);
    api.upload("app.py", "text/x-python", SCRIPT).await.unwrap();
    let address = (Ipv4Addr::LOCALHOST, ports::free(1).unwrap()[0]).into();
    let servers = [site.cluster.server(0).http_address()];
    let _proxy = Nginx::start(address, &servers, site.cluster.path())
        .await
        .unwrap();
    let mut command = user.script(&Need::Airflow.python(), "livy_batch_calls.py");
    command.env("NO_PROXY", "*").env("PYTHONUNBUFFERED", "1");
    command.args(["airflow-retry", &format!("http://{address}"), "app.py"]);
    command.args([&user.path("gate"), "1", "0"]);
    let airflow = Background::new(command);
    airflow.until_it_says("Generated batch-id is 0").await;
    log_up_to(&api, "0", "line 0 of the output").await;

    // Without logins, the floods are of Airflow's own user.
    let [refused_polls, refused_stops] = [0, 0].map(Cell::new);
    let poll = |number| Call::get(format!("/batches/{number}/state"));
    let stop = |number| Call::delete(format!("/contexts/c{number}"));
    let task = async {
        let refuses = async || (refused_stops.get() > 300).then_some(()).ok_or("too few");
        wait::until("requests are refused", SOON, refuses)
            .await
            .unwrap();
        user.write("gate", "");
        airflow.end().await
    };
    let ended = tokio::select! {
        biased;
        ended = task => ended,
        () = flood(&api, poll, &refused_polls) => unreachable!(),
        () = flood(&api, stop, &refused_stops) => unreachable!(),
    };
    assert!(ended.ok().contains("batch 0 succeeded"), "{ended:?}");
    assert_eq!((runs(&user, "gate"), refused_polls.get()), (1, 0));
}
