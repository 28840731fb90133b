//! The schedule as data. Unknown fields of later versions are kept in `rest`.

use super::coverage_point::CoveragePoint;
use super::{measures, names, tagged};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;

pub use super::crash_point::{Accident, Act, Family};
pub use super::fault::{Fault, FaultKind, LaunchFault, ManagerFault, Topology};
pub use super::users::ObjectKind;
pub use super::words::{At, AtError, Target, TargetError};

/// The version of the format that this release writes.
pub const FORMAT: u32 = 1;

/// The version of the rules that this release simulates: it rises whenever a change of core, world
/// or oracles may change what a schedule leads to.
pub const RULES: u32 = doyen_core::recording::RULES;

/// What a release does not know, kept as it was.
pub type Rest = toml::Table;

/// One run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Schedule {
    /// The version of the format, [`FORMAT`] when written by this release.
    pub format: u32,
    /// The version of the rules under which it was recorded; see [`RULES`].
    pub rules: u32,
    /// A short name, unique in its corpus.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub name: String,
    /// What happens and why it is kept, in sentences.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub story: String,
    /// What a run of it is expected to end with.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub expect: Expect,
    /// The planted bugs that a run of it shows, by name: each is what a rule keeps out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub catches: Vec<String>,
    /// What a run of it in the direct backend must bring about: so its story is no mere claim.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub happens: Vec<CoveragePoint>,
    /// What must not come about in such a run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub never: Vec<CoveragePoint>,
    /// The seed of the run's random streams; each purpose and node has a stream of its own.
    pub seed: u64,
    /// Seeds of single purposes that differ from what `seed` gives, by the purpose's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub seeds: BTreeMap<String, u64>,
    /// The servers, in the order of the seed list.
    pub servers: Vec<Server>,
    /// Settings of every process, `stable-after = "7s"`: the names of core's configuration.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "names::settings")]
    pub settings: BTreeMap<String, Setting>,
    /// How the store behaves when no fault says otherwise.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub store: StoreProfile,
    /// When faults end and how long the run may take after that.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub phases: Phases,
    /// What clients ask, in order of time.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub workload: Vec<Ask>,
    /// What goes wrong, in order of time.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub faults: Vec<Fault>,
    /// What this release does not know.
    #[serde(flatten)]
    pub rest: Rest,
}

impl Schedule {
    /// Whether it waits for what is not built yet: suites count it, and do not run it.
    #[must_use]
    pub const fn waits(&self) -> bool {
        matches!(self.expect, Expect::Waiting(_))
    }

    /// Forgets what a run must bring about, and on which protocol: that belongs to a story which a
    /// changed schedule no longer tells.
    pub(crate) fn forget_deeds(&mut self) {
        self.happens.clear();
        self.never.clear();
        self.rest.remove(measures::MEASURES);
        self.rest.remove(measures::BASELINE);
    }
}

/// What a run is expected to end with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Expect {
    /// Every oracle is content.
    #[default]
    Pass,
    /// This oracle is violated (a planted bug, the canary).
    Violation(String),
    /// Waits for what is not built yet, and says for what: counted, not run.
    Waiting(String),
}

/// One server process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Server {
    /// Its name, `s1`: what faults and clients call it.
    pub name: String,
    /// When it is started first.
    #[serde(default, skip_serializing_if = "tagged::is_default")]
    pub start: At,
    /// Its own seed list; empty for the schedule's servers in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seed_list: Vec<String>,
    /// Settings that differ from the schedule's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "names::settings")]
    pub settings: BTreeMap<String, Setting>,
    /// What this release does not know.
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
    /// Yes or no.
    Switch(bool),
    /// A number.
    Number(u64),
    /// A duration.
    Time(At),
    /// A name, such as that of a strategy.
    Word(String),
}

/// How a store behaves without faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StoreProfile {
    /// The embedded store: quick, every read is current.
    #[default]
    Local,
    /// ZooKeeper: slower; a read of several records is not of one moment, events come with the
    /// session.
    Zookeeper,
}

/// The phases of a run: warm-up, faults, heal, converge, final check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Phases {
    /// When every fault ends and every server that should run is started again.
    pub heal: At,
    /// The end, whether it has converged or not. A run may end earlier, once it has.
    pub end: At,
    /// What this release does not know.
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

/// Something that a client asks of a server.
#[derive(Clone, Debug, PartialEq)]
pub struct Ask {
    /// When it is asked, from the start of the run.
    pub at: At,
    /// Of which server; a server that is dead then is asked all the same and refuses.
    pub of: Target,
    /// The request itself.
    pub what: Request,
    /// With this key of idempotency.
    pub key: Option<String>,
    /// What this release does not know.
    pub rest: Rest,
}

impl Ask {
    /// Asked of a server, without a key.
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

impl Serialize for Ask {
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

impl<'de> Deserialize<'de> for Ask {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        tagged::with(from, read_ask)
    }
}

fn read_ask(mut table: Rest) -> Result<Ask, tagged::Wrong> {
    let at = tagged::need("at", &mut table)?;
    let of = tagged::need("of", &mut table)?;
    let key = tagged::take("key", &mut table)?;
    let (what, rest) = tagged::read("ask", table)?;
    Ok(Ask {
        at,
        of,
        what,
        key,
        rest,
    })
}

/// What a client asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", rename_all_fields = "kebab-case")]
pub enum Request {
    /// `POST /contexts/<context>`.
    CreateContext {
        /// Its name.
        context: String,
    },
    /// `DELETE /contexts/<context>`.
    DeleteContext {
        /// Its name.
        context: String,
    },
    /// `POST /jobs?context=<context>`: a job that lasts so long, then ends as told.
    Submit {
        /// The context's name.
        context: String,
        /// The client's own name of the job.
        job: String,
        /// How long it runs.
        lasts: At,
        /// Wait for the result.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        sync: bool,
        /// It ends with an error.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        fails: bool,
        /// Its validation says no, so that its code never runs.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        invalid: bool,
        /// It gets a context of its own: `POST /jobs` without one. `context` begins its name.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        adhoc: bool,
    },
    /// `DELETE /jobs/<id>` of the job that this name was given to, if it was accepted.
    Kill {
        /// The client's own name of the job.
        job: String,
    },
    /// `GET /jobs/<id>` of the job that this name was given to, if it was accepted.
    ReadJob {
        /// The client's own name of the job.
        job: String,
    },
    /// `GET /contexts/<context>`.
    ReadContext {
        /// The context's name.
        context: String,
    },
    /// `POST /binaries/<binary>`.
    UploadBinary {
        /// Its name.
        binary: String,
        /// Stands for its bytes: equal numbers are one object of the binary store.
        content: u32,
    },
    /// `DELETE /binaries/<binary>`.
    DeleteBinary {
        /// Its name.
        binary: String,
    },
    /// `POST /data/<file>`.
    UploadData {
        /// The prefix of its name.
        file: String,
    },
    /// Deletes the data files that were uploaded under this prefix.
    DeleteData {
        /// The prefix of their names.
        file: String,
    },
    /// Livy's `POST /batches`.
    CreateBatch {
        /// The client's own name of the batch.
        batch: String,
        /// Its unique name in Livy, if it has one.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        name: String,
        /// How long it runs.
        lasts: At,
        /// It ends with an error.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        fails: bool,
    },
    /// Livy's `POST /sessions`.
    CreateSession {
        /// The client's own name of the session.
        session: String,
        /// Its unique name in Livy, if it has one.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        name: String,
        /// The context that it attaches to; without one, it gets its own.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        context: String,
        /// It expires after so long without a request.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        heartbeat_timeout: At,
        /// It expires after so long without a statement.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        idle_timeout: At,
    },
    /// Livy's `POST /sessions/<id>/statements`, if the session was acknowledged.
    PostStatement {
        /// The client's own name of the session.
        session: String,
        /// The client's own name of the statement.
        statement: String,
        /// How long it runs.
        lasts: At,
    },
    /// Cancels a statement, if it was acknowledged.
    CancelStatement {
        /// The client's own name of the session.
        session: String,
        /// The client's own name of the statement.
        statement: String,
    },
    /// Reads a batch, or a session with its statements, if it was acknowledged.
    ReadLivy {
        /// The client's own name of it.
        object: String,
    },
    /// Deletes a batch or session, if it was acknowledged.
    DeleteLivy {
        /// The client's own name of it.
        object: String,
    },
    /// `DELETE /data/<name>` of the user's oldest data file with this prefix.
    DeleteDataFile {
        /// The prefix of its name.
        file: String,
    },
    /// Uploads a file for an application.
    UploadApplicationFile {
        /// Stands for its bytes.
        content: u32,
    },
    /// Gives the right to use an object.
    Grant {
        /// The object's kind.
        object: ObjectKind,
        /// The object's name.
        name: String,
        /// A user, or `@` and a role.
        to: String,
        /// Takes the right away instead.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        revoke: bool,
    },
    /// Gives an object another owner.
    HandOver {
        /// The object's kind.
        object: ObjectKind,
        /// The object's name.
        name: String,
        /// A user, or `@` and a role.
        to: String,
    },
    /// `PUT /contexts?reset=reboot`.
    ResetContexts {
        /// With `sync=false`.
        #[serde(default, skip_serializing_if = "tagged::is_default")]
        background: bool,
    },
    /// `PUT /cluster/drains/{server}`.
    Drain {
        /// The server's name. In a file, `server` is the one that gets the request.
        #[serde(rename = "target")]
        server: String,
        /// How long running jobs may take. Without it, no context moves.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout: Option<At>,
    },
    /// `DELETE /cluster/drains/{server}`.
    UndoDrain {
        /// The server's name. In a file, `server` is the one that gets the request.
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
