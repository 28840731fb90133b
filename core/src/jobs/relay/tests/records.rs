//! Reads, watches and transactions (rules V2 to V4).

use super::*;
use crate::jobs::relay::evidence::OWNERSHIP_VALID_FOR;
use crate::records::context::DriverPhase;
use crate::records::job::{JobError, JobRefusal, JobState, Payload};
use crate::records::layout::cluster_key;
use crate::records::long_lived::create_final;
use crate::records::reports::Segment;
use crate::store::transaction::TRANSACTION_BYTES_MAX;
use crate::wire::Message;
use std::time::Duration;

const CLOSED: &str = "is not open";
const FORM: &str = "no transaction of this form";
const NOT_OWNER: &str = "does not own";
const HOUR: Duration = Duration::from_secs(3_600);

fn put_job(record: &impl Record, version: u32) -> Transaction {
    fenced(OWN).put(job_key(OWN), encode(record), Version(version))
}

fn finished() -> Value {
    with(
        with(json!(job(OWN)), "state", JobState::Finished),
        "ended",
        STAMP,
    )
}

fn deleted_job() -> Transaction {
    fenced(OWN).delete(job_key(OWN), Version(0))
}

fn end_job(record: &Value) -> Transaction {
    let done = layout().done(&job_id(OWN));
    let ended = record["ended"].as_u64();
    create_final(deleted_job(), &layout(), done, record, ended.map(Stamp))
}

fn log(start: u64, end: u64) -> Value {
    json!({"attempt": INTENT, "segments": [Segment::new(INTENT, start, end)]})
}

fn create(key: Key, record: &Value) -> Transaction {
    transaction().create(key, encode(record))
}

fn huge_error() -> JobError {
    JobError::new("E", "x".repeat(33 << 10))
}

#[test]
fn foreign_query_denied_without_read() {
    let mut site = Site::new();
    let layout = layout();
    let own = context(OWN);
    let other = context(OTHER);
    let keys = [
        layout.context(&other),
        layout.owner(&other),
        layout.life(&other),
        job_key(OTHER),
        layout.singleton(),
        layout.binary("b"),
        layout.context_grants(&own),
        layout.tokens().child(&"0".repeat(64)),
        layout.token_changes(),
        layout.token_files(),
        layout.report(other.as_str(), "connect"),
        layout.report(own.as_str(), "unknown"),
        Key::new(format!(
            "{}/../{other}/{}",
            layout.jobs(&own),
            job_id(OTHER)
        )),
        Layout::new(&ClusterId::new("another")).context(&own),
    ];
    let listings = [
        Query::default().with_folder(layout.jobs(&own)),
        Query::default().with_page(layout.jobs(&own), 1_025),
        Query::default().with_page(layout.jobs(&other), 1),
        Query::default().with_page(layout.data_files(), 1),
    ];
    for query in keys
        .map(|key| Query::keys([key]))
        .into_iter()
        .chain(listings)
    {
        assert_denied(&site.request(Request::Read(query)), CLOSED);
    }
    assert_eq!(site.reads, 0);
}

#[test]
fn large_query_denied_without_read() {
    let mut site = Site::new();
    let jobs = |count| (1..=count).map(|number| layout().job(&context(OWN), &job_id(number)));
    let logs = [OWN, 3].map(|number| layout().log(job_id(number).as_str()));
    for query in [Query::keys(jobs(521)), Query::keys(logs)] {
        assert_denied(&site.request(Request::Read(query)), "so much at once");
    }
    assert_eq!(site.reads, 0);
    assert_eq!(site.read(jobs(520)).records.len(), 1);
}

#[test]
fn reads_hide_secret_and_foreign_results() {
    let mut site = Site::new();
    let roster = crate::records::cluster::Roster::default();
    let cluster = json!({"id": "site", "secret": "hush", "next_secret": "hush", "roster": roster});
    site.set(cluster_key(), &cluster);
    let [own, other] = [OWN, OTHER].map(|number| layout().done(&job_id(number)));
    site.set(own.clone(), &job(OWN));
    site.set(other.clone(), &job(OTHER));
    let snapshot = site.read([cluster_key(), own.clone(), other]);
    let keys: BTreeSet<_> = snapshot.records.keys().cloned().collect();
    assert_eq!(keys, [cluster_key(), own].into());
    assert!(!json!(snapshot).to_string().contains("hush"));
    site.set(cluster_key(), &json!({"secret": "hush"}));
    assert!(site.read([cluster_key()]).records.is_empty());
}

#[test]
fn job_events_reach_current_attempt_only() {
    let mut site = Site::new();
    let mut notified = |reads: bool, ends: bool, key: &Key| {
        if ends {
            site.end_attempt();
        }
        if reads {
            site.read([layout().owner(&context(OWN))]);
        }
        site.relay.changed(site.now, &Change::Record(key.clone()));
        site.outputs()
    };
    let own = |change| [RelayOutput::Notify(attempt(OWN), change)];
    let job = job_key(OWN);
    let owner = layout().owner(&context(OWN));
    assert_eq!(notified(false, false, &job), own(Change::Everything));
    assert_eq!(
        notified(true, false, &job),
        own(Change::Record(job.clone()))
    );
    assert_eq!(notified(true, false, &cluster_key()), []);
    assert_eq!(notified(true, true, &job), []);
    assert_eq!(notified(false, false, &owner), own(Change::Record(owner)));
}

#[test]
fn lost_watch_is_announced_gradually() {
    let mut site = Site::new();
    (3..=40).for_each(|number| site.relay.open(&attempt(number)));
    site.relay.changed(site.now, &Change::Everything);
    site.relay.step(site.now);
    let mut rounds = vec![site.outputs()];
    while let Some(due) = site.relay.deadline() {
        site.relay.step(due);
        rounds.push(site.outputs());
    }
    assert_eq!(rounds.iter().map(Vec::len).collect::<Vec<_>>(), [16, 16, 8]);
    let all = (1..=40).map(|number| RelayOutput::Notify(attempt(number), Change::Everything));
    assert_eq!(rounds.concat(), all.collect::<Vec<_>>());
}

#[test]
fn only_known_forms_are_committed() {
    let mut site = Site::new();
    let layout = layout();
    let record = encode(&job(OWN));
    let done = encode(&finished());
    let named = |id: String| Transaction {
        id: TransactionId(id),
        ..put_job(&job(OWN), 0)
    };
    for (made, words) in [
        (transaction(), FORM),
        (named("x".repeat(129)), FORM),
        (named("\0".into()), FORM),
        (named("restore/1".into()), FORM),
        (put_job(&json!("x".repeat(300_000)), 0), FORM),
        (fenced(OWN).put_any(job_key(OWN), record.clone()), FORM),
        (
            fenced(OWN).create(layout.job(&context(OWN), &job_id(7)), record.clone()),
            FORM,
        ),
        (
            fenced(OWN).delete(layout.context(&context(OWN)), Version(0)),
            FORM,
        ),
        (put_job(&job(OWN), 0).delete_any(job_key(OTHER)), FORM),
        (deleted_job(), FORM),
        (end_job(&finished()).delete_any(job_key(OTHER)), FORM),
        (
            deleted_job().create(layout.done(&job_id(OTHER)), done),
            CLOSED,
        ),
        (
            transaction().put(job_key(OWN), record.clone(), Version(0)),
            CLOSED,
        ),
        (fenced(OWN).put(job_key(OTHER), record, Version(0)), CLOSED),
        (status(OTHER, &status_record(OWN)), CLOSED),
    ] {
        site.denies(made, words);
    }
}

#[test]
fn takes_only_free_context_for_itself() {
    let mut site = Site::new();
    let own = context(OWN);
    let take = |owner: &Value, version| {
        transaction()
            .check(layout().context(&own), Version(0))
            .put(layout().owner(&own), encode(owner), Version(version))
            .put(layout().life(&own), encode(&status_record(OWN)), Version(0))
    };
    site.denies(take(&owner(OWN), 0), NOT_OWNER);
    site.set(layout().owner(&own), &json!({"intent": INTENT}));
    site.denies(take(&owner(OTHER), 1), "only name itself");
    site.denies(take(&with(owner(OWN), "intent", 6), 1), "only name itself");
    site.denies(
        take(&with(owner(OWN), "x", "x".repeat(9_000)), 1),
        "too large",
    );
    site.commits(take(&owner(OWN), 1));
    site.set(layout().owner(&own), &json!({"intent": 6}));
    site.denies(take(&with(owner(OWN), "intent", 6), 3), NOT_OWNER);
}

#[test]
fn status_is_own_and_limited() {
    let mut site = Site::new();
    let lease = |millis: u64| json!({"driver": Incarnation(OWN), "duration_ms": millis});
    let ended = DriverPhase::Ended {
        orderly: false,
        error: Some(huge_error()),
    };
    for (record, words) in [
        (json!([]), "damaged"),
        (status_record(OTHER), "another driver"),
        (
            with(status_record(OWN), "x", "x".repeat(9_000)),
            "too large",
        ),
        (with(status_record(OWN), "phase", ended), "too large"),
        (
            with(status_record(OWN), "lease", lease(3_600_001)),
            "too long",
        ),
    ] {
        site.denies(status(OWN, &record), words);
    }
    site.commits(status(
        OWN,
        &with(status_record(OWN), "lease", lease(3_600_000)),
    ));
}

#[test]
fn live_job_keeps_submitted_fields() {
    let mut site = Site::new();
    let killed = with(json!(job(OWN)), "kill", true);
    site.set(job_key(OWN), &killed);
    let refused = |refusal| json!(JobState::Refused { refusal });
    let error = huge_error();
    for (field, value, words) in [
        ("user", json!("bob"), "was submitted"),
        ("context", json!(context(OTHER)), "was submitted"),
        (
            "config",
            json!(Payload::Object("x".into())),
            "was submitted",
        ),
        ("kill", json!(false), "was submitted"),
        ("unknown", json!(1), "was submitted"),
        ("state", json!(JobState::Finished), "moves to the history"),
        (
            "state",
            refused(JobRefusal::LoadingFailed { error }),
            "too large",
        ),
        ("state", json!(7), "damaged"),
    ] {
        site.denies(put_job(&with(killed.clone(), field, value), 1), words);
    }
    site.commits(put_job(
        &with(killed.clone(), "state", refused(JobRefusal::WrongType)),
        1,
    ));
    site.denies(put_job(&killed, 2), "was refused");
}

#[test]
fn job_end_checks_result_and_time() {
    let mut site = Site::new();
    let result = |job| json!(Payload::Object(format!("{:064}-result-{}", 0, job_id(job))));
    for (field, value, words) in [
        ("state", json!(JobState::Running), "has not ended"),
        ("ended", Value::Null, "has not ended"),
        ("ended", json!(STAMP.after(HOUR * 25)), "future"),
        ("result", result(OTHER), "not an object of this job"),
        (
            "result",
            json!(Payload::Inline("1,\"x\":2".into())),
            "not JSON",
        ),
        ("user", json!("bob"), "was submitted"),
    ] {
        site.denies(end_job(&with(finished(), field, value)), words);
    }
    let late = with(finished(), "ended", STAMP.after(HOUR * 24));
    site.commits(end_job(&with(late, "result", result(OWN))));
}

#[test]
fn write_reads_only_for_unknown_version() {
    let mut site = Site::new();
    site.read([job_key(OWN)]);
    site.commits(put_job(&job(OWN), 0));
    site.commits(put_job(&job(OWN), 1));
    assert_eq!(site.reads, 1);
    site.set(job_key(OWN), &job(OWN));
    site.commits(put_job(&job(OWN), 3));
    assert_eq!(site.reads, 2);
    let stale = Request::Commit(put_job(&job(OWN), 1));
    let refused = CommitOutcome::Refused { operation: 1 };
    assert_eq!(site.request(stale.clone()), Response::Commit(refused));
    site.is_store_down = true;
    assert_eq!(site.request(stale), Response::Unavailable("down".into()));
}

#[test]
fn reports_are_own_and_valid() {
    let mut site = Site::new();
    let own = layout().log(job_id(OWN).as_str());
    for (record, words) in [
        (json!([INTENT, []]), "record is damaged"),
        (with(log(0, 1), "attempt", 6), "another attempt"),
        (log(2, 1), "segments are damaged"),
        (log(0, (256 << 10) + 1), "segments are damaged"),
        (json!({"attempt": INTENT}), "segments are damaged"),
    ] {
        site.denies(create(own.clone(), &record), words);
    }
    site.commits(create(own.clone(), &log(0, 256 << 10)));
    assert_eq!(site.read([own.clone()]).records.len(), 1);
    site.denies(transaction().delete_any(own), FORM);
    for foreign in [job_id(OTHER).as_str(), context(OTHER).as_str()] {
        let key = layout().log(foreign);
        site.denies(create(key.clone(), &log(0, 1)), CLOSED);
        assert_denied(&site.request(Request::Read(Query::keys([key]))), CLOSED);
    }
    let progress = layout().report(context(OWN).as_str(), "progress");
    site.denies(create(progress.clone(), &log(0, 1)), "segments are damaged");
    let huge = json!({"attempt": INTENT, "x": "x".repeat(TRANSACTION_BYTES_MAX - 1_024)});
    site.denies(create(progress.clone(), &huge), "too large");
    site.commits(create(progress.clone(), &json!({"attempt": INTENT})));
    site.commits(transaction().delete_any(progress));
}

#[test]
fn summaries_of_own_jobs_only() {
    let mut site = Site::new();
    let record = json!({"attempt": INTENT});
    site.commits(create(layout().summary(job_id(OWN).as_str()), &record));
    let key = layout().summary(job_id(OTHER).as_str());
    site.denies(create(key.clone(), &record), CLOSED);
    assert_denied(&site.request(Request::Read(Query::keys([key]))), CLOSED);
}

/// It reads the `owner` record, and may store its log for a while.
#[test]
fn ended_attempt_keeps_owner_and_log() {
    let mut site = Site::new();
    let owner = layout().owner(&context(OWN));
    let key = layout().log(context(OWN).as_str());
    site.read([job_key(OWN)]);
    site.end_attempt();
    let snapshot = site.read([owner.clone(), job_key(OWN)]);
    assert_eq!(snapshot.records.keys().collect::<Vec<_>>(), [&owner]);
    assert_denied(
        &site.request(Request::Read(Query::keys([job_key(OWN)]))),
        NOT_OWNER,
    );
    let stolen = transaction().check(owner, Version(1));
    site.denies(
        stolen.put(job_key(OWN), encode(&job(OWN)), Version(0)),
        NOT_OWNER,
    );
    site.commits(create(key.clone(), &log(0, 1)));
    assert_eq!(site.read([key.clone()]).records.len(), 1);
    site.now = site.now.after(OWNERSHIP_VALID_FOR);
    site.denies(
        transaction().put_any(key.clone(), encode(&log(0, 2))),
        NOT_OWNER,
    );
    assert_denied(&site.request(Request::Read(Query::keys([key]))), NOT_OWNER);
}

#[test]
fn damaged_owner_grants_nothing() {
    let mut site = Site::new();
    site.set(layout().owner(&context(OWN)), &json!(7));
    assert_denied(
        &site.request(Request::Read(Query::keys([job_key(OWN)]))),
        NOT_OWNER,
    );
    site.set(layout().owner(&context(OWN)), &owner(OWN));
    assert_eq!(site.read([job_key(OWN)]).records.len(), 1);
}

#[test]
fn sends_only_own_heartbeats() {
    let heartbeat = |number, intent| Message::DriverBeat {
        sequence: 1,
        context: context(number),
        context_name: String::new(),
        intent,
        owns: true,
    };
    let hint = Message::JobHint {
        context: context(OWN),
        job: job_id(OWN),
    };
    assert!(attempt(OWN).may_send(&heartbeat(OWN, INTENT)));
    for message in [
        heartbeat(OTHER, INTENT),
        heartbeat(OWN, IntentNumber(6)),
        hint,
    ] {
        assert!(!attempt(OWN).may_send(&message), "{message:?}");
    }
}

#[test]
fn job_end_may_only_drop_config() {
    let configured = |record, text: &str| with(record, "config", Payload::Inline(text.into()));
    let mut site = Site::new();
    site.store
        .commit(&transaction().delete_any(job_key(OWN)), STAMP);
    site.set(job_key(OWN), &configured(json!(job(OWN)), r#"{"a":1}"#));
    site.denies(
        put_job(&configured(json!(job(OWN)), "{}"), 0),
        "was submitted",
    );
    site.denies(
        end_job(&configured(finished(), r#"{"a":2}"#)),
        "was submitted",
    );
    site.commits(end_job(&configured(finished(), "{}")));
}

#[test]
fn no_start_in_the_future() {
    let started_in = |hours| {
        let mut job = job(OWN);
        job.set_start(1, STAMP.after(HOUR * hours));
        put_job(&job, 0)
    };
    let mut site = Site::new();
    site.denies(started_in(25), "future");
    site.commits(started_in(24));
}

#[test]
fn notified_of_named_objects() {
    let mut site = Site::new();
    site.read([]);
    let change = |kind| Change::Record(layout().report(context(OWN).as_str(), kind));
    for kind in ["progress", "objects"] {
        site.relay.changed(site.now, &change(kind));
    }
    assert_eq!(
        site.outputs(),
        [RelayOutput::Notify(attempt(OWN), change("objects"))]
    );
}
