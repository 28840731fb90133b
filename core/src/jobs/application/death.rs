//! Asks a cluster manager for proof of a driver's death, or for its kill (rule M3).

use super::{Application, ManagerRequest, ManagerResponse, State};
use crate::identity::Incarnation;
use crate::jobs::task::{Reply, Step, Task};
use crate::planted::planted;
use crate::time::Time;
use std::time::Duration;

/// The time from the JVM's exit until sidecar and keeper have ended all other processes (rule M2).
const PROOF_AFTER: Duration = Duration::from_secs(8);

/// One check of a driver. It ends with the application whose exit proves the death, if there is
/// one.
#[derive(Clone, Debug)]
pub struct DeathCheck {
    driver: Incarnation,
    kills: bool,
    exited: Option<Application>,
}

type Next = Step<ManagerRequest, Option<Application>>;

impl DeathCheck {
    /// With `kills`, an application that still runs is killed; a later check then finds the proof.
    #[must_use]
    pub const fn new(driver: Incarnation, kills: bool) -> Self {
        Self {
            driver,
            kills,
            exited: None,
        }
    }

    fn decide(&mut self, listed: &[Application]) -> Next {
        let Some(application) = Application::deciding(listed, self.driver).cloned() else {
            return Step::Done(None);
        };
        let has_exited = application.state == State::Exited;
        planted!(LostIsDead => let has_exited = application.state.has_ended());
        if has_exited {
            planted!(ProofWithoutDelay => return Step::Done(Some(application)));
            self.exited = Some(application);
            Step::Wait(PROOF_AFTER)
        } else if self.kills && !application.state.has_ended() {
            Step::Request(ManagerRequest::Kill(application))
        } else {
            Step::Done(None)
        }
    }
}

impl Task for DeathCheck {
    type Request = ManagerRequest;
    type Response = ManagerResponse;
    type Outcome = Option<Application>;

    fn next(&mut self, _: Time, reply: Reply<ManagerResponse>) -> Next {
        match reply {
            Reply::Resumed if self.exited.is_some() => Step::Done(self.exited.take()),
            Reply::Resumed => Step::Request(ManagerRequest::ListApplications),
            Reply::Response(ManagerResponse::Applications(listed)) => {
                self.decide(&listed.unwrap_or_default())
            }
            Reply::Response(ManagerResponse::KillSent) => Step::Done(None),
            other => unreachable!("a check of a driver did not ask for {other:?}"),
        }
    }
}
