//! Spark's cluster deploy mode: keys and settings.

use crate::config::checks::Context;
use crate::config::key::KeyDoc;

pub(super) const KEYS: &[KeyDoc] = &[];

#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterModeSettings {}

pub(super) fn read(_context: &mut Context<'_>) -> ClusterModeSettings {
    ClusterModeSettings {}
}
