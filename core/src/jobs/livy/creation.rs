//! Creates a batch or a session.
//!
//! # Rules
//!
//! **L1** One transaction takes a number from the counter of the object's kind, and creates the
//! object, its name and the operation that creates its context (C1). The counter is never deleted,
//! and also holds the totals for the limits: 10,000 objects, and 4 MiB of settings of those that
//! are starting. After an unknown outcome the server reads the record of the number that it tried.
//! If that is missing though the counter has moved on, the client gets an unknown outcome.

use super::Policy;
use super::operation::{Decide, Decision, OperationError, check_size};
use super::report::{Report, State};
use super::view::find;
use super::writer::Writer;
use crate::identity::ContextId;
use crate::planted::planted;
use crate::records::Rest;
use crate::records::layout::Layout;
use crate::records::livy::{
    CounterRecord, Kind, NUMBER_MAX, NumberRecord, ObjectRecord, PlannedJob, Statements, Timeouts,
};
use crate::store::own::encode;
use crate::store::transaction::{Query, Snapshot};
use crate::time::Stamp;

/// A batch or a session to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewObject {
    /// Whether it is a batch or a session.
    pub kind: Kind,
    /// A unique id of the request.
    pub token: String,
    /// Its name, unique among the objects of its kind.
    pub name: Option<String>,
    /// The user who creates it.
    pub owner: String,
    /// The user that it runs as. The settings of its context must say so too.
    pub proxy_user: Option<String>,
    /// Extra data, stored with the object and read with every request, so keep it small.
    pub details: serde_json::Value,
    /// Where it runs. A batch needs a context of its own.
    pub context: NewContext,
    /// The job of a batch. For an attached session, a job that is submitted once the session has
    /// ended, to close its interpreters; that one gets a fresh id then, and its configuration must
    /// be inline.
    pub job: Option<PlannedJob>,
    /// The timeouts of a session.
    pub timeouts: Timeouts,
}

/// Where a new object runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewContext {
    /// In a context that starts and stops with it, named `<prefix>livy-<kind>-<number>-<random>`.
    Own {
        /// The namespace of its owner.
        prefix: String,
        /// The context's settings as JSON text, merged with the server's defaults.
        settings: String,
    },
    /// In this context, and in no later one of its name.
    Existing {
        /// Its id.
        id: ContextId,
        /// Its stored name.
        name: String,
    },
}

#[derive(Debug)]
pub(super) struct Creation {
    new: NewObject,
    /// The object number of its last try.
    last: Option<u32>,
    /// The object number of the tries whose outcome is unknown. At most one of them commits.
    in_doubt: Option<u32>,
}

impl Creation {
    pub(super) const fn new(new: NewObject) -> Self {
        Self {
            new,
            last: None,
            in_doubt: None,
        }
    }

    fn record(&self, number: u32, now: Stamp, writer: &mut Writer) -> ObjectRecord {
        let new = self.new.clone();
        let (context, context_name, starting_bytes) = match &new.context {
            NewContext::Own { prefix, settings } => {
                let id = writer.fresh_id(now);
                let random = id.get(28..).unwrap_or_default();
                let name = format!("{prefix}livy-{}-{number}-{random}", new.kind.name());
                (ContextId::new(id), name, settings.len().max(1))
            }
            NewContext::Existing { id, name } => (id.clone(), name.clone(), 0),
        };
        ObjectRecord {
            id: new.kind.id(number),
            token: new.token,
            holds_name: new.name.is_some(),
            name: new.name,
            owner: new.owner,
            proxy_user: new.proxy_user,
            details: new.details,
            created: now,
            context,
            context_name,
            owns_context: starting_bytes > 0,
            starting_bytes,
            idle_contexts: 0,
            driver: None,
            planned: new.job,
            job: None,
            statements: Statements::default(),
            timeouts: new.timeouts,
            heartbeat: now,
            active: now,
            end: None,
            stop_call: None,
            released: None,
            application_id: None,
            deleted: false,
            rest: Rest::new(),
        }
    }
}

fn limit_against(counter: &CounterRecord, policy: &Policy, kind: Kind) -> Option<String> {
    let kind = kind.name();
    if counter.next > NUMBER_MAX + 1 {
        Some(format!("every {kind} id has been used"))
    } else if counter.objects > policy.objects_max {
        let max = policy.objects_max;
        Some(format!(
            "there are {max} {kind} records, ended ones included"
        ))
    } else if counter.starting_bytes > policy.starting_bytes_max {
        Some(format!("too many {kind} contexts are starting at once"))
    } else {
        None
    }
}

impl Decide for Creation {
    fn query(&self, layout: &Layout) -> Query {
        let kind = self.new.kind;
        let name = self
            .new
            .name
            .as_ref()
            .map(|name| layout.livy_name(kind, name));
        let tried = self
            .in_doubt
            .map(|number| layout.livy_object(kind.id(number)));
        Query::keys(
            [name, tried, Some(layout.livy_counter(kind))]
                .into_iter()
                .flatten(),
        )
    }

    fn decide(
        &mut self,
        found: &Snapshot,
        writer: &mut Writer,
    ) -> Result<Decision, OperationError> {
        let kind = self.new.kind;
        let layout = writer.layout.clone();
        let key = layout.livy_counter(kind);
        let stored = find::<CounterRecord>(found, &key, "a counter")?;
        let version = stored.as_ref().map(|counter| counter.version);
        let mut counter = stored.map(|counter| counter.value).unwrap_or_default();
        if let Some(number) = self.in_doubt {
            let key = layout.livy_object(kind.id(number));
            match find::<ObjectRecord>(found, &key, "a batch or session")? {
                Some(object) if object.value.token == self.new.token => {
                    let report = Report::new(object.value, State::Starting);
                    return Ok(Decision::Done(Box::new(report)));
                }
                Some(_) => self.in_doubt = None,
                // The read was torn, or the object is deleted already and may have been ours.
                None if counter.next > number => return Ok(Decision::Pause),
                None => {}
            }
        }
        let record = self.record(counter.next, found.stamp, writer);
        counter.next = counter.next.saturating_add(1);
        counter.objects += 1;
        counter.starting_bytes += record.starting_bytes;
        let name = record
            .name
            .as_ref()
            .map(|name| layout.livy_name(kind, name));
        let is_taken = name
            .as_ref()
            .is_some_and(|key| found.records.contains_key(key));
        let refusal = limit_against(&counter, &writer.policy, kind).map(OperationError::Full);
        match refusal.or(is_taken.then_some(OperationError::NameTaken)) {
            // Do not refuse: our own try in doubt may be the cause, or may commit once the cause is
            // gone.
            Some(_) if self.in_doubt.is_some() => return Ok(Decision::Pause),
            Some(refusal) => return Err(refusal),
            None => {}
        }
        let mut transaction = match version {
            Some(version) => writer.transaction().put(key, encode(&counter), version),
            None => writer.transaction().create(key, encode(&counter)),
        };
        let number = record.id.number;
        transaction = transaction.create(layout.livy_object(record.id), encode(&record));
        if let Some(name) = name {
            transaction = transaction.create(name, encode(&NumberRecord { number }));
        }
        if let NewContext::Own { settings, .. } = &self.new.context {
            transaction = writer.create_context(transaction, &record, settings.clone());
        }
        check_size(&transaction)?;
        self.last = Some(number);
        let report = Report::new(record, State::Starting);
        Ok(Decision::Commit(transaction, Some(Box::new(report))))
    }

    fn doubt(&mut self) {
        planted!(CreatesBatchAgain => return);
        self.in_doubt = self.last;
    }
}
