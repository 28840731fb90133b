//! The Python client's SQLAlchemy dialect, under SQLAlchemy's own tests and in Superset.

use super::SqlServers;
use doyen_tests::api::Query;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::stop_clean;
use doyen_tests::needs::Need;
use std::path::Path;
use std::time::Duration;

const SCRIPT_TIME_MAX: Duration = Duration::from_secs(3_600);

async fn passes(python: &Path, settings: Query<'_>, scripts: &[&str]) {
    let settings = [settings, &[("spark.driver.memory", "1g")]].concat();
    let site = SqlServers::start(Need::Spark.python(), 1, "", &settings).await;
    site.user.install_client(python).await;
    for name in scripts {
        let mut script = site.user.script(python, name);
        script.arg("sql");
        let ended = Background::new(script).end_within(SCRIPT_TIME_MAX).await;
        ended.ok();
    }
    site.stop().await;
}

#[needs(Heavy, Spark, Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_and_dialect_need_no_context() {
    let defaults = "doyen { defaults = \"0.6\", spark-ui.port = 0 }";
    let site = SqlServers::without_context(Need::Spark.python(), 1, defaults).await;
    let python = Need::Clients.python();
    site.user.install_client(&python).await;
    for name in ["dbapi", "sqlalchemy", "recipe"] {
        let script = site
            .user
            .script(&python, &format!("doyen_client_{name}.py"));
        let ended = Background::new(script).end_within(SCRIPT_TIME_MAX).await;
        ended.ok();
    }
    stop_clean(site.cluster, &["personal"]).await;
}

#[needs(Heavy, Spark, Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sqlalchemys_compliance_suite_passes() {
    let scripts = ["doyen_client_compliance.py"];
    passes(&Need::Clients.python(), &[], &scripts).await;
}

/// Superset's environment has SQLAlchemy 1.4.
#[needs(Heavy, Spark, Superset)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn superset_lists_queries_and_charts() {
    let scripts = ["doyen_client_sqlalchemy.py", "doyen_client_superset.py"];
    let hive = [("spark.session.hive.enabled", "true")];
    passes(&Need::Superset.python(), &hive, &scripts).await;
}
