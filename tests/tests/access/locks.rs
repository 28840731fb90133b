//! Locked settings on every route and in every spelling.

use doyen_tests::api::{Api, path};
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::{Fixture, SOON, TokenFile, executable, stop_clean};
use doyen_tests::http::Call;
use serde_json::json;
use std::fs;

const RULES: &str = r#"
doyen.engine = process
doyen.access { roles { big = [], small = [] }, protect-metrics = off }
doyen.locks {
  default.fixed { "spark.yarn.queue" = teams }
  default.max {
    num-cpu-cores = 2, "spark.executor.instances" = 5
    "spark.executor.memory" = 2g, "spark.executor.memoryOverhead" = 1g
  }
  roles.big.max { num-cpu-cores = 16, "spark.yarn.queue" = unlimited }
  roles.small.max { num-cpu-cores = 1 }
}
"#;
const QUEUE: &str = "doyen.locks.default.fixed.spark.yarn.queue = teams";
const CORES: &str = "doyen.locks.default.max.num-cpu-cores = 2";
const MEMORY: &str = "max.spark.executor.memory = 2g";
const OVERHEAD: &str = "max.spark.executor.memoryOverhead = 1g";
const EXECUTORS: &str = "max.spark.executor.instances = 5";
const JOB: &str = "/jobs?cp=quick&mainClass=quick&sync=true&timeout=60";

/// A name, a value, and the rule that refuses them.
const SPELLINGS: &[(&str, &str, &str)] = &[
    ("spark.yarn.queue", "other", QUEUE),
    ("launcher.spark.yarn.queue", "other", QUEUE),
    ("passthrough.spark.yarn.queue", "password=x", QUEUE),
    ("spark.context-settings.num-cpu-cores", "3", CORES),
    ("spark.cores.max", " 5000 ", CORES),
    ("spark.cores.max", "0", CORES),
    ("spark.cores.max", "-1", CORES),
    ("spark.cores.max", "${spark.n}", CORES),
    ("spark.master", "local[*]", CORES),
    ("spark.master", "local[3, 1]", CORES),
    ("spark.master", "local-cluster[2,2,1024]", CORES),
    ("memory-per-node", "3G", MEMORY),
    ("mem-per-node", "2049", MEMORY),
    ("spark.executor.memory", "16384p", MEMORY),
    (
        "spark.driver.extraJavaOptions",
        "-Dspark.executor.memory=9g",
        MEMORY,
    ),
    ("spark.yarn.executor.memoryOverhead", "1025", OVERHEAD),
    ("spark.executor.memoryOverheadFactor", "9", OVERHEAD),
    ("spark.kubernetes.memoryOverheadFactor", "9", OVERHEAD),
    (
        "spark.driver.extraJavaOptions",
        "-Dspark.executor.memoryOverheadFactor=9",
        OVERHEAD,
    ),
    ("spark.dynamicAllocation.maxExecutors", "6", EXECUTORS),
    ("spark.yarn.queue=a", "b", "cannot be checked"),
    (".passthrough.spark.yarn.queue", "b", "cannot be checked"),
];

async fn start() -> Fixture {
    let builder = Fixture::servers(1).login("admin").settings(RULES);
    let cluster = builder.start().await;
    let content = executable("quick_job").unwrap();
    cluster
        .api(0)
        .upload_executable("quick", content)
        .await
        .unwrap();
    cluster
}

async fn assert_refused(api: &Api, call: Call, rule: &str) {
    let reply = api.call(call).await.unwrap();
    assert!(
        reply.status == 400 && reply.text().contains(rule),
        "{rule}: {}",
        reply.brief()
    );
}

#[tokio::test]
async fn every_spelling_and_route() {
    let cluster = start().await;
    let api = cluster.api(0);
    for &(name, value, rule) in SPELLINGS {
        assert_refused(
            &api,
            Call::post(path("/contexts/c", &[(name, value)]), ""),
            rule,
        )
        .await;
    }
    let nested = "spark.context-settings { spark { yarn { queue = [other] } } }";
    let file = "hdfs:///app.py";
    let conf = json!({"spark.yarn.queue": "other"});
    for (route, body, rule) in [
        ("/contexts/c", nested.to_owned(), QUEUE),
        (JOB, nested.to_owned(), QUEUE),
        (
            "/applications",
            json!({"file": file, "conf": conf}).to_string(),
            QUEUE,
        ),
        (
            "/batches",
            json!({"file": file, "numExecutors": 6}).to_string(),
            EXECUTORS,
        ),
        (
            "/sessions",
            json!({"executorMemory": "3g"}).to_string(),
            MEMORY,
        ),
        ("/sessions", json!({"queue": "other"}).to_string(), QUEUE),
    ] {
        assert_refused(&api, Call::post(route, body), rule).await;
    }
    let reply = api
        .call(Call::post(format!("{JOB}&num-cpu-cores=3"), ""))
        .await
        .unwrap();
    assert_eq!(reply.headers["doyen-error"], "setting-locked");

    let unset = "spark.context-settings { num-cpu-cores = null, memory-per-node = 2048m }";
    api.call(Call::post("/contexts/c", unset))
        .await
        .unwrap()
        .expect(&[200])
        .unwrap();
    let config = api
        .get("/contexts/c/config")
        .await
        .unwrap()
        .json()
        .to_string();
    for set in [
        r#"queue":"teams""#,
        r#"max":"2""#,
        r#"maxExecutors":"5""#,
        "2048m",
    ] {
        assert!(config.contains(set), "{set}: {config}");
    }
    stop_clean(cluster, &["c"]).await;
}

/// A rerun is checked again.
#[tokio::test]
async fn most_generous_role_counts() {
    let mut cluster = start().await;
    let token = cluster
        .tokens()
        .add_with_roles("ann", &["*"], &["big", "small"]);
    let ann = |cluster: &Fixture| cluster.bearer(&token);
    let job = |cores: u32| {
        Call::post(
            format!("{JOB}&spark.yarn.queue=any&num-cpu-cores={cores}"),
            "",
        )
    };
    assert_refused(&ann(&cluster), job(17), "roles.big.max.num-cpu-cores = 16").await;
    let done = ann(&cluster)
        .call(job(16))
        .await
        .unwrap()
        .expect(&[200])
        .unwrap()
        .json();

    let plain = cluster.api(0).call(Call::post(JOB, "")).await.unwrap();
    let plain = plain.expect(&[200]).unwrap().json();

    let file = cluster.path().join("server-0.conf");
    let lowered = fs::read_to_string(&file)
        .unwrap()
        .replace("cores = 16", "cores = 8")
        .replace("= teams", "= others")
        .replace(r#"instances" = 5"#, r#"instances" = 7"#);
    fs::write(&file, lowered).unwrap();
    cluster.kill(0).await.unwrap();
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    let rerun = Call::post(
        format!("/jobs/{}/rerun", done["jobId"].as_str().unwrap()),
        "",
    );
    assert_refused(&ann(&cluster), rerun, "roles.big.max.num-cpu-cores = 8").await;

    // What the old rules supplied is not the user's choice, and follows the new ones.
    let api = cluster.api(0);
    let rerun = format!("/jobs/{}/rerun", plain["jobId"].as_str().unwrap());
    let again = api.call(Call::post(rerun, "")).await.unwrap();
    let again = again.expect(&[202]).unwrap().json();
    let id = again["jobId"].as_str().unwrap();
    api.wait_job(id, "FINISHED", SOON).await.unwrap();
    let config = format!("/contexts/{}/config", again["context"].as_str().unwrap());
    let config = api.get(&config).await.unwrap().json().to_string();
    for set in [r#"queue":"others""#, r#"maxExecutors":"7""#] {
        assert!(config.contains(set), "{set}: {config}");
    }
    stop_clean(cluster, &[]).await;
}

#[tokio::test]
async fn master_and_deploy_mode_stay_fixed() {
    let cluster = Fixture::servers(1)
        .settings(
            r#"
        doyen.locks.default.fixed { "spark.master" = yarn, "spark.submit.deployMode" = cluster }
        locks { max = 5 }
        doyen.job-config-roots = [locks]
    "#,
        )
        .start()
        .await;
    for (name, value, rule) in [
        ("spark.master", "local", "spark.master = yarn"),
        ("spark.master-provider", "a.B", "spark.master = yarn"),
        (
            "launcher.spark.submit.deployMode",
            "client",
            "deployMode = cluster",
        ),
        ("doyen.engine", "process", "deployMode = cluster"),
    ] {
        let call = Call::post(path("/contexts/c", &[(name, value)]), "");
        assert_refused(&cluster.api(0), call, rule).await;
    }
    stop_clean(cluster, &[]).await;
}

#[test]
fn wrong_rule_names_its_line() {
    let tokens = TokenFile::new();
    tokens.add("admin", &["*"]);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("site.conf");
    for (line, expected) in [
        (
            "doyen.lock.default.max.num-cpu-cores = 1",
            "did you mean doyen.locks",
        ),
        (
            "spark.context-settings.doyen.locks.default {}",
            "did you mean doyen.locks",
        ),
        ("doyen.locks.all {}", "default or roles"),
        ("doyen.locks.default.maximum {}", "fixed or max"),
        ("doyen.locks.default.fixed.spark.master = yarn", "in quotes"),
        (
            "doyen.locks.default.fixed.\"spark.mastr\" = yarn",
            "mean spark.master",
        ),
        (
            "doyen.locks.default.max.\"spark.master\" = 1",
            "cannot have a maximum",
        ),
        ("doyen.locks.default.max.memory-per-node = 8", "units"),
        (
            "doyen.locks.roles.nobody.max.num-cpu-cores = 1",
            "no role nobody",
        ),
    ] {
        fs::write(
            &file,
            format!("doyen.locks {{}}\n{line}\n{}", tokens.settings()),
        )
        .unwrap();
        let output = cli::doyen("config check --config").arg(&file).run();
        let text = output.text();
        let is_named = text.contains("site.conf:2") && text.contains(expected);
        assert!(is_named && !output.is_ok(), "{line}: {text}");
    }
}
