//! Who owns a context. Its record names the creator, and its grants the owner after a transfer.

use crate::{Error, Service};
use doyen_auth::ANONYMOUS;
use doyen_core::identity::ContextId;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::grants::{ContextGrants, Grantee};
use doyen_core::store::transaction::Query;
use doyen_stores::records::record;
use std::collections::BTreeMap;

/// The owners of the contexts that were transferred.
#[derive(Default)]
pub(super) struct Owners(BTreeMap<ContextId, Grantee>);

impl Owners {
    /// Those of these few contexts.
    pub(super) async fn read(service: &Service, contexts: &[ContextId]) -> Result<Self, Error> {
        let mut owners = Self::default();
        if service.extras.logins.is_none() || contexts.is_empty() {
            return Ok(owners);
        }
        let layout = service.layout()?;
        let keys: Vec<_> = contexts
            .iter()
            .map(|id| layout.context_grants(id))
            .collect();
        let snapshot = service.read(Query::keys(keys.clone())).await?;
        for key in &keys {
            if let Some(shared) = record::<ContextGrants>(&snapshot, key, "a context's grants") {
                owners.note(&shared.value);
            }
        }
        Ok(owners)
    }

    pub(super) fn note(&mut self, shared: &ContextGrants) {
        if let Some(owner) = shared.grants.new_owner() {
            self.0.insert(shared.context.clone(), owner.clone());
        }
    }

    pub(super) fn of(&self, context: &ContextRecord) -> Grantee {
        let creator = || Grantee::User(context.user.clone());
        self.0.get(&context.id).cloned().unwrap_or_else(creator)
    }
}

/// An owner as responses name it: a user, or `role:` and a role.
pub fn owner_name(owner: &Grantee) -> String {
    match owner {
        Grantee::User(user) => user.clone(),
        Grantee::Role(role) => format!("role:{role}"),
    }
}

/// Whether this is the owner of what was created without a login.
pub fn is_site(owner: &Grantee) -> bool {
    matches!(owner, Grantee::User(user) if user == ANONYMOUS)
}
