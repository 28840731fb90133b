//! `clean_refusals`: a submission whose job was not taken leaves nothing behind, except that a failed
//! validation is reported to its callback (K1).
//!
//! | check | assumes |
//! | --- | --- |
//! | its configuration and its callback are gone when the submission ends | delivery has not begun, as it does for a job that stays refused (K2) |
//! | a failed validation is posted to its callback | the faults end; the store's clock never jumps |
//!
//! Both assume that server and client outlive the submission, and that none of the submission's own
//! store operations fails. That a job which was taken loses nothing is checked by
//! `callback_delivery` and `no_lost_object`.

use super::callback_delivery::{changed_callbacks, store_clock_jumps};
use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::describe;
use crate::trace::observation::{Observation, TaskObservation};
use doyen_core::identity::JobId;
use doyen_core::output::Answer;
use doyen_core::records::job::JobRefusal;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "clean_refusals";

/// The oracle `clean_refusals`.
#[derive(Debug, Default)]
pub(crate) struct CleanRefusals {
    /// The objects in the binary store, with the id of the request that stored each.
    objects: BTreeMap<String, String>,
    /// The stored callbacks whose delivery has not begun.
    waiting: BTreeSet<JobId>,
    /// The callbacks whose receiver has had no request.
    unposted: BTreeSet<JobId>,
    /// Those of them whose job has failed its validation.
    due: BTreeSet<JobId>,
}

impl Oracle for CleanRefusals {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        0
    }

    fn seen(&mut self, _: Time, _: &Observation<'_>, _: &Facts) -> CheckResult {
        Ok(())
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match *observation {
            TaskObservation::ObjectStored { name, by } => {
                self.objects.insert(name.to_owned(), by.to_owned());
            }
            TaskObservation::ObjectDeleted { name, .. } => _ = self.objects.remove(name),
            TaskObservation::CallbackRequested { job } => _ = self.unposted.insert(job.clone()),
            TaskObservation::CallbackPosted { job, .. } => {
                self.unposted.remove(job);
                self.due.remove(job);
            }
            TaskObservation::Store(ref written) => {
                for (job, record) in changed_callbacks(written) {
                    match record.is_some_and(|record| record.report.attempts == 0) {
                        true => self.waiting.insert(job),
                        false => self.waiting.remove(&job),
                    };
                }
            }
            TaskObservation::SubmissionEnded {
                job,
                answer,
                has_store_errors: false,
            } => return self.ended(at, job, answer, facts),
            _ => {}
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.due.is_empty()
    }

    fn waits_for(&self) -> Option<String> {
        let job = self.due.first()?;
        Some(format!("the failed validation of job {job} was not posted"))
    }
}

impl CleanRefusals {
    fn ended(&mut self, at: Time, job: &JobId, answer: &Answer, facts: &Facts) -> CheckResult {
        let is_invalid = match answer {
            Answer::Unknown => return Ok(()),
            Answer::JobAccepted(reported) | Answer::JobDone(reported) if reported.id == *job => {
                return Ok(());
            }
            Answer::JobWaiting { job: reported } if reported == job => return Ok(()),
            Answer::JobRefused(JobRefusal::ValidationFailed { .. }) => true,
            _ => false,
        };
        if is_invalid && self.unposted.contains(job) && !store_clock_jumps(facts) {
            self.due.insert(job.clone());
        }
        let has_callback = !is_invalid && self.waiting.contains(job);
        let has_config = self
            .objects
            .iter()
            .any(|(name, by)| by == job.as_str() && name.contains("-config-"));
        ensure!(
            NAME,
            at,
            !has_callback && !has_config,
            "left behind",
            "the submission of job {job} was answered with \"{}\", but its {} stays",
            describe::answer(answer),
            if has_callback {
                "callback"
            } else {
                "configuration"
            }
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, layout};
    use crate::trace::observation::NodeId;
    use doyen_core::jobs::callback::Subject;
    use doyen_core::records::callback::CallbackRecord;
    use doyen_core::records::job::JobError;
    use doyen_core::store::encode;

    const REFUSED: Answer = Answer::JobRefused(JobRefusal::WrongType);

    fn job() -> JobId {
        JobId::new("j")
    }

    fn with_callback() -> History {
        let mut history = History::cluster(CleanRefusals::default(), Vec::new());
        history.sees_task(&TaskObservation::CallbackRequested { job: &job() });
        let callback = encode(&CallbackRecord::new("url", "url"));
        let creation = history
            .transaction()
            .create(layout().callback(&job()), callback);
        history.task_commits(&creation);
        history
    }

    fn end(history: &mut History, answer: &Answer) {
        history.sees_task(&TaskObservation::SubmissionEnded {
            job: &job(),
            answer,
            has_store_errors: false,
        });
    }

    #[test]
    fn configuration_of_refused_job_is_deleted() {
        let mut history = History::cluster(CleanRefusals::default(), Vec::new());
        let name = "0-config-j";
        history.sees_task(&TaskObservation::ObjectStored { name, by: "j" });
        end(&mut history, &Answer::Unknown);
        end(&mut history, &Answer::JobWaiting { job: job() });
        assert_eq!(history.verdict(), Ok(()));
        for answer in [
            REFUSED,
            Answer::JobWaiting {
                job: JobId::new("other"),
            },
        ] {
            end(&mut history, &answer);
            assert_eq!(history.fails(), "clean_refusals/left behind");
        }
        history.sees_task(&TaskObservation::ObjectDeleted {
            node: NodeId(1),
            name,
        });
        end(&mut history, &REFUSED);
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn callback_of_refused_job_is_deleted() {
        let mut history = with_callback();
        end(&mut history, &REFUSED);
        assert_eq!(history.fails(), "clean_refusals/left behind");
        let deletion = history.transaction().delete_any(layout().callback(&job()));
        history.task_commits(&deletion);
        end(&mut history, &REFUSED);
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn failed_validation_is_posted() {
        let mut history = with_callback();
        let error = JobError::new("E", "invalid");
        let subject = &Subject::Refusal(error.clone());
        end(
            &mut history,
            &Answer::JobRefused(JobRefusal::ValidationFailed { error }),
        );
        assert!(!history.is_settled());
        history.sees_task(&TaskObservation::CallbackPosted {
            node: NodeId(1),
            job: &job(),
            subject,
            is_accepted: true,
        });
        assert!(history.is_settled());
        assert_eq!(history.verdict(), Ok(()));
    }
}
