//! The tasks against the model of a store, with crashes, unknown outcomes and lost commits.

use super::*;
use crate::identity::{Address, ClusterId, Identity, Incarnation};
use crate::jobs::task::{Reply, Step, Task};
use crate::records::Rest;
use crate::records::cluster::{ClusterRecord, Roster, Secret};
use crate::records::layout::{Layout, cluster_key};
use crate::records::tokens::TokenRecord;
use crate::store::content::Content;
use crate::store::encode;
use crate::store::key::Key;
use crate::store::model::StoreModel;
use crate::store::transaction::{CommitOutcome, ReadOutcome, Transaction, TransactionId};
use crate::time::{Stamp, Time};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3_600);

fn layout() -> Layout {
    Layout::new(&ClusterId::new("one"))
}

fn token(number: usize, user: &str) -> TokenRecord {
    TokenRecord {
        sha256: format!("{number:012x}{:052}", 0),
        user: user.to_owned(),
        ..TokenRecord::default()
    }
}

fn revoke_user(user: &str, file: &[TokenRecord]) -> TokenEdit {
    let user = Some(user.to_owned());
    TokenEdit::Revoke {
        selection: Selection { id: None, user },
        file: file.to_vec(),
    }
}

#[derive(Clone)]
struct Site {
    store: StoreModel,
    now: Stamp,
    ids: u64,
}

impl Site {
    fn new() -> Self {
        let mut site = Self {
            store: StoreModel::new(),
            now: Stamp(1),
            ids: 0,
        };
        site.name_cluster("one");
        site
    }

    fn name_cluster(&mut self, id: &str) {
        let cluster = ClusterRecord {
            id: ClusterId::new(id),
            secret: Secret(String::new()),
            roster: Roster::default(),
            rest: Rest::new(),
        };
        self.put(cluster_key(), encode(&cluster));
    }

    fn put(&mut self, key: Key, value: Content) {
        let empty = Transaction::new(self.id());
        let transaction = match self.store.get(&key) {
            Some(_) => empty.put_any(key, value),
            None => empty.create(key, value),
        };
        self.store.commit(&transaction, self.now);
    }

    fn id(&mut self) -> TransactionId {
        self.ids += 1;
        TransactionId(self.ids.to_string())
    }

    fn reply<O>(&mut self, step: Step<Infallible, O>) -> Result<Reply<Infallible>, O> {
        Ok(match step {
            Step::Wait(_) => Reply::Resumed,
            Step::Read(query) => {
                Reply::Read(ReadOutcome::Snapshot(self.store.read(&query, self.now)))
            }
            Step::Commit(transaction) => {
                Reply::Committed(self.store.commit(&transaction, self.now).0)
            }
            Step::Done(outcome) => return Err(outcome),
        })
    }

    fn run<T: Task<Request = Infallible, Response = Infallible>>(
        &mut self,
        mut task: T,
    ) -> T::Outcome {
        let mut reply = Reply::Resumed;
        let mut now = Time::ZERO;
        loop {
            now = now.after(Duration::from_millis(1));
            reply = match self.reply(task.next(now, reply)) {
                Ok(reply) => reply,
                Err(outcome) => return outcome,
            };
        }
    }

    fn task(&mut self, edit: TokenEdit) -> TokenChange {
        TokenChange::new(layout(), edit, self.id(), Duration::from_secs(1))
    }

    fn change(&mut self, edit: TokenEdit) -> Result<Vec<TokenRecord>, TokenError> {
        let task = self.task(edit);
        self.run(task)
    }

    fn check(&mut self, known: &Arc<TokenList>, first: &[TokenRecord]) -> Arc<TokenList> {
        let task = TokenCheck::new(layout(), Arc::clone(known), first.to_vec(), self.id());
        self.run(task).unwrap()
    }

    /// What a server admits that remembers nothing.
    fn valid(&mut self, first: &[TokenRecord]) -> Vec<TokenRecord> {
        let list = self.check(&Arc::default(), first);
        let valid = list.tokens().filter(|token| token.is_valid(self.now));
        valid.cloned().collect()
    }
}

/// What may happen to a step of a task.
#[derive(Clone, Copy, Debug)]
enum Fault {
    None,
    Crash,
    /// A read fails; a commit is made, and its response is lost.
    Failure,
    /// A commit's response is lost, and it arrives after everything else.
    Late,
}

/// Runs `first` with a fault at one step, and `second` whole before another. Returns the outcome of
/// `first` unless it crashed.
fn race(
    site: &mut Site,
    [first, second]: [TokenEdit; 2],
    (fault, fault_at, second_at): (Fault, usize, usize),
) -> Option<Result<Vec<TokenRecord>, TokenError>> {
    let mut task = site.task(first);
    let mut reply = Reply::Resumed;
    let mut second = Some(second);
    let mut late = None;
    let mut outcome = None;
    for index in 0..100 {
        let step = task.next(Time::ZERO, reply);
        if let Some(second) = second.take_if(|_| index == second_at) {
            site.change(second).unwrap();
        }
        let fault = if index == fault_at {
            fault
        } else {
            Fault::None
        };
        reply = match (fault, step) {
            (Fault::Crash, Step::Commit(transaction)) => {
                late = Some(transaction);
                break;
            }
            (Fault::Crash, _) => break,
            (Fault::Failure, Step::Read(_)) => Reply::Read(ReadOutcome::Failed {
                reason: String::new(),
            }),
            (Fault::Failure, Step::Commit(transaction)) => {
                site.store.commit(&transaction, site.now);
                Reply::Committed(CommitOutcome::Unknown)
            }
            (Fault::Late, Step::Commit(transaction)) => {
                late = Some(transaction);
                Reply::Committed(CommitOutcome::Unknown)
            }
            (_, step) => match site.reply(step) {
                Ok(reply) => reply,
                Err(done) => {
                    outcome = Some(done);
                    break;
                }
            },
        };
    }
    if let Some(second) = second {
        site.change(second).unwrap();
    }
    if let Some(late) = late {
        site.store.commit(&late, site.now);
    }
    outcome
}

fn schedules() -> impl Iterator<Item = (Fault, usize, usize)> {
    let faults = [Fault::None, Fault::Crash, Fault::Failure, Fault::Late].into_iter();
    faults.flat_map(|fault| (0..10).flat_map(move |at| (0..12).map(move |by| (fault, at, by))))
}

#[test]
fn import_never_undoes_revocation() {
    let file = [token(1, "ann")];
    for schedule in schedules() {
        let mut site = Site::new();
        let edits = [TokenEdit::Add(file[0].clone()), revoke_user("ann", &file)];
        let outcome = race(&mut site, edits, schedule);
        assert!(outcome.is_none_or(|it| it.is_ok()), "{schedule:?}");
        assert_eq!(site.valid(&file), [], "{schedule:?}");
    }
}

#[test]
fn acknowledged_revocation_is_complete() {
    let mut before = Site::new();
    for number in 0..20 {
        before.change(TokenEdit::Add(token(number, "ann"))).unwrap();
    }
    for schedule in schedules() {
        let mut site = before.clone();
        let bobs = token(99, "bob");
        let edits = [revoke_user("ann", &[]), TokenEdit::Add(bobs.clone())];
        let outcome = race(&mut site, edits, schedule);
        let valid = site.valid(&[]);
        assert!(valid.contains(&bobs), "{schedule:?}");
        match outcome {
            Some(revoked) => assert_eq!((revoked.unwrap().len(), valid.len()), (20, 1)),
            None => assert!(matches!(schedule.0, Fault::Crash), "{schedule:?}"),
        }
    }
}

#[test]
fn timeout_reports_doubt() {
    let mut site = Site::new();
    let mut task = site.task(TokenEdit::Add(token(1, "ann")));
    let mut step = task.next(Time::ZERO, Reply::Resumed);
    while !matches!(step, Step::Commit(_)) {
        step = task.next(Time::ZERO, site.reply(step).unwrap());
    }
    let unknown = Reply::Committed(CommitOutcome::Unknown);
    let step = task.next(Time::from_millis(1_000), unknown);
    assert!(matches!(step, Step::Done(Err(TokenError::InDoubt(_)))));

    site.name_cluster("repaired");
    let outcome = site.change(revoke_user("ann", &[]));
    assert!(matches!(outcome, Err(TokenError::Unavailable(_))));
    let check = TokenCheck::new(layout(), Arc::default(), Vec::new(), site.id());
    assert!(site.run(check).is_err());
}

#[test]
fn hash_keeps_its_user() {
    let mut site = Site::new();
    site.change(TokenEdit::Add(token(1, "ann"))).unwrap();
    let outcome = site.change(TokenEdit::Add(token(1, "bob")));
    assert_eq!(outcome, Err(TokenError::Differs));
}

#[test]
fn first_tokens_need_unused_store() {
    let mut site = Site::new();
    let first = [token(1, "admin")];
    assert_eq!(site.valid(&first), first);
    site.change(revoke_user("admin", &[])).unwrap();
    site.now = site.now.after(DAY * 31);
    site.change(TokenEdit::Add(token(2, "ann"))).unwrap();
    assert!(!site.check(&Arc::default(), &first).has(&first[0].sha256));
}

#[test]
fn revoked_file_token_outlasts_expiry() {
    let mut site = Site::new();
    let file = [None, Some(Stamp(5))].map(|expires| TokenRecord {
        is_from_file: true,
        expires,
        ..token(usize::from(expires.is_some()), "ann")
    });
    site.change(revoke_user("ann", &file)).unwrap();
    site.now = site.now.after(DAY * 31);
    site.change(TokenEdit::Add(token(2, "bob"))).unwrap();
    let list = site.check(&Arc::default(), &[]);
    assert_eq!(file.map(|token| list.has(&token.sha256)), [true, false]);
}

#[test]
fn limits_refuse_only_creations() {
    let mut site = Site::new();
    for number in 0..TOKENS_MAX {
        let token = token(number, &(number / USER_TOKENS_MAX).to_string());
        site.put(layout().tokens().child(&token.sha256), encode(&token));
    }
    let new = |user| TokenEdit::Add(token(TOKENS_MAX, user));
    assert_eq!(site.change(new("0")), Err(TokenError::UserFull));
    assert_eq!(site.change(new("ann")), Err(TokenError::Full));
    let revoked = site.change(revoke_user("ann", &[token(TOKENS_MAX, "ann")]));
    assert_eq!(revoked.unwrap().len(), 1);
}

#[test]
fn lost_revocation_is_stored_again() {
    let empty = Site::new();
    let first = [token(0, "ann")];
    let mut site = empty.clone();
    site.check(&Arc::default(), &first);
    for number in 1..20 {
        site.change(TokenEdit::Add(token(number, "ann"))).unwrap();
    }
    let backup = site.clone();
    site.change(revoke_user("ann", &[])).unwrap();
    let running = site.check(&Arc::default(), &first);
    let restarted = Arc::new(TokenList::remembering(running.revoked().cloned().collect()));
    for (mut site, mut list) in [(backup, running), (empty, restarted)] {
        for lost in [20, 4, 0] {
            list = site.check(&list, &first);
            assert_eq!(
                (list.lost_revocations(), list.revoked().count()),
                (lost, 20)
            );
        }
        assert!(Arc::ptr_eq(&list, &site.check(&list, &first)));
        assert_eq!(site.valid(&first), []);
    }
}

#[test]
fn lost_revocation_survives_roster_change() {
    let mut site = Site::new();
    site.change(TokenEdit::Add(token(1, "ann"))).unwrap();
    let mut backup = site.clone();
    site.change(revoke_user("ann", &[])).unwrap();
    let known = site.check(&Arc::default(), &[]);
    let mut task = TokenCheck::new(layout(), known, Vec::new(), backup.id());
    let mut reply = Reply::Resumed;
    let mut has_changed = false;
    loop {
        let step = task.next(Time::ZERO, reply);
        if matches!(step, Step::Commit(_)) && !std::mem::replace(&mut has_changed, true) {
            backup.name_cluster("one");
        }
        let Ok(next) = backup.reply(step) else { break };
        reply = next;
    }
    assert_eq!(backup.valid(&[]), []);
}

#[test]
fn damaged_record_admits_nobody() {
    let mut site = Site::new();
    let damaged = token(1, "ann").sha256;
    site.put(layout().tokens().child(&damaged), "{".into());
    site.change(TokenEdit::Add(token(2, "bob"))).unwrap();
    let list = site.check(&Arc::default(), &[]);
    assert!(list.has(&damaged) && list.get(&damaged).is_none());
    assert_eq!((list.damaged(), list.tokens().count()), (1, 1));
}

#[test]
fn freshness_through_pause_and_outage() {
    let at = |seconds: u64| Time::from_millis(seconds * 1_000);
    let mut freshness = Freshness::new(Duration::from_secs(60));
    assert_eq!(freshness.standing(at(0)), Standing::Unchecked);
    freshness.fail(at(0), at(1));
    assert_eq!(freshness.standing(at(1)), Standing::Expired);
    freshness.succeed(at(10));
    assert_eq!(freshness.standing(at(13)), Standing::Fresh);
    assert!(freshness.covers(at(10)) && !freshness.covers(at(11)));
    // A pause during a check.
    freshness.fail(at(11), at(30));
    assert_eq!(freshness.standing(at(30)), Standing::Unchecked);
    freshness.fail(at(30), at(31));
    assert_eq!(freshness.standing(at(31)), Standing::Stale);
    // A pause during the outage.
    assert_eq!(freshness.standing(at(50)), Standing::Unchecked);
    freshness.fail(at(68), at(69));
    assert_eq!(freshness.standing(at(70)), Standing::Stale);
    assert_eq!(freshness.standing(at(71)), Standing::Expired);
}

#[test]
fn only_members_files_are_compared() {
    let server =
        |port, incarnation| Identity::new(Address::new("h", port), Incarnation(incarnation));
    let mut site = Site::new();
    let mut compare = |own: &Identity, digest: &str, other: &Identity| {
        let own = (own.clone(), digest.to_owned());
        let task = FileComparison::new(layout(), own, vec![other.clone()], site.id());
        let files = site.run(task).unwrap();
        (files.differing.len(), files.unreported.len())
    };
    let a = server(1, 1);
    let b = server(2, 1);
    let restarted = server(2, 2);
    assert_eq!(compare(&a, "new", &b), (0, 1));
    assert_eq!(compare(&b, "old", &a), (1, 0));
    assert_eq!(compare(&a, "new", &b), (1, 0));
    assert_eq!(compare(&a, "new", &restarted), (0, 1));
    assert_eq!(compare(&restarted, "new", &a), (0, 0));
}
