//! Asks a cluster manager for proof of a driver's death, or for its kill (rule M3).

use super::{Application, ManagerRequest, ManagerResponse, State};
use crate::identity::Incarnation;
use crate::jobs::sequence::{Host, Sequence};
use crate::planted::planted;
use std::time::Duration;

/// The time from the JVM's exit until sidecar and keeper have ended all other processes (rule M2).
const PROOF_AFTER: Duration = Duration::from_secs(8);

/// One check of a driver. It ends with the application whose exit proves the death, if there is
/// one.
pub type DeathCheck = Sequence<ManagerRequest, ManagerResponse, Option<Application>>;

impl DeathCheck {
    /// With `kills`, an application that still runs is killed; a later check then finds the proof.
    #[must_use]
    pub fn new(driver: Incarnation, kills: bool) -> Self {
        Self::of(|host| check(host, driver, kills))
    }
}

async fn check(host: Host<DeathCheck>, driver: Incarnation, kills: bool) -> Option<Application> {
    let applications = match host.request(ManagerRequest::ListApplications).await {
        ManagerResponse::Applications(applications) => applications?,
        other => unreachable!("a check of a driver did not ask for {other:?}"),
    };
    let application = Application::deciding(&applications, driver)?.clone();
    let has_exited = application.state == State::Exited;
    planted!(LostIsDead => let has_exited = application.state.has_ended());
    if has_exited {
        planted!(ProofWithoutDelay => return Some(application));
        host.wait(PROOF_AFTER).await;
        return Some(application);
    }
    if kills && !application.state.has_ended() {
        host.request(ManagerRequest::Kill(application)).await;
    }
    None
}
