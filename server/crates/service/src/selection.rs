//! The filters that the list of jobs and the events have in common.

use super::grants::SharedContexts;
use super::owners::owner_name;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::records::context::ContextRecord;

/// Which jobs and contexts a caller wants to see.
#[derive(Clone, Default)]
pub struct Criteria {
    /// In upper case.
    pub statuses: Option<Vec<String>>,
    /// An id, a stored name, or a name in the caller's namespace.
    pub context: Option<String>,
    pub user: Option<String>,
}

/// A status in upper case, also for the words that people use for it.
pub fn status_named(word: &str) -> String {
    let word = word.to_uppercase();
    match word.as_str() {
        "FAILED" => "ERROR".to_owned(),
        "SUCCEEDED" => "FINISHED".to_owned(),
        "CANCELLED" | "CANCELED" => "KILLED".to_owned(),
        _ => word,
    }
}

/// A part of a name, in any case. An empty one matches every name.
#[derive(Clone, Default)]
pub struct Search(String);

impl Search {
    pub fn new(text: Option<&str>) -> Self {
        Self(text.unwrap_or_default().trim().to_lowercase())
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn matches(&self, name: &str) -> bool {
        self.is_empty() || name.to_lowercase().contains(&self.0)
    }

    /// The same for a text whose line breaks and indentation do not count.
    pub(super) fn matches_words(&self, text: &str) -> bool {
        let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        Self(words(&self.0)).matches(&words(text))
    }
}

/// What a caller wants to see and may see.
pub(super) struct Selection {
    pub(super) caller: Caller,
    pub(super) criteria: Criteria,
    pub(super) shared: SharedContexts,
}

impl Selection {
    pub(super) fn admits(&self, status: &str, context: &ContextId, name: &str, user: &str) -> bool {
        self.is_wanted(status, context, name, user)
            && (self.caller.may_access(user) || self.shared.contains(context))
    }

    pub(super) fn admits_context(&self, context: &ContextRecord) -> bool {
        let owner = self.shared.owners.of(context);
        let status = context.state.name();
        self.is_wanted(status, &context.id, &context.name, &owner_name(&owner))
            && (self.caller.right_to(&owner).is_some() || self.shared.contains(&context.id))
    }

    fn is_wanted(&self, status: &str, context: &ContextId, name: &str, user: &str) -> bool {
        let is_its = |wanted: &str| {
            wanted == name
                || wanted == context.as_str()
                || self.caller.own_name(name) == Some(wanted)
        };
        let is_owner =
            |wanted: &str| wanted == user || (self.caller.is(wanted) && self.caller.is(user));
        self.admits_status(status)
            && self.criteria.context.as_deref().is_none_or(is_its)
            && self.criteria.user.as_deref().is_none_or(is_owner)
    }

    /// Whether it may pass over whole classes of jobs.
    pub(super) fn is_selective(&self) -> bool {
        let Criteria {
            statuses,
            context,
            user,
        } = &self.criteria;
        statuses.is_some()
            || context.is_some()
            || user.is_some()
            || !self.caller.has(Permission::AllUsers)
    }

    pub(super) fn admits_status(&self, status: &str) -> bool {
        self.criteria
            .statuses
            .as_ref()
            .is_none_or(|all| all.iter().any(|wanted| wanted == status))
    }
}
