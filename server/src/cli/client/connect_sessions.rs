//! The sessions and queries of Spark Connect, in `doyen jobs`, `doyen contexts show` and `doyen kill`.

use super::job_details::detail;
use super::output::{self, time};
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_api::rest::responses::{ConnectQuery, ConnectSession};
use doyen_support::text;
use reqwest::{Method, StatusCode};
use serde_json::json;

const RUNNING: &str = "RUNNING";
/// As for the id of a job that is killed.
const PREFIX_LENGTH_MIN: usize = 8;

/// None for a server that is too old, or a caller who may not list them.
pub(super) async fn list(client: &Client) -> Vec<ConnectSession> {
    let listed = detail(client, &["connect", "sessions"]).await;
    listed.unwrap_or_default()
}

pub(super) fn running(session: &ConnectSession) -> impl Iterator<Item = &ConnectQuery> {
    let queries = session.queries.iter();
    queries.filter(|query| query.status == RUNNING)
}

pub(super) fn title(query: &ConnectQuery) -> String {
    match query.text.as_str() {
        "" => "Spark Connect".to_owned(),
        text => format!("Spark Connect: {text}"),
    }
}

/// Each session, followed by its queries.
pub(super) fn print(sessions: &[ConnectSession]) {
    if sessions.is_empty() {
        return;
    }
    let mut rows = Vec::new();
    for session in sessions {
        let started = time(&session.start_time);
        let what = format!("session of {}", session.user);
        rows.push(vec![session.id.clone(), "OPEN".to_owned(), started, what]);
        rows.extend(session.queries.iter().map(|query| {
            let started = time(&query.start_time);
            let what = format!("  {}", query.text);
            vec![query.id.clone(), query.status.clone(), started, what]
        }));
    }
    text::line("");
    let headings = ["Spark Connect", "status", "started", "what"];
    output::table(&headings, &["what"], rows);
}

/// Prints the sessions whose id, or that of one of their queries, begins with this text. False if there
/// is none.
pub(super) async fn show(client: &Client, text: &str) -> bool {
    let mut sessions = list(client).await;
    sessions.retain(|session| {
        let mut ids = session.queries.iter().map(|query| &query.id);
        let is_meant = |id: &String| text.len() >= PREFIX_LENGTH_MIN && id.starts_with(text);
        is_meant(&session.id) || ids.any(is_meant)
    });
    print(&sessions);
    !sessions.is_empty()
}

/// Ends the session or query whose id begins with this text. `None` if there is none.
pub(super) async fn kill(client: &Client, text: &str, json: bool) -> Option<Result<(), Error>> {
    if text.len() < PREFIX_LENGTH_MIN {
        return None;
    }
    let sessions = list(client).await;
    let queries = sessions.iter().flat_map(|session| &session.queries);
    let queries = queries.map(|query| ("queries", "query", &query.id));
    let all = sessions.iter().map(|it| ("sessions", "session", &it.id));
    let mut found = all.chain(queries).filter(|(.., id)| id.starts_with(text));
    let (folder, kind, id) = found.next()?;
    if found.any(|(.., other)| other != id) {
        let why = format!("several ids of Spark Connect begin with {text}; give more of one");
        return Some(Err(Error::Usage(why)));
    }
    Some(
        delete(client, &["connect", folder, id])
            .await
            .and_then(|()| {
                if json {
                    let killed = json!({"id": id, "kind": kind, "status": "KILLED"});
                    return output::json(killed.to_string().as_bytes());
                }
                text::line(&format!("Killed Spark Connect {kind} {id}"));
                Ok(())
            }),
    )
}

async fn delete(client: &Client, path: &[&str]) -> Result<(), Error> {
    let response = client.send(&Request::new(Method::DELETE, path)).await?;
    client.progress.clear();
    if response.status == StatusCode::NOT_FOUND && response.is_repeat {
        return Ok(());
    }
    response.success().map(drop)
}
