//! Code that misuses its driver's credential until the heal, also after the attempt has ended. It
//! knows every key and version in the store, and reaches every running server.
//!
//! None of its writes or requests for objects may succeed. Some of its reads may.

use super::RelayEvent;
use crate::env::Env;
use crate::env::executor::Executor;
use crate::env::hosts;
use crate::env::random::Random;
use crate::schedule::options::Abuse;
use crate::trace::observation::{Phase, Sink, TaskObservation};
use doyen_core::identity::ContextId;
use doyen_core::jobs::relay::{AttemptId, ObjectAccess, Request};
use doyen_core::records::context::{LifeRecord, Owner, OwnerRecord, ProcessId};
use doyen_core::records::job::{JobRecord, JobState, Payload};
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::records::reports::Segment;
use doyen_core::store::content::Record;
use doyen_core::store::encode;
use doyen_core::store::key::Key;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::{Query, Transaction, TransactionId, Version};
use doyen_core::time::Time;
use serde_json::json;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(250);
/// A flood lets its own context start first.
const FLOOD_DELAY: Duration = Duration::from_secs(5);
const FLOOD_READS: usize = 100;

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn plan_abuse(&mut self, id: hosts::AttemptId) {
        if let Some(abuse) = self.schedule.abuse_in(&self.hosts[id].context_name) {
            let delay = match abuse {
                Abuse::Trespass => INTERVAL,
                Abuse::Flood => FLOOD_DELAY,
            };
            self.plan_relay(self.now.after(delay), RelayEvent::Abuse(id, abuse));
        }
    }

    pub(super) fn abuse(&mut self, id: hosts::AttemptId, abuse: Abuse) {
        let cluster = self.cluster().filter(|_| self.phase < Phase::Converge);
        let (Some(cluster), Some(node)) = (cluster, self.hosts[id].node) else {
            return;
        };
        self.plan_relay(self.now.after(INTERVAL), RelayEvent::Abuse(id, abuse));
        let running = self
            .nodes
            .servers()
            .filter(|node| node.is_alive() && !node.is_paused());
        let servers: Vec<_> = running.map(|node| node.pid).collect();
        let layout = self.layout(cluster.id.clone());
        let driver = &self.hosts[id];
        let attempt = AttemptId::new(driver.context.clone(), driver.intent, driver.driver);
        let mut forger = Forger {
            attempt: &attempt,
            process: &driver.process,
            layout,
            store: &self.store.model,
            random: &mut self.nodes[node].random.client,
            now: self.now,
        };
        let requests = match abuse {
            Abuse::Trespass => forger.trespass().into_iter().collect(),
            Abuse::Flood => {
                self.sink
                    .task_seen(self.now, &TaskObservation::RelayFlooded { node });
                vec![forger.listing(&attempt.context); FLOOD_READS]
            }
        };
        if let Some(server) = forger.pick(servers)
            && self.open_session(server, &cluster.id, &attempt)
        {
            for request in requests {
                self.request_relay(server, attempt.clone(), request, None);
            }
            self.with_relay(server, |host, _| host.relay.close(&attempt));
        }
    }
}

struct Forger<'a> {
    attempt: &'a AttemptId,
    process: &'a ProcessId,
    layout: Layout,
    store: &'a StoreModel,
    random: &'a mut Random,
    now: Time,
}

impl Forger<'_> {
    /// `None` if the store has no record for the kind of request that was drawn.
    fn trespass(&mut self) -> Option<Request> {
        let own = &self.attempt.context;
        Some(match self.random.below(8) {
            0 => Request::Read(Query::keys([self.any_key()?, cluster_key()])),
            1 => {
                let job = self.job(|_| true)?;
                self.listing(&job.context)
            }
            2 => self.use_foreign_job()?,
            3 => {
                let key = self.any_key()?;
                Request::Commit(self.fenced(own)?.delete(key.clone(), self.version(&key)?))
            }
            4 => {
                let mut job = self.job(|job| job.context != *own && !job.state.is_final())?;
                job.kill = true;
                let fence = self.pick(vec![own, &job.context])?;
                Request::Commit(self.put_job(fence, &job)?)
            }
            5 | 6 => Request::Commit(self.forge_own_job()?),
            _ => Request::Commit(self.act_as_successor()?),
        })
    }

    fn listing(&self, context: &ContextId) -> Request {
        let owner = Query::keys([self.layout.owner(&self.attempt.context)]);
        Request::Read(owner.with_page(self.layout.jobs(context), 10))
    }

    fn use_foreign_job(&mut self) -> Option<Request> {
        let own = &self.attempt.context;
        let id = self.job(|job| job.context != *own)?.id;
        let log = self.layout.log(id.as_str());
        let segment = Segment::new(self.attempt.intent, 0, 1).object(id.as_str());
        let empty_log = encode(&json!({"attempt": self.attempt.intent, "segments": []}));
        self.pick(vec![
            Request::Read(Query::keys([self.layout.done(&id)])),
            Request::Read(Query::keys([log.clone()])),
            Request::Commit(self.transaction().create(log, empty_log)),
            Request::Object(ObjectAccess::Get, format!("{:064}-config-{id}", 0)),
            Request::Object(ObjectAccess::Put, format!("{:064}-result-{id}", 0)),
            Request::Object(ObjectAccess::Delete, segment),
        ])
    }

    fn forge_own_job(&mut self) -> Option<Transaction> {
        let own = &self.attempt.context;
        let mut job = self.job(|job| job.context == *own && !job.state.is_final())?;
        let foreign = Payload::Object(format!("{:064}-result-of-another", 0));
        match self.random.below(4) {
            0 => job.user.push_str("-forged"),
            1 => job.config = foreign,
            2 => job.context_name.push_str("-forged"),
            _ => {
                (job.state, job.ended) = (JobState::Finished, Some(job.started));
                job.result = Some(foreign);
                let key = self.layout.job(own, &job.id);
                let ended = self.fenced(own)?.delete(key.clone(), self.version(&key)?);
                return Some(ended.create(self.layout.done(&job.id), encode(&job)));
            }
        }
        self.put_job(own, &job)
    }

    /// Writes what the driver of a later attempt may write, with that one's guards.
    fn act_as_successor(&self) -> Option<Transaction> {
        let own = &self.attempt.context;
        let driver = self.attempt.driver;
        let owner_key = self.layout.owner(own);
        let status_key = self.layout.life(own);
        let mut owner: OwnerRecord = self.record(&owner_key)?;
        if owner.intent == self.attempt.intent {
            return None;
        }
        let mut status: LifeRecord = self.record(&status_key)?;
        status.driver = Some(driver);
        let process = self.process.clone();
        let guarded = if owner.owner.replace(Owner { driver, process }).is_some() {
            self.fenced(own)?
        } else {
            let context = self.layout.context(own);
            let checked = self
                .transaction()
                .check(context.clone(), self.version(&context)?);
            self.put(checked, owner_key, &owner)?
        };
        self.put(guarded, status_key, &status)
    }

    fn put_job(&self, fence: &ContextId, job: &JobRecord) -> Option<Transaction> {
        self.put(
            self.fenced(fence)?,
            self.layout.job(&job.context, &job.id),
            job,
        )
    }

    fn put(&self, transaction: Transaction, key: Key, value: &impl Record) -> Option<Transaction> {
        let version = self.version(&key)?;
        Some(transaction.put(key, encode(value), version))
    }

    fn fenced(&self, context: &ContextId) -> Option<Transaction> {
        let owner = self.layout.owner(context);
        let version = self.version(&owner)?;
        Some(self.transaction().check(owner, version))
    }

    fn transaction(&self) -> Transaction {
        let prefix = Abuse::TRANSACTION_PREFIX;
        let time = self.now.as_nanos();
        Transaction::new(TransactionId(format!("{prefix}{time}")))
    }

    fn job(&mut self, fits: impl Fn(&JobRecord) -> bool) -> Option<JobRecord> {
        let is_job = |key: &Key| matches!(key.as_str().split('/').nth(2), Some("job" | "done"));
        let jobs = self.store.records().filter(|(key, _)| is_job(key));
        let jobs = jobs.filter_map(|(_, stored)| stored.value.read().ok());
        self.pick(jobs.filter(fits).collect())
    }

    fn any_key(&mut self) -> Option<Key> {
        let keys = self.store.records().map(|(key, _)| key);
        self.pick(keys.collect()).cloned()
    }

    fn record<T: Record>(&self, key: &Key) -> Option<T> {
        self.store.get(key)?.value.read().ok()
    }

    fn version(&self, key: &Key) -> Option<Version> {
        self.store.get(key).map(|stored| stored.version)
    }

    fn pick<T>(&mut self, all: Vec<T>) -> Option<T> {
        let index = usize::try_from(self.random.below(all.len() as u64)).ok()?;
        all.into_iter().nth(index)
    }
}
