//! `https:` and `hdfs:` in the class path of a job.

use crate::callbacks::web::{Response, WebServer};
use doyen_tests::api::Api;
use doyen_tests::certificates::Authority;
use doyen_tests::fixtures::{CONTEXT, Fixture, cluster_with, executable, stop_clean};
use doyen_tests::program::root;
use doyen_tests::services::hdfs::{self, Hdfs};
use serde_json::{Value, json};

async fn runs(api: &Api, uri: &str) {
    let result = api.run_job(CONTEXT, uri, "main", &Value::Null).await;
    assert_eq!(result.unwrap(), json!({"ok": true}), "{uri}");
}

async fn is_refused(api: &Api, uri: &str, words: &str) {
    let query = [("cp", uri), ("mainClass", "main"), ("context", CONTEXT)];
    let reply = api.submit(&query, &Value::Null).await.unwrap();
    let text = reply.expect(&[400]).unwrap().text();
    assert!(
        text.contains("JOB LOADING FAILED") && text.contains(words),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn https_needs_a_trusted_server() {
    let folder = tempfile::tempdir().unwrap();
    let [trusted, unknown] = ["trusted", "unknown"].map(|name| {
        let authority = Authority::new(folder.path(), name).unwrap();
        (authority.issue(&format!("of-{name}")).unwrap(), authority)
    });
    let program = || Response::File(executable("quick_job").unwrap());
    let plain = WebServer::start(None, move |_, _| program()).await;
    let stranger = WebServer::start(Some(&unknown.0), move |_, _| program()).await;
    let insecure = plain.url("/downgraded");
    let web = WebServer::start(Some(&trusted.0), move |request, _| match &*request.target {
        "/job" => program(),
        "/moved" => Response::Redirect("/job".into()),
        "/circle" => Response::Redirect("/circle".into()),
        "/insecure" => Response::Redirect(insecure.clone()),
        _ => Response::Status(404),
    })
    .await;
    let settings = format!("doyen.http-client.ca-file = {:?}", trusted.1.ca_file());
    let cluster = cluster_with(1, &settings).await;
    let api = cluster.api(0);
    api.create_process_context(CONTEXT).await.unwrap();
    for uri in [web.url("/job"), web.url("/moved"), plain.url("/job")] {
        runs(&api, &uri).await;
    }
    is_refused(&api, &web.url("/absent"), "404").await;
    is_refused(&api, &web.url("/circle"), "more than 5").await;
    is_refused(&api, &web.url("/insecure"), "without TLS").await;
    is_refused(&api, &stranger.url("/job"), "doyen.http-client.ca-file").await;
    assert!(plain.requests("/downgraded").is_empty());
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uri_without_server_is_malformed() {
    let empty = tempfile::tempdir().unwrap();
    let builder = Fixture::servers(1).env("HADOOP_CONF_DIR", empty.path());
    let cluster = builder.start().await;
    let api = cluster.api(0);
    api.create_process_context(CONTEXT).await.unwrap();
    for uri in ["hdfs:///no/such", "http://", "https://127.0.0.1:port/job"] {
        is_refused(&api, uri, "JOB LOADING FAILED: Malformed URL").await;
    }
    is_refused(&api, "hdfs:/no/such", "fs.defaultFS").await;
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Heavy, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_binary_comes_from_hdfs() {
    let hdfs = Hdfs::start(hdfs::Options::default(), &mut |_| ()).await;
    let hdfs = hdfs.unwrap();
    let program = root().join("demo/jobs/quick_job").display().to_string();
    hdfs.files(&["-put", &program, "/job"]).await.unwrap();
    // The server's own binaries stay in files.
    let cluster = Fixture::servers(1)
        .env("HADOOP_CONF_DIR", hdfs.config_dir())
        .start()
        .await;
    let api = cluster.api(0);
    api.create_process_context(CONTEXT).await.unwrap();
    for uri in [&format!("{}/job", hdfs.url()), "hdfs:///job", "hdfs:/job"] {
        runs(&api, uri).await;
    }
    is_refused(&api, "hdfs:///absent", "has no file /absent").await;
    stop_clean(cluster, &[CONTEXT]).await;
}
