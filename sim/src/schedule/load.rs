//! The capacity of a schedule's store, and the clients that keep sending. They are kept in
//! [`Schedule::rest`].

use super::check::{InvalidValue, wrong};
use super::model::{At, Request, Schedule};
use super::path::Path;
use super::tagged::is_default;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Limits the store's throughput: `{ request = "4ms", record = "50us" }`. By default it has no
/// limit.
pub(crate) const CAPACITY: &str = "store-capacity";
/// A list of loads: clients that keep sending. It needs `store-capacity`.
pub(crate) const LOAD: &str = "load";
/// The maximum number of requests of all loads together, including retries.
const REQUESTS_MAX: u64 = 500_000;

/// The cost of store operations. The store serves one at a time, in order of arrival. An operation
/// has its cost also if its sender has timed out, or sent it during a silent `store-unavailable`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Capacity {
    /// The time for each read and each commit.
    pub(crate) request: At,
    /// The additional time for each of its records.
    #[serde(default)]
    pub(crate) record: At,
}

/// A load is a stream of one user's requests, sent at random times to any ready server, whatever
/// the responses are. Only these requests pass through a server's admission control.
/// `tests/corpus/load-a-flood-beside-a-modest-user.toml` is an example.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Load {
    /// When the load begins. The cluster must have formed by then.
    pub(crate) at: At,
    /// When it ends, at `phases.heal` or before.
    pub(crate) until: At,
    /// The user who sends the requests.
    pub(crate) user: String,
    /// `submit` (a synchronous job of 5 ms), `create-context`, `delete-context` or `read-context`.
    pub(crate) ask: LoadRequest,
    /// The context that the requests name.
    pub(crate) context: String,
    /// New requests per second. All loads together may send at most 500,000.
    pub(crate) rate: u32,
    /// How long a client waits for a response before it disconnects.
    pub(crate) timeout: At,
    /// How often a client repeats a request that was not served, each time after 100 ms. Default:
    /// 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) retries: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LoadRequest {
    /// A short synchronous job.
    Submit,
    CreateContext,
    DeleteContext,
    ReadContext,
}

impl Capacity {
    /// The requests per second that a site with this store must serve. Each may cost twelve store
    /// operations of three records.
    pub(crate) fn promised_rate(self) -> u64 {
        1_000_000 / (12 * (self.request.0 + 3 * self.record.0)).max(1)
    }
}

impl Load {
    /// The load's request with this number.
    pub(crate) fn request(&self, number: u64) -> Request {
        let context = self.context.clone();
        match self.ask {
            LoadRequest::Submit => Request::Submit {
                context,
                job: format!("load-{number}"),
                lasts: At::from_millis(5),
                sync: true,
                fails: false,
                invalid: false,
                adhoc: false,
            },
            LoadRequest::CreateContext => Request::CreateContext { context },
            LoadRequest::DeleteContext => Request::DeleteContext { context },
            LoadRequest::ReadContext => Request::ReadContext { context },
        }
    }
}

impl Schedule {
    /// `None` for a store without a limit.
    pub(crate) fn capacity(&self) -> Option<Capacity> {
        self.section(CAPACITY).ok().flatten()
    }

    pub(crate) fn loads(&self) -> Vec<Load> {
        self.section(LOAD).ok().flatten().unwrap_or_default()
    }

    pub(super) fn section<T: DeserializeOwned>(
        &self,
        key: &str,
    ) -> Result<Option<T>, InvalidValue> {
        let value = self.rest.get(key).cloned().map(toml::Value::try_into);
        value.transpose().map_err(|error| InvalidValue {
            path: Path::key(key),
            what: error.message().to_owned(),
        })
    }
}

pub(super) fn check(schedule: &Schedule) -> Result<(), InvalidValue> {
    let capacity: Option<Capacity> = schedule.section(CAPACITY)?;
    if capacity.is_some_and(|cost| cost.request.max(cost.record) > At::from_secs(1)) {
        return wrong(Path::key(CAPACITY), "expected times of at most 1s");
    }
    let loads: Vec<Load> = schedule.section(LOAD)?.unwrap_or_default();
    let mut requests = 0_u64;
    for (index, load) in loads.iter().enumerate() {
        let path = |key| Path::element(LOAD, index, key);
        if capacity.is_none() {
            return wrong(Path::key(LOAD), format!("needs `{CAPACITY}`"));
        }
        if load.until <= load.at || load.until > schedule.phases.heal {
            let what = "expected a time after `at`, and not after `phases.heal`";
            return wrong(path("until"), what);
        }
        let rate = u64::from(load.rate) * (u64::from(load.retries) + 1);
        let seconds = (load.until.0 - load.at.0).div_ceil(1_000_000);
        requests = requests.saturating_add(rate.saturating_mul(seconds));
        if rate == 0 || requests > REQUESTS_MAX {
            let what = format!("expected 1 to {REQUESTS_MAX} requests in all, with their retries");
            return wrong(path("rate"), what);
        }
    }
    Ok(())
}
