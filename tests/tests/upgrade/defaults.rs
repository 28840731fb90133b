//! Moves an upgraded site to `doyen.defaults` and back, as `docs/src/reference/defaults.md` says.

use super::{RollingUpgrade, SERVERS, operator};
use doyen_tests::api::Api;
use doyen_tests::fixtures::SOON;
use doyen_tests::http::Call;
use std::fs;
use std::path::Path;

/// Spark's UI would take a fixed port.
const SELECTED: &str = "doyen.defaults = \"0.6\"\ndoyen.spark-ui.port = 0";
const PERSONAL: &str = "personal";
const SUM: &str = "select sum(id) total from kept";

/// Uses what only the new defaults give, and leaves its context running for the release.
pub(super) async fn select_and_go_back(site: &mut RollingUpgrade, released: &Path) {
    let files = SERVERS.map(|index| site.cluster.server(index).config.clone());
    let old_files = files.clone().map(|file| fs::read(file).unwrap());
    for index in SERVERS {
        site.cluster.configure(index, SELECTED);
        operator::restart(&mut site.cluster, index).await;
        // One server has the new defaults, and two have the old ones.
        if index == SERVERS[0] {
            site.work().await;
        }
    }
    let api = site.cluster.api(0);
    let create = "create table kept using parquet as select id from range(5)";
    query(&api, "/sql", create).await;
    stop_personal(&api).await;
    assert_eq!(
        query(&site.cluster.api(1), "/sql", SUM).await,
        ["total", "10"]
    );

    for index in SERVERS {
        fs::write(&files[index], &old_files[index]).unwrap();
        operator::restart(&mut site.cluster, index).await;
    }
    site.roll(released).await;
    let api = site.cluster.api(2);
    let path = format!("/contexts/{PERSONAL}/sql");
    assert_eq!(query(&api, &path, SUM).await, ["total", "10"]);
    stop_personal(&api).await;
}

/// The lines of the result as CSV.
async fn query(api: &Api, path: &str, sql: &str) -> Vec<String> {
    let reply = api.call(Call::post(path, sql.to_owned())).await.unwrap();
    let job = reply.expect(&[202]).unwrap().json();
    let id = job["jobId"].as_str().unwrap();
    api.wait_job(id, "FINISHED", SOON).await.unwrap();
    let rows = api.get(format!("/jobs/{id}/rows?format=csv")).await;
    let rows = rows.unwrap().expect(&[200]).unwrap();
    rows.text().lines().map(str::to_owned).collect()
}

async fn stop_personal(api: &Api) {
    let deleted = api.delete_context(PERSONAL).await.unwrap();
    deleted.expect(&[200, 202]).unwrap();
    let stopped = api.wait_context(PERSONAL, &["FINISHED"], SOON);
    stopped.await.unwrap();
}
