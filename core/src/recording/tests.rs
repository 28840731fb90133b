//! Placeholders and framing. The simulator's tests replay whole runs.

use super::frames::{first_line, frame};
use super::inputs::InputCodec;
use super::redact::{Redaction, placeholder};
use super::*;
use crate::cluster::Founding;
use crate::config::{Config, Strategy};
use crate::identity::{Address, ClusterId, ContextId, Identity, Incarnation, JobId};
use crate::input::{LinkEvent, Ticket};
use crate::jobs::application::is_cluster_mode;
use crate::jobs::server::ServerProcess;
use crate::records::cluster::{ClusterRecord, Secret};
use crate::records::context::ContextRecord;
use crate::records::fields::{Shape, Table};
use crate::records::job::JobRecord;
use crate::records::restart::{RestartPolicy, RestartWhen};
use crate::store::key::Key;
use crate::store::transaction::{
    Change, CommitOutcome, ReadOutcome, Snapshot, Stored, TransactionId, Version,
};
use crate::time::Stamp;
use proptest::prelude::*;
use serde_json::{Value, json};
use std::sync::Arc;

const MARKER: &str = "MARKER";

fn secret() -> Secret {
    Secret(format!("{MARKER}-secret"))
}

fn as_recorded(input: &Input) -> Input {
    let body = InputCodec::default().encode(input, Redaction::Placeholders(&secret()));
    InputCodec::default().decode(body).unwrap()
}

fn read_of(key: &str, text: &str) -> Input {
    let stored = Stored {
        value: text.into(),
        version: Version(1),
        created: Stamp(1),
        modified: Stamp(2),
        written_by: TransactionId("t".into()),
    };
    let mut snapshot = Snapshot::default();
    snapshot.add([(Key::new(key), Arc::new(stored))]);
    let ticket = Ticket(1);
    let outcome = ReadOutcome::Snapshot(snapshot);
    Input::Read { ticket, outcome }
}

fn text_of(shape: Shape, text: &str) -> String {
    let value = Redaction::Placeholders(&secret()).of(shape, &text);
    value.as_str().unwrap().to_owned()
}

fn sizes(text: &str) -> (usize, usize) {
    (text.len(), Value::from(text).to_string().len())
}

/// A server without a store, for a few seconds.
fn recording() -> (Vec<Vec<u8>>, Vec<Step>) {
    let me = Identity::new(Address::new("h", 1), Incarnation(1));
    let config = Config::new(vec![me.address.clone()]).validate().unwrap();
    let config = config.with_strategy(Strategy::KeepMajority);
    let cluster = ClusterId::new("k");
    let secret = secret();
    let founding = Founding { cluster, secret };
    let mut encoder = Encoder::new(&config, &me, &founding, Time::ZERO, Duration::ZERO);
    let mut server = ServerProcess::new(config, me, founding, Time::ZERO);
    let mut parts = Vec::new();
    let mut steps = Vec::new();
    let mut step = Step::new(Time::ZERO, Duration::ZERO, None);
    for second in 1..5 {
        step.outputs = std::iter::from_fn(|| server.poll_output()).collect();
        encoder.step(&step);
        parts.push(encoder.take());
        steps.push(step);
        let clock = Time::from_millis(second * 1_000);
        let input = Input::StoreChanged(Change::Everything);
        server.handle(clock, input.clone());
        // The wall clock leaps.
        step = Step::new(clock, Duration::from_secs(second * second), Some(input));
    }
    parts.push(Encoder::end(Ending::SizeLimit));
    (parts, steps)
}

fn replayed(bytes: &[u8]) -> Result<(Vec<Step>, Option<Ending>), ReplayError> {
    let mut replay = Replay::open(bytes)?;
    assert_eq!(replay.config().strategy(), Strategy::KeepMajority);
    let steps = std::iter::from_fn(|| replay.next_step().transpose());
    Ok((steps.collect::<Result<_, _>>()?, replay.ending()))
}

#[test]
fn truncated_recording_replays_whole_batches() {
    let (parts, steps) = recording();
    let bytes = parts.concat();
    let whole = (steps.clone(), Some(Ending::SizeLimit));
    assert_eq!(replayed(&bytes).unwrap(), whole);
    for length in 0..bytes.len() {
        let whole = (1..parts.len()).filter(|count| parts[..*count].concat().len() <= length);
        match (replayed(&bytes[..length]), whole.count()) {
            (Err(ReplayError::Empty), 0) => {}
            (found, count) => assert_eq!(found.unwrap(), (steps[..count].to_vec(), None)),
        }
    }
}

#[test]
fn changed_byte_is_damage_not_divergence() {
    let bytes = recording().0.concat();
    for at in first_line().len()..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x10;
        let found = replayed(&damaged);
        assert!(matches!(found, Err(ReplayError::Damaged(_))), "{at}");
    }
}

#[test]
fn other_format_or_version_is_named() {
    let error = |bytes: &[u8]| replayed(bytes).unwrap_err().to_string();
    let format = error(b"doyen-recording 2\n");
    assert!(format.contains("format 2") && format.contains("format 1"));
    let header = frame(br#"{"version":"9.9.9","rules":77}"#);
    let version = error(&[first_line(), header].concat());
    for part in ["9.9.9", "rules 77", VERSION, &format!("rules {RULES}")] {
        assert!(version.contains(part), "{version}");
    }
    assert_eq!(error(b"format = 1"), "this is not a flight recording");
}

#[test]
fn unknown_fields_and_records_are_omitted() {
    let job = JobRecord::new(JobId::new("j"), ContextId::new("c"), "n", MARKER, Stamp(1));
    let mut job = json!(job);
    job[MARKER] = json!({ "pin": 987_654_321, MARKER: [MARKER] });
    job["callback"] = json!({ "url": MARKER });
    let job = job.to_string();
    let reason = MARKER.to_owned();
    for input in [
        read_of("c/k/done/1/j", &job),
        read_of("c/k/done/1/j", &format!("{MARKER} is no JSON")),
        read_of("c/k/done/1/j", r#"{"id":{"MARKER":1},"user":987654321}"#),
        read_of("c/k/token/MARKER", r#"{"id":"MARKER"}"#),
        read_of("cluster", r#"{"secret":"MARKER"}"#),
        Input::StoreChanged(Change::Record(Key::new("token/MARKER"))),
        Input::StoreChanged(Change::Record(Key::new("c/k/binary/MARKER"))),
        Input::Link(LinkEvent::Rejected {
            address: Address::new("h", 1),
            reason: reason.clone(),
        }),
        Input::Committed {
            ticket: Ticket(1),
            outcome: CommitOutcome::NotSent { reason },
        },
    ] {
        let recorded = format!("{:?}", as_recorded(&input));
        let leaks = [MARKER, "987654321"];
        assert!(!leaks.iter().any(|l| recorded.contains(l)), "{recorded}");
    }
    let recorded = Redaction::Placeholders(&secret()).record(JobRecord::SHAPE, &job);
    let recorded: JobRecord = serde_json::from_value(recorded.unwrap()).unwrap();
    assert_eq!(json!(recorded).to_string().len(), job.len());
}

/// Without them a replay would launch a context a second time, or miss a replaced cluster.
#[test]
fn lost_spare_and_repairs_are_recorded() {
    for (shape, record) in [
        (ContextRecord::SHAPE, json!({ "lost_spare": true })),
        (ClusterRecord::SHAPE, json!({ "former": ["k"] })),
    ] {
        let recorded = Redaction::Placeholders(&secret()).of(shape, &record);
        assert_eq!(recorded, record);
    }
}

#[test]
fn waiting_launch_hides_its_cause() {
    let report = |cause: &str| {
        let context = ContextId::new("c");
        let cause = cause.to_owned();
        Input::EffectReport(crate::input::EffectReport::LaunchWaiting { context, cause })
    };
    assert_eq!(as_recorded(&report("cores")), report("*****"));
}

#[test]
fn settings_keep_sizes_and_decisive_keys() {
    let policy = RestartPolicy::new(RestartWhen::Always);
    let settings = json!({
        RestartPolicy::SETTING: policy,
        "passthrough": { "spark.submit": { "deployMode": "cluster", MARKER: "ü\n\"" } },
        "doyen": { "placement": "pack", "password": MARKER },
    });
    let recorded = text_of(Shape::Settings, &settings.to_string());
    assert!(!recorded.contains(MARKER) && recorded.contains("pack"));
    assert_eq!(sizes(&recorded), sizes(&settings.to_string()));
    assert_eq!(RestartPolicy::of(&recorded), Some(policy));
    assert!(is_cluster_mode(&recorded));
}

#[test]
fn digests_are_keyed_and_keep_equality() {
    let first = "a".repeat(64);
    let second = "b".repeat(64);
    let recorded = text_of(Shape::Digest, &first);
    assert_eq!(recorded, text_of(Shape::Digest, &first));
    assert_ne!(recorded, text_of(Shape::Digest, &second));
    assert_eq!(recorded.len(), 64);
    let other = Redaction::Placeholders(&Secret("other".into())).of(Shape::Digest, &first);
    assert_ne!(other, recorded);
}

proptest! {
    #[test]
    fn placeholder_keeps_both_sizes(text in "[a-z\\x00-\\x20\\x7f\"\\\\ü日]{0,40}") {
        let recorded = placeholder(&text);
        prop_assert_eq!(sizes(&recorded), sizes(&text));
        let is_filler = |c| matches!(c, '*' | '\n' | '\u{1}');
        prop_assert!(recorded.chars().all(is_filler));
    }
}
