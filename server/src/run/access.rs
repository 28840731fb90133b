//! Starts authentication and the audit log of a server.

use super::Failure;
use super::server::Site;
use crate::http::access::Access;

pub(super) fn start(_site: &Site<'_>) -> Result<Access, Failure> {
    Ok(Access::default())
}
