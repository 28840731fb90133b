//! Checks the ownership of uploads that a user changes, on the same record version that guards the
//! commit.

use super::binaries::{Deletion, Upload};
use super::{ChangeError, Decide, Decision, Edit};
use crate::planted::planted;
use crate::records::Rest;
use crate::records::data::DataRecord;
use crate::records::grants::{Principal, Right};
use crate::records::job::{BinaryRecord, BinaryVersion};
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::records::ownership::UploadPolicy;
use crate::store::decode;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Query, Snapshot, Stored, Transaction, Version};

/// A user who changes a binary, on a server with this policy.
#[derive(Debug)]
pub struct Requester {
    principal: Box<dyn Principal>,
    policy: UploadPolicy,
}

impl Requester {
    /// A user who has logged in.
    #[must_use]
    pub fn new(principal: Box<dyn Principal>, policy: UploadPolicy) -> Self {
        Self { principal, policy }
    }

    pub(super) fn user_name(&self) -> &str {
        self.principal.user_name()
    }

    pub(super) fn check(&self, binary: &BinaryRecord) -> Result<(), ChangeError> {
        let is_allowed = self.policy.may_change(binary, &*self.principal);
        planted!(ChangesForeignBinary => let is_allowed = true);
        is_allowed.then_some(()).ok_or(ChangeError::NotOwner)
    }

    /// Checks a stored binary. A user who may delete every binary may also delete a damaged one.
    pub(super) fn check_stored(&self, key: &Key, stored: &Stored) -> Result<(), ChangeError> {
        if self.policy == UploadPolicy::Shared || self.principal.is_administrator() {
            return Ok(());
        }
        self.check(&decode(key, "a binary", stored)?.value)
    }

    /// Records the uploader of the newest version, and the owner of a binary that has none. If
    /// uploads are protected, only an administrator can change an existing binary without an owner,
    /// and must not take it from its users.
    pub(super) fn sign(&self, binary: &mut BinaryRecord, is_new: bool) {
        binary.set_uploader(self.user_name());
        if binary.owner().is_none() && (is_new || self.policy == UploadPolicy::Shared) {
            binary.set_owner(self.user_name());
        }
    }
}

impl Edit {
    /// [`Self::upload_binary`] by a user, who becomes the owner of a new binary.
    #[must_use]
    pub fn upload_binary_as(name: String, version: BinaryVersion, requester: Requester) -> Self {
        let mut upload = Upload::new(name, version);
        upload.requester = Some(requester);
        SameBinary::around(Box::new(upload), Effect::Keeps)
    }

    /// [`Self::delete_binary`] by a user.
    #[must_use]
    pub fn delete_binary_as(name: String, requester: Requester) -> Self {
        let mut deletion = Deletion::new(name);
        deletion.requester = Some(requester);
        SameBinary::around(Box::new(deletion), Effect::Deletes)
    }

    /// Makes this deletion of data files fail unless the principal owns them all.
    #[must_use]
    pub fn of_own_files(self, principal: Box<dyn Principal>) -> Self {
        Self(Box::new(OwnFiles {
            deletion: self.0,
            principal,
        }))
    }
}

#[derive(Debug)]
struct OwnFiles {
    deletion: Box<dyn Decide>,
    principal: Box<dyn Principal>,
}

impl Decide for OwnFiles {
    fn query(&self, layout: &Layout) -> Query {
        self.deletion.query(layout)
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let query = self.query(layout);
        let folder = layout.data_files();
        for key in query.keys.iter().filter(|key| key.is_in(&folder)) {
            let Some(stored) = found.records.get(key) else {
                continue;
            };
            let file = decode::<DataRecord>(key, "a data file", stored)?.value;
            if file.grants().right_of(&file.user, &*self.principal) != Some(Right::Own) {
                return Err(ChangeError::NotOwner);
            }
        }
        self.deletion.decide(layout, found, transaction)
    }

    fn doubt(&mut self) {
        self.deletion.doubt();
    }
}

/// What an edit does to its binary.
#[derive(Clone, Copy, Debug)]
pub(super) enum Effect {
    Keeps,
    Deletes,
}

/// Restricts an edit to the binary that it has read. A record's versions restart when it is created
/// again, so a late commit could hit another user's binary of that name. Therefore each deletion
/// also writes one record that is never deleted, and each edit is guarded by that record.
#[derive(Debug)]
pub(super) struct SameBinary {
    edit: Box<dyn Decide>,
    effect: Effect,
    /// The version of that record. A read is not a snapshot, so it is read before the binary.
    deletions: Option<Deletions>,
}

#[derive(Debug)]
enum Deletions {
    Absent,
    Stored(Version),
}

impl SameBinary {
    pub(super) fn around(edit: Box<dyn Decide>, effect: Effect) -> Edit {
        planted!(EditsNextBinary => return Edit(edit));
        Edit(Box::new(Self {
            edit,
            effect,
            deletions: None,
        }))
    }
}

fn deletions_key(layout: &Layout) -> Key {
    layout.key_of(RecordKind::BinaryDeletions)
}

impl Decide for SameBinary {
    fn query(&self, layout: &Layout) -> Query {
        match self.deletions {
            Some(_) => self.edit.query(layout),
            None => Query::keys([deletions_key(layout)]),
        }
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let key = deletions_key(layout);
        let empty = encode(&Rest::new());
        let Some(deletions) = &self.deletions else {
            let stored = found.records.get(&key);
            let version = stored.map(|stored| Deletions::Stored(stored.version));
            self.deletions = Some(version.unwrap_or(Deletions::Absent));
            return Ok(Decision::ReadMore);
        };
        let guarded = match (self.effect, deletions) {
            (Effect::Keeps, Deletions::Absent) => transaction.check_absent(key),
            (Effect::Keeps, Deletions::Stored(version)) => transaction.check(key, *version),
            (Effect::Deletes, Deletions::Absent) => transaction.create(key, empty),
            (Effect::Deletes, Deletions::Stored(version)) => transaction.put(key, empty, *version),
        };
        let decision = self.edit.decide(layout, found, guarded)?;
        if matches!(decision, Decision::Commit(..)) {
            self.deletions = None;
        }
        Ok(decision)
    }

    fn doubt(&mut self) {
        self.edit.doubt();
    }
}
