//! The encoding of messages and heartbeats: numbered fields, so that versions can differ.
//!
//! Unknown fields are ignored and unknown kinds have an error of their own, so that a newer
//! release's messages can be skipped. Any other invalid input is an error that names the field.
//! Nothing panics, and allocations stay within a small multiple of the input's size, which is
//! limited.

mod fields;
mod frames;
mod gossip;

use super::{Beat, FRAME_BYTES_MAX, Message, NackReason};
use crate::gossip::MEMBERS_MAX;
use crate::identity::{CallId, ContextId, Identity, Incarnation, JobId};
use crate::records::cluster::Generation;
use crate::records::context::IntentNumber;
use crate::records::singleton::Epoch;
use fields::{encode_identity, id, limited, parse, required, set, text};
use prost::Message as _;
use std::sync::Arc;

/// The maximum size of one text: a host, an id, a name, a version.
pub const TEXT_BYTES_MAX: usize = 256;
/// The maximum size of one message's fields. A gossip state at all of its limits, with the longest
/// hosts, is smaller.
pub const MESSAGE_BYTES_MAX: usize = 128 * 1024;
/// The maximum size of one heartbeat.
pub const BEAT_BYTES_MAX: usize = 32 * 1024;

/// Why bytes are not a valid message. No part of them has been used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// A newer release sent a kind that this one does not know: to be skipped.
    #[error("unknown kind of message {0}")]
    UnknownKind(u32),
    /// The bytes do not follow the encoding.
    #[error("{field} is malformed: {reason}")]
    Malformed {
        /// The name of the message or field that cannot be decoded.
        field: &'static str,
        /// The decoder's error.
        reason: String,
    },
    /// A required field is missing.
    #[error("{field} is missing")]
    Missing {
        /// The name of the field that is missing.
        field: &'static str,
    },
    /// A field has an invalid value.
    #[error("{field} is invalid: {value}")]
    Invalid {
        /// The name of the field with this value.
        field: &'static str,
        /// The value.
        value: String,
    },
    /// A field has too many bytes.
    #[error("{field} has {bytes} bytes, at most {max} are taken")]
    TooLong {
        /// The name of the field that is too long.
        field: &'static str,
        /// How many it has.
        bytes: usize,
        /// How many it may have.
        max: usize,
    },
    /// A list has too many entries.
    #[error("{field} has {count} entries, at most {max} are taken")]
    TooMany {
        /// The name of the list.
        field: &'static str,
        /// How many it has.
        count: usize,
        /// How many it may have.
        max: usize,
    },
    /// A set names something twice.
    #[error("{field} names one identity twice")]
    Twice {
        /// The name of the set.
        field: &'static str,
    },
}

const CONTACT: u32 = 1;
const CONTACT_ACK: u32 = 2;
const CONTACT_NACK: u32 = 3;
const JOIN: u32 = 4;
const JOIN_REFUSED: u32 = 5;
const GOSSIP: u32 = 6;
const CALL_HINT: u32 = 7;
const JOB_HINT: u32 = 8;
const DRIVER_BEAT: u32 = 9;
const DRIVER_HEARD: u32 = 10;
const DRIVER_SEEN: u32 = 11;
/// Its body is JSON, like the records that it carries.
const PLACEMENT: u32 = 12;

/// Encodes a message. The caller must keep its texts and lists within this module's limits, or
/// peers reject it.
#[must_use]
pub fn encode_message(message: &Message) -> Vec<u8> {
    let body = match message {
        Message::Contact { seeds } => {
            let seeds = seeds.clone();
            frames::Contact { seeds }.encode_to_vec()
        }
        Message::ContactAck { seeds, generation } => {
            let seeds = seeds.clone();
            let generation = generation.0;
            frames::ContactAck { seeds, generation }.encode_to_vec()
        }
        Message::ContactNack { seeds, reason } => {
            let seeds = seeds.clone();
            let reason = nack_number(*reason);
            frames::ContactNack { seeds, reason }.encode_to_vec()
        }
        Message::Join {
            generation,
            version,
        } => {
            let generation = generation.0;
            let version = version.clone();
            frames::Join {
                generation,
                version,
            }
            .encode_to_vec()
        }
        Message::JoinRefused { generation } => {
            let generation = generation.0;
            frames::JoinRefused { generation }.encode_to_vec()
        }
        Message::Gossip { to, gossip } => gossip::encode(to, gossip).encode_to_vec(),
        Message::CallHint { call } => {
            let call = call.as_str().to_owned();
            frames::CallHint { call }.encode_to_vec()
        }
        Message::JobHint { context, job } => {
            let context = context.as_str().to_owned();
            let job = job.as_str().to_owned();
            frames::JobHint { context, job }.encode_to_vec()
        }
        Message::DriverBeat {
            sequence,
            context,
            context_name,
            intent,
            owns,
        } => frames::DriverBeat {
            sequence: *sequence,
            context: context.as_str().to_owned(),
            context_name: context_name.clone(),
            intent: intent.0,
            owns: *owns,
        }
        .encode_to_vec(),
        Message::DriverHeard { sequence, servers } => encode_driver_heard(*sequence, servers),
        Message::DriverSeen { driver } => frames::DriverSeen { driver: driver.0 }.encode_to_vec(),
        Message::Placement(placement) => {
            serde_json::to_vec(placement).expect("a placement has only texts as keys")
        }
    };
    let kind = kind_of(message);
    frames::Envelope { kind, body }.encode_to_vec()
}

const fn kind_of(message: &Message) -> u32 {
    match message {
        Message::Contact { .. } => CONTACT,
        Message::ContactAck { .. } => CONTACT_ACK,
        Message::ContactNack { .. } => CONTACT_NACK,
        Message::Join { .. } => JOIN,
        Message::JoinRefused { .. } => JOIN_REFUSED,
        Message::Gossip { .. } => GOSSIP,
        Message::CallHint { .. } => CALL_HINT,
        Message::JobHint { .. } => JOB_HINT,
        Message::DriverBeat { .. } => DRIVER_BEAT,
        Message::DriverHeard { .. } => DRIVER_HEARD,
        Message::DriverSeen { .. } => DRIVER_SEEN,
        Message::Placement(_) => PLACEMENT,
    }
}

/// Decodes a message.
///
/// # Errors
/// See [`WireError`]; [`WireError::UnknownKind`] is a newer release's message, to be skipped.
pub fn decode_message(bytes: &[u8]) -> Result<Message, WireError> {
    let envelope: frames::Envelope = parse("message", bytes, FRAME_BYTES_MAX)?;
    let body = envelope.body.as_slice();
    match envelope.kind {
        0 => Err(WireError::Missing {
            field: "message.kind",
        }),
        CONTACT => {
            let frame: frames::Contact = parse("contact", body, MESSAGE_BYTES_MAX)?;
            let seeds = text("contact.seeds", frame.seeds)?;
            Ok(Message::Contact { seeds })
        }
        CONTACT_ACK => {
            let frame: frames::ContactAck = parse("contact-ack", body, MESSAGE_BYTES_MAX)?;
            Ok(Message::ContactAck {
                seeds: text("contact-ack.seeds", frame.seeds)?,
                generation: Generation(frame.generation),
            })
        }
        CONTACT_NACK => {
            let frame: frames::ContactNack = parse("contact-nack", body, MESSAGE_BYTES_MAX)?;
            Ok(Message::ContactNack {
                seeds: text("contact-nack.seeds", frame.seeds)?,
                reason: nack_reason(frame.reason)?,
            })
        }
        JOIN => {
            let frame: frames::Join = parse("join", body, MESSAGE_BYTES_MAX)?;
            Ok(Message::Join {
                generation: Generation(frame.generation),
                version: text("join.version", frame.version)?,
            })
        }
        JOIN_REFUSED => {
            let frame: frames::JoinRefused = parse("join-refused", body, MESSAGE_BYTES_MAX)?;
            let generation = Generation(frame.generation);
            Ok(Message::JoinRefused { generation })
        }
        GOSSIP => {
            let mut frame: frames::Gossip = parse("gossip", body, MESSAGE_BYTES_MAX)?;
            let to = required("gossip.to", frame.to.take())?;
            let gossip = Arc::new(gossip::decode(frame)?);
            Ok(Message::Gossip { to, gossip })
        }
        kind => decode_work(kind, body),
    }
}

/// Encodes a heartbeat.
#[must_use]
pub fn encode_beat(heartbeat: &Beat) -> Vec<u8> {
    let holder = heartbeat.holder.map(|holder| frames::Holder {
        incarnation: holder.0,
    });
    let frame = frames::Beat {
        from: Some(encode_identity(&heartbeat.from)),
        sequence: heartbeat.sequence,
        generation: heartbeat.generation.0,
        epoch: heartbeat.epoch.0,
        holder,
        hears: heartbeat.hears.iter().map(encode_identity).collect(),
        store_age_ms: heartbeat.store_age_ms,
        vacant: heartbeat.vacant,
    };
    frame.encode_to_vec()
}

/// Decodes a heartbeat.
///
/// # Errors
/// See [`WireError`].
pub fn decode_beat(bytes: &[u8]) -> Result<Beat, WireError> {
    let frame: frames::Beat = parse("beat", bytes, BEAT_BYTES_MAX)?;
    let hears = limited("beat.hears", frame.hears, MEMBERS_MAX)?.into_iter();
    let hears = hears.map(|peer| fields::identity("beat.hears", peer));
    Ok(Beat {
        from: required("beat.from", frame.from)?,
        sequence: frame.sequence,
        generation: Generation(frame.generation),
        epoch: Epoch(frame.epoch),
        holder: frame.holder.map(|holder| Incarnation(holder.incarnation)),
        hears: Arc::new(set("beat.hears", hears)?),
        store_age_ms: frame.store_age_ms,
        vacant: frame.vacant,
    })
}

/// The messages about calls, jobs and drivers; any other kind is unknown.
fn decode_work(kind: u32, body: &[u8]) -> Result<Message, WireError> {
    match kind {
        CALL_HINT => {
            let frame: frames::CallHint = parse("call-hint", body, MESSAGE_BYTES_MAX)?;
            let call = CallId::new(id("call-hint.call", frame.call)?);
            Ok(Message::CallHint { call })
        }
        JOB_HINT => {
            let frame: frames::JobHint = parse("job-hint", body, MESSAGE_BYTES_MAX)?;
            Ok(Message::JobHint {
                context: ContextId::new(id("job-hint.context", frame.context)?),
                job: JobId::new(id("job-hint.job", frame.job)?),
            })
        }
        DRIVER_BEAT => {
            let frame: frames::DriverBeat = parse("driver-beat", body, MESSAGE_BYTES_MAX)?;
            Ok(Message::DriverBeat {
                sequence: frame.sequence,
                context: ContextId::new(id("driver-beat.context", frame.context)?),
                context_name: text("driver-beat.context-name", frame.context_name)?,
                intent: IntentNumber(frame.intent),
                owns: frame.owns,
            })
        }
        DRIVER_HEARD => {
            let frame: frames::DriverHeard = parse("driver-heard", body, MESSAGE_BYTES_MAX)?;
            let servers = limited("driver-heard.servers", frame.servers, MEMBERS_MAX)?;
            let servers = servers.into_iter();
            let servers = servers.map(|peer| fields::identity("driver-heard.servers", peer));
            Ok(Message::DriverHeard {
                sequence: frame.sequence,
                servers: servers.collect::<Result<_, _>>()?,
            })
        }
        DRIVER_SEEN => {
            let frame: frames::DriverSeen = parse("driver-seen", body, MESSAGE_BYTES_MAX)?;
            let driver = Incarnation(frame.driver);
            Ok(Message::DriverSeen { driver })
        }
        PLACEMENT => serde_json::from_slice(body)
            .map(Message::Placement)
            .map_err(|error| WireError::Malformed {
                field: "placement",
                reason: error.to_string(),
            }),
        kind => Err(WireError::UnknownKind(kind)),
    }
}

fn encode_driver_heard(sequence: u64, servers: &[Identity]) -> Vec<u8> {
    let servers = servers.iter().map(encode_identity).collect();
    frames::DriverHeard { sequence, servers }.encode_to_vec()
}

const fn nack_number(reason: NackReason) -> u32 {
    match reason {
        NackReason::Uninitialised => 1,
        NackReason::Joining => 2,
        NackReason::Leaving => 3,
        NackReason::Storeless => 4,
    }
}

fn nack_reason(number: u32) -> Result<NackReason, WireError> {
    match number {
        1 => Ok(NackReason::Uninitialised),
        2 => Ok(NackReason::Joining),
        3 => Ok(NackReason::Leaving),
        4 => Ok(NackReason::Storeless),
        other => Err(WireError::Invalid {
            field: "contact-nack.reason",
            value: other.to_string(),
        }),
    }
}

#[cfg(test)]
mod tests;
