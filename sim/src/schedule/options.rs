//! The options of requests, servers and faults, such as the settings of a new context. They are kept
//! in [`Ask::rest`], [`Server::rest`] and [`Fault::rest`].

use super::model::{Act, Ask, At, Fault, FaultKind, Request, Rest, Schedule, Server};
use doyen_core::jobs::application::is_cluster_mode;
use doyen_core::jobs::budget::Budget;
use doyen_core::records::restart::{RestartPolicy, RestartWhen};
use doyen_core::records::spare::{FIT_SETTING, Pool};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::time::Duration;

pub(crate) const SETTINGS: &str = "settings";
pub(crate) const RESTART: &str = "restart";
pub(crate) const LEASE: &str = "lease";
/// A part of the format: it does not follow the default of servers.
const UNSTATED_LEASE_MS: u64 = 60_000;
pub(crate) const MAX_RESTARTS: &str = "max-restarts";
pub(crate) const SUPERVISE: &str = "supervise";
pub(crate) const FORCE: &str = "force";
pub(crate) const PINNED: &str = "pinned";
pub(crate) const CALLBACK: &str = "callback";
pub(crate) const BINARY: &str = "binary";
pub(crate) const USER: &str = "user";
pub(crate) const MACHINE: &str = "machine";
pub(crate) const SHARES_DATA: &str = "shares-data";
pub(crate) const MAIN_PROCESS: &str = "main-process";
pub(crate) const SPARES: &str = "spares";
pub(crate) const FIT: &str = "fit";
pub(crate) const DRIVER_ACCESS: &str = "driver-access";
pub(crate) const BUDGET: &str = "budget";
pub(crate) const ABUSE: &str = "abuse";
pub(crate) const ROWS: &str = "rows";
pub(crate) const BACKGROUND: &str = "background";
pub(crate) const CONTEXTS: &str = "contexts";
pub(crate) const SEARCH_INTERVAL: &str = "lost-driver-search-interval";
pub(crate) const SERVER_OPTIONS: [&str; 8] = [
    BUDGET,
    DRIVER_ACCESS,
    MACHINE,
    SHARES_DATA,
    MAIN_PROCESS,
    SPARES,
    CONTEXTS,
    SEARCH_INTERVAL,
];
/// The name of a server's one pool of spares.
pub(crate) const POOL_NAME: &str = "p";

/// Simulated servers give a callback up after this many attempts.
pub(crate) const CALLBACK_ATTEMPTS: u32 = 3;

/// An option with an invalid value, and what was expected.
pub(crate) type InvalidOption = (&'static str, String);

/// The container that a server runs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Container {
    /// The containers of one machine have its kernel and its name, and see only their own processes.
    pub(crate) machine: String,
    /// It has one data folder with the other containers of its machine that say so.
    pub(crate) shares_data: bool,
    /// It ends when its server exits, with all its processes.
    pub(crate) ends_with_server: bool,
}

/// The option `driver-access` of a server.
#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum DriverAccess {
    Direct,
    Servers,
}

/// How the code of a context misuses the credentials of its attempts.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Abuse {
    /// It tries to read and change what is not its own.
    Trespass,
    /// It reads its own records without restraint.
    Flood,
}

impl Abuse {
    /// The ids of forged transactions begin so.
    pub(crate) const TRANSACTION_PREFIX: &str = "forged-";
}

/// The option `spares` of a server.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct PoolOption {
    size: u32,
    fit: String,
    max_age: Option<At>,
    #[serde(default)]
    settings: Map<String, Value>,
}

/// A fit has the length of a digest, so that recordings keep its size.
fn fit_digest(word: &str) -> String {
    format!("{word:-<32}")
}

impl Server {
    /// Whether the drivers that it launches reach the store through servers.
    pub(crate) fn relays_drivers(&self) -> Result<bool, InvalidOption> {
        Ok(option(&self.rest, DRIVER_ACCESS)? == Some(DriverAccess::Servers))
    }

    /// The contexts that its configuration names.
    pub(crate) fn contexts(&self) -> Result<Vec<String>, InvalidOption> {
        Ok(option(&self.rest, CONTEXTS)?.unwrap_or_default())
    }

    /// The pause between its searches for lost drivers; `None` if it makes none.
    pub(crate) fn search_interval(&self) -> Result<Option<Duration>, InvalidOption> {
        match option::<At>(&self.rest, SEARCH_INTERVAL)? {
            Some(interval) if interval < At::from_secs(1) => {
                Err((SEARCH_INTERVAL, "expected at least 1s".to_owned()))
            }
            interval => Ok(interval.map(|interval| interval.duration())),
        }
    }

    /// Its budget for the metadata store.
    pub(crate) fn budget(&self) -> Result<Option<Budget>, InvalidOption> {
        Ok(option(&self.rest, BUDGET)?.map(Budget))
    }

    /// Its pool of warm spares.
    pub(crate) fn pool(&self) -> Result<Option<Pool>, InvalidOption> {
        let pool: Option<PoolOption> = option(&self.rest, SPARES)?;
        Ok(pool.map(|pool| Pool {
            name: POOL_NAME.to_owned(),
            size: pool.size,
            max_age: (pool.max_age).map_or(Duration::from_secs(3_600), |age| age.duration()),
            fit: fit_digest(&pool.fit),
            settings: Value::Object(pool.settings).to_string(),
        }))
    }

    /// `None` if it has a machine of its own.
    pub(crate) fn container(&self) -> Result<Option<Container>, InvalidOption> {
        let shares_data: Option<bool> = option(&self.rest, SHARES_DATA)?;
        let ends_with_server: Option<bool> = option(&self.rest, MAIN_PROCESS)?;
        match (option(&self.rest, MACHINE)?, shares_data, ends_with_server) {
            (Some(machine), ..) => Ok(Some(Container {
                machine,
                shares_data: shares_data.unwrap_or_default(),
                ends_with_server: ends_with_server.unwrap_or_default(),
            })),
            (None, None, None) => Ok(None),
            (None, Some(_), _) => Err((SHARES_DATA, "needs `machine`".to_owned())),
            (None, None, Some(_)) => Err((MAIN_PROCESS, "needs `machine`".to_owned())),
        }
    }
}

impl Fault {
    /// The options that its kind has.
    pub(crate) const fn option_names(&self) -> &'static [&'static str] {
        match self.kind {
            FaultKind::AtAct { .. } => &[BACKGROUND],
            _ => &[],
        }
    }

    /// Whether it is a crash point that counts the operations of background tasks.
    pub(crate) fn is_in_background(&self) -> Result<bool, InvalidOption> {
        let FaultKind::AtAct { act, .. } = self.kind else {
            return Ok(false);
        };
        match option(&self.rest, BACKGROUND)? {
            Some(true) if act == Act::Send => {
                let what =
                    "tasks send no messages: it needs the operation `commit`, `read` or `effect`";
                Err((BACKGROUND, what.to_owned()))
            }
            is_set => Ok(is_set.unwrap_or_default()),
        }
    }
}

impl Schedule {
    pub(crate) fn server(&self, name: &str) -> Option<&Server> {
        self.servers.iter().find(|server| server.name == name)
    }

    /// How the contexts of this name misuse their credentials.
    pub(crate) fn abuse_in(&self, name: &str) -> Option<Abuse> {
        self.workload.iter().find_map(|ask| match &ask.what {
            Request::CreateContext { context } if context == name => ask.option(ABUSE).ok()?,
            _ => None,
        })
    }

    /// Whether a context needs a cluster manager.
    pub(crate) fn uses_manager(&self) -> bool {
        let with_settings = self
            .workload
            .iter()
            .filter(|ask| ask.rest.contains_key(SETTINGS));
        let mut settings = with_settings.filter_map(|ask| ask.context_settings().ok());
        settings.any(|settings| has_executors(&settings))
    }

    /// Whether a server has a budget for the metadata store.
    pub(crate) fn has_budget(&self) -> bool {
        self.servers
            .iter()
            .any(|server| server.rest.contains_key(BUDGET))
    }

    /// Whether a request or a budget needs the binary store.
    pub(crate) fn uses_objects(&self) -> bool {
        self.has_budget()
            || (self.workload.iter()).any(|ask| {
                ask.what.is_of_catalog()
                    || ask.rest.contains_key(BINARY)
                    || ask.rest.contains_key(ROWS)
            })
    }
}

/// Whether a context with these settings (JSON) gets executors from the cluster manager.
pub(crate) fn has_executors(settings: &str) -> bool {
    let parsed: Value = settings.parse().unwrap_or_default();
    let master = parsed
        .get("spark.master")
        .or(parsed.pointer("/spark/master"));
    master.is_some() || is_cluster_mode(settings)
}

/// How long each driver of a context with these settings (JSON) compiles before its engine starts.
pub(crate) fn compile_time(settings: &str) -> Option<Duration> {
    let parsed: Value = settings.parse().ok()?;
    parsed["compile-seconds"].as_u64().map(Duration::from_secs)
}

fn option<T: DeserializeOwned>(
    rest: &Rest,
    name: &'static str,
) -> Result<Option<T>, InvalidOption> {
    let read = rest
        .get(name)
        .cloned()
        .map(toml::Value::try_into)
        .transpose();
    read.map_err(|error: toml::de::Error| (name, error.message().to_owned()))
}

impl Ask {
    /// The options that its kind of request has.
    pub(crate) const fn option_names(&self) -> &'static [&'static str] {
        match self.what {
            Request::CreateContext { .. } => &[
                SETTINGS,
                RESTART,
                LEASE,
                MAX_RESTARTS,
                BINARY,
                USER,
                FIT,
                ABUSE,
            ],
            Request::Submit { adhoc: true, .. } => &[
                SETTINGS,
                RESTART,
                LEASE,
                MAX_RESTARTS,
                CALLBACK,
                SUPERVISE,
                ROWS,
                BINARY,
                USER,
                FIT,
            ],
            Request::DeleteContext { .. } => &[FORCE, PINNED],
            Request::Submit { .. } => &[PINNED, CALLBACK, ROWS, BINARY, USER, SUPERVISE],
            Request::UploadBinary { .. }
            | Request::DeleteBinary { .. }
            | Request::DeleteDataFile { .. }
            | Request::UploadApplicationFile { .. }
            | Request::Grant { .. }
            | Request::HandOver { .. }
            | Request::ResetContexts { .. }
            | Request::UploadData { .. } => &[USER],
            Request::CreateBatch { .. } | Request::CreateSession { .. } => &[USER, FIT],
            _ => &[],
        }
    }

    /// The restart policy of the context that it creates.
    pub(crate) fn restart_policy(&self) -> Result<Option<RestartPolicy>, InvalidOption> {
        let (lease, max) = (self.lease()?, self.option(MAX_RESTARTS)?);
        let Some(when) = self.option::<RestartWhen>(RESTART)? else {
            return match (lease, max) {
                (None, None) => self.supervision(),
                (Some(_), _) => Err((LEASE, "needs `restart`".to_owned())),
                (None, Some(_)) => Err((MAX_RESTARTS, "needs `restart`".to_owned())),
            };
        };
        let mut policy = RestartPolicy::new(when);
        policy.lease_ms = UNSTATED_LEASE_MS;
        policy.max_restarts = max.or(policy.max_restarts);
        if let Some(lease) = lease {
            policy.lease_ms = lease.0 / 1_000;
            if policy.lease() != lease.duration() {
                return Err((LEASE, "expected a time from 10s to 3600s".to_owned()));
            }
        }
        Ok(Some(policy))
    }

    /// The lease that it states: a time, or `default` for that of a server.
    fn lease(&self) -> Result<Option<At>, InvalidOption> {
        if self.rest.get(LEASE).and_then(|lease| lease.as_str()) == Some("default") {
            let lease = RestartPolicy::new(RestartWhen::OnFailure).lease();
            return Ok(Some(At::from_secs(lease.as_secs())));
        }
        self.option(LEASE)
    }

    /// If its job is a supervised application: its policy.
    pub(crate) fn supervision(&self) -> Result<Option<RestartPolicy>, InvalidOption> {
        let Some(max) = self.option(SUPERVISE)? else {
            return Ok(None);
        };
        if [RESTART, ROWS, BINARY]
            .iter()
            .any(|name| self.rest.contains_key(*name))
            || !matches!(
                self.what,
                Request::Submit {
                    sync: false,
                    invalid: false,
                    ..
                }
            )
        {
            let others = "excludes `restart`, `rows`, `binary`, `sync` and `invalid`";
            return Err((SUPERVISE, others.to_owned()));
        }
        let mut policy = RestartPolicy::new(RestartWhen::OnFailure);
        policy.lease_ms = UNSTATED_LEASE_MS;
        policy.max_restarts = Some(max);
        Ok(Some(policy))
    }

    /// The settings of the context that it creates, as a server hands them to core.
    pub(crate) fn context_settings(&self) -> Result<String, InvalidOption> {
        let mut settings: Map<String, Value> = self.option(SETTINGS)?.unwrap_or_default();
        if let Some(policy) = self.restart_policy()? {
            settings.insert(RestartPolicy::SETTING.to_owned(), serde_json::json!(policy));
        }
        if self.supervision()?.is_some() {
            settings.insert("doyen.engine".to_owned(), "application".into());
        }
        if let Some(fit) = self.option::<String>(FIT)? {
            settings.insert(FIT_SETTING.to_owned(), fit_digest(&fit).into());
        }
        Ok(Value::Object(settings).to_string())
    }

    /// Whether it deletes a context without waiting for its driver.
    pub(crate) fn is_forced(&self) -> Result<bool, InvalidOption> {
        Ok(self.option(FORCE)?.unwrap_or_default())
    }

    /// Whether its client may use only the context that has the name when it asks.
    pub(crate) fn is_pinned(&self) -> Result<bool, InvalidOption> {
        Ok(self.option(PINNED)?.unwrap_or_default())
    }

    /// If its job has a callback: how many requests the receiver answers with an error.
    pub(crate) fn callback(&self) -> Result<Option<u32>, InvalidOption> {
        self.option(CALLBACK)
    }

    /// The binary in the class path of its job or context.
    pub(crate) fn binary(&self) -> Result<Option<String>, InvalidOption> {
        self.option(BINARY)
    }

    /// If its job is an SQL query: in how many pieces it stores its rows.
    pub(crate) fn rows(&self) -> Result<Option<u8>, InvalidOption> {
        self.option(ROWS)
    }

    /// Its sender, who owns what it creates.
    pub(crate) fn user(&self) -> String {
        let user = self.option(USER).ok().flatten();
        user.unwrap_or_else(|| super::users::ANONYMOUS.to_owned())
    }

    /// # Errors
    /// The first option with an invalid value.
    pub(crate) fn check_options(&self) -> Result<(), InvalidOption> {
        self.context_settings()?;
        self.is_forced()?;
        self.callback()?;
        self.binary()?;
        self.rows()?;
        self.option::<Abuse>(ABUSE)?;
        self.option::<String>(USER)?;
        self.is_pinned().map(drop)
    }

    fn option<T: DeserializeOwned>(&self, name: &'static str) -> Result<Option<T>, InvalidOption> {
        match self.option_names().contains(&name) {
            true => option(&self.rest, name),
            false => Ok(None),
        }
    }
}
