//! Released paths of items that have moved. The program uses none of them.

/// Former modules of the crate's root. Items are listed by name, so that what an inner crate makes
/// public for the crates above it does not reach users.
#[allow(missing_docs, reason = "hidden")]
pub(crate) mod modules {
    pub use support::rotated;
    #[cfg(feature = "server")]
    pub use {crate::app as run, api as http, storage::binaries, support::exit};

    pub mod support {
        #[cfg(feature = "server")]
        pub mod exit {
            pub use doyen_support::exit::{FAILED, START_AGAIN, STOPPED, USAGE};
        }
        pub mod rotated {
            pub use doyen_support::rotated::{RotatedLog, append};
        }
        #[cfg(feature = "server")]
        pub mod text {
            pub use doyen_support::text::{
                cut, error, fail, keyed_table, line, rendered, table, width, wrapped,
            };
        }
    }

    #[cfg(feature = "server")]
    pub mod config {
        pub use doyen_config::{
            BODY_MAX, BinaryKind, BodyError, ConfigArgs, ConfigErrors, DEPTH_MAX, Document, Effect,
            Fault, KeyDoc, Kind, Located, Origin, Problem, Report, Settings, Source, Sources,
            StoreKind, Tree, Typed, duration, key_table, parse_file, parse_untrusted,
        };
        pub mod keys {
            pub use doyen_config::keys::{key_table, nearest, row};
        }
        pub mod report {
            pub use doyen_config::report::{
                Aside, ConfigErrors, Problem, Report, Source, Understood, Unknown,
            };
        }
        pub mod settings {
            pub use doyen_config::settings::{
                BinaryKind, Cluster, Http, Jobs, Settings, StoreKind, inspect,
            };
        }
        pub mod hocon_guard {
            pub use doyen_config::{Document, parse_file, parse_untrusted};
        }
    }

    #[cfg(feature = "server")]
    pub mod engine {
        pub mod attempt {
            pub use doyen_engine::attempt::{kill, verify};
        }
        pub mod driver_launcher {
            pub use doyen_engine::driver_launcher::{
                BinaryFetcher, DriverLauncher, DriverSetup, EngineDefaults, KeeperCommand,
                NotFetched, ResultStore,
            };
        }
        pub mod environment {
            pub use doyen_engine::environment::{ATTEMPT, CHILD, allowed, mark, of_attempt};
        }
        pub mod keeper {
            pub use doyen_engine::keeper::run;
            pub mod protocol {
                pub use doyen_engine::keeper::protocol::{
                    ANSWER_FD, ANSWER_LINE_BYTES_MAX, AnswerChannel, ChildInput, ChildOutput,
                    ChildSpec, Command, Exit, LINE_BYTES_MAX, LOCK_FD, Report, Rung,
                };
            }
        }
        pub mod launcher {
            pub use doyen_engine::launcher::{
                DriverCommand, ServerLauncher, Surroundings, own_session,
            };
        }
        pub mod leftovers {
            pub use doyen_engine::leftovers::{keep_removing, remove_past, standing};
        }
        pub mod lock {
            pub use doyen_engine::lock::{DriverLock, LockState, probe};
        }
        pub mod paths {
            pub use doyen_engine::paths::{DriverFolder, make_private, named, plain_name, tail_of};
        }
        pub mod process_table {
            pub use doyen_engine::process_table::{
                Entry, all, boot_id, descendants_of, host_id, in_container, marked, own_children,
                process_id_of_self, start_time_of, variable_of,
            };
        }
        pub mod settings {
            pub use doyen_jobs::settings::Settings;
        }
        pub mod variables {
            pub use doyen_engine::variables::take;
        }
    }

    #[cfg(feature = "server")]
    pub mod api {
        pub use doyen_api::{
            Gateway, Http, HttpSettings, ParseBody, Peer, ServeLimits, router, serve, serve_with,
        };
    }

    pub mod storage {
        pub use doyen_metadata as metadata;
        #[cfg(feature = "server")]
        pub mod binaries {
            pub mod apart {
                pub use doyen_stores::binaries::apart::Apart;
            }
            pub mod cache {
                pub use doyen_stores::binaries::cache::{BinaryCache, CACHE_BYTES_MAX};
            }
            pub mod checked {
                pub use doyen_stores::binaries::checked::{Checked, hex, name_of};
            }
            pub mod files {
                pub use doyen_stores::binaries::files::FileBinaries;
            }
            pub mod hdfs {
                pub use doyen_stores::binaries::hdfs::{
                    HdfsBinaries, HdfsConfigError, HdfsOptions, ask,
                };
            }
            pub mod postgres {
                pub use doyen_stores::binaries::postgres::PostgresBinaries;
            }
            pub mod s3 {
                pub use doyen_stores::binaries::s3::{S3Binaries, S3Options};
            }
        }
    }
}

/// Former items of `cli`.
#[cfg(feature = "server")]
pub(crate) mod cli {
    pub use super::modules::support::text;
    pub use crate::app::{DriverArgs, KeeperArgs, StoreArgs};
    pub use doyen_config::ConfigArgs;
}

/// A filter of `DOYEN_LOG`, with a directive added for each place that a module has moved to.
#[cfg(feature = "server")]
pub(crate) fn log_filter(filter: &str) -> String {
    // In the order of the moves: a later row also applies to what an earlier one added.
    const MOVED: [(&str, &[&str]); 21] = [
        ("backup", &["doyen::admin::backup"]),
        ("binaries", &["doyen::storage::binaries"]),
        ("cli", &["doyen::admin::doctor"]),
        (
            "http",
            &[
                "doyen::api",
                "doyen::service",
                "doyen::auth::audit",
                "doyen::tasks::callbacks",
            ],
        ),
        ("import", &["doyen::admin::import"]),
        ("login", &["doyen::auth"]),
        ("observe", &["doyen::storage::logs"]),
        (
            "run",
            &["doyen::app", "doyen::tasks", "doyen::engine::files"],
        ),
        ("store", &["doyen::storage::metadata"]),
        ("tls", &["doyen::net::tls"]),
        ("api", &["doyen_api"]),
        ("auth", &["doyen_auth"]),
        ("config", &["doyen_config"]),
        ("engine", &["doyen_engine"]),
        ("net", &["doyen_support::net"]),
        ("service", &["doyen_service"]),
        ("storage", &["doyen_stores", "doyen_metadata"]),
        ("storage::metadata", &["doyen_metadata"]),
        ("support", &["doyen_support"]),
        (
            "tasks",
            &["doyen_service::tasks", "doyen::app::lost_drivers"],
        ),
        ("tasks::lost_drivers", &["doyen::app::lost_drivers"]),
    ];
    let mut directives: Vec<String> = filter.split(',').map(str::to_owned).collect();
    for (old, places) in MOVED {
        let old = format!("doyen::{old}");
        let rests = directives
            .iter()
            .filter_map(|it| it.trim().strip_prefix(&old));
        let rests = rests.filter(|rest| !rest.starts_with(char::is_alphanumeric));
        let moved = rests.flat_map(|rest| places.iter().map(move |place| format!("{place}{rest}")));
        // Of two directives for one target the later counts, so the user's own stay last.
        directives = moved.chain(directives.iter().cloned()).collect();
    }
    directives.join(",")
}

#[cfg(all(test, feature = "server"))]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    #[test]
    fn a_log_filter_follows_a_module_that_has_moved() {
        for (filter, target, level) in [
            (
                "doyen::store::zookeeper=debug",
                "doyen_metadata::zookeeper",
                Level::DEBUG,
            ),
            (
                "doyen::store::zookeeper=debug",
                "doyen_metadata::postgres",
                Level::INFO,
            ),
            (
                "doyen::storage=warn",
                "doyen_metadata::postgres",
                Level::WARN,
            ),
            ("doyen::storage=warn", "doyen_stores::binaries", Level::WARN),
            ("doyen::http=debug", "doyen_auth::audit", Level::DEBUG),
            (
                "doyen::http=debug,doyen_api=warn",
                "doyen_api::rest",
                Level::WARN,
            ),
            (
                "doyen::tasks=debug",
                "doyen_service::tasks::sweep",
                Level::DEBUG,
            ),
            ("doyen::client=warn", "doyen::client", Level::WARN),
            ("doyen=debug", "doyen_engine::keeper", Level::DEBUG),
        ] {
            let targets: Targets = super::log_filter(&format!("info,{filter}"))
                .parse()
                .unwrap();
            let mut levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN].into_iter();
            let most_verbose = levels.find(|level| targets.would_enable(target, level));
            assert_eq!(most_verbose, Some(level), "{filter}: {target}");
        }
    }
}
