//! The contexts of `spark.contexts` belong to the site.

use super::{Team, expect};
use doyen_tests::fixtures::SOON;
use serde_json::json;

#[tokio::test]
async fn users_cannot_change_configured_context() {
    let site = Team::start("spark.contexts.common { doyen.engine = process }").await;
    let alice = &site.alice;
    let bob = site.user("bob", &[]);
    let admin = site.server.user("admin", &["*"]);
    alice
        .wait_context("common", &["RUNNING"], SOON)
        .await
        .unwrap();
    let config = json!({"seconds": 3_600});
    let job = alice
        .start_job("common", "team", "3", &config)
        .await
        .unwrap();
    alice.wait_job(&job, "RUNNING", SOON).await.unwrap();

    for query in ["", "?force=true"] {
        let refusal = expect(&bob, &format!("DELETE /contexts/common{query}"), 403).await;
        assert!(refusal.text().contains("belongs to the site"));
    }
    bob.create_process_context("own").await.unwrap();
    expect(&bob, "PUT /contexts?reset=reboot", 200).await;
    assert_eq!(
        expect(&bob, "GET /contexts", 200).await.json(),
        json!(["common"])
    );
    let report = expect(alice, &format!("GET /jobs/{job}"), 200).await;
    assert_eq!(report.json()["status"], "RUNNING");

    expect(&admin, "DELETE /contexts/common?force=true", 200).await;
    let refusal = expect(&bob, "POST /contexts/common", 400).await;
    assert!(refusal.text().contains("reserves its name"));
}
