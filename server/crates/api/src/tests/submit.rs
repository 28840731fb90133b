//! `POST /jobs`, and its idempotency keys (rule C5).

use super::support::{World, context, job};
use doyen_core::identity::{ContextId, JobId};
use doyen_core::output::Answer;
use doyen_core::records::call::CallOutcome;
use doyen_core::records::context::ContextState;
use doyen_core::records::job::{BinaryType, JobError, JobRecord, JobRefusal, JobState, Payload};
use serde_json::{Value, json};
use std::sync::atomic::Ordering;
use std::time::Duration;

const ZIP: &[u8] = b"PK\x03\x04 and more";
const SUBMIT: &str = "POST /jobs?cp=wordcount&mainClass=com.acme.Count&context=etl";

fn plain(text: &str) -> String {
    format!(r#"{{"status":"ERROR","result":"{text}"}}"#)
}

async fn world() -> World {
    let world = World::new();
    let reply = world
        .upload("wordcount", "application/python-wheel", ZIP)
        .await;
    assert_eq!(reply.status, 201);
    world
}

fn taken(state: JobState) -> JobRecord {
    job(&context("etl", ContextState::Running), state)
}

#[tokio::test]
async fn responses_to_each_answer_of_core() {
    let refused = Answer::JobRefused;
    let error = JobError::new("java.lang.Throwable", "One(SparkJobInvalid(No input))");
    let shape = |label: &str| {
        format!(
            r#"{{"status":"{label}","result":{{"message":"One(SparkJobInvalid(No input))","errorClass":"java.lang.Throwable","stack":""}}}}"#
        )
    };
    let mut url = error.clone();
    url.error_class = "java.net.MalformedURLException".into();
    for (row, answer, status, body) in [
        (
            "slots",
            refused(JobRefusal::NoSlots { max: 8 }),
            503,
            r#"{"status":"NO SLOTS AVAILABLE","result":"Too many running jobs (8) for job context 'etl'"}"#.to_owned(),
        ),
        (
            "validation",
            refused(JobRefusal::ValidationFailed { error: error.clone() }),
            400,
            shape("VALIDATION FAILED"),
        ),
        ("class", refused(JobRefusal::ClassNotFound), 404, plain("classPath com.acme.Count not found")),
        (
            "loading",
            refused(JobRefusal::LoadingFailed { error }),
            400,
            shape("JOB LOADING FAILED"),
        ),
        (
            "url",
            refused(JobRefusal::LoadingFailed { error: url }),
            400,
            shape("JOB LOADING FAILED: Malformed URL")
                .replace("java.lang.Throwable", "java.net.MalformedURLException"),
        ),
        ("type", refused(JobRefusal::WrongType), 400, plain("Invalid job type for this context")),
        ("stopping", refused(JobRefusal::ContextStopping), 409, plain("Context stop in progress")),
        ("gone", refused(JobRefusal::ContextGone), 404, plain("context etl not found")),
        ("no context", Answer::ContextNotFound, 404, plain("context etl not found")),
        (
            "C5",
            Answer::KeyMismatch,
            422,
            plain("this Idempotency-Key was used with another request"),
        ),
        (
            "time",
            Answer::JobWaiting { job: JobId::new("j1") },
            500,
            r#"{"status":"ERROR","result":{"message":"Ask timed out after [300 ms]: job j1 goes on; ask GET /jobs/j1","errorClass":"akka.pattern.AskTimeoutException","stack":""}}"#.to_owned(),
        ),
    ] {
        let world = world().await;
        world.will_answer(answer).send(SUBMIT, &[], "").await.is(row, status, &body);
    }
}

/// The client hangs up during an outage of the store.
#[tokio::test]
async fn hang_up_drops_synchronous_job() {
    let millis = Duration::from_millis;
    for (sync, outage_ms, submitted) in [(true, 200, 0), (true, 10, 1), (false, 200, 1)] {
        let world = world().await;
        world.will_answer(Answer::JobAccepted(Box::new(taken(JobState::Running))));
        world.store.is_unavailable.store(true, Ordering::SeqCst);
        tokio::time::pause();
        let line = format!("{SUBMIT}&sync={sync}");
        let sent = tokio::time::timeout(millis(5), world.send(&line, &[], "")).await;
        assert!(sent.is_err());
        tokio::time::sleep(millis(outage_ms)).await;
        world.store.is_unavailable.store(false, Ordering::SeqCst);
        tokio::time::sleep(millis(1_000)).await;
        tokio::time::resume();
        let jobs = world.gateway.jobs.lock().unwrap().len();
        assert_eq!(jobs, submitted, "sync={sync}, {outage_ms} ms");
    }
}

/// Whatever state the job has reached since.
#[tokio::test]
async fn asynchronous_job_is_202_started() {
    let world = world().await;
    for state in [JobState::Running, JobState::Finished, JobState::Error] {
        let mut record = taken(state);
        record.result = Some(Payload::Inline("1".into()));
        world.will_answer(Answer::JobAccepted(Box::new(record.clone())));
        let reply = world.send(SUBMIT, &[], r#"{"input":{"a":1}}"#).await;
        let body = format!(
            r#"{{"jobId":"{}","startTime":"2024-03-05T09:10:11.120Z","classPath":"com.acme.Count","kind":"job","title":"com.acme.Count","name":"com.acme.Count","user":"anonymous","binaries":[{{"name":"wordcount","sha256":"00"}}],"context":"etl","contextId":"{}","duration":"Job not done yet","status":"STARTED"}}"#,
            record.id, record.context
        );
        reply.is("asynchronous", 202, &body);
    }
    let jobs = world.gateway.jobs.lock().unwrap();
    assert_eq!(
        jobs[0].config,
        Payload::Inline(r#"{"input":{"a":1}}"#.into())
    );
    assert_eq!(
        (jobs[0].sync, jobs[0].wait),
        (false, Duration::from_millis(300))
    );
    assert_eq!(jobs[0].context_name, "etl");
    let entry = &jobs[0].class_path[0];
    assert_eq!(
        (entry.name.as_str(), entry.binary_type),
        ("wordcount", BinaryType::Wheel)
    );
    assert!(
        world
            .objects
            .objects
            .lock()
            .unwrap()
            .contains_key(entry.hash.as_ref().unwrap())
    );
    assert!(doyen_core::identity::hour_of(jobs[0].id.as_str()).is_some());
}

#[tokio::test]
async fn synchronous_result_or_error() {
    let world = world().await;
    let line = format!("{SUBMIT}&sync=true&timeout=70");
    let error = Some(JobError::new("E", "boom"));
    for (state, result, error, more) in [
        (
            JobState::Finished,
            Some("{\"a\":1}"),
            None,
            r#""result":{"a":1}"#,
        ),
        (JobState::Finished, None, None, r#""result":[]"#),
        (
            JobState::Error,
            None,
            error,
            r#""status":"ERROR","result":{"message":"boom","errorClass":"E","stack":""}"#,
        ),
    ] {
        let mut record = taken(state);
        record.result = result.map(|text| Payload::Inline(text.into()));
        record.error = error;
        world.will_answer(Answer::JobDone(Box::new(record.clone())));
        let reply = world.send(&line, &[], "").await;
        reply.is(
            "synchronous",
            200,
            &format!(r#"{{"jobId":"{}",{more}}}"#, record.id),
        );
    }
    let jobs = world.gateway.jobs.lock().unwrap();
    assert_eq!(
        (jobs[0].sync, jobs[0].wait),
        (true, Duration::from_secs(39))
    );
}

/// Core answers `JobDone` for a job that ended before it was acknowledged. The response is 200.
#[tokio::test]
async fn asynchronous_job_that_never_ran() {
    let world = world().await;
    let mut record = taken(JobState::Error);
    record.never_ran = true;
    record.error = Some(JobError::new("ValueError", "validate is broken"));
    world.will_answer(Answer::JobDone(Box::new(record.clone())));
    let body = format!(
        r#"{{"jobId":"{}","status":"ERROR","result":{{"message":"validate is broken","errorClass":"ValueError","stack":""}}}}"#,
        record.id
    );
    let reply = world.send(SUBMIT, &[], "").await;
    reply.is("validation threw", 200, &body);
    assert!(!world.gateway.jobs.lock().unwrap()[0].sync);
}

/// Nothing is submitted after a failed check.
#[tokio::test]
async fn check_order_matches_spark_jobserver() {
    let world = world().await;
    let config = |text: &str| plain(&format!("Cannot parse config: {text}"));
    let callback = r#"{"status":"ERROR","result":{"message":"Callback Url has to be 'http'/'https'","errorClass":"java.lang.IllegalArgumentException","stack":""}}"#;
    let protocol = r#"{"status":"JOB LOADING FAILED: Malformed URL","result":{"message":"unknown protocol: gopher","errorClass":"java.net.MalformedURLException","stack":""}}"#;
    let neither = config("To start the job appName or cp parameters should be configured!");
    let class_path = config("classPath parameter is missing!");
    let main_class = config("mainClass parameter is missing!");
    for (line, status, body) in [
        ("POST /jobs?callbackUrl=ftp://x", 500, callback.to_owned()),
        ("POST /jobs", 400, neither.clone()),
        ("POST /jobs?mainClass=a&classPath=b", 400, neither),
        ("POST /jobs?appName=a&mainClass=b", 400, class_path),
        ("POST /jobs?cp=a&classPath=b", 400, main_class),
        (
            "POST /jobs?cp=nope&mainClass=b",
            404,
            plain("appName nope not found"),
        ),
        (
            "POST /jobs?cp=wordcount,nope&mainClass=b",
            404,
            plain("appName nope not found"),
        ),
        (
            "POST /jobs?appName=nope&classPath=b",
            404,
            plain("appName nope not found"),
        ),
        (
            "POST /jobs?cp=gopher://h/x.jar&mainClass=b",
            400,
            protocol.to_owned(),
        ),
    ] {
        world.send(line, &[], "").await.is(line, status, &body);
    }
    let nested = "[".repeat(100_000);
    for bad in ["{", "[1]", "\"text\"", nested.as_str()] {
        let reply = world
            .send("POST /jobs?callbackUrl=ftp://x", &[], bad.to_owned())
            .await;
        assert_eq!(reply.status, 400, "the body is parsed first");
        assert!(reply.body.contains("Cannot parse config: "));
    }
    assert!(world.gateway.jobs.lock().unwrap().is_empty());
    assert!(world.gateway.calls.lock().unwrap().is_empty());
}

#[tokio::test]
async fn no_context_means_ad_hoc() {
    let world = world().await;
    let body = r#"{"spark":{"context-settings":{"doyen":{"engine":"process"}}},"x":1}"#;
    world.will_answer(Answer::JobRefused(JobRefusal::NoSlots { max: 8 }));
    let line = "POST /jobs?cp=wordcount&mainClass=com.acme.Count&spark.proxy.user=alice";
    let reply = world.send(line, &["idempotency-key: k1"], body).await;
    reply.is(
        "no slots",
        503,
        r#"{"status":"NO SLOTS AVAILABLE","result":"Too many running jobs (8) for job context 'ad-hoc'"}"#,
    );
    let jobs = world.gateway.jobs.lock().unwrap();
    let job = &jobs[0];
    let adhoc = jobs[0].adhoc.as_ref().unwrap();
    let name = &job.context_name;
    let uuid = name
        .strip_prefix("alice~")
        .and_then(|n| n.strip_suffix("-com.acme.Count"));
    assert_eq!(uuid.map(str::len), Some(36), "{name}");
    let settings: Value = serde_json::from_str(&adhoc.settings).unwrap();
    let expected = json!({"doyen": {"engine": "process"}, "spark": {"proxy": {"user": "alice"}}});
    assert_eq!(settings, expected);
    assert!(doyen_core::identity::hour_of(adhoc.call.as_str()).is_some());
    assert_eq!(adhoc.wait, Duration::from_secs(60));
    assert!(job.key.is_some(), "core protects both steps with it (C5)");
    assert!(world.gateway.calls.lock().unwrap().is_empty());
}

#[tokio::test]
async fn ad_hoc_context_outcomes() {
    let context = ContextId::new("x");
    let error = JobError::new("java.io.IOException", "no java");
    for (row, answer, status, body) in [
        (
            "start failed",
            Answer::Call(CallOutcome::ContextFailed { context: context.clone(), error }),
            500,
            r#"{"status":"ERROR","result":{"message":"java.io.IOException: no java","errorClass":"java.lang.RuntimeException","stack":""}}"#.to_owned(),
        ),
        (
            "C4",
            Answer::CallInProgress { context },
            503,
            plain("in progress: ad-hoc context x is still starting"),
        ),
        (
            "C4 open",
            Answer::Call(CallOutcome::Expired),
            503,
            plain("no singleton holder decided the request in time; try again"),
        ),
        (
            "C5",
            Answer::KeyMismatch,
            422,
            plain("this Idempotency-Key was used with another request"),
        ),
        (
            "C5 refused",
            Answer::JobNotFound,
            503,
            plain("the job was refused; another request of its Idempotency-Key got the reason"),
        ),
    ] {
        let world = world().await;
        world.will_answer(answer);
        let line = "POST /jobs?cp=wordcount&mainClass=M";
        world.send(line, &[], "").await.is(row, status, &body);
    }
}

/// If the context ends before it takes the job, the client is asked to retry.
#[tokio::test]
async fn ad_hoc_context_ends_early() {
    const ADHOC: &str = "POST /jobs?cp=wordcount&mainClass=M";
    let world = world().await;
    for (answer, status_if_named) in [
        (Answer::ContextNotFound, 404),
        (Answer::JobRefused(JobRefusal::ContextGone), 404),
        (Answer::JobRefused(JobRefusal::ContextStopping), 409),
    ] {
        for (line, headers, status) in [
            (ADHOC, &[][..], 503),
            (ADHOC, &["Idempotency-Key: k"], 503),
            (SUBMIT, &["Idempotency-Key: k"], status_if_named),
        ] {
            world.will_answer(answer.clone());
            let reply = world.send(line, headers, "").await;
            assert_eq!(reply.status, status, "{line} {headers:?}: {answer:?}");
        }
    }
}

#[tokio::test]
async fn untaken_large_configuration_is_deleted() {
    let world = world().await;
    let body = json!({"text": "x".repeat(40_000)}).to_string();
    world.will_answer(Answer::Unknown);
    assert_eq!(world.send(SUBMIT, &[], body.clone()).await.status, 503);
    let config = world.gateway.jobs.lock().unwrap()[0].config.clone();
    let Payload::Object(name) = config else {
        panic!("inline");
    };
    let kept = world.objects.objects.lock().unwrap().get(&name).cloned();
    assert_eq!(
        kept.unwrap(),
        body,
        "it may have been taken: the object stays"
    );
    world.will_answer(Answer::JobRefused(JobRefusal::WrongType));
    assert_eq!(world.send(SUBMIT, &[], body).await.status, 400);
    let Payload::Object(second) = world.gateway.jobs.lock().unwrap()[1].config.clone() else {
        panic!("inline");
    };
    let there = || world.objects.objects.lock().unwrap().contains_key(&second);
    let end = std::time::Instant::now() + Duration::from_secs(5);
    while there() && std::time::Instant::now() < end {
        tokio::task::yield_now().await;
    }
    assert!(!there());
}

#[tokio::test]
async fn ignored_context_settings_warn() {
    let world = world().await;
    let block = r#"{"spark": {"context-settings": {"num-cpu-cores": 2}}}"#;
    for (query, body, warns) in [
        ("", "", false),
        ("&spark.executor.memory=2g", "", true),
        ("", block, true),
    ] {
        world.will_answer(Answer::JobAccepted(Box::new(taken(JobState::Running))));
        let reply = world.send(&format!("{SUBMIT}{query}"), &[], body).await;
        assert_eq!(reply.status, 202);
        assert_eq!(reply.header("warning").is_some(), warns, "{query} {body}");
    }
}
