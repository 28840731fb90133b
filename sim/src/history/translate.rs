//! Translates the entries of a history into the observations of a simulated run.

use super::format::{Entry, ReadOutcome, Status, SubmitOutcome};
use crate::schedule::model::{At, Request};
use crate::trace::observation::{NodeId, Observation, PerformedEffect};
use doyen_core::identity::{ContextId, Incarnation, JobId};
use doyen_core::input::RequestId;
use doyen_core::output::{Answer, Output};
use doyen_core::records::job::{JobRecord, JobState, Payload};
use doyen_core::time::{Stamp, Time};
use serde_json::Value;
use std::collections::BTreeMap;

/// A client behind a proxy does not know which server answered.
const NODE: NodeId = NodeId(1);

/// One observation. The number of its line is also the id of its request.
#[derive(Debug)]
pub(super) struct Event {
    pub(super) at: Time,
    pub(super) line: u64,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Run(PerformedEffect),
    Sent {
        what: Request,
        key: Option<String>,
        job: Option<JobId>,
    },
    /// A server's output. Only `truthful_answers` needs it, for refusals.
    Refusal(Box<Output>),
    Answered(Answer),
}

impl Event {
    pub(super) fn observation(&self) -> Observation<'_> {
        let node = NODE;
        let request = RequestId(self.line);
        match &self.kind {
            Kind::Run(effect) => Observation::Deed { node, deed: effect },
            Kind::Sent { what, key, job } => Observation::Asked {
                node,
                request,
                what,
                key: key.as_deref(),
                job: job.as_ref(),
                deadline: Time::from_millis(u64::MAX),
            },
            Kind::Refusal(output) => Observation::Output { node, output },
            Kind::Answered(answer) => Observation::Answered {
                node,
                request,
                answer: Some(answer),
            },
        }
    }
}

/// The observations in the order of time. Runs have no time, and come first.
pub(super) fn events(entries: &[(u64, Entry)]) -> Vec<Event> {
    let refused_runs = runs_of_refused_keys(entries);
    let mut events = Vec::new();
    for (line, entry) in entries {
        let (sent, answered) = entry.times().unwrap_or_default();
        for kind in kinds(*line, entry, &refused_runs) {
            let is_sent = matches!(kind, Kind::Sent { .. });
            let line = *line;
            let at = Time::from_millis(if is_sent { sent } else { answered });
            events.push(Event { at, line, kind });
        }
    }
    // The sort is stable, so a request stays before its answer.
    events.sort_by_key(|event| {
        (
            event.at,
            !matches!(event.kind, Kind::Run(_) | Kind::Sent { .. }),
        )
    });
    events
}

/// For each key whose submissions were all refused, a job that ran for it.
///
/// A refusal frees the key, so any other submission with that key explains the run.
fn runs_of_refused_keys(entries: &[(u64, Entry)]) -> BTreeMap<&str, &str> {
    let mut runs = BTreeMap::new();
    for (_, entry) in entries {
        if let Entry::Run {
            job,
            key: Some(key),
        } = entry
        {
            runs.insert(key.as_str(), job.as_str());
        }
    }
    for (_, entry) in entries {
        if let Entry::Submit {
            key: Some(key),
            outcome,
            ..
        } = entry
            && !matches!(outcome, SubmitOutcome::Refused { .. })
        {
            runs.remove(key.as_str());
        }
    }
    runs
}

fn kinds(line: u64, entry: &Entry, refused_runs: &BTreeMap<&str, &str>) -> Vec<Kind> {
    match entry {
        Entry::Run { job, key } => {
            // The request that stored this job. It has no answer: a proxy may have repeated a
            // client's request, and passed on only the last answer.
            let stored = submission("", job, key.as_deref(), Some(job));
            let job = JobId::new(job.as_str());
            let driver = Incarnation(0);
            vec![
                stored,
                Kind::Run(PerformedEffect::JobStarted { job, driver }),
            ]
        }
        Entry::Submit {
            context,
            name,
            key,
            outcome,
            ..
        } => {
            let sent = |job| submission(context, name, key.as_deref(), job);
            match outcome {
                SubmitOutcome::Accepted { job } => {
                    let answer = Answer::JobAccepted(record(job, Status::Queued));
                    vec![sent(Some(job.as_str())), Kind::Answered(answer)]
                }
                SubmitOutcome::Refused { reason } => {
                    let run = key.as_deref().and_then(|key| refused_runs.get(key));
                    // The only refusal that takes any text, and whose reason no oracle checks.
                    let answer = Answer::NotReady {
                        reason: reason.clone(),
                    };
                    let output = Output::Answer {
                        request: RequestId(line),
                        answer: answer.clone(),
                    };
                    vec![
                        sent(run.copied()),
                        Kind::Refusal(Box::new(output)),
                        Kind::Answered(answer),
                    ]
                }
                SubmitOutcome::Unknown { .. } => vec![sent(None), Kind::Answered(Answer::Unknown)],
            }
        }
        Entry::Read { job, outcome, .. } => {
            let sent = Kind::Sent {
                what: Request::ReadJob { job: job.clone() },
                key: None,
                job: Some(JobId::new(job.as_str())),
            };
            vec![sent, Kind::Answered(read_answer(job, outcome))]
        }
    }
}

fn submission(context: &str, name: &str, key: Option<&str>, job: Option<&str>) -> Kind {
    let what = Request::Submit {
        context: context.to_owned(),
        job: name.to_owned(),
        lasts: At::default(),
        sync: false,
        fails: false,
        invalid: false,
        adhoc: false,
    };
    Kind::Sent {
        what,
        key: key.map(str::to_owned),
        job: job.map(JobId::new),
    }
}

fn read_answer(job: &str, outcome: &ReadOutcome) -> Answer {
    match outcome {
        ReadOutcome::Found {
            status,
            attempt,
            result,
        } => {
            let mut record = record(job, *status);
            record
                .rest
                .extend(attempt.map(|attempt| ("attempt".to_owned(), attempt.into())));
            // The REST API shows an error as the result, too.
            record.result = result.clone().map(|mut result: Value| {
                result.sort_all_objects();
                Payload::Inline(result.to_string())
            });
            if record.state.is_final() {
                Answer::JobDone(record)
            } else {
                Answer::JobAccepted(record)
            }
        }
        ReadOutcome::NotFound {} => Answer::JobNotFound,
        ReadOutcome::Unknown { .. } => Answer::Unknown,
    }
}

fn record(job: &str, status: Status) -> Box<JobRecord> {
    let state = match status {
        Status::Started | Status::Queued => JobState::Submitted,
        Status::Running => JobState::Running,
        Status::Finished => JobState::Finished,
        Status::Error => JobState::Error,
        Status::Killed => JobState::Killed,
    };
    Box::new(JobRecord {
        state,
        queued: status == Status::Queued,
        ..JobRecord::new(JobId::new(job), ContextId::new(""), "", "", Stamp(0))
    })
}
