//! The tasks on a model of the store, with a crash or a lost response at each step.

use super::*;
use crate::cluster::Secret;
use crate::identity::{Address, ContextId, Identity, Incarnation, JobId};
use crate::jobs::task::{Reply, Step, Task};
use crate::records::cluster::{ClusterRecord, Roster};
use crate::records::context::LifeRecord;
use crate::records::job::{JobRecord, JobState};
use crate::records::layout::{Layout, cluster_key};
use crate::records::livy::{CounterRecord, Kind};
use crate::records::restart::{RestartPolicy, RestartWhen};
use crate::store::content::Record;
use crate::store::encode;
use crate::store::model::StoreModel;
use crate::store::transaction::{CommitOutcome, ReadOutcome, Transaction, TransactionId};
use crate::time::{Stamp, Time};
use serde_json::json;
use std::collections::BTreeSet;

const CONTEXT: &str = "01900000-0000-7000-8000-00000000000c";
const JOB: &str = "01900000-0000-7000-8000-000000000001";
const LEASE: Duration = Duration::from_secs(180);

#[derive(Clone, Default)]
struct World {
    store: StoreModel,
    now: Time,
    evidence: Evidence,
    drawn: u64,
    reports: Vec<String>,
    /// A commit that arrives after this many further ones.
    late: Option<(u32, Transaction)>,
}

/// A server's guard, and the result of its last step.
struct Server(Guard, Reply<Response>);

#[derive(Clone, Copy, PartialEq)]
enum Commit {
    Answered,
    Unanswered,
    Late(u32),
}

fn old() -> Layout {
    Layout::new(&ClusterId::new("old"))
}

fn server() -> Server {
    Server(Guard::guard(), Reply::Resumed)
}

fn on_timeline(timeline: u32) -> Option<Lineage> {
    let system = "7".to_owned();
    Some(Lineage { system, timeline })
}

impl World {
    /// One server runs a job under a restart policy, and has noted the store's history.
    fn running() -> Self {
        let mut world = Self::default();
        world.evidence.is_remembered = true;
        world.evidence.history.lineage = on_timeline(1);
        world.start_job();
        world.run(&mut server(), 3);
        world.reports.clear();
        world
    }

    fn start_job(&mut self) {
        let id = ContextId::new(CONTEXT);
        let layout = old();
        let settings = json!({ RestartPolicy::SETTING: RestartPolicy::new(RestartWhen::Always) });
        let context = json!({"id": id, "name": "c", "settings": settings.to_string(), "adhoc": false,
            "user": "", "state": "RUNNING", "started": 1});
        let mut job = JobRecord::new(JobId::new(JOB), id.clone(), "c", "Main", Stamp(1));
        job.state = JobState::Running;
        self.set_members(1);
        self.put(layout.context(&id), &context);
        self.put(layout.job(&id, &job.id), &job);
        let own = layout.own().map(Key::clone);
        for key in own.into_iter().chain([layout.owner(&id), layout.life(&id)]) {
            self.put(key, &json!({}));
        }
    }

    /// A running site after a process has found a loss.
    fn after_loss() -> Self {
        let mut world = Self::running();
        world.find_loss();
        world
    }

    fn find_loss(&mut self) {
        self.evidence.history.losses += 1;
        self.evidence.history.found_at = Some(self.stamp());
    }

    fn set_members(&mut self, count: u16) {
        let member = |port| Identity::new(Address::new("h", port), Incarnation(1));
        let cluster = ClusterRecord {
            id: ClusterId::new("old"),
            secret: Secret("s".to_owned()),
            roster: Roster {
                listed: (0..count).map(member).collect(),
                ..Roster::default()
            },
            rest: Default::default(),
        };
        self.put(cluster_key(), &cluster);
    }

    fn stamp(&self) -> Stamp {
        Stamp(1_800_000_000_000 + self.now.as_millis())
    }

    fn put(&mut self, key: Key, value: &impl Record) {
        let empty = Transaction::new(TransactionId("test".to_owned()));
        let write = match self.store.get(&key) {
            Some(_) => empty.put_any(key, encode(value)),
            None => empty.create(key, encode(value)),
        };
        self.store.commit(&write, self.stamp());
    }

    fn get<T: Record>(&self, key: &Key) -> Option<T> {
        self.store.get(key)?.value.read().ok()
    }

    fn cluster(&self) -> Option<ClusterId> {
        Some(self.get::<ClusterRecord>(&cluster_key())?.id)
    }

    fn has_reported(&self, text: &str) -> bool {
        self.reports.iter().any(|report| report.contains(text))
    }

    fn run(&mut self, server: &mut Server, seconds: u64) {
        let until = self.now.after(Duration::from_secs(seconds));
        while self.now < until {
            self.step(server, Commit::Answered);
        }
    }

    /// Returns the number of steps.
    fn until_admitted(&mut self, server: &mut Server) -> usize {
        self.reports.clear();
        for steps in 0..10_000 {
            if self.has_reported("Admitted") {
                return steps;
            }
            self.step(server, Commit::Answered);
        }
        panic!("{:?}", self.reports);
    }

    fn step(&mut self, server: &mut Server, fate: Commit) {
        self.now = self.now.after(Duration::from_millis(1));
        let reply = std::mem::replace(&mut server.1, Reply::Resumed);
        server.1 = match server.0.next(self.now, reply) {
            Step::Wait(wait) => {
                self.now = self.now.after(wait);
                Reply::Resumed
            }
            Step::Read(query) => {
                Reply::Read(ReadOutcome::Snapshot(self.store.read(&query, self.stamp())))
            }
            Step::Commit(transaction) => Reply::Committed(self.commit(transaction, fate)),
            Step::Request(request) => Reply::Response(self.respond(request)),
            Step::Done(()) => panic!("it must follow the lineage"),
        };
    }

    fn commit(&mut self, transaction: Transaction, fate: Commit) -> CommitOutcome {
        match self.late.take() {
            Some((0, late)) => drop(self.store.commit(&late, self.stamp())),
            late => self.late = late.map(|(left, late)| (left - 1, late)),
        }
        if let Commit::Late(after) = fate {
            self.late = Some((after, transaction));
            return CommitOutcome::Unknown;
        }
        let (outcome, _) = self.store.commit(&transaction, self.stamp());
        match fate {
            Commit::Answered => outcome,
            Commit::Unanswered | Commit::Late(_) => CommitOutcome::Unknown,
        }
    }

    fn respond(&mut self, request: Request) -> Response {
        match request {
            Request::Folders(top) => {
                let top = format!("{top}/");
                let keys = self.store.records().map(|(key, _)| key);
                let below = keys.filter(|key| key.as_str().starts_with(&top));
                let folders = BTreeSet::from_iter(below.filter_map(Key::folder));
                Response::Folders(Ok(Vec::from_iter(folders)))
            }
            Request::Draw => {
                self.drawn += 1;
                let cluster = ClusterId::new(format!("new-{}", self.drawn));
                let secret = Secret("t".to_owned());
                Response::Drawn(Founding { cluster, secret }, self.drawn << 32)
            }
            Request::MissingObjects(_) => Response::MissingObjects(Vec::new()),
            Request::Evidence(_) => Response::Evidence(Some(self.evidence.clone())),
            Request::Records => unreachable!(),
            Request::Report(report) => {
                self.reports.push(format!("{report:?}"));
                Response::Noted
            }
        }
    }

    /// Returns the number of the next batch.
    #[track_caller]
    fn assert_repaired(&self) -> u32 {
        let id = self.cluster().unwrap();
        assert_ne!(id.as_str(), "old");
        let layout = Layout::new(&id);
        for (key, _) in self.store.records() {
            assert!(
                key.folder().is_none() || layout.path_of(key).is_some(),
                "{key}"
            );
        }
        assert!(layout.own().iter().all(|key| self.store.get(key).is_some()));
        let job: JobRecord = self.get(&layout.done(&JobId::new(JOB))).unwrap();
        assert_eq!(job.state, JobState::Error);
        let statuses = layout.lives();
        let statuses = self.store.records().filter(|(key, _)| key.is_in(&statuses));
        let leases = statuses
            .map(|(_, status)| status.value.read::<LifeRecord>().unwrap().inherited_lease());
        assert!(leases.map(|lease| lease.unwrap().duration()).eq([LEASE]));
        let counter: CounterRecord = self.get(&layout.livy_counter(Kind::Batch)).unwrap();
        assert!(counter.next >= 1_000_000);
        counter.next
    }
}

/// Runs a server's repair for so many steps, for each number of them.
fn at_each_step(check: impl Fn(World, Server)) {
    let steps = World::after_loss().until_admitted(&mut server());
    assert!(steps > 50, "{steps}");
    for steps in 0..steps {
        let mut world = World::after_loss();
        let mut first = server();
        for _ in 0..steps {
            world.step(&mut first, Commit::Answered);
        }
        check(world, first);
    }
}

#[test]
fn f12_loss_is_repaired_once() {
    let mut world = World::after_loss();
    let began = world.now;
    world.until_admitted(&mut server());
    world.assert_repaired();
    assert!(world.now.since(began) < Duration::from_secs(5));
    let repaired = world.cluster();
    world.until_admitted(&mut server());
    assert_eq!(world.cluster(), repaired);
}

#[test]
fn f12_take_over_at_each_step() {
    at_each_step(|mut world, mut paused| {
        world.until_admitted(&mut server());
        world.assert_repaired();
        let repaired = world.cluster();
        world.until_admitted(&mut paused);
        world.assert_repaired();
        assert_eq!(world.cluster(), repaired);
    });
}

#[test]
fn f12_unknown_commit_at_each_step() {
    let late = (1..8).map(Commit::Late);
    for fate in late.chain([Commit::Unanswered]) {
        at_each_step(|mut world, mut first| {
            world.step(&mut first, fate);
            if !world.has_reported("Admitted") {
                world.until_admitted(&mut first);
            }
            world.assert_repaired();
        });
    }
}

#[test]
fn f12_second_loss_reuses_no_id() {
    at_each_step(|mut world, mut first| {
        let copy = world.store.clone();
        world.until_admitted(&mut first);
        let cluster = world.cluster();
        let batch = world.assert_repaired();
        world.run(&mut first, 10);
        world.store = copy;
        world.find_loss();
        world.until_admitted(&mut server());
        assert_ne!(world.cluster(), cluster);
        assert!(world.assert_repaired() >= batch + 100);
    });
}

#[test]
fn f12_slow_clock_hides_no_loss() {
    for has_record in [true, false] {
        let mut world = World::running();
        if !has_record {
            world.put(history::history_key(), &json!(0));
        }
        let slow_clock = world.now;
        world.now = world.now.after(LEASE);
        world.put(old().pulse(), &json!({}));
        world.now = slow_clock;
        world.find_loss();
        world.until_admitted(&mut server());
        world.assert_repaired();
    }
}

/// A loss is old if the site has written a store heartbeat since.
#[test]
fn f12_upgrade_ignores_old_loss() {
    let mut world = World::after_loss();
    world.put(history::history_key(), &json!(0));
    let mut at_once = world.clone();
    at_once.until_admitted(&mut server());
    at_once.assert_repaired();
    world.now = world.now.after(LEASE);
    world.put(old().pulse(), &json!({}));
    world.until_admitted(&mut server());
    assert_eq!(world.cluster().unwrap().as_str(), "old");
}

#[test]
fn f13_forgotten_site_repaired_after_leases() {
    for (age, members, waits) in [(0, 1, 177), (50, 2, 127), (3_600, 1, 0), (3_600, 3, 100)] {
        let mut world = World::running();
        world.set_members(members);
        world.evidence.is_remembered = false;
        world.now = world.now.after(Duration::from_secs(age));
        let began = world.now;
        world.until_admitted(&mut server());
        world.assert_repaired();
        let took = world.now.since(began).as_secs();
        assert!((waits..waits + 6).contains(&took), "{took} s at {age}");
    }
}

#[test]
fn f13_earliest_copy_is_noticed() {
    let mut admitted = World::default();
    admitted.evidence.history.lineage = on_timeline(1);
    admitted.until_admitted(&mut server());
    admitted.start_job();

    let mut new_hosts = admitted.clone();
    new_hosts.until_admitted(&mut server());
    new_hosts.assert_repaired();

    let mut promoted = admitted;
    promoted.evidence.is_remembered = true;
    promoted.evidence.history.lineage = on_timeline(2);
    promoted.run(&mut server(), 10);
    assert!(promoted.has_reported("may be lost"));
}

#[test]
fn f12_repaired_copy_is_left_alone() {
    let mut world = World::default();
    world.until_admitted(&mut server());
    world.find_loss();
    world.now = world.now.after(LEASE);
    world.start_job();
    world.set_members(0);
    world.evidence.history.lineage = on_timeline(1);
    world.until_admitted(&mut server());
    assert_eq!(world.cluster().unwrap().as_str(), "old");
}

#[test]
fn f13_repair_is_no_heartbeat() {
    let mut forgotten = World::running();
    forgotten.evidence.is_remembered = false;
    for steps in (0..100).step_by(3) {
        let mut world = forgotten.clone();
        let mut waiting = server();
        let mut repairing = server();
        world.run(&mut waiting, 10);
        world.now = world.now.after(LEASE);
        for _ in 0..steps {
            world.step(&mut repairing, Commit::Answered);
        }
        world.until_admitted(&mut waiting);
        world.assert_repaired();
    }
}

#[test]
fn f13_sign_of_true_history_admits() {
    let status = || old().life(&ContextId::new(CONTEXT));
    let before: [&dyn Fn(&mut World); 3] = [
        &|world| world.evidence.is_remembered = true,
        &|world| world.set_members(0),
        &|world| world.put(history::history_key(), &json!(0)),
    ];
    for (index, sign) in before.into_iter().enumerate() {
        let mut world = World::running();
        world.evidence.is_remembered = false;
        sign(&mut world);
        world.now = world.now.after(LEASE * 2);
        world.until_admitted(&mut server());
        assert_eq!(world.cluster().unwrap().as_str(), "old", "{index}");
    }
    for heartbeat in [status(), old().pulse()] {
        let mut world = World::running();
        let mut starting = server();
        world.evidence.is_remembered = false;
        world.run(&mut starting, 100);
        assert!(world.has_reported("does not remember") && !world.has_reported("Admitted"));
        world.put(heartbeat, &json!({}));
        world.until_admitted(&mut starting);
        assert_eq!(world.cluster().unwrap().as_str(), "old");
    }
}

#[test]
fn f13_unwitnessed_failover_is_in_doubt() {
    for (has_witness, members) in [(true, 2), (false, 0), (false, 2)] {
        let mut world = World::running();
        let mut witness = server();
        let mut starting = server();
        world.set_members(members);
        world.run(&mut witness, 3);
        world.evidence.history.lineage = on_timeline(2);
        world.reports.clear();
        world.run(&mut starting, 1);
        if has_witness {
            world.run(&mut witness, 2);
        }
        if !world.has_reported("Admitted") {
            world.until_admitted(&mut starting);
        }
        let is_in_doubt = !has_witness && members > 0;
        assert_eq!(world.has_reported("may be lost"), is_in_doubt);
        // The server is stopped gracefully at once.
        world.set_members(0);
        for (later, is_warned) in [(60, is_in_doubt), (3_600, false)] {
            world.reports.clear();
            world.now = world.now.after(Duration::from_secs(later));
            world.run(&mut server(), 10);
            assert_eq!(world.has_reported("may be lost"), is_warned);
        }
    }
}

#[test]
fn f13_emptied_store_warns_if_remembered() {
    for is_remembered in [true, false] {
        let mut world = World::default();
        let mut starting = server();
        world.evidence.is_remembered = is_remembered;
        world.evidence.history.lineage = on_timeline(1);
        // Another server has written the first record.
        world.until_admitted(&mut server());
        world.until_admitted(&mut starting);
        assert_eq!(world.has_reported("was empty"), is_remembered);
        // It is killed right after the bootstrap.
        world.set_members(1);
        world.until_admitted(&mut server());
        assert_eq!(world.has_reported("was empty"), is_remembered);
    }
}
