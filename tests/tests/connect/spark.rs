//! The unmodified clients of Spark 3.5 and 4.1, on real contexts. `client.py` has the users' side.

use super::{cluster_tls, logged_port, metric, start_servers};
use crate::cluster_mode::support::options as in_cluster_mode;
use doyen_tests::api::Query;
use doyen_tests::certificates::Authority;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, Fixture, TokenFile, create_spark_context, stop_clean};
use doyen_tests::hosts::Host;
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::running::{ChildProcess, Fault, send};
use doyen_tests::services::haproxy::HaProxy;
use doyen_tests::services::spark::Standalone;
use doyen_tests::{jvm, leftovers, ports, wait};
use serde_json::json;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// A JVM and a Spark session on the busiest machine.
const SOON: Duration = Duration::from_secs(300);
const CONTEXT: &str = "shared";
const RESPONSE_BYTES: &str = "doyen_connect_bytes_total{direction=\"response\"}";

/// Its tasks must not get the artifacts of sessions, which have equal names and other contents.
const JOB: &str = "\
class Job:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        return context.table('global_temp.shared').count()
";

/// `client.py` while it runs.
struct Users {
    process: ChildProcess,
    folder: PathBuf,
}

impl Users {
    /// Alice owns the context, and Bob may use everybody's. `url` takes a token.
    fn command(
        python: &Path,
        folder: &Path,
        tokens: &TokenFile,
        url: impl Fn(Option<&str>) -> String,
    ) -> Command {
        let alice = url(Some(&tokens.add("alice", &["spark-connect"])));
        let bob = url(Some(&tokens.add("bob", &["spark-connect", "all-users"])));
        let urls = json!({
            "alice": format!("{alice};context={CONTEXT}"),
            "bob": format!("{bob};context={CONTEXT}"),
            "stranger": format!("{};context={CONTEXT}", url(None)),
            "lost": format!("{alice};context=lost"),
        });
        let mut command = Command::new(python);
        command.arg(root().join("tests/tests/connect/client.py"));
        command.arg(folder).arg(urls.to_string());
        command.env("no_grpc_proxy", "localhost,127.0.0.1");
        command
    }

    fn start(command: Command, folder: &Path) -> Self {
        Self {
            process: ChildProcess::start(command, folder, "client").unwrap(),
            folder: folder.to_owned(),
        }
    }

    /// Waits for the script's pause at this step, acts, and lets it go on.
    async fn at<T>(&mut self, step: &str, act: impl Future<Output = T>) -> T {
        let file = self.folder.join(step);
        let reached = wait::until(step, SOON, async || {
            let ended = self.process.ended().unwrap();
            assert_eq!(ended, None, "{}", self.process.stderr());
            file.exists().then_some(()).ok_or(self.process.stderr())
        });
        reached.await.unwrap();
        let outcome = act.await;
        fs::remove_file(file).unwrap();
        outcome
    }

    /// The steps that every test has.
    async fn use_the_context(&mut self, cluster: &Cluster) {
        let file = self.folder.join("port");
        let send_port = async {
            let port = logged_port(cluster, CONTEXT, "Spark Connect listens on").await;
            fs::write(file, port.to_string()).unwrap();
        };
        self.at("direct", send_port).await;
        let run_job = async {
            let api = cluster.api(0);
            let config = json!({});
            api.upload("job", "text/x-python", JOB).await.unwrap();
            let job = api.start_job(CONTEXT, "job", "job.Job", &config).await;
            api.wait_job(&job.unwrap(), "FINISHED", SOON).await.unwrap()
        };
        assert_eq!(self.at("job", run_job).await["result"], 7);
    }

    async fn succeed(mut self) {
        let status = self.process.wait(SOON).await.unwrap();
        assert!(status.success(), "{}", self.process.stderr());
    }
}

/// Servers with logins, and Alice's context.
async fn start(
    builder: Builder,
    tokens: &TokenFile,
    settings: Query<'_>,
) -> (Fixture, Vec<SocketAddr>) {
    jvm::install_connect(find_doyen(), builder.options().python.as_ref().unwrap()).unwrap();
    let builder = builder
        .settings(tokens.settings())
        .bearer(&tokens.add("alice", &["*"]));
    let (cluster, gateways) = start_servers(builder).await;
    let api = cluster.api(0);
    let created = create_spark_context(&api, CONTEXT, settings, SOON);
    created.await.unwrap();
    (cluster, gateways)
}

async fn behind_haproxy(python: PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let tokens = TokenFile::new();
    let builder = Fixture::servers(2).python(&python);
    let settings = [
        ("context-init-timeout", "300s"),
        ("launcher.spark.driver.supervise", "true"),
        ("spark.connect.grpc.maxInboundMessageSize", "2m"),
        ("spark.driver.extraJavaOptions", "-XX:TieredStopAtLevel=1"),
    ];
    let (mut cluster, gateways) = start(builder, &tokens, &settings).await;
    let address = SocketAddr::from(([127, 0, 0, 1], ports::free(1).unwrap()[0]));
    let servers = [0, 1].map(|index| (gateways[index], cluster.server(index).http));
    let proxy = HaProxy::start_for_connect(address, &servers, folder.path()).await;
    let _proxy = proxy.unwrap();
    let mut command = Users::command(&python, folder.path(), &tokens, |token| match token {
        Some(token) => format!("sc://{address}/;authorization=Bearer%20{token}"),
        None => format!("sc://{address}/;user_agent=stranger"),
    });
    command.arg("failover");
    let mut users = Users::start(command, folder.path());
    users.use_the_context(&cluster).await;

    users.at("result", async {}).await;
    let in_use = wait::until("a part of the result has passed", SOON, async || {
        for server in 0..2 {
            if metric(&cluster, server, RESPONSE_BYTES).await > 10_000_000 {
                return Ok(server);
            }
        }
        Err(users.process.stderr())
    });
    let in_use = in_use.await.unwrap();
    cluster.kill(in_use).await.unwrap();
    fs::write(folder.path().join("killed"), "").unwrap();

    let restart = async {
        let rest = metric(&cluster, 1 - in_use, RESPONSE_BYTES).await;
        assert!(rest > 40_000_000, "{rest}");
        cluster.start_server(in_use).unwrap();
        cluster.wait_up(&[0, 1]).await.unwrap();
        let mut processes = leftovers::of_folder(cluster.path()).into_iter();
        let jvm = processes.find(|process| process.command.contains("doyen.host.Main"));
        send(jvm.unwrap().pid, Fault::Kill).unwrap();
    };
    users.at("restart", restart).await;
    users.succeed().await;
    stop_clean(cluster, &[CONTEXT]).await;
}

async fn on_a_worker_with_tls(python: PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let tokens = TokenFile::new();
    let spark = Standalone::start(&python, &Host::local(), folder.path()).await;
    let spark = spark.unwrap();
    let url = spark.address();
    let ports = spark.master.ports;
    let builder = in_cluster_mode(&python, 1, url, ports, folder.path());
    let authority = Authority::new(folder.path(), "ca").unwrap();
    let builder = builder
        .settings(cluster_tls(&authority))
        .settings(authority.issue("server").unwrap().https_settings())
        .trusting(authority.ca_file());
    let (cluster, gateways) = start(builder, &tokens, &[]).await;
    let mut command = Users::command(&python, folder.path(), &tokens, |token| {
        let login = token.map(|token| format!(";token={token}"));
        format!(
            "sc://{}/;use_ssl=true{}",
            gateways[0],
            login.unwrap_or_default()
        )
    });
    command.env("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", authority.ca_file());
    let mut users = Users::start(command, folder.path());
    users.use_the_context(&cluster).await;
    users.succeed().await;
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Heavy, Connect, HaProxy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_3_survives_failover() {
    behind_haproxy(Need::Connect.python()).await;
}

#[needs(Connect4, HaProxy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_4_survives_failover() {
    behind_haproxy(Need::Connect4.python()).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_3_cluster_mode_tls() {
    on_a_worker_with_tls(Need::Connect.python()).await;
}

#[needs(Connect4)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_4_cluster_mode_tls() {
    on_a_worker_with_tls(Need::Connect4.python()).await;
}
