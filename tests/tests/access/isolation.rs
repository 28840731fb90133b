//! Servers and drivers use their own rights only for what the operator has named.

use super::engine_user::isolated;
use super::support::start_server;
use crate::doctor::Report;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, Fixture, SOON, TokenFile, drivers, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::running::{Fault, send};
use doyen_tests::{applications, wait};
use futures_util::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

const TOKEN_FILE: &str = "spark.kubernetes.authenticate.oauthTokenFile";
/// As a compiler, it makes an empty jar.
const JAVA: &str = "#!/bin/sh\nwhile [ \"$1\" != -d ]; do shift || exit; done\necho >\"$2\"\n";
const SUBMIT: &str = "#!/bin/sh\necho >>\"$SPARK_HOME/starts\"\nexec sleep 600\n";

/// An API server of Kubernetes without pods, which keeps the heads of its requests.
struct Master {
    url: String,
    heads: Arc<Mutex<String>>,
}

impl Master {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("k8s://http://{}", listener.local_addr().unwrap());
        let heads = Arc::<Mutex<String>>::default();
        let written = Arc::clone(&heads);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: String = lines.take_while(|line| !line.is_empty()).collect();
                written.lock().unwrap().push_str(&head);
                let _ = stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n{\"items\": []}");
            }
        });
        Self { url, heads }
    }

    /// Whether a request has had this token since the last call.
    fn got(&self, token: &str) -> bool {
        std::mem::take(&mut *self.heads.lock().unwrap()).contains(&format!("Bearer {token}"))
    }
}

/// Scripts in place of Spark and Java, and two files that only the server may read.
fn spark_home() -> TempDir {
    let home = tempfile::tempdir().unwrap();
    for (name, text, mode) in [
        ("bin/java", JAVA, 0o755),
        ("bin/spark-submit", SUBMIT, 0o755),
        ("jars/spark-core_2.12-3.5.6.jar", "", 0o644),
        ("jars/hadoop-client-api.jar", "", 0o644),
        ("starts", "", 0o666),
        ("token", "of-the-site", 0o600),
        ("password", "of-the-store", 0o600),
    ] {
        let path = home.path().join(name);
        let folder = path.parent().unwrap();
        fs::create_dir_all(folder).unwrap();
        fs::set_permissions(folder, Permissions::from_mode(0o755)).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }
    home
}

fn options(home: &TempDir, master: &Master) -> Builder {
    let path = home.path().display();
    let url = &master.url;
    Fixture::servers(1)
        .env("JAVA_HOME", path.to_string())
        .settings(format!(
            "spark {{ master = {url:?}, home = \"{path}\" }}\ndoyen.driver-access = servers\n\
         spark.context-settings {{ {TOKEN_FILE} = \"{path}/token\"\n\
         doyen {{ jvm-dir = \"{path}/jvm\", class-data-sharing = off }} }}\n"
        ))
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let check = async || holds().then_some(()).ok_or_else(String::new);
    wait::until(what, SOON, check).await.unwrap();
}

fn starts(home: &TempDir) -> usize {
    fs::read(home.path().join("starts")).unwrap().len()
}

/// Runs an application until its second driver has ended the executors of the first.
async fn restart(cluster: &Cluster, home: &TempDir, conf: Value) -> String {
    let context = start(cluster, home, conf).await;
    send(drivers(cluster)[0], Fault::Kill).unwrap();
    until("it starts again", || starts(home) == 2).await;
    context
}

/// Starts a supervised application, and returns the name of its context.
async fn start(cluster: &Cluster, home: &TempDir, mut conf: Value) -> String {
    let api = cluster.api(0);
    conf["doyen.restart.policy"] = json!("on-failure");
    conf["doyen.restart.backoff"] = json!("100ms");
    let file = applications::upload(&api, "a.py", "").await.unwrap();
    let application = json!({"file": file, "conf": conf});
    let job = applications::submit(&api, &application).await.unwrap();
    until("the application starts", || starts(home) == 1).await;
    let job = api.job(&job).await.unwrap();
    job["context"].as_str().unwrap().to_owned()
}

/// By force, so that the server ends the executors.
async fn delete(cluster: &Cluster, context: &str) {
    let call = Call::delete(format!("/contexts/{context}?force=true"));
    cluster
        .api(0)
        .call(call)
        .await
        .unwrap()
        .expect(&[200])
        .unwrap();
    until("the driver ends", || drivers(cluster).is_empty()).await;
}

#[needs(Root)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_goes_only_to_configured_master() {
    let refused = async |key: &str, words: &str| {
        let home = spark_home();
        let named = Master::start();
        let own = Master::start();
        let cluster = isolated(options(&home, &named)).await;
        let value = match key {
            TOKEN_FILE => json!(home.path().join("password")),
            _ => json!(own.url),
        };
        let context = restart(&cluster, &home, json!({key: value})).await;
        assert!(!own.got("of-the") && !named.got("of-the-store"), "{key}");
        delete(&cluster, &context).await;
        until(words, || cluster.logs(1000).contains(words)).await;
        assert!(!own.got("of-the") && !named.got("of-the-store"), "{key}");
        stop_clean(cluster, &[]).await;
    };
    let allowed = async {
        let home = spark_home();
        let named = Master::start();
        let cluster = isolated(options(&home, &named)).await;
        let context = restart(&cluster, &home, json!({})).await;
        assert!(named.got("of-the-site"));
        delete(&cluster, &context).await;
        until("the server logs in", || named.got("of-the-site")).await;
        stop_clean(cluster, &[]).await;
    };
    tokio::join!(
        refused("passthrough.spark.master", "added to doyen.allowed-masters"),
        refused(TOKEN_FILE, "reads only files that its configuration names"),
        allowed,
    );
}

/// Root does not use the Spark of a context that is older than the account.
#[needs(Root)]
#[tokio::test]
async fn spark_of_older_context_unused() {
    let home = spark_home();
    let own = spark_home();
    let master = Master::start();
    let mut cluster = options(&home, &master).start().await;
    let built = own.path().join("jvm");
    let conf = json!({"spark.home": own.path(), "doyen.jvm-dir": built});
    let context = start(&cluster, &own, conf).await;
    fs::remove_dir_all(&built).unwrap();

    cluster.stop(0).await.unwrap();
    for folder in [cluster.path(), &cluster.data_dir()] {
        fs::set_permissions(folder, Permissions::from_mode(0o755)).unwrap();
    }
    let config = &cluster.server(0).config;
    let text = fs::read_to_string(config).unwrap();
    fs::write(config, text + "doyen.engine-user = nobody").unwrap();
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    send(drivers(&cluster)[0], Fault::Kill).unwrap();
    until("it starts again", || starts(&home) + starts(&own) == 2).await;
    assert_eq!((starts(&home), built.exists()), (1, false));
    delete(&cluster, &context).await;
    stop_clean(cluster, &[]).await;
}

#[tokio::test]
async fn master_must_be_allowed_first() {
    let home = spark_home();
    let named = Master::start();
    let own = Master::start();
    let tokens = TokenFile::new();
    let token = tokens.add("ann", &["*"]);
    let builder = options(&home, &named).settings(tokens.settings());
    let cluster = builder.start_first().await;
    // The namespace ends a launch that has passed the check.
    let settings = [
        ("spark.master", own.url.as_str()),
        ("spark.submit.deployMode", "cluster"),
        ("spark.kubernetes.namespace", "A"),
    ];
    let api = cluster.bearer(&token);
    let answer = api.create_context("a", &settings).await.unwrap().text();
    assert!(answer.contains("doyen.allowed-masters"), "{answer}");

    let line = format!("doyen.allowed-masters = [{:?}]", own.url);
    cluster.configure(0, &line);
    let pid = cluster.server(0).pid().unwrap().cast_signed();
    kill_process(Pid::from_raw(pid).unwrap(), Signal::HUP).unwrap();
    until("the reload", || {
        cluster.logs(1000).contains("SIGHUP reloaded")
    })
    .await;
    let answer = api.create_context("b", &settings).await.unwrap().text();
    assert!(answer.contains("lower-case"), "{answer}");
}

#[needs(Root)]
#[tokio::test]
async fn job_cannot_borrow_kerberos_login() {
    let home = spark_home();
    let name_node = Master::start();
    let site = "<configuration><property><name>hadoop.security.authentication</name>\
                <value>kerberos</value></property></configuration>";
    fs::write(home.path().join("core-site.xml"), site).unwrap();
    let path = home.path().display();
    let builder = Fixture::servers(1)
        .env("HADOOP_CONF_DIR", path.to_string())
        .env("KRB5CCNAME", format!("FILE:{path}/token"));
    let cluster = isolated(builder).await;
    let api = cluster.api(0);
    api.create_process_context("c").await.unwrap();
    let uri = name_node.url.replace("k8s://http", "hdfs") + "/a";
    let query = [
        ("context", "c"),
        ("cp", &uri),
        ("mainClass", "main"),
        ("sync", "true"),
    ];
    let answer = api.submit(&query, &json!({})).await.unwrap().text();
    assert!(answer.contains("engine-user may not read"), "{answer}");
    stop_clean(cluster, &["c"]).await;
}

#[tokio::test]
async fn trusted_job_authors_warning() {
    const WORDS: &str = "job authors are administrators";
    let tokens = TokenFile::new();
    let cases = [("off", "warn", WORDS), ("on", "ok", "accepts")];
    join_all(cases.map(async |(trust, verdict, evidence)| {
        let settings = format!("{}doyen.trust-job-authors = {trust}", tokens.settings());
        let server = start_server(&settings).await;
        let ready = server.stranger().get("/readyz").await.unwrap().json();
        let log = fs::read_to_string(server.path().join("server-0.err")).unwrap();
        for text in [ready["warnings"].to_string(), log] {
            assert_eq!(text.contains(WORDS), verdict == "warn", "{text}");
        }
        let report = move || Report::of(&server, &[], &[]);
        let report = tokio::task::spawn_blocking(report).await.unwrap();
        report.has("isolation", verdict, evidence);
    }))
    .await;
}

#[tokio::test]
async fn jobs_inherit_only_allowed_variables() {
    join_all(["direct", "servers"].map(async |access| {
        let settings =
            format!("doyen {{ job-environment = [ROLE, UNSET], driver-access = {access} }}");
        let cluster = Fixture::servers(1)
            .settings(settings)
            .env("ROLE", "set")
            .env("ROLE_KEY", "set")
            .start()
            .await;
        let api = cluster.api(0);
        let script = "#!/bin/sh\necho \"\\\"$ROLE ${ROLE_KEY-no} ${UNSET-no}\\\"\" >&3\n";
        api.upload_executable("show", script).await.unwrap();
        api.create_process_context("c").await.unwrap();
        let seen = api.run_job("c", "show", "main", &json!({})).await;
        assert_eq!(seen.unwrap(), "set no no", "{access}");
        stop_clean(cluster, &["c"]).await;
    }))
    .await;
}
