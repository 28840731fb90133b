//! The first context of a host, with a Spark and a Java that are shell scripts.

use super::support::User;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{Fixture, SOON, drivers, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::needs::Need;
use doyen_tests::program::root;
use doyen_tests::{applications, wait};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const COMPILING: &str = "the compilation of Doyen's JVM part";
const INIT_TIMEOUT: Duration = Duration::from_secs(8);
/// As a compiler, it counts its runs, and waits for a file that says how to end.
const JAVA: &str = r#"#!/bin/sh
case "$*" in *nsc.Main*) ;; *) exit 1 ;; esac
echo >> "$JAVA_HOME/runs"
while [ -d "$JAVA_HOME" ] && [ ! -s "$JAVA_HOME/end" ]; do sleep 0.1; done
end=$(cat "$JAVA_HOME/end"); rm "$JAVA_HOME/end"; eval "$end"
"#;

struct ScriptedSpark {
    cluster: Fixture,
    home: TempDir,
}

impl ScriptedSpark {
    async fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("bin/java", JAVA),
            ("bin/spark-submit", "#!/bin/sh\nexec sleep 600\n"),
            ("jars/spark-core_2.12-3.5.6.jar", ""),
            ("jars/hadoop-client-api.jar", ""),
            ("runs", ""),
        ] {
            let path = home.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let path = home.path().display();
        let seconds = INIT_TIMEOUT.as_secs();
        let settings = format!(
            "spark.context-settings {{ context-init-timeout = {seconds}s\n\
             doyen.engine = spark, doyen.jvm-dir = \"{path}/jvm\" }}\n"
        );
        let cluster = Fixture::servers(1)
            .env("SPARK_HOME", home.path())
            .env("JAVA_HOME", home.path())
            .settings(settings)
            .start()
            .await;
        Self { cluster, home }
    }

    fn compilations(&self) -> usize {
        fs::read(self.home.path().join("runs")).unwrap().len()
    }

    fn end_compilation(&self, command: &str) {
        fs::write(self.home.path().join("end"), command).unwrap();
    }

    /// Lets the running compilation fail, and waits until this route shows that state.
    async fn fail_until(&self, route: &str, states: &[&str]) {
        self.end_compilation("echo out of luck; exit 3");
        let api = self.cluster.api(0);
        let ended = wait::until(route, SOON, async || {
            let found = api.get(route).await.unwrap().json();
            let has_ended = states.iter().any(|state| found["state"] == *state);
            has_ended.then_some(()).ok_or(found)
        });
        ended.await.unwrap();
    }
}

/// Queries, statements and Spark Connect need a context that runs, so they start none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_request_gets_first_failure() {
    let site = ScriptedSpark::start().await;
    let api = site.cluster.api(0);
    api.upload_executable("any", "#!/bin/sh\n").await.unwrap();
    let file = applications::upload(&api, "a.py", "pass").await.unwrap();
    let application = json!({ "file": file }).to_string();
    let mut starts = 0;
    for call in [
        Call::post("/contexts/first", ""),
        // The failure has freed the key.
        Call::post("/contexts/first", ""),
        Call::post("/jobs?cp=any&mainClass=main", ""),
        Call::post("/applications", application.clone()),
    ] {
        let call = call.header("idempotency-key", "k");
        let waiting = call.clone().header("prefer", "progress");
        let waiting = api
            .client()
            .call_within(waiting, SOON)
            .await
            .unwrap()
            .result();
        assert!(waiting.contains(COMPILING), "{waiting}");
        let route = format!("/contexts/{}", waiting.split(' ').nth(3).unwrap());
        site.fail_until(&route, &["ERROR"]).await;
        // This is the repeat of a client that has paused.
        let failed = api.call(call).await.unwrap().expect(&[500]).unwrap().text();
        for part in ["compiling", ".log", "doyen jvm install", "out of luck"] {
            assert!(failed.contains(part), "{failed}");
        }
        starts += 1;
        assert_eq!(site.compilations(), starts);
    }
    for (route, body) in [("/sessions", "{}".to_owned()), ("/batches", application)] {
        let call = Call::post(route, body).header("content-type", "application/json");
        let created: Value = api.call(call).await.unwrap().expect(&[201]).unwrap().json();
        let route = format!("{route}/{}", created["id"]);
        site.fail_until(&route, &["dead", "error"]).await;
        starts += 1;
        assert_eq!(site.compilations(), starts);
    }
    stop_clean(site.cluster, &[]).await;
}

/// It is shown, and does not count against the timeout.
#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compilation_outlives_its_context() {
    let outlives = async |is_killed: bool| {
        let site = ScriptedSpark::start().await;
        let user = User::new(&[site.cluster.url(0)]);
        let first = user.start("contexts create first");
        first.until_it_says(COMPILING).await;
        let begun = async || (site.compilations() == 1).then_some(()).ok_or("not yet");
        wait::until("the compiler runs", SOON, begun).await.unwrap();
        if is_killed {
            let driver = Pid::from_raw(drivers(&site.cluster)[0].try_into().unwrap());
            kill_process(driver.unwrap(), Signal::KILL).unwrap();
        } else {
            user.run("contexts delete first").await.ok();
        }
        first.end().await.fails(1, "CONTEXT INIT ERROR");

        let second = user.start("contexts create second");
        second.until_it_says(COMPILING).await;
        let listed = user.run("contexts").await;
        assert!(
            listed.ok().contains("second  STARTED (not ready yet)"),
            "{listed:?}"
        );
        let query = Call::post("/contexts/second/sql?timeout=1", "select 1");
        let refused = site.cluster.api(0).call(query).await.unwrap().text();
        assert!(refused.contains("it is still starting"), "{refused}");
        tokio::time::sleep(INIT_TIMEOUT + Duration::from_secs(1)).await;
        assert!(
            user.run("contexts show second")
                .await
                .ok()
                .contains(COMPILING)
        );
        site.end_compilation(": > built.jar");
        let ended = second.end().await;
        ended.fails(1, &format!("doyen: context second waits for {COMPILING}"));
        ended.fails(1, "within context-init-timeout");
        ended.fails(1, "raise spark.context-settings.");
        ended.fails(1, "`doyen logs --context second`");
        assert!(!ended.stderr.contains("GET /"), "{ended:?}");
        assert_eq!(site.compilations(), 1);
        let files = fs::read_dir(site.home.path().join("jvm")).unwrap();
        let names = format!("{:?}", files.collect::<Vec<_>>());
        assert!(
            names.contains(".jar") && !names.contains(".build-"),
            "{names}"
        );
        site.cluster
            .api(0)
            .wait_context("second", &["ERROR"], SOON)
            .await
            .unwrap();
        stop_clean(site.cluster, &[]).await;
    };
    tokio::join!(outlives(false), outlives(true));
}

/// A server of an earlier release gives these responses. The last one is about a second context.
async fn stops_at_a_second_start(create: impl Fn(&User) -> Background) {
    let id = |n| format!("018e2b1c-5f00-7000-8000-00000000000{n}");
    let named = |n| format!("context a ({}); ask GET /contexts/<name>", id(n));
    let created = |n| format!("ad-hoc context {}-main is still starting", id(n));
    let found = |n| format!("ad-hoc context {} is still starting", id(n));
    for messages in [
        vec![named(1), named(1), named(2)],
        vec![created(1), created(2)],
        vec![created(1), found(3), found(3), created(2)],
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let user = User::new(&[format!("http://{}", listener.local_addr().unwrap())]);
        let expected = format!("is not awaited (in progress: {})", messages.last().unwrap());
        let expected = expected.replace("; ask GET /contexts/<name>", "");
        let server = tokio::spawn(async move {
            for message in messages {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                while stream.read_line(&mut String::new()).await.unwrap() > 2 {}
                let body =
                    json!({ "status": "ERROR", "result": format!("in progress: {message}") });
                let response = format!("HTTP/1.1 503 Wait\r\nConnection: close\r\n\r\n{body}");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        create(&user).end().await.fails(1, &expected);
        server.await.unwrap();
    }
}

#[tokio::test]
async fn command_stops_at_second_start() {
    stops_at_a_second_start(|user| user.start("contexts create a")).await;
}

#[needs(Clients)]
#[tokio::test]
async fn python_stops_at_second_start() {
    let create = |user: &User| {
        let mut python = user.command(&Need::Clients.python());
        python.env("PYTHONPATH", root().join("server/clients/python"));
        python.args([
            "-c",
            "import doyen_client; doyen_client.Client().create_context('a')",
        ]);
        Background::new(python)
    };
    stops_at_a_second_start(create).await;
}
