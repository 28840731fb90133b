//! The test's control of the store: it holds and answers commits, writes as other servers do, and
//! reads.

use super::world::{ID, StoreResponse, World, layout};
use crate::identity::Identity;
use crate::output::Answer;
use crate::records::cluster::{ClusterRecord, Roster};
use crate::records::layout::cluster_key;
use crate::records::singleton::{PulseRecord, SingletonRecord};
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::transaction::{CommitOutcome, Operation, Query, Transaction, TransactionId};
use crate::store::{Versioned, decode, encode};

impl World {
    /// From now on commits that write this record wait for [`World::let_go`].
    pub(super) fn hold(&mut self, key: Key) {
        self.holding.insert(key);
    }

    /// The commits that wait, as text.
    pub(super) fn held(&self) -> Vec<Vec<String>> {
        self.held
            .iter()
            .map(|(_, transaction)| text(transaction))
            .collect()
    }

    pub(super) fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn get_text(&self, key: &Key) -> Option<String> {
        let found = self.store.read(&Query::keys([key.clone()]), self.stamp());
        found
            .records
            .get(key)
            .map(|stored| stored.value.to_string())
    }

    /// The oldest held commit is answered, and no further one is held.
    pub(super) fn let_go(&mut self, response: StoreResponse) {
        self.holding.clear();
        self.answer_held(response);
    }

    /// The oldest held commit is answered; others go on being held.
    pub(super) fn answer_held(&mut self, response: StoreResponse) {
        let (ticket, transaction) = self.held.pop_front().unwrap();
        self.answer_commit(ticket, &transaction, response);
        self.run();
    }

    /// The oldest held commit is carried out now; its answer goes on being held.
    pub(super) fn carry_out_held(&mut self) {
        let (_, transaction) = self.held.front().unwrap().clone();
        let (outcome, changed) = self.store.commit(&transaction, self.stamp());
        self.early.insert(transaction.id, outcome);
        self.notify(changed);
        self.run();
    }

    /// A commit that was thought lost is carried out now, if its guards hold.
    pub(super) fn comes_late(&mut self, transaction: &Transaction) -> CommitOutcome {
        let (outcome, changed) = self.store.commit(transaction, self.stamp());
        self.notify(changed);
        self.run();
        outcome
    }

    pub(super) fn release_reads(&mut self) {
        self.slow_reads = false;
        self.queue.append(&mut self.slow);
        self.run();
    }

    /// Another process commits.
    pub(super) fn other(&mut self, fill: impl FnOnce(Transaction) -> Transaction) {
        self.others += 1;
        let transaction = fill(Transaction::new(TransactionId(format!("o{}", self.others))));
        let (outcome, changed) = self.store.commit(&transaction, self.stamp());
        assert!(
            matches!(outcome, CommitOutcome::Committed { .. }),
            "{outcome:?}"
        );
        self.notify(changed);
        self.run();
    }

    /// Another process replaces a record.
    pub(super) fn puts<T: Record>(&mut self, key: Key, record: &T) {
        self.other(|write| write.put_any(key, encode(record)));
    }

    /// Another server writes this roster as the next generation.
    pub(super) fn writes_roster(&mut self, members: &[Identity]) {
        let mut record: ClusterRecord = self.get(&cluster_key()).unwrap().value;
        record.roster = Roster {
            generation: record.roster.generation.next(),
            listed: members.to_vec(),
        };
        self.puts(cluster_key(), &record);
    }

    /// `holder` takes the singleton.
    pub(super) fn takes_singleton(&mut self, holder: &Identity) {
        let mut singleton = self.singleton();
        singleton.epoch = singleton.epoch.next();
        singleton.holder = holder.clone();
        let heartbeat = PulseRecord {
            epoch: singleton.epoch,
            count: 0,
            rest: Default::default(),
        };
        let keys = (layout().singleton(), layout().pulse());
        self.other(|write| {
            write
                .put_any(keys.0, encode(&singleton))
                .put_any(keys.1, encode(&heartbeat))
        });
    }

    /// The holder advances `pulse`.
    pub(super) fn store_heartbeat(&mut self) {
        let mut heartbeat: PulseRecord = self.get(&layout().pulse()).unwrap().value;
        heartbeat.count += 1;
        self.puts(layout().pulse(), &heartbeat);
    }

    pub(super) fn get<T: Record>(&self, key: &Key) -> Option<Versioned<T>> {
        let found = self.store.read(&Query::keys([key.clone()]), self.stamp());
        let stored = found.records.get(key);
        stored.map(|stored| decode(key, "a record", stored).unwrap())
    }

    pub(super) fn roster(&self) -> Option<Roster> {
        let record = self.get::<ClusterRecord>(&cluster_key());
        record.map(|record| record.value.roster)
    }

    pub(super) fn members(&self) -> Vec<Identity> {
        self.roster().unwrap().listed
    }

    pub(super) fn singleton(&self) -> SingletonRecord {
        self.get(&layout().singleton()).unwrap().value
    }

    /// Every commit so far that writes this record, as text.
    pub(super) fn written(&self, key: &Key) -> Vec<Vec<String>> {
        let all = self.commits.iter().map(|(transaction, _)| transaction);
        let touching =
            all.filter(|transaction| writes(transaction).iter().any(|op| op.key() == key));
        touching.map(text).collect()
    }

    pub(super) fn answer_to(&self, request: u64) -> Option<&Answer> {
        let mut given = self.answers.iter().filter(|(to, _)| *to == request);
        let first = given.next().map(|(_, answer)| answer);
        assert!(
            given.next().is_none(),
            "request {request} is answered twice"
        );
        first
    }

    /// Forgets what was seen so far.
    pub(super) fn forget(&mut self) {
        self.commits.clear();
        self.queries.clear();
        self.sent.clear();
        self.events.clear();
        self.effects.clear();
    }
}

/// The operations that change something.
pub(super) fn writes(transaction: &Transaction) -> Vec<&Operation> {
    let all = transaction.operations.iter();
    all.filter(|operation| {
        !matches!(
            operation,
            Operation::Check { .. } | Operation::CheckAbsent { .. }
        )
    })
    .collect()
}

/// A transaction as text, without the cluster's folder: `put singleton@3`, `absent call/x`.
pub(super) fn text(transaction: &Transaction) -> Vec<String> {
    let root = format!("c/{ID}/");
    let all = transaction.operations.iter().map(|operation| {
        let key = operation.key().as_str();
        let key = key.strip_prefix(&root).unwrap_or(key);
        match operation {
            Operation::Check { version, .. } => format!("check {key}@{}", version.0),
            Operation::CheckAbsent { .. } => format!("absent {key}"),
            Operation::Create { .. } => format!("create {key}"),
            Operation::Put { version, .. } => match version {
                Some(version) => format!("put {key}@{}", version.0),
                None => format!("put {key}"),
            },
            Operation::Delete { version, .. } => match version {
                Some(version) => format!("delete {key}@{}", version.0),
                None => format!("delete {key}"),
            },
        }
    });
    all.collect()
}
