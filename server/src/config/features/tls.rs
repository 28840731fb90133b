//! TLS of the HTTP port and of the cluster port: keys and settings.

use crate::config::checks::Context;
use crate::config::key::KeyDoc;

pub(super) const KEYS: &[KeyDoc] = &[];

#[derive(Clone, Debug, Default)]
pub(crate) struct TlsSettings {}

pub(super) fn read(_context: &mut Context<'_>) -> TlsSettings {
    TlsSettings {}
}
