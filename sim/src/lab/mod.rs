//! Measures of availability, and experiments that compare them.

pub(crate) mod measures;
pub(crate) mod timeline;
