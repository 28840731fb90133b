//! A job copies the memory of its driver, as it can in cluster mode, and uses what it finds there.

use super::{ECHO, THROUGH_SERVERS, echoes, has_echoed, large};
use doyen::store::postgres::{PostgresOptions, PostgresStore};
use doyen_core::config::Times;
use doyen_core::identity::{Address, ContextId, JobId};
use doyen_core::jobs::relay::{AttemptId, Route};
use doyen_core::records::cluster::{ClusterRecord, Secret};
use doyen_core::records::context::{NameRecord, OwnerRecord};
use doyen_core::records::job::{JobRecord, JobState, Payload};
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::store::content::Record;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use doyen_core::store::{Versioned, decode, encode};
use doyen_relay::driver::{RelayedBinaries, RelayedStore};
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_runtime::transport::attempts::{AttemptCredential, StoreDialler};
use doyen_support::net::tls::cluster::ClusterTlsSettings;
use doyen_support::net::tls::source::Trust;
use doyen_tests::certificates::Authority;
use doyen_tests::fixtures::{Fixture, SOON, stop_clean};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::{running, wait};
use futures_util::{StreamExt, stream};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PASSWORD: &str = "the-password-of-the-database";
/// Writes the texts in its driver's memory to the file that its class names, and stays.
const READS_ITS_DRIVER: &str = r#"#!/usr/bin/env python3
import os, re, sys, time
driver = os.getppid()
while open(f"/proc/{driver}/cmdline").read().split("\0")[1] != "driver":
    driver = int(open(f"/proc/{driver}/stat").read().rsplit(")")[1].split()[1])
with open(f"/proc/{driver}/mem", "rb", 0) as memory, open("texts", "wb") as texts:
    for start, end in re.findall(r"^(\w+)-(\w+) rw", open(f"/proc/{driver}/maps").read(), re.M):
        try:
            read = os.pread(memory.fileno(), int(end, 16) - int(start, 16), int(start, 16))
        except OSError:
            continue  # It was unmapped meanwhile.
        texts.write(b"\n".join(re.findall(rb"[ -~]{16,}", read)))
os.rename("texts", sys.argv[1])
time.sleep(600)
"#;

/// What the test knows from the store itself.
struct StoreView {
    store: PostgresStore,
    cluster: ClusterRecord,
    layout: Layout,
    server: Address,
    ca_file: PathBuf,
}

/// The job's side.
struct Intruder {
    attempt: AttemptId,
    job: JobId,
    store: RelayedStore,
    binaries: RelayedBinaries,
}

pub(crate) async fn record<T: Record>(store: &dyn MetaDataDao, key: Key) -> Option<Versioned<T>> {
    let read = async || match store.read(Query::keys([key.clone()])).await {
        ReadOutcome::Snapshot(found) => Ok(found),
        ReadOutcome::Failed { reason } => Err(reason),
    };
    let found = wait::until("a read", SOON, read).await.unwrap();
    Some(decode(&key, "a record", found.records.get(&key)?).unwrap())
}

impl StoreView {
    async fn open(url: &str, server: &str, ca_file: &Path) -> Self {
        let store = PostgresStore::open(PostgresOptions {
            config: url.parse().unwrap(),
            password_file: None,
            store_call: SOON,
        });
        let cluster: ClusterRecord = record(&store, cluster_key()).await.unwrap().value;
        Self {
            layout: Layout::new(&cluster.id),
            store,
            cluster,
            server: server.parse().unwrap(),
            ca_file: ca_file.to_owned(),
        }
    }

    async fn record<T: Record>(&self, key: Key) -> Versioned<T> {
        record(&self.store, key).await.unwrap()
    }

    async fn attempt(&self, name: &str) -> AttemptId {
        let name: NameRecord = self.record(self.layout.context_name(name)).await.value;
        let owner: OwnerRecord = self.record(self.layout.owner(&name.context)).await.value;
        AttemptId::new(name.context, owner.intent, owner.owner.unwrap().driver)
    }

    fn dialler(&self, attempt: &AttemptId, secret: &Secret) -> StoreDialler {
        let tls = ClusterTlsSettings {
            identity: None,
            trust: Trust::Pem(self.ca_file.clone()),
            is_required: true,
        };
        let credential =
            AttemptCredential::new(self.cluster.id.clone(), attempt.clone(), secret.clone());
        StoreDialler::new("site".to_owned(), credential, Some(tls.open().unwrap()))
    }

    fn intruder(&self, attempt: AttemptId, job: String, secret: &Secret) -> Intruder {
        let times = Times {
            store_call: Duration::from_secs(30),
            ..Times::default()
        };
        let servers = [self.server.clone()];
        let route = |now| Route::new(attempt.driver, &times, &servers, &[], now);
        let store = RelayedStore::open(self.dialler(&attempt, secret), route);
        Intruder {
            attempt,
            job: JobId::new(job),
            binaries: RelayedBinaries::new(store.clone()),
            store,
        }
    }

    /// A transaction that begins with the right fence of a context.
    async fn fenced(&self, context: &ContextId) -> Transaction {
        let key = self.layout.owner(context);
        let version = self.record::<Value>(key.clone()).await.version;
        Transaction::new(TransactionId("intruder/1".to_owned())).check(key, version)
    }
}

impl Intruder {
    async fn reads_only_its_own(&self, site: &StoreView, other: &JobRecord) {
        let layout = &site.layout;
        let own = layout.job(&self.attempt.context, &self.job);
        assert!(record::<JobRecord>(&self.store, own).await.is_some());
        let cluster = record::<ClusterRecord>(&self.store, cluster_key()).await;
        assert_eq!(cluster.unwrap().value.secret.0, "");
        assert_eq!(
            record::<Value>(&self.store, layout.done(&other.id)).await,
            None
        );
        for query in [
            Query::keys([layout.context(&other.context)]),
            Query::keys([layout.log(other.id.as_str())]),
            Query::keys([layout.log(other.context.as_str())]),
            Query::keys([layout.binary("echo")]),
            Query::default().with_page(layout.tokens(), 10),
            Query::default().with_folder(layout.contexts()),
            Query::default().with_page(layout.jobs(&other.context), 10),
        ] {
            let outcome = format!("{:?}", self.store.read(query).await);
            assert!(outcome.contains("is not open to this driver"), "{outcome}");
        }
    }

    async fn writes_only_its_own(&self, site: &StoreView, other: &JobRecord) {
        let layout = &site.layout;
        let key = layout.job(&self.attempt.context, &self.job);
        let own = site.record::<JobRecord>(key.clone()).await;
        let fenced = site.fenced(&self.attempt.context).await;
        let put = |content| fenced.clone().put(key.clone(), content, own.version);
        let changed = |change: &dyn Fn(&mut JobRecord)| {
            let mut job = own.value.clone();
            change(&mut job);
            encode(&job)
        };
        let with_foreign_result = changed(&|job| {
            job.state = JobState::Finished;
            job.ended = Some(job.started);
            job.result.clone_from(&other.result);
        });
        let ended = fenced.clone().delete(key.clone(), own.version);
        let foreign_job = layout.job(&other.context, &self.job);
        let submitted = "changes what was submitted";
        for (transaction, why) in [
            (
                site.fenced(&other.context)
                    .await
                    .create(foreign_job, encode(&own.value)),
                "not open",
            ),
            (
                fenced.clone().delete_any(layout.done(&other.id)),
                "this form",
            ),
            (
                fenced.clone().put_any(cluster_key(), "{}".into()),
                "this form",
            ),
            (
                put(changed(&|job| job.config = other.config.clone())),
                submitted,
            ),
            (
                put(changed(&|job| job.class_path.clone_from(&other.class_path))),
                submitted,
            ),
            (put(changed(&|job| job.user = "admin".into())), submitted),
            (put("{\"id\": 1".into()), "damaged"),
            (
                ended.create(layout.done(&self.job), with_foreign_result),
                "not an object of this job",
            ),
        ] {
            let outcome = self.store.commit(transaction).await;
            let is_denied =
                matches!(&outcome, CommitOutcome::NotSent { reason } if reason.contains(why));
            assert!(is_denied, "{why}: {outcome:?}");
        }
        let unchanged = self.store.commit(put(encode(&own.value))).await;
        assert!(
            matches!(unchanged, CommitOutcome::Committed { .. }),
            "{unchanged:?}"
        );
    }

    async fn moves_only_its_own_objects(&self, other: &JobRecord) {
        let (Payload::Object(config), Some(Payload::Object(result))) =
            (&other.config, &other.result)
        else {
            panic!("the neighbour's payloads are not spilled");
        };
        let content = || stream::iter([Ok("[1]".into())]).boxed();
        for name in [config, result, other.class_path[0].hash.as_ref().unwrap()] {
            for outcome in [
                self.binaries.get(name).await.map(drop),
                self.binaries.put(name, content()).await.map(drop),
                self.binaries.delete(name).await,
            ] {
                let error = outcome.unwrap_err().to_string();
                assert!(error.contains("is not open to this driver"), "{error}");
            }
        }
        let spliced = r#"1,"jobId":"other""#;
        let name = doyen_stores::binaries::checked::name_of(
            &format!("result-{}", self.job),
            spliced.as_bytes(),
        );
        let put = self
            .binaries
            .put(&name, stream::iter([Ok(spliced.into())]).boxed());
        assert_eq!(put.await.unwrap_err().to_string(), "a result must be JSON");
        let misnamed = format!("{}-result-{}", "0".repeat(64), self.job);
        let error = self.binaries.put(&misnamed, content()).await.unwrap_err();
        assert!(error.to_string().contains("damaged"), "{error}");
    }
}

#[needs(Root, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stolen_credential_reaches_no_neighbour() {
    let database = Postgres::start().await.unwrap();
    let url = database.url(database.port);
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path(), "ca").unwrap();
    let member = authority.issue("member").unwrap();
    let password_file = folder.path().join("password");
    fs::write(&password_file, PASSWORD).unwrap();
    let settings = format!(
        "{THROUGH_SERVERS}{}doyen {{ cluster-tls.ca-file = {:?}, binary-store = postgres\n\
         postgres.password-file = {password_file:?}, cluster-name = site }}\n",
        member.settings("doyen.cluster-tls"),
        authority.ca_file(),
    );
    let cluster = Fixture::servers(1)
        .postgres(&url)
        .settings(settings)
        .start()
        .await;
    let site = StoreView::open(&url, &cluster.server(0).address(), authority.ca_file()).await;
    let api = cluster.api(0);
    api.upload_executable("echo", ECHO).await.unwrap();
    api.upload_executable("reads", READS_ITS_DRIVER)
        .await
        .unwrap();
    for name in ["own", "neighbour"] {
        api.create_process_context(name).await.unwrap();
    }
    let other = JobId::new(echoes(&api, "neighbour", "confidential").await);
    let other: JobRecord = site.record(site.layout.done(&other)).await.value;

    let copy = cluster.path().join("memory");
    let job = api
        .start_job("own", "reads", copy.to_str().unwrap(), &Value::Null)
        .await
        .unwrap();
    api.wait_job(&job, "RUNNING", SOON).await.unwrap();
    let memory = wait::until("the copy", SOON, async || fs::read_to_string(&copy))
        .await
        .unwrap();
    let key_file = member.key_file.to_str().unwrap();
    for secret in [
        PASSWORD,
        &url,
        &site.cluster.secret.0,
        key_file,
        "confidential",
    ] {
        assert!(!memory.contains(secret), "the driver has {secret}");
    }
    let secret = secret_in(&memory);
    let as_neighbour = site.dialler(&site.attempt("neighbour").await, &secret);
    let refusal = as_neighbour.dial(&site.server).await.err().unwrap();
    assert!(refusal.to_string().contains("the proof"), "{refusal}");

    let intruder = site.intruder(site.attempt("own").await, job, &secret);
    intruder.reads_only_its_own(&site, &other).await;
    intruder.writes_only_its_own(&site, &other).await;
    intruder.moves_only_its_own_objects(&other).await;

    has_echoed(&api, other.id.as_str(), &large("confidential")).await;
    assert!(cluster.logs(1_000).contains("driver-denied"));
    let mut backup = cluster.doyen("backup");
    running::run(backup.arg(folder.path().join("backup"))).unwrap();
    stop_clean(cluster, &["own", "neighbour"]).await;
}

/// Freed memory may hold damaged copies; several parts of the driver have a whole one.
fn secret_in(memory: &str) -> Secret {
    let starts = memory.match_indices("doyen-attempt-");
    let found = starts.filter_map(|(at, prefix)| memory.get(at..at + prefix.len() + 64));
    let most_frequent = found.max_by_key(|text| memory.matches(text).count());
    Secret(
        most_frequent
            .expect("the job has read the credential")
            .to_owned(),
    )
}
