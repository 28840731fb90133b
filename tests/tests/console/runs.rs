//! What a newcomer sees of a first run, with the defaults of 0.5 and of 0.6.

use super::Visitor;
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::{Fixture, SOON, create_spark_context, stop_clean};
use doyen_tests::needs::Need;
use serde_json::json;
use std::fs;
use std::net::TcpListener;

const SCRIPT: &str = r#"
from pyspark.sql import SparkSession

sc = SparkSession.builder.getOrCreate().sparkContext
sc.parallelize([0], 1)._jrdd.count()
keys = ["spark.master", "spark.cores.max", "spark.executor.memory", "spark.sql.ansi.enabled"]
print(*map(sc.getConf().get, keys), sc.uiWebUrl is not None)
raise SystemExit(3)
"#;

/// Starts a server, runs the script, and opens its page.
async fn failed_run(defaults: &str, printed: &str) -> (Fixture, Visitor) {
    let settings =
        format!("doyen.defaults = {defaults}\nspark.master = null\nspark.sql.ansi.enabled = true");
    let builder = Fixture::servers(1).python(Need::Spark.python());
    let cluster = builder.settings(settings).start().await;
    let visitor = Visitor::of(cluster.api(0)).await;
    let folder = visitor.folder.path();
    fs::write(folder.join("load.py"), SCRIPT).unwrap();
    let doyen = |line: &str| {
        let mut command = cli::doyen(line);
        command.current_dir(folder).env("DOYEN_URL", cluster.url(0));
        command.run()
    };
    let ran = doyen("run load.py --name nightly");
    ran.fails(3, "failed");
    assert_eq!(ran.stdout.trim(), printed);
    for name in ["load.py", "nightly"] {
        assert_eq!(doyen(&format!("logs --stdout {name}")).ok().trim(), printed);
    }
    visitor.open("/console/jobs").await;
    visitor.sees("#jobs [data-label=Context]", "ad hoc").await;
    visitor.click("a.job").await;
    visitor.sees("#spark", "1 (id 0)").await;
    (cluster, visitor)
}

#[needs(Heavy, Spark, Browser)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_run_with_old_defaults() {
    let (cluster, visitor) = failed_run("0.5", "local[4] 4 512m None False").await;
    visitor.sees("#spark", "off: the servers need").await;
    assert_eq!(visitor.texts("#class-path th").await, ["File"]);
    visitor.inspect("run").await;
    visitor.click("#job .facts a").await;
    visitor.sees("h1", "load.py (ad hoc)").await;
    visitor.sees("#context .title .badge", "ENDED").await;
    visitor.inspect("run-context").await;
    visitor.open("/console/contexts").await;
    visitor.sees("#contexts", "load.py (ad hoc)").await;
    assert_eq!(visitor.texts("#contexts .good").await, [""; 0]);
    visitor.inspect("run-contexts").await;

    visitor.open("/console/jobs").await;
    visitor.inspect("run-jobs").await;
    for (kind, rows) in [("SQL query", 0), ("script or jar", 1)] {
        visitor.fill("[name=kind]", kind).await;
        visitor.click("#filter button").await;
        visitor.wait_for_rows(rows).await;
    }
    visitor.api.create_process_context("plain").await.unwrap();
    visitor.open("/console/sql").await;
    visitor.sees("#no-context", "No running context can").await;
    let chosen = "document.querySelector('[name=context]').value";
    assert_eq!(visitor.browser.eval(chosen).await.unwrap(), json!(""));
    visitor.inspect("no-context").await;
    visitor.assert_no_errors().await;
    visitor.browser.close().await.unwrap();
    stop_clean(cluster, &["plain"]).await;
}

#[needs(Heavy, Spark, Browser)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_run_with_new_defaults() {
    // Whoever has the usual port of Spark's UI, the server must take another.
    let _taken = TcpListener::bind("127.0.0.1:8095");
    let (cluster, visitor) = failed_run("0.6", "local[*] None None true True").await;
    visitor.sees("#spark h2 a", "Spark UI").await;
    let created = create_spark_context(&visitor.api, "etl", &[], SOON * 3);
    created.await.unwrap();
    let report = visitor.api.get("/contexts/etl").await.unwrap().json();
    let link = report["sparkUiUrl"].as_str().unwrap();
    visitor.reload_until(link, "Spark Jobs").await;
    visitor.browser.close().await.unwrap();
    stop_clean(cluster, &["etl"]).await;
}
