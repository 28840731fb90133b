//! A session of Livy's API whose driver and executor run on a worker.

use super::support::{OnStandalone, has};
use doyen_tests::jvm::{JobApi, SCALA_EXAMPLES};
use doyen_tests::livy::Session;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use serde_json::json;

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_and_files_reach_worker() {
    let python = Need::Spark.python();
    let jar = JobApi::install(find_doyen(), &python)
        .unwrap()
        .jar(SCALA_EXAMPLES);
    let site = OnStandalone::start(&python, 1, "").await;
    let api = site.api();
    api.upload_jar("examples", jar.unwrap()).await.unwrap();
    let helper = b"#!/usr/bin/env python3\ndef add(n): return n + 40".as_slice();
    api.upload_executable("helper.py", helper).await.unwrap();
    let request = json!({"jars": ["examples"], "pyFiles": ["helper.py"]});
    let session = Session::create(&api, &request).await.unwrap();

    let code = "import helper; sc.parallelize([2], 1).map(helper.add).first()";
    has(
        &session.run("pyspark", code).await.unwrap(),
        r#""text/plain":"42""#,
    );
    let code = "case class Seen(by: String, job: String)\n\
                Seq(1).toDS.repartition(1).map { _ =>\n  \
                Seen(org.apache.spark.SparkEnv.get.executorId, examples.NoOpJob.getClass.getName)\n\
                }.collect()";
    let output = session.run("spark", code).await.unwrap();
    has(&output, "Seen(0,examples.NoOpJob$)");
    session.delete().await.unwrap();
    site.no_driver_is_left().await;
    site.stop().await;
}
