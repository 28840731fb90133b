//! The ports that a context opens.

use super::support::{Context, Spark};
use doyen_tests::http::Call;
use doyen_tests::needs;
use serde_json::json;

/// Reports where its JVM listens, as the kernel prints addresses, and the URL of Spark's UI.
const LISTENERS: &str = r#"
import glob, os

class Listeners:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        spark = context.sparkContext
        spark.parallelize([0], 1).map(str).collect()
        pid = spark._jvm.java.io.File("/proc/self").getCanonicalFile().getName()
        own = {os.path.realpath(link).split("[")[-1][:-1] for link in glob.glob(f"/proc/{pid}/fd/*")}
        rows = [line.split() for table in glob.glob("/proc/net/tcp*") for line in open(table)]
        return {"sockets": [row[1] for row in rows if row[3] == "0A" and row[9] in own],
                "ui": spark.uiWebUrl}
"#;

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_context_listens_on_loopback() {
    let spark = Spark::three();
    let cluster = spark.options(1).start().await;
    let upload = Call::post("/binaries/ports", LISTENERS);
    let uploaded = cluster
        .api(0)
        .call(upload.header("content-type", "text/x-python"))
        .await;
    uploaded.unwrap().expect(&[201]).unwrap();
    let context = Context::create(&cluster, "c", &[("spark.ui.enabled", "true")]).await;
    let found = context.result("ports", "ports.Listeners", json!({})).await;
    let ui = found["ui"].as_str().unwrap();
    let port: u16 = ui
        .strip_prefix("http://127.0.0.1:")
        .unwrap()
        .parse()
        .unwrap();
    let sockets = found["sockets"].as_array().unwrap().iter();
    let mut sockets = sockets.map(|socket| socket.as_str().unwrap());
    assert!(
        sockets
            .clone()
            .any(|it| it.ends_with(&format!(":{port:04X}"))),
        "{found}"
    );
    assert!(
        sockets.all(|socket| socket.contains("0100007F:")),
        "{found}"
    );
    context.stop(cluster).await;
}
