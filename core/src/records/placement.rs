//! The server that a context's driver was placed on (rule E10).

use super::context::ContextRecord;

const SERVER: &str = "server";

impl ContextRecord {
    /// The cluster address of the server that launched the latest driver, as `HOST:PORT`. Release 0.1
    /// does not record it.
    #[must_use]
    pub fn server(&self) -> Option<&str> {
        self.rest.get(SERVER)?.as_str()
    }

    pub(crate) fn set_server(&mut self, address: String) {
        self.rest.insert(SERVER.to_owned(), address.into());
    }
}
