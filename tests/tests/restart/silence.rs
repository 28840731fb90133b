//! A context shows that its driver is silent.

use super::create;
use crate::health::{assert_gone, assert_named};
use doyen_support::health::Cause;
use doyen_support::time::{instant, now};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{CONTEXT, SOON, cluster, drivers, stop_clean};
use doyen_tests::running::{Fault, run, send};
use doyen_tests::wait;
use serde_json::Value;

async fn until_silent(api: &Api, expected: bool) -> Value {
    let shown = wait::until("the driver's silence is as expected", SOON, async || {
        let reply = api.get(format!("/contexts/{CONTEXT}")).await.unwrap();
        let report = reply.json();
        let is_silent = report["driverSilentSince"].is_string();
        let is_shown = report["state"] == "RUNNING" && is_silent == expected;
        is_shown.then_some(report).ok_or(reply.brief())
    });
    shown.await.unwrap()
}

async fn until_page_has(api: &Api, path: &str, text: &str) {
    let shown = wait::until(path, SOON, async || {
        let page = api.get(path.to_owned()).await.unwrap().text();
        let is_shown_once = page.matches(text).count() == 1;
        is_shown_once.then_some(()).ok_or(page)
    });
    shown.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_driver_is_shown_silent() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    create(&api, &[]).await;
    let driver = drivers(&cluster)[0];
    api.create_process_context("healthy").await.unwrap();
    send(driver, Fault::Stop).unwrap();
    until_silent(&api, true).await;
    until_page_has(&api, "/contexts?details=true", "driverSilentSince").await;
    for page in ["/console/contexts", "/console/contexts/work"] {
        until_page_has(&api, page, "driver silent").await;
    }
    for verb in ["list", &format!("show {CONTEXT}")] {
        let printed = run(&mut cluster.doyen_at(0, &format!("contexts {verb}"))).unwrap();
        assert!(printed.contains("(driver silent since 2"), "{printed}");
    }
    send(driver, Fault::Continue).unwrap();
    until_silent(&api, false).await;
    stop_clean(cluster, &[CONTEXT, "healthy"]).await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_goes_silent_with_holder() {
    let mut cluster = cluster(3).await;
    create(&cluster.api(0), &[]).await;
    let holder = cluster.holder().await.unwrap();
    let driver = drivers(&cluster)[0];
    send(driver, Fault::Stop).unwrap();
    let latest = instant(now().after(std::time::Duration::from_secs(10)));
    cluster.kill(holder).await.unwrap();
    for index in cluster.others(holder) {
        let report = until_silent(&cluster.api(index), true).await;
        let since = report["driverSilentSince"].as_str();
        let expected = report["startTime"].as_str()..=Some(latest.as_str());
        assert!(expected.contains(&since), "{report}");
        assert_named(&cluster, index, Cause::DriverSilent, "1 driver").await;
    }
    send(driver, Fault::Continue).unwrap();
    cluster.start_server(holder).unwrap();
    cluster.come_back().await.unwrap();
    for index in 0..cluster.len() {
        assert_gone(&cluster, index, Cause::DriverSilent).await;
    }
    stop_clean(cluster, &[CONTEXT]).await;
}
