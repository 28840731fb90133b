//! A relay in front of a [`StoreModel`] with two contexts, and a route by itself.

mod merge;
mod objects;
mod queue;
mod records;
mod route;

use super::*;
use crate::config::Times;
use crate::identity::{ClusterId, ContextId, Incarnation, JobId};
use crate::input::Ticket;
use crate::records::context::IntentNumber;
use crate::records::job::JobRecord;
use crate::records::layout::Layout;
use crate::records::ownership::UploadPolicy;
use crate::store::content::Record;
use crate::store::encode;
use crate::store::key::Key;
use crate::store::model::StoreModel;
use crate::store::transaction::{
    Change, CommitOutcome, Query, ReadOutcome, Snapshot, Transaction, TransactionId, Version,
};
use crate::time::{Stamp, Time};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The hour in which the ids were made.
const STAMP: Stamp = Stamp(0x018e_2b1c_5f00);
/// The numbers of the contexts. Each has a driver and a live job of the same number.
const OWN: u64 = 1;
const OTHER: u64 = 2;
const INTENT: IntentNumber = IntentNumber(5);

struct Site {
    relay: Relay,
    store: StoreModel,
    now: Time,
    reads: usize,
    is_store_down: bool,
    /// What any spilled configuration names.
    scanned: NamedFiles,
}

fn layout() -> Layout {
    Layout::new(&ClusterId::new("site"))
}

fn context(number: u64) -> ContextId {
    ContextId::new(format!("018e2b1c-5f00-7000-9000-{number:012x}"))
}

fn job_id(number: u64) -> JobId {
    JobId::new(format!("018e2b1c-5f00-7000-8000-{number:012x}"))
}

fn attempt(number: u64) -> AttemptId {
    AttemptId::new(context(number), INTENT, Incarnation(number))
}

fn job(number: u64) -> JobRecord {
    JobRecord {
        user: "ann".into(),
        ..JobRecord::new(job_id(number), context(number), "etl", "Count", STAMP)
    }
}

fn job_key(number: u64) -> Key {
    layout().job(&context(number), &job_id(number))
}

fn owner(driver: u64) -> Value {
    let process = json!({"host": "h", "boot": "b", "pid": 1, "start_time": 1});
    json!({"intent": INTENT, "owner": {"driver": Incarnation(driver), "process": process}})
}

fn status_record(driver: u64) -> Value {
    let phase = crate::records::context::DriverPhase::Starting;
    json!({"driver": Incarnation(driver), "phase": phase, "count": 1})
}

fn transaction() -> Transaction {
    Transaction::new(TransactionId("t".into()))
}

fn fenced(number: u64) -> Transaction {
    transaction().check(layout().owner(&context(number)), Version(0))
}

fn status(number: u64, record: &Value) -> Transaction {
    fenced(number).put(layout().life(&context(number)), encode(record), Version(0))
}

fn with(mut record: Value, field: &str, value: impl serde::Serialize) -> Value {
    record[field] = json!(value);
    record
}

#[track_caller]
fn assert_denied(response: &Response, words: &str) {
    let is_so = matches!(response, Response::Denied(why) if why.contains(words));
    assert!(is_so, "expected a denial with {words:?}: {response:?}");
}

impl Site {
    fn new() -> Self {
        Self::with_uploads(UploadPolicy::Private)
    }

    fn with_uploads(uploads: UploadPolicy) -> Self {
        let mut site = Self {
            relay: Relay::new(layout(), &Times::default(), uploads),
            store: StoreModel::new(),
            now: Time::ZERO,
            reads: 0,
            is_store_down: false,
            scanned: Ok(BTreeSet::new()),
        };
        for number in [OWN, OTHER] {
            site.set_context(number, &json!({}));
            site.set(layout().owner(&context(number)), &owner(number));
            site.set(layout().life(&context(number)), &status_record(number));
            site.set(job_key(number), &job(number));
            site.relay.open(&attempt(number));
        }
        site
    }

    /// Writes a record as a server does.
    fn set(&mut self, key: Key, value: &impl Record) {
        let made = match self.store.get(&key) {
            Some(_) => transaction().put_any(key, encode(value)),
            None => transaction().create(key, encode(value)),
        };
        assert_eq!(self.store.commit(&made, STAMP).1.len(), 1);
    }

    fn set_context(&mut self, number: u64, settings: &Value) {
        let record = json!({
            "id": context(number), "name": "etl", "settings": settings.to_string(), "adhoc": false,
            "user": "cat", "state": crate::records::context::ContextState::Started, "started": STAMP,
        });
        self.set(layout().context(&context(number)), &record);
    }

    fn end_attempt(&mut self) {
        self.set(layout().owner(&context(OWN)), &with(owner(9), "intent", 6));
    }

    fn request(&mut self, request: Request) -> Response {
        self.relay.request(self.now, &attempt(OWN), request);
        loop {
            match self.relay.poll_output().unwrap() {
                RelayOutput::Respond(_, response) => return response,
                output => self.carry_out(output),
            }
        }
    }

    fn carry_out(&mut self, output: RelayOutput) {
        match output {
            RelayOutput::Commit(ticket, made) => {
                let (outcome, _) = self.store.commit(&made, STAMP);
                self.relay.committed(self.now, ticket, outcome);
            }
            RelayOutput::Read(ticket, query) => {
                self.reads += 1;
                let outcome = match self.is_store_down {
                    true => ReadOutcome::Failed {
                        reason: "down".into(),
                    },
                    false => ReadOutcome::Snapshot(self.store.read(&query, STAMP)),
                };
                self.relay.was_read(self.now, ticket, outcome);
            }
            RelayOutput::Scan(ticket, _) => {
                self.relay.scanned(self.now, ticket, self.scanned.clone());
            }
            other => panic!("{other:?}"),
        }
    }

    fn outputs(&mut self) -> Vec<RelayOutput> {
        std::iter::from_fn(|| self.relay.poll_output()).collect()
    }

    #[track_caller]
    fn read(&mut self, keys: impl IntoIterator<Item = Key>) -> Snapshot {
        match self.request(Request::Read(Query::keys(keys))) {
            Response::Snapshot(snapshot) => snapshot,
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn commits(&mut self, made: Transaction) {
        let committed = Response::Commit(CommitOutcome::Committed { stamp: STAMP });
        assert_eq!(self.request(Request::Commit(made)), committed);
    }

    #[track_caller]
    fn denies(&mut self, made: Transaction, words: &str) {
        assert_denied(&self.request(Request::Commit(made)), words);
    }
}
