//! A user's service on the real runtime: in the simulator, and in a `Member`.

#[path = "../sim/service/counter.rs"]
mod counter;
#[path = "../sim/service/oracle.rs"]
mod oracle;

use counter::Counter;
use doyen_core::cluster::{Handle, Service};
use doyen_core::config::Config;
use doyen_core::identity::{Address, Identity};
use doyen_core::output::StopReason;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome};
use doyen_runtime::member::Member;
use doyen_runtime::simulated::{Net, Passage};
use doyen_runtime::store::MetaDataDao;
use doyen_runtime::store::memory::MemoryStore;
use doyen_sim::schedule::generate::profile::Between;
use doyen_sim::service::{Simulation, profile};
use madsim::runtime::Runtime;
use madsim::time::sleep;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

fn keep_youngest(members: &[Identity], side: &BTreeSet<Identity>) -> bool {
    members
        .last()
        .is_some_and(|youngest| side.contains(youngest))
}

#[test]
fn counter_passes_on_both_backends() {
    let mut profile = profile();
    profile.servers = Between::new(2, 2);
    let simulation = Simulation::new("counter", Counter::default)
        .oracle("counts_by_one", oracle::CountsByOne::default)
        .preference(keep_youngest)
        .folder(env!("CARGO_TARGET_TMPDIR"))
        .profile(profile);
    let tables = simulation.compare(0..3, &[]).unwrap();
    for backend in ["direct", "madsim"] {
        assert!(
            tables.contains(&format!("3 schedules on the {backend}")),
            "{tables}"
        );
    }
}

struct PanicsOnMadsim;

impl Service for PanicsOnMadsim {
    type Tag = ();

    fn acquired(&mut self, _: &mut Handle<'_, ()>) {
        assert!(madsim::time::TimeHandle::try_current().is_none());
    }
}

#[test]
fn failure_is_shrunk_and_replayed() {
    let folder = tempfile::tempdir().unwrap();
    let mut profile = profile();
    profile.servers = Between::new(1, 1);
    let simulation = Simulation::new("own", || PanicsOnMadsim)
        .profile(profile)
        .folder(folder.path())
        .shrink_runs(5);
    let failure = simulation.run(0..1).unwrap_err();
    let picture = failure.file().unwrap().with_extension("html");
    assert!(picture.is_file(), "{failure}");
    let picture = picture.to_str().unwrap();
    for words in ["on the madsim backend", "service.rs:", "-shrunk-", picture] {
        assert!(failure.to_string().contains(words), "{failure}");
    }
    let again = simulation.replay(failure.file().unwrap()).unwrap_err();
    assert!(again.to_string().contains("same run"), "{again}");
}

/// Starts a member with the counter and the rule on its own machine, and waits until it has joined.
async fn join(host: &'static str, store: Arc<MemoryStore>) -> Member {
    let machine = madsim::runtime::Handle::current().create_node().build();
    Net::current().add_host(machine.id(), host);
    let config = Config::new(vec![Address::new("old", 2552)])
        .validate()
        .unwrap();
    let config = config.with_preference(keep_youngest);
    let address = Address::new(host, 2552);
    let start = Member::start_service("test", address, config, store, Counter::default);
    let member = machine.spawn(start).await.unwrap().unwrap();
    member.view().wait_for(|view| view.ready).await.unwrap();
    member
}

/// The counter, some seconds from now.
async fn count_soon(store: &MemoryStore) -> u64 {
    sleep(Duration::from_secs(5)).await;
    let key = Key::new("counter/value");
    let ReadOutcome::Snapshot(found) = store.read(Query::keys([key.clone()])).await else {
        panic!("the store has no faults");
    };
    found.records[&key].value.parse().unwrap()
}

#[test]
fn member_follows_rule_and_fences() {
    let mut runtime = Runtime::with_seed_and_config(1, madsim::Config::default());
    runtime.set_time_limit(Duration::from_secs(200));
    runtime.add_simulator::<Net>();
    runtime.block_on(async {
        let net = Net::current();
        madsim::task::spawn(net.clone().pump());
        let store = Arc::new(MemoryStore::new());
        let old = join("old", store.clone()).await;
        let first = old.acquired().await.unwrap();
        let young = join("young", store.clone()).await;
        assert!(count_soon(&store).await > 1);

        net.path("old", "young", |path| path.passage = Passage::Cut);
        net.path("young", "old", |path| path.passage = Passage::Cut);
        let reason = old.stopped().await;
        assert!(
            matches!(reason, Some(StopReason::LeftOut { .. })),
            "{reason:?}"
        );
        first.ended().await;
        assert!(young.acquired().await.unwrap().epoch() > first.epoch());
        let late = first.transaction().delete_any(Key::new("counter/value"));
        assert_eq!(
            store.commit(late).await,
            CommitOutcome::Refused { operation: 0 }
        );
        let count = count_soon(&store).await;
        assert!(count_soon(&store).await > count);

        young.leave();
        assert_eq!(young.stopped().await, Some(StopReason::Left));
        net.stop();
        sleep(Duration::from_millis(1)).await;
    });
}
