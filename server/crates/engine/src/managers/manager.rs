//! What Doyen needs of one of Spark's cluster managers: submit, list and kill.
//!
//! A manager decides nothing and remembers nothing. Applications are found by their [`Tag`], so any
//! server can continue what another one began.

pub(crate) use crate::target::Target;
use async_trait::async_trait;
use doyen_core::jobs::application::executors::{Earlier, Executors};
pub(crate) use doyen_core::jobs::application::{Application, State, SubmitError, Tag};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The class that Spark starts. It fetches `doyen` from the staging URL, its only argument.
pub(crate) const BOOTSTRAP_CLASS: &str = "doyen.host.Bootstrap";

/// The name of the jar with that class.
pub(crate) const HOST_JAR: &str = "doyen-host.jar";

/// One cluster. Every method has its own timeout; errors are sentences for operators.
#[async_trait]
pub(crate) trait Manager: Send + Sync {
    /// Names the cluster in messages. Managers of one name list the same applications.
    fn name(&self) -> String;

    /// Submits once, and returns when the manager has accepted. The application must be listed
    /// under its tag, and the manager must not restart it.
    async fn submit(&self, submission: &Submission) -> Result<(), SubmitError>;

    /// The applications that carry a tag, with those that ended and are still known.
    async fn applications(&self) -> anyhow::Result<Vec<Application>>;

    /// Asks for its end. An application that has ended or is unknown is no error.
    async fn kill(&self, application: &Application) -> anyhow::Result<()>;

    /// Why an application ended, for managers whose list lacks that.
    async fn diagnostics(&self, application: &Application) -> String {
        application.detail.clone()
    }

    /// At least the executors of these attempts, in both deploy modes (rule E14).
    async fn executors(&self, earlier: &Earlier) -> anyhow::Result<Vec<Executors>>;

    /// The objects that hold resources under a tag and do not end with [`Self::kill`]: executors,
    /// and pods whose driver has exited.
    async fn remains(&self) -> anyhow::Result<Vec<Executors>> {
        Ok(Vec::new())
    }

    /// Asks for the end of an entry of [`Self::executors`] or [`Self::remains`].
    async fn kill_executors(&self, executors: &Executors) -> anyhow::Result<()>;

    /// How long killed executors may outlive the report that they are gone. By default that report
    /// is about the application's master; other nodes get the kill with their next heartbeat.
    fn kill_settles_in(&self) -> Duration {
        Duration::from_secs(3)
    }
}

/// One launch of a driver. No `Debug`: the environment holds a secret.
pub(crate) struct Submission {
    pub(crate) tag: Tag,
    /// The jar with [`BOOTSTRAP_CLASS`], on this host.
    pub(crate) jar: PathBuf,
    /// The same jar for a manager that takes no upload.
    pub(crate) jar_url: String,
    /// A jar with a main class that is named after the tag, until the driver has started.
    pub(crate) tag_jar_url: String,
    /// The only argument of [`BOOTSTRAP_CLASS`].
    pub(crate) staging_url: String,
    /// Spark's settings without secrets, which reach the JVM from its driver.
    pub(crate) properties: BTreeMap<String, String>,
    /// Variables of the driver's JVM. They must appear on no command line.
    pub(crate) environment: BTreeMap<String, String>,
    /// Secret variables of executors, on Kubernetes. They must appear in no pod's specification.
    pub(crate) executor_environment: BTreeMap<String, String>,
}
