//! Released paths of items that have moved, and released forms of those that have changed.
//! The program uses none of them.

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
        pub use crate::compat::gateway::{Gateway, Http, router};
        pub use doyen_api::{HttpSettings, ParseBody, Peer, ServeLimits, serve, serve_with};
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

/// The released trait `Gateway`, with a method for each form of request, and the items that name it.
#[cfg(feature = "server")]
mod gateway {
    use async_trait::async_trait;
    use doyen_api::{GatewayRequest, HttpSettings};
    use doyen_core::identity::{ContextId, JobId};
    use doyen_core::input::{NewCall, NewJob};
    use doyen_core::output::Answer;
    use doyen_core::process::ClusterView;
    use doyen_core::records::context::ContextRecord;
    use doyen_core::records::quota::Account;
    use doyen_core::records::spare::Pool;
    use doyen_runtime::store::{BinaryDao, MetaDataDao};
    use std::sync::Arc;

    /// Hands requests to core and waits for its answers. Dropping a future means that the client is
    /// gone; what was asked goes on.
    #[async_trait]
    pub trait Gateway: Send + Sync + 'static {
        /// A call that changes contexts (rule C1).
        async fn call(&self, call: NewCall) -> Answer;

        /// A job (rule J1).
        async fn submit(&self, job: NewJob) -> Answer;

        /// A deletion that may reach only the pinned context (rule C7). By default the pin is ignored.
        async fn call_pinned(&self, call: NewCall, _pin: Option<ContextId>) -> Answer {
            self.call(call).await
        }

        /// A job that may run only in the pinned context (rule C7). By default the pin is ignored.
        async fn submit_pinned(&self, job: NewJob, _pin: Option<ContextId>) -> Answer {
            self.submit(job).await
        }

        /// A creation that must fit the account's quotas (rule Q1). By default it is refused.
        async fn call_charged(&self, _call: NewCall, _account: Account) -> Answer {
            no_quotas()
        }

        /// A job that must fit the account's quotas (rule Q1). By default it is refused.
        async fn submit_charged(
            &self,
            _job: NewJob,
            _pin: Option<ContextId>,
            _to: Account,
        ) -> Answer {
            no_quotas()
        }

        /// The end of a job.
        async fn kill(&self, job: JobId) -> Answer;

        /// The same by a user, whom the job records. By default the user is ignored.
        async fn kill_as(&self, job: JobId, _user: String) -> Answer {
            self.kill(job).await
        }

        /// What the process knows of the cluster; cheap.
        fn view(&self) -> Arc<ClusterView>;

        /// Leave the cluster gracefully and stop (rule S3).
        fn leave(&self);

        /// Gives core this server's pools of warm spares (rule P1). By default they are ignored.
        #[doc(hidden)]
        async fn keep_pools(&self, _pools: Vec<Pool>) {}

        /// In cluster mode, what the start of a context's driver waits for, as a noun phrase.
        async fn waiting_for(&self, _context: &ContextRecord) -> Option<String> {
            None
        }
    }

    fn no_quotas() -> Answer {
        let reason = "its gateway cannot check quotas".to_owned();
        Answer::NotReady { reason }
    }

    /// The parts of the HTTP interface.
    pub struct Http {
        /// Where writes of contexts and jobs go, and what knows the cluster.
        pub gateway: Arc<dyn Gateway>,
        /// Where records are read.
        pub metadata: Arc<dyn MetaDataDao>,
        /// The store of binaries and large payloads.
        pub binaries: Arc<dyn BinaryDao>,
        /// Limits, timeouts and defaults.
        pub settings: HttpSettings,
    }

    /// The HTTP service: spark-jobserver's routes, and `/livez`, `/readyz`, `/cluster`.
    pub fn router(http: Http) -> axum::Router {
        let http = doyen_api::Http {
            gateway: Arc::new(Adapter(http.gateway)),
            metadata: http.metadata,
            binaries: http.binaries,
            settings: http.settings,
        };
        doyen_api::router_with(http, Default::default(), Default::default())
    }

    struct Adapter(Arc<dyn Gateway>);

    #[async_trait]
    impl doyen_api::Gateway for Adapter {
        async fn send(&self, request: GatewayRequest) -> Answer {
            match request {
                GatewayRequest::CreateContext { call, account } => match account {
                    Some(account) => self.0.call_charged(call, account).await,
                    None => self.0.call(call).await,
                },
                GatewayRequest::DeleteContext { call, pin } => self.0.call_pinned(call, pin).await,
                GatewayRequest::SubmitJob { job, pin, account } => match account {
                    Some(account) => self.0.submit_charged(*job, pin, account).await,
                    None => self.0.submit_pinned(*job, pin).await,
                },
                GatewayRequest::KillJob { job, user } => self.0.kill_as(job, user).await,
            }
        }

        fn view(&self) -> Arc<ClusterView> {
            self.0.view()
        }

        fn leave(&self) {
            self.0.leave();
        }

        async fn keep_pools(&self, pools: Vec<Pool>) {
            self.0.keep_pools(pools).await;
        }

        async fn waiting_for(&self, context: &ContextRecord) -> Option<String> {
            self.0.waiting_for(context).await
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;
        use doyen_api::Gateway as _;
        use doyen_core::identity::CallId;
        use doyen_core::records::call::DeletionMode;
        use doyen_core::records::job::Payload;
        use std::time::Duration;

        /// Written for release 0.3, which has pins and no quotas. It answers with what it was sent.
        struct Echo;

        fn echo(text: &str) -> Answer {
            Answer::NotReady {
                reason: text.to_owned(),
            }
        }

        #[async_trait]
        impl Gateway for Echo {
            async fn call(&self, _: NewCall) -> Answer {
                echo("call")
            }

            async fn submit(&self, _: NewJob) -> Answer {
                echo("submit")
            }

            async fn call_pinned(&self, _: NewCall, pin: Option<ContextId>) -> Answer {
                echo(&format!("call in {}", pin.unwrap()))
            }

            async fn submit_pinned(&self, _: NewJob, pin: Option<ContextId>) -> Answer {
                echo(&format!("submit in {}", pin.unwrap()))
            }

            async fn kill(&self, job: JobId) -> Answer {
                echo(&format!("kill {job}"))
            }

            fn view(&self) -> Arc<ClusterView> {
                unreachable!("no request reads the view")
            }

            fn leave(&self) {}
        }

        #[tokio::test]
        async fn adapter_keeps_pins_and_quotas() {
            let wait = Duration::ZERO;
            let call =
                NewCall::delete_context(CallId::new("1"), "ann", "etl", DeletionMode::Forced, wait);
            let job = Box::new(NewJob {
                id: JobId::new("j"),
                context_name: "etl".into(),
                adhoc: None,
                main_class: "Main".into(),
                class_path: Vec::new(),
                config: Payload::Inline("{}".into()),
                sync: false,
                user: "ann".into(),
                key: None,
                wait,
            });
            let pin = Some(ContextId::new("c"));
            let account = Some(Account {
                user: "ann".into(),
                quotas: Vec::new(),
            });
            let create = |account| GatewayRequest::CreateContext {
                call: call.clone(),
                account,
            };
            let delete = GatewayRequest::DeleteContext {
                call: call.clone(),
                pin: pin.clone(),
            };
            let submit = |account| GatewayRequest::SubmitJob {
                job: job.clone(),
                pin: pin.clone(),
                account,
            };
            let kill = GatewayRequest::KillJob {
                job: job.id.clone(),
                user: "ann".into(),
            };
            for (request, answer) in [
                (create(None), echo("call")),
                (create(account.clone()), no_quotas()),
                (delete, echo("call in c")),
                (submit(None), echo("submit in c")),
                (submit(account), no_quotas()),
                (kill, echo("kill j")),
            ] {
                assert_eq!(Adapter(Arc::new(Echo)).send(request).await, answer);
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
    fn log_filter_follows_moved_module() {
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
