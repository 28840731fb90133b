//! Personal contexts, through the gateway with a mock of Spark, and through `POST /sql`.

use super::grpc::Channel;
use super::mock::{self, Service};
use super::start_servers;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, SOON, stop_clean};
use doyen_tests::http::{Call, Reply};
use futures_util::future::join_all;
use serde_json::{Value, json};

const ENABLED: &str = "doyen.personal-contexts.enabled = on\n";
const OF_AL: &str = "personal:al";

async fn get(api: &Api, path: &str) -> Value {
    api.get(path).await.unwrap().json()
}

async fn query(api: &Api) -> Reply {
    api.call(Call::post("/sql", "select 1")).await.unwrap()
}

#[track_caller]
fn says(reply: &Reply, status: u16, words: &str) {
    let fits = reply.status == status && reply.text().contains(words);
    assert!(fits, "{}", reply.brief());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_servers_make_one_context_whose_sessions_end_with_it() {
    let folder = tempfile::tempdir().unwrap();
    let (service, port) = Service::start().await;
    let settings = format!("{ENABLED}doyen.personal-contexts.settings.spark.mock.port = {port}\n");
    let builder = mock::options(folder.path(), 2).login("admin");
    let (cluster, gateways) = start_servers(builder.settings(settings)).await;
    let [al, bo] =
        ["al", "bo"].map(|name| cluster.tokens().add(name, &["contexts", "spark-connect"]));
    let call = async |server: usize, token: &str, method: &str, session: &str| {
        let channel = Channel::open(gateways[server]).await.of(token);
        channel.call(method, session).await
    };
    let api = cluster.bearer(&al);

    let first = (0..4).map(|at| call(at % 2, &al, "Config", "s"));
    for answer in join_all(first).await {
        answer.is(0, "");
    }
    assert_eq!(get(&cluster.api(0), "/contexts").await, json!([OF_AL]));
    let of_al = service.last_token();
    call(0, &bo, "Config", "s").await.is(0, "");
    assert_ne!(service.last_token(), of_al);

    api.delete_context(OF_AL).await.unwrap();
    api.wait_context(OF_AL, &["FINISHED"], SOON).await.unwrap();
    call(1, &al, "Config", "s").await.is(9, "SESSION_CHANGED");
    call(1, &al, "ReleaseExecute", "s").await.is(0, "");
    assert_eq!(get(&api, "/contexts").await, json!([]));
    call(1, &al, "Config", "next").await.is(0, "");
    call(0, &al, "Config", "s").await.is(9, "SESSION_CHANGED");
    call(0, &bo, "Config", "s").await.is(0, "");
    stop_clean(cluster, &[OF_AL, "personal:bo"]).await;
}

/// These contexts have no Spark, so their drivers refuse each query.
#[tokio::test]
async fn a_query_creates_it_within_permissions_and_quotas() {
    let settings = "doyen.personal-contexts.settings { doyen.engine = process, doyen.idle-timeout = 3s }\n\
                    doyen.quotas.users.full.contexts = 0\n";
    let builder = Fixture::servers(1).login("admin");
    let cluster = builder.settings(ENABLED).settings(settings).start().await;
    let user =
        |name, permissions: &[&str]| cluster.bearer(&cluster.tokens().add(name, permissions));
    let al = user("al", &["jobs", "contexts"]);

    let mut ids = Vec::new();
    for _ in 0..2 {
        says(&query(&al).await, 400, "Spark");
        al.wait_context(OF_AL, &["FINISHED"], SOON).await.unwrap();
        ids.push(get(&al, &format!("/contexts/{OF_AL}")).await["id"].take());
    }
    assert_ne!(ids[0], ids[1]);

    says(&query(&user("bo", &["jobs"])).await, 403, "contexts:start");
    let refused = query(&user("full", &["jobs", "contexts"])).await;
    assert_eq!(refused.headers["doyen-error"], "quota-exceeded");
    let taken = al.call(Call::post("/contexts/personal:bo", "")).await;
    says(&taken.unwrap(), 400, "the personal context of that user");
    assert_eq!(get(&cluster.api(0), "/contexts").await, json!([]));
}
