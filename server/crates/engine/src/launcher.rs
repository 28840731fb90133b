//! The effects of a server: start a driver, prove an attempt dead, kill it (rules E1, E3, E5).

use super::attempt;
use super::checks::{Check, Checks};
use super::environment;
use super::host_fault;
use super::keeper::protocol::Exit;
use super::paths::DriverFolder;
use super::signals;
use super::target::TargetPolicy;
use super::variables;
use async_trait::async_trait;
use doyen_config::versioned_defaults::DefaultsVersion;
use doyen_core::identity::{Address, ClusterId, ContextId, Incarnation};
use doyen_core::input::EffectReport;
use doyen_core::jobs::relay::AttemptId;
use doyen_core::output::Effect;
use doyen_core::records::context::{ContextRecord, IntentNumber};
use doyen_core::records::job::JobError;
use doyen_runtime::launcher::Launcher;
use doyen_runtime::transport::attempts::AttemptPort;
use doyen_support::own_program;
use doyen_support::reloadable::Reloadable;
use doyen_support::rotated::append;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use tokio::sync::{mpsc, watch};

/// What a server knows of the cluster when it starts a driver. The server's host keeps it up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Surroundings {
    /// The cluster, once known.
    pub cluster: Option<ClusterId>,
    /// Servers that the driver dials first.
    pub servers: Vec<Address>,
}

/// Carries out a server's effects on its own host.
pub struct ServerLauncher {
    program: PathBuf,
    config: Option<PathBuf>,
    overrides: Vec<String>,
    environment: BTreeMap<String, String>,
    data_dir: PathBuf,
    surroundings: watch::Receiver<Surroundings>,
    /// Issues the credentials of drivers that reach the stores through servers.
    issuer: Option<AttemptPort>,
    target_policy: Reloadable<TargetPolicy>,
    /// `doyen.job-environment`.
    job_environment: Vec<String>,
    /// This server's address, if it has `doyen.stop-drivers`.
    stops_with: Option<String>,
    checks: Checks,
}

/// What a driver is started with: the command line of `doyen driver`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriverCommand {
    /// The server's configuration file, if it has one.
    pub config: Option<PathBuf>,
    /// What the server's command line sets over its file, as `KEY=VALUE`.
    pub overrides: Vec<String>,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The context.
    pub context: ContextId,
    /// The intent that the driver must find.
    pub intent: IntentNumber,
    /// The cluster.
    pub cluster: ClusterId,
    /// The driver's incarnation, which is random and new for every launch.
    pub incarnation: Incarnation,
    /// Servers to dial first.
    pub servers: Vec<Address>,
}

impl DriverCommand {
    /// The arguments of the program.
    #[must_use]
    pub fn arguments(&self) -> Vec<OsString> {
        let mut arguments: Vec<OsString> = vec!["driver".into()];
        let mut add = |name: &str, value: OsString| {
            arguments.push(name.into());
            arguments.push(value);
        };
        if let Some(config) = &self.config {
            add("--config", config.into());
        }
        for assignment in &self.overrides {
            add("--set", assignment.into());
        }
        add("--data-dir", self.data_dir.clone().into());
        add("--context", self.context.as_str().into());
        add("--intent", self.intent.0.to_string().into());
        add("--cluster", self.cluster.as_str().into());
        add("--incarnation", self.incarnation.to_string().into());
        for server in &self.servers {
            add("--server", server.to_string().into());
        }
        arguments
    }
}

impl ServerLauncher {
    /// A launcher of this program's drivers. `program` is the path of this executable.
    ///
    /// # Errors
    /// A path is empty, or relative while the working directory is gone.
    pub fn new(
        program: &Path,
        config: Option<&Path>,
        data_dir: &Path,
        surroundings: watch::Receiver<Surroundings>,
    ) -> io::Result<Self> {
        // A driver has a working directory of its own.
        Ok(Self {
            program: std::path::absolute(program)?,
            config: config.map(std::path::absolute).transpose()?,
            overrides: Vec::new(),
            environment: BTreeMap::new(),
            data_dir: std::path::absolute(data_dir)?,
            surroundings,
            issuer: None,
            target_policy: Reloadable::default(),
            job_environment: Vec::new(),
            stops_with: None,
            checks: Checks::new(),
        })
    }

    /// Passes these `KEY=VALUE` settings to drivers, and the variables that their file refers to.
    /// Other processes do not see the variables.
    #[must_use]
    pub fn with_overrides(
        mut self,
        overrides: Vec<String>,
        environment: BTreeMap<String, String>,
    ) -> Self {
        (self.overrides, self.environment) = (overrides, environment);
        self
    }

    /// Drivers get a credential of this port, and reach the stores through servers.
    #[doc(hidden)]
    #[must_use]
    pub fn with_issuer(mut self, issuer: Option<AttemptPort>) -> Self {
        self.issuer = issuer;
        self
    }

    /// Drivers follow this policy, and get the variables of these names for their jobs.
    #[doc(hidden)]
    #[must_use]
    pub fn with_isolation(mut self, policy: Reloadable<TargetPolicy>, names: Vec<String>) -> Self {
        self.target_policy = policy;
        self.job_environment = names;
        self
    }

    /// Marks drivers, so that the server of this address finds them even after it was killed (E15).
    #[doc(hidden)]
    #[must_use]
    pub fn with_stopping_server(mut self, server: Option<&Address>) -> Self {
        self.stops_with = server.map(Address::to_string);
        self
    }

    fn launch(&self, record: &ContextRecord, intent: IntentNumber) -> io::Result<()> {
        let context = &record.id;
        let surroundings = self.surroundings.borrow().clone();
        let Some(cluster) = surroundings.cluster else {
            return Err(io::Error::other("this server knows no cluster yet"));
        };
        let mut overrides = self.overrides.clone();
        overrides.push(DefaultsVersion::of_context(&record.settings).assignment());
        let command = DriverCommand {
            config: self.config.clone(),
            overrides,
            data_dir: self.data_dir.clone(),
            context: context.clone(),
            intent,
            cluster,
            incarnation: draw_incarnation()?,
            servers: surroundings.servers,
        };
        let mut given = self.environment.clone();
        variables::add_policy(&mut given, &self.target_policy.get());
        variables::add_addresses(&mut given);
        if let Some(issuer) = &self.issuer {
            let attempt = AttemptId::new(context.clone(), intent, command.incarnation);
            variables::add_secret(&mut given, issuer.issue(&attempt)?);
        }
        let folder = DriverFolder::new(&self.data_dir, context)?;
        folder.make()?;
        // A driver on a full disk could not even log why it exits.
        host_fault::check_room(folder.path())?;
        let log = folder.driver_log();
        let log =
            append(&log).map_err(|e| doyen_support::errors::named(&e, "cannot write", &log))?;
        let mut child = tokio::process::Command::from(own_program::command(&self.program))
            .args(command.arguments())
            .env_clear()
            .envs(environment::named(&self.job_environment))
            .envs(environment::of_attempt(context, command.incarnation))
            .envs(
                self.stops_with
                    .iter()
                    .map(|it| (environment::STOPS_WITH, it)),
            )
            .stdin(variables::give(&given)?)
            .stdout(log.try_clone()?)
            .stderr(log)
            .current_dir(folder.path())
            .kill_on_drop(false)
            .spawn()
            .map_err(|e| doyen_support::errors::named(&e, "cannot start", &self.program))?;
        // Reaps the driver if it ends before this server does.
        tokio::spawn(async move {
            if let Ok(status) = child.wait().await {
                note_signal(&folder, status);
            }
        });
        Ok(())
    }
}

/// A killed driver cannot report why it ended. The end of its log becomes the stack of its jobs'
/// errors.
fn note_signal(folder: &DriverFolder, status: ExitStatus) {
    let Some(signal) = status.signal() else {
        return;
    };
    let how = signals::explained(&Exit {
        signal: Some(signal),
        ..Exit::default()
    });
    let log = folder.driver_log();
    if let Err(error) = append(&log).and_then(|mut log| writeln!(log, "The driver {how}")) {
        tracing::warn!(%error, "cannot write to {} that the driver {how}", log.display());
    }
}

#[async_trait]
impl Launcher for ServerLauncher {
    async fn begin(&self, effect: Effect, reports: mpsc::Sender<EffectReport>) {
        let data_dir = self.data_dir.clone();
        match effect {
            Effect::Launch { context, intent } => {
                let error = self.launch(&context, intent).err().map(|e| {
                    let what = format!("the driver of `{}` was not started: {e}", context.name);
                    let error = JobError::new("doyen.LaunchFailed", what);
                    match self.surroundings.borrow().cluster {
                        Some(_) => host_fault::of_own_step(&e).mark(error),
                        None => error,
                    }
                });
                let report = EffectReport::Launched {
                    context: context.id,
                    intent,
                    error,
                };
                tokio::spawn(async move { reports.send(report).await });
            }
            Effect::Verify { context, owner } => {
                let check = match &owner {
                    Some(owner) => Check::Driver(context.clone(), owner.driver),
                    None => Check::Launch(context.clone()),
                };
                self.checks.begin(check, reports, move || {
                    attempt::verify(&data_dir, &context, owner.as_ref())
                });
            }
            Effect::Kill { context, owner, .. } => {
                let check = Check::Kill(context.clone(), owner.driver);
                self.checks.begin(check, reports, move || {
                    attempt::kill(&data_dir, &context, &owner)
                });
            }
            Effect::DeleteObjects { .. }
            | Effect::StartEngine { .. }
            | Effect::StopEngine
            | Effect::Lease { .. }
            | Effect::Adopt { .. }
            | Effect::StartJob { .. }
            | Effect::KillJob { .. } => {
                tracing::error!("an effect that is not the launcher's came to it: {effect:?}");
            }
        }
    }
}

/// Makes the calling process the leader of a new session, so that it survives the end of its
/// server's session (E1). `doyen driver` calls it first.
///
/// # Errors
/// The process already leads a group, as when a shell has started it. That is harmless.
pub fn own_session() -> io::Result<()> {
    rustix::process::setsid()?;
    Ok(())
}

fn draw_incarnation() -> io::Result<Incarnation> {
    let drawn = getrandom::u64().map_err(|e| io::Error::other(format!("no randomness: {e}")));
    drawn.map(Incarnation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn driver_command_line() {
        let command = DriverCommand {
            config: Some("/etc/doyen.conf".into()),
            overrides: vec!["spark.master=local[1]".into()],
            data_dir: "/d".into(),
            context: ContextId::new("c"),
            intent: IntentNumber(7),
            cluster: ClusterId::new("k"),
            incarnation: Incarnation(255),
            servers: vec![Address::new("a", 1), Address::new("b", 2)],
        };
        let line: Vec<String> = command
            .arguments()
            .into_iter()
            .map(|argument| argument.into_string().unwrap())
            .collect();
        assert_eq!(
            line.join(" "),
            "driver --config /etc/doyen.conf --set spark.master=local[1] --data-dir /d --context c --intent 7 --cluster k \
             --incarnation 00000000000000ff --server a:1 --server b:2"
        );
    }
}
