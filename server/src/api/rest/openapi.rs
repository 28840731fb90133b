//! `GET /openapi.json`: the OpenAPI 3.1 document, generated from the table of operations.

mod common;
mod contexts;
mod description;
mod files;
mod jobs;
mod monitoring;

use super::callbacks::CallbackState;
use super::contexts::ContextReport;
use super::jobs::JobReport;
use super::operation::{OPERATIONS, Operation};
use super::schemas::Schemas;
use super::{App, reply};
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::response::Response;
use description::{Description, schema};
use serde_json::{Value, json};
use std::sync::LazyLock;
use utoipa::{OpenApi, PartialSchema};

const INTRODUCTION: &str = "\
The REST API of Doyen, a highly available Spark job server. It is a superset of spark-jobserver's.

Every server serves every operation. After a lost connection or a 503, repeat the request at any \
server; with an `Idempotency-Key`, a repeat creates nothing twice. A login is needed only if the \
server is configured for one.";

pub(crate) fn get(_app: &App) -> Response {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| document().to_string().into());
    reply::json_bytes(StatusCode::OK, DOCUMENT.clone())
}

fn document() -> Value {
    let mut paths = json!({});
    for (operation, method, path) in OPERATIONS {
        let description = common::complete(describe(*operation), *operation, method);
        paths[*path][method.as_str().to_lowercase()] = description.build();
    }
    let mut components = json!(Schemas::openapi().components);
    let schemas = &mut components["schemas"];
    schemas["CallbackState"] = json!(CallbackState::schema());
    schemas["Context"] = json!(ContextReport::schema());
    schemas["Job"] = json!(JobReport::schema());
    // It is added to a report that is already serialised.
    schemas["Job"]["properties"]["progress"] = schema("Progress");
    components["securitySchemes"] = common::security_schemes();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Doyen",
            "version": env!("CARGO_PKG_VERSION"),
            "description": INTRODUCTION,
            "license": {"name": "Apache License 2.0", "identifier": env!("CARGO_PKG_LICENSE")},
        },
        "security": common::security(),
        "paths": paths,
        "webhooks": {"jobEnded": {"post": jobs::callback().build()}},
        "components": components,
    })
}

fn describe(operation: Operation) -> Description {
    match operation {
        Operation::ListBinaries => files::list_binaries(),
        Operation::GetBinary => files::get_binary(),
        Operation::UploadBinary => files::upload_binary(),
        Operation::DeleteBinary => files::delete_binary(),
        Operation::ListContexts => contexts::list(),
        Operation::ResetContexts => contexts::reset(),
        Operation::GetContext => contexts::get(),
        Operation::CreateContext => contexts::create(),
        Operation::DeleteContext => contexts::delete(),
        Operation::GetContextConfig => contexts::config(),
        Operation::GetContextLog => contexts::log(),
        Operation::ListNamedObjects => contexts::list_objects(),
        Operation::DropNamedObject => contexts::drop_object(),
        Operation::ListJobs => jobs::list(),
        Operation::SubmitJob => jobs::submit(),
        Operation::GetJob => jobs::get(),
        Operation::KillJob => jobs::kill(),
        Operation::GetJobConfig => jobs::config(),
        Operation::GetJobLog => jobs::log(),
        Operation::ListData => files::list_data(),
        Operation::ResetData => files::reset_data(),
        Operation::GetData => files::get_data(),
        Operation::UploadData => files::upload_data(),
        Operation::DeleteData => files::delete_data(),
        Operation::Events => monitoring::events(),
        Operation::Health | Operation::Live => monitoring::live(),
        Operation::Ready => monitoring::ready(),
        Operation::Metrics => monitoring::prometheus(),
        Operation::Metricz => monitoring::metrics(),
        Operation::OpenApi => monitoring::openapi(),
        Operation::GetCluster => monitoring::cluster(),
        Operation::Leave => monitoring::leave(),
    }
}
