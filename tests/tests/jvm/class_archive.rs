//! Class data sharing, with the real JVM.

use super::support::{Context, SPARK_SOON, Spark, text};
use doyen_tests::cli::Run;
use doyen_tests::fixtures::Fixture;
use doyen_tests::running::run;
use doyen_tests::wait;
use serde_json::{Value, json};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Spark's jars have a resource of this name too.
const RESOURCE: &str = "core-default.xml";
const PROBE: &str = r#"
class Job:
    def validate(self, spark, runtime, config):
        return None

    def run_job(self, spark, runtime, data):
        loader = spark._jvm.java.lang.ClassLoader.getSystemClassLoader()
        names = ["", "core-default.xml", "META-INF/MANIFEST.MF"]
        found = [spark._jvm.java.util.Collections.list(loader.getResources(n)) for n in names]
        rows = spark.sql("select id % 2, count(*) from range(9) group by 1").count()
        variable = spark.sparkContext.environment["PROBE"]
        return {"resources": [urls.toString() for urls in found], "rows": rows, "variable": variable}
"#;
const SHARED_CLASSES: [&str; 4] = [
    "org.apache.spark.SparkContext",
    "org.apache.spark.sql.execution.exchange.ShuffleExchangeExec",
    "py4j.Gateway",
    "doyen.host.PythonEntry",
];

/// A server with a JVM folder of its own, and with files in Spark's `conf` folder.
struct ArchiveServer {
    cluster: Fixture,
    folder: tempfile::TempDir,
}

/// What is seen of one context.
#[derive(Debug)]
struct Observation {
    shared_classes: usize,
    probe: Value,
}

impl ArchiveServer {
    async fn start(spark: &Spark) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let [jvm, conf] = ["jvm", "conf"].map(|name| folder.path().join(name));
        for made in [&jvm, &conf] {
            fs::create_dir(made).unwrap();
        }
        for jar in std::env::split_paths(spark.job_api.class_path()).take(3) {
            fs::copy(&jar, jvm.join(jar.file_name().unwrap())).unwrap();
        }
        fs::write(conf.join(RESOURCE), "<configuration/>").unwrap();
        let cluster = spark
            .options(1)
            .settings(format!("spark.context-settings.doyen.jvm-dir = {jvm:?}\n"))
            .env("SPARK_CONF_DIR", conf)
            .start()
            .await;
        let api = cluster.api(0);
        let uploaded = api.upload("probe", "text/x-python", PROBE).await;
        uploaded.unwrap().expect(&[201]).unwrap();
        Self { cluster, folder }
    }

    fn doyen(&self, line: &str) -> Command {
        let mut command = self.cluster.doyen(line);
        command.env("SPARK_CONF_DIR", self.folder.path().join("conf"));
        command
    }

    fn doctor(&self) -> String {
        let printed = self.doyen("doctor").run().stdout;
        let line = printed.lines().find(|line| line.contains(" class-data "));
        line.expect(&printed).to_owned()
    }

    async fn run(&self, name: &str) -> Observation {
        let log = self.folder.path().join(name);
        let options = format!(
            "-XX:TieredStopAtLevel=1 -Xlog:class+load:file={}",
            text(&log)
        );
        let settings = [
            ("spark.driver.extraJavaOptions", options.as_str()),
            ("spark.executorEnv.PROBE", "a=b"),
        ];
        let context = Context::create(&self.cluster, name, &settings).await;
        let probe = context.result("probe", "probe.Job", json!({})).await;
        assert_eq!(probe["variable"], "a=b");
        let config = context.config().await;
        assert_eq!(
            config["sparkConf"]["spark.driver.extraClassPath"],
            json!(null)
        );
        context.delete().await;
        let loaded = fs::read_to_string(log).unwrap();
        let is_shared =
            |class: &&&str| loaded.contains(&format!(" {class} source: shared objects"));
        Observation {
            shared_classes: SHARED_CLASSES.iter().filter(is_shared).count(),
            probe,
        }
    }
}

/// The priorities of the processes that work in this folder.
fn priorities_in(folder: &Path) -> Vec<String> {
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let priority = |process: PathBuf| {
        let current = fs::read_link(process.join("cwd")).ok()?;
        let stat = fs::read_to_string(process.join("stat")).ok()?;
        let nice = stat.rsplit_once(") ")?.1.split(' ').nth(16)?;
        current.starts_with(folder).then(|| nice.to_owned())
    };
    processes.filter_map(|it| priority(it.path())).collect()
}

/// The server begins an archive by itself, at the lowest priority, and that ends with it.
async fn interrupt_the_servers_training(site: &mut ArchiveServer) {
    let jvm = site.folder.path().join("jvm");
    let begun = wait::until("the training runs", SPARK_SOON, async || {
        let list = jvm.join(".archive-build/class-path");
        list.exists().then_some(()).ok_or_else(String::new)
    });
    begun.await.unwrap();
    let scratch = fs::metadata(jvm.join(".archive-build")).unwrap();
    assert_eq!(scratch.permissions().mode() & 0o077, 0, "it has a secret");
    let priorities = priorities_in(&jvm);
    assert!(!priorities.is_empty() && priorities.iter().all(|nice| nice == "19"));
    site.cluster.kill(0).await.unwrap();
    let ended = wait::until("the training ends", SPARK_SOON, async || {
        let left = priorities_in(&jvm).len();
        (left == 0).then_some(()).ok_or(format!("{left} processes"))
    });
    ended.await.unwrap();
    assert!(!jvm.join(".archive-build/table").exists(), "it went on");
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn used_unless_damaged() {
    let mut site = ArchiveServer::start(&Spark::three()).await;
    assert!(site.doctor().contains("not in use"));
    interrupt_the_servers_training(&mut site).await;
    let printed = run(&mut site.doyen("jvm install")).unwrap();
    let (_, archive) = printed
        .split_once("The class data archive is ")
        .expect(&printed);
    let archive = Path::new(archive.trim());
    site.cluster.start_server(0).unwrap();
    site.cluster.wait_up(&[0]).await.unwrap();
    assert!(site.doctor().contains(text(archive)));

    let with = site.run("with").await;
    assert_eq!(with.shared_classes, SHARED_CLASSES.len(), "{with:?}");

    // The server must not replace the archive meanwhile.
    let lock = File::open(site.folder.path().join("jvm")).unwrap();
    lock.lock().unwrap();
    fs::set_permissions(archive, Permissions::from_mode(0o644)).unwrap();
    let file = File::options().write(true).open(archive).unwrap();
    file.write_all_at(&vec![0xff; 20 << 20], 1 << 20).unwrap();
    let finding = site.doctor();
    assert!(finding.starts_with("WARN") && finding.contains("damaged"));
    let without = site.run("without").await;
    assert_eq!(without.shared_classes, 0, "{without:?}");
    assert_eq!(with.probe, without.probe);
    assert!(
        with.probe["resources"][1]
            .as_str()
            .unwrap()
            .starts_with("[file:")
    );
    for driver in fs::read_dir(site.cluster.data_dir().join("drivers")).unwrap() {
        let log = fs::read_to_string(driver.unwrap().path().join("engine.log")).unwrap();
        assert!(
            !log.contains("[cds") && !log.contains("shared archive"),
            "{log}"
        );
    }
    doyen_tests::fixtures::stop_clean(site.cluster, &[]).await;
}
