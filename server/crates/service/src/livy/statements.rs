//! The statements of Livy's sessions: jobs that run one after the other.

use super::sessions::{self, Details, SessionState};
use super::{Client, Page};
use crate::jobs::submit::{self, CheckedSubmission, SubmitOutcome};
use crate::jobs::{self, JobResult};
use crate::limits::{SMALL_BYTES, Share};
use crate::{Error, Service, TextStream, payload, private_uploads, quotas};
use bytes::Bytes;
use doyen_auth::Permission;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::jobs::livy::{self, Action, OperationError, Report, State, StatementState};
use doyen_core::records::job::{JobError, JobRecord, JobState, Payload};
use doyen_core::records::job_kind::JobKind;
use doyen_core::records::livy::{Kind, ObjectRecord, PlannedJob, SESSION_LOST};
use doyen_core::time::Stamp;
use doyen_jobs::description::Outcome;
use doyen_jobs::statement::{self, Kind as Language};
use doyen_stores::records::error_of;
use doyen_support::gather::{Gathered, gather};
use futures_util::future::{OptionFuture, join_all};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use std::ops::Range;

const COMPLETION_BYTES_MAX: usize = 1 << 20;
/// What an overview shows of a context.
const SESSIONS_SHOWN: usize = 10;
const STATEMENTS_SHOWN: u32 = 8;

/// A statement as its client sees it.
pub struct Statement {
    pub number: u32,
    pub job: JobId,
    /// Empty if it is long, unless the statement was just posted.
    pub code: String,
    pub language: Option<Language>,
    /// Livy's word.
    pub state: &'static str,
    /// Livy's `output`, once it is available, unless it is large.
    pub output: Option<Box<RawValue>>,
    /// The share of its tasks that are done.
    pub progress: f64,
    pub started: Option<Stamp>,
    pub completed: Option<Stamp>,
}

/// A statement with the parts that are streamed from the binary store.
pub struct WholeStatement {
    pub statement: Statement,
    /// The content of a JSON string, without its quotes.
    pub long_code: Option<TextStream>,
    pub large_output: Option<TextStream>,
}

/// Some statements of a session, which are read as the client takes them.
pub struct StatementList {
    /// How many the session keeps.
    pub total: usize,
    unread: Range<u32>,
    is_newest_first: bool,
    /// Its statements are those that come next, the first of them last.
    report: Report,
}

/// A session of a context, with its last statements, newest first. Each has the outcome of its job,
/// if that can be read.
pub struct Overview {
    pub record: ObjectRecord,
    pub state: SessionState,
    pub statements: Vec<(Statement, Option<Outcome>)>,
}

/// Returns once it is stored. It runs after those before it.
pub async fn post(
    service: &Service,
    client: &Client<'_>,
    id: &str,
    code: String,
    kind: Option<&str>,
) -> Result<(ObjectRecord, Statement), Error> {
    client.caller.require(Permission::JobsStart)?;
    let mut session = super::find(service, client, Kind::Session, id).await?;
    let details = Details::read(&session)?;
    if session.driver.is_none() {
        session = ready(service, client, session).await?;
    }
    let kind = language(&details, kind)?;
    let rows = details.rows;
    let action = statement::Action::Run {
        kind,
        code,
        rows,
        exact: super::is_exact(service),
    };
    service.check_budget()?;
    let (config, code) = checked_config(service, client, &session, action).await?;
    let job = JobId::new(uuid::Uuid::now_v7().to_string());
    let planned = PlannedJob {
        config: payload::store(service, &job, config).await?,
        id: job.clone(),
        main_class: JobKind::Statement.encode(),
        class_path: Vec::new(),
    };
    let posted = super::operate(service, client, session, Action::Post(planned)).await?;
    if matches!(posted, Err(OperationError::NotReady(_))) {
        // One that has expired may count as missing.
        sessions::act(service, client, id, Action::Get(0..0)).await?;
    }
    let report = posted.map_err(|error| match error {
        OperationError::NotReady(state) => not_ready(service, id, &state),
        other => super::failure(Kind::Session, id, other),
    })?;
    let posted = report.statements.first().map(|posted| posted.number);
    let statement = Statement {
        number: posted.ok_or_else(|| Error::Internal("a statement has no number".to_owned()))?,
        job,
        code,
        language: Some(kind),
        state: "waiting",
        output: None,
        progress: 0.0,
        started: None,
        completed: None,
    };
    Ok((report.object, statement))
}

pub async fn get(
    service: &Service,
    client: &Client<'_>,
    id: &str,
    number: &str,
) -> Result<WholeStatement, Error> {
    client.caller.require(Permission::JobsRead)?;
    let wanted = number.parse().map_or(0..0, |n: u32| n..n.saturating_add(1));
    let report = sessions::act(service, client, id, Action::Get(wanted)).await?;
    let found = report.statements.first().ok_or_else(|| {
        Error::not_found(format!(
            "Statement {number} not found: a session keeps its last 100"
        ))
    })?;
    client.patiently(|| open(service, &report, found)).await
}

/// At most `size` of the statements that are kept, without the first `from` in that order.
pub async fn list(
    service: &Service,
    client: &Client<'_>,
    id: &str,
    (from, size): (u32, u32),
    is_newest_first: bool,
) -> Result<StatementList, Error> {
    client.caller.require(Permission::JobsRead)?;
    let session = sessions::act(service, client, id, Action::Get(0..0)).await?;
    let first = session.object.statements.first;
    let next = session.object.statements.next;
    let total = next - first;
    let to = from.saturating_add(size).min(total);
    let from = from.min(total);
    let wanted = match is_newest_first {
        true => next - to..next - from,
        false => first + from..first + to,
    };
    Ok(StatementList {
        total: total as usize,
        unread: wanted,
        is_newest_first,
        report: session,
    })
}

impl StatementList {
    pub async fn next(
        &mut self,
        service: &Service,
        client: &Client<'_>,
    ) -> Result<Option<WholeStatement>, Error> {
        while self.report.statements.is_empty() && !self.unread.is_empty() {
            let Range { start, end } = self.unread;
            let count = (end - start).min(Action::STATEMENTS_MAX);
            let (wanted, unread) = match self.is_newest_first {
                true => (end - count..end, start..end - count),
                false => (start..start + count, start + count..end),
            };
            let session = self.report.object.clone();
            self.report = super::act(service, client, session, Action::Inspect(wanted)).await?;
            self.unread = unread;
            if !self.is_newest_first {
                self.report.statements.reverse();
            }
        }
        let Some(found) = self.report.statements.pop() else {
            return Ok(None);
        };
        client
            .patiently(|| open(service, &self.report, &found))
            .await
            .map(Some)
    }
}

/// Does not wait for the end. A statement that has ended or does not exist stays so.
pub async fn cancel(
    service: &Service,
    client: &Client<'_>,
    id: &str,
    number: &str,
) -> Result<(), Error> {
    client.caller.require(Permission::JobsDelete)?;
    let action = number.parse().map_or(Action::Get(0..0), Action::Cancel);
    sessions::act(service, client, id, action).await.map(drop)
}

/// The names that continue the end of the code. It waits for a statement that runs.
pub async fn complete(
    service: &Service,
    client: &Client<'_>,
    id: &str,
    code: String,
    kind: Option<&str>,
    memory: Option<Share>,
) -> Result<Vec<String>, Error> {
    #[derive(Deserialize)]
    struct Completion {
        candidates: Vec<String>,
    }
    client.caller.require(Permission::JobsStart)?;
    let session = super::find(service, client, Kind::Session, id).await?;
    let session = ready(service, client, session).await?;
    let kind = language(&Details::read(&session)?, kind)?;
    let action = statement::Action::Complete { kind, code };
    let (config, _) = checked_config(service, client, &session, action).await?;
    let job = CheckedSubmission {
        main_class: &JobKind::Statement.encode(),
        class_path: Vec::new(),
        config,
        memory,
        user: &session.owner,
        account: quotas::account_of(service, client.caller, &session.owner).await?,
        context_name: session.context_name.clone(),
        pin: Some(session.context.clone()),
        adhoc: None,
        sync: true,
        timeout: Some(client.time_left()),
        key: None,
        callback: None,
    };
    let (SubmitOutcome::Accepted(job) | SubmitOutcome::Ended(job)) =
        submit::send(service, job).await?.outcome?;
    let result = result_of(service, &job).await?.unwrap_or_default();
    let found = serde_json::from_str::<Completion>(&result).map_err(|_| {
        let why = error_of(&job).map_or(result, |error| error.message);
        Error::Invalid(format!("session {id} cannot complete this code: {why}"))
    });
    Ok(found?.candidates)
}

/// The client's newest sessions in a context. This is no heartbeat.
pub async fn overview(
    service: &Service,
    client: &Client<'_>,
    context: &ContextId,
) -> Result<Page<Overview>, Error> {
    client.caller.require(Permission::JobsRead)?;
    let folder = service.layout()?.livy_objects(Kind::Session);
    let own = |record: ObjectRecord| {
        (record.context == *context && client.may_access(&record)).then_some(record)
    };
    let records = service.read_pages(vec![folder], "a session", own).await?;
    let records: Vec<ObjectRecord> = records.into_iter().flatten().collect();
    let total = records.len();
    let mut items = Vec::new();
    for record in records.into_iter().rev().take(SESSIONS_SHOWN) {
        let next = record.statements.next;
        let action = Action::Inspect(next.saturating_sub(STATEMENTS_SHOWN)..next);
        let mut report = match super::act(service, client, record, action).await {
            // It was deleted just now.
            Err(Error::NotFound(_)) => continue,
            report => report?,
        };
        let mut configs = Vec::new();
        let mut outcomes = Vec::new();
        for found in &mut report.statements {
            configs.push(&mut found.planned.config);
            let outcome = found
                .job
                .as_ref()
                .map(|job| jobs::content::outcome(service, job));
            outcomes.push(OptionFuture::from(outcome));
        }
        let ((), outcomes) = tokio::join!(payload::recall(service, configs), join_all(outcomes));
        let mut statements = Vec::new();
        for (found, outcome) in report.statements.iter().zip(outcomes).rev() {
            statements.push((describe(service, &report, found).await?, outcome.flatten()));
        }
        items.push(Overview {
            state: SessionState::of(&report.state, true),
            record: report.object,
            statements,
        });
    }
    Ok(Page { total, items })
}

/// The current record of a session that takes statements.
async fn ready(
    service: &Service,
    client: &Client<'_>,
    session: ObjectRecord,
) -> Result<ObjectRecord, Error> {
    let report = super::act(service, client, session, Action::Get(0..0)).await?;
    if matches!(report.state, State::Idle | State::Busy) {
        return Ok(report.object);
    }
    // A user who has lost the right to the context gets 403, also once that has ended the session.
    let attached =
        || super::session_context::check_attached(service, client.caller, &report.object);
    client.patiently(attached).await?;
    let id = report.object.id.number.to_string();
    Err(not_ready(service, &id, &report.state))
}

fn not_ready(service: &Service, id: &str, state: &State) -> Error {
    let why = match state {
        State::Ended(end) => format!("session {id} is dead: {}", end.cause),
        State::Stopping => format!("session {id} is shutting down"),
        _ => format!("session {id} is still starting: wait until it is idle"),
    };
    if !super::is_exact(service) {
        return Error::Invalid(why);
    }
    // Zeppelin looks for these words in a 500.
    let state = SessionState::of(state, true).name();
    let message = format!("Session is in state {state} ({why})");
    Error::ContextFailed(JobError::new("java.lang.IllegalStateException", message))
}

fn language(details: &Details, kind: Option<&str>) -> Result<Language, Error> {
    let language = sessions::language(kind)?.or(details.language);
    language.ok_or_else(|| {
        let text = "the session's kind is shared, so `kind` must be spark, pyspark or sql";
        Error::Invalid(text.to_owned())
    })
}

/// The configuration of a statement's job, if the client may run that, and its code.
async fn checked_config(
    service: &Service,
    client: &Client<'_>,
    session: &ObjectRecord,
    action: statement::Action,
) -> Result<(String, String), Error> {
    let statement = statement::Statement {
        session: session.token.clone(),
        driver: session.driver,
        attached: !session.owns_context,
        action,
    };
    let caller = client.caller;
    let (config, code) = encode(service, client, statement).await?;
    let attached = || super::session_context::check_attached(service, caller, session);
    client.patiently(attached).await?;
    match private_uploads::check_config(service, caller, &config).await {
        // To Livy's clients, 404 means that a session is missing.
        Err(Error::NotFound(missing) | Error::NotTheOwner(missing)) => {
            Err(Error::Invalid(missing.message))
        }
        checked => checked.map(|()| (config, code)),
    }
}

/// Gives the code back, which may be too large for a copy.
async fn encode(
    service: &Service,
    client: &Client<'_>,
    statement: statement::Statement,
) -> Result<(String, String), Error> {
    use statement::Action::{Close, Complete, Run};
    let is_long = matches!(&statement.action, Run { code, .. } | Complete { code, .. } if code.len() > SMALL_BYTES);
    let encode = move || {
        let config = statement
            .to_json()
            .map_err(|error| Error::Internal(error.to_string()))?;
        Ok(match statement.action {
            Run { code, .. } | Complete { code, .. } => (config, code),
            Close => (config, String::new()),
        })
    };
    match is_long {
        true => service.limits.compute(client.caller, encode).await?,
        false => encode(),
    }
}

/// Adds what [`describe`] omits.
async fn open(
    service: &Service,
    report: &Report,
    found: &livy::Statement,
) -> Result<WholeStatement, Error> {
    let mut whole = WholeStatement {
        statement: describe(service, report, found).await?,
        long_code: None,
        large_output: None,
    };
    if let config @ Payload::Object(_) = &found.planned.config {
        whole.long_code = payload::open(service, config)
            .await?
            .map(super::stored_code::escaped);
    }
    let result = found.job.as_ref().and_then(|job| job.result.as_ref());
    if let (StatementState::Ended, Some(result @ Payload::Object(_))) = (found.state, result) {
        match payload::open(service, result).await? {
            Some(output) => whole.large_output = Some(numbered_stream(output, found.number)),
            None => {
                let gone = output_of(service, None, &report.state).await?;
                whole.statement.output = Some(numbered(&gone, found.number)?);
            }
        }
    }
    Ok(whole)
}

/// Long code and large outputs are omitted.
async fn describe(
    service: &Service,
    report: &Report,
    found: &livy::Statement,
) -> Result<Statement, Error> {
    let is_read = |payload: &Payload| matches!(payload, Payload::Inline(_));
    let config = match &found.planned.config {
        Payload::Inline(text) => Some(text),
        Payload::Object(_) => None,
    };
    let config = config.and_then(|text| serde_json::from_str::<statement::Statement>(text).ok());
    let (language, code) = match config.map(|config| config.action) {
        Some(statement::Action::Run { kind, code, .. }) => (Some(kind), code),
        _ => (None, String::new()),
    };
    let job = found.job.as_ref();
    let (state, output) = match (found.state, &report.state) {
        (StatementState::Cancelled, _) if job.is_some() && super::is_exact(service) => {
            let error = JobError::new("", "the statement was cancelled");
            ("cancelled", Some(failed(&error)))
        }
        (StatementState::Cancelled, _) => ("cancelled", None),
        (StatementState::Ended, _)
            if !job.and_then(|job| job.result.as_ref()).is_none_or(is_read) =>
        {
            ("available", None)
        }
        (StatementState::Ended, state) => {
            ("available", Some(output_of(service, job, state).await?))
        }
        // Clients wait for `available`.
        (_, State::Ended(end)) => ("available", Some(lost(&end.cause))),
        (StatementState::Waiting, _) => ("waiting", None),
        (StatementState::Running, _) => ("running", None),
        (StatementState::Cancelling, _) => ("cancelling", None),
    };
    let progress = match job {
        Some(job) if state == "running" => progress_of(service, job).await?,
        _ => f64::from(u8::from(matches!(state, "available" | "cancelled"))),
    };
    Ok(Statement {
        number: found.number,
        job: found.planned.id.clone(),
        code,
        language,
        state,
        output: output
            .map(|text| numbered(&text, found.number))
            .transpose()?,
        progress,
        started: job.filter(|_| state != "waiting").map(|job| job.started),
        completed: job.and_then(|job| job.ended),
    })
}

async fn progress_of(service: &Service, job: &JobRecord) -> Result<f64, Error> {
    let progress = jobs::progress(service, std::slice::from_ref(job)).await?;
    let count = |count: u64| f64::from(u32::try_from(count).unwrap_or(u32::MAX));
    let tasks = progress.get(&job.id).map(|progress| progress.tasks);
    Ok(tasks.map_or(0.0, |tasks| {
        count(tasks.completed) / count(tasks.total.max(1))
    }))
}

/// The output of a statement whose job has ended.
async fn output_of(
    service: &Service,
    job: Option<&JobRecord>,
    session: &State,
) -> Result<String, Error> {
    let result = match job {
        Some(job) if job.state == JobState::Finished => match result_of(service, job).await {
            // The session's other statements can still be listed.
            Err(Error::Internal(lost)) => return Ok(failed(&JobError::new("", lost))),
            result => result?,
        },
        _ => None,
    };
    Ok(match (result, job.and_then(error_of), session) {
        (Some(result), ..) => result,
        (None, Some(error), State::Ended(end)) if error.error_class.is_empty() => lost(&end.cause),
        (None, Some(error), _) => failed(&error),
        (None, None, _) => failed(&JobError::new("", "its job is no longer in the history")),
    })
}

/// For a result that is short as a rule: it takes no share of the memory.
async fn result_of(service: &Service, job: &JobRecord) -> Result<Option<String>, Error> {
    Ok(match jobs::result(service, job).await? {
        None => None,
        Some(JobResult::Small(text)) => Some(text.to_owned()),
        Some(JobResult::Large(content)) => match gather(content, COMPLETION_BYTES_MAX).await {
            Ok(Gathered::Short(bytes)) => Some(String::from_utf8(bytes).map_err(|error| {
                Error::Internal(format!("the result of job {} is damaged: {error}", job.id))
            })?),
            Ok(Gathered::Long(_)) => {
                return Err(Error::Invalid(
                    "there are too many candidates: type more of the name".to_owned(),
                ));
            }
            Err(error) => return Err(Error::StoreUnavailable(error.to_string())),
        },
    })
}

fn lost(cause: &str) -> String {
    let message = format!("the session is dead: {cause}");
    failed(&JobError::new(SESSION_LOST, message))
}

fn failed(error: &JobError) -> String {
    let name = Some(&*error.error_class).filter(|name| !name.is_empty());
    let traceback: Vec<&str> = error.stack.split_inclusive('\n').collect();
    let name = name.unwrap_or("Error");
    json!({"status": "error", "ename": name, "evalue": error.message, "traceback": traceback})
        .to_string()
}

/// As [`numbered`].
fn numbered_stream(output: TextStream, number: u32) -> TextStream {
    let head = Bytes::from(format!("{{\"execution_count\":{number},"));
    let mut has_brace = true;
    let fields = output.map_ok(move |piece| {
        let skips = !piece.is_empty() && std::mem::take(&mut has_brace);
        piece.slice(usize::from(skips)..)
    });
    stream::iter([Ok(head)]).chain(fields).boxed()
}

/// Adds `execution_count` without parsing the output into a tree.
fn numbered(output: &str, number: u32) -> Result<Box<RawValue>, Error> {
    let fields = output.strip_prefix('{').unwrap_or(output);
    RawValue::from_string(format!("{{\"execution_count\":{number},{fields}")).map_err(|error| {
        Error::Internal(format!("statement {number} has no valid output: {error}"))
    })
}
