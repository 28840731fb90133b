//! The clients of the workload: their requests, as the REST layer hands them to core, and the answers.

mod known_jobs;
mod reads;

use super::Env;
use super::events::{Event, Pid};
use super::executor::Executor;
use super::job_processes::{INVALID, main_class, supervise};
use super::random::Random;
use super::store::EPOCH_MS;
use super::tasks::TaskEvent;
use crate::fnv::fnv;
use crate::schedule::model::{Request, ScheduledRequest};
use crate::schedule::options::RequestOptions;
use crate::trace::observation::{LoadOutcome, NodeId, Observation, Sink};
use doyen_core::identity::{CallId, ContextId, JobId};
use doyen_core::input::{Command, Input, NewAdhoc, NewCall, NewJob, RequestId, RequestKey};
use doyen_core::output::Answer;
use doyen_core::records::call::{CallOperation, CallOutcome, CallRecord};
use doyen_core::records::context::NameRecord;
use doyen_core::records::job::Payload;
use doyen_core::store::transaction::Query;
use doyen_core::time::Time;
use known_jobs::KnownJobs;
use std::collections::BTreeMap;
use std::time::Duration;

/// The user of every idempotency key.
const USER: &str = "anonymous";
/// How long a context may take to start, and to stop (`server/crates/api/src/http/settings.rs`).
const CREATION_TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const DELETION_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a submission waits.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// One request of a client.
#[derive(Clone, Debug)]
pub(crate) struct ClientRequest {
    pub(crate) pid: Pid,
    pub(crate) began: Time,
    pub(crate) is_over: bool,
    /// The client's own name of the job that it submits.
    pub(crate) names: Option<String>,
    pub(crate) reads: Option<PendingRead>,
}

/// What a read looks for, and its progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PendingRead {
    /// A job, by its id.
    Job {
        /// Its id.
        id: JobId,
        /// Its context, once known.
        context: Option<ContextId>,
        /// The job is to be killed unless it has ended.
        kills: bool,
    },
    /// The context that was started last under a name.
    ContextName {
        /// The name.
        name: String,
        /// The contexts of that name, once known.
        ids: Option<Vec<ContextId>>,
    },
    /// A context by its id.
    Context {
        /// Its id.
        id: ContextId,
    },
}

/// All requests, and what clients know.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    pub(crate) requests: Vec<ClientRequest>,
    jobs: KnownJobs,
    /// The contexts whose creation was acknowledged, with their names.
    pub(crate) contexts: BTreeMap<ContextId, String>,
    /// Names of contexts by the request that creates them.
    creating: BTreeMap<RequestId, String>,
    /// How many requests of the workload were sent.
    pub(crate) asked: usize,
}

impl Clients {
    /// Whether every request so far was answered or has timed out.
    pub(crate) fn is_quiet(&self) -> bool {
        // The final phase asks this after each event, and its open requests are the newest.
        self.requests.iter().rev().all(|request| request.is_over)
    }

    fn request(&self, id: RequestId) -> Option<&ClientRequest> {
        self.requests.get(index(id)?)
    }

    pub(crate) fn request_mut(&mut self, id: RequestId) -> Option<&mut ClientRequest> {
        self.requests.get_mut(index(id)?)
    }
}

fn index(id: RequestId) -> Option<usize> {
    usize::try_from(id.0.checked_sub(1)?).ok()
}

/// A version 7 UUID: milliseconds since the Unix epoch, then random bits.
fn uuid_v7(millis: u64, random: &mut Random) -> String {
    let high = (millis >> 16) & 0xffff_ffff;
    let low = millis & 0xffff;
    let first = random.next();
    let second = random.next();
    let a = first & 0xfff;
    let b = 0x8000 | (first >> 12) & 0x3fff;
    let c = second & 0xffff_ffff_ffff;
    format!("{high:08x}-{low:04x}-7{a:03x}-{b:04x}-{c:012x}")
}

/// The ad-hoc context for a job with this id, as in `server/crates/service/src/jobs/submit.rs`.
fn own_context(job: &str, options: &RequestOptions) -> NewAdhoc {
    // The context's id differs from the job's only in the last digit.
    let (rest, last) = job.split_at(job.len().saturating_sub(1));
    let other = if last == "0" { "1" } else { "0" };
    NewAdhoc {
        call: CallId::new(format!("{rest}{other}")),
        settings: options.context_settings(),
        wait: CREATION_TIMEOUT,
    }
}

/// The name of the context that a job runs in.
fn name_of(context: &str, own: Option<&NewAdhoc>) -> String {
    own.map_or_else(
        || context.to_owned(),
        |own| format!("{context}-{}", own.call),
    )
}

/// The digests of an idempotency key and of its request (C5). A plain 128-bit hash is enough, since
/// the simulation has no attacker.
fn key_of(key: &str, route: &str, content: &str) -> RequestKey {
    let digest = |text: &str| {
        let first = fnv(text);
        let second = fnv(&format!("{text}\u{0}"));
        format!("{:016x}{:016x}", Random::new(first).next(), second)
    };
    RequestKey {
        digest: digest(&format!("{USER}\u{0}{route}\u{0}{key}")),
        request: digest(&format!("{route}\u{0}{content}")),
    }
}

/// The command that the REST layer gives to core for a request with this new id; `None` if the
/// request begins with a read.
pub(super) fn command(
    ask: &ScheduledRequest,
    options: &RequestOptions,
    id: &str,
    request: RequestId,
) -> Option<Command> {
    let call = |route: &str, content: &str, operation, wait| {
        let path = route.split('?').next().unwrap_or(route);
        let key = ask.key.as_ref().map(|key| key_of(key, path, content));
        let call = NewCall {
            id: CallId::new(id),
            user: options.user(),
            route: route.to_owned(),
            key,
            operation,
            wait,
        };
        Command::Call {
            request,
            call: call.into(),
        }
    };
    Some(match &ask.what {
        Request::CreateContext { context } => {
            let operation = CallOperation::CreateContext {
                name: context.clone(),
                settings: options.context_settings(),
                adhoc: false,
            };
            call("POST /contexts", context, operation, CREATION_TIMEOUT)
        }
        Request::DeleteContext { context } => {
            let name = context.clone();
            let operation = CallOperation::DeleteContext { name };
            let route = match options.force {
                Some(true) => CallRecord::FORCED_DELETE,
                Some(false) | None => "DELETE /contexts",
            };
            call(route, context, operation, DELETION_TIMEOUT)
        }
        Request::Submit {
            context,
            job,
            lasts,
            sync,
            fails,
            invalid,
            adhoc,
        } => {
            let class = if *invalid {
                INVALID.to_owned()
            } else {
                main_class(lasts.duration(), *fails)
            };
            let content = format!("{context}\u{0}{class}\u{0}{sync}\u{0}{job}");
            let key = ask.key.as_ref();
            let adhoc = adhoc.then(|| own_context(id, options));
            let job = Box::new(NewJob {
                id: JobId::new(id),
                context_name: name_of(context, adhoc.as_ref()),
                adhoc,
                main_class: class,
                class_path: Vec::new(),
                config: Payload::Inline("{}".to_owned()),
                sync: *sync,
                user: options.user(),
                key: key.map(|key| key_of(key, "POST /jobs", &content)),
                wait: SYNC_TIMEOUT,
            });
            Command::Submit { request, job }
        }
        _ => return None,
    })
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Sends a request of the workload.
    pub(crate) fn ask(&mut self, number: usize) {
        self.clients.asked += 1;
        let schedule = self.schedule.clone();
        let Some(ask) = schedule.workload.get(number) else {
            return;
        };
        let Some(node) = self.resolve(&ask.of).and_then(super::paths::Side::node) else {
            return;
        };
        self.ask_of(node, ask, &schedule.request_options[number]);
    }

    /// Sends a request to this node; `None` if it names a job whose id the client never got, or is not
    /// for the server's core process.
    pub(crate) fn ask_of(
        &mut self,
        node: NodeId,
        ask: &ScheduledRequest,
        options: &RequestOptions,
    ) -> Option<RequestId> {
        let reads = match &ask.what {
            Request::ReadJob { .. } | Request::Kill { .. } => Some(PendingRead::Job {
                id: self.clients.jobs.asked_for(&ask.what)?.clone(),
                context: None,
                kills: matches!(ask.what, Request::Kill { .. }),
            }),
            Request::ReadContext { context } => Some(PendingRead::ContextName {
                name: context.clone(),
                ids: None,
            }),
            Request::Drain { server, .. } | Request::UndoDrain { server } => {
                self.request_drain(node, server, ask);
                return None;
            }
            Request::ResetContexts { background } => {
                self.request_reset(node, options.user(), *background);
                return None;
            }
            what if what.is_of_catalog() => {
                self.request_change(node, what, options.user());
                return None;
            }
            what if what.is_of_livy() => {
                self.request_of_livy(node, what, options.user(), options.context_settings());
                return None;
            }
            _ => None,
        };
        let id = self.new_id();
        let job = match (&ask.what, &reads) {
            (Request::Submit { .. }, _) => Some(JobId::new(id.as_str())),
            (_, Some(PendingRead::Job { id, .. })) => Some(id.clone()),
            _ => None,
        };
        let request = self.open(node, &ask.what, ask.key.as_deref(), job.as_ref(), reads);
        if !self.nodes[node].is_alive() {
            self.answered(request, None);
            return Some(request);
        }
        let way = self.nodes[node].random.client.micros(80, 500);
        let mut at = self.now.after(way);
        let pid = self.nodes[node].pid;
        let mut command = command(ask, options, &id, request);
        if let (Some(command), Some(binary)) = (&mut command, &options.binary) {
            at = at.after(self.use_binary(node, binary, command));
        }
        if let (Some(Command::Submit { job, .. }), Some(pieces)) = (&mut command, options.rows) {
            self.plan_query(job, pieces.into());
        }
        if let (Some(Command::Submit { job, .. }), Some(policy)) =
            (&mut command, options.supervision())
        {
            supervise(job, &policy);
        }
        let creates = !matches!(ask.what, Request::DeleteContext { .. });
        let account = self.schedule.account(&options.user()).filter(|_| creates);
        let command = command.map(|command| command.charged(account));
        let command = command.map(|command| command.pinned(self.pin(node, ask, options)));
        let errors = options.callback;
        let needs_task = job.is_some() && (errors.is_some() || options.binary.is_some());
        let event = match command.map(Box::new) {
            Some(command) if needs_task => {
                Event::Task(pid, Box::new(TaskEvent::Submit(command, errors)))
            }
            Some(command) => Event::Request(pid, command),
            None => Event::ReadBegins(pid, request),
        };
        self.queue.push(at, event);
        Some(request)
    }

    /// The context whose owner the server checks when the request arrives.
    fn pin(
        &mut self,
        node: NodeId,
        ask: &ScheduledRequest,
        options: &RequestOptions,
    ) -> Option<ContextId> {
        let (Request::Submit { context, .. } | Request::DeleteContext { context }) = &ask.what
        else {
            return None;
        };
        let cluster = self.nodes[node].process.cluster.clone();
        let cluster = cluster.filter(|_| options.pinned == Some(true))?;
        let key = self.layout(cluster).context_name(context);
        let query = Query::keys([key.clone()]);
        let found = self.store.model.read(&query, self.store.stamp(self.now));
        reads::record::<NameRecord>(&found, &key).map(|name| name.context)
    }

    pub(super) fn new_id(&mut self) -> String {
        let millis = EPOCH_MS.saturating_add(self.now.as_millis());
        uuid_v7(millis, &mut self.random_ids)
    }

    /// Opens a request and reports it to the sink.
    pub(crate) fn open(
        &mut self,
        node: NodeId,
        what: &Request,
        key: Option<&str>,
        job: Option<&JobId>,
        reads: Option<PendingRead>,
    ) -> RequestId {
        let names = match what {
            Request::Submit { job, .. } => Some(job.clone()),
            _ => None,
        };
        self.clients.requests.push(ClientRequest {
            pid: self.nodes[node].pid,
            began: self.now,
            is_over: false,
            names,
            reads,
        });
        let request = RequestId(self.clients.requests.len() as u64);
        if let Request::CreateContext { context } = what {
            self.clients.creating.insert(request, context.clone());
        }
        let limit = self.nodes[node].config.times().client_deadline;
        let deadline = self.now.after(limit);
        self.queue.push(deadline, Event::Deadline(request));
        let observation = Observation::Asked {
            node,
            request,
            what,
            key,
            job,
            deadline,
        };
        self.observe(&observation);
        request
    }

    /// A command reaches a running process.
    pub(super) fn requested(&mut self, id: NodeId, command: Command) {
        if let Command::Submit { request, .. } = command.unpinned()
            && let Some(view) = X::published_view(self, id)
            && !view.takes_calls
        {
            let reason = view.not_ready.unwrap_or_default();
            return self.answered(*request, Some(&Answer::NotReady { reason }));
        }
        X::deliver(self, id, Input::Command(command));
    }

    /// A request is answered; `None` when its server is gone.
    pub(crate) fn answered(&mut self, request: RequestId, answer: Option<&Answer>) {
        let Some(asked) = self.clients.request_mut(request) else {
            return;
        };
        if std::mem::replace(&mut asked.is_over, true) {
            return;
        }
        let pid = asked.pid;
        let names = asked.names.clone();
        if let (Some(name), Some(answer)) = (names, answer) {
            self.clients.jobs.on_answer(&name, answer);
        }
        if let Some(Answer::Call(CallOutcome::ContextCreated { context })) = answer
            && let Some(name) = self.clients.creating.get(&request)
        {
            let name = name.clone();
            self.clients.contexts.insert(context.clone(), name);
        }
        let observation = Observation::Answered {
            node: pid.node,
            request,
            answer,
        };
        self.observe(&observation);
        self.load_answered(request, LoadOutcome::of(answer));
        self.request_ended(pid, request, answer);
    }

    /// Answers every open request of a process; with `None` if the process has ended.
    pub(crate) fn answer_all(&mut self, id: NodeId, answer: Option<&Answer>) {
        let pid = self.nodes[id].pid;
        for number in 1..=self.clients.requests.len() as u64 {
            let request = RequestId(number);
            let held = self.clients.request(request);
            if held.is_some_and(|held| held.pid == pid && !held.is_over)
                && !self.executor.answers_request(request)
            {
                self.answered(request, answer);
            }
        }
    }

    /// A client times out, and its server forgets the request.
    pub(crate) fn deadline(&mut self, request: RequestId) {
        let Some(asked) = self.clients.request_mut(request) else {
            return;
        };
        if std::mem::replace(&mut asked.is_over, true) {
            return;
        }
        let pid = asked.pid;
        let forget = Command::Forget { request };
        self.queue
            .push(self.now, Event::Request(pid, Box::new(forget)));
        self.load_answered(request, LoadOutcome::Failed);
        self.request_ended(pid, request, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::identity::hour_of;

    #[test]
    fn ids_are_distinct_and_timestamped() {
        let mut random = Random::new(1);
        let millis = EPOCH_MS + 3_600_000;
        let first = uuid_v7(millis, &mut random);
        let second = uuid_v7(millis, &mut random);
        assert_ne!(first, second);
        assert_eq!(hour_of(&first), Some(millis / 3_600_000));
    }

    #[test]
    fn digests_identify_requests() {
        let first = key_of("k", "POST /jobs", "a");
        assert_eq!(first, key_of("k", "POST /jobs", "a"));
        let other = key_of("k", "POST /jobs", "b");
        assert_eq!(first.digest, other.digest);
        assert_ne!(first.request, other.request);
        assert_ne!(first.digest, key_of("l", "POST /jobs", "a").digest);
    }
}
