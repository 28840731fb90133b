//! The Python client as a DB-API driver and a SQLAlchemy dialect, in another test's Spark.

use super::support::User;
use doyen_tests::cli::Background;
use doyen_tests::needs::Need;

/// Without a context, the queries run in the caller's own.
pub(crate) async fn driver_and_dialect_work(url: String, context: Option<&str>) {
    let python = Need::Clients.python();
    let user = User::new(&[url]);
    user.install_client(&python).await;
    for name in ["doyen_client_dbapi.py", "doyen_client_sqlalchemy.py"] {
        let mut script = user.script(&python, name);
        script.args(context);
        Background::new(script).end().await.ok();
    }
}
