//! Client reads. They go to the store, as `GET /jobs/<id>` and `GET /contexts/<name>` do (rules B1
//! to B3).

use super::PendingRead;
use crate::env::Env;
use crate::env::events::{Event, Pid};
use crate::env::executor::Executor;
use crate::env::outputs::Response;
use crate::env::store::Call;
use crate::env::store::calls::READ_DEADLINE;
use crate::schedule::model::Request;
use crate::trace::observation::{LoadOutcome, NodeId, Observation, Sink};
use doyen_core::identity::{ClusterId, ContextId, JobId};
use doyen_core::input::{Command, Input, RequestId};
use doyen_core::output::Answer;
use doyen_core::records::context::NameRecord;
use doyen_core::records::job::{JobContextRecord, JobRecord, JobState};
use doyen_core::records::layout::Layout;
use doyen_core::store::content::Record;
use doyen_core::store::decode;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, ReadOutcome, Snapshot, Stored};
use std::sync::Arc;

/// The next step of a read.
enum Next {
    /// Another query.
    Read(Query),
    /// The wanted record, or the key at which it is absent.
    Found(Key, Option<Arc<Stored>>),
}

pub(super) fn record<T: Record>(found: &Snapshot, key: &Key) -> Option<T> {
    let stored = found.records.get(key)?;
    decode(key, "a record", stored)
        .ok()
        .map(|record| record.value)
}

impl PendingRead {
    fn query(&self, layout: &Layout) -> Query {
        match self {
            Self::Job { id, context, .. } => match context {
                None => Query::keys([layout.job_context(id), layout.done(id)]),
                Some(context) => Query::keys([layout.job(context, id), layout.done(id)]),
            },
            Self::ContextName { name, ids } => match ids {
                None => Query::keys([layout.context_name(name), layout.last_context(name)]),
                Some(ids) => {
                    let keys = ids.iter();
                    Query::keys(keys.flat_map(|id| [layout.context(id), layout.ended(id)]))
                }
            },
            Self::Context { id } => Query::keys([layout.context(id), layout.ended(id)]),
        }
    }

    /// The next step after this result.
    fn next(&mut self, layout: &Layout, found: &Snapshot) -> Next {
        let of = |key: &Key| found.records.get(key).cloned();
        match self {
            Self::Job { id, context, .. } => {
                let done = layout.done(id);
                if let Some(stored) = of(&done) {
                    return Next::Found(done, Some(stored));
                }
                if let Some(context) = context {
                    let live = layout.job(context, id);
                    let stored = of(&live);
                    return match stored {
                        Some(_) => Next::Found(live, stored),
                        None => Next::Found(done, None),
                    };
                }
                match record::<JobContextRecord>(found, &layout.job_context(id)) {
                    None => Next::Found(done, None),
                    Some(place) => {
                        *context = Some(place.context);
                        Next::Read(self.query(layout))
                    }
                }
            }
            Self::ContextName { name, ids: None } => {
                let live = layout.context_name(name);
                let last = layout.last_context(name);
                let named = [&live, &last].map(|key| record::<NameRecord>(found, key));
                let all: Vec<ContextId> = named
                    .into_iter()
                    .flatten()
                    .map(|record| record.context)
                    .collect();
                if all.is_empty() {
                    return Next::Found(live, None);
                }
                let again = Self::ContextName {
                    name: name.clone(),
                    ids: Some(all),
                };
                *self = again;
                Next::Read(self.query(layout))
            }
            Self::ContextName {
                name,
                ids: Some(ids),
            } => {
                for id in ids.iter() {
                    for key in [layout.ended(id), layout.context(id)] {
                        if let Some(stored) = of(&key) {
                            return Next::Found(key, Some(stored));
                        }
                    }
                }
                Next::Found(layout.context_name(name), None)
            }
            Self::Context { id } => {
                let ended = layout.ended(id);
                if let Some(stored) = of(&ended) {
                    return Next::Found(ended, Some(stored));
                }
                let live = layout.context(id);
                let stored = of(&live);
                Next::Found(live, stored)
            }
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// The layout of a cluster's records: cached until the cluster changes.
    pub(crate) fn layout(&mut self, cluster: ClusterId) -> Layout {
        match &self.layout {
            Some((known, layout)) if *known == cluster => layout.clone(),
            _ => {
                let layout = Layout::new(&cluster);
                self.layout = Some((cluster, layout.clone()));
                layout
            }
        }
    }

    /// A client's read reaches its server.
    pub(crate) fn read_begins(&mut self, pid: Pid, request: RequestId) {
        let cluster = self.nodes[pid.node].process.cluster.clone();
        let reads = self.clients.request_mut(request);
        let reads = reads.and_then(|request| request.reads.clone());
        match (cluster, reads) {
            (Some(cluster), Some(reads)) => {
                let query = reads.query(&self.layout(cluster));
                let call = Call::Client(request, query);
                self.call_store(pid.node, call, Response::Delivered);
            }
            _ => self.read_failed(pid, request),
        }
    }

    /// Handles the outcome of a client's read of the store.
    pub(crate) fn client_read(&mut self, pid: Pid, request: RequestId, found: ReadOutcome) {
        let cluster = self.nodes[pid.node].process.cluster.clone();
        let layout = cluster.map(|cluster| self.layout(cluster));
        let now = self.now;
        let Some(asked) = self.clients.request_mut(request) else {
            return;
        };
        if asked.is_over {
            return;
        }
        let in_time = now <= asked.began.after(READ_DEADLINE.saturating_mul(3));
        let (ReadOutcome::Snapshot(found), Some(layout), Some(reads), true) =
            (found, layout, &mut asked.reads, in_time)
        else {
            return self.read_failed(pid, request);
        };
        match reads.next(&layout, &found) {
            Next::Read(query) => {
                self.call_store(pid.node, Call::Client(request, query), Response::Delivered);
            }
            Next::Found(key, stored) => {
                let reads = reads.clone();
                self.read_found(pid, request, &reads, &key, stored);
            }
        }
    }

    fn read_found(
        &mut self,
        pid: Pid,
        request: RequestId,
        reads: &PendingRead,
        key: &Key,
        stored: Option<Arc<Stored>>,
    ) {
        let PendingRead::Job {
            id, kills: true, ..
        } = reads
        else {
            return self.show_read(pid, request, key, stored);
        };
        let job = stored.and_then(|stored| decode::<JobRecord>(key, "a job", &stored).ok());
        let job = job.map(|job| job.value);
        match job {
            None => self.answered(request, Some(&Answer::JobNotFound)),
            Some(job) if matches!(job.state, JobState::Refused { .. }) => {
                self.answered(request, Some(&Answer::JobNotFound));
            }
            Some(job) if job.state.is_final() => {
                self.answered(request, Some(&Answer::JobDone(Box::new(job))));
            }
            Some(_) => {
                let job = id.clone();
                let command = Command::KillJob { request, job };
                X::deliver(self, pid.node, Input::Command(command));
            }
        }
    }

    fn show_read(&mut self, pid: Pid, request: RequestId, key: &Key, stored: Option<Arc<Stored>>) {
        // A server that is not ready marks its answers as stale (F8).
        let fresh = X::is_ready(self, pid.node);
        // A refused job is not shown (J3). A job in a terminal state was not refused.
        let shown = stored.filter(|stored| {
            let is_live = key.as_str().contains("/job/");
            let job = is_live.then(|| decode::<JobRecord>(key, "a job", stored));
            let job = job.and_then(Result::ok);
            !job.is_some_and(|job| matches!(job.value.state, JobState::Refused { .. }))
        });
        self.end_read(pid.node, request, key, fresh.then_some(shown.as_deref()));
    }

    /// A read that failed, or that is answered from an older one.
    fn read_failed(&mut self, pid: Pid, request: RequestId) {
        let reads = self.clients.request_mut(request);
        let reads = reads.and_then(|request| request.reads.clone());
        if let Some(PendingRead::Job { kills: true, .. }) = reads {
            return self.answered(request, Some(&Answer::Unknown));
        }
        let cluster = self.nodes[pid.node].process.cluster.clone();
        let layout = cluster.map(|cluster| self.layout(cluster));
        let query = reads
            .zip(layout)
            .map(|(reads, layout)| reads.query(&layout));
        let key = query.and_then(|query| query.keys.first().cloned());
        let key = key.unwrap_or_else(doyen_core::records::layout::cluster_key);
        self.end_read(pid.node, request, &key, None);
    }

    fn end_read(
        &mut self,
        node: NodeId,
        request: RequestId,
        key: &Key,
        found: Option<Option<&Stored>>,
    ) {
        if let Some(asked) = self.clients.request_mut(request)
            && std::mem::replace(&mut asked.is_over, true)
        {
            return;
        }
        let observation = Observation::Read {
            node,
            request,
            key,
            found,
        };
        self.observe(&observation);
        self.load_answered(
            request,
            found.map_or(LoadOutcome::Failed, |_| LoadOutcome::Served),
        );
    }

    /// Reads every job and context that a client knows of, at every live server.
    pub(crate) fn read_all_results(&mut self) {
        let jobs: Vec<(String, JobId)> = self.clients.jobs.taken.clone().into_iter().collect();
        let contexts: Vec<_> = self.clients.contexts.clone().into_iter().collect();
        for node in self.living_servers() {
            for (name, id) in &jobs {
                let what = Request::ReadJob { job: name.clone() };
                let reads = PendingRead::Job {
                    id: id.clone(),
                    context: None,
                    kills: false,
                };
                self.read_of(node, &what, Some(id), reads);
            }
            for (id, name) in &contexts {
                let what = Request::ReadContext {
                    context: name.clone(),
                };
                self.read_of(node, &what, None, PendingRead::Context { id: id.clone() });
            }
        }
    }

    fn read_of(&mut self, node: NodeId, what: &Request, job: Option<&JobId>, reads: PendingRead) {
        let request = self.open(node, what, None, job, Some(reads));
        let way = self.nodes[node].random.client.micros(80, 500);
        let event = Event::ReadBegins(self.nodes[node].pid, request);
        self.queue.push(self.now.after(way), event);
    }
}
