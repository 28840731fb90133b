//! Each way in which an application is ended from outside.

use super::{SHARED, SparkServers};
use doyen_tests::application_control::{
    check_class_stop, check_script_stop, check_supervision, kill, logged,
};
use doyen_tests::applications::{SOON, end, submit, upload};
use doyen_tests::fixtures::create_spark_context;
use doyen_tests::http::Call;
use doyen_tests::needs::Need;
use doyen_tests::running::{Fault, send};
use doyen_tests::{procfs, wait};
use serde_json::json;

/// It exits with 0 on SIGTERM, or with an argument ignores that signal.
const WAITS: &str = "import os, signal, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN if sys.argv[1:] else lambda *_: sys.exit(0))
print('pid', os.getpid(), 'waits')
time.sleep(3600)
";

#[derive(Clone, Copy, Debug)]
enum Stop {
    IgnoredKill,
    /// With this query.
    Deletion(&'static str),
    /// To this ancestor of the script: 1 is the JVM, 2 the keeper and 3 the driver.
    Signal(usize, Fault),
}

/// No end from outside finishes an application or leaves its script running.
#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forced_end_is_no_success() {
    let site = SparkServers::start(
        &Need::Spark.python(),
        1,
        "doyen.application.grace-period = 2s",
    )
    .await;
    let api = &site.api;
    let file = upload(api, "waits.py", WAITS).await.unwrap();
    for stop in [
        Stop::IgnoredKill,
        Stop::Deletion(""),
        Stop::Deletion("?force=true"),
        Stop::Signal(1, Fault::Terminate),
        Stop::Signal(1, Fault::Kill),
        Stop::Signal(2, Fault::Terminate),
        Stop::Signal(3, Fault::Terminate),
        Stop::Signal(3, Fault::Kill),
    ] {
        let args = Vec::from_iter(matches!(stop, Stop::IgnoredKill).then_some("ignore"));
        let job = submit(api, &json!({"file": file, "args": args}))
            .await
            .unwrap();
        let log = logged(api, &job, " waits\n", 1).await.unwrap();
        let before = log.split(" waits\n").next().unwrap();
        let script: u32 = before.rsplit(' ').next().unwrap().parse().unwrap();
        match stop {
            Stop::IgnoredKill => {
                let log = kill(api, &job).await.unwrap().log;
                assert!(log.contains("did not stop within 2000 ms"), "{log}");
            }
            Stop::Deletion(query) => {
                let report = api.job(&job).await.unwrap();
                let path = format!("/contexts/{}{query}", report["context"].as_str().unwrap());
                api.call(Call::delete(path)).await.unwrap();
            }
            Stop::Signal(ancestor, fault) => {
                let pid = (0..ancestor).fold(script, |pid, _| procfs::parent(pid).unwrap());
                let expected = ["SparkSubmit", "keeper", "driver"][ancestor - 1];
                assert!(procfs::command_line(pid).contains(expected), "{stop:?}");
                send(pid, fault).unwrap();
            }
        }
        let ended = end(api, &job).await.unwrap();
        assert_ne!(ended.report["status"], "FINISHED", "{stop:?}");
        let gone = wait::until("the script ends", SOON, async || {
            (!procfs::is_alive(script))
                .then_some(())
                .ok_or(format!("{stop:?}"))
        });
        gone.await.unwrap();
    }
    site.stop(&[]).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn controls_work_in_client_mode() {
    let python = Need::Spark.python();
    let site = SparkServers::start(&python, 1, "").await;
    check_script_stop(&site.api, None, Some(&python))
        .await
        .unwrap();
    check_class_stop(&site.api, &site.job_api).await.unwrap();
    check_supervision(&site.api, None).await.unwrap();
    site.stop(&[]).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn controls_work_in_shared_context() {
    let site = SparkServers::start(&Need::Spark.python(), 1, "").await;
    create_spark_context(&site.api, "shared", &[], SOON)
        .await
        .unwrap();
    check_supervision(&site.api, SHARED).await.unwrap();
    let user = super::command::User::of(&site.cluster, &[0]);
    user.write("a.py", "");
    let (code, output) = user.run(&["a.py", "--supervise", "--context=shared"]).await;
    assert!(code == 0 && output.contains("not restarted if"), "{output}");
    check_script_stop(&site.api, SHARED, None).await.unwrap();
    site.stop(&["shared"]).await;
}
