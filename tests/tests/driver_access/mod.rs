//! Drivers that reach the stores through servers. The part `driver-access` of `ci --full` also runs
//! the tests of other features in this way.

pub(crate) mod credential;
mod failover;
mod scale;
mod settings;

use doyen_tests::api::Api;
use serde_json::{Value, json};

pub(crate) const THROUGH_SERVERS: &str = "doyen.driver-access = servers\n";
/// Returns its configuration, and logs it.
const ECHO: &str = "#!/bin/sh\nconfig=$(cat)\necho \"$config\"\necho \"$config\" >&3\n";

/// Too large for a record: as a configuration, a result and a log it needs the binary store.
fn large(word: &str) -> Value {
    json!({"text": word.repeat(100_000 / word.len())})
}

/// Runs [`ECHO`], and checks its result and its log. Returns the job's id.
async fn echoes(api: &Api, context: &str, word: &str) -> String {
    let config = large(word);
    let job = api
        .start_job(context, "echo", "echo", &config)
        .await
        .unwrap();
    has_echoed(api, &job, &config).await;
    job
}

async fn has_echoed(api: &Api, job: &str, config: &Value) {
    use doyen_tests::fixtures::SOON;
    let report = api.wait_job(job, "FINISHED", SOON).await.unwrap();
    assert!(report["result"]["text"] == config["text"], "job {job}");
    let logged = async || {
        let log = api.get(format!("/jobs/{job}/log")).await.unwrap().text();
        log.contains(config["text"].as_str().unwrap())
            .then_some(())
            .ok_or(log.len())
    };
    doyen_tests::wait::until("the whole log", SOON, logged)
        .await
        .unwrap();
}
