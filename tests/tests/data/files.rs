//! `/data`, and the way from there to a job.

use doyen_tests::api::{Api, encode};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{CONTEXT, cluster, stop_clean};
use doyen_tests::http::{Call, Reply};
use futures_util::future::join_all;
use hyper::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

/// Returns the checksum of the data file that its class names.
const READER: &str = r#"#!/bin/sh
path=$("$DOYEN_PROGRAM" data-file "$1") || exit 1
echo "\"$(sha256sum < "$path" | cut -c1-64)\"" >&3
"#;

fn url(name: &str) -> String {
    format!("/data/{}", encode(name))
}

async fn upload(api: &Api, prefix: &str, content: Vec<u8>) -> String {
    let reply = api.call(Call::post(url(prefix), content)).await.unwrap();
    let name = &reply.expect(&[200]).unwrap().json()["result"]["filename"];
    name.as_str().unwrap().to_owned()
}

async fn call(api: &Api, method: Method, path: &str, status: u16) -> Reply {
    let reply = api.call(Call::new(method, path)).await.unwrap();
    reply.expect(&[status]).unwrap()
}

async fn list(api: &Api) -> Value {
    call(api, Method::GET, "/data/", 200).await.json()
}

/// The files of the binary store that hold data files.
fn objects(cluster: &Cluster) -> Vec<PathBuf> {
    let shards = fs::read_dir(cluster.data_dir().join("binaries")).unwrap();
    let files = shards.flat_map(|shard| fs::read_dir(shard.unwrap().path()).unwrap());
    let paths = files.map(|file| file.unwrap().path());
    let is_data = |path: &PathBuf| {
        path.file_name()
            .unwrap()
            .to_string_lossy()
            .contains("-data-")
    };
    paths.filter(is_data).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_outlives_its_server() {
    let mut cluster = cluster(2).await;
    let api = cluster.api(0);
    let other = cluster.api(1);
    let content: Vec<u8> = (0..=250).cycle().take(300_000).collect();
    let name = upload(&other, "größe [1] $(x).csv", content.clone()).await;
    assert!(name.starts_with("größe [1] $(x).csv-20") && name.ends_with("Z.dat"));
    let empty = upload(&other, "empty", Vec::new()).await;
    cluster.kill(1).await.unwrap();

    assert_eq!(list(&api).await, json!([name, empty]));
    let file = call(&api, Method::GET, &url(&name), 200).await;
    assert!(file.body == content);
    assert_eq!(file.headers["content-type"], "application/octet-stream");
    assert_eq!(call(&api, Method::GET, &url(&empty), 200).await.text(), "");

    api.upload_executable("reader", READER).await.unwrap();
    api.create_process_context(CONTEXT).await.unwrap();
    let read = async || api.run_job(CONTEXT, "reader", &name, &Value::Null).await;
    let checksum = doyen::storage::binaries::checked::name_of("", &content);
    for result in join_all([read(), read(), read()]).await {
        assert_eq!(result.unwrap(), checksum[..64]);
    }
    assert_eq!(
        call(&api, Method::DELETE, &url(&name), 200).await.text(),
        "OK"
    );
    let error = read().await.unwrap_err().to_string();
    assert!(error.contains("Unknown file"), "{error}");
    call(&api, Method::GET, &url(&name), 404).await;
    call(&api, Method::DELETE, &url(&name), 400).await;
    assert_eq!(list(&api).await, json!([empty]));
    assert_eq!(objects(&cluster).len(), 1);
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_uploads_and_reset() {
    let cluster = cluster(2).await;
    let apis = [cluster.api(0), cluster.api(1)];
    let mut names = Vec::new();
    for _ in 0..15 {
        let uploads = (0..8).map(|index| upload(&apis[index % 2], "same", b"same".into()));
        names.extend(join_all(uploads).await);
    }
    let names = BTreeSet::from_iter(names);
    assert_eq!((names.len(), list(&apis[0]).await), (120, json!(names)));

    call(&apis[0], Method::PUT, "/data", 404).await;
    call(&apis[0], Method::PUT, "/data?reset=reboot&sync=maybe", 400).await;
    let other_value = call(&apis[0], Method::PUT, "/data?reset=x", 200).await;
    assert_eq!(
        (other_value.text().as_str(), objects(&cluster).len()),
        ("ERROR", 120)
    );
    let reset = call(&apis[0], Method::PUT, "/data?reset=reboot", 200).await;
    assert_eq!(
        reset.json(),
        json!({"status": "SUCCESS", "result": "Data reset"})
    );
    assert_eq!(
        (list(&apis[1]).await, objects(&cluster)),
        (json!([]), vec![])
    );

    upload(&apis[0], "later", Vec::new()).await;
    let reset = call(&apis[0], Method::PUT, "/data?reset=reboot&sync=false", 200).await;
    assert_eq!(reset.result(), "Data reset requested");
    let emptied = doyen_tests::wait::until("the reset", doyen_tests::fixtures::SOON, async || {
        let left = list(&apis[1]).await;
        (left == json!([])).then_some(()).ok_or(left.to_string())
    });
    emptied.await.unwrap();
    stop_clean(cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_names_and_damaged_content() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    for prefix in ["..", "../x", "a/b", "a\\b", "a\nb", &"x".repeat(201)] {
        let refused = call(&api, Method::POST, &url(prefix), 400).await;
        assert!(refused.result().starts_with("Failed to store data file"));
    }
    assert_eq!((list(&api).await, objects(&cluster)), (json!([]), vec![]));

    let name = upload(&api, "file", b"whole".into()).await;
    for other in ["..", "../server-0.conf", &format!("../{name}")] {
        call(&api, Method::GET, &url(other), 404).await;
        call(&api, Method::DELETE, &url(other), 400).await;
    }
    let object = &objects(&cluster)[0];
    fs::write(object, "wrong").unwrap();
    assert!(api.get(url(&name)).await.is_err());
    fs::remove_file(object).unwrap();
    let lost = call(&api, Method::GET, &url(&name), 500).await;
    assert!(lost.result().contains("is lost"));
    call(&api, Method::DELETE, &url(&name), 200).await;
    stop_clean(cluster, &[]).await;
}
