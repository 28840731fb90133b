//! Livy's sessions: interpreters in a context, under a number.

use super::launch::Launch;
use super::objects::{Object, describe, manage};
use super::{Client, session_context};
use crate::jobs::application::SparkApplication;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_config::spark_settings::masked_text;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::jobs::livy::{Action, NewContext, NewObject, Report, SessionLogin, State};
use doyen_core::records::context::ContextState;
use doyen_core::records::job::Payload;
use doyen_core::records::job_kind::JobKind;
use doyen_core::records::livy::{Kind, ObjectRecord, PlannedJob, Timeouts};
use doyen_jobs::statement::{self, Kind as Language, ROWS_MAX, Statement};
use doyen_support::text::cut;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use utoipa::ToSchema;

/// Livy's key for the rows of an SQL statement.
const ROWS: &str = "livy.rsc.sql.num-rows";
/// The record is read with every request and written with every statement.
const ECHO_BYTES_MAX: usize = 8 * 1024;

/// A request for a session. No `Debug`: settings may hold secrets.
pub struct NewSession {
    pub launch: Launch,
    pub kind: Option<String>,
    pub heartbeat_seconds: u32,
    pub ttl: Option<String>,
    pub idle_timeout: Option<String>,
}

/// The fields of the request that a session shows again.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LivySessionRequest {
    heartbeat_timeout_in_second: u32,
    ttl: Option<String>,
    idle_timeout: Option<String>,
    queue: Option<String>,
    driver_memory: Option<String>,
    driver_cores: u32,
    executor_memory: Option<String>,
    executor_cores: u32,
    num_executors: u32,
    jars: Vec<String>,
    py_files: Vec<String>,
    files: Vec<String>,
    archives: Vec<String>,
    /// Secrets are masked.
    conf: BTreeMap<String, String>,
}

/// What the record of a session keeps for this module.
#[derive(Default, Serialize, Deserialize)]
pub struct Details {
    /// That of statements which name none; `None` is Livy's `shared`.
    pub(crate) language: Option<Language>,
    pub(super) rows: Option<u32>,
    pub request: LivySessionRequest,
    /// Read as [`Notes`](super::log::Notes).
    notes: Vec<String>,
    /// Core ends an attached session when this login may not use the context.
    #[serde(skip_serializing_if = "Option::is_none")]
    login: Option<SessionLogin>,
}

/// `Dead` is shown only once the log has the cause: clients read that once, and at once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SessionState {
    Starting,
    Idle,
    Busy,
    ShuttingDown,
    Dead,
}

impl Details {
    /// For display: a session with damaged details can still be listed and ended.
    pub fn of(record: &ObjectRecord) -> Self {
        Self::read(record).unwrap_or_default()
    }

    pub(super) fn read(record: &ObjectRecord) -> Result<Self, Error> {
        Self::deserialize(&record.details).map_err(|error| {
            let number = record.id.number;
            tracing::error!(%error, number, "the details of a session cannot be read");
            Error::Internal(format!(
                "the record of session {number} is damaged: end it, and start another"
            ))
        })
    }

    /// Livy's word for its language.
    pub fn kind(&self) -> &'static str {
        self.language.map_or("shared", Language::name)
    }
}

impl SessionState {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Idle => "idle",
            Self::Busy => "busy",
            Self::ShuttingDown => "shutting_down",
            Self::Dead => "dead",
        }
    }

    pub(super) const fn of(state: &State, is_log_complete: bool) -> Self {
        match state {
            State::Starting => Self::Starting,
            State::Idle => Self::Idle,
            State::Busy => Self::Busy,
            State::Ended(_) if is_log_complete => Self::Dead,
            State::Stopping | State::Ended(_) => Self::ShuttingDown,
        }
    }
}

/// The language of one of Livy's kinds; `None` for `shared`.
pub(super) fn language(kind: Option<&str>) -> Result<Option<Language>, Error> {
    match kind.unwrap_or("shared") {
        "shared" => Ok(None),
        "spark" | "scala" => Ok(Some(Language::Spark)),
        "pyspark" | "python" => Ok(Some(Language::PySpark)),
        "sql" => Ok(Some(Language::Sql)),
        kind @ ("sparkr" | "r") => Err(Error::Invalid(format!(
            "the kind {kind} is not supported, since Doyen runs no R: use spark, pyspark or sql"
        ))),
        other => Err(Error::Invalid(format!(
            "Invalid kind: {}. It may be spark, pyspark, sql or shared",
            cut(other, 100)
        ))),
    }
}

pub async fn create(
    service: &Arc<Service>,
    client: &Client<'_>,
    mut session: NewSession,
) -> Result<Object, Error> {
    client.caller.require(Permission::JobsStart)?;
    let timeouts = timeouts(service, &session)?;
    let mut details = details(&mut session)?;
    let resolve = || session_context::resolve(service, client, session.launch.clone());
    let resolved = client.patiently(resolve).await?;
    let context = resolved.context;
    let proxy_user = resolved.proxy_user;
    details.notes.extend(resolved.misfit);
    if matches!(context, NewContext::Existing { .. }) {
        let roles = client.caller.roles().map(str::to_owned).collect();
        details.login = SessionLogin::of(client.caller, roles);
    }
    // It also names the session in the driver.
    let token = uuid::Uuid::new_v4().to_string();
    let close = Statement {
        session: token.clone(),
        driver: None,
        attached: true,
        action: statement::Action::Close,
    };
    let job = matches!(context, NewContext::Existing { .. }).then(|| PlannedJob {
        id: JobId::new(uuid::Uuid::now_v7().to_string()),
        main_class: JobKind::Statement.encode(),
        class_path: Vec::new(),
        config: Payload::Inline(json!(close).to_string()),
    });
    let object = NewObject {
        kind: Kind::Session,
        token,
        name: session.launch.name,
        owner: client.caller.owner().to_owned(),
        proxy_user,
        details: json!(details),
        context,
        job,
        timeouts,
    };
    // This reads nothing more, so that no failure can hide a session that exists.
    let mut report = super::create(service, client, object).await?;
    // As it was created, so that no log is read, and no failure can hide a session that exists.
    if report.object.owns_context {
        (report.state, report.context) = (State::Starting, None);
    }
    describe(service, client, &report).await
}

fn timeouts(service: &Service, session: &NewSession) -> Result<Timeouts, Error> {
    let millis = |time: std::time::Duration| u64::try_from(time.as_millis()).ok();
    let read = |field: &str, text: &Option<String>| {
        let parse = |text: &str| {
            let time = doyen_config::duration(text).and_then(millis);
            time.filter(|time| *time > 0).ok_or_else(|| {
                let text = cut(text, 100);
                Error::Invalid(format!("`{field}` is {text}: give a time above 0, as 30m"))
            })
        };
        text.as_deref().map(parse).transpose()
    };
    let default = service
        .extras
        .livy
        .as_ref()
        .and_then(|livy| millis(livy.idle_timeout));
    Ok(Timeouts {
        heartbeat_ms: Some(u64::from(session.heartbeat_seconds) * 1000).filter(|ms| *ms > 0),
        idle_ms: read("idleTimeout", &session.idle_timeout)?.or(default.filter(|ms| *ms > 0)),
        ttl_ms: read("ttl", &session.ttl)?,
    })
}

/// Also takes the keys out of `conf` that are no settings of a context.
fn details(session: &mut NewSession) -> Result<Details, Error> {
    let launch = session.launch.clone();
    let conf = launch.conf.iter();
    let conf =
        conf.map(|(key, value)| (key.clone(), masked_text(&format!(".{key}"), value.clone())));
    let uris = |uris: Vec<String>| Vec::from_iter(uris.into_iter().map(|uri| masked_text("", uri)));
    let mut request = LivySessionRequest {
        heartbeat_timeout_in_second: session.heartbeat_seconds,
        ttl: session.ttl.clone(),
        idle_timeout: session.idle_timeout.clone(),
        queue: launch.queue,
        driver_memory: launch.driver_memory,
        driver_cores: launch.driver_cores.unwrap_or(0),
        executor_memory: launch.executor_memory,
        executor_cores: launch.executor_cores.unwrap_or(0),
        num_executors: launch.num_executors.unwrap_or(0),
        jars: uris(launch.jars),
        py_files: uris(launch.py_files),
        files: uris(launch.files),
        archives: uris(launch.archives),
        conf: conf.collect(),
    };
    let rows = session.launch.conf.remove(ROWS).map(|rows| {
        let rows = rows.parse().ok().filter(|rows| *rows <= ROWS_MAX);
        rows.ok_or_else(|| Error::Invalid(format!("{ROWS} must be a number up to {ROWS_MAX}")))
    });
    let mut notes = session.launch.notes();
    if let Some(name) = launch.conf.get(session_context::ATTACH) {
        notes.push(format!(
            "this session is attached to context {}, which has its log",
            cut(name, 300)
        ));
    }
    if json!(request).to_string().len() > ECHO_BYTES_MAX {
        request = LivySessionRequest::default();
        notes.push("the fields of the request apply, and are too long to be shown".to_owned());
    }
    Ok(Details {
        language: language(session.kind.as_deref())?,
        rows: rows.transpose()?,
        request,
        notes,
        login: None,
    })
}

/// Ends a session, and waits until nothing of it runs. It can still be read.
pub async fn stop(service: &Service, client: &Client<'_>, id: &str) -> Result<(), Error> {
    client.caller.require(Permission::JobsDelete)?;
    manage(service, client, Kind::Session, id, Action::Stop)
        .await
        .map(drop)
}

pub(super) async fn act(
    service: &Service,
    client: &Client<'_>,
    id: &str,
    action: Action,
) -> Result<Report, Error> {
    let session = super::find(service, client, Kind::Session, id).await?;
    super::act(service, client, session, action).await
}

/// Whether this context is a session's own.
pub(crate) async fn has_own_context(service: &Service, context: &ContextId) -> Result<bool, Error> {
    let folder = service.layout()?.livy_objects(Kind::Session);
    let owns = |record: ObjectRecord| record.owns_context && record.context == *context;
    let found = service.read_pages(vec![folder], "a session", owns).await?;
    Ok(found.contains(&true))
}

pub(super) fn spark_application(report: &Report) -> SparkApplication {
    let context = report.context.as_ref();
    let running = context.filter(|context| context.state == ContextState::Running);
    let application_id = context.and_then(|context| context.application_id.clone());
    SparkApplication {
        application_id: application_id.or(report.object.application_id.clone()),
        url: running.and_then(|context| context.url.clone()),
    }
}
