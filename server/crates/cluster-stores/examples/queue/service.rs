//! A leased work queue. Any member accepts a job, the singleton holder leases it to a member, and
//! that member runs it. A job is the record `queue/job-NAME`, which names its worker.

use doyen_core::cluster::{Action, Handle, Handler, Pending, Service};
use doyen_core::identity::Identity;
use doyen_core::input::RequestId;
use doyen_core::store::encode;
use doyen_core::store::key::{Key, escape};
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome, Version};
use doyen_core::time::Time;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

const LEASE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// So many jobs are leased at a time.
const LEASES_MAX: usize = 50;

pub(crate) enum Request {
    Submit(String),
    Finish(Lease),
}

/// The right to run a job. The version is its fencing token.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lease {
    pub(crate) job: Key,
    version: Version,
}

type Worker = Option<Identity>;
/// The request that waits for a commit.
type Tag = Option<RequestId>;

#[derive(Default)]
pub(crate) struct Queue {
    next_poll: Time,
    turn: usize,
    own: BTreeSet<Lease>,
    actions: VecDeque<Action<CommitOutcome, Lease>>,
}

impl Handler for Queue {
    type Request = Request;
    type Response = CommitOutcome;
    type Effect = Lease;

    fn request(&mut self, node: &mut Handle<'_, Tag>, id: RequestId, request: Request) {
        // Unfenced, so any member may write. The guards on the job decide.
        let write = node.transaction();
        let write = match request {
            Request::Submit(name) => {
                let job = Key::new("queue").child(&format!("job-{}", escape(&name)));
                write.create(job, encode(&Worker::None))
            }
            Request::Finish(lease) => write.delete(lease.job, lease.version),
        };
        node.commit(write, Some(id));
    }

    fn poll_action(&mut self) -> Option<Action<CommitOutcome, Lease>> {
        self.actions.pop_front()
    }
}

impl Service for Queue {
    type Tag = Tag;

    fn committed(&mut self, _: &mut Handle<'_, Tag>, sent: &Pending<Tag>, outcome: &CommitOutcome) {
        if let Some(id) = sent.tag {
            self.actions
                .push_back(Action::Response(id, outcome.clone()));
        }
    }

    fn deadline(&self) -> Option<Time> {
        Some(self.next_poll)
    }

    fn step(&mut self, node: &mut Handle<'_, Tag>) {
        if self.next_poll <= node.now() {
            self.next_poll = node.now().after(POLL_INTERVAL);
            let first_jobs = Query::default().with_page(Key::new("queue"), LEASES_MAX);
            node.read(first_jobs, None);
        }
    }

    fn was_read(&mut self, node: &mut Handle<'_, Tag>, _: &Pending<Tag>, outcome: &ReadOutcome) {
        let ReadOutcome::Snapshot(found) = outcome else {
            return;
        };
        let mut own = BTreeSet::new();
        for job in found.records.keys().cloned() {
            let Some(record) = node.decode::<Worker>(found, &job, "a job") else {
                continue;
            };
            let version = record.version;
            // Both times are the store's. The clocks of two members cannot be compared.
            let has_expired = found.stamp >= record.modified.after(LEASE);
            let worker = record.value.filter(|_| !has_expired);
            if worker.as_ref() == Some(node.me()) {
                own.insert(Lease { job, version });
            } else if worker.is_none()
                && let Some(write) = node.fenced()
            {
                // Only the singleton holder gets here. The worker finds the lease in the store.
                self.turn += 1;
                let alive = node.members().iter().filter(|it| node.is_alive(it));
                let worker = alive.cycle().nth(self.turn % node.members().len()).cloned();
                node.commit(write.put(job, encode(&worker), version), None);
            }
        }
        let new = own.difference(&self.own).cloned();
        self.actions.extend(new.map(Action::Effect));
        self.own = own;
    }
}
