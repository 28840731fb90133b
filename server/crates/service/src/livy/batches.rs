//! Livy's batches: an application in a context of its own, under a number.

use super::launch::Launch;
use super::log::{LineRange, Log, LogPage};
use super::session_context::ATTACH;
use super::{Client, Page};
use crate::jobs::application::{self, Application, Place, SparkApplication};
use crate::logs::Owner;
use crate::{Error, Service, jobs, payload};
use doyen_auth::Permission;
use doyen_core::identity::JobId;
use doyen_core::jobs::livy::{Action, NewContext, NewObject, Report, State};
use doyen_core::records::livy::{Kind, ObjectRecord, Outcome, PlannedJob, Timeouts};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Batches of a list whose logs are read at once.
const READS_MAX: usize = 8;

/// A request for a batch. No `Debug`: arguments and settings may hold secrets.
pub struct NewBatch {
    pub launch: Launch,
    pub file: String,
    pub class: Option<String>,
    pub args: Vec<String>,
}

/// What the record of a batch keeps for this module.
#[derive(Default, Serialize, Deserialize)]
struct Details {
    /// The head of its log.
    notes: Vec<String>,
}

/// A terminal state is shown only once the log is complete: clients read that once, and at once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BatchState {
    Starting,
    Running,
    Success,
    Dead,
    Killed,
}

pub struct Batch {
    pub record: ObjectRecord,
    pub state: BatchState,
    /// The address of its UI is there only while it runs.
    pub application: SparkApplication,
    /// The last lines of its log, if the caller may read logs.
    pub log: Vec<String>,
}

pub async fn create(
    service: &Arc<Service>,
    client: &Client<'_>,
    mut batch: NewBatch,
) -> Result<Batch, Error> {
    client.caller.require(Permission::JobsStart)?;
    if batch.launch.conf.contains_key(ATTACH) {
        return Err(Error::Invalid(format!(
            "a batch has a context of its own: leave out {ATTACH}, or use POST /applications"
        )));
    }
    // `spark-submit` ignores it too, and some clients always send one.
    let is_script = (batch.file.trim().rsplit_once('.')).is_some_and(|(_, ending)| ending == "py");
    let unused_class = batch.class.take_if(|_| is_script);
    let prepare = || async {
        let checked = (batch.launch.clone()).check(service, client, Some(batch.file.clone()));
        let (checked, _open) = checked.await?;
        let application = Application {
            class: batch.class.clone(),
            args: batch.args.clone(),
            ..checked
        };
        application::prepare(service, client.caller, application, None).await
    };
    let prepared = client
        .patiently(prepare)
        .await
        .map_err(|error| match error {
            // To Livy's clients, 404 means that a batch is missing.
            Error::NotFound(text) => Error::Invalid(text),
            other => other,
        })?;
    let Place::Own { prefix, settings } = prepared.place else {
        unreachable!("a batch names no context");
    };
    let id = JobId::new(uuid::Uuid::now_v7().to_string());
    let mut notes = vec![format!(
        "once its context is up, this batch runs as job {id}"
    )];
    notes.extend(batch.launch.notes());
    notes.extend(unused_class.map(|_| "a Python script does not use className".to_owned()));
    let object = NewObject {
        kind: Kind::Batch,
        token: id.to_string(),
        name: batch.launch.name.clone(),
        owner: prepared.user,
        proxy_user: prepared.proxy_user,
        details: serde_json::json!(Details { notes }),
        context: NewContext::Own { prefix, settings },
        job: Some(PlannedJob {
            config: payload::store(service, &id, prepared.config).await?,
            id,
            main_class: prepared.main_class,
            class_path: prepared.class_path,
        }),
        timeouts: Timeouts::default(),
    };
    let mut report = super::create(service, client, object).await?;
    // As it was created, so that nothing more is read, and no failure can hide a batch that exists.
    report.object.job = None;
    describe(service, client, &report).await
}

pub async fn list(
    service: &Service,
    client: &Client<'_>,
    from: usize,
    size: usize,
) -> Result<Page<Batch>, Error> {
    client.caller.require(Permission::JobsRead)?;
    let Page { total, items } = super::list(service, client, Kind::Batch, from, size).await?;
    let memory = &service.limits.memory.empty_share(client.caller.name());
    let described = stream::iter(items).map(|report| async move {
        let batch = (client.patiently(|| describe(service, client, &report))).await?;
        super::log::charge_tail(memory, &batch.log).map(|()| batch)
    });
    let items = described.buffered(READS_MAX).try_collect().await?;
    Ok(Page { total, items })
}

pub async fn get(service: &Service, client: &Client<'_>, id: &str) -> Result<Batch, Error> {
    client.caller.require(Permission::JobsRead)?;
    let report = act(service, client, id, Action::Get(0..0)).await?;
    (client.patiently(|| describe(service, client, &report))).await
}

/// With the batch's number.
pub async fn state(
    service: &Service,
    client: &Client<'_>,
    id: &str,
) -> Result<(u32, BatchState), Error> {
    client.caller.require(Permission::JobsRead)?;
    let report = act(service, client, id, Action::Get(0..0)).await?;
    let read = || super::log::is_complete(service, &report, log_owner(&report));
    let is_complete = client.patiently(read).await?;
    Ok((report.object.id.number, state_of(&report, is_complete)))
}

/// With the batch's number.
pub async fn log(
    service: &Service,
    client: &Client<'_>,
    id: &str,
    range: LineRange,
) -> Result<(u32, LogPage), Error> {
    client.caller.require(Permission::JobsLog)?;
    let report = act(service, client, id, Action::Get(0..0)).await?;
    let read = || async { open_log(service, &report).await?.page(service, range).await };
    Ok((report.object.id.number, client.patiently(read).await?))
}

/// Stops what runs of a batch, waits for that, and removes the batch. Its job stays in the history.
pub async fn delete(service: &Service, client: &Client<'_>, id: &str) -> Result<(), Error> {
    client.caller.require(Permission::JobsDelete)?;
    act(service, client, id, Action::Delete).await.map(drop)
}

async fn act(
    service: &Service,
    client: &Client<'_>,
    id: &str,
    action: Action,
) -> Result<Report, Error> {
    let batch = super::find(service, client, Kind::Batch, id).await?;
    super::act(service, client, batch, action).await
}

/// The log of its job. If it ends without one, that of the context which did not start.
fn log_owner(report: &Report) -> Option<Owner> {
    let record = &report.object;
    match (&record.job, &report.state) {
        (Some(job), _) => Some(Owner::Job(job.clone())),
        (None, State::Ended(_)) => Some(Owner::Context(record.context.clone())),
        (None, _) => None,
    }
}

async fn open_log(service: &Service, report: &Report) -> Result<Log, Error> {
    let details = Details::deserialize(&report.object.details).unwrap_or_default();
    Log::open(service, report, &details.notes, log_owner(report)).await
}

fn state_of(report: &Report, is_log_complete: bool) -> BatchState {
    match &report.state {
        State::Ended(end) if is_log_complete => match end.outcome {
            Outcome::Success => BatchState::Success,
            Outcome::Failure | Outcome::StartFailure => BatchState::Dead,
            Outcome::Killed | Outcome::Stopped | Outcome::Expired => BatchState::Killed,
        },
        State::Starting => BatchState::Starting,
        _ if report.object.job.is_none() => BatchState::Starting,
        _ => BatchState::Running,
    }
}

async fn describe(service: &Service, client: &Client<'_>, report: &Report) -> Result<Batch, Error> {
    let log = open_log(service, report).await?;
    let job = match (&report.job, &report.object.job) {
        (None, Some(id)) => jobs::find(service, id.as_str()).await?,
        (job, _) => job.clone(),
    };
    let mut application = match &job {
        Some(job) => application::spark_application(service, job).await?,
        None => SparkApplication::default(),
    };
    application.url = application.url.filter(|_| report.state == State::Busy);
    Ok(Batch {
        record: report.object.clone(),
        state: state_of(report, log.is_complete),
        application,
        log: match client.caller.has(Permission::JobsLog) {
            true => log.page(service, LineRange::TAIL).await?.lines,
            false => Vec::new(),
        },
    })
}
