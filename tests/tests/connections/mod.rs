//! Outgoing connections with name servers that are slow or down, and peers that are silent or hang.

mod each;
pub(crate) mod list;
mod passwords;

use doyen::storage::binaries::hdfs::{HdfsBinaries, HdfsOptions};
use doyen::store::postgres::{PlainConnection, PostgresOptions};
use doyen::store::zookeeper::{Tls, ZooKeeperOptions, ZooKeeperStore};
use doyen_core::records::layout::cluster_key;
use doyen_core::store::transaction::{Query, ReadOutcome};
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_support::net::dial;
use doyen_tests::fixtures::{Fixture, SOON, prepare_process_context};
use doyen_tests::running::run;
use doyen_tests::services::names::{HangingPeer, NameServer, SilentPeer};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::zookeeper::{self, ZooKeeper};
use doyen_tests::wait;
use futures_util::future::join_all;
use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::Duration;

const FIRST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const SECOND: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// It is reported, and is not needed to connect again.
#[needs(Mounts)]
#[tokio::test]
async fn slow_lookup_is_shared() {
    let Some(names) = NameServer::isolate() else {
        return; // Not a skip: it has run in its own namespaces
    };
    let _silent = SilentPeer::at((FIRST, 80).into());
    let peer = HangingPeer::at((SECOND, 80).into());
    names.set("peer.test", &[FIRST, SECOND]);
    names.silence_first(true);
    let connect = || dial::connect("peer.test", 80, Duration::from_secs(4));
    for stream in join_all((0..20).map(|_| connect())).await {
        assert_eq!(stream.unwrap().peer_addr().unwrap(), peer.address());
    }
    assert_eq!((names.queries("peer.test"), peer.open()), (1, 0));
    assert_eq!(dial::lookup_problems()[0].host, "peer.test");
    names.silence_all(true);
    connect().await.unwrap();
}

#[needs(Heavy, Mounts, MyHostname, Postgres)]
#[tokio::test]
async fn postgresql_reconnects_without_name_server() {
    let Some(names) = NameServer::isolate_with_myhostname() else {
        return; // Not a skip: it has run in its own namespaces
    };
    let server = Postgres::start().await.unwrap();
    names.set("db.test", &[FIRST]);
    let url = server.url(server.port).replace("127.0.0.1", "db.test");
    let options = PostgresOptions {
        config: url.parse().unwrap(),
        password_file: None,
        store_call: SOON,
    };
    PlainConnection::open(&options).await.unwrap();
    names.silence_all(true);
    let failed = wait::until("a failed look-up", SOON, async || {
        let measured = dial::SITE_NAMES.measure("db.test").await;
        measured.err().ok_or("it succeeds")
    });
    let failure = failed.await.unwrap().to_string();
    assert!(failure.contains("not known"), "{failure}");
    PlainConnection::open(&options).await.unwrap();
    assert_eq!(dial::lookup_problems()[0].error, Some(failure));
}

#[needs(Mounts)]
#[tokio::test]
async fn doctor_checks_the_own_name() {
    let Some(names) = NameServer::isolate() else {
        return; // Not a skip: it has run in its own namespaces
    };
    names.set("debian.test", &[Ipv4Addr::new(127, 0, 1, 1)]);
    names.set("other.test", &[SECOND]);
    run(Command::new("ip").args(["address", "add", "192.0.2.1/32", "dev", "lo"])).unwrap();
    for (own, verdict, words) in [
        ("debian.test", "warn", "start that server"),
        ("other.test", "fail", "in /etc/hosts or DNS"),
        (
            "127.0.0.1",
            "fail",
            "spark.jobserver.ha.masters on every host",
        ),
    ] {
        let settings = format!(
            "akka.remote.netty.tcp {{ hostname = {own:?}, port = 2552 }}\n\
             spark.jobserver.ha.masters = [\"{own}:2552\", \"192.0.2.1:2552\"]\n\
             doyen {{ store = postgres, binary-store = postgres, postgres.url = \"postgres://a@127.0.0.1:1/a\" }}"
        );
        let line = list::doctor("peer", &settings, &[]).await;
        assert!(
            line.to_lowercase().starts_with(verdict) && line.contains(words),
            "{own}: {line}"
        );
    }
}

#[needs(Heavy)]
#[tokio::test]
async fn hanging_name_node_keeps_one_connection() {
    let peer = HangingPeer::at((FIRST, 0).into());
    let mut options = HdfsOptions::new(&format!("hdfs://{}/doyen", peer.address()));
    options.call_timeout = Duration::from_secs(2);
    let store = HdfsBinaries::open(options).unwrap();
    for _ in 0..5 {
        store.list().await.unwrap_err();
    }
    each::at_most(1, || peer.open()).await.unwrap();
}

fn listeners() -> usize {
    let sockets = procfs::net::tcp().unwrap().into_iter();
    sockets
        .filter(|socket| socket.state == procfs::net::TcpState::Listen)
        .count()
}

async fn is_read(store: &ZooKeeperStore) {
    let read = wait::until("a read", SOON, async || {
        match store.read(Query::keys([cluster_key()])).await {
            ReadOutcome::Snapshot(_) => Ok(()),
            ReadOutcome::Failed { reason } => Err(reason),
        }
    });
    read.await.unwrap();
}

#[needs(Heavy, Mounts, Java)]
#[tokio::test]
async fn zookeeper_with_failing_name_servers() {
    let options = zookeeper::Options {
        is_secured: true,
        ..Default::default()
    };
    // Outside of the namespaces this fetches its jars.
    if !NameServer::is_isolated() {
        ZooKeeper::start(options.clone(), &mut |_| ())
            .await
            .unwrap();
    }
    let Some(names) = NameServer::isolate() else {
        return; // Not a skip: it has run in its own namespaces
    };
    let mut ensemble = ZooKeeper::start(options, &mut |_| ()).await.unwrap();
    let server = &ensemble.servers()[0];
    names.set("zookeeper.test", &[SECOND]);
    dial::look_up("zookeeper.test", 0).await.unwrap();
    names.set("zookeeper.test", &[FIRST]);
    names.silence_first(true);
    let servers = format!("gone.test:1,zookeeper.test:{}", server.port);
    let store = ZooKeeperStore::open(ZooKeeperOptions::new(&servers, "plain")).unwrap();
    is_read(&store).await;

    names.silence_all(true);
    let again = ZooKeeperStore::open(ZooKeeperOptions::new(&servers, "plain")).unwrap();
    is_read(&again).await;

    names.silence_all(false);
    names.silence_first(true);
    let listening = listeners();
    let secured = server.secured.as_ref().unwrap();
    let mut options =
        ZooKeeperOptions::new(&format!("zookeeper.test:{}", secured.address.port()), "tls");
    options.tls = Some(Tls {
        ca: secured.certificate.clone(),
        identity: Some(secured.client.clone()),
    });
    is_read(&ZooKeeperStore::open(options.clone()).unwrap()).await;
    names.set("other.test", &[FIRST]);
    dial::look_up("other.test", 0).await.unwrap();

    names.silence_all(true);
    is_read(&ZooKeeperStore::open(options.clone()).unwrap()).await;
    // The certificate lacks this name.
    options.servers = options.servers.replace("zookeeper", "other");
    let error = options.read_once(&cluster_key()).await.unwrap_err();
    assert!(error.to_string().contains("accepts a session"), "{error}");
    each::at_most(listening, listeners).await.unwrap();
    ensemble.kill(0);
}

#[needs(Heavy, Mounts)]
#[tokio::test]
async fn failover_without_name_servers() {
    let Some(names) = NameServer::isolate() else {
        return; // Not a skip: it has run in its own namespaces
    };
    names.set("site.test", &[FIRST]);
    names.silence_first(true);
    let mut site = Fixture::servers(2).prepare();
    for index in 0..2 {
        let file = &site.server(index).config;
        let text = fs::read_to_string(file)
            .unwrap()
            .replace("127.0.0.1:", "site.test:");
        fs::write(
            file,
            text + "\nakka.remote.netty.tcp.hostname = site.test\n",
        )
        .unwrap();
        site.start_server(index).unwrap();
        let ready = wait::until("readiness", SOON, async || site.api(index).ready().await).await;
        ready.unwrap_or_else(|error| panic!("{error:#}\n{}", site.logs(30)));
    }
    let api = site.api(1);
    prepare_process_context(&api).await.unwrap();
    let readiness = api.get("/readyz").await.unwrap().text();
    assert!(
        readiness.contains("the look-up of site.test took"),
        "{readiness}"
    );
    names.silence_all(true);
    site.kill(0).await.unwrap();
    let deleted = wait::until("the context's end", SOON, async || {
        api.delete_context(doyen_tests::fixtures::CONTEXT)
            .await?
            .expect(&[200, 404])
    });
    deleted.await.unwrap();
}
