//! The outgoing connections, and how a test makes each one.

use super::FIRST;
use doyen::storage::binaries::hdfs::{self, HdfsOptions};
use doyen::store::zookeeper::{Tls, ZooKeeperOptions};
use doyen_core::identity::{Address, ClusterId, ContextId, Incarnation};
use doyen_core::jobs::relay::AttemptId;
use doyen_core::records::cluster::Secret;
use doyen_core::records::context::IntentNumber;
use doyen_core::records::layout::cluster_key;
use doyen_runtime::transport::attempts::{AttemptCredential, StoreDialler};
use doyen_support::net::dial::Step;
use doyen_support::net::download::download;
use doyen_support::net::tls::cluster::ClusterTlsSettings;
use doyen_support::net::tls::source::Trust;
use doyen_support::net::tunnel::{self, Purpose, TunnelKey};
use doyen_tests::certificates::Authority;
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, prepare_process_context};
use doyen_tests::http::Call;
use doyen_tests::program::root;
use doyen_tests::{cli, wait};
use serde_json::json;
use std::fs;
use std::path::Path;
use tokio::process::Command;

macro_rules! connections {
    ($($name:ident)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Connection { $($name),* }

        impl Connection {
            pub(super) const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

connections! {
    ClusterPort DriverPort ZooKeeper Postgres Hdfs S3 Standalone Yarn Kubernetes Ldap Keycloak
    Callback JobFile Download Doctor Import CommandLine Python
}

pub(super) struct Target {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) has_tls: bool,
}

impl Target {
    fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    fn url(&self, scheme: &str) -> String {
        let secure = if self.has_tls { "s" } else { "" };
        format!("{scheme}{secure}://{}", self.address())
    }
}

impl Connection {
    pub(super) const fn is_tested_at(self, step: Step) -> bool {
        match step {
            Step::LookUp => !matches!(self, Self::DriverPort),
            Step::Connect => true,
            // These have no TLS, or do not begin with it.
            Step::Tls => !matches!(
                self,
                Self::DriverPort | Self::Postgres | Self::Hdfs | Self::Standalone
            ),
            // It waits for five minutes.
            Step::Response => !matches!(self, Self::Import),
        }
    }

    /// The message of one attempt, and the server that has made it, which still runs.
    pub(super) async fn fail(self, target: &Target) -> (String, Option<Fixture>) {
        let folder = tempfile::tempdir().unwrap();
        let address = target.address();
        let url = target.url("http");
        let message = match self {
            Self::Ldap | Self::Keycloak => return log_in(self, target).await,
            Self::Callback | Self::JobFile => return run_job(self, target).await,
            Self::ClusterPort => cluster_port(target, folder.path()).await,
            Self::DriverPort => {
                let key =
                    TunnelKey::derive(&Secret("a".into()), &ContextId::new("a"), Incarnation(1));
                let opened = tunnel::dial((FIRST, target.port).into(), &key, None, Purpose::Ui);
                opened.await.err().unwrap().to_string()
            }
            Self::ZooKeeper => {
                let ca = Authority::new(folder.path(), "a").unwrap().ca_file().into();
                let mut options = ZooKeeperOptions::new(&address, "a");
                options.tls = target.has_tls.then_some(Tls { ca, identity: None });
                options
                    .read_once(&cluster_key())
                    .await
                    .unwrap_err()
                    .to_string()
            }
            Self::Postgres => {
                let url =
                    format!("doyen.postgres.url = \"postgres://a@{address}/a?sslmode=disable\"");
                doctor("store", &format!("doyen.store = postgres\n{url}"), &[]).await
            }
            Self::Hdfs => hdfs::ask(HdfsOptions::new(&format!("hdfs://{address}/a")))
                .await
                .unwrap_err(),
            Self::S3 => {
                let keys = folder.path().join("keys");
                fs::write(
                    &keys,
                    "[default]\naws_access_key_id=a\naws_secret_access_key=a",
                )
                .unwrap();
                let settings =
                    format!("url = \"s3://jobs\", endpoint = {url:?}, credentials-file = {keys:?}");
                doctor("binaries", &format!("doyen.s3 {{ {settings} }}"), &[]).await
            }
            Self::Standalone => manager(&format!("spark://{address}"), target, folder.path()).await,
            Self::Yarn => manager("yarn", target, folder.path()).await,
            Self::Kubernetes => manager(&format!("k8s://{url}"), target, folder.path()).await,
            Self::Download => download(&url.parse().unwrap())
                .await
                .unwrap_err()
                .to_string(),
            Self::Doctor => doctor("server", "", &["--url", &url]).await,
            Self::Import => {
                let site = server("").await;
                output(Command::from(site.doyen("import")).args(["--from-url", &url])).await
            }
            Self::CommandLine => output(Command::from(cli::doyen("members --url")).arg(&url)).await,
            Self::Python => python(&url).await,
        };
        (message, None)
    }
}

/// Without Spark.
async fn server(settings: &str) -> Fixture {
    Fixture::servers(1).settings(settings).start().await
}

async fn output(command: &mut Command) -> String {
    let output = command.kill_on_drop(true).output().await.unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// The exception, without the traceback.
async fn python(url: &str) -> String {
    let script = format!("import doyen_client as d; d.Client({url:?}, retry_for=0).contexts()");
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", root().join("server/clients/python"));
    let traceback = output(python.args(["-Bc", &script])).await;
    traceback.lines().last().unwrap().to_owned()
}

/// The lines of one check.
pub(crate) async fn doctor(check: &str, settings: &str, flags: &[&str]) -> String {
    let site = Fixture::servers(1).settings(settings).prepare();
    let mut doctor = Command::from(site.doyen("doctor"));
    let report = output(doctor.args(flags)).await;
    let is_wanted = |line: &&str| line.split_whitespace().nth(1) == Some(check);
    report.lines().filter(is_wanted).collect()
}

/// Members, heartbeats and drivers all dial in this way.
async fn cluster_port(target: &Target, folder: &Path) -> String {
    let tls = ClusterTlsSettings {
        identity: None,
        trust: Trust::Pem(Authority::new(folder, "a").unwrap().ca_file().into()),
        is_required: true,
    };
    let attempt = AttemptId::new(ContextId::new("a"), IntentNumber(1), Incarnation(1));
    let credential = AttemptCredential::new(ClusterId::new("a"), attempt, Secret("a".into()));
    let tls = target.has_tls.then(|| tls.open().unwrap());
    let dialler = StoreDialler::new("site".to_owned(), credential, tls);
    let dialled = dialler.dial(&Address::new(&target.host, target.port)).await;
    dialled.err().unwrap().to_string()
}

async fn manager(master: &str, target: &Target, folder: &Path) -> String {
    let policy = if target.has_tls {
        "HTTPS_ONLY"
    } else {
        "HTTP_ONLY"
    };
    let properties = [
        ("spark.master.ui.port", target.port.to_string()),
        ("spark.hadoop.yarn.http.policy", policy.to_owned()),
        (
            "spark.hadoop.yarn.resourcemanager.webapp.address",
            target.address(),
        ),
        (
            "spark.hadoop.yarn.resourcemanager.webapp.https.address",
            target.address(),
        ),
        (
            "spark.kubernetes.authenticate.submission.oauthToken",
            "a".to_owned(),
        ),
    ];
    let properties = properties.map(|(key, value)| (key.to_owned(), value));
    let policy = Default::default();
    let listed = doyen_engine::managers::list_once(&policy, master, properties.into(), folder);
    format!("{:#}", listed.await.unwrap_err())
}

/// Keycloak stands for OIDC and single sign-on, which have the same client.
async fn log_in(connection: Connection, target: &Target) -> (String, Option<Fixture>) {
    let mut site = Fixture::servers(1).prepare();
    let config = &site.server(0).config;
    let file = config.with_file_name("shiro.ini");
    let realm = "[main]\nr = org.apache.shiro.realm.ldap.JndiLdapRealm\nr.contextFactory.url";
    fs::write(&file, format!("{realm} = {}\n", target.url("ldap"))).unwrap();
    let provider = match connection {
        Connection::Ldap => format!("ShiroAccessControl, shiro.config.path = {file:?}"),
        _ => format!(
            "KeycloakAccessControl, keycloak {{ authServerUrl = {:?}, realmName = a, client = a }}",
            target.url("http")
        ),
    };
    let access = format!("\naccess-control {{ provider = spark.jobserver.auth.{provider} }}");
    fs::write(config, fs::read_to_string(config).unwrap() + &access).unwrap();
    site.start_server(0).unwrap();
    let api = site.api(0);
    let ready = wait::until("readiness", SOON, async || api.ready().await).await;
    ready.unwrap_or_else(|error| panic!("{error:#}\n{}", site.logs(30)));
    let call = Call::get("/contexts").header("authorization", "Basic YTph");
    api.call(call).await.unwrap().expect(&[503]).unwrap();
    let logged = wait::until("the reason", SOON, async || {
        let logs = site.logs(30);
        let line = logs
            .lines()
            .find(|line| line.contains(&target.host) && line.contains("failed:"));
        line.map(str::to_owned).ok_or_else(|| logs.clone())
    });
    (logged.await.unwrap(), Some(site))
}

async fn run_job(connection: Connection, target: &Target) -> (String, Option<Fixture>) {
    let hosts = format!("allowed-hosts = [{:?}]", target.address());
    let site = server(&format!("doyen.callbacks {{ max-attempts = 1, {hosts} }}")).await;
    let api = site.api(0);
    prepare_process_context(&api).await.unwrap();
    let url = format!("{}/a", target.url("http"));
    let mut query = vec![("context", CONTEXT), ("mainClass", "quick")];
    let field = if connection == Connection::Callback {
        query.extend([("cp", "quick"), ("callbackUrl", &url)]);
        "/callback/lastError"
    } else {
        query.push(("cp", &url));
        "/result/message"
    };
    let reply = api.submit(&query, &json!({})).await.unwrap();
    let Some(job) = reply.json()["jobId"].as_str().map(str::to_owned) else {
        return (reply.text(), Some(site));
    };
    let failed = wait::until("the failure", SOON, async || {
        let report = api.job(&job).await.unwrap();
        let message = report.pointer(field).and_then(|message| message.as_str());
        message.map(str::to_owned).ok_or_else(|| report.to_string())
    });
    (failed.await.unwrap(), Some(site))
}
