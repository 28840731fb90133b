//! Large statements, logs and rows.

use super::connections::status;
use super::{MIB, SmallServer, expect, filled};
use doyen_tests::fixtures::SOON;
use doyen_tests::http::Call;
use doyen_tests::livy::Session;
use doyen_tests::wait;
use futures_util::future::join_all;
use serde_json::json;

/// Runs batch 0, whose log has so many numbered lines of 100 bytes.
pub(super) async fn batch_with_log(site: &SmallServer, lines: usize) {
    let script = format!(
        "#!/usr/bin/env python3\nprint(*('%099d' % n for n in range({lines})), sep='\\n')\n"
    );
    site.alice
        .upload_executable("lines.py", script)
        .await
        .unwrap();
    expect(
        &site.alice,
        Call::post("/batches", r#"{"file": "lines.py"}"#),
        201,
    )
    .await;
    let ended = wait::until("the batch has ended", SOON * 2, async || {
        let batch = site.alice.get("/batches/0").await.unwrap();
        (batch.json()["state"] == "success")
            .then_some(())
            .ok_or(batch.text())
    });
    ended.await.unwrap();
}

/// Runs a query with 20 MB of rows in the context `sql`, which it creates. Returns its job.
pub(super) async fn query(site: &SmallServer) -> String {
    site.alice.create_context("sql", &[]).await.unwrap();
    site.alice
        .wait_context("sql", &["RUNNING"], SOON * 2)
        .await
        .unwrap();
    let sql = "select repeat('x', 1000) from range(0, 20000, 1, 1)";
    let job = expect(&site.alice, Call::post("/contexts/sql/sql", sql), 202)
        .await
        .json();
    let id = job["jobId"].as_str().unwrap();
    site.alice.wait_job(id, "FINISHED", SOON * 2).await.unwrap();
    id.to_owned()
}

#[needs(Spark)]
#[tokio::test]
async fn long_batch_log_arrives_whole() {
    let site = SmallServer::with_spark("").await;
    batch_with_log(&site, 20_000).await;
    let read = async |query: &str| {
        let page = expect(
            &site.alice,
            Call::get(format!("/batches/0/log?{query}")),
            200,
        )
        .await;
        serde_json::from_value::<Vec<String>>(page.json()["log"].take()).unwrap()
    };
    let all = read("size=-1").await;
    assert!(
        all.iter()
            .filter_map(|line| line.parse::<u32>().ok())
            .eq(0..20_000)
    );
    assert!(read("from=7&size=15000").await == all[7..15_007]);
    assert!(read("size=15000").await == all[all.len() - 15_000..]);
}

#[needs(Spark)]
#[tokio::test]
async fn large_statements_arrive_in_order() {
    let site = SmallServer::with_spark("").await;
    let session = Session::create(&site.alice, &json!({})).await.unwrap();
    let text = "\"é\"\n".repeat(300_000);
    let code = format!("print('''{text}.''')");
    let output = session.run("pyspark", &code).await.unwrap();
    assert!(output["data"]["text/plain"] == text + "." && output["execution_count"] == 0);
    for _ in 1..20 {
        session.post("pyspark", "1").await.unwrap();
    }
    for (query, ids) in [
        ("", Vec::from_iter(0..20)),
        ("?order=desc&from=1", (0..19).rev().collect()),
    ] {
        let list = session.get(&format!("/statements{query}")).await.unwrap();
        let listed = list["statements"].as_array().unwrap();
        assert_eq!(
            json!(Vec::from_iter(listed.iter().map(|item| &item["id"]))),
            json!(ids)
        );
        assert!(
            listed
                .iter()
                .any(|item| item["code"] == code && item["output"] == output)
        );
    }
    session.delete().await.unwrap();
}

#[needs(Heavy, Spark)]
#[tokio::test]
async fn stalled_readers_leave_room() {
    let site = SmallServer::with_spark("doyen.request-memory = 160m").await;
    let rows = format!("/jobs/{}/rows?format=arrow", query(&site).await);
    let session = Session::create(&site.alice, &json!({"conf": {"doyen.context": "sql"}}))
        .await
        .unwrap();
    let template = r#"{"kind": "pyspark", "code": "len('@') >> 20"}"#;
    let post = Call::post("/sessions/0/statements", filled(template, "x", 50 * MIB));
    expect(&site.alice, post, 201).await;
    let statement = session.statement_in(0, &["available"]).await.unwrap();
    assert_eq!(statement["output"]["data"]["text/plain"], "49");
    assert_eq!(
        status(
            &mut site
                .stall("POST /sessions/0/statements", 50 * MIB + 1)
                .await
        )
        .await,
        413
    );

    let line = format!("GET {rows}");
    let stalled = join_all((0..100).map(|_| site.stall(&line, 0))).await;
    site.wait_for_memory(|bytes| bytes > 115 * MIB).await;
    assert!(expect(&site.bob, Call::get(rows), 200).await.body.len() > 20_000_000);
    drop(stalled);
    site.wait_for_memory(|bytes| bytes == 0).await;
}
