//! Submits a job, to a context that exists or to an ad-hoc one.

use super::{callback, query};
use crate::contexts::names::{self, Usage};
use crate::contexts::progress;
use crate::contexts::settings::{self, Layer, fit};
use crate::limits::{Share, deadline, hang_up};
use crate::{
    Error, GatewayRequest, NAME_BYTES_MAX, Service, class_path, contexts, idempotency, payload,
    private_uploads, quotas,
};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::{CallId, ContextId, JobId};
use doyen_core::input::{NewAdhoc, NewJob, RequestKey};
use doyen_core::jobs::submission;
use doyen_core::output::Answer;
use doyen_core::records::call::CallOutcome;
use doyen_core::records::callback::CallbackRecord;
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::{ClassPathEntry, JobError, JobRecord, JobRefusal};
use doyen_core::records::job_kind::JobKind;
use doyen_core::records::quota::Account;
use doyen_core::time::Stamp;
use doyen_support::task_runner::run_task;
use std::sync::Arc;
use std::time::Duration;

/// A job to run.
pub struct Submission<'a> {
    pub main_class: &'a str,
    /// Names of binaries, and URIs.
    pub class_path: &'a [String],
    /// JSON.
    pub config: String,
    /// The API's share of memory for `config`. It is released before the wait for the job.
    pub memory: Option<Share>,
    pub context: Target<'a>,
    /// Whether to wait for the job's end, and not only for its acceptance.
    pub sync: bool,
    pub timeout: Option<Duration>,
    pub key: Option<RequestKey>,
    pub callback: Option<Callback>,
}

/// A submission that its caller may make, with its class path and its context resolved.
pub(crate) struct CheckedSubmission<'a> {
    pub(crate) main_class: &'a str,
    pub(crate) class_path: Vec<ClassPathEntry>,
    pub(crate) config: String,
    pub(crate) memory: Option<Share>,
    pub(crate) user: &'a str,
    pub(crate) account: Option<Account>,
    pub(crate) context_name: String,
    pub(crate) pin: Option<ContextId>,
    pub(crate) adhoc: Option<NewAdhoc>,
    pub(crate) sync: bool,
    pub(crate) timeout: Option<Duration>,
    pub(crate) key: Option<RequestKey>,
    pub(crate) callback: Option<Callback>,
}

/// A URL that this server may call when a job has ended.
#[derive(Clone)]
pub struct Callback(CallbackRecord);

impl Callback {
    pub fn check(service: &Service, url: &str) -> Result<Self, Error> {
        callback::check(service, url).map(Self)
    }
}

/// Where a job runs.
pub enum Target<'a> {
    Context(&'a str),
    /// In a context of its own, with these settings.
    AdHoc(Box<Layer>),
}

/// A submission that has reached core.
pub struct Receipt {
    /// The stored name of its context, for the audit log.
    pub context: String,
    /// Its job, also if the wait for that has timed out.
    pub job: Option<JobId>,
    /// When that job was submitted, if an earlier request with the same key has made it.
    pub earlier: Option<Stamp>,
    /// Why its ad-hoc context got no spare, on a site with pools.
    pub cold_start: Option<String>,
    pub outcome: Result<SubmitOutcome, Error>,
}

impl Receipt {
    fn without_job(context: &str, error: Error) -> Self {
        Self {
            context: context.to_owned(),
            job: None,
            earlier: None,
            cold_start: None,
            outcome: Err(error),
        }
    }
}

pub enum SubmitOutcome {
    /// It is stored, and is validated or queued.
    Accepted(Box<JobRecord>),
    Ended(Box<JobRecord>),
}

pub async fn submit(
    service: &Service,
    caller: &Caller,
    job: Submission<'_>,
) -> Result<Receipt, Error> {
    caller.require(Permission::JobsStart)?;
    class_path::check(job.main_class, job.class_path)?;
    service.check_ready()?;
    let named = match job.context {
        Target::Context(name) => Some(name),
        Target::AdHoc(_) => None,
    };
    let is_only_for_client = job.sync && job.callback.is_none();
    let checked = Box::pin(check(service, caller, job));
    let checked = match is_only_for_client {
        true => hang_up::unless_abandoned(service.settings.read_deadline, checked).await?,
        false => checked.await?,
    };
    let mut submitted = send(service, checked).await?;
    submitted.outcome = match (submitted.outcome, named) {
        (Err(error), Some(name)) => Err(names::explain_missing(service, caller, name, error).await),
        (outcome, _) => outcome,
    };
    Ok(submitted)
}

/// Reads what a submission depends on, and writes nothing. It waits for an unavailable store.
async fn check<'a>(
    service: &Service,
    caller: &'a Caller,
    job: Submission<'a>,
) -> Result<CheckedSubmission<'a>, Error> {
    let key = job.key.as_ref();
    let locks = query::check_locks(
        service,
        caller,
        JobKind::decode(job.main_class),
        &job.config,
    );
    idempotency::unless_known(service, key, locks).await?;
    // Both read the store, and so they share one read.
    let (class_path, context) = tokio::join!(
        class_path::resolve(service, caller, job.class_path),
        context(service, caller, job.context, job.main_class, key)
    );
    let class_path = idempotency::unless_known(service, key, class_path).await?;
    let (context_name, pin, adhoc) = context?;
    let data_files = private_uploads::check_config(service, caller, &job.config).await;
    idempotency::unless_known(service, key, data_files).await?;
    Ok(CheckedSubmission {
        main_class: job.main_class,
        class_path,
        config: job.config,
        memory: job.memory,
        user: caller.owner(),
        account: quotas::account(service, caller).await?,
        context_name,
        pin,
        adhoc,
        sync: job.sync,
        timeout: job.timeout,
        key: job.key,
        callback: job.callback,
    })
}

/// Stores a job's configuration and callback, and hands the job to core.
pub(crate) async fn send(service: &Service, job: CheckedSubmission<'_>) -> Result<Receipt, Error> {
    idempotency::unless_known(service, job.key.as_ref(), service.check_space()).await?;
    let wait = timeout(service, &job);
    let context_name = job.context_name;
    let pin = job.pin;
    let adhoc = job.adhoc;
    let request = Request {
        main_class: job.main_class,
        context_name: &context_name,
        adhoc: adhoc.as_ref().map(|adhoc| adhoc.call.clone()),
        wait,
    };
    let miss = adhoc.as_ref().and_then(|new| fit::miss_of(&new.settings));
    let id = JobId::new(uuid::Uuid::now_v7().to_string());
    let config = payload::store(service, &id, job.config).await?;
    let callback = job
        .callback
        .map(|Callback(record)| callback::writer(service, &id, record));
    let new = NewJob {
        id: id.clone(),
        context_name: context_name.clone(),
        adhoc,
        main_class: job.main_class.to_owned(),
        class_path: job.class_path,
        config,
        sync: job.sync,
        user: job.user.to_owned(),
        key: job.key,
        wait,
    };
    let mut task = submission::Submission::new(&new, callback.transpose()?);
    let repeatable = request.adhoc.as_ref().filter(|_| new.key.is_some());
    let mut unsent = Some((new, pin, job.account, job.memory));
    let submit = |_| {
        let Some((new, pin, account, memory)) = unsent.take() else {
            unreachable!("a job is submitted once");
        };
        drop(memory);
        service.gateway.send(GatewayRequest::SubmitJob {
            job: Box::new(new),
            pin,
            account,
        })
    };
    let answered = Box::pin(run_task(&mut task, service, submit));
    let answered = match progress::unless_compiling(service, repeatable, answered).await {
        Ok(answered) => answered.map_err(Error::StoreUnavailable)?,
        Err(in_progress) => return Ok(Receipt::without_job(&context_name, in_progress)),
    };
    if let Some(name) = answered.released {
        delete_config(service, name);
    }
    let answer = answered.answer;
    let (job, context) = match &answer {
        Answer::JobAccepted(job) | Answer::JobDone(job) => (Some(&job.id), &job.context_name),
        Answer::JobWaiting { job } => (Some(job), &context_name),
        _ => (None, &context_name),
    };
    let earlier = match &answer {
        Answer::JobAccepted(job) | Answer::JobDone(job) if job.id != id => Some(job.started),
        _ => None,
    };
    Ok(Receipt {
        earlier,
        context: context.clone(),
        job: job.cloned(),
        cold_start: miss.filter(|_| request.started_its_context(&answer)),
        outcome: request.outcome(service, answer),
    })
}

fn timeout(service: &Service, job: &CheckedSubmission<'_>) -> Duration {
    // A job is accepted at once, unless its driver is unreachable: then a longer wait may succeed.
    let default = match job.sync {
        true => service.settings.sync_timeout,
        false => service.settings.operation_timeout,
    };
    // A little less than the request timeout, so that the error can name the job.
    let max = deadline::left_of(service.settings.request_timeout * 39 / 40);
    job.timeout.unwrap_or(default).min(max)
}

/// The stored name of the job's context, with its pin if it exists, or with how to create it.
async fn context(
    service: &Service,
    caller: &Caller,
    target: Target<'_>,
    main_class: &str,
    key: Option<&RequestKey>,
) -> Result<(String, Option<ContextId>, Option<NewAdhoc>), Error> {
    let settings = match target {
        Target::AdHoc(settings) => settings::resolve(service, settings.for_caller(caller)).await?,
        Target::Context(name) => {
            let named = names::of_job(service, caller, name, key).await?;
            let pin = named.pin();
            return Ok((named.name, pin, None));
        }
    };
    let prefix = context_prefix(caller, settings.proxy_user.as_deref());
    let (name, adhoc) = adhoc(service, &prefix, main_class, settings.text);
    Ok((name, None, Some(adhoc)))
}

/// How the name of an ad-hoc context begins.
pub(crate) fn context_prefix(caller: &Caller, proxy_user: Option<&str>) -> String {
    let chosen = proxy_user.map(|user| format!("{user}~"));
    caller.context_prefix().or(chosen).unwrap_or_default()
}

/// A new ad-hoc context, with its name.
pub(super) fn adhoc(
    service: &Service,
    prefix: &str,
    label: &str,
    settings: String,
) -> (String, NewAdhoc) {
    let mut name = format!("{prefix}{}-{label}", uuid::Uuid::new_v4());
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    let adhoc = NewAdhoc {
        call: CallId::new(uuid::Uuid::now_v7().to_string()),
        settings,
        wait: service.settings.context_creation_timeout,
    };
    (name, adhoc)
}

/// Deletes the configuration of a job that was not taken, in the background. What stays is swept later.
fn delete_config(service: &Service, name: String) {
    let binaries = Arc::clone(&service.binaries);
    tokio::spawn(async move {
        if let Err(error) = binaries.delete(&name).await {
            tracing::warn!(%error, name, "an unused configuration was not removed");
        }
    });
}

/// What the errors of a submission name.
struct Request<'a> {
    main_class: &'a str,
    context_name: &'a str,
    /// The operation that was to create its context.
    adhoc: Option<CallId>,
    wait: Duration,
}

impl Request<'_> {
    /// A new context has the id of its creation; a spare has its own.
    fn started_its_context(&self, answer: &Answer) -> bool {
        let (Answer::JobAccepted(job) | Answer::JobDone(job), Some(call)) = (answer, &self.adhoc)
        else {
            return false;
        };
        job.context.as_str() == call.as_str()
    }

    fn outcome(&self, service: &Service, answer: Answer) -> Result<SubmitOutcome, Error> {
        let name = self.context_name;
        Err(match (answer, &self.adhoc) {
            (Answer::JobAccepted(job) | Answer::JobDone(job), _) if job.is_expired() => {
                Error::Expired(format!(
                    "job {} of this Idempotency-Key ended as {}, and was deleted after \
                 spark.jobserver.dao-cleanup-after; a new key runs it again",
                    job.id,
                    job.status()
                ))
            }
            (Answer::JobAccepted(job), _) => return Ok(SubmitOutcome::Accepted(job)),
            (Answer::JobDone(job), _) => return Ok(SubmitOutcome::Ended(job)),
            // The client named no context, and a retry gets a new one. The job has not run.
            (
                Answer::ContextNotFound
                | Answer::JobRefused(JobRefusal::ContextStopping | JobRefusal::ContextGone),
                Some(_),
            ) => Error::ContextUnavailable(format!(
                "ad-hoc context {name} did not take the job; submit it again"
            )),
            (Answer::JobRefused(refusal), _) => self.refused(refusal),
            (Answer::ContextNotFound, _) => Usage::Write.not_found(name),
            (Answer::JobWaiting { job }, _) => Error::TimedOut(format!(
                "Ask timed out after [{} ms]: job {job} goes on; ask GET /jobs/{job}",
                self.wait.as_millis()
            )),
            (Answer::JobNotFound, _) => Error::unavailable(
                "the job was refused; another request of its Idempotency-Key got the reason",
            ),
            (Answer::CallInProgress { .. }, None) => Error::ContextUnavailable(format!(
                "context {name} is restarting, or its driver does not respond or is too far \
                 behind, or it waits to move off a drained server; submit the job again"
            )),
            (Answer::CallInProgress { context }, Some(own)) => {
                // The context of an earlier request with this key has another name.
                let is_ours = own.as_str() == context.as_str();
                let name = if is_ours { name } else { context.as_str() };
                Error::InProgress(format!(
                    "in progress: ad-hoc context {name} is still starting"
                ))
            }
            (Answer::Call(CallOutcome::ContextFailed { error, .. }), Some(_)) => {
                // spark-jobserver wraps the cause.
                let message = format!("{}: {}", error.error_class, error.message);
                Error::ContextFailed(JobError {
                    stack: error.stack,
                    ..JobError::new("java.lang.RuntimeException", message)
                })
            }
            (other, Some(_)) => contexts::failure(service, name, other),
            (other, None) => service.undecided(other),
        })
    }

    fn refused(&self, refusal: JobRefusal) -> Error {
        match refusal {
            JobRefusal::NoSlots { max } => {
                let name = self.adhoc.as_ref().map_or(self.context_name, |_| "ad-hoc");
                Error::NoSlots(format!(
                    "Too many running jobs ({max}) for job context '{name}'"
                ))
            }
            JobRefusal::ValidationFailed { error } => Error::ValidationFailed(error),
            JobRefusal::ClassNotFound => {
                Error::not_found(format!("classPath {} not found", self.main_class))
            }
            JobRefusal::LoadingFailed { error } if HostFault::of(&error).is_some() => {
                Error::ContextFailed(error)
            }
            JobRefusal::LoadingFailed { error } => Error::LoadingFailed(error),
            JobRefusal::WrongType => Error::Invalid("Invalid job type for this context".to_owned()),
            JobRefusal::ContextStopping => Error::ContextStopping,
            JobRefusal::ContextGone => Usage::Write.not_found(self.context_name),
        }
    }
}
