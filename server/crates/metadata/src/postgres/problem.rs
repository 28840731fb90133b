//! Turns the errors of PostgreSQL and PgBouncer into a cause, and a message with the remedy.

use super::history::MIXED;
use doyen_support::health::Cause;
use std::fmt::Display;
use tokio_postgres::Error;
use tokio_postgres::error::{DbError, SqlState};

pub(super) const FEWER_CONNECTIONS: &str =
    "or set `doyen.driver-access = servers`, so that contexts need no connection";

/// Why a client cannot connect or commit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Problem {
    /// Its kind.
    pub cause: Cause,
    text: String,
}

impl Problem {
    pub(super) fn new(cause: Cause, text: impl Display) -> Self {
        let text = text.to_string();
        Self { cause, text }
    }

    /// Names the host.
    pub(super) fn at(self, host: &str) -> Self {
        let text = match self.cause {
            Cause::NoConnectionLeft => {
                format!("PostgreSQL at {host} has no connection left: {self}")
            }
            _ => format!("PostgreSQL at {host}: {self}"),
        };
        Self { text, ..self }
    }

    /// Of the problems of several hosts or addresses, returns one that a server has reported, or
    /// else all of them combined.
    pub(super) fn most_specific(problems: &[Self]) -> Self {
        // Only a primary has the first two.
        let causes = [
            Cause::StandbyMissing,
            Cause::CommitsBlocked,
            Cause::NoConnectionLeft,
            Cause::LoginRefused,
        ];
        let with_cause = |cause: Cause| problems.iter().find(|problem| problem.cause == cause);
        let specific = causes.into_iter().find_map(with_cause).cloned();
        specific.unwrap_or_else(|| {
            let mut texts: Vec<&str> = problems.iter().map(|problem| &*problem.text).collect();
            texts.sort_unstable();
            texts.dedup();
            Self::new(Cause::ConnectFailing, texts.join("; "))
        })
    }
}

/// Classifies the error of a new connection.
pub(super) fn cause_of(error: &Error) -> Cause {
    if error.as_db_error().and_then(limit).is_some() {
        Cause::NoConnectionLeft
    } else if is_about_password(error)
        || error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
    {
        Cause::LoginRefused
    } else {
        Cause::ConnectFailing
    }
}

/// An error in one line, with its cause and, for the usual ones, the remedy.
pub(super) fn explain(error: &Error) -> String {
    let message = message(error);
    if let Some(limit) = error.as_db_error().and_then(limit) {
        return format!("{message}; raise {limit}, {FEWER_CONNECTIONS}");
    }
    let remedy = match error.code() {
        // Each read and each commit expects one row in `doyen_store`.
        Some(&SqlState::CARDINALITY_VIOLATION | &SqlState::TOO_MANY_ROWS) => {
            return MIXED.to_owned();
        }
        _ if is_about_password(error) => "; check `doyen.postgres.password-file`",
        Some(&SqlState::INSUFFICIENT_PRIVILEGE | &SqlState::INVALID_SCHEMA_NAME) => {
            "; the user needs CREATE on its schema, and must own Doyen's tables"
        }
        Some(&SqlState::UNDEFINED_FUNCTION) if message.contains("gen_random_uuid") => {
            "; Doyen needs PostgreSQL 13 or later"
        }
        _ => "",
    };
    message + remedy
}

fn message(error: &Error) -> String {
    match (error.as_db_error(), std::error::Error::source(error)) {
        (Some(reported), _) => reported.message().to_owned(),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

fn is_about_password(error: &Error) -> bool {
    match error.code() {
        Some(&SqlState::INVALID_PASSWORD) => true,
        // PgBouncer uses this code for all its errors.
        Some(&SqlState::PROTOCOL_VIOLATION) => message(error).contains("authentication failed"),
        Some(_) => false,
        None => message(error).ends_with("password missing"),
    }
}

/// The limit of connections that this error reports.
fn limit(error: &DbError) -> Option<&'static str> {
    // PostgreSQL has one code for its three limits, and translates messages. PgBouncer has no code
    // for its limit.
    if *error.code() == SqlState::TOO_MANY_CONNECTIONS {
        Some("`max_connections` or the `CONNECTION LIMIT` of the role or database")
    } else if error.message().contains("max_client_conn") {
        Some("PgBouncer's `max_client_conn`")
    } else if error.message().contains("client connections exceeded") {
        Some("PgBouncer's `max_db_client_connections` or `max_user_client_connections`")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standby_refusal_hides_no_primary_problem() {
        for cause in [Cause::StandbyMissing, Cause::CommitsBlocked] {
            let causes = [Cause::LoginRefused, Cause::NoConnectionLeft, cause];
            let problems = causes.map(|cause| Problem::new(cause, ""));
            assert_eq!(Problem::most_specific(&problems).cause, cause);
        }
    }
}
