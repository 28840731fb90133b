//! The requests to a cluster manager, and its responses.

use super::Tag;
use crate::identity::Incarnation;
use crate::jobs::application::executors::Executors;
use crate::planted::planted;

/// An application as its manager lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Application {
    /// The manager's own id.
    pub id: String,
    /// The submission that created it.
    pub tag: Tag,
    /// Its state.
    pub state: State,
    /// What it waits for (a noun phrase), where it runs, or how it ended.
    pub detail: String,
}

/// The state of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// Accepted, and not placed yet.
    Waiting,
    /// Placed; or the manager does not know at present.
    Running,
    /// The JVM's host reported its exit, or it never started. This is proof (rule M3).
    Exited,
    /// The manager declared it lost without such a report, as when its host is unreachable.
    Lost,
}

/// Why a submission did not succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubmitError {
    /// Trying again will not help. No application was created, or one that cannot be followed.
    Refused(String),
    /// The manager is unavailable or its answer was lost: an application may exist.
    Unknown(String),
}

/// A request to a cluster manager.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ManagerRequest {
    /// Submit a driver with a fresh incarnation, and stop serving the package of the previous one.
    Submit,
    /// List the tagged applications, with those that ended and are still known.
    ListApplications,
    /// List the tagged resources that do not end with their application.
    ListRemains,
    /// Request the kill of an application.
    Kill(Application),
    /// Request the kill of an entry of [`Self::ListRemains`].
    KillRemains(Executors),
}

/// The response to a [`ManagerRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ManagerResponse {
    /// The tag of the submission, and whether the manager accepted it.
    Submitted(Tag, Result<(), SubmitError>),
    /// The applications; `None` if the manager did not answer.
    Applications(Option<Vec<Application>>),
    /// The leftover resources; empty if the manager did not answer.
    Remains(Vec<Executors>),
    /// A kill was sent. Only a later list shows its effect.
    KillSent,
    /// Instead of any other response to a launch: the server or a worker cannot start the driver.
    CannotStart(String),
}

impl Application {
    /// An entry of a manager's list.
    #[must_use]
    pub const fn new(id: String, tag: Tag, state: State, detail: String) -> Self {
        Self {
            id,
            tag,
            state,
            detail,
        }
    }

    /// The application that determines the state of this driver's submission. A manager may have
    /// made copies, and the exit of one copy says nothing about the others.
    #[must_use]
    pub fn deciding(applications: &[Self], driver: Incarnation) -> Option<&Self> {
        let tagged = applications
            .iter()
            .filter(|application| application.tag.driver() == driver);
        planted!(CopyProvesDeath => return tagged.clone().max_by_key(|application| application.state.has_ended()));
        tagged.min_by_key(|application| {
            (
                application.state == State::Exited,
                application.state.has_ended(),
            )
        })
    }
}

impl State {
    /// Whether the manager is done with it.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        matches!(self, Self::Exited | Self::Lost)
    }
}
