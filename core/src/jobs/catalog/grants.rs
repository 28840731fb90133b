//! Gives and revokes grants.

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
use crate::store::transaction::{Query, Snapshot, Transaction};
use crate::store::{Versioned, decode, encode};
use crate::time::Stamp;

/// When a context is first shared, so many of the oldest shared ones are checked for their end.
const SHARED_READ_MAX: usize = 500;
/// So many of those that have ended are deleted, below the limit of a transaction's operations (W6).
const ENDED_DELETED_MAX: usize = 64;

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
    /// Whose right changes.
    pub grantee: Grantee,
    /// `None` revokes it.
    pub right: Option<Right>,
}

#[derive(Debug)]
struct Sharing {
    object: Shareable,
    change: GrantChange,
    /// When the binary that it has read first was created.
    created: Option<Stamp>,
    /// The shared contexts that were listed, once this one was found to have no record.
    others: Option<Vec<ContextId>>,
    is_listing: bool,
    is_in_doubt: bool,
}

impl Edit {
    /// Changes one grant of an object.
    #[must_use]
    pub fn change_grant(object: Shareable, change: GrantChange) -> Self {
        let is_binary = matches!(object, Shareable::Binary(_));
        let sharing = Box::new(Sharing {
            object,
            change,
            created: None,
            others: None,
            is_listing: false,
            is_in_doubt: false,
        });
        match is_binary {
            true => SameBinary::around(sharing, Effect::Keeps),
            false => Self(sharing),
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

impl Sharing {
    /// The result is written even if it is no change, so that no earlier try can land on top of it.
    fn apply(&self, owner: Option<&str>, mut grants: Grants) -> Result<Grants, ChangeError> {
        let change = &self.change;
        let right = owner.and_then(|owner| grants.right_of(owner, &*change.principal));
        planted!(GranteeShares => let right = right.map(|_| Right::Own));
        if right != Some(Right::Own) {
            return Err(ChangeError::NotOwner);
        }
        match grants.set(&change.grantee, change.right) {
            Err(GrantError::Missing) if self.is_in_doubt => Ok(grants),
            Err(error) => Err(ChangeError::Grant(error)),
            Ok(()) => Ok(grants),
        }
    }

    /// `None` if there is more to read.
    fn of_context(
        &mut self,
        layout: &Layout,
        id: &ContextId,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Option<Transaction>, ChangeError> {
        if std::mem::take(&mut self.is_listing) {
            let folder = layout.shared_contexts();
            let ids = found.in_folder(&folder);
            self.others = Some(ids.map(|(key, _)| ContextId::new(key.name())).collect());
            return Ok(None);
        }
        let context = read::<ContextRecord>(found, &layout.context(id), "a context")?.value;
        let key = layout.context_grants(id);
        if found.records.contains_key(&key) {
            let mut shared = read::<ContextGrants>(found, &key, "a context's grants")?;
            shared.value.grants = self.apply(Some(&context.user), shared.value.grants)?;
            let content = encode(&shared.value);
            return Ok(Some(transaction.put(key, content, shared.version)));
        }
        let mut shared = ContextGrants::of(&context);
        shared.grants = self.apply(Some(&context.user), shared.grants)?;
        let Some(others) = self.others.take() else {
            self.is_listing = true;
            return Ok(None);
        };
        // A context's `life` is small, and exists as long as the context is live.
        let ended = (others.iter()).filter(|id| !found.records.contains_key(&layout.life(id)));
        let transaction = transaction.create(key, encode(&shared));
        let delete = |all: Transaction, id| all.delete_any(layout.context_grants(id));
        Ok(Some(
            ended.take(ENDED_DELETED_MAX).fold(transaction, delete),
        ))
    }
}

impl Decide for Sharing {
    fn query(&self, layout: &Layout) -> Query {
        match &self.object {
            Shareable::Binary(name) => Query::keys([layout.binary(name)]),
            Shareable::DataFile(key) => Query::keys([key.clone()]),
            Shareable::Context(_) if self.is_listing => {
                Query::default().with_page(layout.shared_contexts(), SHARED_READ_MAX)
            }
            Shareable::Context(id) => {
                let others = self.others.iter().flatten().map(|id| layout.life(id));
                Query::keys(others.chain([layout.context(id), layout.context_grants(id)]))
            }
        }
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let transaction = match self.object.clone() {
            Shareable::Context(id) => self.of_context(layout, &id, found, transaction)?,
            Shareable::Binary(name) => {
                let key = layout.binary(&name);
                let binary = read::<BinaryRecord>(found, &key, "a binary")?;
                if *self.created.get_or_insert(binary.created) != binary.created {
                    return Err(ChangeError::NotFound);
                }
                let mut record = binary.value;
                record.set_grants(&self.apply(record.owner(), record.grants())?);
                Some(transaction.put(key, encode(&record), binary.version))
            }
            Shareable::DataFile(key) => {
                let file = read::<DataRecord>(found, &key, "a data file")?;
                let mut record = file.value;
                record.set_grants(&self.apply(Some(&record.user), record.grants())?);
                Some(transaction.put(key, encode(&record), file.version))
            }
        };
        Ok(transaction.map_or(Decision::ReadMore, |transaction| {
            Decision::Commit(transaction, Changed::default())
        }))
    }

    fn doubt(&mut self) {
        self.is_in_doubt = true;
    }
}
