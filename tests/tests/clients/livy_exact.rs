//! `doyen.livy.exact`: sparklyr itself, and what Zeppelin, Hue and NiFi send and match.
//!
//! Those three do not run here. Their exchanges follow Zeppelin's `BaseLivyInterpreter` and
//! `LivySparkSQLInterpreter`, Hue's `spark_shell.py` and `livy_client.py`, and NiFi's
//! `LivySessionController` and `ExecuteSparkInteractive`.

use super::livy_sessions::{QUICK, TABLE, data, has, printed, rows};
use super::support::User;
use doyen_tests::api::Api;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{SOON, cluster_with, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::livy::{Session, expect};
use doyen_tests::services::conda;
use doyen_tests::wait;
use serde_json::{Value, json};

const EXACT: &str = "doyen.livy.exact = on\n";

/// With the headers of these clients.
async fn post(api: &Api, path: &str, body: &Value, status: u16) -> Value {
    let call = Call::post(path, format!("{body:#}"))
        .header("content-type", "application/json;charset=UTF-8")
        .header("x-requested-by", "client");
    expect(api, call, status).await.unwrap()
}

async fn list(api: &Api) -> Value {
    expect(api, Call::get("/sessions"), 200).await.unwrap()
}

/// Session 0, with the defaults of Hue's form, and two fields that its user has emptied.
async fn hue_browses_tables(api: &Api) -> Session {
    let request = json!({
        "kind": "sql", "proxyUser": "ann", "conf": {}, "jars": [""], "files": [], "pyFiles": [""],
        "archives": [], "driverMemory": "1G", "driverCores": 1, "executorMemory": "1G",
        "executorCores": 1, "queue": "default",
    });
    let session = Session::create(api, &request).await.unwrap();
    assert_eq!(rows(&session, "SHOW DATABASES").await, json!([["default"]]));
    rows(&session, "USE default").await;
    rows(&session, "CREATE TEMP VIEW t AS SELECT struct(1.5 AS n) s").await;
    assert_eq!(rows(&session, "SHOW TABLES").await[0][1], "t");
    assert_eq!(rows(&session, "DESCRIBE t").await[0][0], "s");
    let result = data(&session, "sql", "TABLE t").await["application/json"].take();
    assert_eq!(result["schema"]["fields"][0]["type"]["type"], "struct");
    let field = json!({
        "name": "n", "dataType": {"precision": 2, "scale": 1}, "nullable": false,
        "metadata": {"map": {}},
    });
    assert_eq!(
        result["data"],
        json!([[{"schema": [field], "values": [1.5]}]])
    );
    assert!(session.get("/log?from=0").await.unwrap()["log"].is_array());
    session
}

async fn zeppelin_runs_paragraphs(api: &Api, session: &Session) {
    // From 0.5.0 on, it has one session for all languages.
    let version = expect(api, Call::get("/version"), 200).await.unwrap();
    assert!(version["version"].as_str().unwrap().starts_with("0.9.0-"));
    has(
        &data(session, "spark", "spark").await,
        "org.apache.spark.sql.SparkSession",
    );
    // It cuts the cells of its table at the first line's corners.
    let code = r#"spark.sql("""SELECT 'é' AS one""").show(1000, true)"#;
    assert_eq!(
        printed(session, "spark", code).await,
        "+---+\n|one|\n+---+\n|  é|\n+---+"
    );
    let table = data(session, "spark", "%table List((1, 2))").await[TABLE].take();
    let headers = ["_1", "_2"].map(|name| json!({"name": name, "type": "BIGINT_TYPE"}));
    assert_eq!(table, json!({"headers": headers, "data": [[1, 2]]}));
    let tuples = data(session, "spark", r#"%json List(("a", 1), (2, 3))"#).await;
    assert_eq!(
        tuples,
        json!({"application/json": [{"a": 1}, {"_1": 2, "_2": 3}]})
    );
    assert_eq!(printed(session, "pyspark", "if True:\n  7").await, "7");

    let running = session
        .post("pyspark", "import time; time.sleep(600)")
        .await;
    let running = running.unwrap();
    let waiting = session.post("pyspark", "1").await.unwrap();
    session.statement_in(running, &["running"]).await.unwrap();
    for (id, status) in [(waiting, json!(null)), (running, json!("error"))] {
        session.cancel(id).await.unwrap();
        let cancelled = session.statement_in(id, &["cancelled"]).await.unwrap();
        assert_eq!(cancelled["output"]["status"], status, "{cancelled:#}");
    }
}

/// Zeppelin creates a new session only if both the statement and the session get this 404.
async fn an_expired_session_is_missing(api: &Api, request: &Value) {
    let id = post(api, "/sessions", request, 201).await["id"].take();
    // A list is no heartbeat.
    let unlisted = wait::until("the session expires", SOON, async || {
        let page = list(api).await;
        let is_gone = page["total"] == 1 && page["sessions"][1].is_null();
        is_gone.then_some(()).ok_or_else(|| page.to_string())
    });
    unlisted.await.unwrap();
    let missing = json!({"msg": format!("Session '{id}' not found.")});
    let path = format!("/sessions/{id}");
    let code = json!({"code": "1", "kind": "spark"});
    for below in ["statements", "completion", "statements/0/cancel"] {
        assert_eq!(
            post(api, &format!("{path}/{below}"), &code, 404).await,
            missing
        );
    }
    for below in ["", "/state", "/log", "/statements", "/statements/0"] {
        let reply = api.get(format!("{path}{below}")).await.unwrap();
        // Zeppelin's pattern matches a body of one line.
        assert_eq!((reply.status, reply.text()), (404, missing.to_string()));
    }
}

/// NiFi looks for its kind on the first page, and routes a flow file by whether there is `data`.
async fn nifi_uses_an_idle_session(api: &Api, conf: &Value) {
    let session = Session::create(api, &json!({"kind": "pyspark", "conf": conf})).await;
    let session = session.unwrap();
    let listed = list(api).await["sessions"][1].take();
    assert!(
        listed["state"] == "idle" && listed["kind"] == "pyspark",
        "{listed:#}"
    );
    let path = format!("/sessions/{}/statements", listed["id"]);
    for (code, data) in [
        ("4 // 2", Some(json!({"text/plain": "2"}))),
        ("1 / 0", None),
    ] {
        let id = post(api, &path, &json!({"code": code}), 201).await["id"].as_u64();
        let ended = session.statement_in(id.unwrap(), &["available"]).await;
        assert_eq!(ended.unwrap()["output"].get("data"), data.as_ref());
    }
    session.delete().await.unwrap();
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn zeppelin_hue_and_nifi() {
    let cluster = cluster_with(1, &format!("{QUICK}{EXACT}")).await;
    let api = cluster.api(0);
    let hue = hue_browses_tables(&api).await;
    // The other sessions are attached, to save their start.
    let conf = json!({"doyen.context": api.get("/contexts").await.unwrap().json()[0]});
    an_expired_session_is_missing(&api, &json!({"conf": conf, "idleTimeout": "1s"})).await;
    let request = json!({"conf": conf, "heartbeatTimeoutInSecond": 1});
    an_expired_session_is_missing(&api, &request).await;
    nifi_uses_an_idle_session(&api, &conf).await;

    let zeppelin = Session::create(&api, &json!({"kind": "shared", "conf": conf})).await;
    let zeppelin = zeppelin.unwrap();
    zeppelin_runs_paragraphs(&api, &zeppelin).await;
    // Hue's cancel ends its session, and so the context.
    post(&api, "/sessions/0/interrupt", &json!({}), 200).await;
    hue.wait_for("dead").await.unwrap();
    // With `restart_dead_session`, Zeppelin deletes the session after these words.
    let id = zeppelin.wait_for("dead").await.unwrap()["id"].take();
    let code = json!({"code": "1", "kind": "spark"});
    let refusal = post(&api, &format!("/sessions/{id}/statements"), &code, 500).await;
    has(&refusal["msg"], "Session is in state dead");
    zeppelin.delete().await.unwrap();
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Spark, Sparklyr)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sparklyr_processes_a_frame() {
    let rscript = conda::program(conda::SPARKLYR, "Rscript", &mut |_| ()).unwrap();
    let jars = rscript
        .ancestors()
        .nth(2)
        .unwrap()
        .join("lib/R/library/sparklyr/java");
    let folders = format!("doyen.livy.local-folders = [{}]", json!(jars));
    let cluster = cluster_with(1, &format!("{QUICK}{EXACT}{folders}")).await;
    let user = User::new(&[]);
    let mut command = user.script(&rscript, "sparklyr_calls.R");
    command.env("NO_PROXY", "*").arg(cluster.url(0));
    command.arg(jars.join("sparklyr-3.5-2.12.jar"));
    Background::new(command).end().await.ok();
    assert_eq!(list(&cluster.api(0)).await["total"], 0);
    stop_clean(cluster, &[]).await;
}
