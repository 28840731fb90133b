//! The key of each record in the store (rule W3).
//!
//! ZooKeeper lists a folder only as a whole, so no folder may grow with history. Ids are UUIDv7,
//! and a terminal record is filed under the hour in its id, so the id alone gives the key. Filing
//! by day would give folders 24 times as large, and filing by end time would lose that lookup. Live
//! jobs have one folder for each context, so that a driver watches only its own. A job moves when
//! it ends, so readers check both places.
//!
//! All records except `cluster`, `usage` and `history` are stored under the cluster's id.
//!
//! | record | content | written by |
//! | --- | --- | --- |
//! | `cluster` | cluster id, secret, roster (generation and members by age) | a server that bootstraps, admits, downs or leaves |
//! | `singleton` | epoch, holder | a server that bootstraps, hands over or takes over |
//! | `pulse` | the holder's store heartbeat: epoch, counter | the holder |
//! | `challenge` | epoch, challenger | a server that suspects the holder |
//! | `split` | generation, writer, the members connected to it | a side that is not preferred, or that answers a lower one (R9) |
//! | `call/<id>`, then `settled/<hour>/<id>` | a context operation: route, key, deadline, progress | the gateway, then the holder |
//! | `key/<2 digits>/<digest>` | an idempotency key: its operation or job, a digest of the request | the writer of that operation or job |
//! | `context/<id>`, then `ended/<hour>/<id>` | settings, state, numbered intent, error, the driver declared lost | the holder |
//! | `context-grants/<context>` | the grants of a context, and its owner after a transfer; deleted after its end (with an owner, after its history), when another context is first shared | any server |
//! | `binary-deletions` | nothing; each deletion of a binary writes it, and each change of a binary is guarded by it, so that none hits a new binary of the same name | any server |
//! | `uploads/<user>` | the files that a user has uploaded for applications in the last day | any server |
//! | `context-name/<name>`, `context-last/<name>` | the live and the last context of a name | the holder |
//! | `owner/<context>` | intent number; the driver's incarnation, host, boot id, pid and start time | the holder creates and clears it, the driver takes it |
//! | `life/<context>` | driver status and store heartbeat | the holder creates it, then the driver |
//! | `silent-drivers` | epoch, holder; the attempts whose driver is silent, and since when | the holder |
//! | `job/<context>/<id>`, then `done/<hour>/<id>` | binaries, configuration, state, error, result | a server, the driver, the holder |
//! | `job-context/<hour>/<id>` | the job's context, for lookup by id | with the job |
//! | `long-lived/<hour of the end>/<id>` | the key of a record that ended over four hours after the hour of its id, so that lists and cleanup find it | with that record |
//! | `imported/<2 digits>/<id>` | the key of an imported job, which lies under a name made from its start time, since its id is random | `doyen import`, with that job |
//! | `observe/<2 digits>/<id>-log` | a job's or context's log: its segments in the binary store, and its newest bytes | the driver |
//! | `observe/<2 digits>/<context>-progress`, `-objects` | the progress of running jobs, and the sessions of Spark Connect; named objects, and those to drop | the driver; a server adds names to drop |
//! | `observe/in/login-<user's hash>-<slot>`, `login-readers` | a browser's encrypted tokens; the servers that read such records | any server |
//! | `observe/<2 digits>/<context>-connect` | the port on which the driver accepts Spark Connect gateways | the driver |
//! | `observe/on/connect-session-<2 digits>` | the driver in which each recent session of Spark Connect began | any server |
//! | `quota/<resource>/<digest>` | the guard of a user's or role's quota: an upper bound of the use, a role's members | any server, with what it admits |
//! | `token/<hash>`, `token-changes` | a token's user, rights, expiry and revocation; nothing, but each change of a token writes it | any server |
//! | `token-files` | a digest of each server's token file | each server its own |
//! | `binary/<name>` | versions: hash, type, time | any server |
//! | `data/<upload time>`, `data-index` | a data file's name, object, size and owner; the number of files and the last upload time | any server |
//! | `callback/<job>` | a pending callback: URL, attempts, when the next is due, who has claimed it | any server |
//! | `drains` | the drained servers with their deadlines, the holder that has confirmed them, the servers with a broken disk, and their limits on runs | any server; the holder confirms |
//! | `livy-counter/<kind>`, `livy-name/<kind>/<name>` | the next number and the totals of batches or of sessions; the number that has a name | any server |
//! | `livy-batch/<number>`, `livy-session/<number>` | owner, context, the job to submit or the last one, timeouts, the end | any server |
//! | `livy-statement/<session>/<number>` | the job of a statement, as it was posted | any server |
//! | `usage` | the size of the store (O6) | the holder |
//! | `history` | the store's losses that the site has dealt with, and its timeline (F12, F13) | any server |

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
