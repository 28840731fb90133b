//! The stores that servers and drivers share.

#[cfg(feature = "server")]
pub mod binaries;
#[cfg(feature = "server")]
pub(crate) mod logs;
pub mod metadata;
#[cfg(feature = "server")]
pub(crate) mod records;
#[cfg(feature = "server")]
pub(crate) mod rows;
