//! What a recording keeps of an output: its kind, and a digest of all that no placeholder affects.

use super::frames::{Decision, checksum};
use super::inputs::{plain_heartbeat, plain_message};
use super::redact::Redaction::Erase;
use super::shapes;
use crate::output::{Answer, ClusterEvent, Effect, Output, StopReason};
use crate::records::context::ContextRecord;
use crate::records::drain::is_drains;
use crate::records::fields::Table;
use crate::records::fields::tables::{CALL_OUTCOME, JOB_REFUSAL};
use crate::records::job::JobRecord;
use crate::store::content::Content;
use crate::store::key::Key;
use crate::store::transaction::{Operation, Query};
use serde_json::{Value, json};

/// The decisions among these outputs.
pub(super) fn decisions(outputs: &[Output]) -> Vec<Decision> {
    outputs.iter().filter_map(decision).collect()
}

fn decision(output: &Output) -> Option<Decision> {
    let (kind, content) = match output {
        // A warning is dropped if it repeats an earlier one, and placeholders make texts equal.
        Output::Event(ClusterEvent::Warning { .. }) => return None,
        Output::Event(event) => (format!("event {}", event.name()), of_event(event)),
        Output::Send { to, message } => match plain_message(message) {
            Ok((name, bytes)) => (format!("send {name}"), json!([to, checksum(&bytes)])),
            Err(placement) => {
                let placement = Erase.of(shapes::PLACEMENT, placement);
                ("send placement".to_owned(), json!([to, placement]))
            }
        },
        Output::Dial { addresses } => ("dial".to_owned(), json!(addresses)),
        Output::Credentials(credentials) => {
            let cluster = credentials.as_ref().map(|credentials| &credentials.cluster);
            ("credentials".to_owned(), json!(cluster))
        }
        Output::Beat(plan) => {
            let heartbeat = plan
                .beat
                .as_ref()
                .map(|heartbeat| checksum(&plain_heartbeat(heartbeat)));
            ("heartbeat".to_owned(), json!([heartbeat, plan.targets]))
        }
        Output::Commit {
            ticket,
            transaction,
        } => {
            let operations: Value = transaction.operations.iter().map(of_operation).collect();
            let content = json!([ticket, transaction.id, operations]);
            ("commit".to_owned(), content)
        }
        Output::Read { ticket, query } => ("read".to_owned(), json!([ticket, of_query(query)])),
        Output::Effect(effect) => ("effect".to_owned(), of_effect(effect)),
        Output::Answer { request, answer } => {
            ("answer".to_owned(), json!([request, of_answer(answer)]))
        }
        Output::Stop(reason) => ("stop".to_owned(), of_stop(reason)),
    };
    let digest = digest(content);
    Some(Decision { kind, digest })
}

fn digest(mut content: Value) -> u32 {
    // The order of fields depends on the features that serde_json was built with.
    content.sort_all_objects();
    checksum(content.to_string().as_bytes())
}

/// The last page of a folder counts as that folder. Recordings of rules up to 17 read all of `call/`
/// where the holder reads its last page, and both find the same unless there is a backlog.
fn of_query(query: &Query) -> Query {
    let mut query = query.clone();
    // Releases up to 0.4 read the same without this record.
    std::sync::Arc::make_mut(&mut query.keys).retain(|key| !is_drains(key));
    let last_pages = query
        .pages
        .extract_if(.., |_, page| page.backwards && page.after.is_empty());
    query.folders.extend(last_pages.map(|(folder, _)| folder));
    query
}

fn of_operation(operation: &Operation) -> Value {
    let record = |key: &Key, value: &Content| Erase.record(shapes::of_record(key)?, value);
    match operation {
        Operation::Check { key, version } => json!(["check", key, version]),
        Operation::CheckAbsent { key } => json!(["check-absent", key]),
        Operation::Create { key, value } => json!(["create", key, record(key, value)]),
        Operation::Put {
            key,
            value,
            version,
        } => json!(["put", key, version, record(key, value)]),
        Operation::Delete { key, version } => json!(["delete", key, version]),
    }
}

fn of_event(event: &ClusterEvent) -> Value {
    match event {
        ClusterEvent::Founded { cluster } => json!(cluster),
        ClusterEvent::Refounded { generation } | ClusterEvent::Listed { generation } => {
            json!(generation)
        }
        ClusterEvent::RosterChanged { generation, listed } => json!([generation, listed]),
        ClusterEvent::SingletonMoved { epoch, holder } => json!([epoch, holder]),
        ClusterEvent::OfficeTaken { epoch, by } => json!([epoch, by.name()]),
        ClusterEvent::OfficeReady { epoch } | ClusterEvent::SteppedDown { epoch } => json!(epoch),
        ClusterEvent::Unreachable { member }
        | ClusterEvent::Reachable { member }
        | ClusterEvent::Challenged { member } => json!(member),
        ClusterEvent::ProofOfDeath { member, how } => json!([member, how]),
        ClusterEvent::Warning { .. } => Value::Null,
        ClusterEvent::StoreReachable { reachable } => json!(reachable),
        ClusterEvent::AttemptEnded {
            context,
            driver,
            orderly,
            ..
        } => json!([context, driver, orderly]),
        ClusterEvent::HostBroken { server, fault } => json!([server, fault]),
        ClusterEvent::HostRecovered { server } => json!(server),
        ClusterEvent::SpareTaken { context, pool } => json!([context, pool]),
        ClusterEvent::SpareMissed { context, pool } => json!([context, pool]),
    }
}

fn of_effect(effect: &Effect) -> Value {
    match effect {
        Effect::Launch { context, intent } => {
            json!(["launch", Erase.of(ContextRecord::SHAPE, context), intent])
        }
        Effect::Verify { context, owner } => json!(["verify", context, owner]),
        Effect::Kill {
            context,
            intent,
            owner,
        } => json!(["kill", context, intent, owner]),
        Effect::DeleteObjects { names } => json!(["delete-objects", names.len()]),
        // Only drivers have these.
        Effect::StartEngine { .. }
        | Effect::StopEngine
        | Effect::StartJob { .. }
        | Effect::KillJob { .. }
        | Effect::Lease { .. }
        | Effect::Adopt { .. } => Value::Null,
    }
}

fn of_answer(answer: &Answer) -> Value {
    match answer {
        Answer::Call(outcome) => json!(["call", Erase.of(CALL_OUTCOME, outcome)]),
        Answer::CallInProgress { context } => json!(["call-in-progress", context]),
        Answer::Unknown => json!("unknown"),
        Answer::TooMany { .. } => json!("too-many"),
        Answer::QuotaExceeded(quota) => json!(["quota-exceeded", quota.resource, quota.used]),
        Answer::NotReady { .. } => json!("not-ready"),
        Answer::KeyMismatch => json!("key-mismatch"),
        Answer::ContextNotFound => json!("context-not-found"),
        Answer::JobNotFound => json!("job-not-found"),
        Answer::JobAccepted(job) => json!(["job-accepted", Erase.of(JobRecord::SHAPE, job)]),
        Answer::JobDone(job) => json!(["job-done", Erase.of(JobRecord::SHAPE, job)]),
        Answer::JobRefused(refusal) => json!(["job-refused", Erase.of(JOB_REFUSAL, refusal)]),
        Answer::JobWaiting { job } => json!(["job-waiting", job]),
    }
}

fn of_stop(reason: &StopReason) -> Value {
    match reason {
        StopReason::Left => json!("left"),
        StopReason::LeftOut { generation } => json!(["left-out", generation]),
        StopReason::ClusterChanged { .. } => json!("cluster-changed"),
        StopReason::Reincarnate => json!("reincarnate"),
        StopReason::DriverDone | StopReason::DriverFenced { .. } => Value::Null,
    }
}
