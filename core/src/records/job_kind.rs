//! The kind of a job. Records and requests have it as a `main_class`, and `classPath` shows that.
//!
//! No class has a colon, so a driver refuses a kind that its release does not know.

use super::job::JobRecord;

const APPLICATION_PREFIX: &str = "main:";
const STATEMENT_CLASS: &str = "doyen:statement";
/// The `main_class` of a job that is a query.
pub const QUERY_CLASS: &str = "doyen:sql";

/// What a job runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobKind<'a> {
    /// This job class, or an executable with this first argument.
    Job(&'a str),
    /// An application, with its class or else the name of its file.
    Application(&'a str),
    /// An SQL query.
    Query,
    /// A statement of a Livy session.
    Statement,
}

impl<'a> JobKind<'a> {
    /// The kind that a `main_class` stands for.
    #[must_use]
    pub fn decode(main_class: &'a str) -> Self {
        match main_class {
            QUERY_CLASS => Self::Query,
            STATEMENT_CLASS => Self::Statement,
            _ => match main_class.strip_prefix(APPLICATION_PREFIX) {
                Some(name) => Self::Application(name),
                None => Self::Job(main_class),
            },
        }
    }

    /// The `main_class` of a job of this kind.
    #[must_use]
    pub fn encode(self) -> String {
        match self {
            Self::Job(class) => class.to_owned(),
            Self::Application(name) => format!("{APPLICATION_PREFIX}{name}"),
            Self::Query => QUERY_CLASS.to_owned(),
            Self::Statement => STATEMENT_CLASS.to_owned(),
        }
    }

    /// Whether it is an application.
    #[must_use]
    pub const fn is_application(self) -> bool {
        matches!(self, Self::Application(_))
    }

    /// A short text for people. It has no SQL or code: those may hold secrets, and all who see a job
    /// get the same title.
    #[must_use]
    pub const fn title(self) -> &'a str {
        match self {
            Self::Job(name) | Self::Application(name) => name,
            Self::Query => "SQL query",
            Self::Statement => "Livy statement",
        }
    }

    /// How the name of the job's ad-hoc context ends.
    #[must_use]
    pub const fn context_suffix(self) -> &'a str {
        match self {
            Self::Job(name) | Self::Application(name) => name,
            Self::Query => QUERY_CLASS,
            Self::Statement => STATEMENT_CLASS,
        }
    }
}

impl JobRecord {
    /// What it runs.
    #[doc(hidden)]
    #[must_use]
    pub fn kind(&self) -> JobKind<'_> {
        JobKind::decode(&self.main_class)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_keep_released_forms() {
        for (stored, kind) in [
            ("com.acme.Count", JobKind::Job("com.acme.Count")),
            ("doyen:newer", JobKind::Job("doyen:newer")),
            ("main:etl.py", JobKind::Application("etl.py")),
            ("doyen:sql", JobKind::Query),
            ("doyen:statement", JobKind::Statement),
        ] {
            assert_eq!(JobKind::decode(stored), kind);
            assert_eq!(kind.encode(), stored);
        }
    }
}
