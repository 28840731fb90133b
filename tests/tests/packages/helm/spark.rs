//! The chart's role and settings for Spark on Kubernetes, in a namespace other than `default`.

use super::{CHART, REQUIRED, release};
use doyen_tests::fixtures::{Fixture, create_spark_context};
use doyen_tests::needs::Need;
use doyen_tests::services::conda;
use doyen_tests::services::kubernetes::Kubernetes;
use doyen_tests::wait;
use reqwest::Method;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const NAMESPACE: &str = "/api/v1/namespaces/jobs";
const MASTER: &str = "k8s://https://kubernetes.default.svc";
/// A JVM starts, on the busiest machine.
pub(super) const SPARK_SOON: Duration = Duration::from_secs(300);

pub(super) async fn get(kubernetes: &Kubernetes, path: &str) -> Value {
    kubernetes.call(Method::GET, path, None).await.unwrap()
}

/// A token of a service account. `namespace` is its path.
pub(super) async fn token(kubernetes: &Kubernetes, namespace: &str, account: &str) -> String {
    let path = format!("{namespace}/serviceaccounts/{account}/token");
    let body = json!({"spec": {}});
    let request = kubernetes.call(Method::POST, &path, Some(&body)).await;
    let token = &request.unwrap()["status"]["token"];
    token.as_str().unwrap().to_owned()
}

fn assert_rights(kubernetes: &Kubernetes, home: &Path, token: &str) {
    let kubectl = conda::program(conda::KUBECTL, "kubectl", &mut |_| ()).unwrap();
    for (question, expected) in [
        ("create pods -n jobs", "yes"),
        ("create secrets -n jobs", "yes"),
        ("deletecollection pods -n jobs", "yes"),
        ("deletecollection services -n jobs", "yes"),
        ("deletecollection configmaps -n jobs", "yes"),
        ("deletecollection persistentvolumeclaims -n jobs", "yes"),
        ("deletecollection secrets -n jobs", "no"),
        ("create pods -n default", "no"),
    ] {
        let mut command = Command::new(&kubectl);
        command.env_clear().env("HOME", home);
        let server = kubernetes.master().replace("k8s://", "");
        command.args(["--server", &server, "--token", token]);
        command
            .arg("--certificate-authority")
            .arg(kubernetes.ca_file());
        command.args(["auth", "can-i"]).args(question.split(' '));
        let output = command.output().unwrap();
        let answer = String::from_utf8_lossy(&output.stdout);
        assert_eq!(answer.trim(), expected, "{question}: {output:?}");
    }
}

/// Waits until there are so many of Spark's objects of a kind.
async fn wait_for_objects(kubernetes: &Kubernetes, kind: &str, count: usize) -> Vec<Value> {
    let path = format!("{NAMESPACE}/{kind}?labelSelector=spark-role");
    let what = format!("Spark has {count} {kind}");
    let listed = wait::until(&what, SPARK_SOON, async || {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let list = get(kubernetes, &path).await;
        let items = list["items"].as_array().cloned().unwrap();
        let found = items.len();
        (found == count).then_some(items).ok_or(found.to_string())
    });
    listed.await.unwrap()
}

#[needs(Heavy, Spark, Kubernetes, Kubectl, Helm)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_pod_owns_its_executors() {
    let folder = tempfile::tempdir().unwrap();
    let kubernetes = Kubernetes::start(folder.path(), &mut |_| ()).await.unwrap();
    let install = format!(
        "install doyen {CHART} --namespace jobs --create-namespace \
         --set {REQUIRED},rbac.create=true,spark.master={MASTER}"
    );
    let arguments: Vec<&str> = install.split(' ').collect();
    release(&kubernetes, folder.path(), &arguments);
    let token = token(&kubernetes, NAMESPACE, "doyen").await;
    assert_rights(&kubernetes, folder.path(), &token);
    let set = "/apis/apps/v1/namespaces/jobs/statefulsets/doyen";
    let set = get(&kubernetes, set).await;
    let container = json!({"name": "doyen", "image": "doyen"});
    let pod = json!({"metadata": {"name": "doyen-0"}, "spec": {"containers": [container]}});
    let pods = format!("{NAMESPACE}/pods");
    let created = kubernetes.call(Method::POST, &pods, Some(&pod));
    created.await.unwrap();

    // One server stands for that pod, with its variables and the chart's settings of contexts.
    let mut builder = Fixture::servers(1).spark(&Need::Spark.python());
    let variables = &set["spec"]["template"]["spec"]["containers"][0]["env"];
    for variable in variables.as_array().unwrap() {
        if let (Some(name), Some(value)) = (variable["name"].as_str(), variable["value"].as_str()) {
            let value = value.replace("$(POD_NAME)", "doyen-0");
            builder = builder.env(name, value);
        }
    }
    let config = get(&kubernetes, &format!("{NAMESPACE}/configmaps/doyen")).await;
    let lines = config["data"]["doyen.conf"].as_str().unwrap().lines();
    let lines: Vec<_> = lines.filter(|l| l.contains("context-settings")).collect();
    let token_file = folder.path().join("account.token");
    fs::write(&token_file, token).unwrap();
    let seconds = SPARK_SOON.as_secs();
    builder = builder.settings(format!(
        "spark.master = {:?}\n{}\nspark.context-settings {{\n\
         forked-jvm-init-timeout = {seconds}s, context-init-timeout = {seconds}s\n\
         spark.kubernetes.authenticate {{ caCertFile = {:?}, oauthTokenFile = {token_file:?} }}\n\
         spark.kubernetes.container.image = spark, spark.executor.instances = 1\n\
         spark.driver.host = \"127.0.0.1\", spark.scheduler.minRegisteredResourcesRatio = 0\n}}\n",
        kubernetes.master(),
        lines.join("\n"),
        kubernetes.ca_file(),
    ));
    let server = builder.start().await;
    let api = server.api(0);
    let created = create_spark_context(&api, "words", &[], SPARK_SOON);
    created.await.unwrap();
    for kind in ["pods", "configmaps"] {
        let object = &wait_for_objects(&kubernetes, kind, 1).await[0];
        assert_eq!(object["metadata"]["ownerReferences"][0]["name"], "doyen-0");
    }
    api.delete_context("words").await.unwrap();
    for kind in ["pods", "configmaps"] {
        wait_for_objects(&kubernetes, kind, 0).await;
    }
}
