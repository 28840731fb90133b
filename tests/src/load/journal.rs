//! Clients' requests and responses, in the format of `doyen-sim history`.

use super::orders::{ORDERS, RETRIED_WITHIN};
use crate::api::{Api, encode};
use crate::http::{Call, Reply};
use anyhow::Result;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

const HEADER: &str = r#"{"format":"doyen-history","version":1}"#;

/// Sends requests and records them. Clones share the record.
#[derive(Clone, Debug)]
pub(super) struct Journal {
    start: Instant,
    record: Arc<Mutex<Record>>,
}

#[derive(Debug, Default)]
pub(super) struct Record {
    lines: Vec<String>,
    /// Each order whose first submission is over, with that request.
    pub(super) orders: Vec<(String, Call)>,
    /// The jobs in the order of their first acknowledgement.
    pub(super) jobs: Vec<String>,
    known_orders: BTreeSet<String>,
    known_jobs: BTreeSet<String>,
}

impl Journal {
    pub(super) fn new() -> Self {
        Self {
            start: Instant::now(),
            record: Arc::default(),
        }
    }

    pub(super) fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Submits an order. Its name is also its idempotency key.
    pub(super) async fn submit(self, api: Api, order: String, call: Call) -> Result<Reply> {
        let reply = self
            .send_order(&api, &order, call.clone(), submit_outcome)
            .await;
        let mut record = self.record();
        if record.known_orders.insert(order.clone()) {
            record.orders.push((order, call));
        }
        reply
    }

    /// Submits an order to a server itself. It is never repeated, so it must not run if it is refused.
    pub(super) async fn submit_once(&self, server: &Api, order: &str, call: Call) -> Result<Reply> {
        self.send_order(server, order, call, direct_outcome).await
    }

    async fn send_order(
        &self,
        api: &Api,
        order: &str,
        call: Call,
        known: fn(&Reply) -> Option<Value>,
    ) -> Result<Reply> {
        let entry = json!({"type": "submit", "context": ORDERS, "name": order, "key": order});
        let (reply, outcome) = self.send(api, call, entry, known).await;
        let mut record = self.record();
        if let Some(job) = outcome["job"].as_str()
            && record.known_jobs.insert(job.to_owned())
        {
            record.jobs.push(job.to_owned());
        }
        reply
    }

    pub(super) async fn read(&self, api: &Api, job: &str) {
        let call = Call::get(format!("/jobs/{}", encode(job)));
        let entry = json!({"type": "read", "job": job});
        // The record has the outcome, whatever it is.
        drop(self.send(api, call, entry, read_outcome).await);
    }

    /// `known` returns the outcome if the reply determines it.
    async fn send(
        &self,
        api: &Api,
        call: Call,
        mut entry: Value,
        known: fn(&Reply) -> Option<Value>,
    ) -> (Result<Reply>, Value) {
        entry["sent_ms"] = json!(self.start.elapsed().as_millis());
        let reply = api.client().call_within(call, RETRIED_WITHIN).await;
        entry["answered_ms"] = json!(self.start.elapsed().as_millis());
        let outcome = outcome(&reply, known);
        entry["outcome"] = outcome.clone();
        self.record().lines.push(entry.to_string());
        (reply, outcome)
    }

    /// The file: the requests so far, and these runs, each an order and its job.
    pub(super) fn text<'a>(&self, runs: impl Iterator<Item = (&'a str, &'a str)>) -> String {
        let runs = runs.map(|(order, job)| json!({"type": "run", "job": job, "key": order}));
        let mut lines = vec![HEADER.to_owned()];
        lines.extend_from_slice(&self.record().lines);
        lines.extend(runs.map(|run| run.to_string()));
        lines.join("\n") + "\n"
    }
}

fn outcome(reply: &Result<Reply>, known: fn(&Reply) -> Option<Value>) -> Value {
    let unknown = |reason: String| json!({"is": "unknown", "reason": reason});
    match reply {
        Err(error) => unknown(format!("{error:#}")),
        Ok(reply) if reply.headers.contains_key("doyen-stale") => {
            unknown(format!("stale: {}", reply.brief()))
        }
        Ok(reply) => known(reply).unwrap_or_else(|| unknown(reply.brief())),
    }
}

/// A proxy may have sent the request several times, and passes on only the last answer. So a 503
/// is a refusal only if it promises that no job is stored under the key.
fn submit_outcome(reply: &Reply) -> Option<Value> {
    let restarting = format!("context {ORDERS} is restarting");
    let refused =
        || json!({"is": "refused", "reason": format!("{} {}", reply.status, reply.result())});
    match reply.status {
        200 | 202 => Some(json!({"is": "accepted", "job": reply.json()["jobId"].as_str()?})),
        400..500 if is_doyens(reply) => Some(refused()),
        503 if reply.result().starts_with(&restarting) => Some(refused()),
        _ => None,
    }
}

/// Without a proxy there was one attempt, and `overloaded` promises that it wrote nothing.
fn direct_outcome(reply: &Reply) -> Option<Value> {
    match reply.code() {
        "overloaded" => Some(json!({"is": "refused", "reason": "503 overloaded"})),
        _ => submit_outcome(reply),
    }
}

fn read_outcome(reply: &Reply) -> Option<Value> {
    let body = reply.json();
    match reply.status {
        200 => Some(json!({
            "is": "found",
            "status": body["status"].as_str()?,
            "attempt": body["attempt"],
            "result": body["result"],
        })),
        404 if is_doyens(reply) => Some(json!({"is": "not-found"})),
        _ => None,
    }
}

/// The errors of a proxy are not JSON.
fn is_doyens(reply: &Reply) -> bool {
    reply.json()["status"].is_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;
    use hyper::header::{HeaderMap, HeaderValue};

    fn reply(status: u16, body: &str) -> Reply {
        Reply {
            status,
            headers: HeaderMap::new(),
            body: body.to_owned().into(),
        }
    }

    fn error(text: &str) -> String {
        json!({"status": "ERROR", "result": text}).to_string()
    }

    #[test]
    fn refusal_promises_that_nothing_is_stored() {
        for (status, body, expected) in [
            (
                202,
                r#"{"jobId":"a","status":"STARTED"}"#.to_owned(),
                "accepted",
            ),
            (404, error("context orders not found"), "refused"),
            (
                503,
                error("context orders is restarting, or its driver"),
                "refused",
            ),
            (503, error("the store is out of reach"), "unknown"),
            (500, error("Ask timed out"), "unknown"),
            (408, "<html>".to_owned(), "unknown"),
        ] {
            let outcome = outcome(&Ok(reply(status, &body)), submit_outcome);
            assert_eq!(outcome["is"], expected, "{status} {body}");
        }
        assert_eq!(
            outcome(&Err(anyhow!("reset")), submit_outcome)["is"],
            "unknown"
        );
    }

    /// It is a refusal, unless a proxy may have tried before.
    #[test]
    fn overloaded_behind_a_proxy() {
        let mut reply = reply(503, &error("too much"));
        assert_eq!(outcome(&Ok(reply.clone()), direct_outcome)["is"], "unknown");
        reply
            .headers
            .insert("doyen-error", HeaderValue::from_static("overloaded"));
        assert_eq!(outcome(&Ok(reply.clone()), direct_outcome)["is"], "refused");
        assert_eq!(outcome(&Ok(reply), submit_outcome)["is"], "unknown");
    }

    #[test]
    fn stale_read_proves_nothing() {
        for (status, body, expected) in [
            (200, r#"{"status":"RUNNING"}"#.to_owned(), "found"),
            (404, error("No such job ID a"), "not-found"),
            (404, "<html>".to_owned(), "unknown"),
        ] {
            let mut reply = reply(status, &body);
            assert_eq!(outcome(&Ok(reply.clone()), read_outcome)["is"], expected);
            reply.headers.insert("doyen-stale", HeaderValue::from(3));
            assert_eq!(outcome(&Ok(reply), read_outcome)["is"], "unknown");
        }
    }
}
