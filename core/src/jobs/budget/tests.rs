//! Two accountants beside writers, with failures, delayed commits, lost notifications and crashes.

use super::ledger::size;
use super::*;
use crate::identity::{ClusterId, ContextId, JobId};
use crate::jobs::task::{Reply, Step, Task};
use crate::records::job::JobRecord;
use crate::records::layout::Layout;
use crate::records::restore::last_written;
use crate::splitmix::SplitMix64;
use crate::store::encode;
use crate::store::model::StoreModel;
use crate::store::transaction::{
    Change, CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use crate::time::{Stamp, Time};
use std::collections::BTreeMap;

const BUDGET: Budget = Budget(150_000);

fn layout() -> Layout {
    Layout::new(&ClusterId::new("k"))
}

struct Host {
    accountant: Accountant,
    reply: Reply<BudgetResponse>,
    changes: Changes,
}

impl Host {
    fn new(unique: u64) -> Self {
        Self {
            accountant: Accountant::new(layout(), BUDGET, unique),
            reply: Reply::Resumed,
            changes: Changes::default(),
        }
    }
}

struct Site {
    random: SplitMix64,
    has_faults: bool,
    millis: u64,
    store: StoreModel,
    objects: BTreeMap<String, String>,
    hosts: [Host; 2],
    delayed: Vec<Transaction>,
    /// What users must find, and from when its retention counts.
    jobs: BTreeMap<Key, (JobRecord, Stamp)>,
    reads: usize,
}

impl Site {
    fn new(seed: u64) -> Self {
        Self {
            random: SplitMix64(seed),
            has_faults: false,
            millis: 0,
            store: StoreModel::new(),
            objects: BTreeMap::new(),
            hosts: [0, 1].map(Host::new),
            delayed: Vec::new(),
            jobs: BTreeMap::new(),
            reads: 0,
        }
    }

    fn fails(&mut self) -> bool {
        self.has_faults && self.random.next().is_multiple_of(8)
    }

    fn commit(&mut self, transaction: &Transaction) -> CommitOutcome {
        let change = match self.fails() {
            true => Change::Everything,
            false => Change::Record(transaction.operations[0].key().clone()),
        };
        for host in &mut self.hosts {
            host.changes.add(change.clone());
        }
        self.store.commit(transaction, Stamp(self.millis)).0
    }

    fn write(&mut self, write: impl FnOnce(Transaction) -> Transaction) {
        self.millis += 1;
        self.commit(&write(Transaction::new(TransactionId("user".into()))));
    }

    fn add_job(&mut self, bytes: usize) {
        let id = JobId::new(format!("{:08x}-0000-7000-8000-000000000000", self.millis));
        let mut job = JobRecord::new(id, ContextId::new("c"), "c", "Main", Stamp(0));
        job.result = Some(Payload::Inline(format!("{:bytes$}", self.millis)));
        let key = layout().done(&job.id);
        // A real store returns the text alone, without the value that it was made of.
        let text = Content::from(encode(&job).as_str());
        self.write(|write| write.create(key.clone(), text));
        self.jobs.insert(key, (job, Stamp(self.millis)));
    }

    /// As the end of a callback does.
    fn amend_jobs(&mut self) {
        for key in Vec::from_iter(self.jobs.keys().cloned()) {
            let mut job: JobRecord = self.store.get(&key).unwrap().value.read().unwrap();
            job.user.push('x');
            self.write(|write| write.put_any(key.clone(), encode(&job)));
            let expected = self.jobs.get_mut(&key).unwrap();
            (expected.0.user, expected.1) = (job.user, Stamp(self.millis));
        }
    }

    fn respond(&mut self, request: BudgetRequest) -> BudgetResponse {
        let BudgetRequest::Move(jobs) = request else {
            let folders = self.store.records().filter_map(|(key, _)| key.folder());
            return BudgetResponse::Subfolders(folders.collect());
        };
        let count = if self.fails() { 1 } else { jobs.len() };
        let moved = jobs.into_iter().take(count).map(|(id, mut job)| {
            let text = job.result.as_ref().and_then(movable).unwrap();
            self.objects.insert(id.to_string(), text.to_owned());
            job.result = Some(Payload::Object(id.to_string()));
            job
        });
        BudgetResponse::Moved(moved.collect())
    }

    fn step(&mut self, index: usize) {
        let fails = self.fails();
        let reason = String::new();
        let host = &mut self.hosts[index];
        let step = host
            .accountant
            .next(Time::from_millis(self.millis), host.reply.clone());
        self.hosts[index].reply = match step {
            Step::Wait(pause) => {
                self.millis += u64::try_from(pause.as_millis()).unwrap();
                Reply::Resumed
            }
            Step::Done(_) => {
                host.accountant.notify(std::mem::take(&mut host.changes));
                Reply::Resumed
            }
            Step::Read(_) if fails => Reply::Read(ReadOutcome::Failed { reason }),
            Step::Read(query) => {
                self.reads += 1;
                let found = self.store.read(&query, Stamp(self.millis));
                Reply::Read(ReadOutcome::Snapshot(found))
            }
            Step::Commit(transaction) if fails => {
                self.delayed.push(transaction);
                Reply::Committed(CommitOutcome::Unknown)
            }
            Step::Commit(transaction) => Reply::Committed(self.commit(&transaction)),
            Step::Request(_) if fails => Reply::Response(BudgetResponse::Failed(reason)),
            Step::Request(request) => Reply::Response(self.respond(request)),
        };
    }

    fn run_for(&mut self, seconds: u64) {
        let end = self.millis + seconds * 1_000;
        while self.millis < end {
            self.step(0);
        }
    }

    fn published(&self) -> Option<u64> {
        let found = self
            .store
            .read(&Query::keys([Usage::key()]), Stamp(self.millis));
        Usage::of(&found).map(|usage| usage.bytes)
    }

    fn check_jobs(&self, seed: u64) {
        for (key, expected) in &self.jobs {
            let stored = self.store.get(key).unwrap();
            let mut job: JobRecord = stored.value.read().unwrap();
            if let Some(Payload::Object(name)) = &job.result {
                job.result = Some(Payload::Inline(self.objects[name].clone()));
            }
            assert!(
                (job, last_written(stored)) == *expected,
                "seed {seed}: {key}"
            );
        }
    }
}

#[test]
fn o7_moves_keep_content_and_retention() {
    for seed in 0..30 {
        let mut site = Site::new(seed);
        site.has_faults = true;
        for _ in 0..1_500 {
            match site.random.next() % 300 {
                0..6 => site.add_job(12_000),
                6..8 => site.add_job(10),
                8 | 9 => {
                    if let Some((key, _)) = site.jobs.pop_first() {
                        site.write(|write| write.delete_any(key));
                    }
                }
                10 | 11 => site.amend_jobs(),
                12 => site.hosts[0] = Host::new(site.millis),
                13..18 => {
                    for transaction in std::mem::take(&mut site.delayed) {
                        site.commit(&transaction);
                    }
                    site.check_jobs(seed);
                }
                other => site.step(usize::from(other % 2 == 0)),
            }
        }
        site.has_faults = false;
        site.run_for(120);
        site.check_jobs(seed);
        let records = site
            .store
            .records()
            .filter(|(key, _)| **key != Usage::key());
        let sizes: Vec<u64> = records
            .map(|(key, stored)| size(key, stored).into())
            .collect();
        let bytes = sizes.iter().sum();
        assert_eq!(sizes.len(), site.jobs.len(), "seed {seed}");
        assert_eq!(site.published(), Some(bytes), "seed {seed}");
        assert_eq!(BUDGET.level(bytes), Level::Low, "seed {seed}");
        assert!(!site.objects.is_empty(), "seed {seed}");
    }
}

#[test]
fn o7_stored_text_is_rewritten() {
    let mut site = Site::new(0);
    (0..20).for_each(|_| site.add_job(12_000));
    site.run_for(10);
    assert_eq!(BUDGET.level(site.published().unwrap()), Level::Low);
}

#[test]
fn o6_small_store_is_left_alone() {
    let mut site = Site::new(0);
    (0..5).for_each(|_| site.add_job(12_000));
    site.run_for(10);
    let reads = site.reads;
    site.run_for(30);
    assert_eq!((site.reads, site.objects.len()), (reads, 0));
}

/// It expires only if no accountant runs.
#[test]
fn o6_full_level_survives_failover() {
    let mut site = Site::new(0);
    (0..600).for_each(|_| site.add_job(10));
    site.run_for(10);
    let full = site.published().unwrap();
    assert_eq!(BUDGET.level(full), Level::Full);
    site.hosts[0] = Host::new(2);
    for _ in 0..200 {
        site.step(0);
        assert_eq!(site.published(), Some(full));
    }
    site.millis += 600_000;
    assert_eq!(site.published(), None);
}

#[test]
fn o6_outdated_size_is_not_republished() {
    let mut site = Site::new(0);
    (0..600).for_each(|_| site.add_job(10));
    site.run_for(10);
    while let Some((key, _)) = site.jobs.pop_first() {
        site.write(|write| write.delete_any(key));
    }
    site.millis += 600_000;
    site.hosts[0] = Host::new(2);
    while site.published().is_none() {
        site.step(0);
    }
    assert_eq!(site.published(), Some(0));
}

#[test]
fn o6_only_large_changes_publish_promptly() {
    for (bytes, is_published) in [(10, false), (12_000, true)] {
        let mut site = Site::new(0);
        site.run_for(5);
        site.add_job(bytes);
        site.run_for(5);
        assert_eq!(site.published().unwrap() > 0, is_published);
    }
}

#[test]
fn o7_backlog_moves_without_pauses() {
    let mut site = Site::new(0);
    site.run_for(5);
    (0..160).for_each(|_| site.add_job(2_000));
    site.run_for(3);
    let largest = site
        .store
        .records()
        .map(|(_, stored)| stored.value.len())
        .max();
    assert!(largest < Some(2_000), "{largest:?}");
}
