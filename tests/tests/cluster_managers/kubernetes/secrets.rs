//! Secret variables and Doyen's jar reach pods in Secrets. The driver's container is played by a
//! process on this host, so that Spark also creates the pod of an executor.

use super::{IMAGE, OnKubernetes};
use crate::cluster_managers::{SPARK_SOON, assert_refused, begin_creation};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use doyen_tests::needs::Need;
use doyen_tests::running::ChildProcess;
use doyen_tests::services::kubernetes::USER;
use doyen_tests::services::spark;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

const SETTINGS: [(&str, &str); 8] = [
    IMAGE,
    (
        "spark.kubernetes.driverEnv.AWS_SECRET_ACCESS_KEY",
        "hunter2-a",
    ),
    ("spark.kubernetes.driverEnv.AWS_ACCESS_KEY_ID", "hunter2-b"),
    ("spark.kubernetes.driverEnv.REGION", "eu"),
    ("spark.executorEnv.DB_PASSWORD", "hunter2-c"),
    ("spark.executor.instances", "1"),
    ("spark.log.level", "INFO"),
    (
        "spark.kubernetes.driver.reusePersistentVolumeClaim",
        "false",
    ),
];

fn content(secrets: &[Value], name: &Value, key: &str) -> Vec<u8> {
    let secret = secrets.iter().find(|s| s["metadata"]["name"] == *name);
    let encoded = secret.unwrap()["data"][key].as_str().unwrap();
    STANDARD.decode(encoded).unwrap()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().unwrap().iter()
}

/// Those that a kubelet would give to a pod's container, except for fields of the pod.
fn variables(pod: &Value, secrets: &[Value]) -> BTreeMap<String, String> {
    let resolve = |variable: &Value| {
        let from = &variable["valueFrom"]["secretKeyRef"];
        let value = match from["key"].as_str() {
            Some(key) => String::from_utf8(content(secrets, &from["name"], key)).unwrap(),
            None => variable["value"].as_str()?.to_owned(),
        };
        Some((variable["name"].as_str()?.to_owned(), value))
    };
    let variables = items(&pod["spec"]["containers"][0]["env"]);
    variables.filter_map(resolve).collect()
}

fn secret_volumes(pod: &Value) -> impl Iterator<Item = &Value> {
    items(&pod["spec"]["volumes"]).filter(|volume| volume["secret"].is_object())
}

/// The Secret of the only driver's variables, and those that it mounts.
pub(super) async fn of(site: &OnKubernetes, pod: &Value) -> Vec<Value> {
    let count = 1 + secret_volumes(pod).count();
    site.wait_for("secrets", count).await
}

/// Does what the entry point of Spark's image does, with the pod's volumes in the site's folder.
async fn run_container(site: &OnKubernetes, pod: &Value, secrets: &[Value]) -> ChildProcess {
    let folder = site.folder.path();
    let container = &pod["spec"]["containers"][0];
    let here = |text: &Value| {
        let text = text
            .as_str()
            .unwrap()
            .replace("/opt/spark/conf", folder.to_str().unwrap());
        text.replace("/opt/doyen", folder.join("doyen").to_str().unwrap())
    };
    for volume in secret_volumes(pod) {
        let mut mounts = items(&container["volumeMounts"]);
        let mount = mounts.find(|mount| mount["name"] == volume["name"]);
        let mounted = here(&mount.unwrap()["mountPath"]);
        fs::create_dir(&mounted).unwrap();
        let name = &volume["secret"]["secretName"];
        let secret = secrets.iter().find(|it| it["metadata"]["name"] == *name);
        for file in secret.unwrap()["data"].as_object().unwrap().keys() {
            fs::write(format!("{mounted}/{file}"), content(secrets, name, file)).unwrap();
        }
    }
    let config_map = site.wait_for("configmaps", 1).await.remove(0);
    let properties = here(&config_map["data"]["spark.properties"]);
    fs::write(folder.join("spark.properties"), properties).unwrap();

    let home = spark::home(&Need::Spark.python()).unwrap();
    let mut command = Command::new(home.join("bin/spark-submit"));
    let api = &site.kubernetes;
    let login = "spark.kubernetes.authenticate.driver.mounted";
    for setting in [
        "spark.driver.host=127.0.0.1".to_owned(),
        "spark.driver.bindAddress=127.0.0.1".to_owned(),
        "spark.driver.port=0".to_owned(),
        "spark.driver.blockManager.port=0".to_owned(),
        api.master()
            .replace("k8s://", "spark.kubernetes.driver.master="),
        format!("{login}.caCertFile={}", api.ca_file().display()),
        format!("{login}.oauthTokenFile={}", api.token_file(USER).display()),
    ] {
        command.args(["--conf", &setting]);
    }
    command.args(["--deploy-mode", "client"]);
    command.args(items(&container["args"]).skip(1).map(here));
    // Spark copies the jar into the working directory.
    let work = folder.join("work-dir");
    fs::create_dir(&work).unwrap();
    command.envs(variables(pod, secrets)).current_dir(work);
    command
        .env("SPARK_HOME", home)
        .env("SPARK_LOCAL_IP", "127.0.0.1");
    command.env("SPARK_CONF_DIR", folder.join("spark-conf"));
    command.env("SPARK_LOCAL_DIRS", folder);
    ChildProcess::start(command, folder, "container").unwrap()
}

#[needs(Heavy, Spark, Kubernetes)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn variables_stay_out_of_specifications() {
    let site = OnKubernetes::start().await;
    site.grant_the_books_role().await;
    let client = [
        ("spark.submit.deployMode", "client"),
        ("spark.executorEnv.DB_PASSWORD", "hunter2"),
    ];
    assert_refused(&site.api, "client", &client, "secretKeyRef.DB_PASSWORD").await;
    begin_creation(&site.api, "secretive", &SETTINGS);
    let driver = site.wait_for("pods", 1).await.remove(0);
    assert!(!driver.to_string().contains("hunter2"), "{driver}");
    let secrets = of(&site, &driver).await;
    let found = variables(&driver, &secrets);
    assert_eq!(found["AWS_SECRET_ACCESS_KEY"], "hunter2-a");
    assert_eq!(found["AWS_ACCESS_KEY_ID"], "hunter2-b");
    assert_eq!(found["REGION"], "eu");

    let mut container = run_container(&site, &driver, &secrets).await;
    let pods = tokio::select! {
        biased;
        pods = site.wait_for("pods", 2) => pods,
        end = container.wait(SPARK_SOON / 2) => panic!("{end:?}: {}", container.stderr()),
    };
    let is_executor = |pod: &&Value| pod["metadata"]["labels"]["spark-role"] == "executor";
    let executor = pods.iter().find(is_executor).unwrap();
    assert_eq!(variables(executor, &secrets)["DB_PASSWORD"], "hunter2-c");
    for object in pods.iter().chain(&site.wait_for("configmaps", 2).await) {
        assert!(!object.to_string().contains("hunter2"), "{object}");
    }
    let log = container.stderr();
    let files = secrets
        .iter()
        .flat_map(|it| it["data"].as_object().unwrap().keys());
    for jar in files.filter(|file| file.starts_with("doyen-")) {
        let served = format!("{jar} at spark://");
        assert!(log.contains(&served), "executors lack {jar}: {log}");
    }
}
