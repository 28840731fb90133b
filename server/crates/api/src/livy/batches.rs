//! `/batches`.

use super::fields::{self, Fields};
use super::{LivyAppInfo, client};
use crate::App;
use crate::description::{Description, JSON, schema, string};
use crate::http::access::SubmittedJob;
use crate::http::body::Limit;
use crate::http::reply::{self, Outcome, Refusal};
use crate::http::request::ApiRequest;
use axum::body::Body;
use axum::http::StatusCode;
use doyen_core::identity::JobId;
use doyen_core::records::livy::Kind;
use doyen_service::Error;
use doyen_service::livy::batches::{self, NewBatch};
use doyen_service::livy::objects::{self, Object};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

/// An application that runs once.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct LivyBatch {
    /// It is never used twice.
    id: u32,
    name: Option<String>,
    /// The login that created it; null without authentication.
    owner: Option<String>,
    proxy_user: Option<String>,
    /// `starting`, `running`, `success`, `dead` or `killed`.
    state: &'static str,
    /// Spark's application id, once the application has started Spark.
    app_id: Option<String>,
    app_info: LivyAppInfo,
    /// The last ten lines, for a user who may read logs.
    log: Vec<String>,
}

/// A page of batches.
#[derive(Serialize, ToSchema)]
pub(crate) struct LivyBatches {
    from: usize,
    total: usize,
    /// Livy's name for them.
    sessions: Vec<LivyBatch>,
}

impl LivyBatch {
    fn of(app: &App, request: &ApiRequest, batch: Object) -> Self {
        let spark_ui_url = super::spark_ui_url(app, request, &batch);
        let record = batch.record;
        Self {
            id: record.id.number,
            name: doyen_service::livy::names::shown(&record.owner, record.name.as_deref()),
            owner: super::owner(record.owner),
            proxy_user: record.proxy_user,
            state: batch.state,
            app_id: batch.application.application_id,
            app_info: LivyAppInfo {
                spark_ui_url,
                ..LivyAppInfo::default()
            },
            log: batch.log,
        }
    }
}

pub(crate) async fn create(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let mut fields = Fields::read(app, request, body, Limit::APPLICATION).await?;
    let launch = fields.launch()?;
    let file = fields.text("file")?;
    let class = fields.text("className")?;
    let args = fields.texts("args")?;
    let _memory = fields.finish()?;
    let file = file.ok_or_else(|| Error::Invalid("the field `file` is required".to_owned()))?;
    let batch = NewBatch {
        launch,
        file,
        class,
        args,
    };
    let batch = match batches::create(&app.service, &client(app, request)?, batch).await {
        // A hidden upload gets the response to a missing one.
        Err(Error::NotTheOwner(hidden)) => {
            let missing = reply::of_error(Error::Invalid(hidden.message));
            return Ok(Refusal::of_other_user(missing));
        }
        created => created?,
    };
    let submission = SubmittedJob {
        job: Some(JobId::new(batch.record.token.as_str())),
        context: batch.record.context_name.clone(),
    };
    let path = format!("/batches/{}", batch.record.id.number);
    let mut response = super::created(&path, &LivyBatch::of(app, request, batch));
    response.extensions_mut().insert(submission);
    Ok(response)
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let (from, size) = super::page(request)?;
    let page = objects::list(
        &app.service,
        &client(app, request)?,
        Kind::Batch,
        from,
        size,
    )
    .await?;
    let batches = LivyBatches {
        from,
        total: page.total,
        sessions: page
            .items
            .into_iter()
            .map(|it| LivyBatch::of(app, request, it))
            .collect(),
    };
    Ok(reply::json(StatusCode::OK, &batches))
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let client = client(app, request)?;
    let batch = objects::get(&app.service, &client, Kind::Batch, request.segment(1)).await?;
    Ok(reply::json(
        StatusCode::OK,
        &LivyBatch::of(app, request, batch),
    ))
}

pub(crate) fn describe_create() -> Description {
    let mut body = fields::launch_schema();
    body["required"] = json!(["file"]);
    body["properties"]["file"] = fields::text_schema();
    body["properties"]["className"] = fields::text_schema();
    body["properties"]["args"] = fields::texts_schema();
    let targets = ["getBatch", "getBatchState", "getBatchLog", "deleteBatch"];
    super::for_user("Run an application as a batch")
        .details(
            "`file` is a jar, or a script whose name ends in `.py`. A jar needs `className`, \
             unless its manifest names one. `conf` has Spark's settings and those of a context. \
             `name` becomes `spark.app.name`, and can stand for the id unless it is a number. It \
             is unique among batches, or among the owner's where uploads are private. The batch \
             appears under `GET /jobs` once its context is up.",
        )
        .body(&[(JSON, body)], true, "What `spark-submit` takes.")
        .json(
            201,
            &schema("LivyBatch"),
            "It is stored, and any server launches it.",
        )
        .header(201, "Location", &string(), "The path of the batch.")
        .links(201, &targets, "id", "$response.body#/id")
        .error(
            400,
            "A field is unknown or wrong, the name is taken, or a file is not allowed.",
        )
        .error(403, "The user may not choose this proxy user.")
}

pub(crate) fn describe_list() -> Description {
    super::describe_page("List the batches").json(200, &schema("LivyBatches"), "Oldest first.")
}

pub(crate) fn describe_get() -> Description {
    super::describe_object("Get a batch").json(200, &schema("LivyBatch"), "The batch.")
}

pub(crate) fn describe_state() -> Description {
    let text = "Once the state is terminal, the log is complete.";
    super::describe_object("Get the state of a batch").json(200, &schema("LivyState"), text)
}

pub(crate) fn describe_log() -> Description {
    super::describe_log("Read the log of a batch")
}

pub(crate) fn describe_delete() -> Description {
    let text = "Nothing of it runs any more. Its job and log stay in the history, and a running job \
        becomes `ERROR`.";
    super::describe_object("Stop and delete a batch").json(200, &schema("LivyMessage"), text)
}
