//! Data files and keys of the server's file, as Scala and Python jobs get them.

use super::support::{Context, Spark, has};
use doyen_tests::api::encode;
use doyen_tests::http::Call;
use serde_json::json;

const PYTHON: &str = r#"
from sparkjobserver.data import get_data_file

class Lines:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        path = runtime.getDataFile(data["file"])
        assert path == get_data_file(data["file"])
        lines = context.read.text("file://" + path).collect()
        return [data["myapp.title"]] + [line.value for line in lines]
"#;

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_reads_a_data_file() {
    let spark = Spark::three();
    let builder = spark
        .options(1)
        .settings("doyen.job-config-roots = [myapp], myapp.title = lines\n");
    let cluster = spark.start(builder).await;
    let context = Context::create(&cluster, "data", &[]).await;
    let api = &context.api;
    let jar = spark.job_api.jar("tests/jobs/DataFiles.scala").unwrap();
    api.upload_jar("scala", jar).await.unwrap();
    api.upload("job", "text/x-python", PYTHON).await.unwrap();
    let upload = Call::post(format!("/data/{}", encode("_größe [1].txt")), "a\nb\n");
    let name = api.call(upload).await.unwrap().json()["result"]["filename"].clone();
    for (cp, class, error_class) in [
        ("scala", "datafiles.Lines", "java.io.IOException"),
        ("job", "job.Lines", "OSError"),
    ] {
        let lines = context.result(cp, class, json!({"file": name})).await;
        assert_eq!(lines, json!(["lines", "a", "b"]));
        let error = context.error(cp, class, json!({"file": "absent"})).await;
        has(&error["errorClass"], error_class);
        has(&error["message"], "Unknown file: absent");
    }
    context.stop(cluster).await;
}
