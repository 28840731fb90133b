//! The server that a context's driver was placed on (rule E10).

use super::context::ContextRecord;
use super::extension::Extension;

pub(super) const SERVER: Extension<String> = Extension::new("server");

impl ContextRecord {
    /// The cluster address of the server that launched the latest driver, as `HOST:PORT`. Release 0.1
    /// does not record it.
    #[must_use]
    pub fn server(&self) -> Option<&str> {
        SERVER.text(&self.rest)
    }

    pub(crate) fn set_server(&mut self, address: &str) {
        SERVER.set(&mut self.rest, &address.to_owned());
    }
}
