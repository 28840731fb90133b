//! Pools for applications, with a mock of `spark-submit`. Servers, drivers and keepers are real.

use super::{create, full_pool, get, ids, pool_when};
use crate::connect::mock::with_submit;
use crate::health::{assert_gone, assert_named};
use doyen_support::health::Cause;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, SOON, drivers};
use doyen_tests::http::Call;
use doyen_tests::program::Release;
use doyen_tests::running::{self, ChildProcess, Fault};
use doyen_tests::{cli, livy, procfs, wait};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;
use tempfile::TempDir;

const WARM: &str = "doyen: started in a warm JVM of pool p";
const COLD: &str = "doyen: no warm spare was used: ";
const SHOW: &str = "print(conf.get('spark.shop.stage'))";
const SLEEP: &str = "import signal, sys, time\n\
                     signal.signal(signal.SIGTERM, lambda *_: sys.exit('stopping'))\n\
                     print('asleep', flush=True)\n\
                     time.sleep(600)";

struct MockedPool {
    cluster: Fixture,
    api: Api,
    spark: TempDir,
}

impl MockedPool {
    async fn start(size: u32) -> Self {
        Self::first_of(1, size, "").await
    }

    /// Starts only the first of these servers.
    async fn first_of(servers: usize, size: u32, extra: &str) -> Self {
        let spark = tempfile::tempdir().unwrap();
        let builder = with_submit(spark.path(), servers, include_str!("mock_submit.py"));
        let pool = format!(
            "doyen.spares.p {{ applications = {size}, settings.spark.shop.stage = pool }}\n"
        );
        let mut cluster = builder.settings(&pool).settings(extra).prepare();
        cluster.start_server(0).unwrap();
        cluster.wait_up(&[0]).await.unwrap();
        let api = cluster.api(0);
        let site = Self {
            cluster,
            api,
            spark,
        };
        site.spares().await;
        site
    }

    async fn spares(&self) -> BTreeSet<String> {
        full_pool(&self.api, &BTreeSet::new()).await
    }

    fn begin(&self, script: &str, options: &str) -> ChildProcess {
        let folder = tempfile::tempdir_in(self.spark.path()).unwrap().keep();
        let file = folder.join("script.py");
        fs::write(&file, script).unwrap();
        let mut command = cli::doyen("run");
        command.args(["--url", &self.api.client().url("")]);
        command.args(options.split_whitespace()).arg(file);
        ChildProcess::start(command, &folder, "run").unwrap()
    }

    /// Checks the exit code and a line of standard error, and returns standard output.
    async fn run(&self, script: &str, options: &str, code: i32, note: &str) -> String {
        let mut run = self.begin(script, options);
        let status = run.wait(SOON).await.unwrap();
        let log = run.stderr();
        assert_eq!(status.code(), Some(code), "{log}");
        assert_eq!(log.matches(note).count(), 1, "{log}");
        run.stdout()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.spark.path().join(name)).unwrap_or_default()
    }

    /// The process that became ready last.
    async fn jvm(&self) -> u32 {
        let pid = || self.read("pid").parse().ok().filter(|pid| is_alive(*pid));
        until("a JVM waits", || pid().is_some()).await;
        pid().unwrap()
    }

    async fn kill_jvm(&self) {
        let jvm = self.jvm().await;
        running::send(jvm, Fault::Kill).unwrap();
        until("the JVM is gone", || !is_alive(jvm)).await;
    }
}

fn is_alive(pid: u32) -> bool {
    !procfs::command_line(pid).is_empty()
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let check = async || holds().then_some(()).ok_or_else(String::new);
    wait::until(what, SOON, check).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_and_batches_start_warm() {
    let site = MockedPool::start(3).await;
    let own = "--conf spark.shop.stage=prod --name n --master local --deploy-mode client \
               --executor-memory 2g --grace-period 1s";
    assert_eq!(site.run(SHOW, own, 0, WARM).await, "banner\nprod\n");
    let failing = format!("{SHOW}\nraise SystemExit(7)");
    assert_eq!(site.run(&failing, "", 7, WARM).await, "banner\nNone\n");

    let upload = Call::post("/applications/files/a.py", SHOW);
    let file = site.api.call(upload).await.unwrap().json()["file"].clone();
    let batch = json!({"file": file, "conf": {"spark.shop.stage": "of-batch"}});
    let batch = livy::expect(&site.api, Call::post("/batches", batch.to_string()), 201);
    let path = format!("/batches/{}", batch.await.unwrap()["id"]);
    let ended = wait::until("the batch has succeeded", SOON, async || {
        let batch = get(&site.api, &path).await;
        (batch["state"] == "success")
            .then_some(())
            .ok_or(batch.to_string())
    });
    ended.await.unwrap();
    let log = get(&site.api, &format!("{path}/log")).await.to_string();
    assert!(log.contains(WARM) && log.contains("of-batch"), "{log}");
    assert_eq!(site.read("runs"), "warm\nwarm\nwarm\n");
    let metrics = site.api.get("/metrics").await.unwrap().text();
    assert!(
        metrics.contains(r#"{pool="p",outcome="taken"} 3"#),
        "{metrics}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_run_waits_for_a_jvm_that_is_almost_warm() {
    let site = MockedPool::first_of(1, 1, "doyen.spares.p.wait = on\n").await;
    let slow = site.spark.path().join("slow");
    fs::write(&slow, "").unwrap();
    site.run(SHOW, "", 0, WARM).await;
    // Runs start cold until the next warm-up is half done.
    let has_waited = || site.cluster.logs(1_000).contains("waits for a spare");
    let waiting = wait::until("a run waits", SOON, async || {
        let mut run = site.begin(SHOW, "");
        while run.ended().unwrap().is_none() {
            if has_waited() {
                return Ok(run);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err(run.stderr())
    });
    let mut waiting = waiting.await.unwrap();
    fs::remove_file(slow).unwrap();
    assert!(waiting.wait(SOON).await.unwrap().success());
    assert!(waiting.stderr().contains(WARM), "{}", waiting.stderr());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misfit_leaves_the_spare() {
    let site = MockedPool::start(1).await;
    let spares = site.spares().await;
    for (options, reason) in [
        (
            "--driver-memory 2g",
            "the setting spark.driver.memory differs from pool p",
        ),
        ("--conf python.paths=/x", "the setting python.paths differs"),
        ("--proxy-user ann", "a context that runs as a proxy user"),
        (
            "--conf spark.api.mode=connect",
            "an application with spark.api.mode",
        ),
    ] {
        let printed = site.run(SHOW, options, 0, &format!("{COLD}{reason}")).await;
        assert_eq!(printed, "banner\nNone\n");
    }
    let (_, warnings) = create(&site.api, "context", &[]).await;
    assert_eq!(warnings, "null");
    assert_eq!(site.spares().await, spares);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cold_start_only_before_acceptance() {
    let site = MockedPool::start(4).await;
    for (option, reason) in [
        ("--conf spark.mock.answer=unfit", "the mock refuses"),
        (
            "--conf spark.mock.answer=none",
            "the JVM of pool p had ended",
        ),
        ("--master yarn", "only one of the application and the pool"),
    ] {
        let options = format!("{option} --conf spark.shop.stage=prod");
        let printed = site
            .run(SHOW, &options, 0, &format!("{COLD}{reason}"))
            .await;
        assert_eq!(printed, "banner\nprod\n");
    }
    site.run("import os; os.kill(os.getpid(), 9)", "", 137, WARM)
        .await;
    let killed = get(&site.api, "/jobs").await[0].to_string();
    assert!(killed.contains("(SIGKILL); the likely cause"), "{killed}");
    assert_eq!(site.read("runs"), "cold\ncold\ncold\nwarm\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_jvm_is_replaced() {
    let site = MockedPool::start(1).await;
    site.kill_jvm().await;
    site.jvm().await;
    assert_eq!(site.run(SHOW, "", 0, WARM).await, "banner\nNone\n");

    site.spares().await;
    fs::write(site.spark.path().join("unfit"), "").unwrap();
    site.kill_jvm().await;
    pool_when(&site.api, SOON, |pool| {
        pool["error"].to_string().contains("the mock refuses")
    })
    .await;
    site.run(SHOW, "", 0, "pool p had none ready").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusing_pool_reports_and_stops() {
    let site = MockedPool::start(1).await;
    let unfit = site.spark.path().join("unfit");
    fs::write(&unfit, "").unwrap();
    site.kill_jvm().await;
    let reason = "pool p: applications cannot start warm: the mock refuses";
    assert_named(&site.cluster, 0, Cause::PoolFailing, reason).await;
    let has_stopped = || {
        site.cluster
            .logs(10_000)
            .contains("~spare-p-1 is not started again")
    };
    until("the holder has stopped the pool", has_stopped).await;

    fs::remove_file(unfit).unwrap();
    let server = site.cluster.server(0).pid().unwrap().cast_signed();
    kill_process(Pid::from_raw(server).unwrap(), Signal::HUP).unwrap();
    site.spares().await;
    assert_gone(&site.cluster, 0, Cause::PoolFailing).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unsupported_python_gets_a_warning() {
    let site = MockedPool::start(1).await;
    let python = site.spark.path().join("python");
    fs::write(&python, "#!/bin/sh\necho Python 3.7.2\n").unwrap();
    fs::set_permissions(&python, fs::Permissions::from_mode(0o755)).unwrap();
    let chosen = format!("--conf spark.pyspark.python={}", python.display());
    let printed = site.run("print(task['warnings'])", &chosen, 0, WARM).await;
    let warning = "this is Python 3.7, and Spark 3.5.6 supports 3.8 to 3.11";
    assert!(printed.contains(warning), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_dies_during_hand_out() {
    // So that the paused driver is still handed out on a busy host.
    let site = MockedPool::first_of(1, 1, "doyen.times.driver-heartbeat-interval = 4s\n").await;
    let spares = site.spares().await;
    let driver = drivers(&site.cluster)[0];
    running::send(driver, Fault::Stop).unwrap();
    let dies = async {
        pool_when(&site.api, SOON, |pool| ids(pool).is_disjoint(&spares)).await;
        running::send(driver, Fault::Kill).unwrap();
    };
    let note = format!("{COLD}the spare ended during its hand-out");
    let run = site.run(SHOW, "--conf spark.shop.stage=prod", 0, &note);
    assert_eq!(tokio::join!(run, dies).0, "banner\nprod\n");
    assert_eq!(site.read("runs"), "cold\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn warm_run_restarts_and_is_killed() {
    let site = MockedPool::start(2).await;
    let once = "import os\nraise SystemExit('cold' not in open(os.environ['SPARK_HOME'] + '/runs').read())";
    let supervised = "--supervise --conf doyen.restart.backoff=1s";
    site.run(once, supervised, 0, "a restart never takes one")
        .await;

    let mut run = site.begin(SLEEP, "");
    until("the script runs", || run.stdout().contains("asleep")).await;
    run.send(Fault::Terminate).unwrap();
    run.wait(SOON).await.unwrap();
    assert!(run.stderr().contains("stopping"), "{}", run.stderr());
    assert_eq!(get(&site.api, "/jobs").await[0]["status"], "KILLED");
    assert_eq!(site.read("runs"), "warm\ncold\nwarm\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn early_kill_prevents_the_start() {
    let site = MockedPool::start(1).await;
    let _run = site.begin(SHOW, "--conf spark.mock.answer=never");
    until("the JVM has the run", || !site.read("job").is_empty()).await;
    // No list has a job before it runs.
    let id = site.read("job");
    site.api
        .call(Call::delete(format!("/jobs/{id}")))
        .await
        .unwrap();
    site.api.wait_job(&id, "KILLED", SOON).await.unwrap();
    let log = site
        .api
        .get(format!("/jobs/{id}/log"))
        .await
        .unwrap()
        .text();
    assert!(!log.contains(COLD), "{log}");
    assert_eq!(site.read("runs"), "");
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_keeper_gets_the_owners_lease() {
    let mut site = MockedPool::start(1).await;
    let driver = drivers(&site.cluster)[0];
    let jvm = site.jvm().await;
    let run = site.begin(SLEEP, "--supervise --conf doyen.restart.lease=10s");
    until("the script runs", || run.stdout().contains("asleep")).await;
    // A server would kill it too.
    site.cluster.stop(0).await.unwrap();
    assert!(is_alive(jvm));
    running::send(driver, Fault::Stop).unwrap();
    until("the keeper has killed the JVM", || !is_alive(jvm)).await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_jvm_costs_no_run() {
    let site = MockedPool::start(1).await;
    let jvm = site.jvm().await;
    running::send(jvm, Fault::Stop).unwrap();
    site.run(SHOW, "", 0, "did not answer").await;
    assert!(!is_alive(jvm));
    assert_eq!(site.read("runs"), "cold\n");
}

#[needs(Heavy, Release0_4_0)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_0_4_0_ignores_them() {
    let mut site = MockedPool::first_of(2, 2, "").await;
    let old = site.cluster.server_mut(1);
    old.program = Release::V0_4_0.program().unwrap();
    let text = fs::read_to_string(&old.config).unwrap();
    fs::write(&old.config, text + "\ndoyen.spares = null\n").unwrap();
    site.cluster.start_server(1).unwrap();
    site.cluster.wait_up(&[0, 1]).await.unwrap();

    site.api = site.cluster.api(1);
    site.run(SHOW, "", 0, "submitted job").await;
    site.api = site.cluster.api(0);
    site.run(SHOW, "", 0, WARM).await;
    assert_eq!(site.read("runs"), "cold\nwarm\n");
    // The replacement goes to the server with the fewest drivers.
    let refused = "doyen.engine is `warm-application`";
    pool_when(&site.api, SOON, |pool| {
        pool["error"].to_string().contains(refused)
    })
    .await;
}
