//! Binaries in S3 and PostgreSQL: keys and settings.

use crate::config::checks::Context;
use crate::config::key::KeyDoc;

pub(super) const KEYS: &[KeyDoc] = &[];

#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectStoreSettings {}

pub(super) fn read(_context: &mut Context<'_>) -> ObjectStoreSettings {
    ObjectStoreSettings {}
}
