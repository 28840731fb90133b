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

/// A filter of `DOYEN_LOG`, with a directive added for each place that a module has moved to.
#[cfg(feature = "server")]
pub(crate) fn log_filter(filter: &str) -> String {
    const MOVED: [(&str, &[&str]); 10] = [
        ("backup", &["admin::backup"]),
        ("binaries", &["storage::binaries"]),
        ("cli", &["admin::doctor"]),
        (
            "http",
            &["api", "service", "auth::audit", "tasks::callbacks"],
        ),
        ("import", &["admin::import"]),
        ("login", &["auth"]),
        ("observe", &["storage::logs"]),
        ("run", &["app", "tasks", "engine::files"]),
        ("store", &["storage::metadata"]),
        ("tls", &["net::tls"]),
    ];
    let mut directives = Vec::new();
    for directive in filter.split(',') {
        for (old, places) in MOVED {
            let rest = directive.trim().strip_prefix(&format!("doyen::{old}"));
            let rest = rest.filter(|rest| !rest.starts_with(char::is_alphanumeric));
            let moved = |place| Some(format!("doyen::{place}{}", rest?));
            directives.extend(places.iter().filter_map(moved));
        }
        directives.push(directive.to_owned());
    }
    directives.join(",")
}

#[cfg(all(test, feature = "server"))]
mod tests {
    #[test]
    fn a_log_filter_follows_a_module_that_has_moved() {
        assert_eq!(
            super::log_filter("info,doyen::store::zookeeper=debug,doyen::client=warn"),
            "info,doyen::storage::metadata::zookeeper=debug,doyen::store::zookeeper=debug,doyen::client=warn"
        );
    }
}
