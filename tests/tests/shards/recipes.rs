//! The GitHub Actions workflow and the Kubernetes Jobs that the book shows. Their shell steps run
//! here with few seeds; no runner or kubelet takes part.

use super::Machine;
use doyen_tests::program::root;
use doyen_tests::running::run;
use doyen_tests::services::conda;
use doyen_tests::services::kubernetes::{ADMIN, Kubernetes};
use reqwest::Method;
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

const WORKFLOW: &str = "simulation-workflow.yml";
const SHARDS_JOB: &str = "simulation-shards.yaml";
const MERGE_JOB: &str = "simulation-merge.yaml";

fn recipe(name: &str) -> PathBuf {
    root().join("docs/deploy").join(name)
}

/// The literal blocks (`|`) of a YAML file.
fn scripts<const N: usize>(name: &str) -> [String; N] {
    let text = fs::read_to_string(recipe(name)).unwrap();
    let scripts = text.split(" |\n").skip(1).map(|rest| {
        let indent = &rest[..rest.len() - rest.trim_start().len()];
        let lines = rest.split_inclusive('\n');
        lines.map_while(|line| line.strip_prefix(indent)).collect()
    });
    scripts.collect::<Vec<String>>().try_into().unwrap()
}

#[needs(Actionlint)]
#[test]
fn actionlint_accepts_the_workflows() {
    let actionlint = conda::program("actionlint", "actionlint", &mut |_| ()).unwrap();
    let own = fs::read_dir(root().join(".github/workflows")).unwrap();
    let files = own
        .map(|entry| entry.unwrap().path())
        .chain([recipe(WORKFLOW)]);
    let output = Command::new(actionlint).args(files).output().unwrap();
    let findings = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{findings}");
}

#[test]
fn workflow_runs_and_merges_shards() {
    let [shard_step, merge_step] = scripts(WORKFLOW);
    let merger = Machine::with_config("");
    let artifacts = merger.0.path().join("shards");
    fs::create_dir(&artifacts).unwrap();
    for index in 1..=2 {
        merger.shell(&merge_step).expect(3, &["cannot be merged"]);
        let runner = Machine::with_config("custom-downing.stable-after = 30s");
        let variables = [
            ("GITHUB_RUN_NUMBER", "7"),
            ("CONFIG", "site.conf"),
            ("SEEDS", "3"),
            ("SHARD", &format!("{index}/2")),
        ];
        runner.shell_with(&shard_step, &variables).expect(0, &[]);
        let artifact = artifacts.join(format!("shard-{index}"));
        fs::rename(runner.0.path().join("report"), artifact).unwrap();
    }
    merger.shell(&merge_step).expect(0, &["3 schedules"]);
    let run = &merger.summary("report")["run"];
    assert_eq!(run["seeds"], json!({"start": 21, "end": 24}));
    assert_eq!(run["config"]["stable-after"], "30s");
}

#[test]
fn pod_fails_only_without_report() {
    let [shard_script] = scripts(SHARDS_JOB);
    let [merge_script] = scripts(MERGE_JOB);
    let volume = Machine::with_config("");
    let pod = |index: &str, config: &str| {
        let variables = [
            ("JOB_COMPLETION_INDEX", index),
            ("CONFIG", config),
            ("SEEDS", "0..2"),
            ("SHARDS", "2"),
        ];
        volume.shell_with(&shard_script, &variables)
    };
    pod("0", "site.conf").expect(0, &[]);
    let missing = ["shard 2/2 is missing"];
    volume.shell(&merge_script).expect(3, &missing);
    pod("1", "site.conf").expect(0, &[]);
    volume.shell(&merge_script).expect(0, &[]);
    assert_eq!(volume.summary("merged")["seeds"], 2);
    // The report of an earlier run does not stand in for this one.
    pod("1", "none.conf").expect(1, &["none.conf"]);
    volume.shell(&merge_script).expect(3, &missing);
}

#[needs(Heavy, Kubernetes, Kubectl)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_are_restricted_pods() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Kubernetes::start(folder.path(), &mut |_| ()).await.unwrap();
    let kubectl = |arguments: &str| {
        let mut kubectl =
            Command::new(conda::program(conda::KUBECTL, "kubectl", &mut |_| ()).unwrap());
        kubectl.env_clear().env("HOME", folder.path());
        kubectl.args(["--server", cluster.master().trim_start_matches("k8s://")]);
        let token = fs::read_to_string(cluster.token_file(ADMIN)).unwrap();
        kubectl.args(["--token", &token, "--warnings-as-errors"]);
        kubectl
            .arg("--certificate-authority")
            .arg(cluster.ca_file());
        run(kubectl.args(arguments.split(' ')).current_dir(recipe(""))).unwrap()
    };
    kubectl("label namespace default pod-security.kubernetes.io/warn=restricted");
    for file in [SHARDS_JOB, MERGE_JOB] {
        kubectl(&format!("apply --validate=strict -f {file}"));
    }
    let job = async |name: &str| {
        let path = format!("/apis/batch/v1/namespaces/default/jobs/{name}");
        cluster.call(Method::GET, &path, None).await.unwrap()["spec"].take()
    };
    let container = |job: &Value| job["template"]["spec"]["containers"][0].clone();
    let shards = job("doyen-sim-shards").await;
    let merge = job("doyen-sim-merge").await;
    assert_eq!(shards["completionMode"], "Indexed");
    let count = json!({"name": "SHARDS", "value": shards["completions"].to_string()});
    assert!(
        container(&shards)["env"]
            .as_array()
            .unwrap()
            .contains(&count)
    );
    // What the other tests run is what a pod would.
    for (job, file) in [(shards, SHARDS_JOB), (merge, MERGE_JOB)] {
        let [script] = scripts(file);
        assert_eq!(container(&job)["command"], json!(["sh", "-c", script]));
    }
}
