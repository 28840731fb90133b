//! One launch, from its submission until a driver owns the context or none is wanted (rule M1).
//!
//! | the `owner` record | the manager's list | next |
//! | --- | --- | --- |
//! | is taken, superseded or gone | | done |
//! | awaits a driver, or cannot be read | has the application, ended | the launch fails |
//! | the same | has it, alive; or is unavailable | poll again |
//! | the same | has not had it for 5 s | submit again |

use super::{Application, ManagerRequest, ManagerResponse, Standing, SubmitError, Tag};
use crate::identity::{ClusterId, ContextId, Incarnation};
use crate::jobs::task::{Reply, Step, Task, found};
use crate::planted::planted;
use crate::records::context::IntentNumber;
use crate::records::layout::Layout;
use crate::store::transaction::{Query, ReadOutcome};
use crate::time::Time;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A submission that the manager has not listed for this long is replaced by a new one.
const SUBMIT_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// The task that submits a driver and follows it until it takes its context.
#[derive(Clone, Debug)]
pub struct Launch {
    cluster: ClusterId,
    context: ContextId,
    /// The tag of the last submission. Before the first one, only its intent matters.
    tag: Tag,
    /// When that submission was made or last listed.
    known_at: Option<Time>,
    /// The list of this round, if the manager answered.
    listed: Option<Vec<Application>>,
}

/// Why no driver will take the context.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LaunchError {
    /// It could not be submitted or started.
    Refused(String),
    /// Its application ended first.
    Ended(Application),
}

type Next = Step<ManagerRequest, Result<(), LaunchError>>;

impl Launch {
    /// The launch of this intent.
    #[must_use]
    pub fn new(cluster: ClusterId, context: ContextId, intent: IntentNumber) -> Self {
        Self {
            tag: Tag::new(&cluster, &context, intent, Incarnation(0)),
            cluster,
            context,
            known_at: None,
            listed: None,
        }
    }

    fn read_owner(&self) -> Next {
        Step::Read(Query::keys([
            Layout::new(&self.cluster).owner(&self.context)
        ]))
    }

    /// The record is read after the list, so a driver that took the context and then exited is not
    /// mistaken for a failed launch.
    fn decide(&mut self, now: Time, owner: ReadOutcome) -> Next {
        let standing = found(owner).map(|found| self.tag.standing(&self.cluster, &found));
        if standing.is_some_and(|standing| standing != Standing::Awaited) {
            return Step::Done(Ok(()));
        }
        let Some(known_at) = self.known_at else {
            return Step::Request(ManagerRequest::Submit);
        };
        let Some(listed) = self.listed.take() else {
            return Step::Wait(POLL_INTERVAL);
        };
        match Application::deciding(&listed, self.tag.driver()) {
            Some(application) if application.state.has_ended() => {
                return Step::Done(Err(LaunchError::Ended(application.clone())));
            }
            Some(_) => self.known_at = Some(now),
            None if now.since(known_at) >= SUBMIT_AGAIN_AFTER => {
                planted!(NeverResubmits => return Step::Wait(POLL_INTERVAL));
                return Step::Request(ManagerRequest::Submit);
            }
            None => {}
        }
        Step::Wait(POLL_INTERVAL)
    }
}

impl Task for Launch {
    type Request = ManagerRequest;
    type Response = ManagerResponse;
    type Outcome = Result<(), LaunchError>;

    fn next(&mut self, now: Time, reply: Reply<ManagerResponse>) -> Next {
        match reply {
            Reply::Resumed if self.known_at.is_none() => self.read_owner(),
            Reply::Resumed => Step::Request(ManagerRequest::ListApplications),
            Reply::Response(
                ManagerResponse::Submitted(_, Err(SubmitError::Refused(why)))
                | ManagerResponse::CannotStart(why),
            ) => Step::Done(Err(LaunchError::Refused(why))),
            Reply::Response(ManagerResponse::Submitted(tag, _)) => {
                (self.tag, self.known_at) = (tag, Some(now));
                Step::Wait(POLL_INTERVAL)
            }
            Reply::Response(ManagerResponse::Applications(listed)) => {
                self.listed = listed;
                self.read_owner()
            }
            Reply::Read(owner) => self.decide(now, owner),
            other => unreachable!("a launch did not ask for {other:?}"),
        }
    }
}
