//! `atomic_uploads`: an upload or deletion of a binary or data file takes effect once, as its
//! response says.
//!
//! | check | assumes |
//! | --- | --- |
//! | an acknowledged upload was recorded; a deletion that is refused deleted nothing | nothing |
//! | no upload is in the store twice, and one of a binary keeps its earlier versions | nothing |
//! | a binary is not deleted while a job uses it that was accepted before the request | nothing |
//!
//! Rules W3, W4.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::{ensure, or_none};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::trace::describe;
use crate::trace::observation::{Observation, TaskObservation, Written};
use doyen_core::jobs::catalog::{ChangeError, Changed};
use doyen_core::records::data::DataRecord;
use doyen_core::records::job::{BINARY_VERSIONS_MAX, BinaryRecord, BinaryVersion};
use doyen_core::store::key::Key;
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "atomic_uploads";

/// The oracle `atomic_uploads`.
#[derive(Debug, Default)]
pub(crate) struct AtomicUploads {
    requests: BTreeMap<String, ChangeRequest>,
    /// The versions of each binary.
    binaries: BTreeMap<Key, Vec<BinaryVersion>>,
    /// The request that created each data file.
    files: BTreeMap<Key, String>,
}

#[derive(Debug)]
struct ChangeRequest {
    what: Request,
    began: Time,
    has_committed: bool,
}

impl Oracle for AtomicUploads {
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
        match observation {
            TaskObservation::ChangeRequested { id, what, .. } => {
                let request = ChangeRequest {
                    what: (*what).clone(),
                    began: at,
                    has_committed: false,
                };
                self.requests.insert((*id).to_owned(), request);
                Ok(())
            }
            TaskObservation::Store(written) if !written.changed.is_empty() => {
                self.committed(at, written, facts)
            }
            TaskObservation::ChangeAnswered { id, outcome } => self.answered(at, id, outcome),
            _ => Ok(()),
        }
    }
}

impl AtomicUploads {
    fn committed(&mut self, at: Time, written: &Written<'_>, facts: &Facts) -> CheckResult {
        let id = written
            .transaction
            .id
            .0
            .split('/')
            .next()
            .unwrap_or_default();
        let Some(request) = self.requests.get_mut(id) else {
            return Ok(());
        };
        request.has_committed = true;
        let what = request.what.clone();
        let began = request.began;
        for key in written.changed {
            let value = written.store.get(key).map(|stored| &stored.value);
            match (&what, value) {
                (Request::UploadBinary { .. }, Some(value)) => {
                    let record = value.read::<BinaryRecord>().unwrap_or_default();
                    self.uploaded(at, key, record)?;
                }
                (Request::DeleteBinary { binary }, _) => {
                    self.binaries.remove(key);
                    check_unused(at, binary, began, facts)?;
                }
                (Request::UploadData { file }, Some(value))
                    if value.read::<DataRecord>().is_ok() =>
                {
                    ensure!(
                        NAME,
                        at,
                        !self.files.values().any(|other| other == id),
                        "file twice",
                        "one upload of {file} became two data files"
                    );
                    self.files.insert(key.clone(), id.to_owned());
                }
                (_, None) => _ = self.files.remove(key),
                _ => {}
            }
        }
        Ok(())
    }

    fn uploaded(&mut self, at: Time, key: &Key, record: BinaryRecord) -> CheckResult {
        let name = record.name;
        let versions = record.versions;
        let before = self.binaries.remove(key).unwrap_or_default();
        let is_kept = before
            .iter()
            .take(BINARY_VERSIONS_MAX - 1)
            .eq(versions.iter().skip(1));
        ensure!(
            NAME,
            at,
            is_kept,
            "version lost",
            "an upload of {name} dropped or changed an earlier version"
        );
        // Each simulated upload has a size of its own.
        let size = versions.first().map(|newest| newest.bytes);
        ensure!(
            NAME,
            at,
            !before.iter().any(|earlier| Some(earlier.bytes) == size),
            "version twice",
            "one upload of {name} became two versions"
        );
        ensure!(
            NAME,
            at,
            size.is_some() || name.is_empty(),
            "no version",
            "an upload of {name} added no version"
        );
        self.binaries.insert(key.clone(), versions);
        Ok(())
    }

    fn answered(&self, at: Time, id: &str, outcome: &Result<Changed, ChangeError>) -> CheckResult {
        let Some(request) = self.requests.get(id) else {
            return Ok(());
        };
        let is_upload = matches!(
            request.what,
            Request::UploadBinary { .. } | Request::UploadData { .. }
        );
        let is_true = match outcome {
            Ok(_) => request.has_committed || !is_upload,
            // Its object may have been deleted after a try in doubt, and the grant with it.
            Err(ChangeError::NotFound) if matches!(request.what, Request::Grant { .. }) => true,
            Err(ChangeError::NotFound | ChangeError::InUse(_) | ChangeError::Full) => {
                !request.has_committed
            }
            Err(_) => true,
        };
        ensure!(
            NAME,
            at,
            is_true,
            "answer",
            "a request {} was answered with {outcome:?}, which the store contradicts",
            describe::request(&request.what)
        );
        Ok(())
    }
}

fn check_unused(at: Time, binary: &str, requested: Time, facts: &Facts) -> CheckResult {
    let mut jobs = facts.records.jobs.values();
    let user = jobs.find(|job| {
        let uses = job
            .value
            .class_path
            .iter()
            .any(|entry| entry.name == binary);
        uses && job.since < requested && !job.value.state.is_final()
    });
    ensure!(
        NAME,
        at,
        user.is_none(),
        "in use",
        "binary {binary} was deleted while job {} uses it",
        or_none(user.map(|job| &job.value.id))
    );
    Ok(())
}
