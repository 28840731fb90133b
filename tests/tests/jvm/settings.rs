//! What is set, in a request or in Spark's own files, reaches Spark or is reported.

use super::support::{Context, Spark, has, text};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::stop_clean;
use doyen_tests::{leftovers, procfs, wheel};
use serde_json::json;
use std::fs;

const READS: &str = r#"
class Reads:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        def on_executor(_):
            import helper
            from pyspark import SparkFiles
            with open(SparkFiles.get("table.txt")) as table:
                return [helper.NAME, table.read()]

        spark = context.sparkContext
        secret = spark.getConf().get("spark.authenticate.secret") is not None
        option = spark._jvm.System.getProperty("site.option")
        return spark.parallelize([0], 1).map(on_executor).first() + [secret, option]
"#;

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explicit_beats_files_beats_defaults() {
    let spark = Spark::three();
    let site = tempfile::tempdir().unwrap();
    let folder = text(site.path());
    let jar = wheel::zip(&[("a.txt".to_owned(), Vec::new())]).unwrap();
    fs::write(site.path().join("globbed.jar"), &jar).unwrap();
    fs::write(site.path().join("helper.py"), "NAME = 'helper'").unwrap();
    fs::write(site.path().join("table.txt"), "table").unwrap();
    let packaged = site.path().join("ivy/local/org.example/packaged/1");
    let module = r#"<ivy-module version="2.0"><info organisation="org.example" module="packaged" revision="1"/></ivy-module>"#;
    for (file, content) in [
        ("ivys/ivy.xml", module.as_bytes()),
        ("jars/packaged.jar", &jar),
    ] {
        fs::create_dir_all(packaged.join(file).parent().unwrap()).unwrap();
        fs::write(packaged.join(file), content).unwrap();
    }
    let defaults = format!(
        "spark.executor.memory 3g\nspark.cores.max 24\nspark.master local[3]\n\
         spark.local.dir {folder}/local\nspark.driver.defaultJavaOptions -Dsite.option=yes\n\
         spark.jars {folder}/*.jar\nspark.jars.ivy {folder}/ivy\n\
         spark.jars.packages org.example:packaged:1\nspark.submit.deployMode cluster\n"
    );
    fs::write(site.path().join("spark-defaults.conf"), defaults).unwrap();
    let builder = spark
        .options(1)
        .env("SPARK_CONF_DIR", folder)
        .settings("spark.master = null\n");
    let cluster = spark.start(builder).await;
    let settings = [
        ("num-cpu-cores", "2"),
        ("cp", "examples"),
        ("spark.authenticate", "true"),
        ("spark.authenticate.secret", "hunter2"),
        ("spark.db.url", "jdbc:pg://anna:hunter2@db/d"),
        ("passthrough.es.nodes", "h1"),
        ("launcher.verbose", "true"),
        ("spark.files", &format!("{folder}/table.txt")),
        ("spark.submit.pyFiles", &format!("{folder}/helper.py")),
    ];
    let context = Context::create(&cluster, "site", &settings).await;
    let config = context.config().await;
    for (key, value) in [
        ("spark.cores.max", "2"),
        ("spark.executor.memory", "3g"),
        ("spark.master", "local[3]"),
        ("spark.local.dir", &format!("{folder}/local")),
        ("spark.ui.enabled", "false"),
        ("spark.authenticate", "true"),
        ("es.nodes", "h1"),
    ] {
        assert_eq!(config["sparkConf"][key], value, "{key} in {config:#}");
    }
    for jar in ["globbed.jar", "packaged-1.jar", "/packages/", "scalactic"] {
        has(&config["sparkConf"]["spark.jars"], jar);
    }
    has(
        &config["warnings"],
        "launcher.verbose is not a setting of a context",
    );
    has(&config["warnings"], "deployMode of spark-defaults.conf");
    assert!(!config.to_string().contains("hunter2"), "{config:#}");
    assert!(!command_lines(&cluster).contains("hunter2"));
    let uploaded = context.api.upload("reads", "text/x-python", READS).await;
    uploaded.unwrap().expect(&[201]).unwrap();
    let read = context.result("reads", "Reads", json!({})).await;
    assert_eq!(read, json!(["helper", "table", true, "yes"]));
    context.stop(cluster).await;
}

fn command_lines(cluster: &Cluster) -> String {
    let driver = leftovers::with_verb(cluster.path(), "driver")[0].pid;
    let processes = doyen::engine::process_table::descendants_of(driver);
    let lines: String = processes.into_iter().map(procfs::command_line).collect();
    assert!(lines.contains("doyen.host.Main"), "{lines}");
    lines
}

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prefix_keys_and_utf_16() {
    let spark = Spark::three();
    let site = tempfile::tempdir().unwrap();
    let defaults =
        "\u{feff}spark.master local[3]\r\nspark.site.name Büro\r\nspark.cores.max 24\r\n";
    let defaults: Vec<u8> = defaults.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(site.path().join("spark-defaults.conf"), defaults).unwrap();
    fs::write(site.path().join("spark-env.sh"), "export SITE=1\r\n").unwrap();
    let builder = spark
        .options(1)
        .env("SPARK_CONF_DIR", site.path())
        .settings(
            "spark.master = null
        spark.context-settings.spark.speculation = true
        spark.context-settings.spark.speculation.quantile = 0.8
        spark.context-settings.spark.authenticate.secret = hunter2
        spark.context-settings.spark.authenticate = true\n",
        );
    let cluster = spark.start(builder).await;
    let context = Context::create(&cluster, "site", &[("num-cpu-cores", "2")]).await;
    let config = context.config().await;
    for (key, value) in [
        ("spark.speculation", "true"),
        ("spark.speculation.quantile", "0.8"),
        ("spark.authenticate", "true"),
        ("spark.authenticate.secret", "*********(redacted)"),
        ("spark.master", "local[3]"),
        ("spark.site.name", "Büro"),
        ("spark.cores.max", "2"),
    ] {
        assert_eq!(config["sparkConf"][key], value, "{key} in {config:#}");
    }
    has(&config["warnings"], "spark-defaults.conf is in UTF-16");
    has(&config["warnings"], "spark-env.sh has Windows line ends");
    assert!(!command_lines(&cluster).contains("hunter2"));
    context.stop(cluster).await;
}

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_spark_setting_is_named() {
    let spark = Spark::three();
    let cluster = spark.server().await;
    for (setting, value) in [
        ("launcher.spark.driver.memory", "lots"),
        ("memory-per-node", "lots"),
        ("spark.sql.shuffle.partitions", "many"),
        ("spark.submit.deployMode", "cluster"),
        ("spark.home", "/no/such/spark"),
    ] {
        let reply = cluster
            .api(0)
            .create_context("bad", &[(setting, value)])
            .await;
        let answer = reply.unwrap().expect(&[500]).unwrap().json();
        has(&answer["result"]["message"], setting);
    }
    stop_clean(cluster, &[]).await;
}
