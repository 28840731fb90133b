//! Contexts, their owning drivers, and the drivers' statuses (rules E).
//!
//! Only the holder writes `context/<id>`, and the driver reports through its status,
//! `life/<context>`. With one record, each writer would need guards against the other, and a
//! driver's store heartbeats would invalidate the holder's decisions. Deriving the state on each
//! read would cost three records for each context in every list. As a result, a context becomes
//! `RUNNING` only while there is a holder.
//!
//! # Rules
//!
//! **W5** An intent precedes its effect: a launch or stop is recorded with a number, then
//! performed, then confirmed. The effect carries that number. An intent is superseded under its
//! record's version, and the end of an attempt raises the number.

use crate::identity::{ContextId, Identity, Incarnation};
use crate::records::Rest;
use crate::records::job::JobError;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};

/// The state of a context.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum ContextState {
    /// Created; its driver is not ready.
    Started,
    /// Its driver runs jobs.
    Running,
    /// It was asked to stop.
    Stopping,
    /// Its attempt has ended, and its restart policy starts another one (E12).
    Restarting,
    /// Stopped as asked.
    Finished,
    /// Its driver ended without being asked.
    Killed,
    /// It could not be started, or its attempt was lost.
    Error,
}

impl ContextState {
    /// Whether this is a terminal state.
    #[must_use]
    pub const fn is_final(self) -> bool {
        match self {
            Self::Started | Self::Running | Self::Stopping | Self::Restarting => false,
            Self::Finished | Self::Killed | Self::Error => true,
        }
    }

    /// The name in responses and lists.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Started => "STARTED",
            Self::Running => "RUNNING",
            Self::Stopping => "STOPPING",
            Self::Restarting => "RESTARTING",
            Self::Finished => "FINISHED",
            Self::Killed => "KILLED",
            Self::Error => "ERROR",
        }
    }
}

/// The number of an intent: every launch, stop or kill of one context has one (W5).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct IntentNumber(pub u64);

impl IntentNumber {
    /// The number of the next intent.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// The action that the singleton holder requests for a context.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "intent", rename_all = "kebab-case")]
pub enum IntentKind {
    /// Start a driver, on the host of this server.
    Launch {
        /// The server that launches it.
        launcher: Identity,
    },
    /// The driver stops its engine and exits.
    Stop,
}

/// A requested action. It is first recorded, then carried out, then confirmed (W5).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// Its number. A driver that was launched for another number is outdated (E2).
    pub number: IntentNumber,
    /// When it was recorded, by the store's clock.
    pub since: Stamp,
    /// The requested action.
    pub kind: IntentKind,
}

/// A context.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContextRecord {
    /// Its id: that of the call that created it, unless it began as a spare.
    pub id: ContextId,
    /// Its name.
    pub name: String,
    /// Its settings: JSON text.
    pub settings: String,
    /// Whether it stops by itself after its one job.
    pub adhoc: bool,
    /// The user who created it.
    pub user: String,
    /// Its state.
    pub state: ContextState,
    /// The pending intent; `None` once it runs and nothing is requested.
    pub intent: Option<Intent>,
    /// Its coming terminal state, set when the holder ends its attempt, so that any later holder
    /// can finish the rest (S9).
    pub ending: Option<ContextState>,
    /// When it was accepted.
    pub started: Stamp,
    /// When it reached a terminal state.
    pub ended: Option<Stamp>,
    /// For an ended or restarted context: the last attempt that was ended by a timeout or by force.
    /// A server on its host kills its remaining processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given_up: Option<GivenUp>,
    /// Why it failed.
    pub error: Option<JobError>,
    /// Spark's application id, once the driver has reported it.
    pub application_id: Option<String>,
    /// Address of the Spark UI, if it is on.
    pub url: Option<String>,
    /// For an ad-hoc context: the digest of its creation's idempotency key. That key is freed with
    /// the context; from then on only the job's key shows whether there was a job (C5).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// What a newer release added.
    #[serde(flatten, deserialize_with = "ContextRecord::decode_rest")]
    pub rest: Rest,
}

/// Identifies a process on a host, so that a kill or a proof of death cannot apply to another (E5).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessId {
    /// The machine's id.
    pub host: String,
    /// The id of the machine's boot.
    pub boot: String,
    /// The process id.
    pub pid: u32,
    /// Its start time in clock ticks since boot, as `/proc/<pid>/stat` has it.
    pub start_time: u64,
}

/// The driver incarnation that has taken a context.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The driver's incarnation.
    pub driver: Incarnation,
    /// The driver's process.
    pub process: ProcessId,
}

/// An attempt that was declared lost. Its processes may still run, and are killed (E8, W5).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenUp {
    /// The intent that launched it.
    pub intent: IntentNumber,
    /// The driver that owned the context.
    pub owner: Owner,
}

/// The driver that owns a context. While the context exists, this record is cleared in place and
/// never deleted (W3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerRecord {
    /// Only a driver that this intent launched may take the context.
    pub intent: IntentNumber,
    /// The owner; `None` before it is taken and after the attempt was ended.
    pub owner: Option<Owner>,
    /// The attempt whose driver was declared lost, once that attempt has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given_up: Option<GivenUp>,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

/// The phase of a driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "phase", rename_all = "kebab-case")]
pub enum DriverPhase {
    /// It has not reported anything yet.
    Silent,
    /// It has taken its owner record and is starting the engine.
    Starting,
    /// The engine is ready and runs jobs.
    Ready {
        /// Spark's application id, if the engine has one.
        application_id: Option<String>,
        /// Address of the Spark UI, if it is on.
        url: Option<String>,
    },
    /// The engine is gone and the driver is about to exit.
    Ended {
        /// Whether it ended gracefully: after a stop, or after the job of an ad-hoc context.
        orderly: bool,
        /// The cause, if it did not end gracefully.
        error: Option<JobError>,
    },
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
const fn is_none(room: &u32) -> bool {
    *room == 0
}

/// A driver's status and store heartbeat, written under its fence on `owner` (E8).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifeRecord {
    /// The driver that wrote it; `None` until one has.
    pub driver: Option<Incarnation>,
    /// The driver's phase.
    pub phase: DriverPhase,
    /// The number of store heartbeats so far.
    pub count: u64,
    /// How many jobs each server may add to the driver's queue without asking, while this version
    /// of the record is current.
    #[serde(default, skip_serializing_if = "is_none")]
    pub room: u32,
    /// What a newer release added.
    #[serde(flatten, deserialize_with = "LifeRecord::decode_rest")]
    pub rest: Rest,
}

impl LifeRecord {
    /// Whether its driver waits for the compilation of the JVM part (E16).
    #[doc(hidden)]
    #[must_use]
    pub fn is_compiling(&self) -> bool {
        Self::COMPILING.is_in(self) && self.phase == DriverPhase::Starting
    }

    pub(crate) fn set_compiling(&mut self, is_compiling: bool) {
        match is_compiling {
            true => Self::COMPILING.set(self, &true),
            false => Self::COMPILING.clear(self),
        }
    }
}

/// Points from a name to a context: its current one, or the last that ended. An ended context is
/// stored under its id, in the folder of its hour.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameRecord {
    /// The context.
    pub context: ContextId,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}
