//! Observations in plain words, for violations and the explain page.

use crate::schedule::model::{FaultKind, Request};
use crate::schedule::settings::PORT;
use crate::trace::observation::{Ended, PerformedEffect, Written};
use doyen_core::identity::{Address, Identity, Role};
use doyen_core::input::Verdict;
use doyen_core::output::{Answer, ClusterEvent, Effect, Output, StopReason, TakenBy};
use doyen_core::records::call::{CallOutcome, CallState};
use doyen_core::records::job::JobRefusal;
use doyen_core::store::transaction::{CommitOutcome, Operation};
use doyen_core::wire::Message;
use serde_json::Value;
use std::fmt::{Debug, Write as _};

/// The maximum length of a detail, in bytes.
const DETAIL_MAX: usize = 1_200;
/// The maximum length of a record's value in a detail, in bytes.
const VALUE_MAX: usize = 300;

/// The debug text of a value, shortened. The explain page shows it on demand.
pub(crate) fn detail(what: &impl Debug) -> String {
    shorten(format!("{what:?}"), DETAIL_MAX)
}

/// Shortens a text to `max` bytes and marks the cut.
pub(crate) fn shorten(mut text: String, max: usize) -> String {
    if text.len() > max {
        if max == 0 {
            return String::new();
        }
        let end = (0..=max).rev().find(|at| text.is_char_boundary(*at));
        text.truncate(end.unwrap_or_default());
        text.push('…');
    }
    text
}

/// A process's name: its host, with the port unless that is the default.
pub(crate) fn name(address: &Address) -> String {
    match address.port() {
        0 | PORT => address.host().to_owned(),
        _ => address.to_string(),
    }
}

pub(crate) const fn role(role: Role) -> &'static str {
    match role {
        Role::Server => "server",
        Role::Driver => "driver",
    }
}

pub(crate) fn fault_kind(kind: &FaultKind) -> String {
    let value = toml::Value::try_from(kind).ok();
    let name = value
        .as_ref()
        .and_then(|value| value.as_table()?.keys().next());
    name.cloned().unwrap_or_else(|| "fault".to_owned())
}

pub(crate) fn ended(how: &Ended) -> String {
    match how {
        Ended::Killed => "is killed".to_owned(),
        Ended::Stopped(reason) => format!("stops: {}", stop_reason(reason)),
    }
}

pub(crate) const fn message(message: &Message) -> &'static str {
    match message {
        Message::Contact { .. } => "contact",
        Message::ContactAck { .. } => "contact-ack",
        Message::ContactNack { .. } => "contact-nack",
        Message::Join { .. } => "join",
        Message::JoinRefused { .. } => "join-refused",
        Message::Gossip { .. } => "gossip",
        Message::CallHint { .. } => "call-hint",
        Message::JobHint { .. } => "job-hint",
        Message::DriverBeat { .. } => "driver-beat",
        Message::DriverHeard { .. } => "driver-heard",
        Message::DriverSeen { .. } => "driver-seen",
        Message::Placement(_) => "placement",
    }
}

/// Describes a request, to follow "a client asks s1".
pub(crate) fn request(request: &Request) -> String {
    match request {
        Request::CreateContext { context } => format!("to create context {context}"),
        Request::DeleteContext { context } => format!("to delete context {context}"),
        Request::Submit {
            context,
            job,
            lasts,
            sync,
            fails,
            invalid,
            adhoc,
        } => {
            let waits = if *sync {
                ", waiting for its result"
            } else {
                ""
            };
            let fails = match (invalid, fails) {
                (true, _) => " and is invalid",
                (false, true) => " and fails",
                (false, false) => "",
            };
            let own = if *adhoc { "the ad-hoc context " } else { "" };
            format!("to run job {job} in {own}{context}, which lasts {lasts}{fails}{waits}")
        }
        Request::Drain { server, .. } => format!("to drain {server}"),
        Request::UndoDrain { server } => format!("to undo the drain of {server}"),
        Request::ResetContexts { .. } => "to reset the contexts".to_owned(),
        Request::Kill { job } => format!("to kill job {job}"),
        Request::ReadJob { job } => format!("to read job {job}"),
        Request::ReadContext { context } => format!("to read context {context}"),
        Request::UploadBinary { binary, content } => {
            format!("to store content {content} as binary {binary}")
        }
        Request::DeleteBinary { binary } => format!("to delete binary {binary}"),
        Request::UploadData { file } => format!("to store a data file {file}"),
        Request::DeleteDataFile { file } => format!("to delete one data file {file}"),
        Request::UploadApplicationFile { content } => {
            format!("to store content {content} for an application")
        }
        Request::Grant {
            object,
            name,
            to,
            revoke,
        } => match revoke {
            true => format!("to stop sharing {} {name} with {to}", object.noun()),
            false => format!("to share {} {name} with {to}", object.noun()),
        },
        Request::HandOver { object, name, to } => {
            format!("to hand {} {name} over to {to}", object.noun())
        }
        Request::DeleteData { file } => format!("to delete the data files {file}"),
        Request::CreateBatch { batch, lasts, .. } => format!("to run {batch}, which lasts {lasts}"),
        Request::CreateSession { session, .. } => format!("to create {session}"),
        Request::PostStatement {
            session,
            statement,
            lasts,
        } => {
            format!("to run {statement} in {session}, which lasts {lasts}")
        }
        Request::CancelStatement { session, statement } => {
            format!("to cancel {statement} in {session}")
        }
        Request::ReadLivy { object } => format!("to read {object}"),
        Request::DeleteLivy { object } => format!("to delete {object}"),
    }
}

/// Describes an event, to follow the name of its process.
pub(crate) fn event(event: &ClusterEvent) -> String {
    match event {
        ClusterEvent::Founded { .. } => "bootstraps the cluster".to_owned(),
        ClusterEvent::Refounded { generation } => {
            format!("bootstraps the cluster again, as generation {generation}")
        }
        ClusterEvent::Listed { generation } => {
            format!("becomes a member in generation {generation}")
        }
        ClusterEvent::RosterChanged { generation, listed } => {
            format!(
                "sees the members of generation {generation}: {}",
                hosts(listed)
            )
        }
        ClusterEvent::SingletonMoved { epoch, holder } => {
            let holder = name(&holder.address);
            format!(
                "sees that {holder} holds the singleton in epoch {}",
                epoch.0
            )
        }
        ClusterEvent::OfficeTaken { epoch, by } => {
            let how = match by {
                TakenBy::Founding => "by bootstrapping the cluster",
                TakenBy::Grant => "by hand-over",
                TakenBy::Proof => "on proof of the holder's death",
                TakenBy::Challenge => "after an unanswered challenge",
                TakenBy::Vacancy => "from a holder without the store",
                TakenBy::Split => "by downing the holder",
            };
            format!("takes the singleton {how}, in epoch {epoch}")
        }
        ClusterEvent::OfficeReady { epoch } => {
            format!("starts to serve as the holder of epoch {}", epoch.0)
        }
        ClusterEvent::SteppedDown { epoch } => {
            format!(
                "loses the singleton in epoch {} and stays a member",
                epoch.0
            )
        }
        ClusterEvent::Unreachable { member } => {
            format!("marks {} unreachable", name(&member.address))
        }
        ClusterEvent::Reachable { member } => {
            format!("marks {} reachable again", name(&member.address))
        }
        ClusterEvent::Challenged { member } => {
            format!("challenges the holder {}", name(&member.address))
        }
        ClusterEvent::ProofOfDeath { member, how } => {
            format!("has proof that {} is dead: {how}", name(&member.address))
        }
        ClusterEvent::Warning { text } => shorten(format!("warns: {text}"), 140),
        ClusterEvent::StoreReachable { reachable: true } => "reaches the store again".to_owned(),
        ClusterEvent::StoreReachable { reachable: false } => "loses the store".to_owned(),
        ClusterEvent::SpareTaken { context, .. } => format!("hands out the spare {context}"),
        ClusterEvent::HostBroken { server, fault } => format!("avoids {server}, which {fault}"),
        ClusterEvent::HostRecovered { server } => {
            format!("considers the host of {server} healthy again")
        }
        ClusterEvent::SpareMissed { context, .. } => format!("has no spare for context {context}"),
        ClusterEvent::AttemptEnded { why, .. } => {
            shorten(format!("learns that a driver's attempt ended: {why}"), 140)
        }
    }
}

fn hosts(all: &[Identity]) -> String {
    if all.is_empty() {
        return "none".to_owned();
    }
    let names: Vec<String> = all.iter().map(|member| name(&member.address)).collect();
    names.join(", ")
}

pub(crate) fn output(output: &Output) -> String {
    match output {
        Output::Send { message, .. } => self::message(message).to_owned(),
        Output::Commit { transaction, .. } => format!("commit {}", transaction.id.0),
        Output::Read { .. } => "read".to_owned(),
        Output::Effect(effect) => self::effect(effect),
        Output::Dial { .. } => "dial".to_owned(),
        Output::Credentials(_) => "credentials".to_owned(),
        Output::Beat(_) => "heartbeat".to_owned(),
        Output::Answer { .. } => "answer".to_owned(),
        Output::Event(event) => event.name().to_owned(),
        Output::Stop(reason) => format!("stop: {}", stop_reason(reason)),
    }
}

/// Describes an effect in the imperative: "start job …".
pub(crate) fn effect(effect: &Effect) -> String {
    match effect {
        Effect::Launch { context, .. } => format!("launch a driver for context {}", context.id),
        Effect::Verify { context, .. } => format!("check the processes of context {context}"),
        Effect::Kill { context, .. } => format!("kill the driver of context {context}"),
        Effect::DeleteObjects { names } => format!("delete {} stored objects", names.len()),
        Effect::StartEngine { context } => format!("start the engine of context {}", context.id),
        Effect::Lease { until } => format!("let its engine run until {until}"),
        Effect::Adopt { context } => format!("serve as context {}", context.name),
        Effect::StopEngine => "stop its engine".to_owned(),
        Effect::StartJob { job } => format!("start job {}", job.id),
        Effect::KillJob { job } => format!("kill job {job}"),
    }
}

/// Describes the response to a client.
pub(crate) fn answer(answer: &Answer) -> String {
    match answer {
        Answer::Call(result) => outcome(result),
        Answer::CallInProgress { context } => format!("in progress, for context {context}"),
        Answer::Unknown => "outcome unknown".to_owned(),
        Answer::TooMany { limit } => format!("over the limit {limit}"),
        Answer::NotReady { reason } => format!("not ready: {reason}"),
        Answer::QuotaExceeded(quota) => {
            format!(
                "{} has no room for {}",
                quota.subject,
                quota.resource.name()
            )
        }
        Answer::KeyMismatch => "the idempotency key belongs to another request".to_owned(),
        Answer::ContextNotFound => "context not found".to_owned(),
        Answer::JobNotFound => "job not found".to_owned(),
        Answer::JobAccepted(job) => format!("job {} accepted", job.id),
        Answer::JobDone(job) => format!("job {} ended as {}", job.id, job.state.name()),
        Answer::JobRefused(JobRefusal::NoSlots { .. }) => "job refused: no free slot".to_owned(),
        Answer::JobRefused(JobRefusal::ContextStopping | JobRefusal::ContextGone) => {
            "job refused: its context is ending".to_owned()
        }
        Answer::JobRefused(_) => "job refused: it is invalid".to_owned(),
        Answer::JobWaiting { job } => format!("job {job} in progress"),
    }
}

/// The outcome of a context operation.
pub(crate) fn outcome(outcome: &CallOutcome) -> String {
    match outcome {
        CallOutcome::ContextCreated { context } => format!("context {context} created"),
        CallOutcome::ContextStopped { context } => format!("context {context} stopped"),
        CallOutcome::StopInProgress { context } => format!("context {context} is stopping"),
        CallOutcome::ContextExists => "context exists".to_owned(),
        CallOutcome::ContextNotFound => "context not found".to_owned(),
        CallOutcome::ContextFailed { context, error } => {
            format!("context {context} failed: {}", error.message)
        }
        CallOutcome::TooMany { limit } => format!("over the limit {limit}"),
        CallOutcome::Expired => "expired".to_owned(),
    }
}

/// The state of a context operation.
pub(crate) fn call_state(state: &CallState) -> String {
    match state {
        CallState::Open => "open".to_owned(),
        CallState::Accepted { .. } => "accepted".to_owned(),
        CallState::Settled { outcome: result } => format!("settled ({})", outcome(result)),
    }
}

pub(crate) const fn commit_outcome(outcome: &CommitOutcome) -> &'static str {
    match outcome {
        CommitOutcome::Committed { .. } => "committed",
        CommitOutcome::Refused { .. } => "refused",
        CommitOutcome::Unknown => "unknown",
        CommitOutcome::NotSent { .. } => "not sent",
    }
}

pub(crate) fn performed_effect(effect: &PerformedEffect) -> String {
    match effect {
        PerformedEffect::DriverStarted {
            context, intent, ..
        } => {
            format!(
                "starts a driver for context {context} under intent {}",
                intent.0
            )
        }
        PerformedEffect::EngineStarted { context, .. } => {
            format!("starts the engine of context {context}")
        }
        PerformedEffect::EngineEnded { context, .. } => {
            format!("sees the engine of context {context} end")
        }
        PerformedEffect::JobStarted { job, .. } => format!("starts job {job}"),
        PerformedEffect::JobEnded { job, .. } => format!("ends job {job}"),
        PerformedEffect::Killed { context, hit, .. } => {
            let missed = if hit.is_some() {
                ""
            } else {
                ", which has already ended"
            };
            format!("kills the driver of context {context}{missed}")
        }
        PerformedEffect::Verified {
            context, verdict, ..
        } => {
            let found = if *verdict == Verdict::Dead {
                "dead"
            } else {
                "not proved dead"
            };
            format!("checks the driver of context {context}: {found}")
        }
    }
}

/// A transaction in one line: its outcome and the records that it writes.
pub(crate) fn transaction(written: &Written<'_>) -> String {
    let outcome = match written.outcome {
        CommitOutcome::Committed { .. } => "writes",
        CommitOutcome::Refused { .. } => "fails to write",
        CommitOutcome::Unknown => "may have written",
        CommitOutcome::NotSent { .. } => "cannot send its write of",
    };
    let writes = written.transaction.operations.iter().filter(|operation| {
        !matches!(
            operation,
            Operation::Check { .. } | Operation::CheckAbsent { .. }
        )
    });
    let mut names: Vec<String> = Vec::new();
    for operation in writes {
        let name = record(operation);
        if !names.contains(&name) {
            names.push(name);
        }
    }
    let why = match written.outcome {
        CommitOutcome::Refused { operation } => {
            let failed = written.transaction.operations.get(*operation);
            let failed = failed.map(|operation| tail(operation.key().as_str()));
            failed.map_or_else(String::new, |key| format!(": {key} has changed"))
        }
        CommitOutcome::Committed { .. } if !written.told => "; the response is lost".to_owned(),
        _ => String::new(),
    };
    shorten(format!("{outcome} {}{why}", names.join(", ")), 160)
}

/// A written record with the main part of its value: `singleton (epoch 2, s3)`.
fn record(operation: &Operation) -> String {
    let name = tail(operation.key().as_str());
    let (Operation::Create { value, .. } | Operation::Put { value, .. }) = operation else {
        return format!("the deletion of {name}");
    };
    let value: Value = serde_json::from_str(value).unwrap_or_default();
    let host = |value: &Value| {
        let address = value["address"].as_str().and_then(|text| text.parse().ok());
        address.map_or_else(|| "nobody".to_owned(), |address| self::name(&address))
    };
    let state = &value["state"];
    let state = state.as_str().or_else(|| state["state"].as_str());
    match (name.as_str(), state) {
        ("singleton", _) => {
            format!(
                "singleton (epoch {}, {})",
                value["epoch"],
                host(&value["holder"])
            )
        }
        ("pulse", _) => format!("pulse {}/{}", value["epoch"], value["count"]),
        ("cluster", _) => {
            let listed = value["roster"]["listed"].as_array();
            let listed: Vec<_> = listed.into_iter().flatten().map(host).collect();
            let generation = &value["roster"]["generation"];
            format!("roster {generation} ({})", listed.join(", "))
        }
        (_, Some(state)) => format!("{name} ({state})"),
        (_, None) => name,
    }
}

/// A record's key without the cluster's folder. A long id is cut to its last eight characters.
fn tail(path: &str) -> String {
    let mut parts: Vec<_> = path.split('/').collect();
    if parts.first() == Some(&"c") && parts.len() > 2 {
        parts.drain(..2);
    }
    let kind = parts.first().copied().unwrap_or_default();
    let last = parts.last().copied().unwrap_or_default();
    if parts.len() < 2 {
        return kind.to_owned();
    }
    let short = if last.len() > 30 {
        &last[last.len().saturating_sub(8)..]
    } else {
        last
    };
    format!("{kind} {short}")
}

pub(crate) fn stop_reason(reason: &StopReason) -> String {
    match reason {
        StopReason::Left => "it left gracefully".to_owned(),
        StopReason::LeftOut { generation } => format!("it was downed in generation {generation}"),
        StopReason::ClusterChanged { what } => format!("the cluster changed: {what}"),
        StopReason::Reincarnate => "it restarts as a new incarnation".to_owned(),
        StopReason::DriverDone => "its context has ended".to_owned(),
        StopReason::DriverFenced { what } => format!("it is fenced: {what}"),
    }
}

/// Lists a transaction's operations, one per line, and marks the one that failed.
pub(crate) fn operations(written: &Written<'_>) -> String {
    let failed = match written.outcome {
        CommitOutcome::Refused { operation } => Some(*operation),
        CommitOutcome::Committed { .. }
        | CommitOutcome::Unknown
        | CommitOutcome::NotSent { .. } => None,
    };
    let mut text = format!("{}\n", written.transaction.id.0);
    for (index, operation) in written.transaction.operations.iter().enumerate() {
        let mark = if failed == Some(index) { "✗ " } else { "" };
        let line = match operation {
            Operation::Check { key, version } => format!("check {key} at {}", version.0),
            Operation::CheckAbsent { key } => format!("check-absent {key}"),
            Operation::Create { key, value } => {
                format!("create {key} = {}", shorten(value.to_string(), VALUE_MAX))
            }
            Operation::Put {
                key,
                value,
                version,
            } => {
                let at = version.map_or_else(|| "any".to_owned(), |version| version.0.to_string());
                format!(
                    "put {key} at {at} = {}",
                    shorten(value.to_string(), VALUE_MAX)
                )
            }
            Operation::Delete { key, version } => {
                let at = version.map_or_else(|| "any".to_owned(), |version| version.0.to_string());
                format!("delete {key} at {at}")
            }
        };
        // Writing to a string cannot fail.
        _ = writeln!(text, "{mark}{line}");
    }
    shorten(text, DETAIL_MAX * 2)
}
