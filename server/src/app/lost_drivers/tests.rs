//! Which paused drivers are killed, with records in memory.

use super::*;
use doyen_core::identity::{ClusterId, Incarnation};
use doyen_core::records::Rest;
use doyen_core::records::context::{
    ContextRecord, ContextState, GivenUp, IntentNumber, Owner, OwnerRecord, ProcessId,
};
use doyen_core::store::encode;
use doyen_core::store::transaction::{CommitOutcome, Transaction, TransactionId};
use doyen_core::time::Stamp;
use doyen_engine::environment::{ATTEMPT, mark};
use doyen_engine::launcher::{ServerLauncher, Surroundings};
use doyen_engine::lock::DriverLock;
use doyen_engine::paths::DriverFolder;
use doyen_engine::process_table::{process_id_of_self, start_time_of};
use doyen_runtime::store::memory::MemoryStore;
use rustix::process::{Pid, Signal, kill_process};
use std::process::{Child, Command};
use tokio::sync::watch;

/// A paused driver, and its records.
struct Stopped {
    context: ContextId,
    owner: Owner,
    process: Child,
}

impl Stopped {
    fn new(data_dir: &Path, name: &str) -> Self {
        // Marks are seen by all tests.
        let context = ContextId::new(format!("{name}-{}", std::process::id()));
        let folder = DriverFolder::new(data_dir, &context).unwrap();
        folder.make().unwrap();
        let lock = DriverLock::take(&folder.lock()).unwrap();
        let driver = Incarnation(7);
        let process = Command::new("sleep")
            .arg("600")
            .env(ATTEMPT, mark(&context, driver))
            .stdin(lock.share().unwrap())
            .spawn()
            .unwrap();
        let pid = process.id();
        kill_process(Pid::from_child(&process), Signal::STOP).unwrap();
        let process_id = ProcessId {
            pid,
            start_time: start_time_of(pid).unwrap(),
            ..process_id_of_self().unwrap()
        };
        Self {
            context,
            owner: Owner {
                driver,
                process: process_id,
            },
            process,
        }
    }

    fn record(&self, state: ContextState, given_up: Option<&Owner>) -> ContextRecord {
        ContextRecord {
            id: self.context.clone(),
            name: "etl".into(),
            settings: "{}".into(),
            adhoc: false,
            user: "u".into(),
            state,
            intent: None,
            ending: None,
            started: Stamp(1),
            ended: state.is_final().then_some(Stamp(2)),
            given_up: given_up.map(|owner| GivenUp {
                intent: IntentNumber(1),
                owner: owner.clone(),
            }),
            error: None,
            application_id: None,
            url: None,
            key: None,
            rest: Rest::new(),
        }
    }

    fn is_alive(&mut self) -> bool {
        self.process.try_wait().unwrap().is_none()
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Their context must be in a terminal state.
#[tokio::test]
async fn only_lost_drivers_are_killed() {
    let data = tempfile::tempdir().unwrap();
    let names = ["given-up", "owner", "ended", "number-used-again"];
    let [mut given_up, mut owner, mut ended, mut another] =
        names.map(|name| Stopped::new(data.path(), name));
    let mut earlier = another.owner.clone();
    earlier.process.start_time -= 1;
    earlier.driver = Incarnation(8);

    let layout = Layout::new(&ClusterId::new("one"));
    let killed = ContextState::Killed;
    let running = OwnerRecord {
        intent: IntentNumber(1),
        owner: Some(owner.owner.clone()),
        given_up: None,
        rest: Rest::new(),
    };
    let write = Transaction::new(TransactionId("test".into()))
        .create(
            layout.ended(&given_up.context),
            encode(&given_up.record(killed, Some(&given_up.owner))),
        )
        .create(
            layout.context(&owner.context),
            encode(&owner.record(ContextState::Running, None)),
        )
        .create(layout.owner(&owner.context), encode(&running))
        .create(
            layout.ended(&ended.context),
            encode(&ended.record(ContextState::Finished, None)),
        )
        .create(
            layout.ended(&another.context),
            encode(&another.record(killed, Some(&earlier))),
        );
    let store = MemoryStore::new();
    let written = store.commit(write).await;
    assert!(matches!(written, CommitOutcome::Committed { .. }));

    let (_, surroundings) = watch::channel(Surroundings::default());
    let launcher = ServerLauncher::new(Path::new("/bin/true"), None, data.path(), surroundings);
    let killer = Killer::new(
        data.path(),
        Arc::new(store.clone()),
        Arc::new(launcher.unwrap()),
    );
    store.set_away(true);
    killer.round(&layout).await;
    assert!(given_up.is_alive(), "no record declares it lost");
    store.set_away(false);
    killer.round(&layout).await;
    assert!(!given_up.is_alive(), "its engine would run on");
    assert!(owner.is_alive() && ended.is_alive() && another.is_alive());
}
