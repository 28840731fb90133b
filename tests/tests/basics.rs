//! Every server serves everything, and a write acknowledged by one is seen at every other.

use doyen_tests::fixtures::{
    CONTEXT, SOON, cluster, cluster_with, prepare_process_context, stop_clean,
};
use doyen_tests::http::Call;
use doyen_tests::wait;
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_are_visible_everywhere() {
    let cluster = cluster(3).await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    for index in 0..3 {
        let job = cluster
            .api(index)
            .start_job(CONTEXT, "quick", "quick", &json!({"n": index}))
            .await;
        let job = job.unwrap();
        for other in 0..3 {
            // Right after the acknowledgement: a 404 here is a lost write.
            let report = cluster.api(other).job(&job).await.unwrap();
            assert_eq!(report["jobId"], job.as_str());
            assert_eq!(report["context"], CONTEXT);
            assert_eq!(report["classPath"], "quick");
        }
        for other in 0..3 {
            let report = cluster
                .api(other)
                .wait_job(&job, "FINISHED", SOON)
                .await
                .unwrap();
            assert_eq!(report["result"], json!({"ok": true}));
            assert!(
                report["duration"].as_str().unwrap().ends_with(" secs"),
                "{report}"
            );
            let config = cluster
                .api(other)
                .get(format!("/jobs/{job}/config"))
                .await
                .unwrap();
            assert_eq!(config.expect(&[200]).unwrap().json()["n"], index);
        }
    }
    let listed = cluster.api(2).get("/jobs").await.unwrap().json();
    assert_eq!(listed.as_array().unwrap().len(), 3, "{listed}");
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_are_visible_everywhere() {
    let cluster = cluster(3).await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    for index in 0..3 {
        let name = format!("by-{index}");
        let api = cluster.api(index);
        let created = api.create_context(&name, &[("doyen.engine", "process")]);
        let created = created.await.unwrap().expect(&[200]).unwrap();
        assert_eq!(
            created.json(),
            json!({"status": "SUCCESS", "result": "Context initialized"})
        );
        for other in 0..3 {
            let api = cluster.api(other);
            let listed = api.get("/contexts").await.unwrap().json();
            assert!(
                listed.as_array().unwrap().contains(&json!(name)),
                "{listed}"
            );
            assert_eq!(api.context_state(&name).await.unwrap(), "RUNNING");
            let binaries = api.get("/binaries").await.unwrap().json();
            assert_eq!(binaries["quick"]["binary-type"], "Executable", "{binaries}");
        }
        let next = (index + 1) % 3;
        let deleted = cluster.api(next).delete_context(&name).await.unwrap();
        deleted.expect(&[200, 202]).unwrap();
        for other in 0..3 {
            let listed = cluster.api(other).get("/contexts").await.unwrap().json();
            assert!(
                !listed.as_array().unwrap().contains(&json!(name)),
                "{listed}"
            );
            let api = cluster.api(other);
            api.wait_context(&name, &["FINISHED"], SOON).await.unwrap();
        }
    }
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_agree_on_the_cluster() {
    // The start has waited until all name one holder and one epoch. Both may have changed since, if
    // a busy machine starved the holder.
    let cluster = cluster(3).await;
    let same = wait::until("all see the same members", SOON, async || {
        let mut views = Vec::new();
        for index in 0..3 {
            let state = cluster
                .state(index)
                .await
                .map_err(|error| format!("{error:#}"))?;
            let members = state.members.into_iter();
            let view: BTreeSet<_> = members
                .map(|member| (member.age, member.address, member.incarnation))
                .collect();
            views.push(view);
        }
        match views
            .iter()
            .all(|view| view.len() == 3 && *view == views[0])
        {
            true => Ok(()),
            false => Err(format!("{views:?}")),
        }
    });
    same.await.unwrap();
    for index in 0..3 {
        let body = cluster
            .api(index)
            .get("/cluster")
            .await
            .unwrap()
            .expect(&[200])
            .unwrap();
        let body = body.json();
        let members = body["members"].as_array().unwrap();
        assert_eq!(members.len(), 3, "{body}");
        for name in [
            "address",
            "incarnation",
            "status",
            "age",
            "role",
            "version",
            "reachable",
        ] {
            assert!(
                members.iter().all(|member| member.get(name).is_some()),
                "{name}: {body}"
            );
        }
        for path in ["/livez", "/readyz", "/healthz"] {
            cluster
                .api(index)
                .get(path)
                .await
                .unwrap()
                .expect(&[200])
                .unwrap();
        }
    }
    stop_clean(cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn synchronous_and_adhoc_jobs() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    prepare_process_context(&api).await.unwrap();
    let result = api
        .run_job(CONTEXT, "quick", "quick", &Value::Null)
        .await
        .unwrap();
    assert_eq!(result, json!({"ok": true}));
    let query = [
        ("cp", "quick"),
        ("mainClass", "quick"),
        ("sync", "true"),
        ("timeout", "30"),
    ];
    let body = json!({"spark": {"context-settings": {"doyen": {"engine": "process"}}}});
    let reply = api
        .submit(&query, &body)
        .await
        .unwrap()
        .expect(&[200])
        .unwrap();
    assert_eq!(
        reply.json()["result"],
        json!({"ok": true}),
        "{}",
        reply.brief()
    );
    let job = reply.json()["jobId"].as_str().unwrap().to_owned();
    let context = api.job(&job).await.unwrap()["context"]
        .as_str()
        .unwrap()
        .to_owned();
    assert!(context.ends_with("-quick"), "{context}");
    api.wait_context(&context, &["FINISHED"], SOON)
        .await
        .unwrap();
    stop_clean(cluster, &[CONTEXT]).await;
}

/// One slot and a queue of two: the fourth job is refused for now, and the others run in turn.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_queue_beyond_the_slots() {
    let queue = "spark.jobserver.max-jobs-per-context = 1\n\
                 doyen.max-queued-jobs-per-context = 2";
    let mut cluster = cluster_with(2, queue).await;
    let api = cluster.api(0);
    prepare_process_context(&api).await.unwrap();
    let config = json!({"seconds": 3_600});
    let first = api.start_job(CONTEXT, "long", "long", &config).await;
    let first = first.unwrap();
    let mut jobs = Vec::new();
    for _ in 0..2 {
        let job = api.start_job(CONTEXT, "quick", "quick", &Value::Null).await;
        jobs.push(job.unwrap());
    }
    let query = [
        ("cp", "quick"),
        ("mainClass", "quick"),
        ("context", CONTEXT),
    ];
    let full = api.submit(&query, &Value::Null).await.unwrap();
    assert_eq!(full.status, 503, "{}", full.brief());
    assert!(full.headers.contains_key("retry-after"));
    let listed = cluster.api(1).get("/jobs?status=queued").await.unwrap();
    let listed = listed.json();
    assert_eq!(listed.as_array().map(Vec::len), Some(2), "{listed}");
    // Their records outlive every server.
    for index in 0..2 {
        cluster.kill(index).await.unwrap();
    }
    for index in 0..2 {
        cluster.start_server(index).unwrap();
    }
    cluster.wait_up(&[0, 1]).await.unwrap();
    let killed = api.call(Call::delete(format!("/jobs/{first}"))).await;
    killed.unwrap().expect(&[200]).unwrap();
    for job in jobs {
        api.wait_job(&job, "FINISHED", SOON).await.unwrap();
    }
    stop_clean(cluster, &[CONTEXT]).await;
}
