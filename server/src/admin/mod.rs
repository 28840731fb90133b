//! An operator's tools, which work on a site's stores and hosts directly.

pub(crate) mod backup;
pub(crate) mod certificates;
mod disk;
pub(crate) mod doctor;
mod finding;
pub(crate) mod import;
pub(crate) mod ownership;
pub(crate) mod preflight;
pub(crate) mod space;
pub(crate) mod stores;
