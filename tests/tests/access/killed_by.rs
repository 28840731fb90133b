//! A job records the user who ended it.

use super::support::{client_output, start_server};
use doyen_tests::fixtures::{SOON, TokenFile, executable};
use doyen_tests::http::Call;
use doyen_tests::program::find_doyen;
use serde_json::json;

const PYTHON: &str =
    "import doyen_client, sys; print(doyen_client.Client().job(sys.argv[1]).killed_by)";

#[tokio::test]
async fn job_names_its_killer() {
    let tokens = TokenFile::new();
    let settings = tokens.settings()
        + "spark.jobserver.max-jobs-per-context = 1, doyen.max-queued-jobs-per-context = 5";
    let server = start_server(&settings).await;
    let token = tokens.add("ann", &["*"]);
    let ann = server.bearer(&token);
    let admin = server.bearer(&tokens.add("root", &["*"]));
    let long = executable("long_job").unwrap();
    ann.upload_executable("long", long).await.unwrap();
    let delete = async |path: String| {
        let reply = admin.call(Call::delete(path)).await.unwrap();
        reply.expect(&[200, 202]).unwrap();
    };
    let mut last = String::new();
    for (context, deletion) in [("a", Some("")), ("b", Some("?force=true")), ("c", None)] {
        ann.create_process_context(context).await.unwrap();
        let config = json!({"seconds": 3_600});
        let start = async || {
            ann.start_job(context, "long", "long", &config)
                .await
                .unwrap()
        };
        let running = start().await;
        ann.wait_job(&running, "RUNNING", SOON).await.unwrap();
        assert_eq!(ann.job(&running).await.unwrap().get("killedBy"), None);
        let jobs = [start().await, running];
        if let Some(query) = deletion {
            delete(format!("/contexts/{context}{query}")).await;
        }
        for id in jobs {
            if deletion.is_none() {
                delete(format!("/jobs/{id}")).await;
            }
            let status = deletion.map_or("KILLED", |_| "ERROR");
            ann.wait_job(&id, status, SOON).await.unwrap();
            assert_eq!(ann.job(&id).await.unwrap()["killedBy"], "root", "{context}");
            last = id;
        }
    }
    delete("/contexts/c".to_owned()).await;

    assert_eq!(
        ann.get("/jobs").await.unwrap().json()[0]["killedBy"],
        "root"
    );
    let page = ann.get(&format!("/console/jobs/{last}")).await.unwrap();
    assert!(page.text().contains("<dt>Killed by</dt><dd>root</dd>"));
    let shown = client_output(&server, &token, find_doyen(), &["jobs", &last]);
    let is_killer = |line: &str| line.contains("killed by") && line.contains("root");
    assert!(shown.lines().any(is_killer), "{shown}");
    let shown = client_output(&server, &token, "python3", &["-Bc", PYTHON, &last]);
    assert_eq!(shown, "root\n");
}
