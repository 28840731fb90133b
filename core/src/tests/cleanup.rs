//! The holder deletes expired records, and nothing else (C5, J3, W2, W4, W6).

use super::fixtures::{context_id, job};
use super::world::{StoreResponse, World, config, layout, ms, s, secs};
use crate::config::Config;
use crate::identity::{CallId, ContextId, JobId};
use crate::output::Effect;
use crate::records::Rest;
use crate::records::call::{
    CallOperation, CallOutcome, CallRecord, CallState, KeyObject, KeyRecord,
};
use crate::records::context::{ContextRecord, ContextState, NameRecord};
use crate::records::imported::{Completeness, ImportedRecord};
use crate::records::job::{JobContextRecord, JobRecord, JobRefusal, JobState, Payload};
use crate::store::encode;
use crate::store::key::Key;
use crate::store::transaction::TRANSACTION_OPERATIONS_MAX;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

/// Times that let an hour pass quickly: these tests do not depend on the frequent timers.
fn calm() -> Config {
    let mut config = config();
    let times = &mut config.times;
    times.beat_renewal = secs(30);
    times.idle_barrier = secs(30);
    times.pulse = secs(30);
    times.vacant_after = secs(90);
    times.hung_after = secs(90);
    times.refound_after = secs(90);
    config
}

fn holder() -> World {
    World::member_with(1, &[1], 1, calm())
}

/// An id that is made now.
fn id(world: &World, n: u64) -> String {
    let millis = format!("{:012x}", world.stamp().0);
    format!("{}-{}-7000-8000-{n:012x}", &millis[..8], &millis[8..])
}

fn final_job(world: &mut World, n: u64, change: impl FnOnce(&mut JobRecord)) -> Key {
    let mut record = job(n, JobState::Finished);
    record.id = JobId::new(id(world, n));
    change(&mut record);
    let key = layout().done(&record.id);
    let owns = KeyObject::Job(record.id.clone());
    let digest = record.key.clone();
    world.other(|write| write.create(key.clone(), encode(&record)));
    if let Some(digest) = digest {
        has_key(world, &digest, owns);
    }
    key
}

fn has_key(world: &mut World, digest: &str, object: KeyObject) {
    let record = KeyRecord {
        request: "r".into(),
        object,
        rest: Rest::new(),
    };
    world.other(|write| write.create(layout().idempotency(digest), encode(&record)));
}

fn settled_call(world: &mut World, n: u64, digest: &str, outcome: CallOutcome) -> (Key, CallId) {
    let record = CallRecord {
        id: CallId::new(id(world, n)),
        user: "u".into(),
        route: "POST /contexts".into(),
        key: Some(digest.into()),
        deadline_ms: 30_000,
        operation: CallOperation::DeleteContext { name: "etl".into() },
        progress: CallState::Settled { outcome },
        rest: Rest::new(),
    };
    let key = layout().settled(&record.id);
    world.other(|write| write.create(key.clone(), encode(&record)));
    (key, record.id)
}

fn final_context(world: &mut World, n: u64) -> (Key, ContextId) {
    let context = ContextId::new(id(world, n));
    let record = ContextRecord {
        id: context.clone(),
        name: "etl".into(),
        settings: "{}".into(),
        adhoc: false,
        user: "u".into(),
        state: ContextState::Finished,
        intent: None,
        ending: None,
        started: world.stamp(),
        ended: Some(world.stamp()),
        given_up: None,
        error: None,
        application_id: None,
        url: None,
        key: None,
        rest: Rest::new(),
    };
    let key = layout().ended(&context);
    world.other(|write| write.create(key.clone(), encode(&record)));
    let last = NameRecord {
        context: context.clone(),
        rest: Rest::new(),
    };
    let name = layout().last_context("etl");
    if is_there(world, &name) {
        world.puts(name, &last);
    } else {
        world.other(|write| write.create(name, encode(&last)));
    }
    (key, context)
}

/// A job's live record, as its driver or the holder left it.
fn live_job(world: &mut World, n: u64, state: JobState, key: Option<&str>) -> [Key; 2] {
    let mut record = job(n, state);
    record.id = JobId::new(id(world, n));
    record.key = key.map(str::to_owned);
    record.config = Payload::Object(format!("config-{}", record.id));
    let place = JobContextRecord {
        context: context_id(1),
    };
    let keys = [
        layout().job(&context_id(1), &record.id),
        layout().job_context(&record.id),
    ];
    world.other(|write| {
        write
            .create(keys[0].clone(), encode(&record))
            .create(keys[1].clone(), encode(&place))
    });
    if let Some(digest) = key {
        has_key(world, digest, KeyObject::Job(record.id));
    }
    keys
}

fn is_there(world: &World, key: &Key) -> bool {
    world.store.records().any(|(other, _)| other == key)
}

/// Skips all but the last hour: a cleanup pass that looks far back ends within 50 minutes.
fn later(world: &mut World, hours: u32) {
    world.pause(HOUR * (hours - 1));
    world.pass(HOUR);
}

fn objects(world: &World) -> Vec<&str> {
    let all = world.effects.iter().filter_map(|effect| match effect {
        Effect::DeleteObjects { names } => Some(names.iter().map(String::as_str)),
        _ => None,
    });
    all.flatten().collect()
}

fn refused() -> JobState {
    JobState::Refused {
        refusal: JobRefusal::ContextGone,
    }
}

#[test]
fn expired_records_lose_their_objects() {
    let mut world = holder();
    let done = final_job(&mut world, 1, |job| {
        job.config = Payload::Object("config-1".into());
        job.result = Some(Payload::Object("result-1".into()));
    });
    let context = context_id(9);
    let (settled, _) = settled_call(&mut world, 2, "k2", CallOutcome::ContextStopped { context });
    let (ended, _) = final_context(&mut world, 3);
    let all = [done, settled, ended, layout().last_context("etl")];
    later(&mut world, 71);
    assert!(all.iter().all(|key| is_there(&world, key)));
    assert_eq!(objects(&world), [""; 0]);
    later(&mut world, 2);
    assert!(!all.iter().any(|key| is_there(&world, key)));
    assert_eq!(objects(&world), ["config-1", "result-1"]);
}

#[test]
fn query_rows_are_deleted_too() {
    let mut world = holder();
    let done = final_job(&mut world, 1, |job| {
        let result = r#"{"rowCount":9,"storage":{"objects":{"run":7,"pieces":2}}}"#;
        job.main_class = "doyen:sql".into();
        job.result = Some(Payload::Inline(result.into()));
    });
    later(&mut world, 71);
    assert_eq!(objects(&world), [""; 0]);
    later(&mut world, 2);
    let names = ["index", "0", "1"].map(|end| format!("rows-{}_7_{end}", done.name()));
    assert_eq!(objects(&world), names);
}

#[test]
fn imported_job_expires_by_end() {
    let mut world = holder();
    let name = JobId::new(id(&world, 1));
    let ended = world.stamp();
    let mut record = job(1, JobState::Finished);
    (record.id, record.ended) = (JobId::new("random"), Some(ended));
    record.result = Some(Payload::Object("result-1".into()));
    record.set_imported(Completeness::Whole);
    later(&mut world, 70);
    let keys = [layout().done(&name), layout().imported(&record.id)];
    let pointer = ImportedRecord::new(keys[0].clone());
    world.other(|import| {
        let import = import.create(keys[0].clone(), encode(&record));
        import.create(keys[1].clone(), encode(&pointer))
    });
    later(&mut world, 1);
    assert!(keys.iter().all(|key| is_there(&world, key)));
    later(&mut world, 2);
    assert!(!keys.iter().any(|key| is_there(&world, key)));
    assert_eq!(objects(&world), ["result-1"]);
}

/// They are stored by the hours of their ids, which no pass reads, and are found by the hour of
/// their end.
#[test]
fn long_lived_records_expire_by_end() {
    let mut world = holder().runs_context();
    world.puts_job(1, JobState::Running);
    world.pause(HOUR * 24 * 300);
    // Its driver sends no more heartbeats.
    world.pass(HOUR);
    assert!(world.ended(1).is_some() && world.done_job(1).is_some());
    assert_eq!(world.keys_with("/long-lived/").len(), 2);
    later(&mut world, 71);
    assert!(world.ended(1).is_some() && world.done_job(1).is_some());
    later(&mut world, 3);
    assert_eq!((world.ended(1), world.done_job(1)), (None, None));
    later(&mut world, 2);
    assert_eq!(world.keys_with("/long-lived/"), [""; 0]);
}

/// A later context has become the last one of that name.
#[test]
fn last_name_of_successor_stays() {
    let mut world = holder();
    let (first, _) = final_context(&mut world, 1);
    world.pause(HOUR * 10);
    let (second, id) = final_context(&mut world, 2);
    later(&mut world, 64);
    assert!(!is_there(&world, &first) && is_there(&world, &second));
    let last = world.get::<NameRecord>(&layout().last_context("etl"));
    assert_eq!(last.unwrap().value.context, id);
}

/// C5: keys are deleted 24 h after their object's end, their records later.
#[test]
fn c5_key_expires_before_record() {
    let mut world = holder();
    let done = final_job(&mut world, 1, |job| job.key = Some("k1".into()));
    let key = layout().idempotency("k1");
    later(&mut world, 23);
    assert!(is_there(&world, &key));
    later(&mut world, 2);
    assert!(!is_there(&world, &key) && is_there(&world, &done));
    later(&mut world, 48);
    assert!(!is_there(&world, &done));
}

/// C5: only its record points to a key, so a record that has one is kept as long as the key.
#[test]
fn c5_key_outlasts_short_retention() {
    let mut config = calm();
    config.times.cleanup_after = HOUR;
    let mut world = World::member_with(1, &[1], 1, config);
    let keyed = final_job(&mut world, 1, |job| job.key = Some("k1".into()));
    let plain = final_job(&mut world, 2, |_| {});
    let key = layout().idempotency("k1");
    later(&mut world, 3);
    assert!(is_there(&world, &keyed) && is_there(&world, &key));
    assert!(!is_there(&world, &plain));
    later(&mut world, 23);
    assert!(!is_there(&world, &keyed) && !is_there(&world, &key));
}

/// C5: only the key outlasts the retention, unless a callback still needs the result.
#[test]
fn c5_keyed_job_loses_content_promptly() {
    let mut config = calm();
    config.times.cleanup_after = HOUR;
    let mut world = World::member_with(1, &[1], 1, config);
    let [keyed, awaited] = [1, 2].map(|n| {
        final_job(&mut world, n, |job| {
            job.key = Some(format!("k{n}"));
            job.config = Payload::Inline(r#"{"password":"secret"}"#.into());
            job.result = Some(Payload::Object(format!("result-{n}")));
        })
    });
    let callback = layout().callback(&JobId::new(awaited.name()));
    world.other(|write| write.create(callback.clone(), "{}".into()));
    later(&mut world, 3);
    let read = |key: &Key| {
        world
            .store
            .get(key)
            .unwrap()
            .value
            .read::<JobRecord>()
            .unwrap()
    };
    let expired = read(&keyed);
    let kept = read(&awaited);
    assert!(expired.is_expired() && !kept.is_expired());
    assert_eq!(expired.state, JobState::Finished);
    assert_eq!(
        (expired.config, expired.result),
        (Payload::Inline("{}".into()), None)
    );
    assert_eq!(objects(&world), ["result-1"]);
    assert!(is_there(&world, &layout().idempotency("k1")));
}

#[test]
fn c9_inherited_refusals_last_a_day() {
    let mut world = holder();
    for n in 0..100 {
        settled_call(&mut world, n, "k", CallOutcome::ContextNotFound);
    }
    let context = context_id(9);
    let (kept, _) = settled_call(
        &mut world,
        100,
        "k",
        CallOutcome::ContextStopped { context },
    );
    later(&mut world, 25);
    assert_eq!(world.keys_with("/settled/"), [kept.as_str()]);
}

/// C5: a refusal frees the key, and the next request of that key has it.
#[test]
fn c5_reused_key_stays() {
    let mut world = holder();
    settled_call(&mut world, 1, "k", CallOutcome::ContextNotFound);
    world.pause(HOUR * 20);
    let context = context_id(9);
    let outcome = CallOutcome::ContextStopped { context };
    let (_, owner) = settled_call(&mut world, 2, "k", outcome);
    has_key(&mut world, "k", KeyObject::Call(owner));
    let key = layout().idempotency("k");
    later(&mut world, 23);
    assert!(is_there(&world, &key));
    later(&mut world, 2);
    assert!(!is_there(&world, &key));
}

/// J3: nothing of a refused job stays, though its gateway died before it could remove it.
#[test]
fn j3_refused_job_lasts_an_hour() {
    let mut world = holder();
    let left = live_job(&mut world, 1, refused(), Some("k1"));
    let name = format!("config-{}", left[0].name());
    let key = layout().idempotency("k1");
    world.pass(secs(3_500));
    assert!(is_there(&world, &left[0]) && is_there(&world, &key));
    later(&mut world, 2);
    assert!(!left.iter().any(|key| is_there(&world, key)));
    assert!(!is_there(&world, &key));
    assert_eq!(objects(&world), [name]);
}

#[test]
fn live_jobs_stay_dangling_pointers_go() {
    let mut world = holder();
    let running = live_job(&mut world, 1, JobState::Running, Some("k1"));
    let waiting = live_job(&mut world, 2, JobState::Submitted, None);
    let [gone, orphan] = live_job(&mut world, 3, JobState::Running, None);
    world.other(|write| write.delete_any(gone));
    later(&mut world, 3);
    later(&mut world, 100);
    assert!(
        running
            .iter()
            .chain(&waiting)
            .all(|key| is_there(&world, key))
    );
    assert!(is_there(&world, &layout().idempotency("k1")));
    assert!(!is_there(&world, &orphan));
}

/// W2, W6: every transaction begins with the fence, and is limited in size.
#[test]
fn w2_deletions_are_fenced_and_batched() {
    let mut world = holder();
    for n in 0..150 {
        final_job(&mut world, n, |job| job.key = Some(format!("k{n}")));
    }
    world.pause(HOUR * 73);
    world.forget();
    world.pass(secs(240));
    assert_eq!(world.keys_with("/done/"), [""; 0]);
    assert_eq!(world.keys_with("/key/"), [""; 0]);
    let cleaning = world.commits.iter().map(|(transaction, _)| transaction);
    let cleaning: Vec<_> = cleaning
        .filter(|transaction| {
            super::store::text(transaction)
                .iter()
                .any(|op| op.contains("done/"))
        })
        .collect();
    assert_eq!(cleaning.len(), 4);
    for transaction in cleaning {
        assert!(super::store::text(transaction)[0].starts_with("check singleton@"));
        assert!(transaction.operations.len() <= TRANSACTION_OPERATIONS_MAX);
    }
    let folder = layout().hour("done", (world.stamp().0 / 3_600_000) - 73);
    let looks = world
        .queries
        .iter()
        .filter(|q| q.pages.contains_key(&folder));
    assert_eq!(looks.count(), 1);
}

/// C1: an hour with more records than one answer holds is read and emptied page by page.
#[test]
fn large_hour_is_paged() {
    let mut world = holder();
    let folder = layout().hour("done", world.stamp().0 / 3_600_000);
    for n in 0..2_500 {
        final_job(&mut world, n, |_| {});
    }
    // A record that stays does not keep the pages after it from being read.
    let first = world.keys_with("/done/")[0].clone();
    world.other(|write| write.put_any(Key::new(first.as_str()), "{".into()));
    world.pause(HOUR * 73);
    world.forget();
    world.pass(secs(240));
    assert_eq!(world.keys_with("/done/"), [first]);
    let looks = world.queries.iter().filter_map(|q| q.pages.get(&folder));
    let looks: Vec<_> = looks.map(|page| page.records).collect();
    assert_eq!(looks, [1_000; 3]);
}

/// Every read has the store timeout, so a slow store is asked for smaller pages.
#[test]
fn slow_store_gets_smaller_pages() {
    let mut world = holder();
    for n in 0..300 {
        final_job(&mut world, n, |_| {});
    }
    world.page_max = 100;
    world.pause(HOUR * 73);
    world.pass(secs(600));
    assert_eq!(world.keys_with("/done/"), [""; 0]);
}

/// Cleanup is not urgent: it has one store operation at a time, and reads at most one hour's folder
/// per second.
#[test]
fn first_pass_is_delayed_and_paced() {
    let mut world = holder();
    let looks = |world: &World| {
        let all = world.queries.iter().flat_map(|query| query.pages.keys());
        all.filter(|folder| folder.as_str().contains("/job-context/"))
            .count()
    };
    world.pass(secs(115));
    assert_eq!(looks(&world), 0);
    world.pass(secs(10));
    world.forget();
    world.pass(secs(10));
    assert_eq!(looks(&world), 10);
}

/// W1: one record that was changed meanwhile does not prevent the deletion of the others.
#[test]
fn refused_batch_is_retried_singly() {
    let mut world = holder();
    let keys = [1, 2, 3].map(|n| final_job(&mut world, n, |_| {}));
    world.pause(HOUR * 73);
    world.hold(keys[0].clone());
    world.pass(secs(240));
    assert_eq!(world.held().len(), 1);
    world.other(|write| write.put_any(keys[1].clone(), "{}".into()));
    world.let_go(StoreResponse::Commit);
    world.pass(secs(5));
    let left = keys.map(|key| is_there(&world, &key));
    assert_eq!(left, [false, true, false]);
}

/// W4: objects are deleted only when their records are known to be gone.
#[test]
fn w4_objects_await_confirmed_deletion() {
    for (response, left) in [(StoreResponse::Lost, false), (StoreResponse::Unknown, true)] {
        let mut world = holder();
        let done = final_job(&mut world, 1, |job| {
            job.result = Some(Payload::Object("result-1".into()));
        });
        world.pause(HOUR * 73);
        world.hold(done.clone());
        world.pass(secs(240));
        assert_eq!(objects(&world), [""; 0]);
        world.let_go(response);
        world.pass(secs(5));
        assert_eq!(is_there(&world, &done), left);
        let expected: &[&str] = if left { &[] } else { &["result-1"] };
        assert_eq!(objects(&world), expected);
    }
}

/// S, W1: a server that has lost the singleton deletes nothing more.
#[test]
fn ended_tenure_deletes_nothing() {
    let mut world = World::member(1, &[1, 2], 1);
    let done = final_job(&mut world, 1, |job| {
        job.result = Some(Payload::Object("result-1".into()));
    });
    world.pause(HOUR * 73);
    world.hold(done.clone());
    world.pass(secs(240));
    assert_eq!(world.held().len(), 1);
    world.takes_singleton(&s(2));
    world.let_go(StoreResponse::Commit);
    world.pass(secs(600));
    assert!(is_there(&world, &done));
    assert_eq!(objects(&world), [""; 0]);
}

#[test]
fn survives_outage_and_damaged_record() {
    let mut world = holder();
    let done = final_job(&mut world, 1, |_| {});
    let damaged = final_job(&mut world, 2, |_| {});
    world.other(|write| write.put_any(damaged.clone(), "{".into()));
    world.pause(HOUR * 73);
    world.store_unavailable = true;
    world.pass(secs(240));
    assert!(is_there(&world, &done));
    world.store_unavailable = false;
    world.pass(ms(100));
    later(&mut world, 2);
    assert!(!is_there(&world, &done) && is_there(&world, &damaged));
    let named = format!("{:?}", world.events);
    assert!(named.contains(damaged.as_str()), "{named}");
}

#[test]
fn passes_hourly_far_pass_daily() {
    let mut world = holder();
    let [first, between, second] = [40, 20, 40].map(|minutes| {
        world.pages = 0;
        world.pass(secs(minutes * 60));
        world.pages
    });
    assert_eq!(between, 0);
    assert!(0 < second && second < first / 4, "{first}, then {second}");
}

#[test]
fn far_pass_yields_to_due_pass() {
    let mut world = holder();
    let old = final_job(&mut world, 1, |_| {});
    world.now = world.now.after(HOUR * 1_000);
    let recent = final_job(&mut world, 2, |_| {});
    let left = |world: &World| [&recent, &old].map(|key| is_there(world, key));
    world.pause(HOUR * 71);
    world.pass(secs(400));
    assert_eq!(left(&world), [true, true]);
    world.pause(HOUR * 2);
    world.pass(secs(200));
    assert_eq!(left(&world), [false, true]);
    world.pass(secs(900));
    assert_eq!(left(&world), [false, false]);
}
