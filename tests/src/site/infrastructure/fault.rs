//! Faults of the store, a name server or a disk, and what the site must do during each.

use crate::api::Api;
use crate::hosts::Way;
use crate::running::{ChildProcess, tail};
use crate::site::{Site, Victim};
use crate::wait;
use anyhow::{Result, bail, ensure};
use serde_json::Value;
use std::process::Command;
use std::time::{Duration, Instant};

const SOON: Duration = Duration::from_secs(60);
/// The command gives contexts five minutes to move.
const DRAINED_WITHIN: Duration = Duration::from_secs(360);
/// Well above what three servers and a driver need, and well below `max_connections`.
const CONNECTIONS_MAX: usize = 40;
const PROBE: &str = "probe";

/// A fault that needs [`Site::start_with_infrastructure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InfrastructureFault {
    /// A connection from the holder's host goes silent before the end of a commit.
    SilentCommit,
    /// The holder's host loses power at that moment.
    PowerOffInCommit,
    /// The first name server is silent, and all connections to the store are closed once.
    DeadNameServer,
    /// The disk of a server without drivers is full.
    FullDisk,
    /// No host reaches the store.
    StoreOutage,
    /// The server with the driver is drained.
    Drain,
    /// PostgreSQL's password changes, and the servers' file follows only afterwards.
    OutdatedPassword,
    /// SIGKILL of PostgreSQL's synchronous standby.
    DeadStandby,
}

impl InfrastructureFault {
    /// Every one.
    pub const ALL: [Self; 8] = [
        Self::SilentCommit,
        Self::PowerOffInCommit,
        Self::DeadNameServer,
        Self::FullDisk,
        Self::StoreOutage,
        Self::Drain,
        Self::OutdatedPassword,
        Self::DeadStandby,
    ];

    /// Its word on the command line and in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::SilentCommit => "silent-commit",
            Self::PowerOffInCommit => "power-off-in-commit",
            Self::DeadNameServer => "dead-name-server",
            Self::FullDisk => "full-disk",
            Self::StoreOutage => "store-outage",
            Self::Drain => "drain",
            Self::OutdatedPassword => "outdated-password",
            Self::DeadStandby => "dead-standby",
        }
    }

    /// Whether only PostgreSQL has it.
    #[must_use]
    pub const fn needs_postgres(self) -> bool {
        matches!(self, Self::OutdatedPassword | Self::DeadStandby)
    }

    /// Whether nothing can be written meanwhile, so that requests may fail.
    #[must_use]
    pub const fn stops_writes(self) -> bool {
        matches!(self, Self::StoreOutage | Self::DeadStandby)
    }

    /// Whether it may restart a context.
    #[must_use]
    pub const fn may_restart(self) -> bool {
        matches!(self, Self::PowerOffInCommit | Self::Drain)
    }

    pub(in crate::site) const fn who(self) -> Option<Victim> {
        match self {
            Self::SilentCommit | Self::PowerOffInCommit => Some(Victim::Holder),
            Self::FullDisk => Some(Victim::WithoutDriver),
            Self::Drain => Some(Victim::WithDriver),
            Self::DeadNameServer
            | Self::StoreOutage
            | Self::OutdatedPassword
            | Self::DeadStandby => None,
        }
    }
}

impl Site {
    pub(in crate::site) async fn inject(
        &mut self,
        fault: InfrastructureFault,
        host: usize,
    ) -> Result<()> {
        let gateway = self.store_hosts.start;
        match fault {
            InfrastructureFault::SilentCommit => self.silence_commit(host).await,
            InfrastructureFault::PowerOffInCommit => {
                self.silence_commit(host).await?;
                self.power_off(host).await
            }
            InfrastructureFault::DeadNameServer => {
                self.network.around(gateway + 1, Way::Cut)?;
                self.infrastructure()?.front.close_connections();
                Ok(())
            }
            InfrastructureFault::FullDisk => self.infrastructure()?.disks[host].fill(),
            InfrastructureFault::StoreOutage => self.network.around(gateway, Way::Cut),
            InfrastructureFault::Drain => self.drain(host, "--timeout=3s").await,
            InfrastructureFault::OutdatedPassword => self.database()?.change_password(),
            InfrastructureFault::DeadStandby => {
                self.database()?.standby.kill();
                Ok(())
            }
        }
    }

    /// Checks the site while the fault still lasts, and then ends it.
    pub(in crate::site) async fn check_and_repair(
        &mut self,
        fault: InfrastructureFault,
        host: usize,
    ) -> Result<()> {
        if let Err(error) = self.check(fault, host).await {
            let violation = format!("during {}: {error:#}", fault.name());
            self.infrastructure()?.violations.push(violation);
        }
        self.network.heal()?;
        match fault {
            InfrastructureFault::SilentCommit | InfrastructureFault::DeadNameServer => Ok(()),
            InfrastructureFault::StoreOutage => self.until_writable().await,
            InfrastructureFault::PowerOffInCommit => self.cluster.start_server(host),
            InfrastructureFault::FullDisk => self.infrastructure()?.disks[host].free(),
            InfrastructureFault::Drain => {
                self.drain(host, "--undo").await?;
                self.until_gone("host-drained").await
            }
            InfrastructureFault::OutdatedPassword => {
                self.database()?.write_password_file()?;
                self.until_gone("login-refused").await
            }
            InfrastructureFault::DeadStandby => {
                self.database()?.standby.restart().await?;
                self.until_writable().await
            }
        }
    }

    /// The checks that failed during these faults, and silenced connections that stay open.
    pub async fn violations(&self) -> Vec<String> {
        let Some(infrastructure) = &self.infrastructure else {
            return Vec::new();
        };
        let are_closed = async || match infrastructure.front.silenced() {
            0 => Ok(()),
            open => Err(format!("{open} are open")),
        };
        let closed = wait::until("the store closes silent connections", SOON, are_closed).await;
        let mut violations = infrastructure.violations.clone();
        violations.extend(closed.err().map(|error| format!("{error:#}")));
        violations
    }

    async fn check(&mut self, fault: InfrastructureFault, host: usize) -> Result<()> {
        let address = self.cluster.server(host).address();
        match fault {
            InfrastructureFault::SilentCommit | InfrastructureFault::PowerOffInCommit => {
                upload_probe(&self.api_beside(host)).await
            }
            InfrastructureFault::DeadNameServer => {
                self.run_new_contexts(host).await?;
                self.until_named("slow-lookup", "").await
            }
            InfrastructureFault::FullDisk => {
                self.run_new_contexts(host).await?;
                self.until_named("host-broken", &address).await
            }
            InfrastructureFault::StoreOutage => self.until_named("store-unavailable", "").await,
            InfrastructureFault::Drain => match self.run_new_contexts(host).await? {
                0 => self.until_named("host-drained", &address).await,
                drivers => bail!("the server has {drivers} drivers"),
            },
            InfrastructureFault::OutdatedPassword => self.until_named("login-refused", "").await,
            InfrastructureFault::DeadStandby => match self.database()?.primary.backends("true")? {
                ..=CONNECTIONS_MAX => self.until_named("standby-missing", "").await,
                count => bail!("the site holds {count} connections"),
            },
        }
    }

    async fn silence_commit(&mut self, host: usize) -> Result<()> {
        let host = self.network.host(host).clone();
        self.infrastructure()?
            .front
            .silence_commit(&host, SOON)
            .await
    }

    async fn drain(&self, host: usize, flag: &str) -> Result<()> {
        let server = self.cluster.server(host);
        let url = self.api_beside(host).client().url("");
        let mut command = Command::new(&server.program);
        command.args(["drain", &server.address(), flag, "--url", &url]);
        let mut running = ChildProcess::start(command, self.cluster.path(), "drain")?;
        let status = running.wait(DRAINED_WITHIN).await?;
        if status.success() {
            return Ok(());
        }
        let output = tail(&(running.stdout() + &running.stderr()), 10);
        bail!("doyen drain {flag}: {status}\n{output}")
    }

    /// Runs a job in as many new contexts as there are servers, so that placement considers each.
    /// Returns how many drivers this host had meanwhile.
    async fn run_new_contexts(&self, host: usize) -> Result<usize> {
        let api = self.api_beside(host);
        let names = Vec::from_iter((0..self.cluster.len()).map(|index| format!("{PROBE}-{index}")));
        let run_all = async {
            upload_probe(&api).await?;
            for name in &names {
                api.create_process_context(name).await?;
                api.run_job(name, PROBE, PROBE, &Value::Null).await?;
            }
            self.drivers_on(host)
        };
        let drivers = run_all.await;
        for name in &names {
            api.delete_context(name).await?;
        }
        Ok(drivers?.len())
    }

    async fn until_named(&self, cause: &str, words: &str) -> Result<()> {
        wait::until(&format!("/readyz names {cause}"), SOON, async || {
            let evidence = self.evidence(cause).await;
            let is_named = evidence.iter().any(|text| text.contains(words));
            is_named
                .then_some(())
                .ok_or_else(|| format!("{evidence:?}"))
        })
        .await
    }

    async fn until_gone(&self, cause: &str) -> Result<()> {
        let is_gone = async || self.evidence(cause).await.pop().map_or(Ok(()), Err);
        wait::until(&format!("{cause} ends"), SOON, is_gone).await
    }

    /// What the `/readyz` of all running servers say of this cause.
    async fn evidence(&self, cause: &str) -> Vec<String> {
        let mut evidence = Vec::new();
        for index in 0..self.cluster.len() {
            let reply = self.cluster.api(index).get("/readyz").await;
            let body = reply.map(|reply| reply.json()).unwrap_or_default();
            let problems = body["problems"].as_array().into_iter().flatten();
            let of_cause = problems.filter(|problem| problem["cause"] == cause);
            evidence.extend(of_cause.map(|problem| problem["evidence"].to_string()));
        }
        evidence
    }

    /// A degraded server counts as Up, so that does not show the end of an outage.
    async fn until_writable(&mut self) -> Result<()> {
        wait::until("all servers have the store again", SOON, async || {
            self.cluster.restart_ended()?;
            for index in 0..self.cluster.len() {
                let reply = self.cluster.api(index).get("/readyz").await?;
                ensure!(reply.json()["status"] == "ready", reply.text());
            }
            Ok(())
        })
        .await
    }

    fn api_beside(&self, host: usize) -> Api {
        self.cluster.api((host + 1) % self.cluster.len())
    }
}

/// The content is new each time, so no host has it in its cache.
async fn upload_probe(api: &Api) -> Result<()> {
    let script = format!("#!/bin/sh\n# {:?}\necho true >&3\n", Instant::now());
    api.upload_executable(PROBE, script).await
}
