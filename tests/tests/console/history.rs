//! The console answers "what happened?": timelines, histories, notices, charts and searches.

use super::{HOSTILE, SCRIPT, Visitor};
use doyen_tests::api::{Api, encode, path};
use doyen_tests::fixtures::{self, SOON, cluster, cluster_with, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::running::{self, Fault};
use doyen_tests::{ports, wait};
use serde_json::json;

/// Writes for a terminal, with an escape sequence in two pieces, and fails.
const COLOURFUL: &str = r#"#!/bin/sh
printf '\033[1;32mINFO\033[0m loading\r\n10%%\r50%%\r\033[K100%%\n\033[3'
while [ ! -e "$1" ]; do sleep 0.2; done
printf '1mERROR\033[m <b>no table</b>\n'
printf '\033[31mTraceback\033[0m\n  line 1\n' >&2
exit 3
"#;

const ONE_SLOT: &str =
    "spark.jobserver.max-jobs-per-context = 1\ndoyen.max-queued-jobs-per-context = 1";

async fn create(api: &Api, name: &str, setting: (&str, &str)) {
    let settings = [("doyen.engine", "process"), setting];
    let created = api.create_context(name, &settings).await.unwrap();
    created.expect(&[200]).unwrap();
}

impl Visitor {
    pub(super) async fn texts(&self, selector: &str) -> Vec<String> {
        let all = format!("[...document.querySelectorAll({selector:?})].map((e) => e.textContent)");
        serde_json::from_value(self.browser.eval(&all).await.unwrap()).unwrap()
    }
}

#[needs(Browser)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempts_callbacks_and_ends() {
    let cluster = cluster_with(1, ONE_SLOT).await;
    let visitor = Visitor::of(cluster.api(0)).await;
    let api = &visitor.api;
    let gate = visitor.folder.path().join("gate");
    api.upload_executable("report", SCRIPT).await.unwrap();
    create(api, "etl", ("doyen.idle-timeout", "1s")).await;
    api.wait_context("etl", &["FINISHED"], SOON).await.unwrap();
    create(api, "etl", ("doyen.restart.policy", "on-failure")).await;
    let first = api
        .start_job("etl", "report", "first", &json!({"gate": gate}))
        .await;
    let first = first.unwrap();
    api.wait_job(&first, "RUNNING", SOON).await.unwrap();
    let nobody = format!(
        "http://127.0.0.1:{}/done?key=secret",
        ports::free(1).unwrap()[0]
    );
    let query = [
        ("context", "etl"),
        ("appName", "report"),
        ("classPath", "second"),
        ("callbackUrl", &nobody),
    ];
    let second = api.submit(&query, &json!({})).await.unwrap().json();
    let second = format!("/console/jobs/{}", second["jobId"].as_str().unwrap());
    visitor.open(&second).await;
    visitor.sees("#timeline", "Waiting to run").await;
    running::send(fixtures::drivers(&cluster)[0], Fault::Kill).unwrap();
    visitor.open(&format!("/console/jobs/{first}")).await;
    visitor.sees("#timeline", "Attempt 2 started").await;
    std::fs::write(&gate, "").unwrap();
    visitor.sees("#timeline", "Finished").await;
    let steps = ["Submitted", "Started", "Attempt 2 started", "Finished"];
    assert_eq!(visitor.texts("#timeline strong").await, steps);

    visitor.open(&second).await;
    visitor.sees("#timeline", "Callback failing").await;
    let steps = [
        "Submitted",
        "Queued",
        "Started",
        "Finished",
        "Callback failing",
    ];
    assert_eq!(visitor.texts("#timeline strong").await, steps);
    let timeline = visitor.texts("#timeline").await.concat();
    assert!(
        timeline.contains("Last failure") && !timeline.contains("secret"),
        "{timeline}"
    );
    visitor.inspect("timeline").await;

    api.delete_context("etl").await.unwrap();
    visitor.open("/console/contexts/etl").await;
    visitor.sees("#context", "It was stopped").await;
    let history = visitor.texts("#history [data-label=Cause]").await;
    assert!(
        history.len() == 2 && history[0].starts_with("Attempt 1: "),
        "{history:?}"
    );
    assert_eq!(history[1], "It was idle for 1 s (doyen.idle-timeout)");
    visitor.inspect("history").await;
    visitor.assert_no_errors().await;
    visitor.browser.close().await.unwrap();
    stop_clean(cluster, &[]).await;
}

#[needs(Browser)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminal_output_search_and_rerun() {
    let cluster = cluster(1).await;
    let visitor = Visitor::of(cluster.api(0)).await;
    let api = &visitor.api;
    let gate = visitor.folder.path().join("gate");
    api.create_process_context("etl").await.unwrap();
    api.upload_executable("colourful", COLOURFUL).await.unwrap();
    api.upload_executable("report", SCRIPT).await.unwrap();
    api.run_job("etl", "report", "Daily", &json!({}))
        .await
        .unwrap();
    let job = api
        .start_job("etl", "colourful", gate.to_str().unwrap(), &json!({}))
        .await;
    let job = job.unwrap();
    visitor.open(&format!("/console/jobs/{job}")).await;
    visitor.sees("#log", "100%").await;
    std::fs::write(&gate, "").unwrap();
    visitor.sees("#log-state", "complete").await;
    let log = visitor.texts("#log").await.concat();
    assert!(
        log.starts_with("INFO loading\n100%\n") && log.contains("<b>no table</b>"),
        "{log:?}"
    );
    assert_eq!(visitor.texts("#log .green.bold").await, ["INFO"]);
    assert!(
        visitor
            .texts("#log .red")
            .await
            .contains(&"ERROR".to_owned()),
        "{log:?}"
    );
    visitor.sees("#outcome", "Traceback\n  line 1").await;
    assert!(
        !visitor
            .texts("main")
            .await
            .concat()
            .contains(['\x1b', '\r'])
    );
    visitor.inspect("terminal").await;

    api.delete_context("etl").await.unwrap();
    api.create_process_context("etl").await.unwrap();
    visitor.open(&format!("/console/jobs/{job}")).await;
    let started = visitor.texts("#timeline time").await.remove(0);
    visitor
        .browser
        .click_and_confirm("[data-again]")
        .await
        .unwrap();
    let is_other = format!("!location.pathname.endsWith({job:?})");
    visitor.browser.wait_for(&is_other).await.unwrap();
    visitor.sees("#timeline", "Failed").await;
    count_and_find_jobs(&visitor, &started).await;
    visitor.assert_no_errors().await;
    visitor.browser.close().await.unwrap();
    stop_clean(cluster, &["etl"]).await;
}

/// `started` is the time of the first failed job, as the console prints it.
async fn count_and_find_jobs(visitor: &Visitor, started: &str) {
    visitor.open("/").await;
    visitor.sees(".chart.busy", "last hour: 3").await;
    visitor.sees(".chart.bad", "failed: 2").await;
    visitor.inspect("charts").await;
    visitor.click(".chart.bad a").await;
    visitor.wait_for_rows(2).await;
    for (filter, rows) in [
        ([("name", "COLOUR"), ("since", started)], 2),
        ([("name", "dail"), ("since", "2h")], 1),
        ([("name", "report Daily"), ("since", "2h")], 1),
        ([("name", "etl"), ("until", "2h")], 0),
    ] {
        visitor.open(&path("/console/jobs", &filter)).await;
        assert_eq!(
            visitor.texts("#jobs tbody tr").await.len(),
            rows,
            "{filter:?}"
        );
    }
    visitor.open("/console/binaries?name=REP").await;
    assert_eq!(
        visitor.texts("#binaries tbody [data-label=Name]").await,
        ["report"]
    );
}

#[needs(Browser)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_files_and_upload_warnings() {
    let cluster = cluster(1).await;
    let visitor = Visitor::of(cluster.api(0)).await;
    let file = visitor.folder.path().join("prices.csv");
    std::fs::write(&file, "a,b\n").unwrap();
    visitor.open("/console/binaries").await;
    visitor.fill("[name=file]", file.to_str().unwrap()).await;
    visitor.click("#upload button").await;
    visitor.sees("#toast.warn", "no job can run it").await;

    let hostile = HOSTILE.replace('/', "");
    let upload = Call::post(format!("/data/{}", encode(&hostile)), "x");
    visitor
        .api
        .call(upload)
        .await
        .unwrap()
        .expect(&[200])
        .unwrap();
    visitor.open("/console/data").await;
    visitor.fill("[name=file]", file.to_str().unwrap()).await;
    visitor.click("#upload-data button").await;
    visitor.wait_for_rows(2).await;
    visitor.sees("#data", &hostile).await;
    visitor.inspect("data").await;
    visitor.fill("#search input", "Prices").await;
    visitor.click("#search button").await;
    visitor.wait_for_rows(1).await;
    let link = visitor
        .browser
        .eval("document.querySelector('[download]').pathname")
        .await;
    let download = visitor.api.get(link.unwrap().as_str().unwrap()).await;
    assert_eq!(download.unwrap().text(), "a,b\n");
    visitor.delete().await;
    visitor.sees("#data", "No data file has such a name").await;
    visitor.assert_no_errors().await;
    visitor.browser.close().await.unwrap();
    stop_clean(cluster, &[]).await;
}

/// That notice stands below the one about a lost server.
#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn same_failures_share_one_notice() {
    let mut cluster = cluster(2).await;
    let holder = cluster.holder().await.unwrap();
    let api = cluster.api(holder);
    cluster.kill(1 - holder).await.unwrap();
    let overview = async |wanted: &str| {
        let shows = async || {
            let text = api.get("/").await.unwrap().text();
            text.contains(wanted).then(|| text.clone()).ok_or(text)
        };
        wait::until(wanted, SOON, shows).await.unwrap()
    };
    overview("is not a member").await;
    for number in 0..5 {
        api.create_process_context(&format!("etl-{number}"))
            .await
            .unwrap();
    }
    for driver in fixtures::drivers(&cluster) {
        running::send(driver, Fault::Kill).unwrap();
    }
    let text = overview("5 contexts died").await;
    assert_eq!(text.matches(r#"<li class="warn">"#).count(), 1, "{text}");
    assert!(text.find("is not a member") < text.find("5 contexts died"));
    let found = api.get("/console/contexts?name=L-3").await.unwrap().text();
    assert!(
        found.contains("etl-3") && !found.contains("etl-2"),
        "{found}"
    );
    stop_clean(cluster, &[]).await;
}
