//! A PostgreSQL or PgBouncer that has no connection left for a driver, or refuses its password.

use super::{STORE_CALL, open, reports, server};
use crate::health::{assert_gone, assert_named};
use doyen_support::health::Cause;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, SOON, create_spark_context as create, stop_clean};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::wait;

const PROCESS: &[(&str, &str)] = &[("doyen.engine", "process")];
const PATIENT: &str =
    "doyen.times { store-timeout = 10s, downing-delay = 30s, rebootstrap-after = 60s }\n";

/// The URL of a user whom limits apply to, unlike a superuser.
pub(super) fn ordinary_user(server: &Postgres) -> String {
    server
        .sql("CREATE ROLE site LOGIN; GRANT CREATE ON SCHEMA public TO site")
        .unwrap();
    server.url(server.port).replace("doyen@", "site@")
}

pub(super) async fn site(url: &str, servers: usize) -> Fixture {
    Fixture::servers(servers).postgres(url).start().await
}

async fn expect_warning(api: &Api, words: &str, is_expected: bool) {
    let shown = wait::until(words, SOON, async || {
        let ready = api.get("/readyz").await.unwrap();
        let warnings = ready.json()["warnings"].to_string();
        let is_right = ready.status == 200 && warnings.contains(words) == is_expected;
        is_right.then_some(()).ok_or(warnings)
    });
    shown.await.unwrap();
}

async fn expect_refusal(api: &Api, cause: &str) {
    let refused = api.create_context("refused", PROCESS).await.unwrap();
    let text = refused.expect(&[500]).unwrap().json().to_string();
    for words in ["no connection left", cause, "doyen.driver-access = servers"] {
        assert!(text.contains(words), "{text}");
    }
    expect_warning(api, cause, true).await;
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_and_database_limits_named() {
    let server = server().await;
    let cluster = site(&ordinary_user(&server), 1).await;
    let api = cluster.api(0);
    let limit = |object: &str, count: i32| {
        let statement = format!("ALTER {object} CONNECTION LIMIT {count}");
        server.sql(&statement).unwrap();
    };
    // This driver is launched before a probe has seen the limit.
    limit("ROLE site", 1);
    expect_refusal(&api, "for role").await;
    let exhausted = doyen_support::health::Cause::NoConnectionLeft;
    crate::health::assert_named(&cluster, 0, exhausted, "for role").await;
    limit("DATABASE postgres", 1);
    limit("ROLE site", -1);
    expect_warning(&api, "for database", true).await;
    expect_refusal(&api, "for database").await;
    limit("DATABASE postgres", -1);
    expect_warning(&api, "no connection left", false).await;
    create(&api, "next", PROCESS, SOON).await.unwrap();
    stop_clean(cluster, &["next"]).await;
}

/// Creates the one context that the store has room for, and then one more.
async fn overfill(cluster: Fixture, cause: &str) {
    let api = cluster.api(cluster.len() - 1);
    create(&api, "last", PROCESS, SOON).await.unwrap();
    expect_refusal(&api, cause).await;
    let deleted = api.delete_context("last").await.unwrap();
    deleted.expect(&[200, 202]).unwrap();
    expect_warning(&api, cause, false).await;
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn max_connections_is_named() {
    let mut server = server().await;
    // Three are reserved for superusers.
    server.set_max_connections(7).await.unwrap();
    overfill(site(&ordinary_user(&server), 3).await, "max_connections").await;
}

#[needs(Heavy, Postgres, PgBouncer)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limits_of_pgbouncer_are_named() {
    for limit in ["default_pool_size", "max_client_conn"] {
        let server = server().await;
        let line = format!("{limit} = 2");
        let (_pooler, port) = server.pgbouncer_with("session", &line).await.unwrap();
        overfill(site(&server.url(port), 1).await, limit).await;
    }
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_binary_store_only_warns() {
    let server = server().await;
    let url = ordinary_user(&server);
    let builder = Fixture::servers(1).settings(format!(
        "doyen {{ binary-store = postgres, postgres.url = \"{url}\" }}\n"
    ));
    server.sql("ALTER ROLE site CONNECTION LIMIT 1").unwrap();
    let cluster = builder.start().await;
    let api = cluster.api(0);
    expect_warning(&api, "no connection left", true).await;
    create(&api, "next", PROCESS, SOON).await.unwrap();
    server.sql("ALTER ROLE site CONNECTION LIMIT -1").unwrap();
    stop_clean(cluster, &["next"]).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_password_is_named() {
    let server = server().await;
    server.set_password("site", "old").unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "old").unwrap();
    let settings = format!("doyen.postgres.password-file = {:?}\n", file.path());
    let builder = Fixture::servers(1)
        .postgres(&server.url(server.port).replace("doyen@", "site@"))
        .settings(settings);
    // A slow machine must not cost the server its connection.
    let cluster = builder.settings(PATIENT).start().await;
    let api = cluster.api(0);
    server.set_password("site", "new").unwrap();
    let remedy = "doyen.postgres.password-file";
    assert_named(&cluster, 0, Cause::LoginRefused, remedy).await;
    let refused = api.create_context("refused", PROCESS).await.unwrap();
    let text = refused.expect(&[500]).unwrap().json().to_string();
    assert!(text.contains(remedy), "{text}");
    std::fs::write(&file, "new").unwrap();
    create(&api, "next", PROCESS, SOON).await.unwrap();
    assert_gone(&cluster, 0, Cause::LoginRefused).await;
    stop_clean(cluster, &["next"]).await;
}

#[needs(Postgres, PgBouncer)]
#[tokio::test]
async fn pgbouncer_password_errors_are_named() {
    let server = server().await;
    let (_pooler, port) = server
        .pgbouncer_with("session", "auth_type = md5")
        .await
        .unwrap();
    for login in ["doyen:wrong@", "doyen@"] {
        let store = open(&server.url(port).replace("doyen@", login), STORE_CALL);
        reports(&store, "doyen.postgres.password-file").await;
    }
}
