//! Asks a cluster manager for proof of a driver's death, or for its kill (rule M3).
//!
//! # Rules
//!
//! **M3** A driver is proved dead 8 s after its manager reports that the *worker saw the JVM exit*;
//! by then M2 and E4 have ended the rest. Nothing else that a manager says is proof:
//!
//! | the manager says | proof | why |
//! | --- | --- | --- |
//! | standalone: `FINISHED`, `FAILED`, `KILLED` | yes | the worker has reaped the process, or the driver was never placed |
//! | standalone: `ERROR` | no | the master also says so of every driver on a worker that it cannot reach. Without a worker, a new master has dropped it, and it counts as missing from the list (M1) |
//! | YARN: the first attempt's exit code from the NodeManager, or its answer that the container is gone | yes | the NodeManager has reaped the process |
//! | YARN: that answer from a NodeManager that started after the launch, or the exit code 154 | no | containers outlive a crash of their NodeManager, and its successor may not find them |
//! | YARN: an ended application without either, even one that shows no container | no | the ResourceManager ends an application before its JVM has exited, and also when it loses the node. ACLs hide the container |
//! | Kubernetes: the driver's container is `terminated`, unless with the reason `ContainerStatusUnknown` or `Unknown` | yes | only the kubelet writes that; with these reasons it has not seen the exit |
//! | Kubernetes: the pod is `Failed` without that | no | the control plane says so of pods on a lost node |
//! | nothing: the tag is unknown, or no master answers | no | a new master forgets ended drivers, and lists running ones only as their workers return |
//!
//! If several applications carry the tag, all must have exited. Without proof the attempt ends by
//! its lease (E7) or by timeout (E8). If a worker shares a server's host, E3 and E5 apply as well,
//! because the JVM carries the attempt's mark. A launch that no driver has taken fails as soon as
//! its application ends in any state: clearing the intent fences a driver that still comes (E2).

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
