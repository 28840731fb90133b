//! Driver pods on a real API server. No container runs: the test writes what a kubelet would.

mod secrets;

use super::{
    SECRET, SPARK_SOON, assert_refused, begin_creation, lose_next_answer, options, wait_for_report,
};
use doyen_tests::api::Api;
use doyen_tests::fixtures::Fixture;
use doyen_tests::needs::Need;
use doyen_tests::program::root;
use doyen_tests::running::{Fault, send};
use doyen_tests::services::kubernetes::{ADMIN, Kubernetes, USER};
use doyen_tests::wait;
use reqwest::Method;
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;
use tempfile::TempDir;

const PAGE: &str = "docs/src/operations/cluster-mode.md";
const NAMESPACE: &str = "/api/v1/namespaces/spark";
const IMAGE: (&str, &str) = ("spark.kubernetes.container.image", "spark:3.5.6");

struct OnKubernetes {
    api: Api,
    server: Fixture,
    kubernetes: Kubernetes,
    folder: TempDir,
}

impl OnKubernetes {
    async fn start() -> Self {
        let python = Need::Spark.python();
        let folder = tempfile::Builder::new().prefix("doyen-k8s-").tempdir();
        let folder = folder.unwrap();
        let kubernetes = Kubernetes::start(folder.path(), &mut |_| ()).await.unwrap();
        let settings = format!(
            "spark.kubernetes {{ namespace = spark\n\
             authenticate.submission {{ caCertFile = {:?}, oauthTokenFile = {:?} }} }}",
            kubernetes.ca_file(),
            kubernetes.token_file(USER),
        );
        let builder = options(&python, folder.path(), &kubernetes.master(), &settings);
        let server = builder.start().await;
        let site = Self {
            api: server.api(0),
            server,
            kubernetes,
            folder,
        };
        let namespace = json!({"metadata": {"name": "spark"}});
        site.post("/api/v1/namespaces", &namespace).await;
        site
    }

    async fn post(&self, path: &str, body: &Value) {
        let created = self.kubernetes.call(Method::POST, path, Some(body));
        created.await.unwrap();
    }

    /// Gives Doyen's user the role of the book's `kubectl create role` command, and no more.
    async fn grant_the_books_role(&self) {
        let page = fs::read_to_string(root().join(PAGE)).unwrap();
        let list = |flag: &str| -> Vec<&str> {
            let mut words = page.split_whitespace();
            let values = words.find_map(|word| word.strip_prefix(flag));
            values.unwrap().split(',').collect()
        };
        let verbs = list("--verb=");
        let resources = list("--resource=");
        let rule = json!({"apiGroups": [""], "verbs": verbs, "resources": resources});
        let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/spark";
        let role = json!({"metadata": {"name": "doyen"}, "rules": [rule]});
        self.post(&format!("{rbac}/roles"), &role).await;
        let binding = json!({
            "metadata": {"name": "doyen"},
            "roleRef": {"kind": "Role", "name": "doyen"},
            "subjects": [{"kind": "User", "name": USER}],
        });
        self.post(&format!("{rbac}/rolebindings"), &binding).await;
    }

    /// Waits until there are so many objects of a kind.
    async fn wait_for(&self, kind: &str, count: usize) -> Vec<Value> {
        let what = format!("{count} {kind}");
        let listed = wait::until(&what, SPARK_SOON, async || {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let path = format!("{NAMESPACE}/{kind}");
            let list = self.kubernetes.call(Method::GET, &path, None).await;
            let list = list.map_err(|error| format!("{error:#}"))?;
            let items = list["items"].as_array().cloned().unwrap_or_default();
            let found = items.len();
            (found == count).then_some(items).ok_or(found.to_string())
        });
        listed.await.unwrap()
    }

    /// Does what a scheduler would.
    async fn bind(&self, pod: &Value) {
        let name = &pod["metadata"]["name"];
        let binding = json!({"metadata": {"name": name}, "target": {"name": "node-1"}});
        self.post(&format!("{}/binding", path_of(pod)), &binding)
            .await;
    }

    /// Waits until Doyen has deleted a pod, which then waits for its kubelet.
    async fn wait_for_deletion(&self, pod: &Value) {
        let deleted = wait::until("the pod is deleted", SPARK_SOON, async || {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let found = self.kubernetes.call(Method::GET, &path_of(pod), None).await;
            let metadata = found.map_err(|error| format!("{error:#}"))?["metadata"].take();
            let has_grace = metadata["deletionGracePeriodSeconds"].as_u64() > Some(0);
            has_grace.then_some(()).ok_or(metadata.to_string())
        });
        deleted.await.unwrap();
    }

    /// Writes the status that a kubelet would.
    async fn report(&self, pod: &Value, phase: &str, state: Value) {
        let container = json!({"name": pod["spec"]["containers"][0]["name"], "state": state});
        let status = json!({"status": {"phase": phase, "containerStatuses": [container]}});
        let path = format!("{}/status", path_of(pod));
        let patched = self.kubernetes.call(Method::PATCH, &path, Some(&status));
        patched.await.unwrap();
    }

    async fn refuse_bad_settings(&self) {
        let api = &self.api;
        assert_refused(api, "no-rights", &[IMAGE], "is forbidden").await;
        self.grant_the_books_role().await;
        let token = (
            "spark.kubernetes.authenticate.submission.oauthToken",
            "wrong",
        );
        assert_refused(api, "wrong-token", &[IMAGE, token], "401 Unauthorized").await;
        let namespace = ("spark.kubernetes.namespace", "a/../b");
        assert_refused(api, "namespace", &[IMAGE, namespace], "lower-case").await;
        assert_refused(api, "no-image", &[], "container image").await;
    }

    /// Returns the only pod, which has its Secret.
    async fn create_pod_with_a_lost_answer(&self) -> Value {
        let flag = lose_next_answer(self.folder.path());
        begin_creation(&self.api, "first", &[IMAGE, SECRET]);
        wait_for_report(&self.api, "first", &["a node for its pod"]).await;
        assert!(!flag.exists());
        let pod = self.wait_for("pods", 1).await.remove(0);
        assert_eq!(pod["spec"]["restartPolicy"], "Never");
        // 1 GiB of heap and 40 % for Python.
        let limits = &pod["spec"]["containers"][0]["resources"]["limits"];
        assert_eq!(limits["memory"], "1433Mi");
        let mut secrets = secrets::of(self, &pod).await.into_iter();
        let secret = secrets.find(|secret| secret["metadata"]["name"] == pod["metadata"]["name"]);
        let secret = secret.unwrap();
        let owner = &secret["metadata"]["ownerReferences"][0];
        assert_eq!(owner["uid"], pod["metadata"]["uid"]);
        let name = "DOYEN_LAUNCH_SECRET";
        assert!(secret["data"][name].is_string());
        let variables = pod["spec"]["containers"][0]["env"].as_array().unwrap();
        let variable = variables.iter().find(|variable| variable["name"] == name);
        let reference = json!({"name": secret["metadata"]["name"], "key": name});
        assert_eq!(variable.unwrap()["valueFrom"]["secretKeyRef"], reference);

        let config_map = self.wait_for("configmaps", 1).await.remove(0);
        let token = fs::read_to_string(self.kubernetes.token_file(USER)).unwrap();
        let readable = format!("{pod}{config_map}");
        assert!(readable.contains("doyen.host.Bootstrap"), "{readable}");
        assert!(!readable.contains(SECRET.1) && !readable.contains(&token));
        pod
    }
}

fn path_of(pod: &Value) -> String {
    let name = pod["metadata"]["name"].as_str().unwrap();
    format!("{NAMESPACE}/pods/{name}")
}

#[needs(Heavy, Spark, Kubernetes)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_pod_lifecycle() {
    let site = OnKubernetes::start().await;
    let api = &site.api;
    site.refuse_bad_settings().await;
    let pod = site.create_pod_with_a_lost_answer().await;

    let name = &pod["metadata"]["name"];
    site.bind(&pod).await;
    let waiting = json!({"waiting": {"reason": "ErrImagePull"}});
    site.report(&pod, "Pending", waiting).await;
    wait_for_report(api, "first", &["node-1", "ErrImagePull"]).await;
    site.report(&pod, "Running", json!({"running": {}})).await;
    wait_for_report(api, "first", &["(on node-1)"]).await;
    let killed = json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}});
    site.report(&pod, "Failed", killed).await;
    wait_for_report(api, "first", &["ERROR", "status 137 (OOMKilled)"]).await;

    begin_creation(api, "second", &[IMAGE]);
    wait_for_report(api, "second", &["a node for its pod"]).await;
    site.wait_for("pods", 2).await;
    let deleted = api.delete_context("second").await.unwrap();
    deleted.expect(&[200, 202]).unwrap();
    // The pod that ended stays, for its log.
    let left = site.wait_for("pods", 1).await;
    assert_eq!(&left[0]["metadata"]["name"], name);
}

#[needs(Heavy, Spark, Kubernetes)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orphaned_pod_is_deleted() {
    let site = OnKubernetes::start().await;
    site.grant_the_books_role().await;
    begin_creation(&site.api, "proxied", &[IMAGE]);
    wait_for_report(&site.api, "proxied", &["a node for its pod"]).await;
    let pod = site.wait_for("pods", 1).await.remove(0);
    site.bind(&pod).await;
    // The phase of a pod in which another container still runs.
    let exited = json!({"terminated": {"exitCode": 1, "reason": "Error"}});
    site.report(&pod, "Running", exited).await;
    wait_for_report(&site.api, "proxied", &["ERROR", "status 1"]).await;
    site.wait_for_deletion(&pod).await;
}

/// In client mode the driver runs here, and creates the pods of its executors.
#[needs(Heavy, Spark, Kubernetes)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_waits_for_old_executors() {
    let site = OnKubernetes::start().await;
    let api = &site.api;
    let ca = site.kubernetes.ca_file().display().to_string();
    let token = site.kubernetes.token_file(ADMIN).display().to_string();
    let settings = [
        IMAGE,
        ("spark.submit.deployMode", "client"),
        ("spark.kubernetes.authenticate.caCertFile", &ca),
        ("spark.kubernetes.authenticate.oauthTokenFile", &token),
        ("spark.executor.instances", "1"),
        ("spark.scheduler.minRegisteredResourcesRatio", "0"),
        ("doyen.restart.policy", "on-failure"),
    ];
    let created = doyen_tests::fixtures::create_spark_context(api, "client", &settings, SPARK_SOON);
    created.await.unwrap();
    let old = site.wait_for("pods", 1).await.remove(0);
    site.bind(&old).await;
    site.report(&old, "Running", json!({"running": {}})).await;
    let processes = doyen_tests::leftovers::of_folder(site.server.path());
    let is_jvm = |command: &str| command.contains("doyen.host.Main");
    let jvm = processes
        .iter()
        .find(|process| is_jvm(&process.command))
        .unwrap();
    send(jvm.pid, Fault::Kill).unwrap();

    site.wait_for_deletion(&old).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let processes = doyen_tests::leftovers::of_folder(site.server.path());
    assert!(
        !processes.iter().any(|process| is_jvm(&process.command)),
        "Spark started too early"
    );
    let path = path_of(&old);
    let at_once = json!({"gracePeriodSeconds": 0});
    let removed = site.kubernetes.call(Method::DELETE, &path, Some(&at_once));
    removed.await.unwrap();
    wait_for_report(api, "client", &["RUNNING", "restartCause"]).await;
    let new = site.wait_for("pods", 1).await.remove(0);
    let label = |pod: &Value| pod["metadata"]["labels"]["doyen-executor-of"].clone();
    assert_ne!(label(&new), label(&old));
    let config = api.get("/contexts/client/config").await.unwrap().text();
    assert!(!config.contains("may still run"), "{config}");
}
