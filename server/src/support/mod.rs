//! Small tools that every layer uses.

#[cfg(feature = "server")]
pub(crate) mod allocator;
#[cfg(feature = "server")]
pub(crate) mod allowance;
#[cfg_attr(not(feature = "server"), expect(dead_code, reason = "charsets"))]
pub(crate) mod encoding;
#[cfg(feature = "server")]
pub(crate) mod errors;
#[cfg(feature = "server")]
pub mod exit;
#[cfg(feature = "server")]
pub(crate) mod gather;
#[cfg(feature = "server")]
pub(crate) mod hex;
#[cfg(feature = "server")]
pub(crate) mod lock;
#[cfg(feature = "server")]
pub(crate) mod memory_limit;
pub(crate) mod named_file;
#[cfg(feature = "server")]
pub(crate) mod reloadable;
#[cfg_attr(not(feature = "server"), expect(dead_code, reason = "timeouts"))]
pub(crate) mod retry;
pub mod rotated;
#[cfg(feature = "server")]
pub(crate) mod script;
#[cfg(feature = "server")]
pub(crate) mod task_runner;
#[cfg(feature = "server")]
pub(crate) mod terminal;
#[cfg(feature = "server")]
pub mod text;
#[cfg(feature = "server")]
pub(crate) mod time;
#[cfg(feature = "server")]
pub(crate) mod typed_time;
