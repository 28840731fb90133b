//! `/metricz`.

use doyen_tests::fixtures::{cluster, stop_clean};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metricz_counts_what_the_server_did() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    for _ in 0..3 {
        api.get("/jobs/none").await.unwrap().expect(&[404]).unwrap();
    }
    let reply = api.get("/metricz").await.unwrap().expect(&[200]).unwrap();
    assert_eq!(reply.headers["content-type"], "text/plain; charset=UTF-8");
    let metrics = reply.json();
    let timer = &metrics["doyen.requests"]["get-job"];
    assert_eq!(
        (&timer["type"], &timer["rate"]["count"]),
        (&json!("timer"), &json!(3))
    );
    let millis = |name: &str| timer["duration"][name].as_f64().unwrap();
    assert!(0.0 < millis("median") && millis("median") <= millis("p999"));
    assert_eq!(metrics["doyen.requests"]["kill-job"]["rate"]["count"], 0);
    assert_eq!(
        metrics["doyen.responses"]["4xx"],
        json!({"type": "counter", "count": 3})
    );
    assert_eq!(
        metrics["doyen.cluster"]["servers"],
        json!({"type": "gauge", "value": 1})
    );
    stop_clean(cluster, &[]).await;
}
