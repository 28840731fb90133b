//! Each job of a context gets its own resources and services, and no code of a replaced jar.

use super::support::{Context, Spark, has, text};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::Fixture;
use doyen_tests::hosts::Host;
use doyen_tests::jvm::Classes;
use doyen_tests::services::spark::Standalone;
use doyen_tests::wheel;
use serde_json::{Value, json};

const PROBE: &str = "tests/jobs/Probe.scala";
const SOURCES: &str = "META-INF/services/org.apache.spark.sql.sources.DataSourceRegister";

/// The classes with another text of the same length, also in their paths.
pub(super) fn with_text(classes: &Classes, old: &str, new: &str) -> Classes {
    let mut classes = classes.clone();
    for (path, bytes) in &mut classes {
        *path = path.replace(old, new);
        for at in 0..bytes.len() {
            if bytes[at..].starts_with(old.as_bytes()) {
                bytes[at..at + old.len()].copy_from_slice(new.as_bytes());
            }
        }
    }
    classes
}

fn file(path: &str, content: &str) -> (String, Vec<u8>) {
    (path.to_owned(), content.into())
}

/// A configuration and a query that both say `word`.
fn files(word: &str) -> Classes {
    let config = file("application.conf", &format!("output.table = {word}"));
    vec![config, file("query.sql", word)]
}

/// A context, and the classes from which its jars are made.
struct Probes {
    context: Context,
    classes: Classes,
}

impl Probes {
    async fn create(spark: &Spark, cluster: &Cluster, settings: &[(&str, &str)]) -> Self {
        Self {
            classes: spark.job_api.compile(PROBE).unwrap(),
            context: Context::create(cluster, "probes", settings).await,
        }
    }

    /// Uploads the probe in a package of five letters, with its service files.
    async fn upload(&self, name: &str, package: &str, version: usize, resources: Classes) {
        let mut entries = self.classes.clone();
        entries.retain(|(path, _)| path.starts_with("alpha/"));
        for (service, provider) in [
            ("java.sql.Driver", "# Ours.\r\nalpha.Database\r\n"),
            ("org.apache.hadoop.fs.FileSystem", "alpha.Store"),
            (
                "org.apache.hadoop.io.compress.CompressionCodec",
                "alpha.Codec",
            ),
            (
                "org.apache.spark.sql.jdbc.JdbcConnectionProvider",
                "alpha.Connections",
            ),
        ] {
            entries.push(file(&format!("META-INF/services/{service}"), provider));
        }
        let entries = with_text(&entries, "version-000", &format!("version-{version:03}"));
        let entries = [with_text(&entries, "alpha", package), resources].concat();
        self.upload_entries(name, &entries).await;
    }

    async fn upload_entries(&self, name: &str, entries: &Classes) {
        let jar = wheel::zip(entries).unwrap();
        self.context.api.upload_jar(name, jar).await.unwrap();
    }

    /// The result and the log of a job that must finish.
    async fn run(&self, cp: &str, package: &str, action: &str, with: &str) -> (Value, String) {
        let class = format!("{package}.Probe");
        let config = json!({"do": action, "with": with});
        let (_, report) = self.context.outcome(cp, &class, config).await;
        assert_eq!(report["status"], "FINISHED", "{cp} {action}: {report:#}");
        let log = self.context.log(report["jobId"].as_str().unwrap());
        assert!(!log.contains("doyen: cannot"), "{log}");
        (report["result"].clone(), log)
    }

    /// The one value that the job's thread, a pool's thread and a task must all see.
    async fn sees(&self, cp: &str, package: &str, action: (&str, &str), expected: &str) {
        let (seen, _) = self.run(cp, package, action.0, action.1).await;
        assert_eq!(seen, json!([expected]), "{cp} {action:?}");
    }

    async fn resources_are_the_jobs_own(&self) {
        self.upload("alpha", "alpha", 1, files("first")).await;
        self.upload("gamma", "gamma", 1, files("second")).await;
        self.upload("blank", "blank", 1, Vec::new()).await;
        for (jar, word) in [
            ("alpha", "first"),
            ("gamma", "second"),
            ("blank", "none"),
            ("alpha", "first"),
        ] {
            self.sees(jar, jar, ("files", ""), word).await;
        }
        // A named object is the code of the job that made it.
        self.run("alpha", "alpha", "share", "").await;
        self.sees("gamma", "gamma", ("shared", ""), "first").await;
    }

    async fn equal_classes_read_their_own_files(&self) {
        for word in ["test", "live"] {
            let name = format!("report-{word}");
            self.upload(&name, "sigma", 1, files(word)).await;
        }
        for word in ["test", "live", "test"] {
            for action in ["files", "static"] {
                let cp = format!("report-{word}");
                self.sees(&cp, "sigma", (action, ""), word).await;
            }
        }
        // Also if another job has brought the jar as a library.
        self.run("gamma,report-live", "gamma", "files", "").await;
        for word in ["live", "test"] {
            let cp = format!("report-{word}");
            self.sees(&cp, "sigma", ("static", ""), word).await;
        }
        self.upload_entries("settings", &files("front")).await;
        let (seen, log) = self.run("settings,report-test", "sigma", "files", "").await;
        assert_eq!(seen, json!(["front"]));
        assert!(log.contains("shared with the jobs of report-test"), "{log}");
        self.sees("report-test", "sigma", ("files", ""), "test")
            .await;
        self.own_pools_read_their_jobs_files().await;
        // A new upload of a jar without classes reaches the static fields of the other jars.
        for word in ["second", "third"] {
            self.upload_entries("settings", &files(word)).await;
            self.sees("settings,report-test", "sigma", ("static", ""), word)
                .await;
        }
    }

    /// All jobs have the code that the pools run, so only a thread's creator tells them apart.
    /// One job reads without a pause while the others start and end.
    async fn own_pools_read_their_jobs_files(&self) {
        let folder = tempfile::tempdir().unwrap();
        let gate = folder.path().join("gate");
        let config = json!({"do": "own-pool", "with": gate});
        let reader = self
            .context
            .start("report-test", "sigma.Probe", config)
            .await;
        let without_waiting = ("own-pool", folder.path().to_str().unwrap());
        for _ in 0..30 {
            self.sees("settings,report-test", "sigma", without_waiting, "front")
                .await;
        }
        std::fs::write(gate, "").unwrap();
        let report = self.context.end(&reader).await;
        assert_eq!(report["result"], json!(["test"]), "{report:#}");
        let log = self.context.log(&reader);
        assert!(log.contains("in which their jars differ"), "{log}");
    }

    async fn each_jar_has_its_jdbc_driver(&self) {
        for jar in ["alpha", "gamma"] {
            for url in [&format!("jdbc:{jar}:"), "jdbc:any:"] {
                let driver = format!("{jar} version-001");
                self.sees(jar, jar, ("connect", url), &driver).await;
            }
        }
    }

    async fn nothing_of_a_replaced_jar_stays(&self) {
        self.sees("alpha", "alpha", ("registries", ""), "alpha version-001")
            .await;
        self.run("alpha", "alpha", "leave", "").await;
        self.upload("alpha", "alpha", 2, files("first")).await;
        let (left, log) = self.run("alpha", "alpha", "left", "").await;
        let expected = json!({"listener": null, "queries": 0, "rules": 0, "thread": "version-001"});
        assert_eq!(left, expected);
        assert_eq!(log.matches("doyen: listener alpha.").count(), 3, "{log}");
        for word in ["first", "third"] {
            // The second time only a resource has changed.
            self.upload("alpha", "alpha", 2, files(word)).await;
            for action in [("connect", "jdbc:alpha:"), ("registries", "")] {
                self.sees("alpha", "alpha", action, "alpha version-002")
                    .await;
            }
            self.sees("alpha", "alpha", ("files", ""), word).await;
        }
        self.sees(
            "gamma",
            "gamma",
            ("connect", "jdbc:any:"),
            "gamma version-001",
        )
        .await;
    }

    async fn errors_name_the_jar_to_blame(&self) {
        let csv = tempfile::NamedTempFile::with_prefix("rows").unwrap();
        std::fs::write(&csv, "a\nb\n").unwrap();
        let listed = vec![file(SOURCES, "omega.Missing")];
        self.upload("lacking", "omega", 1, listed).await;
        let config = json!({"do": "csv", "with": csv.path()});
        let error = self.context.error("lacking", "omega.Probe", config).await;
        has(&error["message"], "lacking lists omega.Missing in META-INF");
        let (rows, _) = self.run("gamma", "gamma", "csv", text(csv.path())).await;
        assert_eq!(rows, 2);

        let mut guava = self.classes.clone();
        guava.retain(|(path, _)| path.starts_with("com/"));
        self.upload_entries("newer", &guava).await;
        let config = json!({"do": "newer"});
        let error = self.context.error("gamma,newer", "gamma.Probe", config);
        let error = error.await;
        assert_eq!(error["errorClass"], "java.lang.NoSuchMethodError");
        has(&error, "Ascii of newer is hidden by the copy in guava-");

        // A listener that runs into the same error does not stop the context.
        self.sees("gamma", "gamma", ("listen", ""), "heard once")
            .await;
        let (_, log) = self.run("blank", "gamma", "files", "").await;
        assert!(log.contains("is taken from gamma"), "{log}");
    }

    async fn add_jar_keeps_no_old_class(&self) {
        let folder = tempfile::tempdir().unwrap();
        let added = folder.path().join("added.jar");
        std::fs::write(&added, wheel::zip(&[file("added.txt", "")]).unwrap()).unwrap();
        for version in [3, 4] {
            self.upload("alpha", "alpha", version, Vec::new()).await;
            let expected = format!("version-{version:03}");
            self.sees("alpha", "alpha", ("add-jar", text(&added)), &expected)
                .await;
        }
    }

    async fn without_sql(&self) {
        self.resources_are_the_jobs_own().await;
        self.each_jar_has_its_jdbc_driver().await;
        self.equal_classes_read_their_own_files().await;
        self.nothing_of_a_replaced_jar_stays().await;
    }

    async fn all(&self) {
        self.without_sql().await;
        self.errors_name_the_jar_to_blame().await;
        self.add_jar_keeps_no_old_class().await;
    }
}

async fn server(spark: &Spark) -> Fixture {
    spark.options(1).start().await
}

async fn locally(spark: Spark) {
    let cluster = server(&spark).await;
    let mut classes = spark.job_api.compile(PROBE).unwrap();
    classes.retain(|(path, _)| path.starts_with("alpha/"));
    let older = tempfile::NamedTempFile::with_suffix(".jar").unwrap();
    let classes = with_text(&classes, "alpha", "kappa");
    std::fs::write(&older, wheel::zip(&classes).unwrap()).unwrap();
    let cp = format!("file://{}", text(older.path()));
    let settings = [
        ("cp", cp.as_str()),
        ("spark.sql.extensions", "alpha.Extensions"),
        ("spark.driver.userClassPathFirst", "false"),
    ];
    let probes = Probes::create(&spark, &cluster, &settings).await;
    let warnings = &probes.context.config().await["warnings"];
    has(warnings, "alpha.Extensions, which is not on the context's");
    assert!(!warnings.to_string().contains("userClassPathFirst"));
    probes.all().await;
    probes.upload("kappa", "kappa", 1, Vec::new()).await;
    let (_, log) = probes.run("kappa", "kappa", "files", "").await;
    assert!(log.contains(".jar of Spark or the context's cp"), "{log}");
    probes.context.stop(cluster).await;
}

async fn on_a_cluster(spark: Spark) {
    let folder = tempfile::tempdir().unwrap();
    let standalone = Standalone::start(&spark.python, &Host::local(), folder.path()).await;
    let standalone = standalone.unwrap();
    let cluster = server(&spark).await;
    let settings = [
        ("spark.master", standalone.address()),
        ("spark.driver.host", "127.0.0.1"),
        ("spark.executor.memory", "600m"),
        ("spark.driver.userClassPathFirst", "true"),
    ];
    let probes = Probes::create(&spark, &cluster, &settings).await;
    let warnings = &probes.context.config().await["warnings"];
    has(warnings, "userClassPathFirst applies to the context's cp");
    probes.all().await;
    probes.context.stop(cluster).await;
}

#[needs(Spark, Jdk, Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_gets_only_its_files() {
    let spark = Spark::three();
    let cluster = server(&spark).await;
    let probes = Probes::create(&spark, &cluster, &[]).await;
    probes.without_sql().await;
    probes.context.stop(cluster).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sql_with_a_local_master() {
    locally(Spark::three()).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_a_standalone_cluster() {
    on_a_cluster(Spark::three()).await;
}

#[needs(Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_standalone_spark_4() {
    on_a_cluster(Spark::four()).await;
}
