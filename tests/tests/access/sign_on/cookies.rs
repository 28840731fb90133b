//! Where the tokens of a login are kept.

use super::{COOKIE_BYTES_MAX, SignOnServers};
use doyen::store::embedded::EmbeddedStore;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::store::encode;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Snapshot, Transaction, TransactionId,
};
use doyen_runtime::store::MetaDataDao;
use doyen_tests::fixtures::SOON;
use doyen_tests::program::{Release, find_doyen};
use doyen_tests::services::openid::{Provider, Vendor};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::wait;
use futures_util::future::join_all;
use serde_json::json;

/// It moves once all servers can read it there, and then outlasts its server.
#[needs(Heavy, Release0_4_0)]
#[tokio::test]
async fn login_moves_into_the_store() {
    let mut site = SignOnServers::prepare(2);
    let provider = Provider::start(Vendor::Entra, &site.url(0, "")).await;
    let config = site.server.server(0).config.clone();
    let without_sign_on = std::fs::read(&config).unwrap();
    let released = Release::V0_4_0.program().unwrap();
    site.server.server_mut(1).program = released.clone();
    site.configure(0, &provider.settings());
    site.start_servers(&[0, 1]).await;
    provider.set_groups(90);
    let mut agent = site.log_in().await;
    let whole = agent.clone();
    assert!(whole.cookies().contains("doyen-login-2="));

    site.server.stop(1).await.unwrap();
    site.server.server_mut(1).program = find_doyen().to_owned();
    site.configure(1, &provider.settings());
    site.start_servers(&[1]).await;
    assert_eq!(site.status(1, &whole).await, 200);
    let small = wait::until("a small cookie", SOON, async || {
        assert_eq!(site.renew(0, &mut agent).await, 200);
        let bytes = agent.cookies().len();
        (bytes < COOKIE_BYTES_MAX).then_some(()).ok_or(bytes)
    });
    small.await.unwrap();

    site.server.stop(0).await.unwrap();
    std::fs::write(&config, without_sign_on).unwrap();
    site.server.server_mut(0).program = released;
    site.start_servers(&[0]).await;
    assert_eq!(site.renew(1, &mut agent).await, 200);
    assert!(agent.cookies().len() < COOKIE_BYTES_MAX, "it stays there");
    assert_eq!(site.status(1, &agent).await, 200);
    agent.post(&site.url(1, "/console/logout"), "").await;
    assert_eq!(site.status(1, &whole).await, 401);
}

#[tokio::test]
async fn concurrent_renewals_reuse_no_token() {
    let mut site = SignOnServers::prepare(2);
    let provider = Provider::start(Vendor::Entra, &site.url(0, "")).await;
    (0..2).for_each(|index| site.configure(index, &provider.settings()));
    site.start_servers(&[0, 1]).await;
    let stored = wait::until("a stored login", SOON, async || {
        let agent = site.log_in().await;
        let bytes = agent.cookies().len();
        (bytes < COOKIE_BYTES_MAX).then_some(agent).ok_or(bytes)
    });
    let agent = stored.await.unwrap();
    let failure = (Some("server_error"), 502);
    for (error, status) in [(None, 200), failure, (None, 200)] {
        provider.change(|mock| mock.token_error = error);
        let tabs = [0, 1, 0, 1].map(async |index| site.renew(index, &mut agent.clone()).await);
        assert_eq!(join_all(tabs).await, [status; 4]);
    }
}

async fn read(store: &EmbeddedStore, key: &Key) -> Snapshot {
    let read = wait::until("a read", SOON, async || {
        match store.read(Query::keys([key.clone()])).await {
            ReadOutcome::Snapshot(found) => Ok(found),
            ReadOutcome::Failed { reason } => Err(reason),
        }
    });
    read.await.unwrap()
}

#[needs(Heavy)]
#[tokio::test]
async fn stored_logins_have_limits() {
    let (mut site, provider) = SignOnServers::start(Vendor::Entra, "").await;
    let first = site.log_in().await;
    let second = site.log_in().await;
    for _ in 0..15 {
        site.log_in().await;
    }
    assert_eq!(site.status(0, &first).await, 401);
    provider.change(|mock| mock.access_token = json!({"large": "x".repeat(100_000)}));
    assert!(
        site.try_login()
            .await
            .1
            .text()
            .contains("larger than 96 KB")
    );

    let store = EmbeddedStore::open(&site.server.data_dir(), "false".into()).unwrap();
    let found = read(&store, &cluster_key()).await;
    let cluster: ClusterRecord = found.records[&cluster_key()].value.read().unwrap();
    // It sorts last, so the cleanup has then seen all others.
    let old = Layout::new(&cluster.id).report("login", "z-0");
    let content = encode(&json!({"ends": 1, "tokens": ""}));
    let create = Transaction::new(TransactionId("old".to_owned())).create(old.clone(), content);
    assert!(matches!(
        store.commit(create).await,
        CommitOutcome::Committed { .. }
    ));
    site.server.stop(0).await.unwrap();
    site.start_servers(&[0]).await;
    let cleaned = wait::until("the cleanup", SOON, async || {
        let found = read(&store, &old).await;
        found.records.is_empty().then_some(()).ok_or("it is there")
    });
    cleaned.await.unwrap();
    assert_eq!(site.status(0, &second).await, 200);
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logout_during_an_outage() {
    let mut store = Postgres::start().await.unwrap();
    let mut site = SignOnServers::prepare(1);
    let provider = Provider::start(Vendor::Entra, &site.url(0, "")).await;
    let url = store.url(store.port);
    let settings = format!("doyen {{ store = postgres, postgres.url = {url:?} }}");
    site.configure(0, &format!("{settings}\n{}", provider.settings()));
    site.start_servers(&[0]).await;
    let mut agent = site.log_in().await;
    let copy = agent.clone();
    let mut other = site.log_in().await;
    store.kill();
    let logout = site.url(0, "/console/logout");
    let callback = site.url(0, "/console/login/callback?code=used&state=used");
    let (logout, reopened) = tokio::join!(agent.post(&logout, ""), other.open(&callback));
    assert_eq!([logout.status, reopened.status], [503, 502]);
    store.restart().await.unwrap();
    let ended = wait::until("the logout", SOON, async || {
        let found = [site.status(0, &other).await, site.status(0, &copy).await];
        (found == [200, 401])
            .then_some(())
            .ok_or_else(|| format!("{found:?}"))
    });
    ended.await.unwrap();
}
