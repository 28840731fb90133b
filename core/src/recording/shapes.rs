//! What a recording may contain of requests and reports, and which records it contains.
//!
//! A field that is missing here is not recorded. If a server decides from it, the simulator's test of
//! recordings diverges; list it as plain only if it can never hold a secret or users' data. The
//! fields of records are in [`crate::records::fields`].

use crate::records::call::{CallRecord, KeyRecord};
use crate::records::cluster::ClusterRecord;
use crate::records::context::{ContextRecord, LifeRecord, NameRecord, Owner, OwnerRecord};
use crate::records::drain::DrainsRecord;
use crate::records::fields::Shape::{self, Digest, Fault, Object, Settings, Text};
use crate::records::fields::Table;
use crate::records::fields::tables::{CALL_OPERATION, ERROR, IDENTITY, PAYLOAD};
use crate::records::imported::ImportedRecord;
use crate::records::job::{ClassPathEntry, JobContextRecord, JobRecord};
use crate::records::kind::RecordKind;
use crate::records::livy::{ObjectRecord, PlannedJob};
use crate::records::long_lived::LongLivedRecord;
use crate::records::quota::QuotaRecord;
use crate::records::singleton::{ChallengeRecord, PulseRecord, SingletonRecord, SplitRecord};
use crate::store::key::Key;

const DURATION: Shape = Object(&["secs", "nanos"], &[]);
const REQUEST_KEY: Shape = Object(&["digest"], &[("request", Digest)]);
const NEW_CALL: Shape = Object(
    &["id", "route"],
    &[
        ("user", Digest),
        ("key", REQUEST_KEY),
        ("operation", CALL_OPERATION),
        ("wait", DURATION),
    ],
);
const NEW_ADHOC: Shape = Object(&["call"], &[("settings", Settings), ("wait", DURATION)]);
const NEW_JOB: Shape = Object(
    &["id", "context_name", "sync"],
    &[
        ("adhoc", NEW_ADHOC),
        ("main_class", Text),
        ("class_path", ClassPathEntry::SHAPE),
        ("config", PAYLOAD),
        ("user", Digest),
        ("key", REQUEST_KEY),
        ("wait", DURATION),
    ],
);
const CALL_COMMAND: (&str, Shape) = ("Call", Object(&["request"], &[("call", NEW_CALL)]));
const SUBMIT_COMMAND: (&str, Shape) = ("Submit", Object(&["request"], &[("job", NEW_JOB)]));
const QUOTA: Shape = Object(
    &["id", "is_member"],
    &[
        ("subject", Object(&[], &[("user", Text), ("role", Text)])),
        ("limits", Object(&["contexts", "jobs", "bytes"], &[])),
        ("members", Digest),
        ("members_digest", Digest),
    ],
);
const ACCOUNT: Shape = Object(&[], &[("user", Digest), ("quotas", QUOTA)]);
const REQUEST: Shape = Object(&[], &[CALL_COMMAND, SUBMIT_COMMAND]);
const CHARGED_COMMAND: (&str, Shape) = (
    "Charged",
    Object(&[], &[("account", ACCOUNT), ("command", REQUEST)]),
);
const PINNED_COMMAND: Shape = Object(&[], &[CALL_COMMAND, SUBMIT_COMMAND, CHARGED_COMMAND]);
const POOL: Shape = Object(
    &["name", "size"],
    &[
        ("max_age", DURATION),
        ("fit", Digest),
        ("settings", Settings),
    ],
);
pub(super) const COMMAND: Shape = Object(
    &["Leave"],
    &[
        CALL_COMMAND,
        SUBMIT_COMMAND,
        CHARGED_COMMAND,
        (
            "Pinned",
            Object(&["context"], &[("command", PINNED_COMMAND)]),
        ),
        ("KillJob", Object(&["request", "job"], &[])),
        ("KillJobAs", Object(&["request", "job"], &[("user", Text)])),
        ("Forget", Object(&["request"], &[])),
        ("KeepPools", Object(&[], &[("pools", POOL)])),
    ],
);

const PEER: Shape = Object(&["address"], &[("peer", IDENTITY), ("reason", Text)]);
pub(super) const LINK: Shape = Object(
    &[],
    &[
        ("Up", PEER),
        ("Down", PEER),
        ("Refused", PEER),
        ("Silent", PEER),
        ("Rejected", PEER),
    ],
);
/// A store's error may quote its URL.
pub(super) const COMMIT_OUTCOME: Shape = Object(
    &["unknown"],
    &[
        ("committed", Object(&["stamp"], &[])),
        ("refused", Object(&["operation"], &[])),
        ("not-sent", Object(&[], &[("reason", Text)])),
    ],
);

const DRIVER: Shape = Object(
    &["context", "intent", "driver", "verdict", "kill"],
    &[
        ("owner", Owner::SHAPE),
        ("error", Fault),
        ("last_output", Text),
    ],
);
/// The other reports go to drivers, which are not recorded.
pub(super) const REPORT: Shape = Object(
    &[],
    &[
        (
            "Launched",
            Object(&["context", "intent"], &[("error", ERROR)]),
        ),
        ("Verified", DRIVER),
        ("Compiling", Object(&["context", "is_running"], &[])),
        ("LaunchWaiting", Object(&["context"], &[("cause", Text)])),
    ],
);
pub(super) const PLACEMENT: Shape = Object(
    &[],
    &[
        ("launch", ContextRecord::SHAPE),
        ("launched", DRIVER),
        ("verify", DRIVER),
        ("dead", DRIVER),
    ],
);

/// The shape of the record at this key; `None` for a kind that the state machine never reads.
pub(super) fn of_record(key: &Key) -> Option<Shape> {
    let mut parts = key.as_str().split('/');
    let kind = match (parts.next()?, parts.next(), parts.next()) {
        ("cluster", None, _) => return Some(ClusterRecord::SHAPE),
        ("c", _, Some(kind)) => kind,
        _ => return None,
    };
    Some(match RecordKind::named(kind)? {
        RecordKind::Singleton => SingletonRecord::SHAPE,
        RecordKind::StoreHeartbeat => PulseRecord::SHAPE,
        RecordKind::Challenge => ChallengeRecord::SHAPE,
        RecordKind::Split => SplitRecord::SHAPE,
        RecordKind::Call | RecordKind::Settled => CallRecord::SHAPE,
        RecordKind::Key => KeyRecord::SHAPE,
        RecordKind::Context | RecordKind::Ended => ContextRecord::SHAPE,
        RecordKind::ContextName | RecordKind::ContextLast => NameRecord::SHAPE,
        RecordKind::Owner => OwnerRecord::SHAPE,
        RecordKind::DriverStatus => LifeRecord::SHAPE,
        RecordKind::Job | RecordKind::Done => JobRecord::SHAPE,
        RecordKind::JobContext => JobContextRecord::SHAPE,
        RecordKind::LongLived => LongLivedRecord::SHAPE,
        RecordKind::Imported => ImportedRecord::SHAPE,
        RecordKind::Drains => DrainsRecord::SHAPE,
        RecordKind::Quota => QuotaRecord::SHAPE,
        RecordKind::LivyBatch | RecordKind::LivySession => ObjectRecord::SHAPE,
        RecordKind::LivyStatement => PlannedJob::SHAPE,
        RecordKind::ContextGrants
        | RecordKind::SilentDrivers
        | RecordKind::Callback
        | RecordKind::Binary
        | RecordKind::BinaryDeletions
        | RecordKind::Data
        | RecordKind::DataIndex
        | RecordKind::Uploads
        | RecordKind::LivyCounter
        | RecordKind::LivyName
        | RecordKind::Observe
        | RecordKind::Token
        | RecordKind::TokenChanges
        | RecordKind::TokenFiles => return None,
    })
}

/// A key as it is recorded. Of tokens, binaries, logs and the like only the kind is kept.
pub(super) fn recorded_key(key: &Key) -> Key {
    if of_record(key).is_some() {
        return key.clone();
    }
    let depth = if key.as_str().starts_with("c/") { 3 } else { 1 };
    let kind = key.as_str().split('/').take(depth);
    Key::new(kind.chain(["*"]).collect::<Vec<_>>().join("/"))
}
