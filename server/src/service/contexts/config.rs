//! `GET /contexts/<name>/config`: what a context really got, with secrets masked.

use super::access::owners::Named;
use super::reply::{self, Outcome};
use super::{App, contexts, job_config};
use crate::config::spark_settings::masked;
use axum::http::StatusCode;
use doyen_core::records::job::Payload;
use doyen_core::records::orphans::settings_object;
use serde_json::{Map, Value, json};

/// The merged settings, and what the driver has reported of its Spark, if it has.
pub(crate) async fn get(app: &App, named: &Named<'_>) -> Outcome {
    let Some((context, _)) = named.find(app).await? else {
        return Ok(contexts::unknown(named.name()));
    };
    let reported = Payload::Object(settings_object(&context.id));
    let reported = job_config::payload(app, &reported).await?;
    let mut answer: Map<String, Value> = reported
        .and_then(|text| serde_json::from_str(&text).ok())
        .unwrap_or_default();
    let settings: Value = serde_json::from_str(&context.settings).unwrap_or_default();
    let lists = [settings.pointer("/doyen/warnings"), answer.get("warnings")];
    let lists = lists.into_iter().flatten().filter_map(Value::as_array);
    let warnings: Vec<Value> = lists.flatten().cloned().collect();
    answer.insert("id".into(), json!(context.id));
    answer.insert("name".into(), json!(context.name));
    answer.insert("settings".into(), masked("", &settings));
    answer.insert("warnings".into(), warnings.into());
    Ok(reply::json(StatusCode::OK, &answer))
}
