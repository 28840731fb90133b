//! The inputs and decisions of a recorded server in words, to follow its name.

use crate::trace::describe;
use doyen_core::input::{Command, EffectReport, Input, LinkEvent, Verdict};
use doyen_core::output::{ClusterEvent, Effect, Output};
use doyen_core::records::call::CallOperation;
use std::time::Duration;

/// An input that an operator wants to know of.
pub(crate) fn notable_input(input: &Input) -> Option<String> {
    Some(match input {
        Input::Command(Command::Leave) => "is asked to leave the cluster".to_owned(),
        // Drivers listen on no port, and come and go with their contexts.
        Input::Link(LinkEvent::Down { peer }) if peer.address.port() != 0 => {
            format!("loses its connection to {}", describe::name(&peer.address))
        }
        Input::EffectReport(EffectReport::Launched {
            context,
            error: Some(_),
            ..
        }) => format!("cannot launch the driver of context {context}"),
        Input::EffectReport(EffectReport::Verified {
            context,
            verdict: Verdict::Dead,
            ..
        }) => format!("finds the driver of context {context} dead"),
        _ => return None,
    })
}

/// A decision that an operator wants to know of.
pub(crate) fn notable_output(output: &Output) -> Option<String> {
    Some(match output {
        Output::Event(ClusterEvent::AttemptEnded { context, why, .. }) => {
            format!("ends the driver's attempt of context {context}: {why}")
        }
        Output::Event(ClusterEvent::Warning { text }) => format!("warns: {text}"),
        Output::Event(event) => describe::event(event),
        Output::Effect(Effect::Launch { context, .. }) => {
            let name = &context.name;
            let id = &context.id;
            format!("launches a driver for context {name} ({id})")
        }
        Output::Effect(Effect::Kill { context, .. }) => {
            format!("kills the driver of context {context}")
        }
        Output::Stop(reason) => format!("stops: {}", describe::stop_reason(reason)),
        _ => return None,
    })
}

pub(crate) fn pause(length: Duration) -> String {
    let seconds = length.as_secs_f64();
    format!("runs again after a pause of at least {seconds:.1} s")
}

/// A client's request, to follow "a client asks s1".
pub(crate) fn request(command: &Command) -> Option<String> {
    Some(match command {
        Command::Call { call, .. } => match &call.operation {
            CallOperation::CreateContext { name, .. } => format!("to create context {name}"),
            CallOperation::DeleteContext { name } => format!("to delete context {name}"),
        },
        Command::Submit { job, .. } => format!("to run job {} in {}", job.id, job.context_name),
        Command::KillJob { job, .. } | Command::KillJobAs { job, .. } => {
            format!("to kill job {job}")
        }
        Command::Pinned { command, .. } | Command::Charged { command, .. } => {
            return request(command);
        }
        Command::Forget { .. } | Command::Leave | Command::KeepPools { .. } => return None,
    })
}

/// What an input is, to follow "after".
pub(super) fn input_kind(input: &Input) -> String {
    match input {
        Input::Message { from, message } => {
            let kind = describe::message(message);
            let from = describe::name(&from.address);
            format!("the message {kind} from {from}")
        }
        Input::Beat(heartbeat) => format!(
            "a heartbeat from {}",
            describe::name(&heartbeat.from.address)
        ),
        Input::Timeout => "a timeout".to_owned(),
        Input::Read { .. } => "a read of the store".to_owned(),
        input => readable(&describe::detail(input)),
    }
}

/// One line for people: each placeholder as `[redacted]`, and control characters escaped.
pub(crate) fn readable(text: &str) -> String {
    let mut line = String::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        if rest.starts_with("**") {
            line.push_str("[redacted]");
            rest = rest.trim_start_matches(['*', '\n', '\u{1}']);
            rest = rest.trim_start_matches("\\n");
            continue;
        }
        if first.is_control() {
            line.extend(first.escape_default());
        } else {
            line.push(first);
        }
        rest = &rest[first.len_utf8()..];
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_placeholders_or_control_characters() {
        let line = readable("ü\u{1b}[2J: ******\n\n\u{1}; 2 * 3\n");
        assert_eq!(line, "ü\\u{1b}[2J: [redacted]; 2 * 3\\n");
    }
}
