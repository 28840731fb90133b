//! `doyen doctor` on sound and broken sites. Every address here is a loopback port of the test's own.

use doyen_tests::cli::Run;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Fixture, cluster, stop_clean};
use doyen_tests::needs::Need;
use doyen_tests::running::run;
use doyen_tests::services::minio::{BUCKET, Minio};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::zookeeper::{self, ZooKeeper};
use doyen_tests::{cli, ports};
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

/// A site of which no server runs.
fn site(servers: usize) -> Fixture {
    Fixture::servers(servers).prepare()
}

pub(crate) struct Report(Value);

impl Report {
    pub(crate) fn of(site: &Cluster, flags: &[&str], settings: &[&str]) -> Self {
        Self::of_file(&site.server(0).config, flags, settings)
    }

    fn of_file(config: &Path, flags: &[&str], settings: &[&str]) -> Self {
        let mut command = cli::doyen("doctor");
        command.env_remove("SPARK_HOME");
        Self::of_command(command, config, flags, settings)
    }

    fn of_command(mut command: Command, config: &Path, flags: &[&str], settings: &[&str]) -> Self {
        command.args(["--json", "--config"]).arg(config).args(flags);
        command.args(settings.iter().map(|setting| format!("--set={setting}")));
        let output = command.run();
        let report = serde_json::from_str(&output.stdout);
        let report: Value = report.unwrap_or_else(|_| panic!("{output:?}"));
        let checks = report["checks"].as_array().unwrap();
        let has_failed = checks.iter().any(|check| check["verdict"] == "fail");
        assert_eq!(output.code, Some(has_failed.into()));
        assert_eq!(report["ok"], !has_failed);
        for check in checks {
            assert_eq!(check["remedy"].is_null(), check["verdict"] == "ok");
        }
        Self(report)
    }

    #[track_caller]
    pub(crate) fn has(&self, check: &str, verdict: &str, evidence: &str) -> &Self {
        let found = self.0["checks"].as_array().unwrap().iter().any(|line| {
            let says_it = line["evidence"].as_str().unwrap().contains(evidence);
            line["check"] == check && line["verdict"] == verdict && says_it
        });
        assert!(found, "no {check} {verdict} {evidence}: {:#}", self.0);
        self
    }
}

#[test]
fn new_site_is_left_untouched() {
    let site = site(2);
    let files = || fs::read_dir(site.path()).unwrap().count();
    let before = files();
    Report::of(&site, &[], &[])
        .has("seeds", "ok", "seed node 1 of 2")
        .has("http-port", "ok", "is free")
        .has("cluster-port", "ok", "is free")
        .has("peer", "warn", &site.server(1).address())
        .has("data-dir", "ok", "will be created")
        .has("store", "ok", "the first server creates")
        .has("binaries", "ok", "will be created");
    assert_eq!(files(), before);
}

#[test]
fn impersonating_keytab_is_named() {
    let site = site(1);
    let port = ports::free(1).unwrap()[0];
    let rule = "<name>hadoop.proxyuser.doyen.hosts</name><value>*</value>";
    let rules = format!("<configuration><property>{rule}</property></configuration>");
    fs::write(site.path().join("core-site.xml"), rules).unwrap();
    let empty = site.path().join("empty");
    fs::write(&empty, "").unwrap();
    let check = |setting: &str| {
        let mut doctor = cli::doyen("doctor");
        doctor.env("HADOOP_CONF_DIR", site.path());
        doctor.env("KRB5_CONFIG", &empty);
        let settings = [
            "doyen.binary-store=hdfs",
            &format!("spark.jobserver.binarydao.dir=\"hdfs://127.0.0.1:{port}/doyen\""),
            "doyen.hdfs.kerberos-principal=doyen",
            &format!("doyen.hdfs.kerberos-keytab={}", empty.display()),
            setting,
        ];
        Report::of_command(doctor, &site.server(0).config, &[], &settings)
    };
    let evidence = "`doyen` may impersonate others";
    check("doyen.driver-access=direct").has("keytab", "warn", evidence);
    let through_servers = check("doyen.driver-access=servers");
    through_servers.has("seeds", "ok", "seed node 1 of 1");
    assert!(!through_servers.0.to_string().contains(evidence));
}

#[test]
fn only_ineffective_settings_are_flagged() {
    let site = site(1);
    for (key, is_needless) in [("cleanup-grace", false), ("no-such-time", true)] {
        let report = Report::of(&site, &[], &[&format!("doyen.times.{key}=1h")]);
        let text = report.has("config", "warn", key).0.to_string();
        assert_eq!(text.contains("or remove it"), is_needless, "{text}");
    }
}

#[needs(Spark)]
#[test]
fn spark_java_and_python_are_found() {
    let site = site(2);
    let python = Need::Spark.python();
    let python = python.display();
    let python = format!("spark.context-settings.python.executable=\"{python}\"");
    Report::of(&site, &[], &[&python])
        .has("spark", "ok", "Spark 3.5")
        .has("java", "ok", "java: ")
        .has("python", "ok", "Python 3.");
}

#[test]
fn volatile_table_locations_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    for file in [
        "jars/spark-core_2.12-3.5.6.jar",
        "bin/spark-submit",
        "bin/java",
        "release",
        "conf/x",
    ] {
        fs::create_dir_all(home.join(file).parent().unwrap()).unwrap();
        fs::write(home.join(file), "JAVA_VERSION=\"17\"").unwrap();
    }
    let check = |servers, settings: &[&str], verdict, evidence| {
        let mut doctor = cli::doyen("doctor");
        doctor.env("SPARK_HOME", home).env("JAVA_HOME", home);
        Report::of_command(doctor, &site(servers).server(0).config, &[], settings)
            .has("tables", verdict, evidence);
    };
    let hive = "spark.context-settings.spark.session.hive.enabled=true";
    let cluster_mode = "spark.context-settings.spark.submit.deployMode=cluster";
    let relative = "spark.contexts.etl.spark.sql.warehouse.dir=tables";
    let absolute = "spark.context-settings.spark.sql.warehouse.dir=/tables";
    check(1, &[], "warn", "catalog is in the driver's memory");
    check(1, &[hive], "ok", "data directory");
    // Only the servers of an embedded store must share that folder.
    let defaults = "doyen.defaults=\"0.6\"";
    check(2, &[defaults], "ok", "data directory");
    let port = ports::free(1).unwrap()[0];
    let url = format!("doyen.postgres.url=\"postgres://doyen@127.0.0.1:{port}/doyen\"");
    let postgres = [defaults, "doyen.store=postgres", &url];
    check(2, &postgres, "warn", "data directory");
    check(
        1,
        &[hive, cluster_mode],
        "warn",
        "catalog is in the driver's folder",
    );
    check(1, &[hive, relative], "warn", "etl, tables can be lost");
    let file = home.join("conf/hive-site.xml");
    fs::write(&file, "<configuration></configuration>").unwrap();
    check(1, &[hive], "warn", "catalog is in the driver's folder");
    let port = ports::free(1).unwrap()[0];
    let uris = format!("<name>hive.metastore.uris</name><value>thrift://127.0.0.1:{port}</value>");
    fs::write(
        &file,
        format!("<configuration><property>{uris}</property></configuration>"),
    )
    .unwrap();
    check(2, &[hive], "warn", "files are in the driver's folder");
    check(2, &[hive, absolute], "ok", "catalog is in shared storage");
}

#[test]
fn unsuitable_spark_and_java_fail() {
    let site = site(1);
    let check = |jars: &[&str], java: u32, settings: &[&str]| {
        let folder = tempfile::tempdir().unwrap();
        let home = folder.path();
        for name in ["bin", "jars"] {
            fs::create_dir(home.join(name)).unwrap();
        }
        for file in jars
            .iter()
            .chain(&["bin/spark-submit", "bin/java", "release"])
        {
            fs::write(home.join(file), format!("JAVA_VERSION=\"{java}\"")).unwrap();
        }
        let mut doctor = cli::doyen("doctor");
        doctor.env("SPARK_HOME", home).env("JAVA_HOME", home);
        Report::of_command(doctor, &site.server(0).config, &[], settings)
    };
    let hadoop = "jars/hadoop-client-api-3.3.4.jar";
    let old = ["jars/spark-core_2.12-3.5.6.jar", hadoop];
    let new = ["jars/spark-core_2.13-4.3.0.jar", hadoop];
    let connect = format!("doyen.connect.port={}", ports::free(1).unwrap()[0]);
    check(&old, 21, &[&connect]).has("java", "fail", "Spark Connect cannot");
    let without = check(&old, 21, &[]);
    without.has("spark", "warn", "pandas_udf fail");
    assert!(!without.0.to_string().contains("Spark Connect cannot"));
    let engine = "doyen.engine=spark";
    check(&old[..1], 17, &[engine]).has("spark", "fail", "SPARK_DIST_CLASSPATH");
    let process = "spark.context-settings.doyen.engine=process";
    check(&old[..1], 17, &[engine, process]).has("spark", "warn", "SPARK_DIST_CLASSPATH");
    let python = site.path().join("python");
    fs::write(&python, "#!/bin/sh\necho Python 3.10.4\n").unwrap();
    fs::set_permissions(&python, fs::Permissions::from_mode(0o755)).unwrap();
    let python = format!(
        "spark.context-settings.python.executable={}",
        python.display()
    );
    check(&new, 25, &[&python]).has("python", "warn", "Spark 4.3.0 supports 3.11 to");
    let newest = check(&new, 25, &[&connect]).0.to_string();
    for complaint in ["supports Java", "is tested with", "Spark Connect cannot"] {
        assert!(!newest.contains(complaint), "{newest}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seed_lists_are_compared() {
    let cluster = cluster(2).await;
    let other = cluster.url(1);
    Report::of(&cluster, &[], &[]).has("seeds", "skip", "not compared");
    Report::of(&cluster, &["--url", &other], &[])
        .has("http-port", "ok", "in use by this server")
        .has("cluster-port", "ok", "in use by this server")
        .has("peer", "ok", "accepts connections")
        .has("seeds", "ok", &format!("{other} has the same"))
        .has("strategy", "ok", "resolved by keep-oldest")
        .has("strategy", "ok", &format!("{other} has the same"))
        .has("clock", "ok", &other)
        .has("store", "ok", "responds");
    let [first, second] = [0, 1].map(|index| cluster.server(index).address());
    let reversed = format!("spark.jobserver.ha.masters=[\"{second}\",\"{first}\"]");
    let differs = format!("{other} runs with [{first}, {second}]");
    let majority = "akka.cluster.split-brain-resolver.active-strategy=keep-majority";
    Report::of(&cluster, &["--url", &other], &[&reversed, majority])
        .has("seeds", "fail", &differs)
        .has(
            "strategy",
            "warn",
            &format!("{other} runs with keep-oldest"),
        );
    let taken = format!("spark.jobserver.port={}", cluster.server(1).http);
    Report::of(&cluster, &[], &[&taken]).has("http-port", "fail", &second);
    stop_clean(cluster, &[]).await;
}

#[test]
fn blockers_fail_with_evidence() {
    let site = site(1);
    let stranger = format!(
        "spark.jobserver.ha.masters=[\"127.0.0.1:{}\"]",
        site.server(0).http
    );
    Report::of(&site, &[], &[&stranger])
        .has("seeds", "fail", "is not among")
        .has("others", "skip", "valid configuration");

    let _taken = TcpListener::bind(site.server(0).address()).unwrap();
    let store = site.data_dir().join("store");
    let cache = site.path().join("cache-0");
    fs::create_dir_all(&store).unwrap();
    fs::write(store.join("meta.sqlite"), "no database").unwrap();
    fs::write(site.data_dir().join("binaries"), "no folder").unwrap();
    fs::create_dir(&cache).unwrap();
    fs::set_permissions(&cache, fs::Permissions::from_mode(0o777)).unwrap();
    let python = "spark.context-settings.python.executable=/no/python";
    Report::of(&site, &[], &[python])
        .has("cluster-port", "fail", "is in use")
        .has("store", "fail", "not an SQLite database")
        .has("binaries", "fail", "is not a folder")
        .has("cache", "fail", "every user may write")
        .has("spark", "fail", "Spark was not found")
        .has("python", "warn", "cannot run /no/python");
}

#[needs(Root)]
#[test]
fn foreign_store_is_reported() {
    let site = site(1);
    let store = site.data_dir().join("store");
    fs::create_dir_all(&store).unwrap();
    chown(&store, Some(54_321), None).unwrap();
    Report::of(&site, &[], &[]).has("data-dir", "fail", "to user 54321");
}

#[test]
fn a_wrong_clock_is_reported() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        let lines = BufReader::new(&stream).lines();
        lines.map_while(Result::ok).find(String::is_empty);
        let response = "HTTP/1.0 200 OK\r\ndate: Sat, 01 Jan 2000 00:00:00 GMT\r\n\r\n\
                        {\"status\": \"ready\", \"warnings\": []}";
        stream.write_all(response.as_bytes()).unwrap();
    });
    Report::of(&site(1), &["--url", &url], &[]).has("clock", "warn", "behind this host");
    server.join().unwrap();
}

#[test]
fn it_ends_whatever_hangs() {
    let site = site(1);
    let _silent_http = TcpListener::bind(site.server(0).http_address()).unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let url = format!("doyen.postgres.url=\"postgres://doyen@{address}/db\"");
    let script = site.path().join("python");
    fs::write(&script, "#!/bin/sh\nexec sleep 300\n").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let python = format!(
        "spark.context-settings.python.executable=\"{}\"",
        script.display()
    );
    Report::of(
        &site,
        &["--timeout=5"],
        &["doyen.store=postgres", &url, &python],
    )
    .has("server", "fail", "no result within 5 s")
    .has("store", "fail", "")
    .has("spark", "fail", "")
    .has("data-dir", "ok", "");

    let pipe = site.path().join("pipe.conf");
    run(Command::new("mkfifo").arg(&pipe)).unwrap();
    Report::of_file(&pipe, &["--timeout=1"], &[]).has("config", "fail", "");
}

#[needs(Postgres)]
#[tokio::test]
async fn postgresql_is_checked_without_creating_tables() {
    let site = site(1);
    let mut server = Postgres::start().await.unwrap();
    let url = format!("doyen.postgres.url=\"{}\"", server.url(server.port));
    let settings = ["doyen.store=postgres", "doyen.binary-store=postgres", &url];
    Report::of(&site, &[], &settings)
        .has("store", "ok", "the first server creates")
        .has("binaries", "ok", "the first server creates")
        .has("clock", "ok", "PostgreSQL");
    server.sql("CREATE TABLE doyen_store (id text)").unwrap();
    Report::of(&site, &[], &settings).has("store", "ok", "has doyen_store");
    server.kill();
    Report::of(&site, &[], &settings).has("store", "fail", "PostgreSQL at");
}

#[needs(Java)]
#[tokio::test]
async fn zookeeper_is_checked_without_creating_nodes() {
    let server = ZooKeeper::start(zookeeper::Options::default(), &mut |_| ()).await;
    let site = site(1);
    let server = server.unwrap();
    let report = |servers: &str| {
        let key = format!("spark.jobserver.zookeeperdao.connection-string=\"{servers}\"");
        Report::of(&site, &[], &["doyen.store=zookeeper", &key])
    };
    let servers = server.connection_string();
    for _ in 0..2 {
        report(&servers).has("store", "ok", "the first server creates");
    }
    report(&format!("{servers}/none")).has("store", "fail", "chroot");
    let closed = format!("127.0.0.1:{}", ports::free(1).unwrap()[0]);
    report(&closed).has("store", "fail", "no ZooKeeper server");
}

#[needs(Minio)]
#[tokio::test]
async fn a_bucket_is_listed() {
    let site = site(1);
    let server = Minio::start().await.unwrap();
    let endpoint = format!("doyen.s3.endpoint=\"http://{}\"", server.address);
    let keys = server.credentials_file();
    let keys = format!("doyen.s3.credentials-file=\"{}\"", keys.display());
    for (bucket, verdict) in [(BUCKET, "ok"), ("missing", "fail")] {
        let url = format!("doyen.s3.url=\"s3://{bucket}\"");
        Report::of(&site, &[], &[&url, &endpoint, &keys]).has("binaries", verdict, bucket);
    }
}
