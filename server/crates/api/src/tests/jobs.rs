//! Reading, listing and killing jobs.

use super::support::{THEN, World, context, job};
use axum::body::{Body, Bytes};
use doyen_core::identity::{JobId, hour_of};
use doyen_core::output::Answer;
use doyen_core::records::Rest;
use doyen_core::records::context::ContextState;
use doyen_core::records::job::{BinaryType, JobError, JobRecord, JobRefusal, JobState, Payload};
use doyen_core::records::long_lived::LongLivedRecord;
use doyen_core::store::encode;
use doyen_core::store::transaction::Change;
use doyen_core::time::Stamp;
use futures_util::future::join_all;
use serde_json::json;
use std::sync::atomic::Ordering;
use std::time::{SystemTime, UNIX_EPOCH};

fn plain(text: &str) -> String {
    format!(r#"{{"status":"ERROR","result":"{text}"}}"#)
}

fn report(job: &JobRecord, duration: &str, status: &str, more: &str) -> String {
    format!(
        r#"{{"jobId":"{}","startTime":"2024-03-05T09:10:11.120Z","classPath":"com.acme.Count","kind":"job","title":"com.acme.Count","name":"com.acme.Count","user":"anonymous","binaries":[{{"name":"wordcount","sha256":"00"}}],"context":"etl","contextId":"{}","duration":"{duration}","status":"{status}"{more}}}"#,
        job.id, job.context
    )
}

#[tokio::test]
async fn kind_and_title_beside_class() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    let jar = BinaryType::Jar;
    let program = BinaryType::Executable;
    for (class, binary_type, kind, title) in [
        ("a.Count", jar, "job", "a.Count"),
        ("main:a.Main", jar, "application", "a.Main"),
        ("doyen:sql", jar, "query", "SQL query"),
        ("doyen:statement", jar, "statement", "Livy statement"),
        ("main:x", program, "job", "wordcount main:x"),
    ] {
        let mut record = job(&etl, JobState::Running);
        record.main_class = class.to_owned();
        record.class_path[0].binary_type = binary_type;
        world.put_job(&record);
        let reply = world.get(&format!("/jobs/{}", record.id)).await;
        let report: serde_json::Value = serde_json::from_str(&reply.body).unwrap();
        let shown = json!([report["classPath"], report["kind"], report["title"]]);
        assert_eq!(shown, json!([class, kind, title]));
    }
}

#[tokio::test]
async fn reports_by_state() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    let failed = JobError::new("E", "boom");
    let killed = |job: &JobRecord| {
        format!(
            r#","result":{{"message":"Job {} killed","errorClass":"spark.jobserver.JobManagerActor$JobKilledException","stack":""}}"#,
            job.id
        )
    };
    let not_done = "Job not done yet";
    let refused = JobState::Refused {
        refusal: JobRefusal::WrongType,
    };
    for (state, duration, status, more) in [
        (JobState::Submitted, not_done, "STARTED", ""),
        (JobState::Running, not_done, "RUNNING", ""),
        (JobState::Finished, "6.341 secs", "FINISHED", ""),
        (
            JobState::Error,
            "6.341 secs",
            "ERROR",
            r#","result":{"message":"boom","errorClass":"E","stack":""}"#,
        ),
        (JobState::Killed, "6.341 secs", "KILLED", "killed"),
        (
            refused,
            "6.341 secs",
            "ERROR",
            r#","result":{"message":"Invalid job type for this context","errorClass":"","stack":""}"#,
        ),
    ] {
        let mut record = job(&etl, state.clone());
        record.error = (state == JobState::Error).then(|| failed.clone());
        world.put_job(&record);
        let reply = world.get(&format!("/jobs/{}", record.id)).await;
        let more = if more == "killed" {
            killed(&record)
        } else {
            more.to_owned()
        };
        reply.is("report", 200, &report(&record, duration, status, &more));
    }
    for odd in ["x", "..", "a%2Fb"] {
        assert_eq!(world.get(&format!("/jobs/{odd}")).await.status, 404);
    }
}

#[tokio::test]
async fn inline_streamed_and_missing_results() {
    let world = World::new();
    let etl = context("etl", ContextState::Finished);
    world.objects.objects.lock().unwrap().insert(
        "result-1".into(),
        Bytes::from_static(br#"{"words":[["the",3],["a",2]]}"#),
    );
    for (result, more) in [
        (None, ""),
        (Some(Payload::Inline("[1,2]".into())), r#","result":[1,2]"#),
        (Some(Payload::Inline("null".into())), r#","result":null"#),
        (Some(Payload::Inline("not json".into())), ""),
        (
            Some(Payload::Object("result-1".into())),
            r#","result":{"words":[["the",3],["a",2]]}"#,
        ),
        (Some(Payload::Object("gone".into())), ""),
    ] {
        let mut record = job(&etl, JobState::Finished);
        record.result = result;
        world.put_job(&record);
        let reply = world.get(&format!("/jobs/{}", record.id)).await;
        let is_warned = reply
            .header("warning")
            .is_some_and(|it| it.contains("is lost"));
        assert_eq!(is_warned, record.result.is_some() && more.is_empty());
        reply.is(
            "result",
            200,
            &report(&record, "6.341 secs", "FINISHED", more),
        );
        assert_eq!(reply.header("content-type"), Some("application/json"));
    }
}

#[tokio::test]
async fn config_only_of_asynchronous_jobs() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    let record = job(&etl, JobState::Running);
    world.put_job(&record);
    let reply = world.get(&format!("/jobs/{}/config", record.id)).await;
    assert_eq!(reply.json(), json!({"a": {"c": "x"}, "b": 1}));
    assert!(reply.body.contains("\n  "), "pretty-printed");
    let mut large = job(&etl, JobState::Running);
    large.config = Payload::Object("config-1".into());
    world.put_job(&large);
    let path = format!("/jobs/{}/config", large.id);
    assert_eq!(world.get(&path).await.status, 404);
    let text = Bytes::from_static(br#"{"k":"v"}"#);
    world
        .objects
        .objects
        .lock()
        .unwrap()
        .insert("config-1".into(), text);
    assert_eq!(world.get(&path).await.json(), json!({"k": "v"}));
    let mut sync = job(&etl, JobState::Running);
    sync.sync = true;
    world.put_job(&sync);
    for id in [sync.id.as_str(), "unknown"] {
        let reply = world.get(&format!("/jobs/{id}/config")).await;
        reply.is(
            "no configuration",
            404,
            &plain(&format!("No such job ID {id}")),
        );
    }
}

#[tokio::test]
async fn responses_to_killing_a_job() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    let delete = async |id: &JobId| {
        world
            .send(&format!("DELETE /jobs/{id}"), &[], Body::empty())
            .await
    };
    let ended = |state: JobState, error: Option<JobError>| {
        let mut record = job(&etl, state);
        record.error = error;
        record
    };
    let error = Some(JobError::new("E", "boom"));
    let errored = r#"{"status":"ERROR","ERROR":{"message":"boom","errorClass":"E","stack":""}}"#;
    let unexpected = plain("Received an unexpected message");
    for (row, record, status, body) in [
        (
            "errored",
            ended(JobState::Error, error.clone()),
            200,
            errored.to_owned(),
        ),
        ("no error", ended(JobState::Error, None), 500, unexpected),
        (
            "finished",
            ended(JobState::Finished, None),
            404,
            String::new(),
        ),
        ("killed", ended(JobState::Killed, None), 404, String::new()),
    ] {
        world.put_job(&record);
        let none = plain(&format!("No running job with ID {}", record.id));
        let body = if body.is_empty() { none } else { body };
        delete(&record.id).await.is(row, status, &body);
    }
    assert!(world.gateway.kills.lock().unwrap().is_empty());
    let record = job(&etl, JobState::Running);
    world.put_job(&record);
    let mut done = record.clone();
    done.state = JobState::Killed;
    world.will_answer(Answer::JobDone(Box::new(done.clone())));
    delete(&record.id)
        .await
        .is("running", 200, r#"{"status":"KILLED"}"#);
    done.state = JobState::Error;
    done.error = error;
    world.will_answer(Answer::JobDone(Box::new(done.clone())));
    delete(&record.id)
        .await
        .is("failed meanwhile", 200, errored);
    done.state = JobState::Finished;
    world.will_answer(Answer::JobDone(Box::new(done)));
    assert_eq!(delete(&record.id).await.status, 404, "finished meanwhile");
    let unknown = JobId::new("unknown");
    delete(&unknown)
        .await
        .is("unknown", 404, &plain("No such job ID unknown"));
}

/// The request waits no longer than those steps take.
#[tokio::test]
async fn kill_wait_covers_all_steps() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    let mut record = job(&etl, JobState::Running);
    world.put_job(&record);
    let line = format!("DELETE /jobs/{}", record.id);
    let waiting = Answer::JobWaiting {
        job: record.id.clone(),
    };
    for _ in 0..3 {
        world.will_answer(waiting.clone());
    }
    let reply = world.send(&line, &[], "").await;
    assert_eq!(reply.status, 500);
    assert_eq!(
        reply.json()["result"]["errorClass"],
        "akka.pattern.AskTimeoutException"
    );
    record.state = JobState::Killed;
    world.will_answer(waiting);
    world.will_answer(Answer::JobDone(Box::new(record)));
    assert_eq!(world.send(&line, &[], "").await.status, 200);
}

pub(super) fn id_hours_ago(hours: u64) -> JobId {
    id_seconds_ago(hours * 3600)
}

fn id_seconds_ago(seconds: u64) -> JobId {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_secs();
    let stamp = uuid::Timestamp::from_unix(uuid::NoContext, now - seconds, 0);
    JobId::new(uuid::Uuid::new_v7(stamp).to_string())
}

/// A list filters first and then limits, newest first, over live jobs and history.
#[tokio::test]
async fn list_filter_limit_and_order() {
    let world = World::new();
    world.get("/jobs").await.is("empty", 200, "[]");
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    let mut ids = Vec::new();
    for (hours, state) in [
        (100, JobState::Finished),
        (72, JobState::Error),
        (30, JobState::Finished),
        (2, JobState::Finished),
        (1, JobState::Killed),
        (0, JobState::Finished),
        (0, JobState::Running),
        (0, JobState::Submitted),
    ] {
        let mut record = job(&etl, state);
        let number = u64::try_from(ids.len()).unwrap();
        record.id = id_seconds_ago(hours * 3_600 + 100 - 10 * number);
        record.started = Stamp(THEN + 3_600_000 * (1_000 - hours) + number);
        world.put_job(&record);
        ids.push(record.id.to_string());
    }
    // The list reads this job twice while its record moves. The terminal state counts.
    let mut moving = job(&etl, JobState::Running);
    moving.id = id_seconds_ago(100);
    moving.started = Stamp(THEN + 3_600_000 * 1_000 - 1);
    world.put_job(&moving);
    moving.state = JobState::Finished;
    world.put(world.layout.done(&moving.id), encode(&moving));
    for (query, expected) in [
        ("", vec![6, 5, 99, 4, 3, 2, 1]),
        ("?limit=2", vec![6, 5]),
        ("?limit=0", vec![]),
        ("?limit=-1", vec![]),
        // The one that moves was running when the live ones were read.
        ("?status=running", vec![6, 99]),
        ("?status=FINISHED&limit=3", vec![5, 99, 3]),
        ("?status=error", vec![1]),
        ("?status=KILLED", vec![4]),
        ("?status=STARTED", vec![]),
        ("?status=nonsense", vec![]),
    ] {
        let reply = world.get(&format!("/jobs{query}")).await;
        let found: Vec<String> = reply
            .json()
            .as_array()
            .unwrap()
            .iter()
            .map(|job| job["jobId"].as_str().unwrap().to_owned())
            .collect();
        let name = |index: &usize| ids.get(*index).cloned().unwrap_or(moving.id.to_string());
        let expected: Vec<String> = expected.iter().map(name).collect();
        assert_eq!(found, expected, "{query}");
        assert_eq!(reply.status, 200, "{query}");
    }
}

#[tokio::test]
async fn list_reads_independent_of_retention() {
    let two_years = std::time::Duration::from_secs(730 * 24 * 3_600);
    let world = World::with(|settings| settings.retention = two_years);
    let etl = context("etl", ContextState::Running);
    let mut ids = Vec::new();
    for hours in [None, Some(0), Some(3), Some(200), Some(201), Some(17_000)] {
        if let Some(hours) = hours {
            let mut ended = job(&etl, JobState::Finished);
            (ended.id, ended.started) = (id_hours_ago(hours), Stamp(THEN - 3_600_000 * hours));
            world.put_job(&ended);
            ids.push(ended.id.to_string());
        }
        for query in ["", "?status=FINISHED"] {
            // The index learns of a record in an old hour by a notification.
            for watcher in &*world.store.watchers.lock().unwrap() {
                watcher.send(Change::Everything).unwrap();
            }
            tokio::task::yield_now().await;
            world.store.reads.store(0, Ordering::SeqCst);
            let reply = world.get(&format!("/jobs{query}")).await.json();
            let found = reply.as_array().unwrap().iter().map(|job| &job["jobId"]);
            assert!(found.eq(&ids), "{hours:?} {query}: {reply}");
            let reads = world.store.reads.load(Ordering::SeqCst) as usize;
            assert!(reads <= 3 + ids.len(), "{hours:?} {query}: {reads} reads");
        }
    }
}

/// Only its idempotency key is left.
#[tokio::test]
async fn expired_job_is_not_rerun() {
    let world = World::new();
    let mut expired = job(&context("etl", ContextState::Running), JobState::Finished);
    expired.rest.insert("expired".to_owned(), json!(THEN));
    world.put_job(&expired);
    assert_eq!(world.get("/jobs").await.body, "[]");
    for path in ["", "/config", "/log"] {
        let reply = world.get(&format!("/jobs/{}{path}", expired.id)).await;
        assert_eq!(reply.status, 404, "{path}");
    }
    let answer = Answer::JobDone(Box::new(expired));
    world.gateway.answers.lock().unwrap().push_back(answer);
    let repeat = "POST /jobs?context=etl&cp=file:///a.jar&mainClass=M";
    let reply = world
        .send(repeat, &["Idempotency-Key: k"], Body::empty())
        .await;
    assert_eq!(reply.status, 410);
    assert!(reply.body.contains("ended as FINISHED"), "{}", reply.body);
}

/// Their records are filed under the hour in which they began.
#[tokio::test]
async fn list_includes_long_lived_jobs() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    let mut ids = Vec::new();
    for (began, ended) in [(1, 0), (2_000, 71), (2_100, 90), (2_400, 2)] {
        let mut record = job(&etl, JobState::Finished);
        record.id = id_hours_ago(began);
        record.started = Stamp(THEN - 3_600_000 * began);
        world.put_job(&record);
        let hour = hour_of(id_hours_ago(ended).as_str()).unwrap();
        let named = LongLivedRecord {
            record: world.layout.done(&record.id),
            rest: Rest::new(),
        };
        let name = world.layout.long_lived(hour).child(record.id.as_str());
        world.put(name, encode(&named));
        ids.push(record.id.to_string());
    }
    let behind = format!("?cursor={}", ids[1]);
    for (query, expected) in [
        ("", vec![0, 1, 3]),
        ("?limit=2", vec![0, 1]),
        (&behind, vec![3]),
    ] {
        let reply = world.get(&format!("/jobs{query}")).await.json();
        let found = reply.as_array().unwrap().iter().map(|job| &job["jobId"]);
        let expected = expected.iter().map(|index: &usize| &ids[*index]);
        assert!(found.eq(expected), "{query}: {reply}");
    }
}

#[tokio::test]
async fn list_continues_within_full_hour() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    let mut ids = Vec::new();
    for seconds in 0..40 {
        let state = match seconds {
            33 => JobState::Error,
            _ => JobState::Finished,
        };
        let mut record = job(&etl, state);
        record.id = id_seconds_ago(seconds);
        record.started = Stamp(THEN - seconds);
        world.put_job(&record);
        ids.push(record.id.to_string());
    }
    for (query, expected) in [("?limit=3", 0..3), ("?limit=2&status=error", 33..34)] {
        let reply = world.get(&format!("/jobs{query}")).await.json();
        let found = reply.as_array().unwrap().iter().map(|job| &job["jobId"]);
        assert!(found.eq(&ids[expected]), "{query}: {reply}");
    }
}

#[tokio::test]
async fn pages_have_each_job_once() {
    let world = World::new();
    let contexts = ["etl", "ad\"hoc"].map(|name| context(name, ContextState::Running));
    contexts.iter().for_each(|each| world.put_context(each));
    let now = u64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    let mut jobs = Vec::new();
    for number in 0..60_u8 {
        let state = match number % 5 {
            0 => JobState::Running,
            1 => JobState::Error,
            _ => JobState::Finished,
        };
        let mut record = job(&contexts[usize::from(number % 2)], state);
        let age = u64::from(number) * 700;
        (record.id, record.started) = (id_seconds_ago(age), Stamp(now - age * 1_000));
        record.user = format!("user{}", number % 3);
        world.put_job(&record);
        jobs.push(record);
    }
    let time = |index: usize| doyen_support::time::instant(jobs[index].started);
    let between = format!("since={}&until={}", time(40), time(9));
    let by_id = format!("context={}", contexts[0].id);
    let those = |is_wanted: fn(&usize) -> bool| (0..60).filter(is_wanted).collect::<Vec<_>>();
    for (filter, expected) in [
        ("", those(|_| true)),
        ("status=running,ERROR", those(|number| number % 5 < 2)),
        (
            "context=ad%22hoc&user=user0",
            those(|number| number % 6 == 3),
        ),
        (&by_id, those(|number| number % 2 == 0)),
        (&between, (10..=40).collect()),
        ("user=etl", Vec::new()),
    ] {
        let mut found = Vec::new();
        let mut next = Some(format!("/jobs?limit=4&{filter}"));
        while let Some(path) = next {
            let page = world.get(&path).await;
            let list = page.json().as_array().unwrap().clone();
            found.extend(list.iter().map(|job| job["jobId"].clone()));
            let link = page.headers.get("link").map(|link| link.to_str().unwrap());
            next = link.map(|link| link[1..link.find('>').unwrap()].to_owned());
        }
        let expected: Vec<&str> = expected.iter().map(|at| jobs[*at].id.as_str()).collect();
        assert_eq!(found, expected, "{filter}");
    }
}

/// It still finds the jobs that end or appear later.
#[tokio::test]
async fn filter_scans_history_once() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    let put = |seconds: u64, state: JobState| {
        let mut record = job(&etl, state);
        (record.id, record.started) = (id_seconds_ago(seconds), Stamp(THEN - seconds));
        world.put_job(&record);
        record
    };
    for number in 1..=3_000 {
        put(number * 70, JobState::Finished);
    }
    let failed = put(100_000, JobState::Error);
    let mut long = put(50_000, JobState::Running);
    let list = async |expected: &[&JobRecord]| {
        let before = world.store.reads.load(Ordering::SeqCst);
        let reply = world.get("/jobs?status=ERROR&limit=5").await.json();
        let found = reply.as_array().unwrap().iter().map(|job| &job["jobId"]);
        assert!(
            found.eq(expected.iter().map(|job| job.id.as_str())),
            "{reply}"
        );
        world.store.reads.load(Ordering::SeqCst) - before
    };
    assert!(list(&[&failed]).await > 50);
    // This store responds at once, so the first scan was over before the watch was set.
    tokio::task::yield_now().await;
    list(&[&failed]).await;
    assert!(list(&[&failed]).await < 10);
    long.state = JobState::Error;
    world.put_job(&long);
    let new = put(0, JobState::Error);
    list(&[&new, &long, &failed]).await;
    // As an import writes it.
    let old = put(70_001, JobState::Error);
    let change = Change::Record(world.layout.done(&old.id));
    let watcher = world.store.watchers.lock().unwrap()[0].clone();
    watcher.send(change).unwrap();
    tokio::task::yield_now().await;
    for _ in 0..2 {
        assert!(list(&[&new, &long, &old, &failed]).await < 10);
    }
}

/// Rule B2: waiting reads share a round of the store.
#[tokio::test]
async fn concurrent_requests_share_rounds() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    let record = job(&etl, JobState::Running);
    world.put_job(&record);
    let path = format!("/jobs/{}", record.id);
    let reads = || world.store.reads.load(Ordering::SeqCst);
    for reply in join_all((0..9).map(|_| world.get(&path))).await {
        assert_eq!(reply.json()["status"], "RUNNING");
    }
    assert_eq!(reads(), 2, "one to find where it lies, one for the job");
    world.get(&path).await;
    assert_eq!(reads(), 3, "that is known now");
}

#[tokio::test]
async fn unreadable_record_hides_only_itself() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    world.put_job(&job(&etl, JobState::Running));
    world.put(
        world.layout.job(&etl.id, &JobId::new("damaged")),
        "{".into(),
    );
    assert_eq!(world.get("/jobs").await.json().as_array().unwrap().len(), 1);
}
