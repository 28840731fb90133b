//! The engine `process`.

use super::harness::{Trial, bytes_below, failure, finished, killed, running, script, until};
use doyen_core::input::EffectReport;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobRefusal};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

const PROCESS: &str = r#"{"doyen":{"engine":"process"}}"#;

async fn ready(settings: &str) -> Trial {
    let trial = Trial::new(settings).await;
    assert_eq!(trial.expect_ready().await, None);
    trial
}

#[tokio::test]
async fn job_protocol_on_descriptor_three() {
    let trial = ready(PROCESS).await;
    let echo = script("printf '{\"class\":\"%s\",\"config\":%s}' \"$1\" \"$(cat)\" >&3");
    trial.submit("a", echo, "main", r#"{"n":1}"#).await;
    assert_eq!(trial.next().await, running("a"));
    let result = r#"{"class":"main","config":{"n":1}}"#;
    assert_eq!(trial.next().await, finished("a", result));
    trial.submit("b", script("exit 0"), "main", "{}").await;
    assert_eq!(trial.next().await, running("b"));
    assert_eq!(trial.next().await, finished("b", "null"));
    let jobs = std::fs::read_dir(trial.folder.jobs()).unwrap();
    let left: Vec<_> = jobs.map(|entry| entry.unwrap().file_name()).collect();
    assert!(
        left.iter()
            .all(|name| name.to_string_lossy().ends_with(".log")),
        "configuration or result were left: {left:?}"
    );
    trial.stop().await;
}

#[tokio::test]
async fn job_learns_of_its_leftovers() {
    let trial = ready(PROCESS).await;
    let log_of = async |job: &str, body: &str| {
        trial.submit(job, script(body), "main", "{}").await;
        assert_eq!(trial.next().await, running(job));
        assert_eq!(trial.next().await, finished(job, "null"));
        std::fs::read_to_string(trial.folder.jobs().join(format!("{job}.log"))).unwrap()
    };
    let log = log_of("a", "(sleep 0.2; echo late) & mkdir empty").await;
    assert_eq!(log, "late\n");
    let body =
        "mkdir out; echo 1 >out/part; ln -s out link; sleep 600 & setsid tail -f /dev/null &";
    let log = log_of("b", body).await;
    for text in ["and were killed: ", "sleep", "tail", "left link, out in /"] {
        assert!(log.contains(text), "{text} in {log}");
    }
    assert_eq!(log_of("c", "cat out/part").await, "1\n");
    let dies = script("sleep 600 & kill -9 $$");
    trial.submit("d", dies, "main", "{}").await;
    assert_eq!(trial.next().await, running("d"));
    failure(trial.next().await);
    let log = std::fs::read_to_string(trial.folder.jobs().join("d.log")).unwrap();
    assert!(log.contains("were killed: sleep"), "{log}");
    trial.stop().await;
    trial.expect_nothing_left().await;
}

/// The pruning of logs takes this file as the sign that the job runs.
#[tokio::test]
async fn large_configuration_is_beside_the_log() {
    let trial = ready(PROCESS).await;
    let config = format!(r#"{{"text":"{}"}}"#, "x".repeat(40_000));
    trial
        .submit("a", script("exec sleep 600"), "main", &config)
        .await;
    assert_eq!(trial.next().await, running("a"));
    let lies = std::fs::read_to_string(trial.folder.jobs().join("a.config"));
    assert_eq!(lies.unwrap(), config);
    trial.stop().await;
    trial.expect_nothing_left().await;
}

#[tokio::test]
async fn the_shipped_examples_work() {
    let trial = ready(PROCESS).await;
    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/drivers/examples/process/");
    let read = |name: &str| std::fs::read_to_string(format!("{examples}{name}")).unwrap();
    let config = r#"{"input":{"text":"A rose is a rose\nis a rose"},"top":2}"#;
    trial
        .submit("a", read("example_job.py"), "word-count", config)
        .await;
    assert_eq!(trial.next().await, running("a"));
    assert_eq!(trial.next().await, finished("a", r#"{"a": 3, "rose": 3}"#));
    trial
        .submit("b", read("noop_job.sh"), "nothing", "{}")
        .await;
    assert_eq!(trial.next().await, running("b"));
    assert_eq!(trial.next().await, finished("b", "\"nothing\""));
    trial.stop().await;
}

#[tokio::test]
async fn failure_shows_exit_code_and_output() {
    let trial = ready(PROCESS).await;
    let failing = script("echo out; echo it broke >&2; exit 7");
    trial.submit("a", failing, "main", "{}").await;
    assert_eq!(trial.next().await, running("a"));
    let error = failure(trial.next().await);
    assert_eq!(error.message, "the job's program ended with exit code 7");
    assert_eq!(error.stack, "out\nit broke\n");
    trial
        .submit("b", script("kill -SEGV $$"), "main", "{}")
        .await;
    assert_eq!(trial.next().await, running("b"));
    let error = failure(trial.next().await);
    assert_eq!(
        error.message,
        "the job's program was ended by signal 11 (SIGSEGV); the likely cause is a crash in native code"
    );
    trial.stop().await;
}

#[tokio::test]
async fn result_must_be_json() {
    let trial = ready(PROCESS).await;
    trial
        .submit("a", script("echo hello >&3"), "main", "{}")
        .await;
    assert_eq!(trial.next().await, running("a"));
    let error = failure(trial.next().await);
    assert!(error.message.contains("not JSON"), "{}", error.message);
    assert!(error.message.contains("`hello`"), "{}", error.message);
    let endless = script("head -c 70000000 /dev/zero | tr '\\0' 1 >&3");
    trial.submit("b", endless, "main", "{}").await;
    assert_eq!(trial.next().await, running("b"));
    let error = failure(trial.next().await);
    assert!(
        error.message.contains("has 70000000 bytes"),
        "{}",
        error.message
    );
    trial.stop().await;
}

#[tokio::test]
async fn non_executable_is_refused() {
    let trial = ready(PROCESS).await;
    for (job, program, reported) in [
        ("a", "#!/no/such/interpreter\n", "its first line names"),
        ("c", "echo the C library would run this\n", "is no program"),
        ("d", "", "is no program"),
    ] {
        trial.submit(job, program.to_owned(), "main", "{}").await;
        let EffectReport::JobRefused { refusal, .. } = trial.next().await else {
            panic!("it was taken");
        };
        let JobRefusal::LoadingFailed { error } = refusal else {
            panic!("{refusal:?}");
        };
        assert!(error.message.contains(reported), "{}", error.message);
    }
    trial.submit_with("b", Vec::new(), "main", "{}").await;
    assert!(matches!(
        trial.next().await,
        EffectReport::JobRefused {
            refusal: JobRefusal::LoadingFailed { .. },
            ..
        }
    ));
    trial.stop().await;
}

#[tokio::test]
async fn huge_output_does_not_fill_disk() {
    let trial = ready(PROCESS).await;
    let loud = script("echo first; head -c 1000000000 /dev/zero; echo; echo last; exit 1");
    trial.submit("a", loud, "main", "{}").await;
    assert_eq!(trial.next().await, running("a"));
    let error = failure(trial.next().await);
    assert!(error.stack.ends_with("last\n") && error.stack.len() <= 4096);
    let jobs = trial.folder.jobs();
    assert!(
        bytes_below(&jobs) < 9 * 1024 * 1024,
        "{}",
        bytes_below(&jobs)
    );
    let head = std::fs::read(jobs.join("a.log")).unwrap();
    assert!(head.starts_with(b"first\n"));
    trial.stop().await;
}

#[tokio::test]
async fn kill_reports_its_step() {
    let trial = ready(PROCESS).await;
    let before = trial.processes().len();
    trial
        .submit("a", script("exec sleep 600"), "main", "{}")
        .await;
    assert_eq!(trial.next().await, running("a"));
    trial.kill("a").await;
    assert_eq!(trial.next().await, killed("a", "terminated"));
    // It ignores SIGTERM, and what it started has a session of its own.
    let stubborn =
        script("trap '' TERM; setsid sleep 600 & echo; touch up; while :; do sleep 1; done");
    trial.submit("b", stubborn, "main", "{}").await;
    assert_eq!(trial.next().await, running("b"));
    let up = trial.folder.work().join("up");
    until("the stubborn job is up", || up.exists()).await;
    trial.kill("b").await;
    assert_eq!(trial.next().await, killed("b", "killed"));
    // It obeys, though its end is reported only after that of what it has detached.
    let detaches = script("setsid sh -c 'touch detached; exec sleep 600' & wait");
    trial.submit("c", detaches, "main", "{}").await;
    assert_eq!(trial.next().await, running("c"));
    let detached = trial.folder.work().join("detached");
    until("the job has detached a process", || detached.exists()).await;
    trial.kill("c").await;
    assert_eq!(trial.next().await, killed("c", "terminated"));
    for log in ["b.log", "c.log"] {
        let log = std::fs::read_to_string(trial.folder.jobs().join(log)).unwrap();
        assert!(log.contains("were killed: sleep"), "{log}");
    }
    until("what the jobs started is gone", || {
        trial.processes().len() == before
    })
    .await;
    trial.kill("never-started").await;
    assert_eq!(trial.next().await, killed("never-started", "cancelled"));
    trial.stop().await;
}

#[tokio::test]
async fn validation_runs_first_if_enabled() {
    let settings = r#"{"doyen":{"engine":"process","validate":true}}"#;
    let trial = ready(settings).await;
    let program = script(
        "if [ \"$1\" = --validate ]; then echo ignored; echo \"no $2\" >&2; [ \"$2\" = good ]; \
         exit; fi; printf 1 >&3",
    );
    trial.submit("a", program.clone(), "bad", "{}").await;
    let EffectReport::JobRefused { refusal, .. } = trial.next().await else {
        panic!("it was taken");
    };
    let JobRefusal::ValidationFailed { error } = refusal else {
        panic!("{refusal:?}");
    };
    assert_eq!(error.message, "no bad");
    trial.submit("b", program, "good", "{}").await;
    assert_eq!(trial.next().await, running("b"));
    assert_eq!(trial.next().await, finished("b", "1"));
    trial.stop().await;
}

#[tokio::test]
async fn large_result_holds_next_job_back() {
    let trial = ready(PROCESS).await;
    trial.store.refusals.store(3, Ordering::SeqCst);
    let large = script("printf '\"'>&3; head -c 40000 /dev/zero | tr '\\0' x >&3; printf '\"'>&3");
    trial.submit("a", large, "main", "{}").await;
    assert_eq!(trial.next().await, running("a"));
    until("the store refused once", || {
        trial.store.refusals.load(Ordering::SeqCst) < 3
    })
    .await;
    trial.submit("b", script("exit 0"), "main", "{}").await;
    let EffectReport::JobFinished { result, .. } = trial.next().await else {
        panic!("the second job began before the first one's result was kept");
    };
    assert_eq!(trial.store.length_of(&result, "result-a"), 40_002);
    assert_eq!(trial.next().await, running("b"));
    assert_eq!(trial.next().await, finished("b", "null"));
    trial.stop().await;
}

/// A context lives for months.
#[tokio::test]
async fn unused_binary_versions_are_removed() {
    let trial = ready(PROCESS).await;
    let upload = trial.folder.path().join("upload");
    let submit = async |version: &str, program: &str| {
        std::fs::write(&upload, script(program)).unwrap();
        let entry = ClassPathEntry {
            name: upload.to_string_lossy().into_owned(),
            binary_type: BinaryType::Executable,
            hash: Some(version.to_owned()),
        };
        trial.submit_with(version, vec![entry], "main", "{}").await;
        assert_eq!(trial.next().await, running(version));
    };
    let kept = || {
        let copies = std::fs::read_dir(trial.folder.packages()).unwrap();
        let names = copies.map(|copy| copy.unwrap().file_name().into_string().unwrap());
        names.collect::<BTreeSet<_>>()
    };
    submit("1", "exec sleep 600").await;
    for version in ["2", "3"] {
        submit(version, "exit 0").await;
        assert_eq!(trial.next().await, finished(version, "null"));
        assert_eq!(kept(), BTreeSet::from(["1".into(), version.into()]));
    }
    trial.kill("1").await;
    assert_eq!(trial.next().await, killed("1", "terminated"));
    assert_eq!(kept(), BTreeSet::from(["3".into()]));
    trial.stop().await;
}

#[tokio::test]
async fn unknown_engine_is_refused() {
    let trial = Trial::new(r#"{"doyen.engine":"steam"}"#).await;
    let EffectReport::EngineEnded { orderly, error } = trial.next().await else {
        panic!("it started");
    };
    let message = error.unwrap().message;
    assert!(!orderly && message.contains("`steam`"), "{message}");
    trial.expect_nothing_left().await;
}

#[tokio::test]
async fn stopping_engine_kills_its_jobs() {
    let trial = ready(PROCESS).await;
    trial
        .submit("a", script("exec sleep 600"), "main", "{}")
        .await;
    assert_eq!(trial.next().await, running("a"));
    trial.stop().await;
}
