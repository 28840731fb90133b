//! Starts the logs and events of a server.

use super::Failure;
use super::server::Site;
use crate::http::observe::Observer;

pub(super) fn start(_site: &Site<'_>) -> Result<Observer, Failure> {
    Ok(Observer::default())
}
