//! Cases that the simulator does not cover, because its quotas and roles are constant.

use super::*;
use crate::identity::{CallId, ClusterId, ContextId, JobId};
use crate::jobs::catalog::{Change, Edit};
use crate::jobs::task::{Reply, Step, Task};
use crate::records::cluster::Generation;
use crate::records::data::DataRecord;
use crate::records::job::{
    BINARY_VERSIONS_MAX, BinaryRecord, BinaryType, BinaryVersion, JobRecord,
};
use crate::records::layout::Layout;
use crate::records::quota::{Account, Quota, Relief, Resource};
use crate::store::encode;
use crate::store::model::StoreModel;
use crate::store::transaction::{CommitOutcome, ReadOutcome, Transaction, TransactionId};
use crate::time::{Stamp, Time};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Default)]
struct Site {
    store: StoreModel,
    generation: Generation,
    now: Stamp,
    reads: usize,
}

impl Site {
    /// Runs an edit under a quota. A refusal returns the usage that it reports.
    fn apply(&mut self, user: &str, quota: Option<Quota>, edit: Edit) -> Result<(), u64> {
        let layout = Layout::new(&ClusterId::new("one"));
        let account = quota.map(|quota| Account {
            user: user.to_owned(),
            quotas: vec![quota],
        });
        let change = Change::new(
            layout.clone(),
            edit,
            TransactionId("t".into()),
            Duration::ZERO,
        );
        let mut task = Charged::new(change, layout, account, self.generation);
        let mut reply = Reply::Resumed;
        self.reads = 0;
        loop {
            reply = match task.next(Time::ZERO, reply) {
                Step::Read(query) => {
                    self.reads += 1;
                    Reply::Read(ReadOutcome::Snapshot(self.store.read(&query, self.now)))
                }
                Step::Commit(all) => Reply::Committed(self.store.commit(&all, self.now).0),
                Step::Done(Ok(changed)) => {
                    changed.unwrap();
                    return Ok(());
                }
                Step::Done(Err(refusal)) => return Err(refusal.exceeded.used),
                Step::Wait(_) => Reply::Resumed,
            };
        }
    }

    fn upload(&mut self, user: &str, quota: Option<Quota>, bytes: u64) -> Result<(), u64> {
        self.now.0 += 1;
        let file = DataRecord::new("f".into(), self.now.0.to_string(), bytes, user.into());
        let edit = Edit::add_data_file(file, |at| format!("1970-01-01T00:00:00.{:03}Z", at.0));
        self.apply(user, quota, edit)
    }
}

fn own(bytes: u64) -> Option<Quota> {
    Some(Quota::of_user("ann", [(Resource::Bytes, bytes)].into()))
}

fn role(configured: &[&str], is_member: Option<bool>) -> Option<Quota> {
    let members: BTreeSet<String> = configured.iter().map(|user| (*user).into()).collect();
    let limits = [(Resource::Bytes, 10)].into();
    Some(Quota::of_role("etl", limits, members, is_member))
}

#[test]
fn q2_unmetered_writes_count_after_restart() {
    let mut site = Site::default();
    assert_eq!(site.upload("ann", None, 4), Ok(()));
    assert!(
        site.store
            .records()
            .all(|(key, _)| !key.as_str().contains("quota"))
    );
    assert_eq!(site.upload("ann", own(10), 7), Err(4));
    assert_eq!(site.upload("ann", own(10), 1), Ok(()));
    assert_eq!(site.upload("ann", own(10), 1), Ok(()));
    assert_eq!(site.reads, 2, "far from the limit, nothing is counted");
    assert_eq!(site.upload("ann", None, 4), Ok(()));
    site.generation = site.generation.next();
    assert_eq!(site.upload("ann", own(10), 1), Err(10));
    assert_eq!(site.upload("ann", own(3), 0), Err(10));
}

/// A user counts for a role from the first request with it until one without.
#[test]
fn q4_role_membership_follows_requests() {
    let mut site = Site::default();
    let member = || role(&[], Some(true));
    let other = || role(&[], Some(false));
    assert_eq!(site.upload("ann", None, 5), Ok(()));
    assert_eq!(site.upload("bob", member(), 1), Ok(()));
    assert_eq!(site.upload("ann", member(), 4), Ok(()));
    assert_eq!(site.upload("bob", member(), 1), Err(10));
    assert_eq!(site.upload("ann", role(&[], None), 1), Err(10));
    assert_eq!(site.upload("cy", role(&[], None), 20), Ok(()));
    assert_eq!(site.upload("ann", other(), 20), Ok(()));
    assert_eq!(site.upload("bob", member(), 1), Ok(()));
    assert_eq!(site.upload("bob", role(&["cy"], Some(true)), 1), Err(22));
}

#[test]
fn q3_application_file_counts_once() {
    let mut site = Site::default();
    let file = |hash: &str| Edit::add_application_file("ann".into(), hash.into(), 6);
    assert_eq!(site.apply("ann", own(10), file("a")), Ok(()));
    assert_eq!(site.apply("ann", own(10), file("a")), Ok(()));
    assert_eq!(site.apply("ann", own(10), file("b")), Err(6));
    site.now = site.now.after(Duration::from_secs(24 * 3_600));
    assert_eq!(site.apply("ann", own(10), file("b")), Ok(()));
}

#[test]
fn q10_deletion_frees_limited_daily_room() {
    let mut site = Site::default();
    let mut cycle = |hash: &str, hour: u64| {
        site.now = Stamp(hour * 3_600_000);
        let version = BinaryVersion {
            hash: hash.into(),
            binary_type: BinaryType::Jar,
            uploaded: Stamp(0),
            bytes: 4,
        };
        site.apply("ann", own(5), Edit::upload_binary("b".into(), version))?;
        site.apply("ann", None, Edit::delete_binary("b".into()))
    };
    assert_eq!([cycle("a", 0), cycle("b", 1)], [Ok(()); 2]);
    assert_eq!(cycle("c", 2), Err(8));
    assert_eq!(cycle("b", 2), Ok(()), "the store has this content");
    assert_eq!(cycle("c", 23), Err(8));
    assert_eq!([cycle("c", 24), cycle("d", 25)], [Ok(()), Err(8)]);
}

#[test]
fn q10_repeated_upload_counts_once() {
    let mut site = Site::default();
    let file = |hash: u64, bytes| Edit::add_application_file("ann".into(), hash.to_string(), bytes);
    for number in 0..1_000 {
        assert_eq!(site.apply("ann", own(200), file(number % 100, 1)), Ok(()));
    }
    assert_eq!(site.apply("ann", own(200), file(100, 100)), Ok(()));
    let deletion = Edit::delete_application_file("ann".into(), "100".into());
    assert_eq!(site.apply("ann", None, deletion), Ok(()));
    assert_eq!(site.apply("ann", own(200), file(101, 100)), Ok(()));
}

#[test]
fn q3_spare_counts_for_nobody() {
    let mut site = Site::default();
    let layout = Layout::new(&ClusterId::new("one"));
    let mut all = Transaction::new(TransactionId("t".into()));
    for (id, user, mark) in [("a", "ann", "later"), ("b", "~spare", "spare")] {
        let mut context = json!({"id": id, "name": id, "settings": "{}", "adhoc": false,
            "user": user, "state": "STARTED", "started": 1});
        context[mark] = json!({"pool": "p", "fit": "f"});
        all = all.create(layout.context(&ContextId::new(id)), encode(&context));
    }
    let _ = site.store.commit(&all, site.now);
    let mut census = census::Census::new(&layout, [Resource::Contexts].into(), None);
    while let Some(query) = census.query() {
        census.see(&site.store.read(&query, site.now));
    }
    assert_eq!(census.holders(), BTreeSet::from(["ann"]));
}

fn layout() -> Layout {
    Layout::new(&ClusterId::new("one"))
}

fn transaction() -> Transaction {
    Transaction::new(TransactionId("t".into()))
}

fn new_context(id: &str, user: &str) -> Transaction {
    let context = json!({"id": id, "name": id, "settings": "{}", "adhoc": false,
        "user": user, "state": "RUNNING", "started": 1});
    transaction().create(layout().context(&ContextId::new(id)), encode(&context))
}

fn new_job(number: usize, user: &str) -> Transaction {
    let id = JobId::new(format!("{user}{number}"));
    let mut job = JobRecord::new(id, ContextId::new("shared"), "shared", "Main", Stamp(1));
    job.user = user.to_owned();
    transaction().create(layout().job(&job.context, &job.id), encode(&job))
}

impl Site {
    fn write(&mut self, transaction: &Transaction) {
        let stamp = self.now;
        assert_eq!(
            self.store.commit(transaction, stamp).0,
            CommitOutcome::Committed { stamp }
        );
    }

    fn undo(&mut self, creation: &Transaction) {
        self.write(&transaction().delete_any(creation.operations[0].key().clone()));
    }

    /// Admits a request of Ann. Returns the usage that a refusal reports, and how many records were
    /// read.
    fn admit(&mut self, limit: (Resource, u64), new: &Transaction) -> (Result<(), u64>, usize) {
        let account = Account {
            user: "ann".into(),
            quotas: vec![Quota::of_user("ann", [limit].into())],
        };
        let mut admission = Admission::of(&layout(), &account, self.generation, new).unwrap();
        let mut records = 0;
        loop {
            let found = self.store.read(&admission.query(), self.now);
            records += found.records.len();
            match admission.see(&found) {
                None => {}
                Some(Verdict::Exceeded(exceeded)) => return (Err(exceeded.used), records),
                Some(verdict) => {
                    assert_eq!(verdict, Verdict::Admitted);
                    self.write(&admission.transaction(new.id.clone()));
                    return (Ok(()), records);
                }
            }
        }
    }

    fn with_jobs_of_bob() -> Self {
        let mut site = Self::default();
        site.write(&new_context("shared", "bob"));
        (0..200).for_each(|number| site.write(&new_job(number, "bob")));
        site
    }
}

/// A count reads only its user's jobs, until an earlier release admits one.
#[test]
fn q7_index_limits_reads_until_invalidated() {
    let mut site = Site::with_jobs_of_bob();
    let limit = (Resource::Jobs, 2);
    site.write(&new_job(0, "ann"));
    assert_eq!(site.admit(limit, &new_job(1, "ann")), (Ok(()), 202));
    assert_eq!(site.admit(limit, &new_job(2, "ann")), (Err(2), 4));
    site.undo(&new_job(0, "ann"));
    assert_eq!(site.admit(limit, &new_job(2, "ann")), (Ok(()), 2));
    site.undo(&new_job(1, "ann"));
    let key = layout().quota(&Quota::of_user("ann", [limit].into()), limit.0);
    let unchanged = site.store.get(&key).unwrap().value.clone();
    site.write(&new_job(3, "ann").put_any(key, unchanged));
    assert_eq!(site.admit(limit, &new_job(4, "ann")), (Err(2), 205));
}

#[test]
fn q7_index_stays_small_and_exact() {
    let mut site = Site::with_jobs_of_bob();
    let limit = (Resource::Jobs, 300);
    for number in 0..400 {
        let (verdict, records) = site.admit(limit, &new_job(number, "ann"));
        assert!(verdict.is_ok() && (records == 1 || number == 0), "{number}");
        site.undo(&new_job(number, "ann"));
    }
    let refusal = (400..800).find_map(|number| {
        let used = site.admit(limit, &new_job(number, "ann")).0.err()?;
        Some((number, used))
    });
    assert_eq!(refusal, Some((700, 300)));
}

#[test]
fn q7_creation_is_followed_to_spare() {
    let mut site = Site::default();
    (0..50).for_each(|number| site.write(&new_context(&number.to_string(), "bob")));
    let call = |key, progress| {
        let name = crate::store::key::Key::name(&key);
        let call = json!({"id": name, "user": "ann", "route": "", "deadline_ms": 1, "progress": progress,
            "operation": {"operation": "create-context", "name": name, "settings": "", "adhoc": false}});
        transaction().create(key, encode(&call))
    };
    let open = |id| call(layout().call(&CallId::new(id)), json!({"state": "open"}));
    let limit = (Resource::Contexts, 1);
    assert_eq!(site.admit(limit, &open("a")), (Ok(()), 50));
    assert_eq!(site.admit(limit, &open("b")), (Err(1), 3));
    let created =
        json!({"state": "settled", "outcome": {"outcome": "context-created", "context": "spare"}});
    let settled = call(layout().settled(&CallId::new("a")), created);
    site.undo(&open("a"));
    site.write(&settled);
    site.write(&new_context("spare", "ann"));
    assert_eq!(site.admit(limit, &open("b")), (Err(1), 4));
    site.undo(&settled);
    assert_eq!(site.admit(limit, &open("b")), (Err(1), 53));
}

#[test]
fn unknown_record_kind_is_refused() {
    let account = Account {
        user: "ann".into(),
        quotas: vec![Quota::of_user("ann", [(Resource::Jobs, 9)].into())],
    };
    let site = Site::default();
    let new = new_job(1, "ann").create(layout().root().child("unknown"), "{}".into());
    let mut admission = Admission::of(&layout(), &account, site.generation, &new).unwrap();
    for _ in 0..2 {
        let found = site.store.read(&admission.query(), site.now);
        assert_eq!(admission.see(&found), Some(Verdict::Conflict(1)));
    }
}

#[test]
fn q3_upload_frees_only_evicted_version() {
    let version = |number| BinaryVersion {
        hash: format!("{number}"),
        binary_type: BinaryType::Jar,
        uploaded: Stamp(number),
        bytes: 1,
    };
    let max = BINARY_VERSIONS_MAX as u64;
    let mut binary = BinaryRecord::default();
    for number in 0..max {
        binary.versions.insert(0, version(number));
        binary.set_uploader("ann");
    }
    let mut site = Site::default();
    site.write(&transaction().create(layout().binary("full"), encode(&binary)));
    let upload = |name: &str| Edit::upload_binary(name.into(), version(max));
    assert_eq!(site.apply("ann", own(max), upload("other")), Err(max));
    assert_eq!(site.apply("ann", own(max), upload("full")), Ok(()));
}

#[test]
fn q9_refusal_mentions_stopping_context() {
    let account = Account {
        user: "ann".into(),
        quotas: vec![Quota::of_user("ann", [(Resource::Contexts, 1)].into())],
    };
    let call = json!({"id": "b", "user": "ann", "route": "", "deadline_ms": 1, "progress": {"state": "open"},
        "operation": {"operation": "create-context", "name": "b", "settings": "", "adhoc": false}});
    let creation = transaction().create(layout().call(&CallId::new("b")), encode(&call));
    for (state, relief) in [("RUNNING", None), ("STOPPING", Some(Relief::ContextsEnd))] {
        let mut site = Site::default();
        let context = json!({"id": "a", "name": "a", "settings": "{}", "adhoc": false,
            "user": "ann", "state": state, "started": 1});
        site.write(&transaction().create(layout().context(&ContextId::new("a")), encode(&context)));
        let mut admission = Admission::of(&layout(), &account, site.generation, &creation).unwrap();
        let verdict =
            (0..10).find_map(|_| admission.see(&site.store.read(&admission.query(), site.now)));
        let Some(Verdict::Exceeded(exceeded)) = verdict else {
            panic!("{verdict:?}");
        };
        assert_eq!(exceeded.relief, relief);
    }
}

#[test]
fn q4_role_usage_includes_caller() {
    let mut site = Site::default();
    site.upload("ann", None, 5).unwrap();
    site.upload("bob", None, 2).unwrap();
    let role = role(&["bob"], None).unwrap();
    let mut survey = UsageSurvey::new(&layout(), std::slice::from_ref(&role), None);
    let mut step = survey.next(Time::ZERO, Reply::Resumed);
    while let Step::Read(query) = &step {
        let found = ReadOutcome::Snapshot(site.store.read(query, site.now));
        step = survey.next(Time::ZERO, Reply::Read(found));
    }
    let Step::Done(Ok(usage)) = step else {
        panic!("{step:?}");
    };
    assert_eq!(
        [None, Some("ann")].map(|caller| usage.of(&role, caller)[&Resource::Bytes]),
        [2, 7]
    );
}
