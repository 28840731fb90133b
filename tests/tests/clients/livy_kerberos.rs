//! sparkmagic with a Kerberos login, for which it requires mutual authentication.

use super::livy_sessions::QUICK;
use super::support::User;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::Fixture;
use doyen_tests::needs::Need;
use doyen_tests::running::run;
use doyen_tests::services::kerberos::{self, Kerberos};
use doyen_tests::services::spark;
use std::process::Command;
use std::time::Duration;

#[needs(Heavy, Spark, Notebook, Kerberos, KerberosPython)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notebook_logs_in_with_ticket() {
    let kerberos = Kerberos::start(&mut |_| ()).await.unwrap();
    let builder = Fixture::servers(1)
        .spark(&Need::Spark.python())
        .settings(format!("{QUICK}doyen.access.users.alice = [jobs]\n"));
    let (builder, _) = kerberos.require_logins(builder).unwrap();
    let server = builder.start_first().await;
    let port = server.server(0).http_address().port();

    let keytab = kerberos.keytab("alice", Duration::from_secs(3600)).unwrap();
    let python = kerberos::python(&mut |_| ()).unwrap();
    let ask = "import sysconfig; print(sysconfig.get_path('purelib'))";
    let sparkmagic = run(Command::new(Need::Notebook.python()).args(["-c", ask])).unwrap();
    let user = User::new(&[]);
    user.write(
        "config.json",
        r#"{"livy_session_startup_timeout_seconds": 300}"#,
    );
    let mut command = user.script(&python, "notebook_kerberos.py");
    command
        .env("PYTHONPATH", sparkmagic.trim())
        .env("NO_PROXY", "*")
        .env("KRB5_CONFIG", kerberos.config())
        .env("KRB5CCNAME", kerberos.ticket("alice", &keytab).unwrap())
        .arg(format!("http://localhost:{port}"))
        .arg(spark::home(&Need::Spark.python()).unwrap());
    Background::new(command).end().await.ok();
    let line = server.last_audited();
    let fields = ["user", "method", "outcome"].map(|name| &line[name]);
    assert_eq!(fields, ["alice", "DELETE", "ok"], "{line}");
}
