//! Data files, remote class paths and the keys that jobs may read: keys and settings.

use crate::config::checks::Context;
use crate::config::key::KeyDoc;

pub(super) const KEYS: &[KeyDoc] = &[];

#[derive(Clone, Debug, Default)]
pub(crate) struct DataSettings {}

pub(super) fn read(_context: &mut Context<'_>) -> DataSettings {
    DataSettings {}
}
