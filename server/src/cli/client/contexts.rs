//! `doyen contexts`.

use super::args::{ContextsVerb, CreateContextArgs};
use super::connect_sessions;
use super::job_details::detail;
use super::output::{self, cell, time};
use super::settings::{self, Setting};
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_api::rest::responses::{ContextReport, ContextState, ListEntry, ListedContext};
use doyen_jobs::description::shell_word;
use doyen_support::net::host::has_loopback_host;
use doyen_support::text;
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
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
    // `details` adds those that still start.
    let request = Request::get(&["contexts"]).query("details", (!json).then_some(true));
    let listed: Vec<ListEntry<ListedContext>> = client.call(&request).await?.json()?;
    if json {
        let contexts: Vec<Value> = find_all(client, &listed).await?;
        return output::json(Value::from(contexts).to_string().as_bytes());
    }
    let contexts: Vec<ContextReport> = find_all(client, &listed).await?;
    let rows = contexts.into_iter().map(|context| {
        let state = state(&context);
        vec![
            context.name,
            state,
            time(&context.start_time),
            cell(context.application_id),
            context.user,
        ]
    });
    let headings = ["name", "state", "started", "application"];
    output::table_with(&headings, &["owner"], &["application"], rows.collect());
    Ok(())
}

/// spark-jobserver's word for a context that is not ready yet sounds like the opposite.
fn state(context: &ContextReport) -> String {
    let state = &context.state;
    match &context.driver_silent_since {
        Some(since) => format!("{state} (driver silent since {})", time(since)),
        None if *state == ContextState::Started => format!("{state} (not ready yet)"),
        None => state.to_string(),
    }
}

async fn find_all<T: DeserializeOwned>(
    client: &Client,
    listed: &[ListEntry<ListedContext>],
) -> Result<Vec<T>, Error> {
    let mut contexts = Vec::new();
    for ListEntry::Name(name) | ListEntry::Details(ListedContext { name, .. }) in listed {
        contexts.extend(find::<T>(client, name).await?);
    }
    Ok(contexts)
}

async fn find<T: DeserializeOwned>(client: &Client, name: &str) -> Result<Option<T>, Error> {
    let response = client.send(&Request::get(&["contexts", name])).await?;
    match response.status {
        StatusCode::NOT_FOUND => Ok(None),
        _ => response.success()?.json().map(Some),
    }
}

async fn show(client: &Client, name: &str, json: bool) -> Result<(), Error> {
    let response = client.call(&Request::get(&["contexts", name])).await?;
    if json {
        return output::body(&response);
    }
    let context: ContextReport = response.json()?;
    let state = state(&context);
    let mut sessions = match context.state == ContextState::Running {
        true => connect_sessions::list(client).await,
        false => Vec::new(),
    };
    sessions.retain(|session| session.context == context.name || session.context == name);
    let ui = spark_ui(context.spark_ui_url.as_deref(), context.url.as_deref());
    output::fields(&[
        ("name", context.name),
        ("id", context.id),
        ("state", state),
        ("owner", context.user),
        ("creator", cell(context.creator)),
        ("waiting for", cell(context.waiting_for)),
        ("server", cell(context.server)),
        ("spare of pool", cell(context.spare_pool)),
        ("cold start", cell(context.cold_start)),
        ("attempt", cell(context.attempt)),
        ("restarted after", cell(context.restart_cause)),
        ("started", time(&context.start_time)),
        ("ended", time(&context.end_time)),
        ("cause", cell(context.end_message)),
        ("application", cell(context.application_id)),
        ("web UI", ui),
        (
            "error",
            output::error_object(&context.error.unwrap_or_default()),
        ),
    ]);
    connect_sessions::print(&sessions);
    Ok(())
}

/// The servers' link to the UI of a context, or else the driver's address if other hosts can use it.
pub(super) fn spark_ui(link: Option<&str>, of_driver: Option<&str>) -> String {
    match (link, of_driver) {
        (None, Some(url)) if url.parse().is_ok_and(|url| has_loopback_host(&url)) => {
            "only on the driver's host; servers relay it if doyen.spark-ui.port is set".to_owned()
        }
        (link, url) => link.or(url).unwrap_or_default().to_owned(),
    }
}

/// The settings of `--set`, and those of the other options. `--set` ranks as `--conf` does. It stays as
/// it is given unless an option replaces it, so that the server warns of a key that it repeats.
fn with_options(
    client: &Client,
    args: &CreateContextArgs,
) -> Result<(Vec<Setting>, Vec<Setting>), Error> {
    let pair = |setting: &Setting| (setting.key.clone(), setting.value.clone());
    let given: Vec<_> = args.set.iter().map(pair).chain(args.conf.clone()).collect();
    let mut all = args.settings.resolve(client, &given)?;
    let last: BTreeMap<_, _> = args.set.iter().map(pair).collect();
    let mut set = args.set.clone();
    set.retain(|setting| all.get(&setting.key) == last.get(&setting.key));
    all.retain(|key, value| last.get(key) != Some(value));
    let options = all.iter().map(|(key, value)| Setting::text(key, value));
    Ok((set, options.collect()))
}

async fn create(client: &Client, args: &CreateContextArgs, json: bool) -> Result<(), Error> {
    let name = &args.name;
    let mut request = Request::new(Method::POST, &["contexts", name])
        .idempotent(args.idempotency_key.as_deref())
        .query("doyen.engine", args.engine.as_ref());
    let (set, options) = with_options(client, args)?;
    // Options may hold secrets, and proxies log a query. The body wins over the query, so it has all.
    if args.config.is_some() || !options.is_empty() {
        let all = [set, options].concat();
        let body = settings::body(args.config.as_deref(), &all, "spark.context-settings.")?;
        request = request.body(body);
    } else {
        for setting in &set {
            request = request.query(&setting.key, Some(&setting.value));
        }
    }
    client.progress.show(&format!("starting context {name}"));
    let before: Option<ContextReport> = match request.has_users_key {
        true => detail(client, &["contexts", name]).await,
        false => None,
    };
    let response = client.call(&request).await.map_err(|error| match error {
        Error::Failed(why) if why.starts_with("CONTEXT INIT ERROR") => Error::Failed(format!(
            "{why}\ndoyen: `doyen logs --context {}` prints its log",
            shell_word(name)
        )),
        other => other,
    })?;
    if let Some(before) = before
        && let Some(now) = detail::<ContextReport>(client, &["contexts", name]).await
        && now.id == before.id
    {
        client.progress.note(&format!(
            "found context {name}, created at {} with this idempotency key; it is {} now",
            time(&now.start_time),
            now.state
        ));
    }
    client.progress.clear();
    output::warnings(client, &response.json()?);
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
        let is_stopping = |context: ContextReport| context.state == ContextState::Stopping;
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
    fn loopback_address_is_never_shown() {
        let local = "http://127.0.0.1:4040";
        let remote = "http://worker:4040";
        assert_eq!(spark_ui(Some("link"), Some(local)), "link");
        assert_eq!(spark_ui(None, Some(remote)), remote);
        assert!(spark_ui(None, Some(local)).starts_with("only on the driver's host"));
    }
}
