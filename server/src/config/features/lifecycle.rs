//! Placement of drivers, and contexts of the configuration: keys and settings.

use crate::config::checks::Context;
use crate::config::key::KeyDoc;

pub(super) const KEYS: &[KeyDoc] = &[];

#[derive(Clone, Debug, Default)]
pub(crate) struct LifecycleSettings {}

pub(super) fn read(_context: &mut Context<'_>) -> LifecycleSettings {
    LifecycleSettings {}
}
