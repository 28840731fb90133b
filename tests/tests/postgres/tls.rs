//! TLS to PostgreSQL in every `sslmode`.

use super::{commit, reports, server};
use doyen::config::{ConfigErrors, Settings, StoreKind};
use doyen::store::postgres::PostgresStore;
use doyen_tests::certificates::Authority;
use doyen_tests::fixtures::SOON;
use doyen_tests::services::postgres::Postgres;
use doyen_tests::wait;

fn open(url: &str) -> Result<PostgresStore, ConfigErrors> {
    let overrides = [
        "doyen.store=postgres".to_owned(),
        format!("doyen.postgres.url={url:?}"),
    ];
    let (settings, _) = Settings::load_with(None, &overrides)?;
    match settings.store {
        StoreKind::Postgres(options) => Ok(PostgresStore::open(options)),
        other => panic!("{other:?}"),
    }
}

fn url(server: &Postgres, query: &str) -> String {
    format!("{}?{query}", server.url(server.port))
}

#[needs(Postgres)]
#[tokio::test]
async fn each_sslmode_checks_what_libpq_checks() {
    let mut server = server().await;
    commit(&open(&url(&server, "sslmode=prefer")).unwrap(), "plain").await;
    reports(
        &open(&url(&server, "sslmode=require")).unwrap(),
        "does not support TLS",
    )
    .await;

    let folder = tempfile::tempdir().unwrap();
    let [ours, other] = ["ours", "other"].map(|name| Authority::new(folder.path(), name).unwrap());
    let rules = "hostssl all doyen 127.0.0.1/32 trust\nhostssl all alice 127.0.0.1/32 cert\n";
    server.sql("CREATE ROLE alice LOGIN SUPERUSER").unwrap();
    server.use_tls(&ours, rules).await.unwrap();
    let good = ours.ca_file().display();
    let bad = other.ca_file().display();
    let alice = ours.issue("alice").unwrap();
    let certificate = alice.certificate_file.display();
    let key = alice.key_file.display();
    let port = server.port;
    // The certificate does not have this name.
    let renamed = |mode: &str| {
        format!(
            "host=elsewhere hostaddr=127.0.0.1 port={port} user=doyen dbname=postgres sslmode={mode} sslrootcert={good}"
        )
    };
    for (url, refusal) in [
        (server.url(port), None),
        (url(&server, "sslmode=allow"), None),
        (
            url(&server, "sslmode=require&options=-c%20work_mem%3D8MB"),
            None,
        ),
        (
            url(&server, &format!("sslmode=verify-full&sslrootcert={good}")),
            None,
        ),
        (
            url(
                &server,
                &format!("user=alice&sslcert={certificate}&sslkey={key}"),
            ),
            None,
        ),
        (renamed("verify-ca"), None),
        (renamed("verify-full"), Some("not valid for name")),
        (url(&server, "sslmode=disable"), Some("no encryption")),
        (
            url(&server, "user=alice&sslmode=require"),
            Some("client certificate"),
        ),
        (
            url(&server, &format!("sslmode=require&sslrootcert={bad}")),
            Some("UnknownIssuer"),
        ),
        (
            url(&server, &format!("sslmode=verify-ca&sslrootcert={bad}")),
            Some("UnknownIssuer"),
        ),
    ] {
        eprintln!("{url}");
        let store = open(&url).unwrap();
        match refusal {
            None => commit(&store, "secured").await,
            Some(words) => reports(&store, words).await,
        }
    }
    check_versions(&server).await;
}

async fn check_versions(server: &Postgres) {
    let query = "ssl_max_protocol_version=TLSv1.2&sslsni=0&target_session_attrs=primary\
        &gssencmode=disable&client_encoding=UTF8&keepalives_count=3&application_name=old";
    let store = open(&url(server, query)).unwrap();
    commit(&store, "old").await;
    let uses_it = "SELECT 1 / count(*) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)
        WHERE application_name = 'old' AND version = 'TLSv1.2'";
    wait::until("TLS 1.2", SOON, async || server.sql(uses_it))
        .await
        .unwrap();
}

#[test]
fn invalid_parameters_stop_the_start() {
    for (query, expected) in [
        ("sslmod=require", "`sslmod` is not a parameter"),
        ("passfile=/a", "doyen.postgres.password-file"),
        (
            "ssl_min_protocol_version=TLSv1.3&ssl_max_protocol_version=TLSv1.2",
            "at least the minimum",
        ),
        ("sslmode=sure", "sslmode must be"),
        (
            "sslmode=verify-ca&sslrootcert=/no/such.crt",
            "cannot read /no/such.crt",
        ),
        ("sslrootcert=ca.crt", "absolute path"),
        (
            "sslmode=require&sslrootcert=system",
            "needs sslmode=verify-full",
        ),
    ] {
        let error = open(&format!("postgres://doyen@127.0.0.1:1/doyen?{query}"))
            .err()
            .unwrap()
            .to_string();
        assert!(error.contains(expected), "{query}: {error}");
    }
}
