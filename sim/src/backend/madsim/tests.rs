//! Tests of the adapters, with processes that have no runtime.

use super::adapters::{Note, Port};
use super::machines::Simulation;
use super::main_task::simulate;
use super::recording::Mismatch;
use crate::env::lifecycle::ProcessSpec;
use crate::schedule::format;
use crate::trace::observation::{NodeId, Observation, Sink};
use async_trait::async_trait;
use doyen_core::identity::Identity;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use doyen_core::time::Time;
use doyen_runtime::host::Decider;
use doyen_runtime::simulated::{sleep_until, timeout};
use doyen_runtime::store::conformance::{check_faults, check_metadata};
use doyen_runtime::store::{Changes, MetaDataDao};
use std::sync::Arc;
use std::time::Duration;

const NODE: NodeId = NodeId(0);
const SECOND: u64 = 1_000_000_000;

struct NoSink;

impl Sink for NoSink {
    fn seen(&mut self, _: Time, _: &Observation<'_>) {}

    fn is_settled(&self) -> bool {
        false
    }
}

/// Runs a test with one connected process, in a schedule with these further lines.
fn with_port<T>(lines: &str, test: impl AsyncFnOnce(Simulation<NoSink>, Port) -> T) -> T {
    let text = format!("format = 1\nrules = 1\nseed = 1\nservers = [{{ name = \"s1\" }}]\n{lines}");
    let schedule = format::read("test", &text).unwrap();
    let result = simulate(&schedule, None, NoSink, true, async |mut env| {
        env.begin_incarnation(NODE, Identity::clone(&env.nodes[NODE].identity));
        let port = env.connect(NODE);
        test(env, port).await
    });
    result.unwrap()
}

/// Runs a client of the store while the environment serves it.
fn with_store<T>(store: &str, faults: &str, client: impl AsyncFnOnce(Client) -> T) -> T {
    let phases = "phases = { heal = \"200s\", end = \"400s\" }";
    let lines = format!("store = \"{store}\"\n{phases}\nfaults = [{faults}]");
    with_port(&lines, async |mut env, port| {
        tokio::select! {
            biased;
            result = client(Client(port)) => result,
            () = env.run_until(Time::from_nanos(400 * SECOND)) => panic!("the client is stuck"),
        }
    })
}

/// A store client whose calls time out, as those of the runtime do.
#[derive(Clone)]
struct Client(Port);

const TIMEOUT: Duration = Duration::from_millis(800);

#[async_trait]
impl MetaDataDao for Client {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        let outcome = timeout(TIMEOUT, self.0.commit(transaction)).await;
        outcome.unwrap_or(CommitOutcome::Unknown)
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        let outcome = timeout(TIMEOUT, self.0.read(query)).await;
        outcome.unwrap_or_else(|_| ReadOutcome::Failed {
            reason: "no answer".to_owned(),
        })
    }

    async fn watch(&self) -> Changes {
        self.0.watch().await
    }

    async fn store_id(&self) -> Option<String> {
        self.0.store_id().await
    }
}

#[test]
fn store_passes_conformance_suite() {
    let faults = r#"
        { at = "101s", until = "104s", kind = "answers-lost", permille = 500 },
        { at = "105s", until = "108s", kind = "store-away", refuses = true },
        { at = "109s", until = "112s", kind = "at-act", target = "s1", act = "commit", nth = 1, what = "commits-fail" },
        { at = "113s", until = "116s", kind = "store-away" },
    "#;
    for store in ["local", "zookeeper"] {
        with_store(store, faults, async |client| {
            let make = || -> Arc<dyn MetaDataDao> { Arc::new(client.clone()) };
            // The environment sets the watch within the first milliseconds.
            sleep_until(SECOND).await;
            check_metadata(make).await;
            assert!(client.0.mailbox.net.now() < 100 * SECOND);
            sleep_until(100 * SECOND).await;
            check_faults(make, sleep_until(117 * SECOND)).await;
        });
    }
}

#[test]
fn only_zookeeper_tears_reads() {
    for (store, tears) in [("local", false), ("zookeeper", true)] {
        let torn = with_store(store, "", async |client| {
            let first = Key::new("c/1/one");
            let other = Key::new("c/1/other");
            let write = async {
                for n in (0..300).map(|n| n.to_string()) {
                    let both = Transaction::new(TransactionId(n.clone()))
                        .create(first.child(&n), "".into())
                        .create(other.child(&n), "".into());
                    client.commit(both).await;
                }
            };
            let read = async {
                let both = Query::default().with_folder(first.clone());
                let both = both.with_folder(other.clone());
                let mut torn = false;
                for _ in 0..300 {
                    let ReadOutcome::Snapshot(found) = client.read(both.clone()).await else {
                        panic!("a store without faults responds");
                    };
                    let count = |folder| found.in_folder(folder).count();
                    torn |= count(&first) != count(&other);
                }
                torn
            };
            futures_util::future::join(write, read).await.1
        });
        assert_eq!(torn, tears, "{store}");
    }
}

/// The outputs lost by a server whose runtime begins none of them, and that is killed at `killed`.
fn idle_until(killed: u64, paused: Option<u64>) -> Result<u64, Mismatch> {
    with_port("", async |mut env, mut port| {
        let node = &env.nodes[NODE];
        let spec = ProcessSpec::server(
            node.config.clone(),
            Identity::clone(&node.identity),
            1,
            Default::default(),
            None,
        );
        port.shared().core = Some(spec.clone().build(Time::ZERO));
        port.post(Note::Created(Box::new(spec), Time::ZERO));
        while port.poll_output().is_some() {}
        if let Some(paused) = paused {
            env.run_until(Time::from_nanos(paused * SECOND)).await;
            env.pause(NODE);
        }
        env.run_until(Time::from_nanos(killed * SECOND)).await;
        env.kill(NODE);
        let recording = env.executor.recording.unwrap();
        recording.check().map(|conformance| conformance.lost)
    })
}

/// An output that is never begun is reported, unless its process died at once.
#[test]
fn forgotten_output_is_reported() {
    assert!(idle_until(0, None).unwrap() > 0);
    let forgotten = idle_until(10, None).unwrap_err();
    assert!(
        matches!(&forgotten, Mismatch::Unaccounted(what) if what.contains("Read")),
        "{forgotten}"
    );
}

#[test]
fn paused_process_forgets_nothing() {
    assert!(idle_until(10, Some(0)).unwrap() > 0);
    assert!(idle_until(10, Some(5)).is_err());
}

/// By how much the time of each input of the server lags behind its clock.
struct Lags(Vec<Duration>);

impl Sink for Lags {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        if let Observation::Input {
            node: NODE, clock, ..
        } = observation
        {
            self.0.push(clock.since(at));
        }
    }

    fn is_settled(&self) -> bool {
        true
    }
}

#[test]
fn input_times_with_relayed_driver() {
    let text = r#"
format = 1
rules = 1
seed = 1
settings.driver-beat = "1.439s"
servers = [{ name = "s1", driver-access = "servers" }, { name = "s2", start = "97ms" }]
workload = [{ at = "1s", of = "s1", ask = "create-context", context = "c1" }]
phases = { heal = "20s", end = "400s" }
"#;
    let mut lags = Lags(Vec::new());
    super::main_task::run(&format::read("test", text).unwrap(), None, &mut lags, false).unwrap();
    let longest = lags.0.into_iter().max().unwrap();
    assert!(longest < Duration::from_millis(2), "{longest:?}");
}
