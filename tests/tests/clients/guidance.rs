//! The command line takes what people type, and its messages name the cause.

use super::support::User;
use crate::access::support::start_with_tokens;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{Fixture, cluster, stop_clean};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follow_and_ctrl_c() {
    let cluster = cluster(1).await;
    let user = User::new(&[cluster.url(0)]);
    user.prepare().await;
    let failed = user.run("submit echo fail --context work -f").await;
    failed.fails(3, "job fail\n");
    assert_eq!(failed.stdout, "");
    let colourful = "#!/bin/sh\nprintf '1%%\\r\\033[31mred\\033[m\\r\\nend' >&2\nexit 1\n";
    user.write("colourful.sh", colourful);
    user.run("upload colourful.sh").await.ok();
    let failed = user.run("submit colourful m --context work -f").await;
    failed.fails(3, "end\ndoyen: job ");
    failed.fails(3, "exit code 1\nred\nend\n");

    let submit = user.start(&format!(
        "submit gated {} --context work -f",
        user.path("gate")
    ));
    let said = submit.until_it_says("before").await;
    let job = said.split_whitespace().nth(3).unwrap();
    submit.interrupt();
    let still = format!("job {job} was not killed, and is still RUNNING");
    submit.end().await.fails(130, &still);
    let late = user.run(&format!("wait -f {job} --timeout 200ms")).await;
    late.fails(4, "has not ended yet");

    let again = user.run(&format!("rerun {job}")).await.ok().to_owned();
    let waiting = user.start(&format!("wait -f {again}"));
    waiting.until_it_says("before").await;
    user.run(&format!("kill {again}")).await.ok();
    let how = "it ended when it was asked to (SIGTERM)";
    waiting.end().await.fails(3, &format!("was killed: {how}"));
    let shown = user.run(&format!("jobs {again}")).await;
    assert!(
        shown.ok().contains(how) && !shown.ok().contains("rung"),
        "{shown:?}"
    );
    let report = cluster.api(0).job(&again).await.unwrap();
    assert_eq!(
        report["result"]["message"],
        format!("Job {again} killed: {how}")
    );

    user.write("gate", "");
    let followed = user.run(&format!("wait -f {job}")).await;
    assert_eq!(
        (followed.ok(), &*followed.stderr),
        ("\"passed\"", "before\nafter\n")
    );
    let followed = user.run(&format!("rerun {job} --follow --json")).await;
    assert_eq!(followed.json()["result"], "passed");
    stop_clean(cluster, &["work"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_misspelt_name_gets_a_suggestion() {
    let cluster = cluster(1).await;
    let user = User::new(&[cluster.url(0)]);
    user.prepare().await;
    user.write("app.py", "pass\n");
    for (line, reason) in [
        (
            "submit ecko m",
            "appName ecko not found; did you mean echo?",
        ),
        ("submit echo.sh m", "did you mean echo?"),
        (
            "submit zebra m",
            "zebra not found (HTTP 404); `doyen binaries` lists",
        ),
        ("binaries delete Gated", "did you mean gated?"),
        (
            "submit echo m --context wrk",
            "context wrk not found; did you mean work?",
        ),
        ("contexts show wrok", "did you mean work?"),
        ("contexts delete wrok", "did you mean work?"),
        ("logs --context wrok", "did you mean work?"),
        ("sql --context wrok select", "did you mean work?"),
        ("run app.py --context wrok", "did you mean work?"),
    ] {
        user.run(line).await.fails(1, reason);
    }
    stop_clean(cluster, &["work"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lenient_statuses_and_times() {
    let cluster = cluster(1).await;
    let user = User::new(&[cluster.url(0)]);
    user.prepare().await;
    user.run("submit echo fail --context work -w")
        .await
        .fails(3, "it broke");
    let job = user
        .run("submit echo m --context work -w --json")
        .await
        .json();
    let started = job["startTime"].as_str().unwrap();
    let as_the_console_prints_it = started[..19].replace('T', " ");
    let cases: [(&str, &[&str], usize); 9] = [
        ("jobs list", &[], 2),
        ("jobs ls -n 1", &[], 1),
        ("jobs --status failed", &[], 1),
        ("jobs --status FAILED list", &[], 1),
        (
            "jobs list --status succeeded --since",
            &[&*as_the_console_prints_it],
            1,
        ),
        ("jobs --since", &[&started[..10], "--status", "finished"], 1),
        ("jobs --since 1h30m", &[], 2),
        ("jobs --until", &[started], 1),
        ("jobs --until 1d", &[], 0),
    ];
    for (line, more, count) in cases {
        let listed = user.run_with(line, more).await;
        assert_eq!(listed.ok().lines().count(), 1 + count, "{line}: {listed:?}");
    }
    user.run("jobs --since 26.12.2026")
        .await
        .fails(2, "is not a time like");
    user.run("jobs --status faild")
        .await
        .fails(2, "a similar value exists: 'failed'");
    user.run("jobs show x --status failed")
        .await
        .fails(2, "filters are for the list");
    let listed = cluster.api(0).get("/jobs?status=failed&since=5min").await;
    assert_eq!(listed.unwrap().json()[0]["classPath"], "fail");
    stop_clean(cluster, &["work"]).await;
}

const OWN: [&str; 3] = ["binaries", "contexts", "jobs"];

/// A server with logins, where Ann has the context `secret` and Bob the context `own`.
struct TwoUsers {
    user: User,
    ann: String,
    bob: String,
    server: Fixture,
}

impl TwoUsers {
    async fn start() -> Self {
        let server = start_with_tokens("").await;
        let site = Self {
            user: User::new(&[server.url(0)]),
            ann: server.tokens().add("ann", &OWN),
            bob: server.tokens().add("bob", &OWN),
            server,
        };
        for (token, line) in [
            (&site.ann, "upload echo.sh"),
            (&site.ann, "contexts create secret --engine process"),
            (&site.bob, "contexts create own --engine process"),
        ] {
            site.command(token, line).end().await.ok();
        }
        site
    }

    fn command(&self, token: &str, line: &str) -> Background {
        let mut command = self.user.doyen(line, &[]);
        command.env("DOYEN_TOKEN", token);
        Background::new(command)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prefix_matches_only_visible_jobs() {
    let site = TwoUsers::start().await;
    let ann = site.ann.clone();
    let bob = site.bob.clone();
    let run = |token: &str, line: &str| site.command(token, line).end();
    let mut jobs = Vec::new();
    for (token, context) in [(&ann, "secret"), (&ann, "secret"), (&bob, "own")] {
        let job = run(
            token,
            &format!("submit echo m --context {context} --set a=1 -w --json"),
        );
        jobs.push(job.await.json()["jobId"].as_str().unwrap().to_owned());
    }

    let ambiguous = run(&ann, "kill 0").await;
    ambiguous.fails(2, "several jobs begin with 0");
    let listed = jobs.iter().map(|job| ambiguous.stderr.contains(job));
    assert_eq!(listed.collect::<Vec<_>>(), [true, true, false]);
    assert_eq!(run(&bob, "jobs 0 --json").await.json()["jobId"], jobs[2]);
    for line in ["kill 0", "rerun 0"] {
        run(&bob, line).await.fails(2, "at least 8 characters");
    }
    let short = jobs[0][..18].to_uppercase();
    run(&bob, &format!("jobs {short}"))
        .await
        .fails(1, "No such job ID");
    run(&bob, "jobs ffff").await.fails(1, "No such job ID ffff");
    assert_eq!(
        run(&ann, &format!("jobs show {short} --json")).await.json()["jobId"],
        jobs[0]
    );
    assert_eq!(run(&ann, &format!("logs {short}")).await.ok(), "job m");
    assert_eq!(
        run(&ann, &format!("wait {short}")).await.json(),
        json!({"a": 1})
    );
    assert_eq!(
        run(&ann, &format!("rerun {short} -w")).await.json(),
        json!({"a": 1})
    );
    run(&ann, &format!("kill {short}"))
        .await
        .fails(1, &format!("{} has already", jobs[0]));
    let no_query = run(&ann, &format!("sql --job {short}")).await;
    no_query.fails(1, &format!("{} is no query", jobs[0]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusal_reveals_nothing_hidden() {
    let site = TwoUsers::start().await;
    let ann = site.ann.clone();
    let bob = site.bob.clone();
    let run = |token: &str, line: &str| site.command(token, line).end();
    let submitter = site
        .server
        .tokens()
        .add("ann", &["jobs:start", "jobs:read"]);
    for (token, line) in [
        (&bob, "contexts show secrat"),
        (&submitter, "submit ecko m"),
    ] {
        let refused = run(token, line).await;
        assert!(
            refused.code == Some(1) && !refused.stderr.contains("mean"),
            "{refused:?}"
        );
    }
    let without_log = run(&submitter, "submit echo m --context secret --set a=1 -f").await;
    assert_eq!(without_log.json(), json!({"a": 1}));
    assert!(
        without_log.stderr.contains("lacks the permission jobs:log"),
        "{without_log:?}"
    );
    run(&ann, "data")
        .await
        .fails(77, "lacks the permission data:read");
    let expired = site
        .server
        .tokens()
        .add_until("ann", &OWN, "2020-01-01T00:00:00Z");
    run(&expired, "jobs")
        .await
        .fails(77, "the token has expired (HTTP 401); get a new one");
    run(&ann, "contexts delete secret").await.ok();
    run(&bob, "contexts delete own").await.ok();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn name_stands_for_newest_visible_job() {
    let site = TwoUsers::start().await;
    let ann = site.ann.clone();
    let bob = site.bob.clone();
    let run = |token: &str, line: &str| site.command(token, line).end();
    let mut jobs = Vec::new();
    for (token, class, context) in [
        (&ann, "cafe", "secret"),
        (&ann, "cafe", "secret"),
        (&ann, "cafe-au-lait", "secret"),
        (&bob, "cafe", "own"),
    ] {
        let line = format!("submit echo {class} --context {context} --set a=1 -w --json");
        jobs.push(run(token, &line).await.json()["jobId"].clone());
    }
    for (name, newest) in [("cafe", 1), ("echo", 2), ("bin/echo", 2)] {
        let shown = run(&ann, &format!("jobs {name} --json")).await;
        assert_eq!(shown.json()["jobId"], jobs[newest]);
    }
    let log = run(&ann, "logs cafe").await;
    assert_eq!(log.ok(), "job cafe");
    log.fails(0, jobs[1].as_str().unwrap());
    assert_eq!(run(&ann, "wait cafe").await.json(), json!({"a": 1}));
    run(&ann, "logs secret")
        .await
        .fails(1, "`doyen logs --context secret`");
    run(&bob, "logs cafe-au-lait").await.fails(1, "HTTP 404");
    for line in ["kill cafe", "rerun cafe"] {
        let refused = run(&ann, line).await;
        refused.fails(2, "needs a job's id");
        refused.fails(2, jobs[0].as_str().unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn context_takes_options_of_run() {
    let cluster = cluster(1).await;
    let user = User::new(&[cluster.url(0)]);
    user.write(
        "spark.properties",
        "spark.a [1]\nspark.b 1x\nspark.executor.memory 1g\n",
    );
    user.write(
        "etl.conf",
        "spark.context-settings.spark { a = 0x, c = 0x }",
    );
    for (name, more) in [
        ("plain", "--set spark.c=0x"),
        ("filed", "--config etl.conf"),
    ] {
        let line = format!(
            "contexts create {name} --engine process --properties-file spark.properties {more} \
             --conf spark.b=2x --set spark.executor.memory=2g --executor-memory 3g"
        );
        let created = user.run(&line).await;
        created.ok();
        assert!(!created.stderr.contains("warning"), "{created:?}");
        let config = cluster.api(0).get(format!("/contexts/{name}/config")).await;
        let expected = json!({"a": "[1]", "b": "2x", "c": "0x", "executor": {"memory": "3g"}});
        assert_eq!(config.unwrap().json()["settings"]["spark"], expected);
    }
    stop_clean(cluster, &["plain", "filed"]).await;
}
