//! The first pass over the records of a backup: facts that no single record shows.

use super::SavedRecord;
use super::livy::LivySurvey;
use crate::identity::{ContextId, JobId};
use crate::records::Rest;
use crate::records::call::{CallOperation, CallRecord, CallState, KeyObject, KeyRecord};
use crate::records::callback::{CallbackRecord, CallbackReport};
use crate::records::context::{ContextRecord, NameRecord};
use crate::records::grants::{CONTEXT_GRANTS, ContextGrants};
use crate::records::job::JobRecord;
use crate::store::key::unescape;
use crate::time::Stamp;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// What a backup holds, in the terms of its users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Contents {
    /// Names of binaries; each may have several versions.
    pub binaries: usize,
    /// Data files.
    pub data_files: usize,
    /// Jobs that had ended.
    pub ended_jobs: usize,
    /// Jobs that were running or waiting.
    pub unfinished_jobs: usize,
    /// Contexts that had ended.
    pub ended_contexts: usize,
    /// The names of the contexts that had not.
    pub live_contexts: Vec<String>,
    /// Callbacks that were not delivered yet.
    pub pending_callbacks: usize,
}

/// Takes in all records of a backup, in the order in which they were read.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    counts: Contents,
    /// Jobs without a terminal record.
    pub(super) live_jobs: BTreeSet<JobId>,
    /// Contexts without a terminal record, and their names.
    pub(super) live_contexts: BTreeMap<ContextId, String>,
    /// Jobs and calls whose idempotency keys would point to nothing in the new site.
    pub(super) dangling: BTreeSet<String>,
    /// Callbacks whose end no job's record reports.
    pub(super) callbacks: BTreeMap<JobId, CallbackReport>,
    /// By name, the context that ended last, and when.
    pub(super) last_ended: BTreeMap<String, (Stamp, ContextId)>,
    /// By name, what a newer release added to the record that points to that context.
    pub(super) name_fields: BTreeMap<String, Rest>,
    /// The grants of contexts, which pass to those that start again.
    pub(super) grants: BTreeMap<ContextId, ContextGrants>,
    pub(super) livy: LivySurvey,
    unreadable: Vec<String>,
    /// The folder that is being read, and its records so far.
    folder: (String, usize),
    largest_folder: (String, usize),
}

impl Survey {
    /// Takes in the next record.
    pub fn see(&mut self, record: &SavedRecord) {
        self.count_in(record.folder());
        match record.kind() {
            "binary" => self.counts.binaries += 1,
            "data" => self.counts.data_files += 1,
            "key" => {
                if let Ok(key) = record.value.read::<KeyRecord>() {
                    self.dangling.insert(id_of(&key.object).to_owned());
                }
            }
            "callback" => match record.value.read::<CallbackRecord>() {
                Ok(callback) => {
                    let job = JobId::new(record.name());
                    self.callbacks.insert(job, callback.report);
                }
                Err(_) => self.unreadable.push(record.path.clone()),
            },
            "job" => match record.value.read::<JobRecord>() {
                Ok(job) if job.state.is_final() => {}
                Ok(job) => {
                    self.dangling.remove(job.id.as_str());
                    self.live_jobs.insert(job.id);
                }
                Err(_) => self.unreadable.push(record.path.clone()),
            },
            "context" => match record.value.read::<ContextRecord>() {
                Ok(context) => drop(self.live_contexts.insert(context.id, context.name)),
                Err(_) => self.unreadable.push(record.path.clone()),
            },
            CONTEXT_GRANTS => match record.value.read::<ContextGrants>() {
                Ok(grants) => drop(self.grants.insert(grants.context.clone(), grants)),
                Err(_) => self.unreadable.push(record.path.clone()),
            },
            "done" => self.see_ended_job(record),
            "ended" => self.see_ended_context(record),
            "settled" => self.see_settled_call(record),
            "context-last" => {
                let rest = record.value.read::<NameRecord>().map(|name| name.rest);
                let rest = rest.ok().filter(|rest| !rest.is_empty());
                self.name_fields.extend(unescape(record.name()).zip(rest));
            }
            _ => self.livy.see(record),
        }
    }

    /// What the records so far amount to.
    #[must_use]
    pub fn contents(&self) -> Contents {
        let mut live_contexts: Vec<String> = self.live_contexts.values().cloned().collect();
        live_contexts.sort();
        Contents {
            unfinished_jobs: self.live_jobs.len(),
            pending_callbacks: self.callbacks.len(),
            live_contexts,
            ..self.counts.clone()
        }
    }

    /// The paths of unfinished jobs, contexts and callbacks that this release cannot read. It cannot
    /// end them either, so they are omitted.
    #[must_use]
    pub fn unreadable(&self) -> &[String] {
        &self.unreadable
    }

    /// The folder with the most records, and their number.
    #[must_use]
    pub fn largest_folder(&self) -> (&str, usize) {
        (&self.largest_folder.0, self.largest_folder.1)
    }

    fn count_in(&mut self, folder: &str) {
        if self.folder.0 != folder {
            self.folder = (folder.to_owned(), 0);
        }
        self.folder.1 += 1;
        if self.folder.1 > self.largest_folder.1 {
            self.largest_folder.clone_from(&self.folder);
        }
    }

    fn see_ended_job(&mut self, record: &SavedRecord) {
        let id = JobId::new(record.name());
        self.counts.ended_jobs += 1;
        self.live_jobs.remove(&id);
        self.dangling.remove(id.as_str());
        let has_report = || {
            record
                .value
                .read::<JobRecord>()
                .is_ok_and(|job| job.callback().is_some())
        };
        if self.callbacks.contains_key(&id) && has_report() {
            self.callbacks.remove(&id);
        }
    }

    fn see_ended_context(&mut self, record: &SavedRecord) {
        self.counts.ended_contexts += 1;
        self.live_contexts.remove(&ContextId::new(record.name()));
        let Ok(context) = record.value.read::<ContextRecord>() else {
            return;
        };
        let this = (context.ended.unwrap_or(context.started), context.id);
        let last = self.last_ended.entry(context.name).or_insert(this.clone());
        if this > *last {
            *last = this;
        }
    }

    /// The idempotency key of an ad-hoc creation is deleted with its context (C5), and no context
    /// outlives a restore.
    fn see_settled_call(&mut self, record: &SavedRecord) {
        let loses_key = record.value.read::<CallRecord>().is_ok_and(|call| {
            matches!(
                call.operation,
                CallOperation::CreateContext { adhoc: true, .. }
            ) || matches!(call.progress, CallState::Settled { outcome } if !outcome.keeps_key())
        });
        if !loses_key {
            self.dangling.remove(record.name());
        }
    }
}

pub(super) fn id_of(object: &KeyObject) -> &str {
    match object {
        KeyObject::Call(id) => id.as_str(),
        KeyObject::Job(id) => id.as_str(),
    }
}
