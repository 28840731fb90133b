//! `exact_quotas`: nobody has more than a quota allows, and nobody is refused while it has room.
//!
//! | check | assumes |
//! | --- | --- |
//! | the contexts, unfinished jobs and bytes of a user or role are within the limit (Q1) | equal quotas |
//! | the use that a refusal names was real during its request, and left no room (Q2, Q3) | nothing |
//! | a retry whose idempotency key has its object is not refused (Q5) | nothing |
//!
//! The job that closes an attached session is never refused, so it may exceed a limit.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::quotas::ScheduledQuota;
use crate::trace::observation::{Observation, TaskObservation, Written};
use doyen_core::identity::JobId;
use doyen_core::input::{Command, Input, RequestId};
use doyen_core::output::Answer;
use doyen_core::records::call::{CallOperation, CallState};
use doyen_core::records::data::DataRecord;
use doyen_core::records::livy::{Kind, ObjectRecord};
use doyen_core::records::quota::{Exceeded, Resource, Subject};
use doyen_core::store::key::Key;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "exact_quotas";

type Use = BTreeMap<(Subject, Resource), u64>;

/// The oracle `exact_quotas`.
#[derive(Debug, Default)]
pub(crate) struct ExactQuotas {
    objects: BTreeMap<Key, ObjectRecord>,
    files: BTreeMap<Key, DataRecord>,
    closing_jobs: BTreeSet<JobId>,
    /// With what is only requested.
    claimed: Use,
    requests: BTreeMap<RequestId, OpenRequest>,
}

#[derive(Debug)]
struct OpenRequest {
    began: Time,
    key: Option<String>,
    /// The highest use that was claimed since then.
    peak: Use,
}

impl Oracle for ExactQuotas {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::COMMAND | kinds::CLIENT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            _ if facts.quotas.is_empty() => Ok(()),
            Observation::Store(written) => {
                self.note_closing_jobs(written, facts);
                self.committed(at, written, facts)
            }
            Observation::Input {
                input: Input::Command(command),
                ..
            } => {
                self.begin(at, command);
                Ok(())
            }
            Observation::Answered {
                request, answer, ..
            } => match (self.requests.remove(request), answer) {
                (Some(request), Some(Answer::QuotaExceeded(exceeded))) => {
                    check_refusal(at, &request, exceeded, facts)
                }
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match observation {
            TaskObservation::Store(written) if !facts.quotas.is_empty() => {
                self.committed(at, written, facts)
            }
            _ => Ok(()),
        }
    }
}

impl ExactQuotas {
    fn begin(&mut self, began: Time, command: &Command) {
        let (request, key) = match command.unpinned() {
            Command::Call { request, call } => (request, &call.key),
            Command::Submit { request, job } => (request, &job.key),
            _ => return,
        };
        let key = key.as_ref().map(|key| key.digest.clone());
        let peak = self.claimed.clone();
        self.requests
            .insert(*request, OpenRequest { began, key, peak });
    }

    fn note_closing_jobs(&mut self, written: &Written<'_>, facts: &Facts) {
        let object = |key| read::<ObjectRecord>(written, key, "/livy-session/");
        if written
            .changed
            .iter()
            .filter_map(object)
            .any(|object| object.released.is_some())
        {
            let jobs = facts.changes.iter().filter_map(|change| match change {
                Change::Job(id, _) => Some(id.clone()),
                _ => None,
            });
            self.closing_jobs.extend(jobs);
        }
    }

    fn committed(&mut self, at: Time, written: &Written<'_>, facts: &Facts) -> CheckResult {
        for key in written.changed {
            self.objects.remove(key);
            self.files.remove(key);
            let object = read(written, key, "/livy-");
            let file = read(written, key, "/data/");
            self.objects
                .extend(object.map(|object| (key.clone(), object)));
            self.files.extend(file.map(|file| (key.clone(), file)));
        }
        for quota in &facts.quotas {
            for resource in Resource::ALL {
                let subject = quota.subject();
                let (used, claimed) = self.count(quota, resource, facts);
                ensure!(
                    NAME,
                    at,
                    quota.limit(resource).is_none_or(|limit| used <= limit),
                    "exceeded",
                    "{subject} has {used} {}, which is above its quota",
                    resource.name()
                );
                for request in self.requests.values_mut() {
                    let peak = request.peak.entry((subject.clone(), resource)).or_default();
                    *peak = claimed.max(*peak);
                }
                self.claimed.insert((subject, resource), claimed);
            }
        }
        Ok(())
    }

    /// What must be within the limit, and what a refusal may count.
    fn count(&self, quota: &ScheduledQuota, resource: Resource, facts: &Facts) -> (u64, u64) {
        let records = &facts.records;
        let is_own = |user: &String| quota.users.contains(user);
        let objects = self
            .objects
            .values()
            .filter(|object| object.end.is_none() && is_own(&object.owner));
        let (used, claimed) = match resource {
            Resource::Contexts => {
                let live = records.contexts.values().map(|stored| &stored.value);
                let live = live.filter(|context| is_own(&context.user)).count();
                let calls = records
                    .calls
                    .values()
                    .map(|stored| &stored.value)
                    .filter(|call| {
                        let creates = matches!(call.operation, CallOperation::CreateContext { .. });
                        creates && call.progress == CallState::Open && is_own(&call.user)
                    });
                let starting =
                    objects.filter(|object| object.owns_context && object.driver.is_none());
                (live, live + calls.count() + starting.count())
            }
            Resource::Jobs => {
                let live = records.jobs.values().map(|stored| &stored.value);
                let live = live.filter(|job| !job.state.is_final() && is_own(&job.user));
                let closing = live
                    .clone()
                    .filter(|job| self.closing_jobs.contains(&job.id));
                let all = live.count() + objects.map(waiting_jobs).sum::<usize>();
                (all - closing.count(), all)
            }
            Resource::Bytes => {
                let files = self.files.values().filter(|file| is_own(&file.user));
                let bytes = files.map(|file| file.bytes).sum();
                return (bytes, bytes);
            }
        };
        (used as u64, claimed as u64)
    }
}

fn waiting_jobs(object: &ObjectRecord) -> usize {
    let statements = &object.statements;
    let waiting = statements.submitted..statements.next;
    let waiting = waiting.filter(|number| !statements.cancelled.contains(number));
    waiting.count() + usize::from(object.id.kind == Kind::Batch && object.planned.is_some())
}

/// The record at this key, if the key contains `folder`.
fn read<T: doyen_core::store::content::Record>(
    written: &Written<'_>,
    key: &Key,
    folder: &str,
) -> Option<T> {
    let stored = written
        .store
        .get(key)
        .filter(|_| key.as_str().contains(folder))?;
    stored.value.read().ok()
}

fn check_refusal(
    at: Time,
    request: &OpenRequest,
    exceeded: &Exceeded,
    facts: &Facts,
) -> CheckResult {
    let subject = &exceeded.subject;
    let resource = exceeded.resource;
    let used = exceeded.used;
    let peak = request.peak.get(&(subject.clone(), resource));
    let peak = peak.copied().unwrap_or_default();
    let quota = facts
        .quotas
        .iter()
        .find(|quota| quota.subject() == *subject);
    let limit = quota.and_then(|quota| quota.limit(resource));
    ensure!(
        NAME,
        at,
        used <= peak && limit.is_some_and(|limit| used >= limit),
        "refused with room",
        "a request was refused because {subject} has {used} {}; it had at most {peak}",
        resource.name()
    );
    let key = request
        .key
        .as_ref()
        .and_then(|digest| facts.records.keys.get(digest));
    ensure!(
        NAME,
        at,
        key.is_none_or(|key| key.since >= request.began),
        "retry refused",
        "a request was refused by the quota of {subject}, though its idempotency key had an object"
    );
    Ok(())
}
