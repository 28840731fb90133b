//! One launch, from its submission until a driver owns the context or none is wanted (rule M1).
//!
//! | the `owner` record | the manager's list | next |
//! | --- | --- | --- |
//! | is taken, superseded or gone | | done |
//! | awaits a driver, or cannot be read | has the application, ended | the launch fails |
//! | the same | has it, alive; or is unavailable | poll again |
//! | the same | has not had it for 5 s | submit again |
//!
//! # Rules
//!
//! **M1** The holder submits an application for the intent. Each submission starts a driver with a
//! fresh incarnation and carries a *tag*: cluster, context, intent and incarnation. Nothing about a
//! submission is stored; any server finds it in the manager's list by its tag. If the answer is
//! lost and the list does not show the tag within 5 s, the holder submits again. Both drivers may
//! start, and E2 lets one of them own the context. The manager never restarts a driver.

use super::{Application, ManagerRequest, ManagerResponse, Standing, SubmitError, Tag};
use crate::identity::{ClusterId, ContextId, Incarnation};
use crate::jobs::sequence::{Host, Sequence};
use crate::planted::planted;
use crate::records::context::IntentNumber;
use crate::records::layout::Layout;
use crate::store::transaction::Query;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A submission that the manager has not listed for this long is replaced by a new one.
const SUBMIT_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// The task that submits a driver and follows it until it takes its context.
pub type Launch = Sequence<ManagerRequest, ManagerResponse, Result<(), LaunchError>>;

/// Why no driver will take the context.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LaunchError {
    /// It could not be submitted or started.
    Refused(String),
    /// Its application ended first.
    Ended(Application),
}

impl Launch {
    /// The launch of this intent.
    #[must_use]
    pub fn new(cluster: ClusterId, context: ContextId, intent: IntentNumber) -> Self {
        Self::of(|host| launch(host, cluster, context, intent))
    }
}

async fn launch(
    host: Host<Launch>,
    cluster: ClusterId,
    context: ContextId,
    intent: IntentNumber,
) -> Result<(), LaunchError> {
    // Before the first submission, only the intent of the tag matters.
    let unsubmitted = Tag::new(&cluster, &context, intent, Incarnation(0));
    if !is_awaited(&host, &cluster, &context, unsubmitted).await {
        return Ok(());
    }
    loop {
        let tag = submit(&host).await?;
        let mut known_at = host.now();
        loop {
            host.wait(POLL_INTERVAL).await;
            let applications = list(&host).await?;
            // The record is read after the list, so a driver that took the context and then exited
            // is not mistaken for a failed launch.
            if !is_awaited(&host, &cluster, &context, tag).await {
                return Ok(());
            }
            let Some(applications) = applications else {
                continue;
            };
            match Application::deciding(&applications, tag.driver()) {
                Some(application) if application.state.has_ended() => {
                    return Err(LaunchError::Ended(application.clone()));
                }
                Some(_) => known_at = host.now(),
                None if host.now().since(known_at) >= SUBMIT_AGAIN_AFTER => {
                    planted!(NeverResubmits => continue);
                    break;
                }
                None => {}
            }
        }
    }
}

/// Whether this submission's driver may still take the context, or the record cannot be read.
async fn is_awaited(
    host: &Host<Launch>,
    cluster: &ClusterId,
    context: &ContextId,
    tag: Tag,
) -> bool {
    let query = Query::keys([Layout::new(cluster).owner(context)]);
    let found = host.read(query).await.ok();
    found.is_none_or(|found| tag.standing(cluster, &found) == Standing::Awaited)
}

async fn submit(host: &Host<Launch>) -> Result<Tag, LaunchError> {
    match host.request(ManagerRequest::Submit).await {
        ManagerResponse::Submitted(_, Err(SubmitError::Refused(why)))
        | ManagerResponse::CannotStart(why) => Err(LaunchError::Refused(why)),
        ManagerResponse::Submitted(tag, _) => Ok(tag),
        other => unreachable!("a launch did not ask for {other:?}"),
    }
}

/// The manager's applications, if it responds.
async fn list(host: &Host<Launch>) -> Result<Option<Vec<Application>>, LaunchError> {
    match host.request(ManagerRequest::ListApplications).await {
        ManagerResponse::Applications(applications) => Ok(applications),
        ManagerResponse::CannotStart(why) => Err(LaunchError::Refused(why)),
        other => unreachable!("a launch did not ask for {other:?}"),
    }
}
