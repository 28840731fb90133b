//! The owner of a binary, the uploaders of its versions, and who may do what with it.
//!
//! An older release keeps these fields when it adds a version, which then has no uploader.

use super::grants::{Principal, Right};
use super::job::{BinaryRecord, BinaryVersion};

/// What users may do with the uploads of others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UploadPolicy {
    /// Everything but sharing them.
    #[default]
    Shared,
    /// See and use them.
    Protected,
    /// Only what the owner has granted.
    Private,
}

impl UploadPolicy {
    /// The right of a principal to a binary. Everybody may use one that has no owner.
    #[must_use]
    pub fn right_to(self, binary: &BinaryRecord, principal: &dyn Principal) -> Option<Right> {
        let Some(owner) = binary.owner() else {
            return Some(match principal.is_administrator() {
                true => Right::Own,
                false => Right::Use,
            });
        };
        let common = (self != Self::Private).then_some(Right::Use);
        binary.grants().right_of(owner, principal).max(common)
    }

    /// Whether a principal may replace or delete a binary.
    #[must_use]
    pub fn may_change(self, binary: &BinaryRecord, principal: &dyn Principal) -> bool {
        self == Self::Shared || self.right_to(binary, principal) == Some(Right::Own)
    }
}

impl BinaryRecord {
    /// Its first owner; `None` if it was uploaded without a login, imported, or stored by an older release.
    #[doc(hidden)]
    #[must_use]
    pub fn owner(&self) -> Option<&str> {
        Self::OWNER.text(self)
    }

    /// Its versions, newest first, each with its uploader if that is recorded.
    #[doc(hidden)]
    pub fn uploads(&self) -> impl Iterator<Item = (&BinaryVersion, Option<String>)> {
        let mut uploaders = Self::UPLOADERS.get(self).unwrap_or_default();
        self.versions
            .iter()
            .map(move |version| (version, uploaders.remove(&key_of(version))))
    }

    pub(crate) fn set_owner(&mut self, user: &str) {
        Self::OWNER.set(self, &user.to_owned());
    }

    /// Records the uploader of the newest version, and forgets those of versions that are gone.
    pub(crate) fn set_uploader(&mut self, user: &str) {
        let known = self.uploads().skip(1);
        let known = known.filter_map(|(version, uploader)| Some((key_of(version), uploader?)));
        let newest = self.versions.first();
        let newest = newest.map(|version| (key_of(version), user.to_owned()));
        let uploaders = known.chain(newest).collect();
        Self::UPLOADERS.clear(self);
        Self::UPLOADERS.set(self, &uploaders);
    }
}

fn key_of(version: &BinaryVersion) -> String {
    version.uploaded.0.to_string()
}
