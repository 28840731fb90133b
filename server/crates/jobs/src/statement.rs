//! A statement as a job: what the service stores of it, and the driver reads.

use doyen_core::identity::Incarnation;
use serde::{Deserialize, Serialize};

/// The maximum number of rows that an SQL statement may ask for: they are collected, and must fit
/// into one result.
pub const ROWS_MAX: u32 = 1_000_000;
/// A longer text ends the JVM of an earlier release's driver.
const OLD_DRIVER_BYTES_MAX: usize = 20_000_000;

/// The configuration of a statement's job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Statement {
    /// Names the session among those of the job's user.
    pub session: String,
    /// The driver with which the session began. Without it, the context's first one.
    #[serde(default)]
    pub driver: Option<Incarnation>,
    /// Whether the session shares its context with other work.
    #[serde(default)]
    pub attached: bool,
    #[serde(flatten)]
    pub action: Action,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum Action {
    #[serde(alias = "RUN")]
    Run {
        kind: Kind,
        code: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rows: Option<u32>,
        /// Whether the output has Livy's form where Doyen's own differs.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        exact: bool,
    },
    /// Lists the names that continue the end of the code.
    #[serde(alias = "COMPLETE")]
    Complete { kind: Kind, code: String },
    /// Ends the session's work, and frees its interpreters.
    Close,
}

/// A statement's language, by Livy's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Spark,
    PySpark,
    Sql,
}

impl Statement {
    /// If it is too long for the drivers of earlier releases, its `action` is in capitals, so that
    /// they refuse it.
    pub fn to_json(&self) -> serde_json::Result<String> {
        const KEY: &str = r#""action":""#;
        let mut json = serde_json::to_string(self)?;
        if json.len() > OLD_DRIVER_BYTES_MAX
            && let Some(rest) = json.find(KEY).and_then(|at| json.get_mut(at + KEY.len()..))
            && let Some(action) = rest.find('"').and_then(|end| rest.get_mut(..end))
        {
            action.make_ascii_uppercase();
        }
        Ok(json)
    }
}

impl Kind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Spark => "spark",
            Self::PySpark => "pyspark",
            Self::Sql => "sql",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn only_long_statement_has_new_action() {
        for (bytes, action) in [(1, "run"), (OLD_DRIVER_BYTES_MAX + 1, "RUN")] {
            let code = "x".repeat(bytes);
            let config = json!({"session": "s", "action": "run", "kind": "sql", "code": code});
            let json = Statement::deserialize(config).unwrap().to_json().unwrap();
            let written: Value = serde_json::from_str(&json).unwrap();
            assert_eq!(written["action"], action);
            let read = Statement::deserialize(written).unwrap().action;
            assert!(matches!(read, Action::Run { code: read, .. } if read == code));
        }
    }
}
