//! A pool with Spark, and a cheaper one with the `process` engine.

use super::sessions::Notebook;
use super::site::{FeatureUpgrade, expect};
use doyen_tests::fixtures::{SOON, drivers};
use doyen_tests::{procfs, wait};
use serde_json::Value;
use std::time::Duration;

pub(super) const SETTINGS: &str = "doyen.spares {
  spark.size = 1
  process { size = 1, settings { doyen.engine = process, memory-per-node = 3g } }
}
";
const START_WITHIN: Duration = Duration::from_secs(180);

/// The Spark spare, as `GET /spares` shows it.
pub(super) struct Spare(Value);

impl Spare {
    pub(super) async fn ready(site: &FeatureUpgrade) -> Self {
        Self(ready_in(site, "spark").await)
    }

    /// Opens a session for Alice at this server, which must get this spare.
    pub(super) async fn take(
        self,
        site: &FeatureUpgrade,
        server: usize,
        request: &Value,
    ) -> Notebook {
        let api = &site.user("alice")[server];
        let notebook = Notebook::open(api, request).await;
        let session = expect(api, &format!("GET /sessions/{}", notebook.id), 200).await;
        assert_eq!(
            session["appId"],
            self.0["applicationId"].as_str().unwrap(),
            "{session}"
        );
        notebook
    }

    pub(super) async fn wait_for_end(self, site: &FeatureUpgrade) {
        let id = self.0["id"].as_str().unwrap();
        let ended = wait::until("the spare has ended", SOON, async || {
            let mut all = drivers(&site.cluster).into_iter();
            if all.any(|pid| procfs::command_line(pid).contains(id)) {
                return Err("its driver runs");
            }
            let pools = expect(&site.cluster.api(0), "GET /spares", 200).await;
            (!pools.to_string().contains(id))
                .then_some(())
                .ok_or("it is in its pool")
        });
        ended.await.unwrap();
    }
}

async fn ready_in(site: &FeatureUpgrade, name: &str) -> Value {
    let holder = site.cluster.api(site.cluster.holder().await.unwrap());
    let ready = wait::until("a spare is ready", START_WITHIN, async || {
        let pools = expect(&holder, "GET /spares", 200).await;
        let mut all = pools.as_array().unwrap().iter();
        let pool = all.find(|pool| pool["name"] == name && pool["ready"] == 1);
        pool.map(|pool| pool["spares"][0].clone())
            .ok_or_else(|| pools.to_string())
    });
    ready.await.unwrap()
}

/// Server 1 holds the singleton and gets a spare. Server 0 gets one if it has the same version.
pub(super) async fn ask_both_releases(site: &FeatureUpgrade, versions_differ: bool) {
    let [other, holder] = site.user("alice");
    for (api, gets_spare) in [(other, !versions_differ), (holder, true)] {
        let spare = ready_in(site, "process").await;
        expect(
            &api,
            "POST /contexts/brief?doyen.engine=process&memory-per-node=3g",
            200,
        )
        .await;
        let context = expect(&api, "GET /contexts/brief", 200).await;
        assert_eq!(context["id"] == spare["id"], gets_spare, "{context}");
        api.run_job("brief", "echo", "main", &Value::Null)
            .await
            .unwrap();
        api.delete_context("brief")
            .await
            .unwrap()
            .expect(&[200, 202])
            .unwrap();
        api.wait_context("brief", &["FINISHED"], SOON)
            .await
            .unwrap();
    }
}
