//! The chart in `docs/deploy/helm`: rendered, installed into a real API server, and its configuration run.

mod drivers;
mod spark;

use super::containers::{Containers, assert_all_known};
use super::{output, refusal};
use doyen_tests::api::Api;
use doyen_tests::cli;
use doyen_tests::http::{Call, Client};
use doyen_tests::program::root;
use doyen_tests::services::conda;
use doyen_tests::services::kubernetes::{ADMIN, Kubernetes};
use doyen_tests::services::postgres::Postgres;
use rcgen::{CertificateParams, KeyPair};
use reqwest::Method;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;

const CHART: &str = "docs/deploy/helm/doyen";
const NEW_DEFAULTS: &str = "doyen.defaults = \"0.6\"\n";
const INGRESS: &str = "jobs.example.org";
/// The minimal values with which the chart installs.
const REQUIRED: &str = "image.repository=doyen,postgres.url=postgres://doyen@db/doyen,\
                        auth.tokenSecret.name=tokens";
/// What the book recommends.
const SAFE: &str = "drivers.namespace=spark,drivers.image=spark,networkPolicy.enabled=true,\
                    postgres.passwordSecret.name=db";
const BEHIND_INGRESS: &str = "ingress.host=jobs.example.org,sparkUi.enabled=true,\
                              ingress.sparkUiHost=spark.example.org";
const BEHIND_GATEWAY: &str = "httpRoute.host=jobs.example.org,httpRoute.parentRefs[0].name=public,\
                              httpRoute.parentRefs[0].sectionName=https";

/// Helm, without the user's own configuration and clusters.
fn helm(home: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(conda::program(conda::HELM, "helm", &mut |_| ()).unwrap());
    command.env_clear().env("HOME", home).current_dir(root());
    command.args(arguments);
    command
}

fn template(home: &Path, values: &str) -> Command {
    helm(
        home,
        &[
            "template", "jobs", CHART, "--set", REQUIRED, "--set", values,
        ],
    )
}

/// Creates the token file of the volume `secrets`; returns the token.
fn create_token(secrets: &Path) -> String {
    fs::create_dir_all(secrets).unwrap();
    let mut command = cli::doyen("token create admin --permissions * --file");
    output(command.arg(secrets.join("tokens")))
        .trim()
        .to_owned()
}

#[test]
fn version_matches_the_program() {
    let chart = include_str!("../../../docs/deploy/helm/doyen/Chart.yaml");
    let line = format!("appVersion: \"{}\"", env!("CARGO_PKG_VERSION"));
    assert!(chart.lines().any(|found| found == line), "{chart}");
}

#[needs(Helm)]
#[test]
fn incomplete_or_unsafe_values_refused() {
    let home = tempfile::tempdir().unwrap();
    output(&mut helm(
        home.path(),
        &["lint", "--strict", CHART, "--set", REQUIRED],
    ));
    for (values, part) in [
        ("auth.tokenSecret.name=", "auth.allowAnonymous"),
        ("postgres.url=postgres://u:secret@db/d", "passwordSecret"),
        ("store=zookeeper", "zookeeper.connectionString"),
        ("store=embedded", "must be one of"),
        ("driverAccess=proxy", "must be one of"),
        ("binaryStore=volume", "volume.claimName"),
        ("allowedOrigins={jobs.example.org}", "does not match"),
        ("drivers.namespace=default", "choose another"),
        ("drivers.namespace=spark", "drivers.image"),
        (
            "drivers.namespace=spark,spark.master=yarn",
            "remove spark.master",
        ),
        (
            "networkPolicy.enabled=true,spark.master=yarn",
            "networkPolicy.workers",
        ),
        ("ingress.host=a,sparkUi.enabled=true", "ingress.sparkUiHost"),
        (
            "ingress.host=a,sparkUi.enabled=true,ingress.sparkUiHost=a",
            "must differ",
        ),
        ("httpRoute.host=a", "httpRoute.parentRefs"),
        (
            "httpRoute.host=a,httpRoute.parentRefs[0].name=a",
            "sectionName",
        ),
        (
            &format!("{BEHIND_GATEWAY},sparkUi.enabled=true"),
            "httpRoute.sparkUiHost",
        ),
        (
            &format!("{BEHIND_GATEWAY},tls.secretName=a"),
            "httpRoute.caConfigMapName",
        ),
        ("replicas=2", "'replicas' not allowed"),
    ] {
        let error = refusal(&mut template(home.path(), values));
        assert!(error.contains(part), "{values}: {error}");
    }
}

#[needs(Helm)]
#[test]
fn default_driver_access_is_omitted() {
    let home = tempfile::tempdir().unwrap();
    let render = |values| output(&mut template(home.path(), values));
    assert!(render("driverAccess=servers").contains(" doyen.driver-access = servers\n"));
    // `helm upgrade --reuse-values` from an older chart has no such value.
    for values in ["replicaCount=3", "driverAccess=direct", "driverAccess=null"] {
        assert!(!render(values).contains("driver-access"), "{values}");
    }
}

/// Argo CD renders every upgrade with `helm template`.
#[needs(Helm)]
#[test]
fn template_selects_no_defaults_by_itself() {
    let home = tempfile::tempdir().unwrap();
    let render = |values| output(&mut template(home.path(), values));
    for values in ["replicaCount=3", "defaults=null", "defaults=0.5"] {
        assert!(!render(values).contains("doyen.defaults"), "{values}");
    }
    let new = render("defaults=0.6");
    assert!(new.contains(NEW_DEFAULTS) && new.contains("doyen.spark-ui.port = 0\n"));
}

#[needs(Helm)]
#[test]
fn unsafe_values_are_warned() {
    let home = tempfile::tempdir().unwrap();
    let notes = |values: &str| {
        let mut install = helm(home.path(), &["install", "jobs", CHART, "--dry-run=client"]);
        output(install.args(["--set", REQUIRED, "--set", values]))
    };
    assert!(!notes(SAFE).contains("WARNING"));
    for (values, part) in [
        // As `helm upgrade --reuse-values` from an older chart has them.
        (
            "drivers=null,httpRoute=null,ingress=null,networkPolicy=null,openShift=null",
            "the pod's memory",
        ),
        (
            "spark.deployMode=cluster,driverAccess=servers",
            "the stores' passwords",
        ),
        ("rbac.create=true", "every Secret"),
        (
            &format!("{SAFE},drivers.existingNamespace=true"),
            "take over a node",
        ),
        (
            "auth.oidc.issuer=https://sso,auth.oidc.audience=a",
            "role-names-grant",
        ),
        ("drivers.namespace=a,drivers.image=a", "ask for a login"),
        (BEHIND_INGRESS, "set trustedProxies"),
        (BEHIND_GATEWAY, "set trustedProxies"),
    ] {
        assert!(notes(values).contains(part), "{values}");
    }
}

#[needs(Helm)]
#[test]
fn gateway_routes_and_authority() {
    let home = tempfile::tempdir().unwrap();
    let render = |values: &str| output(&mut template(home.path(), values));
    assert!(!render(BEHIND_INGRESS).contains("gateway.networking"));
    assert!(!render(BEHIND_GATEWAY).contains("BackendTLSPolicy"));
    let objects = render(&format!(
        "{BEHIND_GATEWAY},sparkUi.enabled=true,httpRoute.sparkUiHost=spark.example.org,\
         service.port=443,tls.secretName=http,httpRoute.caConfigMapName=ca"
    ));
    assert!(!objects.contains("kind: Ingress"));
    let route = r#"parentRefs: [{"name":"public","sectionName":"https"}]"#;
    let expected: [&[&str]; 4] = [
        &[
            route,
            r#"["jobs.example.org"]"#,
            "jobs-doyen, port: 443 ",
            "request: 0s",
        ],
        &[route, r#"["spark.example.org"]"#, "jobs-doyen, port: 8095 "],
        &[
            "BackendTLSPolicy",
            "hostname: jobs-doyen.default.svc\n",
            r#"name: "ca""#,
        ],
        &[
            r#""jobs.example.org","spark.example.org"]"#,
            r#"console-url = "https://jobs.example.org""#,
            r#"spark-ui.url = "https://spark.example.org""#,
        ],
    ];
    for parts in expected {
        let has_all = |object: &str| parts.iter().all(|part| object.contains(part));
        assert!(
            objects.split("\n---\n").any(has_all),
            "{parts:?}: {objects}"
        );
    }
}

#[needs(Helm)]
#[test]
fn container_values_are_merged() {
    let home = tempfile::tempdir().unwrap();
    let values = format!("{SAFE},drivers.podSpec.containers[0].workingDir=/w");
    let objects = output(&mut template(home.path(), &values));
    let line = "        workingDir: /w\n";
    assert_eq!(objects.matches(line).count(), 2);
    let usual = output(&mut template(home.path(), SAFE));
    assert_eq!(objects.replace(line, ""), usual);
}

#[needs(Helm)]
#[test]
fn no_fixed_ids_on_openshift() {
    let home = tempfile::tempdir().unwrap();
    for is_openshift in [false, true] {
        let values = format!("{SAFE},openShift={is_openshift}");
        let objects = output(&mut template(home.path(), &values));
        assert_eq!(objects.matches("runAsNonRoot: true").count(), 3);
        for key in ["runAsUser:", "runAsGroup:", "fsGroup:"] {
            assert_eq!(objects.contains(key), !is_openshift, "{key}");
        }
    }
}

#[needs(Helm)]
#[test]
fn probe_and_stop_times() {
    let home = tempfile::tempdir().unwrap();
    let render =
        |values, version| output(template(home.path(), values).args(["--kube-version", version]));
    let usual = render("probes=null,terminationGracePeriodSeconds=null", "1.30.0");
    let expected = usual
        .replace("timeoutSeconds: 5", "timeoutSeconds: 17")
        .replace("PeriodSeconds: 40", "PeriodSeconds: 90");
    let values = "probes.liveness.timeoutSeconds=17,terminationGracePeriodSeconds=90";
    assert_eq!(render(values, "1.30.0"), expected);
    for part in ["Seconds: 17", "Seconds: 90", "preStop: { sleep"] {
        assert!(expected.contains(part), "{part}: {expected}");
    }
    assert!(render(values, "1.29.0").contains("preStop: { exec"));
}

#[needs(Helm)]
#[test]
fn every_variant_passes_config_check() {
    let folder = tempfile::tempdir().unwrap();
    let secrets = folder.path().join("secrets");
    create_token(&secrets);
    let key = KeyPair::generate().unwrap();
    let names = ["*.jobs-doyen-peers.default.svc.cluster.local".to_owned()];
    let certificate = CertificateParams::new(names).unwrap().self_signed(&key);
    let certificate = certificate.unwrap();
    let keys = "[default]\naws_access_key_id = a\naws_secret_access_key = b\n";
    let available = [
        ("postgres-password", "secret".to_owned()),
        ("zookeeper-login", "doyen:secret".to_owned()),
        ("s3-credentials", keys.to_owned()),
        ("http.crt", certificate.pem()),
        ("http.key", key.serialize_pem()),
        ("cluster.crt", certificate.pem()),
        ("cluster.key", key.serialize_pem()),
        ("cluster-ca.crt", certificate.pem()),
    ];
    for (file, text) in &available {
        fs::write(secrets.join(file), text).unwrap();
    }
    for values in [
        SAFE,
        BEHIND_INGRESS,
        BEHIND_GATEWAY,
        "postgres.passwordSecret.name=db,tls.secretName=http,tls.clusterSecretName=peers",
        "store=zookeeper,zookeeper.connectionString=zk:2181,zookeeper.loginSecret.name=zk,\
         binaryStore=hdfs,hdfs.url=hdfs://namenode:8020/doyen",
        "binaryStore=s3,s3.url=s3://jobs/prod,s3.endpoint=https://s3.example.org,\
         s3.credentialsSecret.name=s3,connect.enabled=true",
        "binaryStore=volume,volume.claimName=shared,replicaCount=1,hostNames={jobs.example.org},\
         auth.oidc.issuer=https://sso.example.org,auth.oidc.audience=doyen",
        "spark.master=k8s://https://kubernetes.default.svc,spark.deployMode=cluster,\
         driverAccess=servers,\
         rbac.create=true,allowedOrigins={https://jobs.example.org},trustedProxies={10.42.0.5}",
    ] {
        let objects = output(&mut template(folder.path(), values));
        let (_, config) = objects.split_once("doyen.conf: |\n").unwrap();
        let (config, _) = config.split_once("\n---").unwrap();
        let ports = objects.matches("15002").count();
        assert_eq!(ports, 3 * values.matches("connect.enabled").count());
        for (file, _) in &available {
            let is_mounted = objects.contains(&format!("path: {file} }}"));
            assert_eq!(config.contains(file), is_mounted, "{values}: {file}");
        }
        let file = folder.path().join("doyen.conf");
        let config = config.replace("/etc/doyen/secrets", &secrets.display().to_string());
        let volume = folder.path().display().to_string();
        let config = config.replace("/var/lib/doyen-binaries", &volume);
        fs::write(&file, config.replace("/var/lib/doyen", &volume)).unwrap();
        let mut check = cli::doyen("config check --json --config");
        check.arg(file);
        assert_all_known(&output(check.env("POD_NAME", "jobs-doyen-0")));
    }
}

/// Runs Helm at the API server; returns its output.
fn release(kubernetes: &Kubernetes, home: &Path, arguments: &[&str]) -> String {
    let mut command = helm(home, arguments);
    let token = fs::read_to_string(kubernetes.token_file(ADMIN)).unwrap();
    let server = kubernetes.master().replace("k8s://", "");
    command
        .env("HELM_KUBEAPISERVER", server)
        .env("HELM_KUBETOKEN", token);
    output(command.env("HELM_KUBECAFILE", kubernetes.ca_file()))
}

/// The object `doyen` of a kind, in the namespace `default`.
async fn object(kubernetes: &Kubernetes, group: &str, kind: &str) -> Value {
    let path = format!("/{group}/namespaces/default/{kind}/doyen");
    kubernetes.call(Method::GET, &path, None).await.unwrap()
}

/// The first line of the release's configuration.
async fn defaults(kubernetes: &Kubernetes) -> String {
    let files = object(kubernetes, "api/v1", "configmaps").await;
    let config = files["data"]["doyen.conf"].as_str().unwrap();
    config.split_inclusive('\n').take(1).collect()
}

/// Creates a pod as the StatefulSet's controller would, under the strictest pod security level.
async fn assert_pod_is_admitted(kubernetes: &Kubernetes, set: &Value) {
    let labels =
        json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    let namespace = "/api/v1/namespaces/default";
    kubernetes
        .call(Method::PATCH, namespace, Some(&labels))
        .await
        .unwrap();
    let mut pod = set["spec"]["template"].clone();
    pod["metadata"]["name"] = json!("doyen-0");
    let name = &set["spec"]["volumeClaimTemplates"][0]["metadata"]["name"];
    let claim = json!({"name": name, "persistentVolumeClaim": {"claimName": "data-doyen-0"}});
    pod["spec"]["volumes"].as_array_mut().unwrap().push(claim);
    let pods = format!("{namespace}/pods");
    kubernetes
        .call(Method::POST, &pods, Some(&pod))
        .await
        .unwrap();
}

#[needs(Heavy, Postgres, Kubernetes, Helm)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn installs_and_runs_a_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let kubernetes = Kubernetes::start(folder.path(), &mut |_| ()).await.unwrap();
    let release = |arguments: &[&str]| release(&kubernetes, folder.path(), arguments);
    let values = format!("{REQUIRED},hostNames={{{INGRESS}}},allowedOrigins={{https://{INGRESS}}}");
    let notes = release(&["install", "doyen", CHART, "--set", &values]);
    assert!(notes.contains("http://doyen.default.svc:8090"), "{notes}");
    let set = object(&kubernetes, "apis/apps/v1", "statefulsets").await;
    let budget = object(&kubernetes, "apis/policy/v1", "poddisruptionbudgets").await;
    assert_eq!(budget["spec"]["selector"], set["spec"]["selector"]);
    assert_pod_is_admitted(&kubernetes, &set).await;
    let config = object(&kubernetes, "api/v1", "configmaps").await;

    assert!(defaults(&kubernetes).await.starts_with(NEW_DEFAULTS));

    let changes = "rbac.create=true,replicaCount=5,binaryStore=volume,volume.claimName=shared";
    release(&[
        "upgrade",
        "doyen",
        CHART,
        "--reuse-values",
        "--set",
        changes,
    ]);
    let upgraded = object(&kubernetes, "apis/apps/v1", "statefulsets").await;
    let annotations = "/spec/template/metadata/annotations";
    assert_ne!(upgraded.pointer(annotations), set.pointer(annotations));
    object(
        &kubernetes,
        "apis/rbac.authorization.k8s.io/v1",
        "rolebindings",
    )
    .await;
    assert!(defaults(&kubernetes).await.starts_with(NEW_DEFAULTS));
    // A release without the key, as those of older charts are.
    for more in [",defaults=0.5", ""] {
        release(&[
            "upgrade",
            "doyen",
            CHART,
            "--set",
            &format!("{values}{more}"),
        ]);
        assert!(!defaults(&kubernetes).await.contains("doyen.defaults"));
    }
    release(&["uninstall", "doyen"]);
    drop(kubernetes);
    assert_servers_run(&set, config["data"]["doyen.conf"].as_str().unwrap()).await;
}

/// Runs the pods of the StatefulSet as servers on loopback, with a real PostgreSQL.
async fn assert_servers_run(set: &Value, config: &str) {
    let postgres = Postgres::start().await.unwrap();
    let mut containers = Containers::prepare();
    let token = create_token(&containers.path("secrets"));
    let service = set["spec"]["serviceName"].as_str().unwrap();
    let places = [
        (
            format!(".{service}.default.svc.cluster.local"),
            String::new(),
        ),
        (
            "postgres://doyen@db/doyen".to_owned(),
            postgres.url(postgres.port),
        ),
    ];
    containers.start(
        config,
        "POD_NAME",
        ["doyen-0", "doyen-1", "doyen-2"],
        &places,
    );
    let anonymous = Client::new(containers.http[1]);
    let api = Api::new(anonymous.clone().authorized(&format!("Bearer {token}")));
    containers.assert_highly_available(&api).await;
    for (origin, status) in [(INGRESS, 200), ("other.example.org", 403)] {
        let call = Call::get("/livez");
        let reply = api.call(call.header("origin", format!("https://{origin}")));
        reply.await.unwrap().expect(&[status]).unwrap();
    }
    let anonymous = Api::new(anonymous);
    assert_eq!(anonymous.get("/jobs").await.unwrap().status, 401);
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        let probe = &set["spec"]["template"]["spec"]["containers"][0][probe];
        let reply = anonymous
            .get(probe["httpGet"]["path"].as_str().unwrap())
            .await;
        assert_eq!(reply.unwrap().status, 200, "{probe}");
    }
}
