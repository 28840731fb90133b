//! Starts the data files and callbacks of a server.

use super::Failure;
use super::server::Site;
use crate::http::data::DataFiles;

pub(super) fn start(_site: &Site<'_>) -> Result<DataFiles, Failure> {
    Ok(DataFiles::default())
}
