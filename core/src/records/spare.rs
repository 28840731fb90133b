//! Warm spares: contexts that are started before anybody asks for them (rules P).
//!
//! All of it is stored in the `rest` of released records, and only on a site that has a pool.

use super::context::{ContextRecord, ContextState, DriverPhase, LifeRecord};
use super::job::JobError;
use super::server_state::ServerState;
use crate::identity::CallId;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The top-level key of a creation's settings that holds their fit: a digest of the settings that
/// cannot change after the start. The creation may take a spare of the same fit.
pub const FIT_SETTING: &str = "doyen.spare-fit";
/// The names of spares begin with it, and those of users' contexts never do.
const NAME_PREFIX: &str = "~spare-";
/// The user in a spare's record.
pub(crate) const NOBODY: &str = "~spare";
/// The timeout of a spare's start, unless `context-init-timeout` is longer. No client waits for it,
/// and its warm-up takes minutes on a busy host (P1).
pub const START_TIMEOUT: Duration = Duration::from_secs(600);
/// Begins the error of a spare whose JVM has found that it cannot serve applications.
#[doc(hidden)]
pub const REFUSAL_PREFIX: &str = "applications cannot start warm: ";
/// After this many refusals in a row, a name gets no further spare (P7). A single one may be due to a
/// busy host.
#[doc(hidden)]
pub const REFUSALS_MAX: usize = 3;

/// A pool of a server's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    /// Its name.
    pub name: String,
    /// How many spares it keeps.
    pub size: u32,
    /// A spare of this age is replaced.
    pub max_age: Duration,
    /// See [`FIT_SETTING`].
    pub fit: String,
    /// What its spares are started with: JSON text, without time limits or a restart policy.
    pub settings: String,
}

/// The names of a pool's spares. There is one live context of a name (C3), so no more than `size`.
pub fn slot_names(pool: &str, size: u32) -> impl Iterator<Item = String> {
    (1..=size).map(move |number| format!("{NAME_PREFIX}{pool}-{number}"))
}

/// Whether only a spare can have this name.
#[must_use]
pub fn is_slot_name(name: &str) -> bool {
    name.starts_with(NAME_PREFIX)
}

/// The fit in a creation's settings.
#[must_use]
pub fn fit_of(settings: &str) -> Option<String> {
    // Most sites have no pool, and settings may be large.
    if !settings.contains(FIT_SETTING) {
        return None;
    }
    ServerState::parse(settings).spare_fit
}

/// Marks a context that nobody has taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spare {
    /// The name of its pool.
    pub pool: String,
    /// See [`FIT_SETTING`].
    pub fit: String,
}

/// Marks a context that began as a spare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOut {
    /// The name of its pool.
    pub pool: String,
    /// The creation that took it.
    pub call: CallId,
}

impl ContextRecord {
    /// Whether it is a spare that nobody has taken. It stays one when it ends.
    #[must_use]
    pub fn is_spare(&self) -> bool {
        Self::SPARE.is_in(self)
    }

    /// Its pool and fit, if it is a spare.
    #[must_use]
    pub fn spare(&self) -> Option<Spare> {
        Self::SPARE.get(self)
    }

    /// Whether it is a spare that can be handed out, given the status of its driver.
    #[must_use]
    pub fn is_ready_spare(&self, status: &LifeRecord) -> bool {
        self.is_spare()
            && self.state == ContextState::Started
            && self.ending.is_none()
            && status.is_unclaimed()
            && matches!(status.phase, DriverPhase::Ready { .. })
    }

    /// How its owner got it, if it began as a spare.
    #[must_use]
    pub fn hand_out(&self) -> Option<HandOut> {
        Self::HAND_OUT.get(self)
    }

    /// Whether its spare ended during the hand-out, so that a new driver was launched (P6).
    #[must_use]
    pub fn has_lost_spare(&self) -> bool {
        Self::LOST_SPARE.is_in(self)
    }

    /// The operation that created it, or took it from a pool.
    #[must_use]
    pub fn creation(&self) -> CallId {
        let own = || CallId::new(self.id.as_str());
        self.hand_out().map_or_else(own, |hand_out| hand_out.call)
    }

    pub(crate) fn set_spare(&mut self, spare: &Spare) {
        Self::SPARE.set(self, spare);
    }

    pub(crate) fn set_lost_spare(&mut self) {
        Self::LOST_SPARE.set(self, &true);
    }

    pub(crate) fn set_hand_out(&mut self, hand_out: &HandOut) {
        Self::SPARE.clear(self);
        Self::HAND_OUT.set(self, hand_out);
    }
}

impl JobError {
    /// Whether a spare has ended with it because the site does not allow warm starts (P7).
    #[doc(hidden)]
    #[must_use]
    pub fn is_refusal_of_spare(&self) -> bool {
        self.message.starts_with(REFUSAL_PREFIX)
    }
}

impl LifeRecord {
    /// Whether its driver still regards the context as a spare (P3).
    #[must_use]
    pub fn is_unclaimed(&self) -> bool {
        Self::UNCLAIMED.is_in(self)
    }

    pub(crate) fn set_unclaimed(&mut self, is_unclaimed: bool) {
        match is_unclaimed {
            true => Self::UNCLAIMED.set(self, &true),
            false => Self::UNCLAIMED.clear(self),
        }
    }
}
