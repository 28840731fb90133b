//! Inputs as they are recorded.
//!
//! Data is written either through a [shape](super::shapes), or by a pattern that names every field.
//! So a new field or variant is omitted or does not compile; it is never recorded by default.

use super::frames::{Body, ReceivedMessage};
use super::redact::{Redaction, placeholder};
use super::{ReplayError, shapes};
use crate::identity::{Identity, Incarnation};
use crate::input::{Input, Ticket};
use crate::records::layout::cluster_key;
use crate::store::key::Key;
use crate::store::transaction::{Change, ReadOutcome, Snapshot, Stored};
use crate::time::Stamp;
use crate::wire::codec::{decode_beat, decode_message, encode_beat, encode_message};
use crate::wire::{Beat, Message, Placement};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Records = Arc<BTreeMap<Key, Arc<Stored>>>;

/// The inputs that are recorded as JSON.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Json {
    Link(Value),
    Command(Value),
    Report(Value),
    Placement(Identity, Value),
    Committed(Ticket, Value),
    Changed(Change),
    ReadFailed(Ticket, String),
    /// Without records, they are those of the last read that contained the `cluster` record.
    Read(Ticket, Stamp, BTreeSet<Key>, Option<Records>),
}

/// Encodes or decodes the inputs of one recording, in order.
#[derive(Debug, Default)]
pub(super) struct InputCodec {
    /// A store answers with the same allocation while nothing has changed, and the state machine then
    /// takes a short cut. The replay takes it too.
    cluster_records: Records,
}

impl InputCodec {
    pub(super) fn encode(&mut self, input: &Input, redaction: Redaction<'_>) -> Body {
        let json = match input {
            Input::Timeout => return Body::Timeout(true),
            Input::Beat(heartbeat) => return Body::Beat(plain_heartbeat(heartbeat)),
            Input::Message { from, message } => match plain_message(message) {
                Ok((_, message)) => {
                    return Body::Message(ReceivedMessage {
                        address: from.address.to_string(),
                        incarnation: from.incarnation.0,
                        message,
                    });
                }
                Err(placement) => {
                    Json::Placement(from.clone(), redaction.of(shapes::PLACEMENT, placement))
                }
            },
            Input::Link(event) => Json::Link(redaction.of(shapes::LINK, event)),
            Input::Command(command) => Json::Command(redaction.of(shapes::COMMAND, command)),
            Input::EffectReport(report) => Json::Report(redaction.of(shapes::REPORT, report)),
            Input::Committed { ticket, outcome } => {
                Json::Committed(*ticket, redaction.of(shapes::COMMIT_OUTCOME, outcome))
            }
            Input::StoreChanged(Change::Everything) => Json::Changed(Change::Everything),
            Input::StoreChanged(Change::Record(key)) => {
                Json::Changed(Change::Record(shapes::recorded_key(key)))
            }
            Input::Read { ticket, outcome } => match outcome {
                ReadOutcome::Failed { reason } => Json::ReadFailed(*ticket, placeholder(reason)),
                ReadOutcome::Snapshot(Snapshot {
                    records,
                    stamp,
                    more,
                }) => {
                    let is_new = !Arc::ptr_eq(records, &self.cluster_records);
                    self.remember(records);
                    let records = is_new.then(|| redacted(records, redaction));
                    Json::Read(*ticket, *stamp, more.clone(), records)
                }
            },
        };
        // Plain structures with text keys, for which serde_json cannot fail.
        Body::Json(serde_json::to_string(&json).unwrap_or_default())
    }

    pub(super) fn decode(&mut self, body: Body) -> Result<Input, ReplayError> {
        let json = match body {
            Body::Timeout(_) => return Ok(Input::Timeout),
            Body::Beat(bytes) => {
                let heartbeat = decode_beat(&bytes).map_err(ReplayError::damaged)?;
                return Ok(Input::Beat(heartbeat));
            }
            Body::Message(received) => {
                let address = received.address.parse().map_err(ReplayError::damaged)?;
                return Ok(Input::Message {
                    from: Identity::new(address, Incarnation(received.incarnation)),
                    message: decode_message(&received.message).map_err(ReplayError::damaged)?,
                });
            }
            Body::Json(text) => serde_json::from_str(&text).map_err(ReplayError::damaged)?,
        };
        Ok(match json {
            Json::Link(event) => Input::Link(typed(event)?),
            Json::Command(command) => Input::Command(typed(command)?),
            Json::Report(report) => Input::EffectReport(typed(report)?),
            Json::Placement(from, placement) => {
                let message = Message::Placement(typed(placement)?);
                Input::Message { from, message }
            }
            Json::Committed(ticket, outcome) => {
                let outcome = typed(outcome)?;
                Input::Committed { ticket, outcome }
            }
            Json::Changed(change) => Input::StoreChanged(change),
            Json::ReadFailed(ticket, reason) => {
                let outcome = ReadOutcome::Failed { reason };
                Input::Read { ticket, outcome }
            }
            Json::Read(ticket, stamp, more, records) => {
                let records = records.unwrap_or_else(|| Arc::clone(&self.cluster_records));
                self.remember(&records);
                let outcome = ReadOutcome::Snapshot(Snapshot {
                    records,
                    stamp,
                    more,
                });
                Input::Read { ticket, outcome }
            }
        })
    }

    fn remember(&mut self, records: &Records) {
        if records.contains_key(&cluster_key()) {
            self.cluster_records = Arc::clone(records);
        }
    }
}

fn typed<T: DeserializeOwned>(value: Value) -> Result<T, ReplayError> {
    serde_json::from_value(value).map_err(ReplayError::damaged)
}

fn redacted(records: &Records, redaction: Redaction<'_>) -> Records {
    let records = records.iter().map(|(key, stored)| {
        let shape = shapes::of_record(key);
        let value = shape.and_then(|shape| redaction.record(shape, &stored.value));
        let text = value.map_or_else(|| placeholder(&stored.value), |value| value.to_string());
        let stored = Stored {
            value: text.into(),
            version: stored.version,
            created: stored.created,
            modified: stored.modified,
            written_by: stored.written_by.clone(),
        };
        (shapes::recorded_key(key), Arc::new(stored))
    });
    Arc::new(records.collect())
}

pub(super) fn plain_heartbeat(heartbeat: &Beat) -> Vec<u8> {
    let Beat {
        from: _,
        sequence: _,
        generation: _,
        epoch: _,
        holder: _,
        hears: _,
        store_age_ms: _,
        vacant: _,
    } = heartbeat;
    encode_beat(heartbeat)
}

/// The name and the bytes of a message that holds only membership, ids and numbers; otherwise its
/// content, which needs placeholders.
#[rustfmt::skip]
pub(super) fn plain_message(message: &Message) -> Result<(&'static str, Vec<u8>), &Placement> {
    let name = match message {
        Message::Contact { seeds: _ } => "contact",
        Message::ContactAck { seeds: _, generation: _ } => "contact-ack",
        Message::ContactNack { seeds: _, reason: _ } => "contact-nack",
        Message::Join { generation: _, version: _ } => "join",
        Message::JoinRefused { generation: _ } => "join-refused",
        Message::Gossip { to: _, gossip: _ } => "gossip",
        Message::CallHint { call: _ } => "call-hint",
        Message::JobHint { context: _, job: _ } => "job-hint",
        Message::DriverBeat { sequence: _, context: _, context_name: _, intent: _, owns: _ } => {
            "driver-beat"
        }
        Message::DriverHeard { sequence: _, servers: _ } => "driver-heard",
        Message::DriverSeen { driver: _ } => "driver-seen",
        Message::Placement(placement) => return Err(placement),
    };
    Ok((name, encode_message(message)))
}
