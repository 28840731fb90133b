//! The key of each record in the store (rule W3).

use crate::identity::{CallId, ClusterId, ContextId, JobId, hour_of};
use crate::records::kind::RecordKind;
use crate::store::key::{Key, escape, escape_into};
use std::sync::{Arc, LazyLock};

/// The `cluster` record, which is outside the cluster id's path.
#[must_use]
pub fn cluster_key() -> Key {
    static CLUSTER: LazyLock<Key> = LazyLock::new(|| Key::new("cluster"));
    CLUSTER.clone()
}

/// The keys of one cluster's records. Frequently used ones are built once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout(Arc<Paths>);

#[derive(Debug, PartialEq, Eq)]
struct Paths {
    root: Key,
    singleton: Key,
    store_heartbeat: Key,
    challenge: Key,
    split: Key,
    calls: Key,
    contexts: Key,
    owners: Key,
    statuses: Key,
}

impl Layout {
    /// The layout under this cluster's id.
    #[must_use]
    pub fn new(cluster: &ClusterId) -> Self {
        let root = Self::clusters().child(cluster.as_str());
        Self(Arc::new(Paths {
            singleton: root.child(RecordKind::Singleton.name()),
            store_heartbeat: root.child(RecordKind::StoreHeartbeat.name()),
            challenge: root.child(RecordKind::Challenge.name()),
            split: root.child(RecordKind::Split.name()),
            calls: root.child(RecordKind::Call.name()),
            contexts: root.child(RecordKind::Context.name()),
            owners: root.child(RecordKind::Owner.name()),
            statuses: root.child(RecordKind::DriverStatus.name()),
            root,
        }))
    }

    /// The folder that holds the [`root`](Self::root) of each cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn clusters() -> Key {
        Key::new("c")
    }

    /// The folder of all records of this cluster.
    #[must_use]
    pub fn root(&self) -> &Key {
        &self.0.root
    }

    /// Epoch and holder.
    #[must_use]
    pub fn singleton(&self) -> Key {
        self.0.singleton.clone()
    }

    /// The holder's store heartbeat.
    #[must_use]
    pub fn pulse(&self) -> Key {
        self.0.store_heartbeat.clone()
    }

    /// The last challenge of a holder.
    #[must_use]
    pub fn challenge(&self) -> Key {
        self.0.challenge.clone()
    }

    /// The last announcement of a partition that the split-brain resolver does not prefer.
    #[must_use]
    pub fn split(&self) -> Key {
        self.0.split.clone()
    }

    /// The cluster's own single records: `singleton`, `pulse`, `challenge`, `split`.
    #[must_use]
    pub fn own(&self) -> [&Key; 4] {
        let paths = &*self.0;
        [
            &paths.singleton,
            &paths.store_heartbeat,
            &paths.challenge,
            &paths.split,
        ]
    }

    /// The folders that the holder decides from: calls, contexts, owners and driver statuses.
    #[must_use]
    pub fn decided_from(&self) -> [&Key; 4] {
        let paths = &*self.0;
        [
            &paths.calls,
            &paths.contexts,
            &paths.owners,
            &paths.statuses,
        ]
    }

    /// The folder of open and accepted calls.
    #[must_use]
    pub fn calls(&self) -> Key {
        self.0.calls.clone()
    }

    /// An open or accepted call.
    #[must_use]
    pub fn call(&self, id: &CallId) -> Key {
        self.calls().child(id.as_str())
    }

    /// A settled or expired call, in the folder of the hour of its id.
    #[must_use]
    pub fn settled(&self, id: &CallId) -> Key {
        self.history(RecordKind::Settled, id.as_str())
    }

    /// The idempotency key with this digest of user, route and key: in one of 256 folders.
    #[must_use]
    pub fn idempotency(&self, digest: &str) -> Key {
        let shard: String = digest.chars().take(2).collect();
        self.key_of(RecordKind::Key).child(&shard).child(digest)
    }

    /// The folder of contexts that have not ended.
    #[must_use]
    pub fn contexts(&self) -> Key {
        self.0.contexts.clone()
    }

    /// A context that has not ended.
    #[must_use]
    pub fn context(&self, id: &ContextId) -> Key {
        self.contexts().child(id.as_str())
    }

    /// An ended context, in the folder of the hour of its id.
    #[must_use]
    pub fn ended(&self, id: &ContextId) -> Key {
        self.history(RecordKind::Ended, id.as_str())
    }

    /// The name of a context that has not ended.
    #[must_use]
    pub fn context_name(&self, name: &str) -> Key {
        self.context_names().child(&escape(name))
    }

    pub(crate) fn context_names(&self) -> Key {
        self.key_of(RecordKind::ContextName)
    }

    /// The last ended context of a name.
    #[must_use]
    pub fn last_context(&self, name: &str) -> Key {
        self.key_of(RecordKind::ContextLast).child(&escape(name))
    }

    /// The folder of owner records.
    #[must_use]
    pub fn owners(&self) -> Key {
        self.0.owners.clone()
    }

    /// The owner of a context: intent number and driver incarnation.
    #[must_use]
    pub fn owner(&self, id: &ContextId) -> Key {
        self.owners().child(id.as_str())
    }

    /// The folder of driver statuses.
    #[must_use]
    pub fn lives(&self) -> Key {
        self.0.statuses.clone()
    }

    /// The status of a context's driver.
    #[must_use]
    pub fn life(&self, id: &ContextId) -> Key {
        self.lives().child(id.as_str())
    }

    /// The folder of a context's jobs that have not ended.
    #[must_use]
    pub fn jobs(&self, context: &ContextId) -> Key {
        self.key_of(RecordKind::Job).child(context.as_str())
    }

    /// A job that has not ended.
    #[must_use]
    pub fn job(&self, context: &ContextId, id: &JobId) -> Key {
        self.jobs(context).child(id.as_str())
    }

    /// An ended job, in the folder of the hour of its id.
    #[must_use]
    pub fn done(&self, id: &JobId) -> Key {
        self.history(RecordKind::Done, id.as_str())
    }

    /// The pointer to a job's context, for look-up by id until the job ends.
    #[must_use]
    pub fn job_context(&self, id: &JobId) -> Key {
        self.history(RecordKind::JobContext, id.as_str())
    }

    /// The folder of pointers to the jobs and contexts that ended in this hour, long after the hour
    /// of their id.
    #[must_use]
    pub fn long_lived(&self, hour: u64) -> Key {
        self.hour(RecordKind::LongLived.name(), hour)
    }

    /// The folder of binaries' records.
    #[must_use]
    pub fn binaries(&self) -> Key {
        self.key_of(RecordKind::Binary)
    }

    /// The versions of a binary.
    #[must_use]
    pub fn binary(&self, name: &str) -> Key {
        self.binaries().child(&escape(name))
    }

    /// A folder of history: `what` and the hour since the Unix epoch.
    #[must_use]
    pub fn hour(&self, what: &str, hour: u64) -> Key {
        self.root().child(what).child(&format!("{hour:08}"))
    }

    fn history(&self, kind: RecordKind, id: &str) -> Key {
        let what = kind.name();
        let root = self.root().as_str();
        let mut path = String::with_capacity(root.len() + what.len() + id.len() + 16);
        let hour = hour_of(id).unwrap_or(0);
        for part in [root, "/", what, "/"] {
            path.push_str(part);
        }
        // Equal to `{hour:08}`, but seven times as fast. The timestamp of an id never needs more
        // digits.
        let places = [10_000_000, 1_000_000, 100_000, 10_000, 1_000, 100, 10, 1];
        let digit = |place: u64| u32::try_from(hour / place % 10).ok();
        path.extend(places.map(|place| {
            digit(place)
                .and_then(|digit| char::from_digit(digit, 10))
                .unwrap_or('0')
        }));
        path.push('/');
        escape_into(&mut path, id);
        Key::new(path)
    }
}
