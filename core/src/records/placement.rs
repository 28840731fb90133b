//! The server that a context's driver was placed on (rule E10).

use super::context::ContextRecord;

impl ContextRecord {
    /// The cluster address of the server that launched the latest driver, as `HOST:PORT`. Release 0.1
    /// does not record it.
    #[must_use]
    pub fn server(&self) -> Option<&str> {
        Self::SERVER.text(self)
    }

    pub(crate) fn set_server(&mut self, address: &str) {
        Self::SERVER.set(self, &address.to_owned());
    }
}
