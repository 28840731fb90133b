//! The schedule as data. Unknown fields of later versions are kept in `rest`.

use super::coverage_point::CoveragePoint;
use super::{measures, names, tagged};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;

pub use super::crash_point::{CrashAction, Family, OperationKind};
pub use super::fault::{Fault, FaultKind, LaunchFault, ManagerFault, Topology};
pub use super::users::ObjectKind;
pub use super::words::{At, AtError, Target, TargetError};

#[doc(hidden)]
pub use self::{CrashAction as Accident, OperationKind as Act, ScheduledRequest as Ask};

/// The version of the format that this release writes.
pub const FORMAT: u32 = 1;

/// The version of the rules that this release simulates. It rises whenever a change to core, the
/// environment or an oracle may change a schedule's outcome.
pub const RULES: u32 = doyen_core::recording::RULES;

/// Keys that have no field of their own. Unknown ones are kept and written back unchanged.
pub type Rest = toml::Table;

/// The description of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Schedule {
    /// The version of the format: 1. It rises only if an older release would misread a file. A
    /// reader refuses a newer format, and reads all older ones.
    pub format: u32,
    /// The version of the rules under which the schedule was saved. It rises when a change to core,
    /// the environment or an oracle may change an outcome. Under other rules a schedule runs with a
    /// warning that names both versions.
    pub rules: u32,
    /// Its name in reports. In a corpus, the name of its file.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub name: String,
    /// What happens in the run, and why the schedule is kept.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub story: String,
    /// The expected outcome: `"pass"` (the default), `{ violation = "ORACLE" }`, or `{ waiting =
    /// "WHY" }` for a schedule that suites count but do not run.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub expect: Expect,
    /// The names of the planted bugs that it detects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub catches: Vec<String>,
    /// Counters that must rise: `["moved-by-grant"]`. Without `happens` and `never`, a schedule
    /// passes even if its faults miss the moment that they aim at. Only the direct backend checks
    /// the two, because madsim's timing differs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub happens: Vec<CoveragePoint>,
    /// Counters that must stay at zero. `shrink`, `corpus minimise` and `run --sweep` drop
    /// `happens` and `never`, except that `shrink` keeps a `never` that failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub never: Vec<CoveragePoint>,
    /// The seed of the run's random streams. Each purpose and node has its own stream.
    pub seed: u64,
    /// Other seeds for single purposes: `seeds.latency = 9`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub seeds: BTreeMap<String, u64>,
    /// The servers, in the order of the seed list. More than 16 need the setting `members-max`.
    pub servers: Vec<Server>,
    /// The settings of every process: `settings.stable-after = "7s"`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "names::settings")]
    pub settings: BTreeMap<String, Setting>,
    /// The model of the store. Default: `"local"`.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub store: StoreProfile,
    /// When the faults end, and when the run ends.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub phases: Phases,
    /// The client requests, sorted by time.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub workload: Vec<ScheduledRequest>,
    /// The faults, sorted by time.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub faults: Vec<Fault>,
    /// Further sections, and keys that this release does not know.
    #[serde(flatten)]
    pub rest: Rest,
}

impl Schedule {
    /// Whether the schedule waits for a missing feature. Suites count it and do not run it.
    #[must_use]
    pub const fn waits(&self) -> bool {
        matches!(self.expect, Expect::Waiting(_))
    }

    /// Removes `happens`, `never`, `measures` and `baseline`, which need not hold for a changed
    /// schedule.
    pub(crate) fn clear_coverage(&mut self) {
        self.happens.clear();
        self.never.clear();
        self.rest.remove(measures::MEASURES);
        self.rest.remove(measures::BASELINE);
    }
}

/// The expected outcome of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Expect {
    /// No oracle finds a violation.
    #[default]
    Pass,
    /// The oracle of this name finds a violation, for example of a planted bug.
    Violation(String),
    /// The schedule waits for the missing feature that the text names. It is counted and not run.
    Waiting(String),
}

/// One server process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Server {
    /// The name by which faults and requests refer to it, such as `s1`.
    pub name: String,
    /// When it first starts. Default: `0s`.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub start: At,
    /// Its seed nodes. Default: all servers, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seed_list: Vec<String>,
    /// Its own settings, which override the schedule's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "names::settings")]
    pub settings: BTreeMap<String, Setting>,
    /// Options, and keys that this release does not know.
    #[serde(flatten)]
    pub rest: Rest,
}

/// The value of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "expected a time like `20s`, a whole number, `true`, `false` or a strategy's name"
)]
pub enum Setting {
    /// `true` or `false`.
    Switch(bool),
    /// A number.
    Number(u64),
    /// A duration.
    Time(At),
    /// A name, such as that of a strategy.
    Word(String),
}

/// How the store behaves without faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StoreProfile {
    /// Like the embedded store: fast, and every read is atomic.
    #[default]
    Local,
    /// Like ZooKeeper: slower, a commit can fall between the records of one read, and watches
    /// depend on the session.
    Zookeeper,
}

/// The phases of a run: warm-up, faults, heal, converge, final check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Phases {
    /// When all faults end and every stopped server restarts. Default: `30s`.
    pub heal: At,
    /// The latest end of the run. It ends earlier once it has converged. Default: `120s`.
    pub end: At,
    /// Keys that this release does not know.
    #[serde(flatten)]
    pub rest: Rest,
}

impl Default for Phases {
    fn default() -> Self {
        Self {
            heal: At::from_secs(30),
            end: At::from_secs(120),
            rest: Rest::new(),
        }
    }
}

/// A client's request to a server.
#[derive(Clone, Debug, PartialEq)]
pub struct ScheduledRequest {
    /// When the request is sent.
    pub at: At,
    /// The server that gets it, by name or role. A dead server refuses the connection.
    pub of: Target,
    /// The kind of request, which determines its further keys.
    pub what: Request,
    /// Its `Idempotency-Key`, if any.
    pub key: Option<String>,
    /// Options, and keys that this release does not know.
    pub rest: Rest,
}

impl ScheduledRequest {
    /// A request without an idempotency key.
    #[must_use]
    pub fn new(at: At, of: Target, what: Request) -> Self {
        Self {
            at,
            of,
            what,
            key: None,
            rest: Rest::new(),
        }
    }
}

impl Serialize for ScheduledRequest {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut table = self.rest.clone();
        tagged::write("ask", &self.what, &mut table).map_err(serde::ser::Error::custom)?;
        table.insert("at".to_owned(), self.at.to_string().into());
        table.insert("of".to_owned(), self.of.to_string().into());
        if let Some(key) = &self.key {
            table.insert("key".to_owned(), key.clone().into());
        }
        table.serialize(to)
    }
}

impl<'de> Deserialize<'de> for ScheduledRequest {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        tagged::with(from, read_request)
    }
}

fn read_request(mut table: Rest) -> Result<ScheduledRequest, tagged::TableError> {
    let at = tagged::need("at", &mut table)?;
    let of = tagged::need("of", &mut table)?;
    let key = tagged::take("key", &mut table)?;
    let (what, rest) = tagged::read("ask", table)?;
    Ok(ScheduledRequest {
        at,
        of,
        what,
        key,
        rest,
    })
}

/// The kind of a request, with its arguments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", rename_all_fields = "kebab-case")]
pub enum Request {
    /// `POST /contexts/<context>`.
    CreateContext {
        /// The context's name.
        context: String,
    },
    /// `DELETE /contexts/<context>`.
    DeleteContext {
        /// The context's name.
        context: String,
    },
    /// `POST /jobs?context=<context>`.
    Submit {
        /// The context's name.
        context: String,
        /// The job's name in the schedule.
        job: String,
        /// How long the job runs.
        lasts: At,
        /// The client waits for the result.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        sync: bool,
        /// The job ends with an error.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        fails: bool,
        /// The job fails its validation, so its code never runs.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        invalid: bool,
        /// The job gets an ad hoc context, whose name begins with `context`.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        adhoc: bool,
    },
    /// `DELETE /jobs/<id>`, if the job was accepted.
    Kill {
        /// The job's name in the schedule.
        job: String,
    },
    /// `GET /jobs/<id>`, if the job was accepted.
    ReadJob {
        /// The job's name in the schedule.
        job: String,
    },
    /// `GET /contexts/<context>`.
    ReadContext {
        /// The context's name.
        context: String,
    },
    /// `POST /binaries/<binary>`.
    UploadBinary {
        /// The binary's name.
        binary: String,
        /// A number that stands for its content: equal numbers are equal bytes.
        content: u32,
    },
    /// `DELETE /binaries/<binary>`.
    DeleteBinary {
        /// The binary's name.
        binary: String,
    },
    /// `POST /data/<file>`.
    UploadData {
        /// The prefix of the file's name.
        file: String,
    },
    /// `DELETE /data/<name>` of all data files with this prefix.
    DeleteData {
        /// The prefix of their names.
        file: String,
    },
    /// Livy's `POST /batches`.
    CreateBatch {
        /// The batch's name in the schedule.
        batch: String,
        /// Its unique name in Livy, if it has one.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        name: String,
        /// How long the batch runs.
        lasts: At,
        /// The batch ends with an error.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        fails: bool,
    },
    /// Livy's `POST /sessions`.
    CreateSession {
        /// The session's name in the schedule.
        session: String,
        /// Its unique name in Livy, if it has one.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        name: String,
        /// The context to attach to. By default the session gets its own.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        context: String,
        /// The session expires after this time without a request.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        heartbeat_timeout: At,
        /// The session expires after this time without a statement.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        idle_timeout: At,
    },
    /// Livy's `POST /sessions/<id>/statements`, if the session was acknowledged.
    PostStatement {
        /// The session's name in the schedule.
        session: String,
        /// The statement's name in the schedule.
        statement: String,
        /// How long the statement runs.
        lasts: At,
    },
    /// Cancels a statement, if it was acknowledged.
    CancelStatement {
        /// The session's name in the schedule.
        session: String,
        /// The statement's name in the schedule.
        statement: String,
    },
    /// Reads a batch, or a session with its statements, if it was acknowledged.
    ReadLivy {
        /// Its name in the schedule.
        object: String,
    },
    /// Deletes a batch or session, if it was acknowledged.
    DeleteLivy {
        /// Its name in the schedule.
        object: String,
    },
    /// `DELETE /data/<name>` of the user's oldest data file with this prefix.
    DeleteDataFile {
        /// The prefix of its name.
        file: String,
    },
    /// Uploads a file for an application.
    UploadApplicationFile {
        /// A number that stands for its content.
        content: u32,
    },
    /// Grants the right to use an object.
    Grant {
        /// `context`, `binary` or `data-file`.
        object: ObjectKind,
        /// The object's name.
        name: String,
        /// A user, or a role such as `@etl`.
        to: String,
        /// Revoke the right instead.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        revoke: bool,
    },
    /// Transfers an object to another owner.
    HandOver {
        /// `context`, `binary` or `data-file`.
        object: ObjectKind,
        /// The object's name.
        name: String,
        /// A user, or a role such as `@etl`.
        to: String,
    },
    /// `PUT /contexts?reset=reboot`. It waits 18 s for each context.
    ResetContexts {
        /// Send `sync=false`.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        background: bool,
    },
    /// `PUT /cluster/drains/<target>`.
    Drain {
        /// The name of the server to drain.
        #[serde(rename = "target")]
        server: String,
        /// How long running jobs may take. Without it, no context moves.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout: Option<At>,
    },
    /// `DELETE /cluster/drains/<target>`.
    UndoDrain {
        /// The name of the drained server.
        #[serde(rename = "target")]
        server: String,
    },
}

impl Request {
    /// Whether it is a request of Livy's API. Such a request does not reach a server's core process.
    pub(crate) const fn is_of_livy(&self) -> bool {
        matches!(
            self,
            Self::CreateBatch { .. }
                | Self::CreateSession { .. }
                | Self::PostStatement { .. }
                | Self::CancelStatement { .. }
                | Self::ReadLivy { .. }
                | Self::DeleteLivy { .. }
        )
    }

    /// Whether it changes an upload or a grant. Such a request does not reach a server's core process.
    pub(crate) const fn is_of_catalog(&self) -> bool {
        matches!(
            self,
            Self::UploadBinary { .. }
                | Self::DeleteBinary { .. }
                | Self::UploadData { .. }
                | Self::DeleteData { .. }
                | Self::DeleteDataFile { .. }
                | Self::UploadApplicationFile { .. }
                | Self::Grant { .. }
                | Self::HandOver { .. }
        )
    }
}
