//! A reset: stops the contexts of its caller, and then starts those of the configuration (rule C10).
//!
//! # Rules
//!
//! **C10** A reset lists the contexts once. It selects those that its caller owns as a user, or all
//! for an administrator, but no spare. It sends one pinned (C7), graceful deletion for each, 32 at
//! a time. If the answer is `in progress` or `unknown`, it polls the context's record for up to
//! `context-creation-timeout`. It reports each context that it has not seen end. A synchronous
//! reset then applies C11, also if some remain. A reset is not stored, and ends with its server.

mod stop;

pub use stop::{ContextStop, Deletion, DeletionResponse, NotEnded, StopPolicy};

use crate::jobs::sequence::{Host, Sequence};
use crate::planted::planted;
use crate::records::context::ContextRecord;
use crate::records::grants::{Grantee, Principal};

/// Whether the client waits for a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResetMode {
    /// It waits, and the contexts of the configuration are started afterwards.
    Sync,
    /// It does not wait. As in spark-jobserver, no context is started.
    Background,
}

/// What a [`Reset`] needs of its host.
#[derive(Debug)]
#[non_exhaustive]
pub enum ResetRequest {
    /// Run these tasks, at most [`Reset::STOPS_AT_ONCE`] at a time.
    Stop(Vec<ContextStop>),
    /// Start the contexts of the configuration, without waiting for them.
    StartConfigured,
}

/// The response to a [`ResetRequest`].
#[derive(Debug)]
#[non_exhaustive]
pub enum ResetResponse {
    /// The outcomes of all stops.
    Stopped(Vec<Result<(), NotEnded>>),
    /// The starts have begun.
    Starting,
}

/// The task of one reset. It ends with the names of the contexts that are not known to have ended.
pub type Reset = Sequence<ResetRequest, ResetResponse, Vec<String>>;

impl Reset {
    /// Well below the limit of open context operations (C6).
    pub const STOPS_AT_ONCE: usize = 32;

    /// `contexts` are those of all users, each with its owner.
    #[must_use]
    pub fn new(
        caller: &dyn Principal,
        contexts: &[(ContextRecord, Grantee)],
        mode: ResetMode,
        policy: &StopPolicy,
    ) -> Self {
        let stops = contexts
            .iter()
            .filter(|(context, _)| !context.state.is_final() && !context.is_spare())
            .filter(|(_, owner)| may_reset(caller, owner))
            .map(|(context, _)| ContextStop::new(context, policy.clone()));
        Self::of(|host| reset(host, stops.collect(), mode))
    }
}

async fn reset(host: Host<Reset>, stops: Vec<ContextStop>, mode: ResetMode) -> Vec<String> {
    let ResetResponse::Stopped(outcomes) = host.request(ResetRequest::Stop(stops)).await else {
        unreachable!("the host responds with the outcomes of the stops");
    };
    planted!(ResetStartsNothing => let mode = ResetMode::Background);
    if mode == ResetMode::Sync {
        host.request(ResetRequest::StartConfigured).await;
    }
    let remaining = outcomes.into_iter().filter_map(Result::err);
    remaining.map(|context| context.name).collect()
}

/// Whether this caller's reset covers a context or data file of this owner. One member's reset
/// leaves those of a role alone.
#[must_use]
pub fn may_reset(caller: &dyn Principal, owner: &Grantee) -> bool {
    planted!(ResetsAllUsers => return true);
    caller.is_administrator() || matches!(owner, Grantee::User(user) if caller.is_user(user))
}
