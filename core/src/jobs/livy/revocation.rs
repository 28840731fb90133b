//! Whether the user of an attached session has lost the right to use its context.

use super::view::ObjectView;
use crate::records::grants::{ContextGrants, Principal, Right};
use crate::records::layout::Layout;
use crate::records::livy::ObjectRecord;
use crate::store::key::Key;
use serde::{Deserialize, Serialize};

/// The login that attached a session, kept as `login` in the session's details. A session without
/// one does not depend on grants.
#[doc(hidden)]
#[derive(Debug, Serialize, Deserialize)]
pub struct SessionLogin {
    user: String,
    ignores_case: bool,
    roles: Vec<String>,
}

impl SessionLogin {
    /// `None` for an administrator, who needs no grant.
    #[must_use]
    pub fn of(principal: &dyn Principal, roles: Vec<String>) -> Option<Self> {
        let user = principal.user_name();
        let spellings = [user.to_ascii_uppercase(), user.to_ascii_lowercase()];
        (!principal.is_administrator()).then(|| Self {
            user: user.to_owned(),
            ignores_case: spellings.iter().all(|name| principal.is_user(name)),
            roles,
        })
    }
}

impl Principal for SessionLogin {
    fn user_name(&self) -> &str {
        &self.user
    }

    fn is_user(&self, user: &str) -> bool {
        self.user == user || (self.ignores_case && self.user.to_lowercase() == user.to_lowercase())
    }

    fn has_role(&self, role: &str) -> bool {
        self.roles.iter().any(|own| own == role)
    }

    fn is_administrator(&self) -> bool {
        false
    }
}

fn login(record: &ObjectRecord) -> Option<Result<SessionLogin, serde_json::Error>> {
    record.details.get("login").map(SessionLogin::deserialize)
}

/// The grants that the session depends on.
pub(super) fn grants_key(layout: &Layout, record: &ObjectRecord) -> Option<Key> {
    login(record).map(|_| layout.context_grants(&record.context))
}

pub(super) fn is_revoked(view: &ObjectView, layout: &Layout) -> bool {
    let record = &view.object.value;
    let login = match login(record) {
        None => return false,
        Some(Ok(login)) => login,
        // A damaged login has no right.
        Some(Err(_)) => return true,
    };
    let key = layout.context_grants(&record.context);
    match view.get::<ContextGrants>(&key, "a context's grants") {
        Ok(Some(shared)) => shared.value.right_of(&login) < Some(Right::Use),
        // The context was never shared, or has ended.
        Ok(None) => false,
        // A damaged record gives no right.
        Err(_) => true,
    }
}
