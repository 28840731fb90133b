//! Quinn's quota counts what either release has admitted.

use super::site::{FeatureUpgrade, expect};
use doyen_tests::api::Api;
use doyen_tests::fixtures::SOON;
use doyen_tests::http::Call;
use doyen_tests::livy;
use serde_json::{Value, json};

pub(super) const SETTINGS: &str =
    "doyen.quotas.users.quinn { contexts = 2, jobs = 2, bytes = 1000 B }\n";
pub(super) const BINARY: &str = "#!/bin/sh\nexec sleep 3600\n";
pub(super) const DATA_BYTES: usize = 600;

/// Takes a context, a job and bytes for the whole test. One more of each fits.
pub(super) async fn hold(site: &FeatureUpgrade) {
    let [api, _] = site.user("quinn");
    api.upload_executable("sleep", BINARY).await.unwrap();
    livy::expect(&api, Call::post("/data/held", "x".repeat(DATA_BYTES)), 200)
        .await
        .unwrap();
    api.create_process_context("held").await.unwrap();
    start_job(&api, "held").await;
}

/// Each server admits up to the limits, both refuse more, and the other one frees the room.
pub(super) async fn work(site: &FeatureUpgrade, held_bytes: usize) {
    let [first, second] = &site.user("quinn");
    for (here, there) in [(first, second), (second, first)] {
        let quota = &expect(here, "GET /quotas", 200).await[0];
        let used = ["contexts", "jobs", "bytes"].map(|name| &quota[name]["used"]);
        assert_eq!(json!(used), json!([1, 1, held_bytes]));

        here.create_process_context("last").await.unwrap();
        let job = start_job(here, "last").await;
        here.upload_executable("last", format!("{BINARY:300}"))
            .await
            .unwrap();
        for api in [there, here] {
            for call in [
                Call::post("/contexts/over?doyen.engine=process", ""),
                Call::post("/jobs?context=held&cp=sleep&mainClass=main", ""),
                Call::post("/data/over", "x".repeat(101)),
            ] {
                let refusal = livy::expect(api, call, 409).await.unwrap();
                assert_eq!(refusal["status"], "QUOTA EXCEEDED");
            }
        }
        expect(there, &format!("DELETE /jobs/{job}"), 200).await;
        here.wait_job(&job, "KILLED", SOON).await.unwrap();
        there
            .delete_context("last")
            .await
            .unwrap()
            .expect(&[200, 202])
            .unwrap();
        here.wait_context("last", &["FINISHED"], SOON)
            .await
            .unwrap();
        expect(there, "DELETE /binaries/last", 200).await;
    }
}

async fn start_job(api: &Api, context: &str) -> String {
    api.start_job(context, "sleep", "main", &Value::Null)
        .await
        .unwrap()
}
