//! One test for each rule of delivery.

use super::*;
use crate::identity::{Address, ClusterId, Identity, Incarnation};
use crate::records::job::JobRefusal;
use crate::store::model::StoreModel;
use crate::store::transaction::CommitOutcome;
use crate::view::MemberView;

const SECOND: Duration = Duration::from_secs(1);

/// A store with the pending callback of one job.
struct World {
    store: StoreModel,
    now: Stamp,
    layout: Layout,
    job: JobRecord,
}

fn id() -> TransactionId {
    TransactionId("t".into())
}

impl World {
    fn new() -> Self {
        let job = JobId::new("018e2b1c-5f00-7000-9000-000000000001");
        let mut world = Self {
            store: StoreModel::new(),
            now: Stamp(1_000_000),
            layout: Layout::new(&ClusterId::new("k")),
            job: JobRecord::new(job, ContextId::new("c"), "etl", "Main", Stamp(1)),
        };
        let record = encode(&CallbackRecord::new("url?secret", "url"));
        let key = world.layout.callback(&world.job.id);
        world.commit(&Transaction::new(id()).create(key, record));
        world
    }

    fn commit(&mut self, transaction: &Transaction) -> bool {
        let (outcome, _) = self.store.commit(transaction, self.now);
        matches!(outcome, CommitOutcome::Committed { .. })
    }

    fn submit(&mut self) {
        let layout = &self.layout;
        let job = &self.job;
        let context = job.context.clone();
        let transaction = Transaction::new(id())
            .create(layout.job(&context, &job.id), encode(job))
            .create(
                layout.job_context(&job.id),
                encode(&JobContextRecord { context }),
            );
        assert!(self.commit(&transaction));
    }

    fn finish(&mut self) {
        self.job.state = JobState::Finished;
        let layout = &self.layout;
        let job = &self.job;
        let transaction = Transaction::new(id())
            .delete_any(layout.job(&job.context, &job.id))
            .delete_any(layout.job_context(&job.id))
            .create(layout.done(&job.id), encode(job));
        assert!(self.commit(&transaction));
    }

    fn server(&self, name: &str) -> Delivery {
        let policy = RetryPolicy {
            attempts_max: 3,
            ..RetryPolicy::default()
        };
        let layout = self.layout.clone();
        let job = self.job.id.clone();
        Delivery::new(layout, job, policy, name.to_owned())
    }

    fn is_pending(&self) -> bool {
        let key = self.layout.callback(&self.job.id);
        self.store.get(&key).is_some()
    }

    /// The report in the job's record in `done/`.
    fn report(&self) -> Option<CallbackReport> {
        let stored = self.store.get(&self.layout.done(&self.job.id))?;
        stored.value.read::<JobRecord>().unwrap().callback()
    }

    fn finished() -> Self {
        let mut world = Self::new();
        world.submit();
        world.finish();
        world
    }

    /// The next step of a server, with its transaction committed.
    fn step(&mut self, server: &mut Delivery, turn: u32) -> Step {
        let found = self.store.read(&server.query(), self.now);
        let step = server.next(&found, turn, id()).unwrap();
        if let Step::Claim { transaction, .. } | Step::Commit { transaction, .. } = &step {
            assert!(self.commit(transaction));
        }
        step
    }

    fn send(&mut self, server: &mut Delivery) -> Subject {
        assert!(matches!(self.step(server, 0), Step::Claim { .. }));
        let Step::Send { url, subject } = self.step(server, 0) else {
            panic!("a claim is followed by its request");
        };
        assert_eq!(url, "url?secret");
        subject
    }

    fn attempt(&mut self, server: &mut Delivery, status: u16) {
        self.send(server);
        server.attempted(Attempt::of_status(status));
        assert!(matches!(self.step(server, 0), Step::Commit { .. }));
    }

    /// Advances the clock by the server's wait.
    fn wait(&mut self, server: &mut Delivery, turn: u32) -> Duration {
        let Step::Wait(wait) = self.step(server, turn) else {
            panic!("it does not wait");
        };
        self.now = self.now.after(wait);
        wait
    }
}

#[test]
fn awaits_job_and_leaves_report() {
    let mut world = World::new();
    let mut server = world.server("a");
    world.wait(&mut server, 0);
    world.submit();
    for _ in 0..100 {
        world.wait(&mut server, 0);
    }
    world.finish();
    world.attempt(&mut server, 204);
    assert_eq!(world.step(&mut server, 0), Step::Done);
    let report = world.report().unwrap();
    assert_eq!(report.status, CallbackStatus::Delivered);
    assert_eq!((report.url.as_str(), report.attempts), ("url", 1));
}

#[test]
fn retries_back_off_until_limit() {
    let mut world = World::finished();
    let mut server = world.server("a");
    for pause in [10, 20] {
        world.attempt(&mut server, 503);
        let waited = world.wait(&mut server, 0);
        assert!((SECOND * pause * 4 / 5..=SECOND * pause).contains(&waited));
    }
    world.attempt(&mut server, 404);
    let report = world.report().unwrap();
    assert_eq!(
        (report.status, report.attempts),
        (CallbackStatus::Failed, 3)
    );
    assert!(report.last_error.unwrap().contains("404"));
}

#[test]
fn pause_has_a_maximum() {
    let policy = RetryPolicy::default();
    for attempt in [10, 33, u32::MAX] {
        let pause = policy.pause(&JobId::new("j"), attempt);
        assert!((policy.interval_max * 4 / 5..=policy.interval_max).contains(&pause));
    }
}

#[test]
fn redirect_or_gone_ends_delivery() {
    for status in [302, 307, 410] {
        let mut world = World::finished();
        world.attempt(&mut world.server("a"), status);
        assert_eq!(world.report().unwrap().status, CallbackStatus::Failed);
    }
}

#[test]
fn dead_servers_claims_expire() {
    let mut world = World::finished();
    for name in ["a", "b", "c", "d"] {
        world.send(&mut world.server(name));
        let waited = world.wait(&mut world.server("next"), 1);
        assert_eq!(waited, 10 * SECOND + CLAIM_MARGIN + TURN);
    }
    world.attempt(&mut world.server("e"), 200);
    assert_eq!(world.report().unwrap().attempts, 5);
}

#[test]
fn paused_claimant_does_not_send() {
    let mut world = World::finished();
    let mut server = world.server("a");
    world.step(&mut server, 0);
    world.now = world.now.after(CLAIM_MARGIN + SECOND);
    world.wait(&mut server, 0);
}

#[test]
fn only_late_success_counts() {
    for (status, is_pending) in [(410, true), (200, false)] {
        let mut world = World::finished();
        let mut slow = world.server("a");
        let mut other = world.server("b");
        world.send(&mut slow);
        world.wait(&mut other, 0);
        world.send(&mut other);
        slow.attempted(Attempt::of_status(status));
        world.step(&mut slow, 0);
        assert_eq!(world.is_pending(), is_pending);
    }
}

#[test]
fn lasting_refusal_is_reported() {
    let mut world = World::new();
    let refusal = JobRefusal::ClassNotFound;
    world.job.state = JobState::Refused { refusal };
    world.submit();
    let mut server = world.server("a");
    assert_eq!(world.wait(&mut server, 0), Duration::ZERO);
    assert_eq!(world.wait(&mut server, 0), REFUSAL_STANDS_AFTER);
    world.attempt(&mut server, 500);
    let place = world.layout.job_context(&world.job.id);
    world.commit(&Transaction::new(id()).delete_any(place));
    world.wait(&mut server, 0);
    let error = JobError::new("", "classPath Main not found");
    assert_eq!(world.send(&mut server), Subject::Refusal(error));
}

#[test]
fn jobless_deletion_is_guarded() {
    let mut world = World::new();
    let mut server = world.server("a");
    world.now = world.now.after(UNSUBMITTED_AFTER);
    let found = world.store.read(&server.query(), world.now);
    let Ok(Step::Commit {
        transaction,
        report: None,
    }) = server.next(&found, 0, id())
    else {
        panic!("it is kept");
    };
    assert!(World::new().commit(&transaction));
    world.submit();
    assert!(!world.commit(&transaction));
    world.finish();
    assert!(!world.commit(&transaction));
}

#[test]
fn servers_take_distinct_turns() {
    let identity = |port| Identity::new(Address::new("host", port), Incarnation(1));
    let member = |port| MemberView {
        identity: identity(port),
        role: if port == 5 {
            Role::Driver
        } else {
            Role::Server
        },
        status: Status::Up,
        age: None,
        reachable: port != 4,
        version: String::new(),
        context: None,
    };
    let view = |port| ClusterView {
        identity: identity(port),
        cluster: None,
        epoch: Default::default(),
        holder: None,
        generation: Default::default(),
        leader: None,
        converged: true,
        ready: true,
        takes_calls: true,
        not_ready: None,
        store_age_ms: None,
        others_have_store: false,
        members: (1..=5).map(member).collect(),
    };
    let mut firsts = std::collections::BTreeSet::new();
    for job in (0..30).map(|number| JobId::new(format!("job-{number}"))) {
        let mut turns = [1, 2, 3].map(|port| turn(&job, &view(port)));
        firsts.insert(turns.iter().position(|turn| *turn == 0));
        turns.sort_unstable();
        assert_eq!(turns, [0, 1, 2]);
        assert_eq!(turn(&job, &view(9)), 3, "one that is no member comes last");
    }
    assert_eq!(firsts.len(), 3);
}

#[test]
fn cleaned_up_job_fails_delivery() {
    let mut world = World::finished();
    let mut server = world.server("a");
    world.attempt(&mut server, 503);
    let done = world.layout.done(&world.job.id);
    world.commit(&Transaction::new(id()).delete_any(done));
    let Step::Commit { report, .. } = world.step(&mut server, 0) else {
        panic!("it is kept");
    };
    assert_eq!(report.unwrap().status, CallbackStatus::Failed);
    assert!(!world.is_pending());
}
