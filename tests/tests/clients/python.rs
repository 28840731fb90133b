//! Doyen's Python client after `pip install`, and spark-jobserver's.

use super::support::User;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{Fixture, cluster_with, stop_clean};
use doyen_tests::jvm::JobApi;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;

#[needs(Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_client_call_works() {
    let python = Need::Clients.python();
    let cluster = cluster_with(1, "akka.http.server.parsing.max-content-length = 1m").await;
    let user = User::new(&[cluster.url(0)]);
    user.install_client(&python).await;
    let script = user.script(&python, "doyen_client_calls.py");
    Background::new(script).end().await.ok();
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Clients, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_runs_an_application() {
    let python = Need::Clients.python();
    let builder = Fixture::servers(1).python(Need::Spark.python());
    JobApi::install(find_doyen(), &Need::Spark.python()).unwrap();
    let mut cluster = builder.start().await;
    let user = User::new(&[cluster.url(0)]);
    user.install_client(&python).await;
    let script = user.script(&python, "doyen_client_application.py");
    Background::new(script).end().await.ok();
    cluster.stop_all().await.unwrap();
}

#[needs(Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_sjsclient_call_works() {
    let python = Need::Clients.python();
    // The client cannot choose the engine of an ad-hoc context.
    let cluster = cluster_with(1, "spark.context-settings.doyen.engine = process").await;
    let user = User::new(&[cluster.url(0)]);
    user.prepare().await;
    let script = user.script(&python, "sjsclient_calls.py");
    Background::new(script).end().await.ok();
    stop_clean(cluster, &["work"]).await;
}
