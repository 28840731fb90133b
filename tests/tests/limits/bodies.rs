//! Bodies that cost far more than their length, and forms.

use super::{MIB, SmallServer, expect, filled, metric};
use doyen_tests::fixtures::Fixture;
use doyen_tests::http::Call;
use doyen_tests::program::find_doyen;
use procfs::process::Process;
use serde_json::{Map, json};

/// The processor time of the thread that runs core, and that of the whole server.
fn ticks(site: &SmallServer) -> [u64; 2] {
    let process = Process::new(site.pid().cast_signed()).unwrap();
    let stats = [process.task_main_thread().unwrap().stat(), process.stat()];
    stats
        .map(Result::unwrap)
        .map(|stat| stat.utime + stat.stime)
}

#[tokio::test]
async fn many_settings_spare_core_thread() {
    let site = SmallServer::start("").await;
    let conf: Map<_, _> = (0..60_000)
        .map(|n| (format!("key{n}"), json!("v")))
        .collect();
    let batch = Call::post(
        "/batches",
        json!({"file": "app.py", "conf": conf}).to_string(),
    );
    let before = ticks(&site);
    let refused = expect(&site.alice, batch.clone(), 400).await;
    assert!(
        refused.text().contains("their keys alone"),
        "{}",
        refused.brief()
    );
    assert_eq!(site.flood(&batch, 2, &[400]).await, None);
    let after = ticks(&site);
    let [core, all] = [0, 1].map(|index| after[index] - before[index]);
    assert!(core * 2 < all, "core's thread took {core} of {all} ticks");
}

#[tokio::test]
async fn trees_count_against_the_budget() {
    let site = SmallServer::start("doyen.request-memory = 40m").await;
    let doubled = (1..18).map(|n| format!("a{n} = [${{a{0}}}, ${{a{0}}}]\n", n - 1));
    let doubled = format!("a0 = 1\n{}", doubled.collect::<String>());
    let keys: Map<_, _> = (0..3_000).map(|n| (n.to_string(), json!(0))).collect();
    let long_names = json!({"spark.context-settings": {"k".repeat(50_000): keys}});
    let budget = "raise doyen.request-memory";
    for (path, body, error) in [
        ("/jobs", doubled, budget),
        ("/jobs", " ".repeat(10 * MIB), budget),
        ("/contexts/c", filled("a = [@0]", "{a=0},", 250_000), budget),
        (
            "/batches",
            filled(r#"{"args":[@0]}"#, r#"{"":0},"#, MIB),
            budget,
        ),
        ("/contexts/c", long_names.to_string(), "their dotted names"),
        // It fits, but only as the single request of its user.
        ("/jobs", filled("a = [@0]", "0,", 100_000), "appName or cp"),
    ] {
        let refused = expect(&site.alice, Call::post(path, body), 400).await;
        assert!(
            refused.text().contains(error),
            "{path}: {}",
            refused.brief()
        );
    }
    site.wait_for_memory(|bytes| bytes == 0).await;
}

#[tokio::test]
async fn default_budget_follows_process_limit() {
    let folder = tempfile::tempdir().unwrap();
    let [source, limited] = ["source", "doyen"].map(|name| folder.path().join(name));
    std::fs::write(
        &source,
        format!(
            "#!/bin/sh\nulimit -d 262144\nexec {:?} \"$@\"\n",
            find_doyen()
        ),
    )
    .unwrap();
    // A file that this process has written may still be open in another test's child, and not run.
    doyen_tests::running::run(std::process::Command::new("install").args([&source, &limited]))
        .unwrap();
    let cluster = Fixture::servers_of(&limited, 1).start().await;
    assert_eq!(
        metric(&cluster.api(0), "doyen_request_memory_limit_bytes").await,
        64 * MIB
    );
}

#[tokio::test]
async fn multipart_form_is_refused() {
    let site = SmallServer::start("").await;
    let form = "--b\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\n1,2\r\n--b--\r\n";
    for path in [
        "/data/x",
        "/binaries/x",
        "/applications/files/x",
        "/applications",
        "/jobs",
        "/contexts/x",
        "/contexts/x/sql",
        "/batches",
        "/sessions",
        "/sessions/0/statements",
    ] {
        let call = Call::post(path, form).header("content-type", "multipart/form-data; boundary=b");
        let refused = expect(&site.alice, call, 415).await;
        assert!(refused.text().contains("--data-binary"), "{path}");
    }
    assert_eq!(site.alice.get("/data").await.unwrap().text(), "[]");
}
