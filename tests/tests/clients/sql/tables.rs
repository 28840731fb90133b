//! Tables that can be lost get a warning, and those of the book's examples last.

use super::{SPARK_SOON, SqlServers};
use crate::clients::support::here;
use crate::jvm::libraries::fetch;
use doyen_tests::cli::{Background, Outcome};
use doyen_tests::fixtures::stop_clean;
use doyen_tests::leftovers;
use doyen_tests::livy::Session;
use doyen_tests::needs::Need;
use doyen_tests::running::{Fault, send};
use serde_json::json;
use std::path::{Path, PathBuf};

const PAGE: &str = include_str!("../../../../docs/src/jobs/tables.md");
const IN_MEMORY: &str = "can be lost: the catalog is in the driver's memory";
const IN_FOLDER: &str = "the files are in the driver's folder";
const APPLICATION: &str = "from pyspark.sql import SparkSession\n\
    spark = SparkSession.builder.getOrCreate()\n\
    spark.range(1).write.mode('overwrite').saveAsTable('of_application')\n";
const JOB: &str = "\
class Job:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        context.sql('create table of_job (a int) using parquet')
        Job.unclosed = open('of-job.txt', 'w')
        Job.unclosed.write('buffered')

class Failing(Job):
    def run_job(self, context, runtime, data):
        Job.unclosed = open('of-job.txt', 'a')
        Job.unclosed.write(' twice')
        raise KeyError('its own')
";

async fn sql(site: &SqlServers, text: &str) -> Outcome {
    site.user
        .run_with("sql --context sql --json", &[text])
        .await
}

#[track_caller]
fn warns(ended: &Outcome, words: &str) {
    let said = format!("{}{}", ended.ok(), ended.stderr);
    assert!(said.contains(words), "no `{words}` in {said}");
}

pub(super) async fn statements(site: &SqlServers) {
    let kept = site.user.path("kept");
    for (text, is_in_folder) in [
        ("create table managed (a int) using csv", true),
        ("create table relative (a int) using csv location 'r'", true),
        ("create table alike like managed", true),
        ("create view lasting as select 1 as a", false),
        (
            &format!("create table kept (a int) using csv location '{kept}'"),
            false,
        ),
        ("alter table kept set location 'moved'", true),
    ] {
        let ended = sql(site, text).await;
        warns(&ended, IN_MEMORY);
        warns(&ended, "(see Tables in the manual)");
        assert_eq!(ended.stderr.contains(IN_FOLDER), is_in_folder, "{ended:?}");
    }
    assert_eq!(sql(site, "describe managed").await.stderr, "");
    let create = "create table if not exists outside (a int) using csv";
    for text in [&format!("{create} location '{kept}'"), create] {
        let ended = sql(site, text).await;
        warns(&ended, IN_MEMORY);
        assert!(!ended.stderr.contains(IN_FOLDER), "{ended:?}");
    }
}

async fn doors(site: &SqlServers) {
    let user = &site.user;
    let created = sql(site, "create table t using parquet as select 100 as a").await;
    assert_eq!(created.stderr.matches(IN_MEMORY).count(), 1, "{created:?}");
    warns(&sql(site, "insert into t values (5)").await, IN_FOLDER);
    let export = "insert overwrite directory 'out' using csv select 1";
    warns(&sql(site, export).await, IN_FOLDER);
    user.write("app.py", APPLICATION);
    for line in ["run --context sql app.py", "run app.py"] {
        warns(
            &user.run(line).await,
            &format!("of_application {IN_MEMORY}"),
        );
    }
    jobs_and_cells(site).await;
}

async fn jobs_and_cells(site: &SqlServers) {
    let latest_log = async || {
        let jobs = site.api.get("/jobs?limit=1").await.unwrap().json();
        let job = jobs[0]["jobId"].as_str().unwrap();
        site.user.run_with("logs", &[job]).await
    };
    site.api.upload("job", "text/x-python", JOB).await.unwrap();
    let job = site
        .api
        .start_job("sql", "job", "job.Job", &json!({}))
        .await;
    site.api
        .wait_job(&job.unwrap(), "FINISHED", SPARK_SOON)
        .await
        .unwrap();
    let log = latest_log().await;
    warns(&log, &format!("of_job {IN_MEMORY}"));
    let (_, place) = log.ok().split_once("left of-job.txt in ").unwrap();
    let file = Path::new(place.split_once(" on ").unwrap().0).join("of-job.txt");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "buffered");
    let job = site
        .api
        .start_job("sql", "job", "job.Failing", &json!({}))
        .await;
    let failed = site.api.wait_job(&job.unwrap(), "ERROR", SPARK_SOON).await;
    let error = failed.unwrap()["result"].to_string();
    assert!(error.contains("its own"), "{error}");
    warns(&latest_log().await, "left of-job.txt in ");
    assert_eq!(std::fs::read_to_string(file).unwrap(), "buffered twice");
    let attached = json!({"conf": {"doyen.context": "sql"}});
    let session = Session::create(&site.api, &attached).await.unwrap();
    session.wait_for("idle").await.unwrap();
    for (kind, code) in [
        ("sql", "create table of_sql (a int) using csv"),
        (
            "pyspark",
            "spark.range(1).writeTo('of_pyspark').using('csv').create()",
        ),
    ] {
        session.run(kind, code).await.unwrap();
        warns(&latest_log().await, &format!("of_{kind} {IN_MEMORY}"));
    }
    for (kind, code) in [
        ("pyspark", "open('of-pyspark', 'w').close()"),
        ("spark", "new java.io.File(\"of-spark\").createNewFile()"),
    ] {
        session.run(kind, code).await.unwrap();
        warns(&latest_log().await, &format!("left of-{kind} in "));
    }
    for code in [
        "spark.range(1).write.csv('days/day=1')",
        "spark.range(1).write.csv('days/day=2')",
        "open('days/day=1/_SUCCESS', 'w').write('again'); 1 / 0",
    ] {
        // Neither the table nor what earlier cells have left is named.
        let code = format!("spark.sql('insert into of_sql values (1)'); {code}");
        session.run("pyspark", &code).await.unwrap();
        warns(&latest_log().await, "left days in ");
    }
    session.delete().await.unwrap();
}

async fn doors_and_restart(python: PathBuf) {
    let policy = [("doyen.restart.policy", "on-failure")];
    let site = SqlServers::start(python, 1, "", &policy).await;
    doors(&site).await;
    let processes = leftovers::of_folder(site.cluster.path());
    let jvm = processes
        .iter()
        .find(|it| it.command.contains("doyen.host.Main"));
    send(jvm.unwrap().pid, Fault::Kill).unwrap();
    site.api
        .wait_attempt("sql", "RUNNING", 2, SPARK_SOON)
        .await
        .unwrap();

    sql(&site, "explain drop table if exists t").await.ok();
    let create = "create table if not exists t (a int) using parquet";
    for text in [
        create,
        "create table t (a int) using parquet",
        "create table t using parquet as select 1 as a",
    ] {
        site.fails(text, &["LOCATION_ALREADY_EXISTS", "DROP TABLE IF EXISTS"])
            .await;
    }
    let again = format!("drop table if exists t; {create}; insert into t values (1); table t");
    let built = sql(&site, &again).await;
    assert_eq!(built.json()["rows"], json!([[1]]));
    let (_, rest) = built.stderr.split_once("moved to ").unwrap();
    let old = format!(
        "select sum(a) from parquet.`{}`",
        rest.split_once(',').unwrap().0
    );
    assert_eq!(site.rows(old).await, json!([[105]]));
    warns(&site.user.run("run --context sql app.py").await, "moved to");
    let reused = "create table other (a int) using csv location 'of_pyspark'; \
                  drop table if exists of_pyspark; table other";
    assert_eq!(site.rows(reused).await, json!([[0]]));
    site.stop().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_table_warns_and_is_rebuilt() {
    doors_and_restart(Need::Spark.python()).await;
}

#[needs(Spark4)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_tables_on_spark_4() {
    doors_and_restart(Need::Spark4.python()).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn embedded_metastore_with_several_servers() {
    let site = SqlServers::without_context(Need::Spark.python(), 2, "").await;
    let create = "contexts create sql --set spark.session.hive.enabled=true";
    let insert = "create table t (a int); insert into t values (5)";
    // The servers of an embedded store share their data directory.
    for ended in [site.user.run(create).await, sql(&site, insert).await] {
        ended.ok();
        assert!(!ended.stderr.contains("can be lost"), "{}", ended.stderr);
    }
    site.user.run("contexts delete sql").await.ok();
    site.user.run(create).await.ok();
    assert_eq!(site.rows("select * from t").await, json!([[5]]));
    site.stop().await;
}

fn blocks(language: &str) -> Vec<&'static str> {
    let fenced = PAGE.split("```").skip(1).step_by(2);
    fenced
        .filter_map(|block| block.strip_prefix(language))
        .collect()
}

/// With its address.
async fn metastore(site: &SqlServers) -> (Background, String) {
    let mut python = site.user.command(&Need::Spark.python());
    python.args(["-c", "import pyspark; print(pyspark.__path__[0])"]);
    let jars = format!("{}/jars/*", Background::new(python).end().await.ok());
    let mut java = site.user.command(Path::new("java"));
    java.args(["-XX:TieredStopAtLevel=1", "-cp", &jars]);
    java.arg(here().join("sql/Metastore.java"))
        .arg(site.user.path("warehouse"));
    let started = Background::new(java);
    let said = started.until_it_says(" listens").await;
    let address = said.lines().find_map(|line| line.strip_suffix(" listens"));
    (started, address.unwrap().to_owned())
}

/// A local folder stands for HDFS. The second context has another name, and so no folder of the first.
#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn book_examples_outlive_their_context() {
    let small = "spark.context-settings.spark.databricks.delta.snapshotPartitions = 1";
    let site = SqlServers::without_context(Need::Spark.python(), 2, small).await;
    let user = &site.user;
    let (running, address) = metastore(&site).await;
    for jar in [fetch("io/delta"), fetch("2.12/1.7.1")].concat() {
        let name = jar.file_name().unwrap().to_str().unwrap();
        std::os::unix::fs::symlink(&jar, user.path(name)).unwrap();
    }
    let examples: Vec<_> = blocks("hocon").into_iter().zip(blocks("sql")).collect();
    assert_eq!(examples.len(), 3);
    let folder = format!("file://{}", user.path(""));
    for (settings, query) in examples {
        let settings = settings.replace("metastore:9083", &address);
        let settings = settings.replace("hdfs:///", &folder);
        user.write(
            "tables.conf",
            settings.replace("file:///opt/jars/", &folder),
        );
        user.write("load.sql", query);
        for (name, amount, sum) in [("etl", "100", "100"), ("next", "5", "105")] {
            let commands = blocks("sh").pop().unwrap();
            let commands = commands.replace("etl", name).replace("100", amount);
            let mut printed = String::new();
            for line in commands.lines().filter_map(|it| it.strip_prefix("doyen ")) {
                let ended = user.run(line).await;
                printed = ended.ok().to_owned();
                assert!(!ended.stderr.contains("warning"), "{ended:?}");
            }
            assert_eq!(printed.split_whitespace().last(), Some(sum), "{query}");
            // Delta and Iceberg wrap Spark's parser.
            let line = format!("sql --context {name} --json --env A=1");
            let ended = user.run_with(&line, &["select ${env:A}${b}"]).await;
            assert_eq!(ended.json()["rows"], json!([[1]]));
            warns(&ended, "${b} is not set");
            user.run(&format!("contexts delete {name}")).await.ok();
        }
    }
    drop(running);
    stop_clean(site.cluster, &[]).await;
}
