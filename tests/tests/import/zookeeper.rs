//! A site with its metadata in ZooKeeper, and its binaries in files, HDFS or S3.

use super::rest;
use super::{
    DONE, ago, assert_problems, assert_stored, counts, get, id, import, iso, jar, job_ids,
    old_config, shown, storage_id,
};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Fixture, cluster, stop_clean};
use doyen_tests::services::hdfs;
use doyen_tests::services::minio::{self, BUCKET, Minio};
use doyen_tests::services::zookeeper::{self, ZooKeeper};
use object_store::ObjectStoreExt;
use object_store::aws::AmazonS3Builder;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use tempfile::TempDir;
use zookeeper_client::{Acls, Client, CreateMode};

const DIR: &str = "/jobserver/db";

/// ZooKeeper with one binary and one finished job, and a folder with their objects.
struct OldSite {
    server: ZooKeeper,
    client: Client,
    folder: TempDir,
    jar: Vec<u8>,
}

impl OldSite {
    async fn start() -> Self {
        let server = ZooKeeper::start(zookeeper::Options::default(), &mut |_| ()).await;
        let server = server.unwrap();
        let connector =
            Client::connector().with_session_timeout(std::time::Duration::from_secs(40));
        let site = Self {
            client: connector
                .connect(&server.connection_string())
                .await
                .unwrap(),
            server,
            folder: tempfile::tempdir().unwrap(),
            jar: jar(300_000),
        };
        let versions = json!([
            version("count", &site.jar, 100),
            version("count", b"older", 200)
        ]);
        site.set("binaries/count", versions.to_string()).await;
        site.store(&storage_id(&site.jar), &site.jar);
        site.set_job(1, &site.job(1, "FINISHED", 2)).await;
        site.store(&format!("job_results/{}", id(1)), DONE);
        site
    }

    async fn set(&self, path: &str, data: impl AsRef<[u8]>) {
        let path = format!("{DIR}/{path}");
        let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
        self.client.mkdir(&path, &options).await.unwrap();
        self.client
            .set_data(&path, data.as_ref(), None)
            .await
            .unwrap();
    }

    /// spark-jobserver writes the low 8 bits of each character.
    async fn set_job(&self, number: u8, job: &Value) {
        let low = |c: char| u32::from(c).to_le_bytes()[0];
        let bytes: Vec<u8> = job.to_string().chars().map(low).collect();
        self.set(&format!("jobs/{}", id(number)), bytes).await;
    }

    async fn set_config(&self, number: u8, config: &str) {
        let path = format!("jobs/{}/config", id(number));
        self.set(&path, json!(config).to_string()).await;
    }

    /// A job that began so many hours ago and, unless it runs, took an hour.
    fn job(&self, number: u8, state: &str, hours: i64) -> Value {
        json!({
            "classPath": "com.acme.Count", "contextId": id(99), "contextName": "etl",
            "cp": [version("count", &self.jar, 100)],
            "endTime": (state != "RUNNING").then(|| iso(ago(hours - 1))), "error": null,
            "jobId": id(number), "startTime": iso(ago(hours)), "state": state,
        })
    }

    fn store(&self, path: &str, content: &[u8]) {
        let path = self.folder.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn config(&self, dir: &str) -> String {
        format!(
            "metadatadao.class = spark.jobserver.io.zookeeper.MetaDataZookeeperDAO\n\
             zookeeperdao.connection-string = \"{}\"\n\
             binarydao {{ class = spark.jobserver.io.HdfsBinaryObjectsDAO, dir = \"{dir}\" }}",
            self.server.connection_string()
        )
    }

    /// Every node of spark-jobserver, with the transaction that changed it last.
    async fn nodes(&self) -> Vec<(String, i64)> {
        let mut open = ["binaries", "contexts", "jobs"]
            .map(|name| format!("{DIR}/{name}"))
            .to_vec();
        let mut nodes = Vec::new();
        while let Some(path) = open.pop() {
            let (mut children, stat) = self.client.get_children(&path).await.unwrap();
            children.sort();
            open.extend(children.iter().map(|child| format!("{path}/{child}")));
            nodes.push((path, stat.mzxid));
        }
        nodes
    }

    /// Adds what a site holds after years of crashes and upgrades.
    async fn age(&self) {
        for (name, stored) in [("torn", Some(&b"PK\x03"[..])), ("lost", None)] {
            let versions = json!([version(name, name.as_bytes(), 50)]);
            self.set(&format!("binaries/{name}"), versions.to_string())
                .await;
            if let Some(stored) = stored {
                self.store(&storage_id(name.as_bytes()), stored);
            }
        }
        self.set_config(1, &large_config()).await;
        let mut failed = self.job(2, "ERROR", 30);
        failed["error"] = json!({"errorClass": "Boom", "message": "Tromsø", "stackTrace": "at x"});
        let legacy = iso(ago(30))
            .replace(['T', '.'], " ")
            .replace("+02:00", " +0200");
        failed["startTime"] = json!(legacy.replace(':', "-"));
        failed["binaryInfo"] = failed.as_object_mut().unwrap().remove("cp").unwrap()[0].take();
        self.set_job(2, &failed).await;
        self.set_job(3, &self.job(3, "RUNNING", 3)).await;
        self.set_job(4, &self.job(4, "FINISHED", 100)).await;
        let mut streaming = self.job(5, "KILLED", 5_000);
        streaming["endTime"] = json!(iso(ago(1)));
        self.set_job(5, &streaming).await;
        let whole = self.job(6, "FINISHED", 2).to_string();
        self.set(&format!("jobs/{}", id(6)), &whole[..60]).await;
        self.set_config(7, "{}").await;
        self.set_job(8, &self.job(8, "FINISHED", 4)).await;
        self.store(&format!("job_results/{}", id(8)), &DONE[..8]);
        for (name, state, adhoc) in [
            ("etl", "RUNNING", false),
            ("x", "RUNNING", true),
            ("y", "KILLED", false),
        ] {
            let config = json!({
                "context": {"id": name, "name": name}, "is-adhoc": adhoc.to_string(), "num-cpu-cores": 2,
            });
            let context = json!({
                "actorAddress": null, "config": config.to_string(), "endTime": null, "error": null,
                "id": name, "name": name, "startTime": iso(ago(9)), "state": state,
            });
            self.set(&format!("contexts/{name}"), context.to_string())
                .await;
        }
    }
}

fn version(name: &str, content: &[u8], hours: i64) -> Value {
    json!({
        "appName": name, "binaryStorageId": storage_id(content), "binaryType": "Jar",
        "uploadTime": iso(ago(hours)),
    })
}

fn large_config() -> String {
    json!({"input": {"string": "a b ".repeat(10_000)}}).to_string()
}

async fn assert_history_arrived(cluster: &Cluster, site: &OldSite) {
    let uploaded = shown(ago(100));
    let sha256 = super::hex(&Sha256::digest(&site.jar));
    let binaries =
        json!({"count": {"binary-type": "Jar", "upload-time": uploaded, "sha256": sha256}});
    assert_eq!(get(cluster, "/binaries").await, binaries);
    assert_stored(cluster, &site.jar).await;
    assert_eq!(job_ids(cluster).await, [1, 8, 2, 5].map(id));
    let job = get(cluster, &format!("/jobs/{}", id(1))).await;
    let expected = json!({
        "jobId": id(1), "startTime": shown(ago(2)), "classPath": "com.acme.Count", "context": "etl",
        "contextId": id(99), "duration": "3600.0 secs", "status": "FINISHED", "result": "done",
    });
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(job[name], *value, "{name}");
    }
    let config = get(cluster, &format!("/jobs/{}/config", id(1))).await;
    assert_eq!(config.to_string(), large_config());
    let failed = get(cluster, &format!("/jobs/{}", id(2))).await;
    assert_eq!(failed["startTime"], shown(ago(30)));
    let error = json!({"errorClass": "Boom", "message": "Tromsø", "stack": "at x"});
    assert_eq!(failed["result"], error);
}

/// A result is repaired, and the running job ends.
async fn check_later_runs_catch_up(cluster: &Cluster, site: &OldSite, old: &str) {
    site.store(&format!("job_results/{}", id(8)), DONE);
    let arguments = ["--from", old, "--json", "--include-unfinished"];
    let report = import(cluster, &arguments).await.report(3);
    assert_eq!(counts(&report, "binaries"), "failed=2 present=1");
    assert_eq!(
        counts(&report, "jobs"),
        "expired=1 failed=2 imported=2 present=3"
    );
    assert_eq!(
        get(cluster, &format!("/jobs/{}", id(8))).await["result"],
        "done"
    );
    assert_eq!(
        get(cluster, &format!("/jobs/{}", id(3))).await["status"],
        "ERROR"
    );

    site.set_job(3, &site.job(3, "FINISHED", 3)).await;
    site.store(&format!("job_results/{}", id(3)), DONE);
    let text = import(cluster, &["--from", old]).await.stdout;
    assert!(
        text.contains("binary torn: its 3 bytes") && text.contains("dao-cleanup-after"),
        "{text}"
    );
    assert_eq!(
        get(cluster, &format!("/jobs/{}", id(3))).await["status"],
        "FINISHED"
    );
    assert_eq!(job_ids(cluster).await, [1, 3, 8, 2, 5].map(id));
}

/// Doyen's records lie beside spark-jobserver's, as when its configuration is reused.
#[needs(Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_run_adds_new_records() {
    let site = OldSite::start().await;
    site.age().await;
    let cluster = Fixture::servers(1)
        .zookeeper(&site.server.connection_string())
        .start()
        .await;
    let old = old_config(&cluster, &site.config(site.folder.path().to_str().unwrap()));
    let saved = cluster.path().join("contexts.conf").display().to_string();
    let before = site.nodes().await;

    let dry = import(&cluster, &["--from", &old, "--json", "--dry-run"])
        .await
        .report(3);
    assert_eq!(get(&cluster, "/binaries").await, json!({}));
    assert!(job_ids(&cluster).await.is_empty());

    let arguments = ["--from", &old, "--json", "--save-contexts", &saved];
    let mut report = import(&cluster, &arguments).await.report(3);
    assert_eq!(counts(&report, "binaries"), "failed=2 imported=1");
    assert_eq!(
        counts(&report, "jobs"),
        "expired=1 failed=2 imported=3 partial=1 unfinished=1"
    );
    assert_problems(
        &report,
        &[
            ("torn", "truncated"),
            ("lost", "is missing"),
            (&id(6), "damaged"),
            (&id(7), "never completed"),
            (&id(8), "without its result: it is truncated"),
        ],
    );
    assert_eq!(report["unfinished_jobs"], json!([id(3)]));
    assert_eq!(report["running_contexts"], json!(["etl"]));
    report["dry_run"] = json!(true);
    assert_eq!(report, dry, "a dry run predicts the import");
    assert_history_arrived(&cluster, &site).await;
    let (settings, _) = doyen::config::Settings::load(Some(Path::new(&saved))).unwrap();
    assert_eq!(
        json!(settings.contexts),
        json!({"etl": {"num-cpu-cores": 2}})
    );
    assert_eq!(site.nodes().await, before);

    check_later_runs_catch_up(&cluster, &site, &old).await;

    let wrong = [
        "--from",
        &old,
        "--from-set",
        "spark.jobserver.zookeeperdao.dir=elsewhere",
    ];
    let ended = import(&cluster, &wrong).await;
    ended.fails(1, "no data of spark-jobserver");
    stop_clean(cluster, &[]).await;
}

/// The interface of a server that still has the results of jobs 2 to 6, but not that of job 7.
async fn serve_results_from_memory() -> String {
    let jobs: Vec<_> = (2..=7)
        .map(|number| rest::report(number, "FINISHED", "3600.0 secs"))
        .collect();
    let contexts = json!(["etl", "0a1b2c3d-com.acme.Count", "20261226-v1.2"]);
    let mut responses = BTreeMap::from([
        ("/binaries".to_owned(), json!({})),
        ("/contexts".to_owned(), contexts),
        ("/jobs".to_owned(), json!(jobs)),
    ]);
    for (number, mut job) in (2..).zip(jobs) {
        if number < 7 {
            job["result"] = json!({"n": number});
        }
        responses.insert(format!("/jobs/{}", id(number)), job);
    }
    let ok = |(path, body): (String, Value)| (path, (200, body.to_string()));
    rest::serve(responses.into_iter().map(ok).collect()).await
}

/// Release 0.11.1 stores no results, and with `context-per-jvm = false` no contexts.
#[needs(Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_memory_results_are_fetched() {
    let site = OldSite::start().await;
    let cluster = cluster(1).await;
    for number in 2..=7 {
        let job = site.job(number, "FINISHED", number.into());
        site.set_job(number, &job).await;
    }
    site.set_config(2, r#"{"n":1}"#).await;
    let mut killed = site.job(8, "KILLED", 9);
    let local = iso(ago(9))[..19].replace('T', " ").replace(':', "-");
    killed["startTime"] = json!(format!("{local} 42 +0200"));
    killed["endTime"] = json!(format!("{local} 420 +0200"));
    site.set_job(8, &killed).await;
    let old = old_config(&cluster, &site.config(site.folder.path().to_str().unwrap()));
    let job = async |number| get(&cluster, &format!("/jobs/{}", id(number))).await;

    let report = import(&cluster, &["--from", &old, "--json"]).await;
    let report = report.report(3);
    assert_eq!(counts(&report, "jobs"), "imported=2 partial=6");
    assert_eq!(report["problems"].as_array().unwrap().len(), 6);
    assert_eq!(job(8).await["duration"], "0.378 secs");
    let text = import(&cluster, &["--from", &old]).await.stdout;
    for words in [
        "and 5 more (--json lists them): imported without its result",
        "import again with --from-url",
        "context-per-jvm = false",
    ] {
        assert!(text.contains(words), "no `{words}` in {text}");
    }

    let url = serve_results_from_memory().await;
    let [login, saved] = ["login", "saved.conf"].map(|name| cluster.path().join(name));
    fs::write(&login, "user:pass").unwrap();
    let [login, saved] = [&login, &saved].map(|file| file.to_str().unwrap());
    let server = ["--json", "--from-url", &url, "--from-login-file", login];
    let report = import(&cluster, &server).await.report(3);
    assert_eq!(counts(&report, "jobs"), "imported=5 partial=1");
    assert_problems(&report, &[(&id(7), "no longer has it")]);
    assert_eq!(job(2).await["result"], json!({"n": 2}));
    // The interface shows neither.
    let config = get(&cluster, &format!("/jobs/{}/config", id(2))).await;
    assert_eq!(config, json!({"n": 1}));
    let page = cluster.api(0).get(format!("/console/jobs/{}", id(2))).await;
    let page = page.unwrap().expect(&[200]).unwrap().text();
    assert!(page.contains(">count<"), "its binary is gone: {page}");

    let both = [&server[..], &["--from", &old, "--save-contexts", saved]].concat();
    let report = import(&cluster, &both).await.report(3);
    assert_eq!(counts(&report, "jobs"), "partial=1 present=7");
    let warnings = report["warnings"].to_string();
    assert!(
        warnings.contains("empty: 20261226-v1.2, etl;"),
        "{warnings}"
    );
    let (settings, _) = doyen::config::Settings::load(Some(Path::new(saved))).unwrap();
    let names = json!({"20261226-v1.2": {}, "etl": {}});
    assert_eq!(json!(settings.contexts), names);
    stop_clean(cluster, &[]).await;
}

/// Imports the site as it starts, with its objects in `dir`.
async fn check_objects_arrive(site: &OldSite, dir: &str, more: &str) {
    let cluster = cluster(1).await;
    let old = old_config(&cluster, &site.config(dir));
    fs::write(&old, fs::read_to_string(&old).unwrap() + more).unwrap();
    let report = import(&cluster, &["--from", &old, "--json"])
        .await
        .report(0);
    assert_eq!(counts(&report, "binaries"), "imported=1");
    assert_stored(&cluster, &site.jar).await;
    assert_eq!(
        get(&cluster, &format!("/jobs/{}", id(1))).await["result"],
        "done"
    );
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn binaries_and_results_from_hdfs() {
    let site = OldSite::start().await;
    let hdfs = hdfs::Hdfs::start(hdfs::Options::default(), &mut |_| ())
        .await
        .unwrap();
    let folder = site.folder.path().to_str().unwrap();
    hdfs.files(&["-put", folder, "/binaries"]).await.unwrap();
    check_objects_arrive(&site, &format!("{}/binaries/", hdfs.url()), "").await;
    assert!(
        hdfs.files(&["-test", "-e", "/binaries/doyen"])
            .await
            .is_err()
    );
}

#[needs(Heavy, Java, Minio)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn binaries_and_results_from_s3() {
    let site = OldSite::start().await;
    let minio = Minio::start().await.unwrap();
    let client = AmazonS3Builder::new()
        .with_endpoint(format!("http://{}", minio.address))
        .with_allow_http(true)
        .with_bucket_name(BUCKET)
        .with_access_key_id(minio::KEY_ID)
        .with_secret_access_key(minio::SECRET)
        .build()
        .unwrap();
    for (key, content) in [
        (format!("old/{}", storage_id(&site.jar)), site.jar.clone()),
        (format!("old/job_results/{}", id(1)), DONE.to_vec()),
    ] {
        client.put(&key.into(), content.into()).await.unwrap();
    }
    let keys = format!(
        "doyen.s3 {{ endpoint = \"http://{}\", credentials-file = \"{}\" }}",
        minio.address,
        minio.credentials_file().display()
    );
    check_objects_arrive(&site, &format!("s3a://{BUCKET}/old"), &keys).await;
}
