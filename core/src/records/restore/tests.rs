//! Backups made by hand, and the sites that they become.

use super::*;
use crate::identity::{ClusterId, hour_of};
use crate::records::context::{ContextRecord, ContextState};
use crate::records::restart::{RestartPolicy, RestartWhen};
use crate::store::transaction::Version;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const TAKEN: Stamp = Stamp(1_800_000_000_000);
const NOW: Stamp = Stamp(1_800_100_000_000);
const HOUR: u64 = 500_000;

/// An id of the hour of the backup.
fn id(number: u8) -> String {
    let high = TAKEN.0 >> 16;
    let low = TAKEN.0 & 0xffff;
    format!("{high:08x}-{low:04x}-7000-8000-{number:012}")
}

fn history(kind: &str, number: u8) -> String {
    format!("{kind}/{HOUR:08}/{}", id(number))
}

fn with(mut record: Value, fields: &Value) -> Value {
    let fields = fields.as_object().unwrap().clone();
    record.as_object_mut().unwrap().extend(fields);
    record
}

fn job(number: u8, state: &str) -> Value {
    json!({"id": id(number), "context": id(100), "context_name": "etl", "main_class": "M",
        "class_path": [], "config": {"inline": "{}"}, "sync": false, "user": "u", "kill": false,
        "state": {"state": state}, "started": TAKEN, "later": 7})
}

fn live_job(number: u8, state: &str) -> (String, Value) {
    let path = format!("job/{}/{}", id(100), id(number));
    (path, job(number, state))
}

fn context(number: u8, name: &str, state: &str) -> Value {
    json!({"id": id(number), "name": name, "settings": "{}", "adhoc": false, "user": "u",
        "state": state, "started": TAKEN, "later": 7})
}

fn live_context(number: u8, name: &str, fields: &Value) -> (String, Value) {
    let record = with(context(number, name, "RUNNING"), fields);
    (format!("context/{}", id(number)), record)
}

fn key(name: &str, object: &Value) -> (String, Value) {
    let record = json!({"request": "r", "object": object});
    (format!("key/ab/{name}"), record)
}

fn restore_with(
    records: &[(String, Value)],
    contexts: StartContexts,
    callbacks: Callbacks,
) -> BTreeMap<String, Value> {
    let saved =
        |(path, value): &(String, Value)| SavedRecord::new(path, TAKEN, value.to_string().into());
    let records: Vec<SavedRecord> = records.iter().map(saved).collect();
    let mut survey = Survey::default();
    records.iter().for_each(|record| survey.see(record));
    let old = ClusterId::new("old");
    let new = ClusterId::new("new");
    let mut restoration =
        Restoration::new(survey, &old, TAKEN, &new, NOW).with(contexts, callbacks);
    let placed: Vec<_> = records
        .iter()
        .flat_map(|record| restoration.place(record))
        .collect();
    let mut site = BTreeMap::new();
    for (key, value) in placed.into_iter().chain(restoration.finish()) {
        let path = key.as_str().strip_prefix("c/new/").unwrap().to_owned();
        let before = site.insert(path, value.read().unwrap());
        assert_eq!(before, None, "{key} is created twice");
    }
    for own in ["singleton", "pulse", "challenge", "split"] {
        assert_eq!(
            site.remove(own)
                .map(|record: Value| record.get("later").is_some()),
            Some(false)
        );
    }
    if !records
        .iter()
        .any(|record| record.path.starts_with("livy-"))
    {
        for counter in ["livy-counter/batch", "livy-counter/session"] {
            assert_eq!(site.remove(counter).unwrap()["next"], 1_000_000);
        }
    }
    site
}

fn restore(records: &[(String, Value)]) -> BTreeMap<String, Value> {
    restore_with(records, StartContexts::default(), Callbacks::default())
}

#[test]
fn unfinished_job_fails_unless_ended() {
    let site = restore(&[
        live_job(1, "RUNNING"),
        live_job(2, "SUBMITTED"),
        live_job(3, "RUNNING"),
        (history("done", 3), job(3, "FINISHED")),
        (history("job-context", 1), json!({"context": id(100)})),
        // It ended after the folder of ended jobs was read.
        (history("long-lived", 1), json!({"record": "c/old/done/x"})),
    ]);
    let paths = [1, 2, 3].map(|number| history("done", number));
    assert!(site.keys().eq(&paths), "{site:?}");
    let [running, queued, ended] = paths.map(|path| &site[&path]);
    assert_eq!(*ended, job(3, "FINISHED"));
    for job in [running, queued] {
        assert_eq!(job["state"]["state"], "ERROR");
        assert_eq!(job["error"]["errorClass"], "doyen.Restored");
        assert_eq!((&job["ended"], &job["later"]), (&json!(TAKEN), &json!(7)));
    }
}

#[test]
fn role_quota_keeps_members_and_recounts() {
    let quota = |digest: &str| json!({"bound": 1, "generation": 9, "members_digest": digest, "users": ["ann"], "later": 7});
    let site = restore(&[("quota/bytes/ab".to_owned(), quota("cd"))]);
    assert_eq!(site["quota/bytes/ab"], quota(""));
}

#[test]
fn idempotency_key_needs_its_object() {
    let call = |number, adhoc, outcome: &str| {
        let record = json!({"id": id(number), "user": "u", "route": "r", "deadline_ms": 1,
            "operation": {"operation": "create-context", "name": "n", "settings": "", "adhoc": adhoc},
            "progress": {"state": "settled", "outcome": {"outcome": outcome, "context": id(number)}}});
        (history("settled", number), record)
    };
    let site = restore(&[
        key("running", &json!({"job": id(1)})),
        key("finished", &json!({"job": id(2)})),
        key("removed", &json!({"job": id(3)})),
        key("created", &json!({"call": id(4)})),
        key("adhoc", &json!({"call": id(5)})),
        key("refused", &json!({"call": id(6)})),
        key("open", &json!({"call": id(7)})),
        live_job(1, "RUNNING"),
        (format!("call/{}", id(7)), json!({})),
        (history("done", 2), job(2, "FINISHED")),
        call(4, false, "context-created"),
        call(5, true, "context-created"),
        call(6, false, "context-exists"),
    ]);
    let kept = site.keys().filter_map(|path| path.strip_prefix("key/ab/"));
    assert!(kept.eq(["created", "finished", "running"]), "{site:?}");
    assert!(!site.keys().any(|path| path.starts_with("call/")));
}

/// Only the chosen ones get a successor, which names no process.
#[test]
fn contexts_end_and_get_successors() {
    let policy = json!({RestartPolicy::SETTING: RestartPolicy::new(RestartWhen::OnFailure)});
    let lost = json!({"intent": 1, "owner": {"driver": "0a",
        "process": {"host": "h", "boot": "b", "pid": 4242, "start_time": 1}}});
    let supervised = json!({"settings": policy.to_string(), "given_up": lost});
    let backup = [
        live_context(1, "plain", &json!({})),
        live_context(2, "supervised", &supervised),
        live_context(
            3,
            "adhoc",
            &with(supervised.clone(), &json!({"adhoc": true})),
        ),
        live_context(
            4,
            "stopping",
            &with(supervised.clone(), &json!({"state": "STOPPING"})),
        ),
        live_context(5, "deleted", &supervised),
        (
            history("ended", 5),
            with(context(5, "deleted", "FINISHED"), &supervised),
        ),
        (format!("owner/{}", id(2)), lost.clone()),
    ];
    for (which, expected) in [
        (StartContexts::None, &[][..]),
        (StartContexts::Supervised, &["supervised"]),
        (StartContexts::All, &["plain", "supervised"]),
    ] {
        let site = restore_with(&backup, which, Callbacks::Cancel);
        assert!(!json!(site).to_string().contains("4242"), "{site:?}");
        let states = [1, 2, 3, 4, 5].map(|number| &site[&history("ended", number)]["state"]);
        assert_eq!(
            states,
            ["KILLED", "KILLED", "KILLED", "FINISHED", "FINISHED"]
        );
        assert_eq!(site["context-last/plain"]["context"], id(1));
        let live = site.iter().filter(|(path, _)| path.starts_with("context/"));
        let live: Vec<ContextRecord> = live
            .map(|(_, record)| serde_json::from_value(record.clone()).unwrap())
            .collect();
        assert!(live.iter().map(|context| &context.name).eq(expected));
        for context in live {
            assert_eq!(context.state, ContextState::Restarting);
            assert_eq!(hour_of(context.id.as_str()), Some(NOW.hour()));
            assert_eq!(site[&format!("owner/{}", context.id)]["owner"], Value::Null);
            assert_eq!(context.rest["later"], 7);
        }
    }
}

#[test]
fn grants_pass_only_to_successor() {
    let grants = |number| {
        let record =
            json!({"context": id(number), "owner": "u", "grants": {"users": {"b": "use"}}});
        (format!("context-grants/{}", id(number)), record)
    };
    let backup = [
        live_context(1, "etl", &json!({})),
        grants(1),
        (history("ended", 2), context(2, "etl", "FINISHED")),
        grants(2),
    ];
    for (started, count) in [(StartContexts::All, 1), (StartContexts::None, 0)] {
        let site = restore_with(&backup, started, Callbacks::default());
        let shared = site.iter();
        let shared = shared
            .filter_map(|(path, record)| Some((path.strip_prefix("context-grants/")?, record)));
        assert_eq!(shared.clone().count(), count);
        for (id, record) in shared {
            assert_eq!(site[&format!("context/{id}")]["name"], "etl");
            assert_eq!(*record, with(grants(1).1, &json!({"context": id})));
        }
    }
}

/// A pending one is cancelled or kept; a delivered one is not sent again.
#[test]
fn pending_and_delivered_callbacks() {
    let report = |status| json!({"url": "http://r", "status": status, "attempts": 1});
    let pending = |number| {
        let record = json!({"url": "http://r?secret", "report": report("RETRYING")});
        (format!("callback/{}", id(number)), record)
    };
    let delivered = with(
        job(3, "FINISHED"),
        &json!({"callback": report("DELIVERED")}),
    );
    let backup = [
        pending(1),
        pending(2),
        pending(3),
        live_job(1, "RUNNING"),
        (history("done", 2), job(2, "FINISHED")),
        (history("done", 3), delivered),
    ];
    for (callbacks, status, kept) in [
        (Callbacks::Cancel, json!("FAILED"), &[][..]),
        (Callbacks::Send, Value::Null, &[id(1), id(2)]),
    ] {
        let site = restore_with(&backup, StartContexts::None, callbacks);
        let statuses =
            [1, 2, 3].map(|number| &site[&history("done", number)]["callback"]["status"]);
        assert_eq!(statuses, [&status, &status, &json!("DELIVERED")]);
        assert!(
            site.keys()
                .filter_map(|path| path.strip_prefix("callback/"))
                .eq(kept)
        );
    }
}

/// Unknown records are kept, and pointers follow the new cluster.
#[test]
fn unknown_records_and_pointers() {
    let site = restore(&[
        ("data/1".into(), json!({"name": "c/old/a"})),
        ("schedule/a/b".into(), json!({"every": "1h"})),
        (
            "imported/ab/x".into(),
            json!({"record": "c/old/done/1/x", "later": 7}),
        ),
        ("data-index".into(), json!({"files": 2, "last_upload": 5})),
        ("singleton".into(), json!({"later": 7})),
    ]);
    let expected = json!({
        "data/1": {"name": "c/old/a"},
        "schedule/a/b": {"every": "1h"},
        "imported/ab/x": {"record": "c/new/done/1/x", "later": 7},
        "data-index": {"files": 1, "last_upload": 5},
    });
    assert_eq!(json!(site), expected);
}

#[test]
fn records_keep_their_age() {
    let stored = |written_by| Stored {
        value: "{}".into(),
        version: Version(0),
        created: NOW,
        modified: NOW,
        written_by,
    };
    assert_eq!(last_written(&stored(transaction_id(TAKEN, 9))), TAKEN);
    assert_eq!(last_written(&stored(TransactionId("h:1#0a/7".into()))), NOW);
}

fn livy_object(kind: &str, number: u32, fields: &Value) -> (String, Value) {
    let record = json!({"id": {"kind": kind, "number": number}, "token": "t", "name": "n",
        "holds_name": true, "owner": "u", "details": null, "created": 1, "context": id(100),
        "context_name": "etl", "owns_context": true, "starting_bytes": 2, "idle_contexts": 0,
        "statements": {"first": 0, "submitted": 0, "next": 0, "cancelled": []}, "timeouts": {},
        "heartbeat": 1, "active": 1, "deleted": false, "later": 7});
    (format!("livy-{kind}/{number:010}"), with(record, fields))
}

/// Batches are never launched, sessions are omitted, and no number is used again.
#[test]
fn livy_batches_sessions_and_numbers() {
    let counter = |next: u32, objects: u32, bytes: u32| json!({"next": next, "objects": objects, "starting_bytes": bytes});
    let records = [
        live_context(100, "etl", &json!({})),
        livy_object("batch", 3, &json!({"job": id(1)})),
        // It was created after the counter had been read.
        livy_object("batch", 5, &json!({})),
        ("livy-counter/batch".to_owned(), counter(5, 1, 2)),
        ("livy-counter/session".to_owned(), counter(9, 1, 2)),
        ("livy-name/batch/n".to_owned(), json!({"number": 3})),
        ("livy-name/session/n".to_owned(), json!({"number": 8})),
        livy_object("session", 8, &json!({})),
        ("livy-statement/0000000008/0000000000".to_owned(), json!({})),
    ];
    let mut site = restore_with(&records, StartContexts::All, Callbacks::default());
    assert!(!site.keys().any(|path| path.starts_with("context/")));
    site.retain(|path, _| path.starts_with("livy"));
    assert_eq!(site.len(), 5, "{site:?}");
    assert_eq!(site["livy-counter/batch"], counter(1_000_006, 2, 0));
    assert_eq!(site["livy-counter/session"], counter(1_000_009, 0, 0));
    assert_eq!(site["livy-name/batch/n"], json!({"number": 5}));
    let summary = |number: u32| {
        let batch = &site[&format!("livy-batch/{number:010}")];
        json!([batch["end"]["outcome"], batch["holds_name"], batch["later"]])
    };
    assert_eq!(summary(3), json!([null, false, 7]));
    assert_eq!(summary(5), json!(["failure", true, 7]));
}

#[test]
fn drains_survive_only_repair() {
    let drains = SavedRecord::new("drains", TAKEN, r#"{"servers":{}}"#.into());
    let cluster = ClusterId::new("c");
    let mut restoration = Restoration::new(Survey::default(), &cluster, TAKEN, &cluster, NOW);
    assert!(restoration.place(&drains).is_empty());
    assert_eq!(restoration.for_repair().place(&drains).len(), 1);
}
