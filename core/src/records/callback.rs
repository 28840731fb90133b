//! A job's callback: where its outcome is posted, and the state of its delivery.
//!
//! A pending callback is a record of its own, written before its job. So no driver or singleton
//! holder has to know of callbacks, and those of an older release need not. When delivery ends, the
//! record is deleted and its [`CallbackReport`] becomes part of the job's terminal record.

use crate::identity::JobId;
use crate::records::Rest;
use crate::records::job::{JobError, JobRecord};
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::store::key::{Key, escape};
use crate::time::Stamp;
use serde::{Deserialize, Serialize};

/// The maximum number of pending callbacks in a cluster: half of what a folder may hold (C1).
pub const PENDING_CALLBACKS_MAX: usize = 10_000;

/// The state of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum CallbackStatus {
    /// No attempt was made yet.
    Waiting,
    /// A server has claimed an attempt.
    Sending,
    /// The last attempt failed, and another one follows.
    Retrying,
    /// The receiver has accepted it.
    Delivered,
    /// Delivery was abandoned.
    Failed,
}

/// What clients see of a callback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallbackReport {
    /// The URL without credentials and query.
    pub url: String,
    /// The state of the delivery.
    pub status: CallbackStatus,
    /// Attempts that were claimed.
    pub attempts: u32,
    /// Why the last failed attempt failed.
    pub last_error: Option<String>,
    /// When the next attempt is due. While one is under way, that is when its claim expires.
    pub due: Option<Stamp>,
    /// When it was delivered or abandoned.
    pub ended: Option<Stamp>,
}

/// A pending callback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallbackRecord {
    /// The whole URL, which may hold secrets.
    pub url: String,
    /// The state of its delivery.
    pub report: CallbackReport,
    /// The identity of the server that has claimed the current attempt.
    pub sender: Option<String>,
    /// Why the job was refused. A refused job leaves no terminal record to read that from.
    pub refusal: Option<JobError>,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

impl CallbackRecord {
    /// A callback to `url`, which clients see as `shown`.
    #[must_use]
    pub fn new(url: impl Into<String>, shown: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            report: CallbackReport {
                url: shown.into(),
                status: CallbackStatus::Waiting,
                attempts: 0,
                last_error: None,
                due: None,
                ended: None,
            },
            sender: None,
            refusal: None,
            rest: Rest::new(),
        }
    }
}

impl Layout {
    /// The folder of pending callbacks.
    #[must_use]
    pub fn callbacks(&self) -> Key {
        self.key_of(RecordKind::Callback)
    }

    /// The pending callback of a job.
    #[must_use]
    pub fn callback(&self, job: &JobId) -> Key {
        self.callbacks().child(&escape(job.as_str()))
    }
}

impl JobRecord {
    /// How the delivery of its callback ended, once it has.
    #[must_use]
    pub fn callback(&self) -> Option<CallbackReport> {
        Self::CALLBACK.get(self)
    }

    pub(crate) fn set_callback(&mut self, report: &CallbackReport) {
        Self::CALLBACK.clear(self);
        Self::CALLBACK.set(self, report);
    }
}
