//! A connection to the primary for the binary store and `doyen import`.

use super::PostgresOptions;
use super::connect::{Connection, text};
use super::diagnosis::blockage;
use super::history::MIXED;
use super::problem::{Problem, explain};
use super::silence::{self, Sweeps};
use doyen_support::health::Cause;
use std::io::{self, ErrorKind};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};

/// Closes when it is dropped.
pub struct PlainConnection(Connection);

impl PlainConnection {
    /// Connects as the metadata store does, but creates nothing and listens to nothing.
    pub async fn open(options: &PostgresOptions) -> io::Result<Self> {
        let opened = options.connect(None, Sweeps::OnRequest).await;
        opened.map(Self).map_err(|reason| {
            io::Error::new(
                ErrorKind::ConnectionRefused,
                format!("PostgreSQL at {reason}"),
            )
        })
    }

    /// The client of this connection.
    pub fn client(&self) -> &Client {
        &self.0.client
    }

    /// Whether a procedure exists, and this role may call it.
    pub async fn can_call(&self, procedure: &'static str) -> io::Result<bool> {
        let found = self.0.can_call(procedure).await;
        found.map_err(|error| self.failure(&error))
    }

    /// Ends the sessions of Doyen's silent clients in this database.
    pub async fn end_silent_sessions(&self) {
        silence::sweep(self.client(), self.0.login.store_timeout).await;
    }

    /// The problem that blocks all commits, if any.
    pub async fn blockage(&self) -> Option<Problem> {
        let problem = match blockage(self.client()).await {
            Some(problem) => problem,
            None => {
                // The table is missing until the first server has started.
                let is_mixed = text(self.client(), "SELECT count(*) > 1 FROM doyen_store").await;
                (is_mixed.ok()? == "t").then(|| Problem::new(Cause::CommitsBlocked, MIXED))?
            }
        };
        Some(problem.at(&self.0.host))
    }

    /// The kind is `ConnectionAborted` if another connection may succeed: this one broke, or its
    /// server shuts down or has become a standby.
    pub fn failure(&self, error: &Error) -> io::Error {
        let is_lost = error.code().is_none_or(|state| {
            *state == SqlState::READ_ONLY_SQL_TRANSACTION
                || ["08", "57"]
                    .iter()
                    .any(|class| state.code().starts_with(class))
        });
        let kind = match is_lost {
            true => ErrorKind::ConnectionAborted,
            false => ErrorKind::Other,
        };
        let text = format!("PostgreSQL at {}: {}", self.0.host, explain(error));
        io::Error::new(kind, text)
    }
}
