//! While no name server answers, a password goes to an old address only if TLS verifies the host.

use super::FIRST;
use super::list::{Connection, Target};
use doyen::store::postgres::{PlainConnection, PostgresOptions, tls};
use doyen::store::zookeeper::{Login, Scheme, ZooKeeperOptions};
use doyen_core::records::layout::cluster_key;
use doyen_support::net::dial::{PASSWORD_ADDRESS_AGE_MAX, SITE_NAMES};
use doyen_tests::fixtures::{Fixture, SOON};
use doyen_tests::http::Call;
use doyen_tests::services::names::{HangingPeer, NameServer};
use doyen_tests::wait;
use std::time::Duration;
use tokio::time::sleep;

async fn postgres(url: &str) -> String {
    let options = PostgresOptions {
        config: tls::parse_with(url, str::parse::<tokio_postgres::Config>).unwrap(),
        password_file: None,
        store_call: SOON,
    };
    PlainConnection::open(&options)
        .await
        .err()
        .unwrap()
        .to_string()
}

async fn check_stores() {
    let known = (PASSWORD_ADDRESS_AGE_MAX * 2, vec![(FIRST, 0).into()]);
    SITE_NAMES.adopt([("store.test".to_owned(), known)].into());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "a:a").unwrap();
    let mut zookeeper = ZooKeeperOptions::new("store.test:1", "a");
    zookeeper.login = Some(Login::Password {
        scheme: Scheme::Digest,
        file: file.path().into(),
    });
    let refused = zookeeper.read_once(&cluster_key()).await.unwrap_err();
    assert!(refused.to_string().contains("the look-up of"), "{refused}");
    for (url, step) in [
        ("a:a@store.test:1/a?sslmode=require", "the look-up of"),
        ("a:a@store.test:1/a?sslrootcert=system", "connecting failed"),
        ("a@store.test:1/a", "connecting failed"),
    ] {
        let error = postgres(&format!("postgres://{url}")).await;
        assert!(error.contains(step), "{url}: {error}");
    }
}

/// A server that knows its provider's address.
async fn after_a_login(provider: Connection, port: u16) -> Fixture {
    let target = Target {
        host: "login.test".to_owned(),
        port,
        has_tls: false,
    };
    provider.fail(&target).await.1.unwrap()
}

async fn check_login((site, port): (Fixture, u16)) {
    let stranger = HangingPeer::at((FIRST, port).into());
    let call = Call::get("/contexts").header("authorization", "Basic YTph");
    let reply = site.api(0).call(call).await.unwrap();
    reply.expect(&[503]).unwrap();
    assert_eq!(stranger.into_requests(), 0);
    let logged = wait::until("the reason", SOON, async || {
        let logs = site.logs(30);
        let is_reason = |line: &str| line.contains("with 503") && line.contains("the look-up of");
        logs.lines().any(is_reason).then_some(()).ok_or(logs)
    });
    logged.await.unwrap();
}

#[needs(Heavy, Mounts)]
#[tokio::test]
async fn old_address_gets_no_password() {
    let Some(names) = NameServer::isolate() else {
        return; // Not a skip: it has run in its own namespaces
    };
    names.set("login.test", &[FIRST]);
    let ldap = (after_a_login(Connection::Ldap, 389).await, 389);
    let keycloak = (after_a_login(Connection::Keycloak, 80).await, 80);
    names.silence_all(true);
    let logins = async {
        for (site, age) in [(ldap, Duration::ZERO), (keycloak, PASSWORD_ADDRESS_AGE_MAX)] {
            sleep(age + Duration::from_secs(5)).await;
            check_login(site).await;
        }
    };
    tokio::join!(logins, check_stores());
}
