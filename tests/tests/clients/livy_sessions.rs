//! Livy's sessions: by hand, and with sparkmagic, the `livy` package and dbt.

use super::livy_outputs;
use super::support::User;
use doyen_tests::api::Api;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{SOON, cluster_with, drivers, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::livy::{Session, expect};
use doyen_tests::needs::Need;
use doyen_tests::running::{Fault, send};
use doyen_tests::services::haproxy::HaProxy;
use doyen_tests::services::spark;
use doyen_tests::{ports, wait, wheel};
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

pub(super) const TABLE: &str = "application/vnd.livy.table.v1+json";
pub(super) const QUICK: &str = "spark.context-settings {\n  context-init-timeout = 120s\n  \
                     spark.sql.shuffle.partitions = 2\n  \
                     spark.driver.extraJavaOptions = \"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC\"\n}\n";
const NEW_DEFAULTS: &str = "doyen.defaults = 0.6\n";

async fn post(api: &Api, path: &str, body: &Value, status: u16) -> Value {
    let call = Call::post(path, body.to_string());
    expect(api, call, status).await.unwrap()
}

/// The data by MIME type of a statement that succeeds.
pub(super) async fn data(session: &Session, kind: &str, code: &str) -> Value {
    let mut output = session.run(kind, code).await.unwrap();
    assert_eq!(output["status"], "ok", "{code}: {output:#}");
    output["data"].take()
}

pub(super) async fn printed(session: &Session, kind: &str, code: &str) -> String {
    let data = data(session, kind, code).await;
    data["text/plain"].as_str().unwrap().trim().to_owned()
}

pub(super) async fn rows(session: &Session, sql: &str) -> Value {
    data(session, "sql", sql).await["application/json"]["data"].take()
}

#[track_caller]
pub(super) fn has(value: &Value, words: &str) {
    let text = value.to_string();
    assert!(text.contains(words), "no `{words}` in {value:#}");
}

#[tokio::test]
async fn bad_requests_and_failed_starts() {
    let cluster = cluster_with(1, "").await;
    let api = cluster.api(0);
    api.create_process_context("plain").await.unwrap();
    let attach = |name: &str| json!({"doyen.context": name});
    for (request, words) in [
        (json!({"kind": "sparkr"}), "runs no R"),
        (json!({"kind": "cobol"}), "Invalid kind: cobol"),
        (json!({"file": "a.py"}), "Unrecognized field"),
        (json!({"ttl": "soon"}), "`ttl` is soon"),
        (json!({"jars": [cluster.path()]}), "local-folders"),
        (json!({"pyFiles": ["nothing"]}), "binary nothing not found"),
        (json!({"conf": {"doyen.restart.policy": "always"}}), "never"),
        (json!({"conf": {"livy.rsc.sql.num-rows": -1}}), "a number"),
        (json!({"conf": attach("none")}), "none"),
        (json!({"conf": attach("plain")}), "takes no session"),
        (
            json!({"conf": attach("plain"), "queue": "q"}),
            "leave out queue",
        ),
    ] {
        has(&post(&api, "/sessions", &request, 400).await["msg"], words);
    }
    let conf = json!({"spark.home": cluster.path(), "spark.a.password": "hunter2"});
    let created = post(&api, "/sessions", &json!({"conf": conf}), 201).await;
    assert_eq!(
        (&created["id"], &created["kind"]),
        (&json!(0), &json!("shared"))
    );
    assert_eq!(
        (&created["ttl"], &created["numExecutors"]),
        (&json!(null), &json!(0))
    );
    assert!(!created.to_string().contains("hunter2"), "{created}");
    let session = Session::numbered(&api, 0);
    has(
        &session.wait_for("dead").await.unwrap()["log"],
        "spark.home",
    );
    let code = json!({"code": "1", "kind": "sql"});
    has(
        &post(&api, "/sessions/0/statements", &code, 400).await,
        "is dead",
    );
    has(
        &post(&api, "/sessions/0/run-job", &code, 400).await,
        "job API",
    );
    has(
        &post(&api, "/sessions/1/statements", &code, 404).await,
        "not found",
    );
    stop_clean(cluster, &["plain"]).await;
}

/// They are posted at once and at two servers, and run one by one in the order of their ids.
async fn many_statements_keep_their_order(sessions: &[Session; 2], user: &User) {
    let gate = user.path("gate");
    let code = format!("order = []\nwhile not os.path.exists({gate:?}): time.sleep(0.01)");
    let first = sessions[0].post("pyspark", &code).await.unwrap();
    let codes: Vec<String> = (0..200).map(|n| format!("order.append({n})")).collect();
    let posts = codes
        .iter()
        .zip(sessions.iter().cycle())
        .map(|(code, at)| at.post("python", code));
    let ids: Vec<u64> = join_all(posts)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    let skipped = ids.iter().position(|id| *id == first + 150).unwrap();
    sessions[1].cancel(first + 150).await.unwrap();
    assert_eq!(sessions[1].get("/state").await.unwrap()["state"], "busy");
    user.write("gate", "");
    let mut order: Vec<usize> = (0..200).filter(|n| *n != skipped).collect();
    order.sort_by_key(|n| ids[*n]);
    let output = sessions[1].run("pyspark", "%json order").await.unwrap();
    assert_eq!(output["data"]["application/json"], json!(order));
    assert_eq!(output["execution_count"], first + 201);
    let page = sessions[0]
        .get("/statements?order=desc&from=51&size=20")
        .await;
    let statements = page.unwrap()["statements"].clone();
    assert_eq!(statements[0]["state"], "cancelled", "{statements:#}");
    assert_eq!(statements[19]["id"], first + 131);
}

/// The cancels come later and later, until one meets the process while it attaches to Spark.
async fn a_cancel_spares_a_python_that_starts(session: &Session) {
    for round in 0..6 {
        let long = session
            .post("pyspark", "import time; time.sleep(600)")
            .await;
        let long = long.unwrap();
        tokio::time::sleep(Duration::from_millis(100 * round)).await;
        session.cancel(long).await.unwrap();
        let ended = session
            .statement_in(long, &["cancelled", "available"])
            .await;
        assert_eq!(ended.unwrap()["output"], json!(null));
    }
}

async fn a_cancel_keeps_the_session(session: &Session) {
    let long = session.post("pyspark", "time.sleep(600)").await.unwrap();
    session.statement_in(long, &["running"]).await.unwrap();
    session.cancel(long).await.unwrap();
    session.statement_in(long, &["cancelled"]).await.unwrap();
    // A cancel that races with the end hits its own statement, or none.
    for round in 0..10 {
        let code = format!("time.sleep({round} / 200)");
        let short = session.post("pyspark", &code).await.unwrap();
        session.cancel(short).await.unwrap();
        let next = session.run("pyspark", "time.sleep(0.02); len(order)").await;
        assert_eq!(next.unwrap()["data"]["text/plain"], "199");
    }
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_order_and_interpreter_death() {
    let user = User::new(&[]);
    user.write("helper.py", "def add(n): return n + 40");
    user.write("my table.txt", "a table");
    let packed = wheel::zip(&[("inner.txt".to_owned(), b"packed".to_vec())]);
    user.write("data.zip", packed.unwrap());
    let folders = format!("doyen.livy.local-folders = [{:?}]", user.path(""));
    let cluster = cluster_with(2, &format!("{QUICK}{folders}")).await;
    let api = cluster.api(0);
    let request = json!({
        "kind": "pyspark", "name": "notes", "driverMemory": "600m",
        "pyFiles": [user.path("helper.py")], "files": [user.path("my table.txt")],
        "archives": [user.path("data.zip#data")], "conf": {"livy.rsc.sql.num-rows": 2},
    });
    let own = Session::create(&api, &request).await.unwrap();
    let sessions = [own, Session::numbered(&cluster.api(1), 0)];
    let [session, _] = &sessions;
    a_cancel_spares_a_python_that_starts(session).await;
    let code = "import helper, os, time\nfrom pyspark import SparkFiles\n\
                read = lambda name: open(SparkFiles.get(name)).read()\n\
                work = lambda n: (helper.add(n), read('my table.txt'), read('data/inner.txt'))\n\
                sc.parallelize([2], 1).map(work).first(), sc.getConf().get('spark.driver.memory')";
    let output = session.run("pyspark", code).await.unwrap();
    let expected = "((42, 'a table', 'packed'), '600m')";
    assert_eq!(output["data"]["text/plain"], expected, "{output:#}");
    let long = format!("print('{}')", "x".repeat(20_000));
    let output = session.run("pyspark", &long).await.unwrap();
    assert_eq!(output["data"]["text/plain"].as_str().unwrap().len(), 20_000);
    let rows = session.run("sql", "VALUES 1, 2, 3").await.unwrap();
    assert_eq!(rows["data"]["application/json"]["data"], json!([[1], [2]]));
    assert_eq!(rows["truncated"], true);
    let completion = json!({"code": "helper.a + 1", "cursor": 8});
    let found = post(&api, "/sessions/notes/completion", &completion, 200).await;
    assert_eq!(found["candidates"], json!(["add"]));
    many_statements_keep_their_order(&sessions, &user).await;
    a_cancel_keeps_the_session(session).await;
    livy_outputs::sql_loses_no_value(session).await;
    livy_outputs::python_prints_what_clients_parse(session).await;

    let context = api.get("/contexts").await.unwrap().json()[0].clone();
    let request = json!({"conf": {"doyen.context": context}, "idleTimeout": "3s"});
    let attached = Session::create(&api, &request).await.unwrap();
    let process = attached
        .run("pyspark", "\u{feff}import os; print(os.getpid())")
        .await;
    let process = process.unwrap()["data"]["text/plain"].clone();
    has(
        &attached.wait_for("dead").await.unwrap()["log"],
        "idle timeout",
    );
    // A stop returns once the session is released; its statements outlive that.
    let stopped = api.call(Call::post("/sessions/1/stop", "")).await;
    stopped.unwrap().expect(&[204]).unwrap();
    let kept = attached.get("/statements/0").await.unwrap();
    assert_eq!(kept["output"]["data"]["text/plain"], process, "{kept:#}");
    let code = format!("while os.path.exists('/proc/' + {process}): time.sleep(0.05)");
    assert_eq!(session.run("pyspark", &code).await.unwrap()["status"], "ok");

    let last = session.run("pyspark", "os._exit(7)").await.unwrap();
    assert_eq!(last["ename"], "doyen.SessionLost", "{last:#}");
    has(&session.wait_for("dead").await.unwrap()["log"], "code 7");
    let log = session.get("/log?from=0&size=-1").await.unwrap();
    has(&log, "more than 2 rows");
    session.delete().await.unwrap();
    assert_eq!(api.get("/sessions/0").await.unwrap().status, 404);
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Spark, Notebook, HaProxy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notebook_survives_killed_servers() {
    let mut cluster = cluster_with(3, &format!("{QUICK}{NEW_DEFAULTS}")).await;
    let user = User::new(&[]);
    let address = (Ipv4Addr::LOCALHOST, ports::free(1).unwrap()[0]).into();
    let servers: Vec<_> = (0..3).map(|i| cluster.server(i).http_address()).collect();
    let proxy = HaProxy::start(address, &servers, cluster.path(), &mut |_| ()).await;
    let proxy = proxy.unwrap();
    let mut command = user.script(&Need::Notebook.python(), "notebook_cells.py");
    command
        .env("NO_PROXY", "*")
        .arg(format!("http://{address}"));
    command.arg(spark::home(&Need::Spark.python()).unwrap());
    let notebook = Background::new(command);

    // The proxy gives each server a share of the notebook's requests.
    notebook.until_it_says("between-cells\n").await;
    let killed = cluster.holder().await.unwrap();
    cluster.kill(killed).await.unwrap();
    user.write("between-cells", "");
    let begun = async || fs::read(user.path("begun")).map_err(|error| error.to_string());
    wait::until("the long cell runs", SOON, begun)
        .await
        .unwrap();
    cluster.start_server(killed).unwrap();
    cluster.wait_up(&[0, 1, 2]).await.unwrap();
    let killed = cluster.holder().await.unwrap();
    cluster.kill(killed).await.unwrap();
    user.write("in-a-cell", "");

    notebook.until_it_says("driver\n").await;
    send(drivers(&cluster)[0], Fault::Kill).unwrap();
    let session = Session::numbered(&cluster.api(cluster.others(killed)[0]), 0);
    has(&session.wait_for("dead").await.unwrap()["log"], "has ended");
    user.write("driver", "");
    notebook.end().await.ok();
    drop(proxy);
    let left = cluster.stop_all().await.unwrap();
    assert!(left.is_empty(), "left over: {left:?}");
}

const PROJECT: [(&str, &str); 4] = [
    (
        "dbt_project.yml",
        "name: shop\nprofile: shop\nseeds: {+file_format: parquet}\n\
         models: {+materialized: table, +file_format: parquet}\n",
    ),
    ("seeds/orders.csv", "customer,amount\nann,3\nbob,4\nann,5\n"),
    (
        "models/totals.sql",
        "select customer, sum(amount) as total from {{ ref('orders') }} group by customer",
    ),
    (
        "models/totals.yml",
        "models: [{name: totals, columns: [{name: customer, data_tests: [unique]}]}]",
    ),
];

#[needs(Heavy, Spark, Dbt)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dbt_builds_a_project() {
    let cluster = cluster_with(1, &format!("{QUICK}{NEW_DEFAULTS}")).await;
    let user = User::new(&[]);
    for folder in ["seeds", "models"] {
        fs::create_dir(user.path(folder)).unwrap();
    }
    for (name, text) in PROJECT {
        user.write(name, text);
    }
    let output = json!({
        "type": "fabricspark", "method": "livy", "livy_mode": "local", "livy_url": cluster.url(0),
        "schema": "shop", "lakehouse": "shop", "spark_config": {"name": "dbt"}, "threads": 2,
        "poll_wait": 1, "poll_statement_wait": 0.1,
    });
    let profiles = json!({"shop": {"target": "doyen", "outputs": {"doyen": output}}});
    user.write("profiles.yml", profiles.to_string());
    let mut dbt = user.command(&Need::Dbt.python().with_file_name("dbt"));
    dbt.env("DO_NOT_TRACK", "1").env("NO_PROXY", "*");
    dbt.args(["build", "--profiles-dir", ".", "--no-use-colors"]);
    let ended = Background::new(dbt).end().await;
    assert!(ended.ok().contains("PASS=3 WARN=0 ERROR=0"), "{ended:?}");

    // The adapter keeps its session for the next run.
    let session = Session::numbered(&cluster.api(0), 0);
    let rows = session
        .run("sql", "SELECT * FROM shop.totals ORDER BY 1")
        .await;
    let rows = rows.unwrap()["data"]["application/json"]["data"].clone();
    assert_eq!(rows, json!([["ann", 8], ["bob", 4]]));
    session.delete().await.unwrap();
    stop_clean(cluster, &[]).await;
}
