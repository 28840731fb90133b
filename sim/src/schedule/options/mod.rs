//! The options of requests, servers and faults, such as the settings of a new context.
//!
//! Released structs get no new fields, so options are stored in their `rest` maps. Only this module
//! knows the keys. A run converts its schedule once, into a [`TypedSchedule`].

mod request;
mod server;

pub(crate) use request::{
    Abuse, CALLBACK_ATTEMPTS, REFUSAL_PERCENT, RequestOptions, StatedLease, compile_time,
    has_executors, refusal_percent,
};
pub(crate) use server::{Container, DriverAccess, POOL_NAME, PoolOption, ServerOptions};

use super::model::{Fault, FaultKind, OperationKind, Request, Schedule, ScheduledRequest, Server};
use std::ops::Deref;

/// An option with an invalid value, and what was expected.
pub(crate) type InvalidOption = (&'static str, String);

/// Declares the options of a released struct, and the conversions from and to its `rest`. Each option
/// has a key, and a pattern for the owners that take it; for other owners its key is unknown.
macro_rules! options {
    ($name:ident of $owner:ident $(by $kind:ident)? {
        $($(#[$doc:meta])* $field:ident: $type:ty = $key:literal for $takes:pat,)+
    }) => {
        #[derive(Clone, Debug, Default)]
        pub(crate) struct $name {
            $($(#[$doc])* pub(crate) $field: Option<$type>,)+
        }

        impl $owner {
            /// Whether the option with this key applies to it.
            pub(crate) fn takes(&self, key: &str) -> bool {
                matches!((key, &self$(.$kind)?), $(($key, $takes))|+)
            }

            /// Its options. Those of a wrong type are omitted; `check_options` reports them.
            pub(crate) fn options(&self) -> $name {
                $name { $($field: self.option($key).unwrap_or_default(),)+ }
            }

            /// Adds or replaces options. Those that do not apply to it are ignored.
            pub(crate) fn set_options(&mut self, set: impl FnOnce(&mut $name)) {
                let mut options = $name::default();
                set(&mut options);
                $(if let Some(value) = options.$field.filter(|_| self.takes($key)) {
                    let value = toml::Value::try_from(value).expect("options are TOML values");
                    self.rest.insert($key.to_owned(), value);
                })+
            }

            fn typed_options(&self) -> Result<$name, InvalidOption> {
                Ok($name { $($field: self.option($key)?,)+ })
            }

            fn option<T: serde::de::DeserializeOwned>(
                &self,
                key: &'static str,
            ) -> Result<Option<T>, InvalidOption> {
                let value = self.rest.get(key).filter(|_| self.takes(key));
                let typed = value.cloned().map(toml::Value::try_into).transpose();
                typed.map_err(|error: toml::de::Error| (key, error.message().to_owned()))
            }
        }
    };
}
use options;

options!(FaultOptions of Fault by kind {
    /// Count the operations of the process's background tasks instead of those of its state
    /// machine. `run --sweep` does not try these.
    background: bool = "background" for FaultKind::AtAct { .. },
    /// The store is like PostgreSQL: each process detects the loss when it next reaches the store,
    /// and exits. The restarted servers repair the site without the operator; a crash point with
    /// `background` hits the steps of that repair.
    detected: bool = "detected" for FaultKind::StoreRollback { .. },
});

impl FaultOptions {
    pub(crate) fn is_in_background(&self) -> bool {
        self.background == Some(true)
    }

    pub(crate) fn is_detected(&self) -> bool {
        self.detected == Some(true)
    }
}

impl Fault {
    pub(crate) fn check_options(&self) -> Result<(), InvalidOption> {
        let sends = matches!(
            self.kind,
            FaultKind::AtAct {
                act: OperationKind::Send,
                ..
            }
        );
        if self.typed_options()?.is_in_background() && sends {
            let what =
                "tasks send no messages: it needs the operation `commit`, `read` or `effect`";
            return Err(("background", what.to_owned()));
        }
        Ok(())
    }
}

/// A schedule with the options of its servers, requests and faults, in their order.
pub(crate) struct TypedSchedule {
    schedule: Schedule,
    pub(crate) server_options: Vec<ServerOptions>,
    pub(crate) request_options: Vec<RequestOptions>,
    pub(crate) fault_options: Vec<FaultOptions>,
}

impl TypedSchedule {
    pub(crate) fn new(schedule: &Schedule) -> Self {
        Self {
            schedule: schedule.clone(),
            server_options: schedule.servers.iter().map(Server::options).collect(),
            request_options: schedule
                .workload
                .iter()
                .map(ScheduledRequest::options)
                .collect(),
            fault_options: schedule.faults.iter().map(Fault::options).collect(),
        }
    }

    pub(crate) fn server(&self, name: &str) -> Option<&ServerOptions> {
        let index = self.servers.iter().position(|server| server.name == name)?;
        self.server_options.get(index)
    }

    /// How the contexts of this name misuse their credentials.
    pub(crate) fn abuse_in(&self, name: &str) -> Option<Abuse> {
        self.requests()
            .find_map(|(request, options)| match &request.what {
                Request::CreateContext { context } if context == name => options.abuse,
                _ => None,
            })
    }

    /// Whether a context needs a cluster manager.
    pub(crate) fn uses_manager(&self) -> bool {
        self.request_options
            .iter()
            .any(RequestOptions::uses_manager)
    }

    /// Whether a server has a budget for the metadata store.
    pub(crate) fn has_budget(&self) -> bool {
        self.server_options
            .iter()
            .any(|server| server.budget.is_some())
    }

    pub(crate) fn has_callbacks(&self) -> bool {
        self.request_options
            .iter()
            .any(|request| request.callback.is_some())
    }

    /// Whether a request or a budget needs the binary store.
    pub(crate) fn uses_objects(&self) -> bool {
        self.has_budget()
            || self.requests().any(|(request, options)| {
                request.what.is_of_catalog() || options.binary.is_some() || options.rows.is_some()
            })
    }

    fn requests(&self) -> impl Iterator<Item = (&ScheduledRequest, &RequestOptions)> {
        self.workload.iter().zip(&self.request_options)
    }
}

impl Deref for TypedSchedule {
    type Target = Schedule;

    fn deref(&self) -> &Schedule {
        &self.schedule
    }
}

/// Pads a fit to the length of a digest, so that recordings keep its size.
fn fit_digest(word: &str) -> String {
    format!("{word:-<32}")
}

/// Settings of a context in the form that core takes.
fn json_of(settings: toml::Table) -> serde_json::Map<String, serde_json::Value> {
    settings.try_into().unwrap_or_default()
}
