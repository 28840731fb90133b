//! The stored rows of queries read the same in every release.

use super::site::{Clients, FeatureUpgrade};
use bytes::Bytes;
use doyen_tests::api::Api;
use doyen_tests::fixtures::SOON;
use doyen_tests::http::Call;
use doyen_tests::{livy, wait};
use serde_json::json;

/// Above half of it, the singleton holder moves results from their records to the binary store.
pub(super) const BUDGET: &str = "doyen.store-budget = 8m\n";
const COLUMNS: &str = "id, concat('größe, \"', id) text, cast(id / 8 as decimal(9, 3)) share, \
    timestamp'2026-01-31 12:00:00Z' time, array(id, null) list, named_struct('b', X'00ff') nested";

#[derive(Default)]
pub(super) struct Rows {
    /// The queries' jobs, oldest first.
    pub(super) jobs: Vec<String>,
    /// Paths, and their responses at the time.
    pages: Vec<(String, Bytes)>,
}

/// Starts a query, and returns its job.
async fn submit(api: &Api, context: &str, sql: String) -> String {
    let call = Call::post(format!("/contexts/{context}/sql"), sql);
    let job = livy::expect(api, call, 202).await.unwrap();
    job["jobId"].as_str().unwrap().to_owned()
}

impl Rows {
    /// Adds a result that fits into its job's record, and one in the binary store.
    pub(super) async fn add(&mut self, api: &Api, context: &str) {
        for count in [20, 5_000] {
            let job = submit(
                api,
                context,
                format!("select {COLUMNS} from range({count})"),
            )
            .await;
            api.wait_job(&job, "FINISHED", SOON).await.unwrap();
            for format in ["json", "csv", "arrow"] {
                let path = format!("/jobs/{job}/rows?format={format}&offset={}", count - 20);
                let page = api.get(&path).await.unwrap().expect(&[200]).unwrap();
                assert!(
                    page.text().contains(&format!("\"{}", count - 1)),
                    "{}",
                    page.brief()
                );
                self.pages.push((path, page.body));
            }
            self.jobs.push(job);
        }
    }

    pub(super) async fn verify(&self, clients: &Clients) {
        for (path, before) in &self.pages {
            for api in clients {
                assert_eq!(api.get(path).await.unwrap().body, before, "{path}");
            }
        }
    }

    /// Fills half of [`BUDGET`], until the first query's rows have left their record.
    pub(super) async fn force_move(&self, site: &FeatureUpgrade) {
        assert!(!has_objects(site, &self.jobs[0]) && has_objects(site, &self.jobs[1]));
        let [api, _] = site.user("alice");
        let config = json!({"text": "x".repeat(15_000)});
        for _ in 0..150 {
            api.run_job("team", "echo", "main", &config).await.unwrap();
        }
        let moved = wait::until("the rows have moved", SOON, async || {
            has_objects(site, &self.jobs[0])
                .then_some(())
                .ok_or("no object")
        });
        moved.await.unwrap();
    }
}

fn has_objects(site: &FeatureUpgrade, job: &str) -> bool {
    let shards = site.cluster.data_dir().join("binaries").read_dir().unwrap();
    let mut objects = shards.flat_map(|shard| shard.unwrap().path().read_dir().unwrap());
    let name = format!("rows-{job}");
    objects.any(|object| {
        object
            .unwrap()
            .file_name()
            .to_string_lossy()
            .contains(&name)
    })
}
