//! Released paths of items that have moved. No code of this repository uses them.

/// Former modules of the crate's root.
pub(crate) mod modules {
    pub use crate::support::rotated;
    #[cfg(feature = "server")]
    pub use crate::{api as http, app as run, storage::binaries, support::exit};
}

/// Former items of `cli`.
#[cfg(feature = "server")]
pub(crate) mod cli {
    pub use crate::app::{DriverArgs, KeeperArgs, StoreArgs};
    pub use crate::config::ConfigArgs;
    pub use crate::support::text;
}

/// Former items of `config`.
#[cfg(feature = "server")]
pub(crate) mod config {
    /// The path of these items in release 0.1.
    pub mod hocon_guard {
        pub use crate::config::{Document, parse_file, parse_untrusted};
    }
}
