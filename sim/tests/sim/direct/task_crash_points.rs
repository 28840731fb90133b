//! Crash points at the commits, reads and effects of background tasks.

use doyen_core::time::Time;
use doyen_sim::backend::direct::Direct;
use doyen_sim::run::trial::recorded;
use doyen_sim::schedule::format::read;
use doyen_sim::trace::observation::{Ended, Observation, Sink, TaskObservation};

const UPLOAD: &str = r#"request = "upload-binary", binary = "b1", content = 1"#;
const CALLBACK: &str =
    r#"request = "submit", context = "c", job = "j", duration = "1ms", adhoc = true, callback = 0"#;
const LAUNCH: &str = r#"request = "create-context", context = "c", settings = { "spark.submit.deployMode" = "cluster" }"#;

/// What has happened, in order.
#[derive(Default)]
struct Events(Vec<&'static str>);

impl Sink for Events {
    fn seen(&mut self, _: Time, observation: &Observation<'_>) {
        self.0.push(match observation {
            Observation::Ended {
                how: Ended::Killed, ..
            } => "killed",
            Observation::Paused { paused: true, .. } => "paused",
            Observation::Fault { begins: false, .. } => "healed",
            _ => return,
        });
    }

    fn task_seen(&mut self, _: Time, observation: &TaskObservation<'_>) {
        self.0.push(match observation {
            TaskObservation::Store(written)
                if written.changed.iter().any(|key| key.name() == "b1") =>
            {
                if written.told {
                    "stored"
                } else {
                    "unanswered"
                }
            }
            TaskObservation::CallbackPosted { .. } => "posted",
            TaskObservation::ApplicationAccepted { .. } => "submitted",
            _ => return,
        });
    }

    fn is_settled(&self) -> bool {
        true
    }
}

fn schedule(request: &str, point: &str) -> String {
    format!(
        r#"format = 1
rules = 30
seed = 1
phases = {{ heal = "10s", end = "200s" }}
servers = [{{ name = "s1" }}]
workload = [{{ at = "3s", server = "s1", {request} }}]
faults = [{{ at = "3s", kind = "crash-point", target = "s1", nth = 1, {point} }}]"#
    )
}

fn events(request: &str, point: &str) -> String {
    let schedule = read("test", &schedule(request, point)).unwrap();
    let mut events = Events::default();
    recorded(&Direct, &schedule, &mut events).unwrap();
    events.0.join(" ")
}

#[test]
fn order_of_operation_and_action() {
    for (request, operation, action, expected) in [
        (UPLOAD, "read", "kill-after", "killed healed"),
        (UPLOAD, "commit", "kill-before", "killed healed"),
        (UPLOAD, "commit", "kill-after", "killed stored healed"),
        (UPLOAD, "commit", "pause-before", "paused healed stored"),
        (UPLOAD, "commit", "pause-after", "paused stored healed"),
        (UPLOAD, "commit", "lose-response", "unanswered healed"),
        (CALLBACK, "effect", "kill-before", "killed healed posted"),
        (
            CALLBACK,
            "effect",
            "kill-after",
            "posted killed healed posted",
        ),
        (CALLBACK, "effect", "lose-response", "posted posted healed"),
        (CALLBACK, "effect", "delay", "healed posted"),
        (LAUNCH, "effect", "pause-before", "paused healed submitted"),
    ] {
        let point = format!("background = true, operation = '{operation}', action = '{action}'");
        assert_eq!(events(request, &point), expected, "{point}");
    }
}

#[test]
fn needs_background_and_matching_record() {
    for (filter, expected) in [
        ("background = true, writes = 'binary'", "killed healed"),
        ("background = true, writes = 'data'", "stored healed"),
        ("writes = 'binary'", "stored healed"),
    ] {
        let point = format!("operation = 'commit', action = 'kill-before', {filter}");
        assert_eq!(events(UPLOAD, &point), expected, "{filter}");
    }
}

#[test]
fn message_of_task_is_refused() {
    let point = "background = true, operation = 'send', action = 'kill-before'";
    let error = read("test", &schedule(UPLOAD, point)).unwrap_err();
    assert!(error.to_string().contains("no messages"), "{error}");
}
