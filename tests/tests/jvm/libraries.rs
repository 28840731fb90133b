//! Libraries that sites put into a context, on a standalone cluster, before and after an upload.

use super::class_paths::with_text;
use super::support::{Context, Spark, has, text};
use doyen_tests::fixtures::Fixture;
use doyen_tests::hosts::Host;
use doyen_tests::jvm::Classes;
use doyen_tests::services::jars::{self, Jar};
use doyen_tests::services::minio::{self, Minio};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::spark::Standalone;
use doyen_tests::wheel;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// Each line has a jar's SHA-256 and its path at Maven Central.
const LIBRARIES: &str = include_str!("libraries.txt");
const LAKE: &str = "tests/jobs/Lake.scala";
const QUERY: &str = "\
class Query:
    def validate(self, context, runtime, config):
        return config['sql']

    def run_job(self, context, runtime, sql):
        return [list(row) for row in context.sql(sql).collect()]
";

/// The jars whose path has this part.
pub(crate) fn fetch(part: &str) -> Vec<PathBuf> {
    let lines = LIBRARIES.lines().filter_map(|line| line.split_once(' '));
    let wanted = lines.filter(|(_, path)| path.contains(part));
    let wanted: Vec<Jar> = wanted.map(|(sha256, path)| Jar { path, sha256 }).collect();
    jars::fetch(&wanted, &mut |_| ()).unwrap()
}

/// A value for the context's `cp`.
fn uris(jars: &[PathBuf]) -> String {
    let uris = jars.iter().map(|jar| format!("file://{}", text(jar)));
    uris.collect::<Vec<_>>().join(",")
}

fn entries(jar: &Path) -> Classes {
    let mut archive = zip::ZipArchive::new(File::open(jar).unwrap()).unwrap();
    let entry = |index| {
        let mut entry = archive.by_index(index).ok()?;
        let mut content = Vec::new();
        entry.read_to_end(&mut content).unwrap();
        Some((entry.name().unwrap().into_owned(), content))
    };
    (0..).map_while(entry).collect()
}

/// A context on a standalone cluster.
struct LibraryContext {
    context: Context,
    classes: Classes,
    cluster: Fixture,
    _standalone: Standalone,
    _folder: TempDir,
}

impl LibraryContext {
    async fn start(settings: &[(&str, &str)]) -> Self {
        let spark = Spark::three();
        let folder = tempfile::tempdir().unwrap();
        let standalone = Standalone::start(&spark.python, &Host::local(), folder.path()).await;
        let standalone = standalone.unwrap();
        let cluster = spark
            .options(1)
            .settings("akka.http.server.parsing.max-content-length = 100m\n")
            .start()
            .await;
        let master = [
            ("spark.master", standalone.address()),
            ("spark.driver.host", "127.0.0.1"),
            ("spark.executor.memory", "1g"),
        ];
        let settings = [&master, settings].concat();
        Self {
            context: Context::create(&cluster, "libraries", &settings).await,
            classes: spark.job_api.compile(LAKE).unwrap(),
            cluster,
            _standalone: standalone,
            _folder: folder,
        }
    }

    /// Uploads the jobs as `lake`, in one jar with these further entries.
    async fn upload(&self, version: usize, further: Classes) {
        let version = format!("version-{version:03}");
        let entries = [with_text(&self.classes, "version-000", &version), further].concat();
        let jar = wheel::zip(&entries).unwrap();
        self.context.api.upload_jar("lake", jar).await.unwrap();
    }

    async fn query(&self, cp: &str, sql: &str) -> Value {
        self.context.result(cp, "Query", json!({"sql": sql})).await
    }

    async fn stop(self) {
        self.context.stop(self.cluster).await;
    }
}

/// Delta is on the context's `cp`, since it extends the session. Iceberg comes with the jobs, and
/// is upgraded.
#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delta_and_iceberg_across_languages() {
    let folder = tempfile::tempdir().unwrap();
    let delta_catalog = "org.apache.spark.sql.delta.catalog.DeltaCatalog";
    let site = LibraryContext::start(&[
        ("cp", &uris(&fetch("io/delta"))),
        (
            "spark.sql.extensions",
            "io.delta.sql.DeltaSparkSessionExtension",
        ),
        ("spark.sql.catalog.spark_catalog", delta_catalog),
        ("spark.databricks.delta.snapshotPartitions", "1"),
        (
            "spark.sql.warehouse.dir",
            text(&folder.path().join("delta")),
        ),
        (
            "spark.sql.catalog.ice",
            "org.apache.iceberg.spark.SparkCatalog",
        ),
        ("spark.sql.catalog.ice.type", "hadoop"),
        ("spark.sql.catalog.ice.warehouse", text(folder.path())),
    ])
    .await;
    let api = &site.context.api;
    let uploaded = api.upload("query", "text/x-python", QUERY).await.unwrap();
    uploaded.expect(&[201]).unwrap();
    let mut rows = Vec::new();
    for (id, iceberg) in [(1, "1.6.1"), (2, "1.7.1")] {
        site.upload(id, Vec::new()).await;
        let jar = fs::read(&fetch(&format!("2.12/{iceberg}"))[0]).unwrap();
        api.upload_jar("iceberg", jar).await.unwrap();
        rows.push(json!([id, format!("version-{id:03}")]));
        for (format, table, library) in [
            ("delta", "orders", ""),
            ("iceberg", "ice.shop.orders", ",iceberg"),
        ] {
            let config = json!({"id": id, "format": format, "table": table});
            let cp = format!("lake{library}");
            site.context.result(&cp, "lake.Append", config).await;
            let sql = format!("SELECT * FROM {table} ORDER BY id");
            let read = site.query(&format!("query{library}"), &sql).await;
            assert_eq!(read, json!(rows), "{format}");
        }
        let writer = "SELECT summary['iceberg-version'] FROM ice.shop.orders.snapshots \
                      ORDER BY committed_at DESC LIMIT 1";
        has(&site.query("query,iceberg", writer).await, iceberg);
    }
    assert!(folder.path().join("delta/orders/_delta_log").is_dir());
    site.stop().await;
}

#[needs(Heavy, Spark, Jdk, Postgres, Minio)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_read_postgresql_and_s3() {
    let postgres = Postgres::start().await.unwrap();
    let s3 = Minio::start().await.unwrap();
    postgres
        .sql("CREATE TABLE orders AS VALUES ('tea'), ('milk')")
        .unwrap();
    let url = format!(
        "jdbc:postgresql://127.0.0.1:{}/postgres?user=doyen",
        postgres.port
    );
    // The default providers would also ask a cloud's metadata service.
    let provider = "org.apache.hadoop.fs.s3a.SimpleAWSCredentialsProvider";
    let site = LibraryContext::start(&[
        ("cp", &uris(&fetch("aws"))),
        (
            "spark.hadoop.fs.s3a.endpoint",
            &format!("http://{}", s3.address),
        ),
        ("spark.hadoop.fs.s3a.endpoint.region", "us-east-1"),
        ("spark.hadoop.fs.s3a.path.style.access", "true"),
        ("spark.hadoop.fs.s3a.aws.credentials.provider", provider),
        ("spark.hadoop.fs.s3a.access.key", minio::KEY_ID),
        ("spark.hadoop.fs.s3a.secret.key", minio::SECRET),
    ])
    .await;
    let path = format!("s3a://{}/words", minio::BUCKET);
    for (version, driver, text_job) in [
        (1, "42.7.4", json!({"path": path, "lines": "b a"})),
        (2, "42.7.5", json!({"path": path})),
    ] {
        site.upload(version, entries(&fetch(driver)[0])).await;
        let config = json!({"url": url});
        assert_eq!(
            site.context.result("lake", "lake.Database", config).await,
            json!({"rows": ["milk", "tea"], "drivers": [driver, driver]})
        );
        let lines = site.context.result("lake", "lake.Text", text_job).await;
        assert_eq!(lines, json!(["a", "b"]));
    }
    assert!(s3.data().join(minio::BUCKET).join("words").is_dir());
    site.stop().await;
}
