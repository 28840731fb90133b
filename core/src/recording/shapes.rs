//! Everything that a recording may contain of records, requests and reports.
//!
//! A field that is missing here is not recorded. If a server decides from it, the simulator's test of
//! recordings diverges; list it as plain only if it can never hold a secret or users' data.

use super::redact::Shape::{self, Digest, Fault, Note, Object, Plain, Settings, Text};
use crate::store::key::Key;

const IDENTITY: Shape = Object(&["address", "incarnation"], &[]);
const DURATION: Shape = Object(&["secs", "nanos"], &[]);
const ERROR: Shape = Object(
    &[],
    &[("message", Text), ("errorClass", Text), ("stack", Fault)],
);
/// The name of an object contains the hash of its content.
const PAYLOAD: Shape = Object(&[], &[("inline", Text), ("object", Text)]);
/// A name may be a URI with credentials.
const CLASS_PATH: Shape = Object(&["binary_type"], &[("name", Text), ("hash", Text)]);
const PROCESS: Shape = Object(&["host", "boot", "pid", "start_time"], &[]);
const OWNER: Shape = Object(&["driver"], &[("process", PROCESS)]);
const GIVEN_UP: Shape = Object(&["intent"], &[("owner", OWNER)]);

const ROSTER: Shape = Object(&["generation"], &[("listed", IDENTITY)]);
const CLUSTER: Shape = Object(&["id"], &[("secret", Text), ("roster", ROSTER)]);
/// The records `singleton`, `pulse`, `challenge` and `split`.
const SINGLETON: Shape = Object(
    &["epoch", "count", "generation"],
    &[
        ("holder", IDENTITY),
        ("challenger", IDENTITY),
        ("writer", IDENTITY),
        ("connected", IDENTITY),
    ],
);

const OPERATION: Shape = Object(&["operation", "name", "adhoc"], &[("settings", Settings)]);
pub(super) const CALL_OUTCOME: Shape = Object(
    &["outcome", "context"],
    &[("error", ERROR), ("limit", Text)],
);
const PROGRESS: Shape = Object(&["state", "context", "until"], &[("outcome", CALL_OUTCOME)]);
const CALL: Shape = Object(
    &["id", "route", "key", "deadline_ms", "pin", "unreported"],
    &[
        ("user", Digest),
        ("operation", OPERATION),
        ("progress", PROGRESS),
        ("stopped_by", Note(&Text)),
    ],
);
const IDEMPOTENCY_KEY: Shape = Object(
    &[],
    &[
        ("request", Digest),
        ("object", Object(&["call", "job"], &[])),
    ],
);

const INTENT: Shape = Object(
    &["number", "since"],
    &[("kind", Object(&["intent"], &[("launcher", IDENTITY)]))],
);
const RESTARTS: Shape = Object(&["total", "consecutive", "ready"], &[("cause", Text)]);
const MOVE: Shape = Object(
    &[
        "attempt",
        "from",
        "deadline",
        "ended",
        "drain_deadline",
        "retries",
        "is_blocked",
    ],
    &[],
);
const DRAIN: Shape = Object(
    &["since", "deadline", "timeout_ms"],
    &[("user", Text), ("reason", Text)],
);
const DRAINS: Shape = Object(
    &["confirmed_by"],
    &[
        ("servers", Shape::Map(&DRAIN)),
        ("broken", Shape::Map(&Plain)),
    ],
);
const STOP: Shape = Object(&["cause"], &[("user", Text)]);
const PAST_ATTEMPT: Shape = Object(&["attempt", "ended"], &[("cause", Text)]);
pub(super) const CONTEXT: Shape = Object(
    &[
        "id", "name", "adhoc", "state", "ending", "started", "ended", "key", "server",
    ],
    &[
        ("settings", Settings),
        ("user", Digest),
        ("intent", INTENT),
        ("given_up", GIVEN_UP),
        ("error", ERROR),
        ("application_id", Text),
        ("url", Text),
        ("restarts", RESTARTS),
        ("failed_hosts", Object(&["server", "fault"], &[])),
        ("move", MOVE),
        ("previous", Note(&Plain)),
        ("stop", Note(&STOP)),
        ("past_attempts", Note(&PAST_ATTEMPT)),
        ("spare", Object(&["pool"], &[("fit", Digest)])),
        ("hand_out", Object(&["pool", "call"], &[])),
    ],
);
const OWNERSHIP: Shape = Object(&["intent"], &[("owner", OWNER), ("given_up", GIVEN_UP)]);
const PHASE: Shape = Object(
    &["phase", "orderly"],
    &[("application_id", Text), ("url", Text), ("error", ERROR)],
);
const LEASE: Shape = Object(&["driver", "duration_ms", "declines_restart"], &[]);
const LIFE: Shape = Object(
    &[
        "driver",
        "count",
        "room",
        "unclaimed",
        "moving",
        "compiling",
    ],
    &[
        ("phase", PHASE),
        ("lease", LEASE),
        ("host_fault", Object(&["fault", "at"], &[])),
    ],
);

pub(super) const REFUSAL: Shape = Object(&["reason", "max"], &[("error", ERROR)]);
pub(super) const JOB: Shape = Object(
    &[
        "id",
        "context",
        "context_name",
        "sync",
        "kill",
        "started",
        "ended",
        "never_ran",
        "queued",
        "rewritten",
        "key",
        "attempt",
        "starts",
        "imported",
    ],
    &[
        ("main_class", Text),
        ("class_path", CLASS_PATH),
        ("config", PAYLOAD),
        ("user", Digest),
        ("state", Object(&["state"], &[("refusal", REFUSAL)])),
        ("error", ERROR),
        ("result", PAYLOAD),
        ("killed_by", Note(&Text)),
    ],
);
const QUOTA_RECORD: Shape = Object(
    &["bound", "generation"],
    &[
        ("members_digest", Digest),
        ("users", Digest),
        ("index", Object(&["version", "paths", "admitted"], &[])),
    ],
);
/// A batch or a session, as far as quotas count it.
const LIVY_OBJECT: Shape = Object(
    &["context", "context_name", "owns_context", "driver", "job"],
    &[
        ("id", Object(&["kind", "number"], &[])),
        ("owner", Digest),
        ("planned", LIVY_STATEMENT),
        ("statements", STATEMENTS),
        ("end", Object(&[], &[])),
    ],
);
const STATEMENTS: Shape = Object(&["first", "submitted", "next", "cancelled"], &[]);
const LIVY_STATEMENT: Shape = Object(&["id"], &[]);
/// A record that names a context or another record.
const POINTER: Shape = Object(&["context", "record"], &[]);

const REQUEST_KEY: Shape = Object(&["digest"], &[("request", Digest)]);
const NEW_CALL: Shape = Object(
    &["id", "route"],
    &[
        ("user", Digest),
        ("key", REQUEST_KEY),
        ("operation", OPERATION),
        ("wait", DURATION),
    ],
);
const NEW_ADHOC: Shape = Object(&["call"], &[("settings", Settings), ("wait", DURATION)]);
const NEW_JOB: Shape = Object(
    &["id", "context_name", "sync"],
    &[
        ("adhoc", NEW_ADHOC),
        ("main_class", Text),
        ("class_path", CLASS_PATH),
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
    &[("owner", OWNER), ("error", Fault), ("last_output", Text)],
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
        ("launch", CONTEXT),
        ("launched", DRIVER),
        ("verify", DRIVER),
        ("dead", DRIVER),
    ],
);

/// The shape of the record at this key; `None` for a kind that the state machine never reads.
pub(super) fn of_record(key: &Key) -> Option<Shape> {
    let mut parts = key.as_str().split('/');
    let kind = match (parts.next()?, parts.next(), parts.next()) {
        ("cluster", None, _) => return Some(CLUSTER),
        ("c", _, Some(kind)) => kind,
        _ => return None,
    };
    match kind {
        "singleton" | "pulse" | "challenge" | "split" => Some(SINGLETON),
        "call" | "settled" => Some(CALL),
        "key" => Some(IDEMPOTENCY_KEY),
        "context" | "ended" => Some(CONTEXT),
        "owner" => Some(OWNERSHIP),
        "life" => Some(LIFE),
        "job" | "done" => Some(JOB),
        "drains" => Some(DRAINS),
        "quota" => Some(QUOTA_RECORD),
        "livy-batch" | "livy-session" => Some(LIVY_OBJECT),
        "livy-statement" => Some(LIVY_STATEMENT),
        "context-name" | "context-last" | "job-context" | "long-lived" | "imported" => {
            Some(POINTER)
        }
        _ => None,
    }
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
