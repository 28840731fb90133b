//! Gives and revokes grants, and transfers objects to new owners.

use super::obsolete_grants::ObsoleteGrants;
use super::owners::{Effect, SameBinary};
use super::{ChangeError, Changed, Decide, Decision, Edit};
use crate::identity::ContextId;
use crate::planted::planted;
use crate::records::context::ContextRecord;
use crate::records::data::DataRecord;
use crate::records::grants::{ContextGrants, GrantError, Grantee, Grants, Principal, Right};
use crate::records::job::BinaryRecord;
use crate::records::layout::Layout;
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Query, Snapshot, Transaction};
use crate::store::{Versioned, decode};
use crate::time::Stamp;

/// An object that can be shared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shareable {
    /// A context that has not ended.
    Context(ContextId),
    /// A binary, by its name.
    Binary(String),
    /// A data file, by its key.
    DataFile(Key),
}

/// A grant to give or to revoke.
#[derive(Debug)]
pub struct GrantChange {
    /// The owner or an administrator.
    pub principal: Box<dyn Principal>,
    /// The user or role whose right changes.
    pub grantee: Grantee,
    /// The new right; `None` revokes the grant.
    pub right: Option<Right>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// `None` revokes the grant.
    Grant(Option<Right>),
    Transfer,
}

#[derive(Debug)]
struct GrantEdit {
    object: Shareable,
    principal: Box<dyn Principal>,
    grantee: Grantee,
    action: Action,
    /// The creation time of the binary at the first read.
    created: Option<Stamp>,
    obsolete: ObsoleteGrants,
    is_in_doubt: bool,
}

impl Edit {
    /// Changes one grant of an object.
    #[must_use]
    pub fn change_grant(object: Shareable, change: GrantChange) -> Self {
        let action = Action::Grant(change.right);
        Self::share(object, change.principal, change.grantee, action)
    }

    /// Makes a user or a role the owner of an object. The principal is its owner or an
    /// administrator.
    #[must_use]
    pub fn transfer(object: Shareable, principal: Box<dyn Principal>, owner: Grantee) -> Self {
        Self::share(object, principal, owner, Action::Transfer)
    }

    fn share(
        object: Shareable,
        principal: Box<dyn Principal>,
        grantee: Grantee,
        action: Action,
    ) -> Self {
        let is_binary = matches!(object, Shareable::Binary(_));
        let edit = Box::new(GrantEdit {
            object,
            principal,
            grantee,
            action,
            created: None,
            obsolete: ObsoleteGrants::default(),
            is_in_doubt: false,
        });
        match is_binary {
            true => SameBinary::around(edit, Effect::Keeps),
            false => Self(edit),
        }
    }
}

fn read<T: Record>(
    found: &Snapshot,
    key: &Key,
    what: &'static str,
) -> Result<Versioned<T>, ChangeError> {
    let stored = found.records.get(key).ok_or(ChangeError::NotFound)?;
    Ok(decode(key, what, stored)?)
}

impl GrantEdit {
    /// Commits the transaction that `write` builds from the changed grants. They are written even
    /// if unchanged, so that an earlier try cannot overwrite them later.
    fn apply(
        &self,
        creator: Option<&str>,
        mut grants: Grants,
        write: impl FnOnce(Grants) -> Transaction,
    ) -> Result<Decision, ChangeError> {
        let right = creator.and_then(|creator| grants.right_of(creator, &*self.principal));
        planted!(GranteeShares => let right = right.map(|_| Right::Own));
        if right != Some(Right::Own) {
            // The transfer in doubt may itself have removed the right.
            let is_done = self.is_in_doubt
                && self.action == Action::Transfer
                && grants.new_owner() == Some(&self.grantee);
            let done = is_done.then(|| Decision::Done(Changed::default()));
            return done.ok_or(ChangeError::NotOwner);
        }
        match self.action {
            Action::Transfer => grants.transfer(&self.grantee),
            Action::Grant(right) => match grants.set(&self.grantee, right) {
                Err(GrantError::Missing) if self.is_in_doubt => {}
                changed => changed.map_err(ChangeError::Grant)?,
            },
        }
        Ok(Decision::Commit(write(grants), Changed::default()))
    }

    fn of_context(
        &mut self,
        layout: &Layout,
        id: &ContextId,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let context = read::<ContextRecord>(found, &layout.context(id), "a context")?.value;
        let key = layout.context_grants(id);
        if found.records.contains_key(&key) {
            let shared = read::<ContextGrants>(found, &key, "a context's grants")?;
            let mut record = shared.value;
            return self.apply(Some(&context.user), record.grants.clone(), |grants| {
                record.grants = grants;
                transaction.put(key, encode(&record), shared.version)
            });
        }
        let Some(obsolete) = self.obsolete.see(layout, found) else {
            return Ok(Decision::ReadMore);
        };
        self.apply(Some(&context.user), Grants::default(), |grants| {
            let mut record = ContextGrants::of(&context);
            record.grants = grants;
            let transaction = transaction.create(key, encode(&record));
            obsolete
                .into_iter()
                .fold(transaction, Transaction::delete_any)
        })
    }

    fn of_data_file(
        &self,
        key: Key,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let file = read::<DataRecord>(found, &key, "a data file")?;
        let mut record = file.value.clone();
        self.apply(Some(&file.value.user), record.grants(), |grants| {
            record.set_grants(&grants);
            transaction.put(key, encode(&record), file.version)
        })
    }

    fn of_binary(
        &mut self,
        key: Key,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let binary = read::<BinaryRecord>(found, &key, "a binary")?;
        if *self.created.get_or_insert(binary.created) != binary.created {
            return Err(ChangeError::NotFound);
        }
        let mut record = binary.value;
        let may_adopt = self.action == Action::Transfer && self.principal.is_administrator();
        if record.owner().is_none() && may_adopt {
            record.set_owner(self.principal.user_name());
        }
        let creator = record.owner().map(str::to_owned);
        self.apply(creator.as_deref(), record.grants(), |grants| {
            record.set_grants(&grants);
            transaction.put(key, encode(&record), binary.version)
        })
    }
}

impl Decide for GrantEdit {
    fn query(&self, layout: &Layout) -> Query {
        match &self.object {
            Shareable::Binary(name) => Query::keys([layout.binary(name)]),
            Shareable::DataFile(key) => Query::keys([key.clone()]),
            Shareable::Context(id) => {
                let own_keys = [layout.context(id), layout.context_grants(id)];
                self.obsolete.query(layout, own_keys)
            }
        }
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let decision = match self.object.clone() {
            Shareable::Context(id) => self.of_context(layout, &id, found, transaction),
            Shareable::Binary(name) => self.of_binary(layout.binary(&name), found, transaction),
            Shareable::DataFile(key) => self.of_data_file(key, found, transaction),
        };
        match decision {
            // The new owner may have deleted it, or transferred it again.
            Err(ChangeError::NotFound | ChangeError::NotOwner)
                if self.is_in_doubt && self.action == Action::Transfer =>
            {
                let why = "the object was deleted or handed over meanwhile";
                Err(ChangeError::Uncommitted(why.to_owned()))
            }
            decision => decision,
        }
    }

    fn doubt(&mut self) {
        self.is_in_doubt = true;
    }
}
