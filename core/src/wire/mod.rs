//! What members say to each other, and the bounds of it. The encoding is in [`codec`].

pub mod codec;

use crate::gossip::Gossip;
use crate::identity::{CallId, ContextId, Identity, Incarnation, JobId};
use crate::records::cluster::Generation;
use crate::records::context::{ContextRecord, IntentNumber, Owner};
use crate::records::singleton::Epoch;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The version of the wire protocol; peers of another one are refused.
pub const PROTOCOL_VERSION: u32 = 1;
/// The most bytes of one frame.
pub const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// A message between members.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// A starting server asks whether the receiver is a member.
    Contact {
        /// A digest of the sender's seed list, to notice lists that differ (F6).
        seeds: String,
    },
    /// Yes: join through me.
    ContactAck {
        /// A digest of the sender's seed list.
        seeds: String,
        /// The roster that the sender is listed in.
        generation: Generation,
    },
    /// No.
    ContactNack {
        /// A digest of the sender's seed list.
        seeds: String,
        /// Why.
        reason: NackReason,
    },
    /// List me as the successor of the generation that I read (F2).
    Join {
        /// That generation.
        generation: Generation,
        /// The program's version, for users.
        version: String,
    },
    /// The generation has moved: come again as a fresh incarnation (F2).
    JoinRefused {
        /// The current one.
        generation: Generation,
    },
    /// The sender's whole state of membership.
    Gossip {
        /// For which incarnation it is meant.
        to: Identity,
        /// The state, as its sender and others have it.
        gossip: Arc<Gossip>,
    },
    /// A call was written: the holder need not wait for the watch (C1).
    CallHint {
        /// The id of the call's record.
        call: CallId,
    },
    /// A job was written: the driver need not wait for the watch (J1).
    JobHint {
        /// In which context.
        context: ContextId,
        /// The id of the job's record.
        job: JobId,
    },
    /// A driver's sign of life to a server (E8).
    DriverBeat {
        /// Which heartbeat, counted by the driver.
        sequence: u64,
        /// Of which context.
        context: ContextId,
        /// Its name.
        context_name: String,
        /// By which intent.
        intent: IntentNumber,
        /// Whether it owns its record.
        owns: bool,
    },
    /// A server hears the driver, and so does the holder by it (E8).
    DriverHeard {
        /// Which heartbeat is confirmed.
        sequence: u64,
        /// The roster's addresses, so that a driver finds servers that came after it started.
        servers: Vec<Identity>,
    },
    /// A server that is not the holder hears a driver: the holder counts from the last heartbeat that
    /// any server reports (E8).
    DriverSeen {
        /// Which incarnation of a driver.
        driver: Incarnation,
    },
    /// Between the holder and a server on whose host it places drivers (E10). Servers of release 0.1
    /// skip it.
    Placement(Box<Placement>),
}

/// A request of the holder to act on the receiver's host, or the response to one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Placement {
    /// Launch the driver of this context, whose intent names the receiver.
    Launch(Box<ContextRecord>),
    /// The response to [`Self::Launch`].
    Launched {
        /// The context.
        context: ContextId,
        /// The intent of the launch.
        intent: IntentNumber,
        /// Why no driver was started.
        error: Option<String>,
    },
    /// Look for proof that this driver is dead. With an intent, kill it first.
    Verify {
        /// The context.
        context: ContextId,
        /// Its driver.
        owner: Owner,
        /// The recorded intent that allows a kill.
        kill: Option<IntentNumber>,
    },
    /// The response to [`Self::Verify`], sent only if there is proof.
    Dead {
        /// The context.
        context: ContextId,
        /// Its driver.
        driver: Incarnation,
        /// The end of the driver's and the engine's output.
        last_output: String,
    },
}

/// Why a server is no member to join through.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NackReason {
    /// It is in no cluster: counts towards "all others are uninitialised" (F3).
    Uninitialised,
    /// It is about to join.
    Joining,
    /// It is about to leave.
    Leaving,
    /// It is a member, but the store does not answer it.
    Storeless,
}

/// A heartbeat: one-way, small, on a lane of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Beat {
    /// Who beats.
    pub from: Identity,
    /// Counts up within one incarnation; added by the heartbeat thread.
    pub sequence: u64,
    /// The roster that the sender knows.
    pub generation: Generation,
    /// The epoch that the sender knows.
    pub epoch: Epoch,
    /// Who holds that epoch, as far as the sender knows.
    pub holder: Option<Incarnation>,
    /// Whom the sender hears (R3). It rarely changes from one beat to the next, and every copy of a
    /// beat has it.
    pub hears: Arc<BTreeSet<Identity>>,
    /// Milliseconds since the sender's last success with the store (S7).
    pub store_age_ms: u64,
    /// The sender holds the singleton but has no store: whoever has it may take the singleton (S7).
    pub vacant: bool,
}
