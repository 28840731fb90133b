//! A client of Livy's sessions.

use crate::api::Api;
use crate::http::Call;
use crate::wait;
use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use std::time::Duration;

/// A JVM and a Spark session on the busiest machine.
const SOON: Duration = Duration::from_secs(180);

/// One session, at one server.
#[derive(Debug)]
pub struct Session {
    api: Api,
    path: String,
}

/// The JSON of a response.
///
/// # Errors
/// It has another status.
pub async fn expect(api: &Api, call: Call, status: u16) -> Result<Value> {
    Ok(api.call(call).await?.expect(&[status])?.json())
}

fn id_of(object: &Value) -> Result<u64> {
    object["id"]
        .as_u64()
        .with_context(|| format!("no id in {object}"))
}

impl Session {
    /// The session with this id.
    #[must_use]
    pub fn numbered(api: &Api, id: u64) -> Self {
        let api = api.clone();
        let path = format!("/sessions/{id}");
        Self { api, path }
    }

    /// Creates one, and waits until it is idle.
    ///
    /// # Errors
    /// It is refused, or does not start.
    pub async fn create(api: &Api, request: &Value) -> Result<Self> {
        let created = expect(api, Call::post("/sessions", request.to_string()), 201).await?;
        let session = Self::numbered(api, id_of(&created)?);
        session.wait_for("idle").await.map(|_| session)
    }

    /// Reads a path below the session.
    ///
    /// # Errors
    /// The status is not 200.
    pub async fn get(&self, below: &str) -> Result<Value> {
        expect(&self.api, Call::get(format!("{}{below}", self.path)), 200).await
    }

    /// The session, once it has this state.
    ///
    /// # Errors
    /// It dies instead, or the time is over.
    pub async fn wait_for(&self, state: &str) -> Result<Value> {
        match self.state_in("", &[state, "dead"]).await? {
            session if session["state"] == state => Ok(session),
            session => bail!("the session is not {state}: {session:#}"),
        }
    }

    /// Posts a statement; returns its id.
    ///
    /// # Errors
    /// It is refused.
    pub async fn post(&self, kind: &str, code: &str) -> Result<u64> {
        let body = json!({"kind": kind, "code": code}).to_string();
        let call = Call::post(format!("{}/statements", self.path), body);
        id_of(&expect(&self.api, call, 201).await?)
    }

    /// A statement, once it has one of these states.
    ///
    /// # Errors
    /// The time is over.
    pub async fn statement_in(&self, id: u64, states: &[&str]) -> Result<Value> {
        self.state_in(&format!("/statements/{id}"), states).await
    }

    /// Runs a statement; returns its output.
    ///
    /// # Errors
    /// It is refused, or does not end.
    pub async fn run(&self, kind: &str, code: &str) -> Result<Value> {
        let id = self.post(kind, code).await?;
        let mut statement = self.statement_in(id, &["available", "cancelled"]).await?;
        Ok(statement["output"].take())
    }

    /// Cancels a statement, without waiting for its end.
    ///
    /// # Errors
    /// It is refused.
    pub async fn cancel(&self, id: u64) -> Result<()> {
        let call = Call::post(format!("{}/statements/{id}/cancel", self.path), "");
        expect(&self.api, call, 200).await.map(drop)
    }

    /// Ends and removes the session.
    ///
    /// # Errors
    /// It is refused.
    pub async fn delete(&self) -> Result<()> {
        let call = Call::delete(self.path.clone());
        expect(&self.api, call, 200).await.map(drop)
    }

    async fn state_in(&self, below: &str, states: &[&str]) -> Result<Value> {
        let what = format!("{}{below} is one of {states:?}", self.path);
        let reached = wait::until(&what, SOON, async || {
            let found = self.get(below).await?;
            ensure!(
                states.iter().any(|state| found["state"] == *state),
                "{found}"
            );
            Ok(found)
        });
        reached.await
    }
}
