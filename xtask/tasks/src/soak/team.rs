//! A team's client: it uses the servers in turn, with the token of the day.

use super::Run;
use super::account::{Checked, Failure, same};
use super::site::Doors;
use anyhow::Result;
use doyen_tests::http::{Call, Client, Reply};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::time::sleep;

pub(super) const TEAMS: [&str; 2] = ["red", "blue"];
/// A fault and the start of Spark, on a busy machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Only a new connection checks the server's certificate.
const REQUESTS_PER_CONNECTION: usize = 100;

pub(super) struct Team<'a> {
    pub(super) run: &'a Run,
    pub(super) index: usize,
    pub(super) name: &'static str,
    pub(super) leaks: bool,
    doors: Vec<Doors>,
    clients: RefCell<BTreeMap<SocketAddr, Client>>,
    turn: Cell<usize>,
}

/// Asks with growing pauses until the answer is `Ok`, and returns the last answer.
pub(super) async fn patiently<T>(
    mut ask: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    let start = Instant::now();
    let mut pause = PAUSE_MIN;
    loop {
        match ask().await {
            Err(_) if start.elapsed() < PATIENCE => sleep(pause).await,
            answer => return answer.map_err(|last| format!("after {PATIENCE:?}: {last}")),
        }
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

pub(super) fn text(object: &Value, field: &str) -> Checked<String> {
    let text = object[field].as_str().map(str::to_owned);
    text.ok_or_else(|| Failure::Wrong(format!("no {field} in {object}")))
}

impl<'a> Team<'a> {
    pub(super) fn new(run: &'a Run, index: usize, doors: Vec<Doors>, leaks: bool) -> Self {
        Self {
            run,
            index,
            name: TEAMS[index],
            leaks,
            doors,
            clients: RefCell::default(),
            turn: Cell::new(0),
        }
    }

    pub(super) fn token(&self) -> String {
        self.run.credentials.token(self.index)
    }

    pub(super) fn next_server(&self) -> Doors {
        let turn = self.turn.replace(self.turn.get() + 1);
        if turn.is_multiple_of(REQUESTS_PER_CONNECTION * self.doors.len()) {
            self.clients.borrow_mut().clear();
        }
        self.doors[turn % self.doors.len()]
    }

    /// Sends a request once. The error is a response that the manual tells clients to expect of a fault.
    pub(super) async fn attempt(&self, call: &Call, token: &str) -> Result<Reply, String> {
        let client = self.client().map_err(|error| format!("{error:#}"))?;
        let reply = client
            .authorized(&format!("Bearer {token}"))
            .call(call.clone())
            .await;
        let reply = reply.map_err(|error| {
            let error = format!("{error:#}");
            if error.contains("InvalidCertificate") {
                self.run.account.wrong(error.clone());
            }
            error
        })?;
        let is_temporary = reply.status == 503
            || reply.headers.contains_key("doyen-stale")
            || ["wait-timeout", "request-timeout"].contains(&reply.code())
            || (reply.status == 500 && reply.text().contains("Storage Failure"));
        match is_temporary {
            true => Err(format!("{} {}: {}", call.method, call.path, reply.brief())),
            false => Ok(reply),
        }
    }

    /// Repeats a request until it is answered, which must be with one of these statuses.
    pub(super) async fn call(&self, call: Call, statuses: &[u16]) -> Checked<Reply> {
        let reply = patiently(async || self.attempt(&call, &self.token()).await).await;
        let reply = reply.map_err(Failure::Wrong)?.expect(statuses);
        reply.map_err(|error| Failure::Wrong(format!("{} {}: {error:#}", call.method, call.path)))
    }

    /// Reads something that the site has accepted.
    pub(super) async fn get(&self, path: &str) -> Checked<Reply> {
        match self.call(Call::get(path), &[200, 404]).await? {
            reply if reply.status == 200 => Ok(reply),
            reply => Err(Failure::Lost(format!("{path}: {}", reply.brief()))),
        }
    }

    /// An attempt without an answer may have deleted it already.
    pub(super) async fn delete(&self, path: &str) -> Checked {
        self.call(Call::delete(path), &[200, 202, 404])
            .await
            .map(drop)
    }

    /// Polls an object until it has this state. Any other terminal state is wrong.
    pub(super) async fn wait(&self, path: &str, state: &str) -> Checked<Value> {
        const TERMINAL: [&str; 6] = ["FINISHED", "ERROR", "KILLED", "dead", "killed", "cancelled"];
        let reached = patiently(async || {
            let object = match self.get(path).await {
                Ok(reply) => reply.json(),
                Err(failure) => return Ok(Err(failure)),
            };
            match object["state"].as_str().or(object["status"].as_str()) {
                Some(found) if found == state => Ok(Ok(object)),
                Some(found) if !TERMINAL.contains(&found) => Err(format!("{path} is {found}")),
                _ => Ok(Err(Failure::Wrong(format!(
                    "{path} is not {state}: {object}"
                )))),
            }
        });
        reached.await.map_err(Failure::Lost)?
    }

    /// Submits a job with an idempotency key, and returns its path.
    pub(super) async fn submit(&self, path: &str, order: u64, body: &Value) -> Checked<String> {
        let call = Call::post(path, body.to_string())
            .header("content-type", "application/json")
            .header("idempotency-key", order.to_string());
        let job = self.call(call, &[200, 202]).await?.json();
        Ok(format!("/jobs/{}", text(&job, "jobId")?))
    }

    pub(super) async fn expect_result(&self, job: &str, expected: impl Into<Value>) -> Checked {
        same(job, &self.wait(job, "FINISHED").await?["result"], expected)
    }

    pub(super) async fn upload(&self, name: &str, media: &str, content: Vec<u8>) -> Checked {
        let call = Call::post(format!("/binaries/{}-{name}", self.name), content);
        self.call(call.header("content-type", media), &[201])
            .await
            .map(drop)
    }

    /// Returns its id.
    pub(super) async fn create_context(&self, name: &str, settings: &str) -> Checked<String> {
        let call = Call::post(format!("/contexts/{name}?{settings}"), "");
        self.call(call.header("idempotency-key", name), &[200])
            .await?;
        text(
            &self.wait(&format!("/contexts/{name}"), "RUNNING").await?,
            "id",
        )
    }

    fn client(&self) -> Result<Client> {
        let address = self.next_server().http;
        if let Some(client) = self.clients.borrow().get(&address) {
            return Ok(client.clone());
        }
        let client = Client::new(address).trusting(self.run.credentials.ca_file())?;
        self.clients.borrow_mut().insert(address, client.clone());
        Ok(client)
    }
}
