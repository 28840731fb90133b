//! The configuration of a job that is a query.

use crate::contexts::settings::locks::Policy;
use crate::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_core::records::job_kind::JobKind;
use doyen_core::records::time_limit;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub use doyen_jobs::description::query_text as statements;

/// Drivers up to 0.4.0 would ignore a [`Session`]. They run this instead of the query.
const FOR_OLDER_DRIVERS: &str = "SELECT raise_error('the query has not run: this context was \
    started by a release of Doyen without conf, variables and env. Create the context again')";
/// The same for drivers up to 0.5.0, and a session that has a name.
const WITHOUT_SESSIONS: &str = "SELECT raise_error('the query has not run: this context was \
    started by a release of Doyen whose queries share no session. Create the context again')";

/// What a query's session gets before its first statement. No `Debug`: it may hold secrets.
#[derive(Default, Deserialize, Serialize, PartialEq, Eq)]
#[serde(default)]
pub struct Session {
    pub conf: BTreeMap<String, String>,
    /// As in `spark-sql`, they are settings too, and override `conf`.
    pub variables: BTreeMap<String, String>,
    /// By this name every release masks all their values.
    #[serde(rename = "secretEnv")]
    pub env: BTreeMap<String, String>,
    /// With a name it outlives the query, for later ones of the same user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The query fails if that session is gone, and does not begin a new one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resumes: bool,
}

/// All is below `doyen`, because keys of the server's file are merged into every configuration.
pub fn config(
    sql: &str,
    parameters: &impl Serialize,
    session: &Session,
    time_limit_ms: Option<u64>,
) -> String {
    let mut query = match *session == Session::default() {
        true => json!({"sql": sql, "parameters": parameters}),
        false if session.name.is_some() => json!({
            "sql": WITHOUT_SESSIONS, "script": sql, "parameters": parameters, "session": session,
        }),
        false => json!({
            "sql": FOR_OLDER_DRIVERS, "statements": sql, "parameters": parameters,
            "session": session,
        }),
    };
    if let Some(millis) = time_limit_ms {
        query[time_limit::FIELD] = millis.into();
    }
    Value::from_iter([("doyen", query)]).to_string()
}

/// Refuses a query whose session breaks a rule of `doyen.locks`. Other jobs pass.
pub(super) fn check_locks(
    service: &Service,
    caller: &Caller,
    kind: JobKind<'_>,
    config: &str,
) -> Result<(), Error> {
    #[derive(Deserialize)]
    struct Config {
        doyen: Option<Query>,
    }
    #[derive(Deserialize)]
    struct Query {
        session: Option<Session>,
    }
    if kind != JobKind::Query {
        return Ok(());
    }
    let config: Config = serde_json::from_str(config)
        .map_err(|error| Error::Invalid(format!("invalid query: {error}")))?;
    let Some(session) = config.doyen.and_then(|query| query.session) else {
        return Ok(());
    };
    let locks = service.extras.locks.get();
    let policy = Policy::of(&locks, caller);
    let mut settings = session.conf.iter().chain(&session.variables);
    settings.try_for_each(|(name, value)| policy.check(name, value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_config::spark_settings::masked;

    #[test]
    fn only_sessions_exclude_older_drivers() {
        let stored = |session: &Session| -> Value {
            serde_json::from_str(&config("select 1", &json!({}), session, None)).unwrap()
        };
        let mut session = Session::default();
        let released = json!({"doyen": {"sql": "select 1", "parameters": {}}});
        assert_eq!(stored(&session), released);
        session.env.insert("DAY".into(), "sesame".into());
        let stored = stored(&session);
        assert_eq!(stored["doyen"]["sql"], FOR_OLDER_DRIVERS);
        assert_eq!(statements(&stored), statements(&released));
        assert!(!masked("", &stored).to_string().contains("sesame"));
        session.name = Some("prompt".into());
        let named = config("select 1", &json!({}), &session, None);
        let named: Value = serde_json::from_str(&named).unwrap();
        assert_eq!(named["doyen"]["sql"], WITHOUT_SESSIONS);
        assert!(named["doyen"].get("statements").is_none());
        assert_eq!(statements(&named), statements(&released));
    }
}
