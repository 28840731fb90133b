//! Requests that change contexts ("calls"), and idempotency keys (rules C).
//!
//! # Rules
//!
//! **C5** An idempotency key is created with its operation or job, and holds a digest of the
//! request. A different request with the same key gets 422. The key is kept until 24 h after the
//! operation or job ends, but a refusal or expiry deletes it in the same transaction. If a job
//! expires before its key, its record stays without its content, and a repeated request gets 410.
//!
//! A write with an unknown outcome can still arrive once its key is free. So a request that has
//! made such a write gets 503 `unknown` where it would otherwise get 422, the refusal of the
//! request that had the key, or the id of that request's unacknowledged job.

use crate::identity::{CallId, ContextId, JobId};
use crate::records::Rest;
use crate::records::job::JobError;
use crate::store::Versioned;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The operation that a call requests of the singleton holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "operation", rename_all = "kebab-case")]
pub enum CallOperation {
    /// Create a context of this name.
    CreateContext {
        /// The name.
        name: String,
        /// Its settings, merged with the server's defaults: JSON text.
        settings: String,
        /// Whether the context stops by itself after its one job.
        adhoc: bool,
    },
    /// Stop the context of this name.
    DeleteContext {
        /// The name.
        name: String,
    },
}

impl CallOperation {
    /// The name of the context that the call is about.
    #[must_use]
    pub fn context_name(&self) -> &str {
        match self {
            Self::CreateContext { name, .. } | Self::DeleteContext { name } => name,
        }
    }

    /// Bytes of the settings that the call carries.
    pub(crate) const fn settings_bytes(&self) -> usize {
        match self {
            Self::CreateContext { settings, .. } => settings.len(),
            Self::DeleteContext { .. } => 0,
        }
    }
}

/// The state of a call (C2).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum CallState {
    /// Written by the gateway, not yet decided.
    Open,
    /// The holder has written the call's intents and chosen its context.
    Accepted {
        /// The context that the call acts on.
        context: ContextId,
        /// The store time at which the holder settles the call, whatever the context's state.
        until: Stamp,
    },
    /// The terminal state.
    Settled {
        /// How it ended.
        outcome: CallOutcome,
    },
}

/// How a call ended. The HTTP layer maps these to statuses and bodies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub enum CallOutcome {
    /// The context runs.
    ContextCreated {
        /// The id of the context that runs.
        context: ContextId,
    },
    /// The context is in a terminal state.
    ContextStopped {
        /// The id of the context that ended.
        context: ContextId,
    },
    /// The stop takes longer than `context-deletion-timeout`; it goes on.
    StopInProgress {
        /// The id of the context that is stopping.
        context: ContextId,
    },
    /// Refused: a context of that name exists and is not in a terminal state.
    ContextExists,
    /// Refused: there is no context of that name, or only in a terminal state.
    ContextNotFound,
    /// The context could not be started.
    ContextFailed {
        /// The id of the context that failed.
        context: ContextId,
        /// The error, as responses show it.
        error: JobError,
    },
    /// Refused by a limit of the cluster.
    TooMany {
        /// Which limit, with its number.
        limit: String,
    },
    /// No holder decided it before its deadline (C4).
    Expired,
}

impl CallOutcome {
    /// Whether the idempotency key is kept: successes keep it, refusals and expiry free it (C5).
    /// A failed start frees it once a request has got the failure (C12).
    #[must_use]
    pub const fn keeps_key(&self) -> bool {
        match self {
            Self::ContextCreated { .. }
            | Self::ContextStopped { .. }
            | Self::StopInProgress { .. } => true,
            Self::ContextExists
            | Self::ContextNotFound
            | Self::ContextFailed { .. }
            | Self::TooMany { .. }
            | Self::Expired => false,
        }
    }
}

/// How a context is deleted. It is stored in the call's route, which released records already have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeletionMode {
    /// The driver is asked to stop.
    Graceful,
    /// The deletion does not wait for the driver (E13).
    Forced,
}

impl From<DeletionMode> for Origin {
    fn from(mode: DeletionMode) -> Self {
        match mode {
            DeletionMode::Graceful => Self::Deletion,
            DeletionMode::Forced => Self::ForcedDeletion,
        }
    }
}

/// Why a call was made, where that matters to the holder. Its stored form is the call's route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Deletion,
    ForcedDeletion,
    /// A deletion that is part of a reset.
    Reset,
    LivyBatch,
    LivySession,
    /// The end of the batch or session that the context was created for.
    LivyStop,
}

impl Origin {
    const ALL: [Self; 6] = [
        Self::Deletion,
        Self::ForcedDeletion,
        Self::Reset,
        Self::LivyBatch,
        Self::LivySession,
        Self::LivyStop,
    ];

    pub(crate) const fn route(self) -> &'static str {
        match self {
            Self::Deletion => "DELETE /contexts",
            Self::ForcedDeletion => "DELETE /contexts?force=true",
            Self::Reset => "PUT /contexts",
            Self::LivyBatch => "POST /batches",
            Self::LivySession => "POST /sessions",
            Self::LivyStop => "DELETE /sessions",
        }
    }
}

/// A call: open → accepted → settled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallRecord {
    /// Its id, made by the gateway.
    pub id: CallId,
    /// The requesting user.
    pub user: String,
    /// The route, as `POST /contexts`.
    pub route: String,
    /// The digest under which its idempotency key is stored, if it has one.
    pub key: Option<String>,
    /// Milliseconds from the stamp of the record's creation within which it must be decided (C4).
    pub deadline_ms: u64,
    /// The requested operation.
    pub operation: CallOperation,
    /// Its state.
    pub progress: CallState,
    /// What a newer release added.
    #[serde(flatten, deserialize_with = "CallRecord::decode_rest")]
    pub rest: Rest,
}

impl CallRecord {
    /// The route of a deletion that does not wait for the driver (E13). A holder of an older release
    /// takes it for an ordinary one.
    pub const FORCED_DELETE: &str = Origin::ForcedDeletion.route();

    /// `None` for any other route.
    pub(crate) fn origin(&self) -> Option<Origin> {
        Origin::ALL
            .into_iter()
            .find(|origin| origin.route() == self.route)
    }

    /// Whether it is a deletion that does not wait for the driver.
    #[must_use]
    pub fn is_forced(&self) -> bool {
        self.origin() == Some(Origin::ForcedDeletion)
    }

    /// The only context that it may delete (C7). A holder before release 0.3.0 ignores this.
    #[must_use]
    pub fn pin(&self) -> Option<ContextId> {
        Self::PIN.get(self)
    }

    /// Whether it changed nothing, and only a waiting request reads its outcome (C9). A batch or
    /// session may look for the outcome of its creation at any later time.
    pub(crate) fn is_short_lived(&self) -> bool {
        let is_refused = matches!(
            self.progress,
            CallState::Settled {
                outcome: CallOutcome::ContextExists
                    | CallOutcome::ContextNotFound
                    | CallOutcome::TooMany { .. }
                    | CallOutcome::Expired
            }
        );
        is_refused && !matches!(self.origin(), Some(Origin::LivyBatch | Origin::LivySession))
    }

    /// Whether it is a failed creation that keeps its idempotency key until a request is answered
    /// with the failure (C12).
    #[doc(hidden)]
    #[must_use]
    pub fn is_unreported(&self) -> bool {
        Self::UNREPORTED.is_in(self)
    }

    pub(crate) fn set_unreported(&mut self, is_unreported: bool) {
        match is_unreported {
            true => Self::UNREPORTED.set(self, &true),
            false => Self::UNREPORTED.clear(self),
        }
    }

    pub(crate) fn set_pin(&mut self, context: &ContextId) {
        Self::PIN.set(self, context);
    }
}

impl Versioned<CallRecord> {
    pub(crate) fn deadline(&self) -> Stamp {
        self.created
            .after(Duration::from_millis(self.value.deadline_ms))
    }

    /// The time from the store time `reached` to the call's deadline; `None` if that has passed
    /// (C4).
    #[must_use]
    pub fn remaining(&self, reached: Stamp) -> Option<Duration> {
        let deadline = self.deadline();
        (reached < deadline).then(|| Duration::from_millis(deadline.0 - reached.0))
    }
}

/// An idempotency key (C5), with the call or job that its request created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    /// The digest of the request; another body under the same key is refused with 422.
    pub request: String,
    /// The call or job.
    pub object: KeyObject,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

/// The object that an idempotency key belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyObject {
    /// A call.
    Call(CallId),
    /// A job.
    Job(JobId),
}
