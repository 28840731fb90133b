//! Warm spares with real Spark.

use super::{get, id, ids, pool_when};
use doyen_tests::fixtures::Fixture;
use doyen_tests::http::Call;
use doyen_tests::jvm::JobApi;
use doyen_tests::livy::Session;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use serde_json::json;
use std::time::Duration;

const START_WITHIN: Duration = Duration::from_secs(180);
const PYTHON_REPORT: &str = r#"
class Job:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        return [runtime.contextConfig.get("context.name"), len(context.catalog.listTables())]
"#;

/// A server with one pool of this definition.
async fn server(pool: &str) -> (Fixture, JobApi) {
    let python = Need::Spark.python();
    let job_api = JobApi::install(find_doyen(), &python).unwrap();
    let builder = Fixture::servers(1).spark(&python);
    // Short-lived JVMs take half the processor time with the first tier of the compiler alone.
    let builder = builder.settings(format!(
        "doyen.spares.p {{ {pool} }}\n\
         spark.context-settings.context-init-timeout = 170s\n\
         spark.context-settings.spark.driver.extraJavaOptions = \"-XX:TieredStopAtLevel=1\"\n"
    ));
    (builder.start().await, job_api)
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn warm_up_leaves_no_trace() {
    let (cluster, job_api) = server("size = 2").await;
    let api = cluster.api(0);
    let jar = job_api.jar("tests/jobs/Spares.scala");
    api.upload_jar("jar", jar.unwrap()).await.unwrap();
    let uploaded = api.upload("script", "text/x-python", PYTHON_REPORT).await;
    uploaded.unwrap().expect(&[201]).unwrap();
    let has_settled = |pool: &serde_json::Value| pool["ready"] == 2 || pool["error"].is_object();
    let pool = pool_when(&api, START_WITHIN, has_settled).await;
    assert_eq!(pool["ready"], 2, "{pool}");

    let limit = [("doyen.sql.max-result-size", "1m")];
    let created = api.create_context("etl", &limit).await.unwrap();
    created.expect(&[200]).unwrap();
    let request = json!({"kind": "pyspark", "name": "my notebook"});
    let session = Session::create(&api, &request).await.unwrap();
    assert!(ids(&pool).contains(&id(&get(&api, "/contexts/etl").await)));
    let application = session.get("").await.unwrap()["appId"].clone();
    let mut spares = pool["spares"].as_array().unwrap().iter();
    assert!(
        spares.any(|spare| spare["applicationId"] == application),
        "{application}"
    );
    assert_eq!(get(&api, "/jobs").await, json!([]));

    let output = session.run("pyspark", "spark.range(9).count()").await;
    assert_eq!(output.unwrap()["data"]["text/plain"], "9");
    let none = json!({});
    let scala = api
        .run_job("etl", "jar", "spares.Report", &none)
        .await
        .unwrap();
    assert_eq!(scala[0], "etl");
    assert!(
        scala[1].as_str().unwrap().starts_with("spare-p-"),
        "{scala}"
    );
    let python = api.run_job("etl", "script", "script.Job", &none).await;
    assert_eq!(python.unwrap(), json!(["etl", 0]));
    let query = Call::post(
        "/contexts/etl/sql?sync=true&timeout=35",
        "SELECT id FROM range(1000000)",
    );
    let refused = api.call(query).await.unwrap().text();
    assert!(refused.contains("doyen.sql.max-result-size"), "{refused}");
    session.delete().await.unwrap();
    assert_eq!(get(&api, "/contexts").await, json!(["etl"]));

    let other = json!({"conf": {"spark.home": "/nonexistent"}}).to_string();
    let cold = api
        .call(Call::post("/sessions", other))
        .await
        .unwrap()
        .text();
    assert!(cold.contains("spark.home differs from pool p"), "{cold}");
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spare_gets_the_tables_of_its_owner() {
    let (cluster, _) = server("size = 1, settings.spark.session.hive.enabled = true").await;
    let api = cluster.api(0);
    let sql = async |text: &'static str| {
        let posted = api
            .call(Call::post("/contexts/etl/sql", text))
            .await
            .unwrap();
        let job = posted.json()["jobId"].as_str().unwrap().to_owned();
        api.wait_job(&job, "FINISHED", START_WITHIN).await.unwrap();
        get(&api, &format!("/jobs/{job}/rows")).await["rows"].take()
    };
    for (text, rows) in [
        ("CREATE TABLE kept USING csv AS SELECT 7 AS a", json!([])),
        ("SELECT * FROM kept", json!([[7]])),
    ] {
        pool_when(&api, START_WITHIN, |pool| pool["ready"] == 1).await;
        let hive = [("spark.session.hive.enabled", "true")];
        api.create_context("etl", &hive).await.unwrap();
        assert_eq!(get(&api, "/contexts/etl").await["sparePool"], "p");
        assert_eq!(sql(text).await, rows);
        api.delete_context("etl").await.unwrap();
        let ended = api.wait_context("etl", &["FINISHED"], START_WITHIN);
        ended.await.unwrap();
    }
}
