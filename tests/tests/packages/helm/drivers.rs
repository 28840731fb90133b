//! The chart with `drivers.namespace`, on a real API server: rights, admission, ports and Ingresses.

use super::spark::{SPARK_SOON, get, token};
use super::{BEHIND_INGRESS, CHART, REQUIRED, SAFE, assert_pod_is_admitted, object, release};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use doyen_tests::fixtures::{Fixture, create_spark_context};
use doyen_tests::needs::Need;
use doyen_tests::running::ChildProcess;
use doyen_tests::services::kubernetes::Kubernetes;
use doyen_tests::services::spark;
use doyen_tests::{ports, wait};
use reqwest::Method;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const SERVERS: &str = "/api/v1/namespaces/default";
const DRIVERS: &str = "/api/v1/namespaces/spark";
const NETWORKING: &str = "apis/networking.k8s.io/v1";

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// Waits for the answer to `ACCOUNT VERB RESOURCE NAMESPACE`: the authorizer reads roles from a cache.
async fn assert_right(kubernetes: &Kubernetes, question: &str, is_allowed: bool) {
    let words: Vec<_> = question.split(' ').collect();
    let (resource, group) = words[2].split_once('.').unwrap_or((words[2], ""));
    let review = json!({"spec": {
        "user": format!("system:serviceaccount:{}", words[0]),
        "groups": ["system:serviceaccounts", "system:authenticated"],
        "resourceAttributes":
            {"verb": words[1], "resource": resource, "group": group, "namespace": words[3]},
    }});
    let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
    let answered = wait::until(question, SPARK_SOON, async || {
        let answer = kubernetes
            .call(Method::POST, path, Some(&review))
            .await
            .unwrap();
        let is_expected = answer["status"]["allowed"] == is_allowed;
        is_expected.then_some(()).ok_or(answer)
    });
    answered.await.unwrap();
}

#[needs(Heavy, Kubernetes, Helm)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_namespace_hides_server_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let kubernetes = Kubernetes::start(folder.path(), &mut |_| ()).await.unwrap();
    let upgrade = |values: &str| {
        let line = format!("upgrade --install doyen {CHART} --reuse-values --set {values}");
        release(
            &kubernetes,
            folder.path(),
            &line.split(' ').collect::<Vec<_>>(),
        )
    };
    upgrade(&format!("{REQUIRED},rbac.create=true"));
    assert_right(&kubernetes, "default:doyen get secrets default", true).await;
    upgrade(&format!("{SAFE},{BEHIND_INGRESS}"));
    for (question, is_allowed) in [
        ("default:doyen create secrets spark", true),
        (
            "default:doyen patch networkpolicies.networking.k8s.io spark",
            true,
        ),
        ("default:doyen get secrets default", false),
        ("spark:doyen-driver create pods spark", true),
        ("spark:doyen-driver deletecollection services spark", true),
        ("spark:doyen-driver get secrets default", false),
        ("spark:doyen-driver list secrets default", false),
        ("spark:doyen-driver create pods default", false),
        ("spark:doyen-driver patch configmaps default", false),
        ("spark:doyen-driver get secrets spark", false),
        ("spark:doyen-driver create services spark", false),
        ("spark:doyen-driver patch services spark", false),
        ("spark:doyen-driver patch namespaces spark", false),
        (
            "spark:doyen-driver delete networkpolicies.networking.k8s.io spark",
            false,
        ),
    ] {
        assert_right(&kubernetes, question, is_allowed).await;
    }
    let container = json!({"name": "spark", "image": "spark"});
    let pod = json!({"metadata": {"name": "plain"}, "spec": {"containers": [container]}});
    let pods = format!("{DRIVERS}/pods");
    let refusal = kubernetes.call(Method::POST, &pods, Some(&pod)).await;
    let refusal = refusal.unwrap_err().to_string();
    assert!(refusal.contains("restricted:latest"), "{refusal}");

    let set = object(&kubernetes, "apis/apps/v1", "statefulsets").await;
    assert_pod_is_admitted(&kubernetes, &set).await;
    assert_ports_agree(&kubernetes, &set).await;
    for (name, key, value) in [
        ("doyen", "proxy-body-size", "0"),
        ("doyen", "proxy-read-timeout", "1800"),
        ("doyen-spark-ui", "enable-access-log", "false"),
    ] {
        let path = format!("/{NETWORKING}/namespaces/default/ingresses/{name}");
        let ingress = get(&kubernetes, &path).await;
        let key = format!("nginx.ingress.kubernetes.io/{key}");
        assert_eq!(ingress["metadata"]["annotations"][key], value);
    }
    release(&kubernetes, folder.path(), &["uninstall", "doyen"]);
    assert_eq!(get(&kubernetes, DRIVERS).await["status"]["phase"], "Active");
    upgrade(&format!("{REQUIRED},{SAFE}"));
}

/// The configuration, the pods and the policies name the same ports.
async fn assert_ports_agree(kubernetes: &Kubernetes, set: &Value) {
    let admitted = |policy: &Value| -> Vec<Value> {
        let ports = items(&policy["spec"]["ingress"]).flat_map(|rule| items(&rule["ports"]));
        ports.map(|port| port["port"].clone()).collect()
    };
    let files = object(kubernetes, "api/v1", "configmaps").await;
    let config = text(&files["data"]["doyen.conf"]);
    let policy = object(kubernetes, NETWORKING, "networkpolicies").await;
    assert_eq!(policy["spec"]["podSelector"], set["spec"]["selector"]);
    let declared = &set["spec"]["template"]["spec"]["containers"][0]["ports"];
    assert_eq!(items(declared).count(), admitted(&policy).len());
    for port in items(declared).map(|port| &port["containerPort"]) {
        assert!(admitted(&policy).contains(port), "{port}");
        assert!(config.contains(&format!("port = {port}")), "{port}");
    }
    let path = format!("/{NETWORKING}/namespaces/spark/networkpolicies/doyen");
    let port = admitted(&get(kubernetes, &path).await).remove(0);
    assert!(config.contains(&format!("driver-ports = \"{port}-")));
    assert!(text(&files["data"]["driver.yaml"]).contains(&format!("containerPort: {port}")));
}

/// A server with the chart's service account, pod templates and settings of contexts.
async fn start_server(kubernetes: &Kubernetes, folder: &Path, python: &Path) -> Fixture {
    let files = object(kubernetes, "api/v1", "configmaps").await;
    for name in ["driver.yaml", "executor.yaml"] {
        fs::write(folder.join(name), text(&files["data"][name])).unwrap();
    }
    let token_file = folder.join("server.token");
    fs::write(&token_file, token(kubernetes, SERVERS, "doyen").await).unwrap();
    let starts = [
        "spark.master",
        "spark.submit",
        "spark.context",
        "doyen.locks",
        "doyen.driver",
    ];
    let mut lines: Vec<_> = text(&files["data"]["doyen.conf"]).lines().collect();
    lines.retain(|line| starts.iter().any(|start| line.starts_with(start)));
    let ports = ports::free(2).unwrap();
    let settings = format!(
        "{}\ndoyen.cluster-mode.work-dir = {folder:?}\nspark.context-settings {{\n\
         context-init-timeout = {}s, spark.driver.port = {}, spark.blockManager.port = {}\n\
         spark.kubernetes.authenticate.submission {{ caCertFile = {:?}, oauthTokenFile = {token_file:?} }}\n\
         spark.executor.instances = 1, spark.scheduler.minRegisteredResourcesRatio = 0\n}}\n",
        lines
            .join("\n")
            .replace("/etc/doyen/config", folder.to_str().unwrap()),
        SPARK_SOON.as_secs(),
        ports[0],
        ports[1],
        kubernetes.ca_file(),
    );
    let builder = Fixture::servers(1).spark(python).settings(settings);
    builder.start().await
}

/// Waits for the first object that a query finds in the drivers' namespace.
async fn find(kubernetes: &Kubernetes, query: &str) -> Value {
    let found = wait::until(query, SPARK_SOON, async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let list = get(kubernetes, &format!("{DRIVERS}/{query}")).await;
        list["items"].get(0).cloned().ok_or("there is none")
    });
    found.await.unwrap()
}

/// The data of a ConfigMap or a Secret.
async fn data(kubernetes: &Kubernetes, kind: &str, name: &str) -> Value {
    let query = format!("{kind}?fieldSelector=metadata.name={name}");
    find(kubernetes, &query).await["data"].take()
}

/// Moves the paths of a pod's volumes below `root`.
fn below(root: &Path, paths: &str) -> String {
    let moved = |paths: String, mount| paths.replace(mount, &format!("{}{mount}", root.display()));
    let mounts = [
        "/opt/spark/conf",
        "/opt/spark/pod-template",
        "/opt/doyen-launch",
    ];
    mounts.into_iter().fold(paths.to_owned(), moved)
}

async fn write_volumes(kubernetes: &Kubernetes, pod: &Value, root: &Path) {
    for mount in items(&pod["spec"]["containers"][0]["volumeMounts"]) {
        let volume = items(&pod["spec"]["volumes"]).find(|volume| volume["name"] == mount["name"]);
        let volume = volume.unwrap();
        let folder = root.join(text(&mount["mountPath"]).trim_start_matches('/'));
        fs::create_dir_all(&folder).unwrap();
        if let Some(name) = volume["configMap"]["name"].as_str() {
            let files = data(kubernetes, "configmaps", name).await;
            for item in items(&volume["configMap"]["items"]) {
                let content = below(root, text(&files[text(&item["key"])]));
                fs::write(folder.join(text(&item["path"])), content).unwrap();
            }
        } else if let Some(name) = volume["secret"]["secretName"].as_str() {
            let files = data(kubernetes, "secrets", name).await;
            for (file, content) in files.as_object().unwrap() {
                fs::write(folder.join(file), STANDARD.decode(text(content)).unwrap()).unwrap();
            }
        }
    }
}

/// What a kubelet and Spark's entry point would run for a driver's pod, but on loopback.
async fn driver_command(
    kubernetes: &Kubernetes,
    pod: &Value,
    root: &Path,
    python: &Path,
) -> Command {
    write_volumes(kubernetes, pod, root).await;
    let account = text(&pod["spec"]["serviceAccountName"]);
    let token_file = root.join("token");
    fs::write(&token_file, token(kubernetes, DRIVERS, account).await).unwrap();
    let home = spark::home(python).unwrap();
    let mut command = Command::new(home.join("bin/spark-submit"));
    command
        .current_dir(root)
        .env("SPARK_HOME", home)
        .env("SPARK_LOCAL_IP", "127.0.0.1");
    command
        .env("KUBECONFIG", root.join("none"))
        .args(["--deploy-mode", "client"]);
    let login = "spark.kubernetes.authenticate.driver.mounted";
    for setting in [
        kubernetes
            .master()
            .replace("k8s://", "spark.kubernetes.driver.master="),
        format!("{login}.oauthTokenFile={}", token_file.display()),
        format!("{login}.caCertFile={}", kubernetes.ca_file().display()),
        "spark.driver.host=127.0.0.1".to_owned(),
    ] {
        command.args(["--conf", &setting]);
    }
    let container = &pod["spec"]["containers"][0];
    command.args(
        items(&container["args"])
            .skip(1)
            .map(|word| below(root, text(word))),
    );
    let secrets = data(kubernetes, "secrets", text(&pod["metadata"]["name"])).await;
    for (name, value) in secrets.as_object().unwrap() {
        let value = STANDARD.decode(text(value)).unwrap();
        command.env(name, String::from_utf8(value).unwrap());
    }
    command
}

#[needs(Heavy, Spark, Kubernetes, Helm)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_meet_the_restricted_level() {
    let python = Need::Spark.python();
    let folder = tempfile::tempdir().unwrap();
    let kubernetes = Kubernetes::start(folder.path(), &mut |_| ()).await.unwrap();
    let values = format!("{REQUIRED},{SAFE},spark.master={}", kubernetes.master());
    release(
        &kubernetes,
        folder.path(),
        &["install", "doyen", CHART, "--set", &values],
    );
    let server = start_server(&kubernetes, folder.path(), &python).await;
    let api = server.api(0);
    for setting in [
        ("spark.submit.deployMode", "client"),
        ("doyen.engine", "process"),
        ("spark.master", "local"),
        ("spark.kubernetes.namespace", "default"),
        ("spark.kubernetes.executor.podTemplateFile", "server.token"),
    ] {
        let reply = api.create_context("beside", &[setting]).await.unwrap();
        assert_eq!(
            reply.headers["doyen-error"], "setting-locked",
            "{setting:?}"
        );
    }
    let creation = async {
        create_spark_context(&api, "pods", &[], SPARK_SOON)
            .await
            .unwrap();
    };
    let kubelet = async {
        let pod = find(&kubernetes, "pods?labelSelector=spark-role=driver").await;
        let root = folder.path().join("pod");
        let command = driver_command(&kubernetes, &pod, &root, &python).await;
        // A pod has only the copy that Spark has mounted.
        fs::remove_file(folder.path().join("executor.yaml")).unwrap();
        ChildProcess::start(command, &root, "driver").unwrap()
    };
    let ((), mut driver) = tokio::join!(creation, kubelet);
    find(&kubernetes, "pods?labelSelector=spark-role=executor").await;
    api.delete_context("pods").await.unwrap();
    driver.wait(SPARK_SOON).await.unwrap();
    let log = driver.stderr();
    assert!(!log.contains("is forbidden"), "{log}");
}
