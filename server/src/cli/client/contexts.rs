//! `doyen contexts`.

use super::args::{ContextsVerb, CreateContextArgs};
use super::output::{self, cell, time};
use super::settings;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_jobs::description::shell_word;
use doyen_support::net::host::has_loopback_host;
use doyen_support::text;
use reqwest::{Method, StatusCode};
use serde_json::Value;
use std::time::Duration;

const STOP_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(client: &Client, verb: &ContextsVerb, json: bool) -> Result<(), Error> {
    match verb {
        ContextsVerb::List => list(client, json).await,
        ContextsVerb::Show { name } => show(client, name, json).await,
        ContextsVerb::Create(args) => create(client, args, json).await,
        ContextsVerb::Delete { name, force } => delete(client, name, *force, json).await,
    }
}

async fn list(client: &Client, json: bool) -> Result<(), Error> {
    // `details` adds those that still start. An older server ignores it, and sends names.
    let request = Request::get(&["contexts"]).query("details", (!json).then_some(true));
    let listed: Vec<Value> = client.call(&request).await?.json()?;
    let names = listed
        .iter()
        .filter_map(|context| context.get("name").unwrap_or(context).as_str());
    let mut contexts = Vec::new();
    for name in names {
        contexts.extend(find(client, name).await?);
    }
    if json {
        return output::json(Value::from(contexts).to_string().as_bytes());
    }
    let rows = contexts.iter().map(|context| {
        vec![
            cell(&context["name"]),
            state(context),
            time(&context["startTime"]),
            cell(&context["applicationId"]),
            cell(&context["user"]),
        ]
    });
    let headings = ["name", "state", "started", "application"];
    output::table_with(&headings, &["owner"], &["application"], rows.collect());
    Ok(())
}

/// spark-jobserver's word for a context that is not ready yet sounds like the opposite.
fn state(context: &Value) -> String {
    if let Some(since) = context.get("driverSilentSince") {
        let state = cell(&context["state"]);
        return format!("{state} (driver silent since {})", time(since));
    }
    match context["state"].as_str() {
        Some("STARTED") => "STARTED (not ready yet)".to_owned(),
        _ => cell(&context["state"]),
    }
}

async fn find(client: &Client, name: &str) -> Result<Option<Value>, Error> {
    let response = client.send(&Request::get(&["contexts", name])).await?;
    match response.status {
        StatusCode::NOT_FOUND => Ok(None),
        _ => response.success()?.json().map(Some),
    }
}

async fn show(client: &Client, name: &str, json: bool) -> Result<(), Error> {
    let response = client.call(&Request::get(&["contexts", name])).await?;
    let context: Value = response.json()?;
    if json {
        return output::json(&response.body);
    }
    output::fields(&[
        ("name", cell(&context["name"])),
        ("id", cell(&context["id"])),
        ("state", state(&context)),
        ("owner", cell(&context["user"])),
        ("creator", cell(&context["creator"])),
        ("waiting for", cell(&context["waitingFor"])),
        ("server", cell(&context["server"])),
        ("spare of pool", cell(&context["sparePool"])),
        ("cold start", cell(&context["coldStart"])),
        ("attempt", cell(&context["attempt"])),
        ("restarted after", cell(&context["restartCause"])),
        ("started", time(&context["startTime"])),
        ("ended", time(&context["endTime"])),
        ("cause", cell(&context["endMessage"])),
        ("application", cell(&context["applicationId"])),
        ("web UI", spark_ui(&context, context["url"].as_str())),
        ("error", output::error_object(&context["error"])),
    ]);
    Ok(())
}

/// The servers' link to the UI of a context, or else the driver's address if other hosts can use it.
pub(super) fn spark_ui(context: &Value, of_driver: Option<&str>) -> String {
    match (context["sparkUiUrl"].as_str(), of_driver) {
        (None, Some(url)) if url.parse().is_ok_and(|url| has_loopback_host(&url)) => {
            "only on the driver's host; servers relay it if doyen.spark-ui.port is set".to_owned()
        }
        (link, url) => link.or(url).unwrap_or_default().to_owned(),
    }
}

async fn create(client: &Client, args: &CreateContextArgs, json: bool) -> Result<(), Error> {
    let name = &args.name;
    let mut request = Request::new(Method::POST, &["contexts", name])
        .idempotent(args.idempotency_key.as_deref())
        .query("doyen.engine", args.engine.as_ref());
    if let Some(file) = &args.config {
        // The body wins over the query, so what overrides the file must be in the body too.
        let body = settings::body(Some(file), &args.set, "spark.context-settings.")?;
        request = request.body(body);
    } else {
        for setting in &args.set {
            request = request.query(&setting.key, Some(&setting.value));
        }
    }
    client.progress.show(&format!("starting context {name}"));
    let response = client.call(&request).await.map_err(|error| match error {
        Error::Failed(why) if why.starts_with("CONTEXT INIT ERROR") => Error::Failed(format!(
            "{why}\ndoyen: `doyen logs --context {}` prints its log",
            shell_word(name)
        )),
        other => other,
    })?;
    client.progress.clear();
    let created: Value = response.json()?;
    for warning in created["warnings"].as_array().into_iter().flatten() {
        client.progress.note(&format!("warning: {}", cell(warning)));
    }
    if json {
        return output::json(&response.body);
    }
    text::line(&format!("Created context {name}"));
    Ok(())
}

/// Stops a context and waits until it has ended.
async fn delete(client: &Client, name: &str, force: bool, json: bool) -> Result<(), Error> {
    let request =
        Request::new(Method::DELETE, &["contexts", name]).query("force", force.then_some(true));
    client.progress.show(&format!("stopping context {name}"));
    let response = client.send(&request).await?;
    let was_done = response.status == StatusCode::NOT_FOUND && response.is_repeat;
    if !was_done && response.success()?.status == StatusCode::ACCEPTED {
        let is_stopping = |context: Value| context["state"] == "STOPPING";
        while find(client, name).await?.is_some_and(is_stopping) {
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
    }
    client.progress.clear();
    if json {
        return output::json(br#"{"status":"SUCCESS","result":"Context stopped"}"#);
    }
    text::line(&format!("Stopped context {name}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loopback_address_of_a_driver_is_never_shown() {
        let (local, remote) = ("http://127.0.0.1:4040", "http://worker:4040");
        let relayed = serde_json::json!({"sparkUiUrl": "link"});
        assert_eq!(spark_ui(&relayed, Some(local)), "link");
        assert_eq!(spark_ui(&Value::Null, Some(remote)), remote);
        assert!(spark_ui(&Value::Null, Some(local)).starts_with("only on the driver's host"));
    }
}
