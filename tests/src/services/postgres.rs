//! PostgreSQL: a server with a fresh database, its standby and PgBouncer, on loopback.

use super::debian::{Tool, tool, tool_below};
use crate::certificates::Authority;
use crate::running::{ChildProcess, run, tail};
use crate::{ports, wait};
use anyhow::{Result, anyhow, bail};
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const UP_WITHIN: Duration = Duration::from_secs(60);
/// The user `nobody`: PostgreSQL does not run as root.
const NOBODY: u32 = 65_534;

/// The server, which ends when this is dropped.
#[derive(Debug)]
pub struct Postgres {
    initdb: Tool,
    /// Where it listens.
    pub port: u16,
    running: Option<ChildProcess>,
    folder: TempDir,
}

/// PostgreSQL's `initdb`, beside which its other programs lie: Debian's newest installed one, else
/// its package is fetched once. `say` reports a fetch.
///
/// # Errors
/// It is not installed and cannot be fetched, or does not run.
pub fn initdb(say: &mut dyn FnMut(&str)) -> Result<Tool> {
    let find = |root: &Path| {
        let versions = fs::read_dir(root.join("usr/lib/postgresql")).ok()?;
        let programs = versions
            .flatten()
            .map(|version| version.path().join("bin/initdb"));
        programs.filter(|program| program.is_file()).max()
    };
    let initdb = tool_below("postgresql", "initdb", &find, say)?;
    // The user who runs it cannot reach a program that was unpacked below root's own folder.
    run(command(&initdb, "postgres", Path::new("/")).arg("--version"))
        .map_err(|error| anyhow!("{error:#}; remedy: apt-get install postgresql"))?;
    Ok(initdb)
}

/// A call of the program of this name beside `initdb`, by a user who is not root.
fn command(initdb: &Tool, program: &str, folder: &Path) -> Command {
    let mut command = Command::new(initdb.program().with_file_name(program));
    command.envs(initdb.environment()).current_dir(folder);
    command.env("HOME", folder);
    if is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

impl Postgres {
    /// Makes a database and starts its server.
    ///
    /// # Errors
    /// It cannot be installed, or does not come up; the error shows its last output.
    pub async fn start() -> Result<Self> {
        let mut postgres = Self::empty(initdb(&mut |_| ())?)?;
        let mut init = postgres.command("initdb");
        init.args(["--username=doyen", "--auth=trust", "--encoding=UTF8"])
            .args(["--locale=C", "--no-sync", "--pgdata"])
            .arg(postgres.data());
        postgres.create(init).await?;
        Ok(postgres)
    }

    fn empty(initdb: Tool) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("doyen-pg-").tempdir()?;
        if is_root() {
            chown(folder.path(), Some(NOBODY), Some(NOBODY))?;
            fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755))?;
        }
        Ok(Self {
            initdb,
            port: ports::free(1)?[0],
            running: None,
            folder,
        })
    }

    /// Runs the command that creates the data, then starts the server.
    async fn create(&mut self, command: Command) -> Result<()> {
        let mut running = ChildProcess::start(command, self.folder.path(), "create")?;
        let ended = running.wait(UP_WITHIN).await?;
        if !ended.success() {
            let words = tail(&running.stderr(), 10);
            bail!("no database was created: {ended}\n{words}");
        }
        self.restart().await
    }

    /// Starts an asynchronous standby, which replicates from this port: the server's or a proxy's.
    ///
    /// # Errors
    /// The server cannot be copied, or the standby does not come up.
    pub async fn standby(&self, port: u16) -> Result<Self> {
        let mut standby = Self::empty(self.initdb.clone())?;
        let mut copy = standby.command("pg_basebackup");
        copy.args(["--checkpoint=fast", "--no-sync", "--write-recovery-conf"])
            .args(["--dbname", &self.url(port), "--pgdata"])
            .arg(standby.data());
        standby.create(copy).await?;
        Ok(standby)
    }

    /// A base backup, as a server that is not started.
    ///
    /// # Errors
    /// The server cannot be copied.
    pub fn base_backup(&self) -> Result<Self> {
        let backup = Self::empty(self.initdb.clone())?;
        let mut copy = backup.command("pg_basebackup");
        copy.args(["--checkpoint=fast", "--no-sync"]).args([
            "--dbname",
            &self.url(self.port),
            "--pgdata",
        ]);
        run(copy.arg(backup.data()))?;
        Ok(backup)
    }

    /// Starts another server on a copy of this one's data.
    ///
    /// # Errors
    /// It does not come up.
    pub async fn start_copy(&self) -> Result<Self> {
        let mut restored = Self::empty(self.initdb.clone())?;
        let mut copy = Command::new("cp");
        copy.arg("-a").args([self.data(), restored.data()]);
        restored.create(copy).await?;
        Ok(restored)
    }

    /// Starts a standby as [`Self::standby`] does, and makes every commit wait for it.
    ///
    /// # Errors
    /// It does not come up, or does not become synchronous.
    pub async fn synchronous_standby(&self, port: u16) -> Result<Self> {
        // Copied first, so that it waits for no standby itself once it is promoted.
        let standby = self.standby(port).await?;
        self.sql("ALTER SYSTEM SET synchronous_standby_names = '*'")?;
        // The standby can catch up after an outage.
        self.sql("ALTER SYSTEM SET wal_keep_size = '256MB'")?;
        self.sql("SELECT pg_reload_conf()")?;
        let query = "SELECT 1 / count(*) FROM pg_stat_replication WHERE sync_state = 'sync'";
        let is_synchronous = async || self.sql(query);
        wait::until("the standby is synchronous", UP_WITHIN, is_synchronous).await?;
        Ok(standby)
    }

    /// Counts Doyen's connections whose row of `pg_stat_activity` meets a condition.
    ///
    /// # Errors
    /// What `psql` says.
    pub fn backends(&self, condition: &str) -> Result<usize> {
        let count = self.query(&format!(
            "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'doyen' AND ({condition})"
        ))?;
        Ok(count.trim().parse()?)
    }

    /// Starts PgBouncer in front of this server, with a `pool_mode`; returns it and its port.
    ///
    /// # Errors
    /// It cannot be installed, or does not come up.
    pub async fn pgbouncer(&self, mode: &str) -> Result<(ChildProcess, u16)> {
        self.pgbouncer_with(mode, "").await
    }

    /// The same, with further lines of its configuration.
    ///
    /// # Errors
    /// It cannot be installed, or does not come up.
    pub async fn pgbouncer_with(&self, mode: &str, lines: &str) -> Result<(ChildProcess, u16)> {
        let pgbouncer = tool("pgbouncer", "pgbouncer", &mut |_| ())?;
        let port = ports::free(1)?[0];
        let folder = self.folder.path();
        let name = format!("pgbouncer-{port}");
        fs::write(folder.join("users"), "\"doyen\" \"\"\n\"other\" \"\"\n")?;
        let settings = format!(
            "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {port}\nunix_socket_dir =\nauth_type = trust\nauth_file = users\n\
             pool_mode = {mode}\n{lines}\n",
            self.port
        );
        fs::write(folder.join(&name), settings)?;
        let mut command = pgbouncer.command();
        // It changes the user itself: an unpacked program may lie where only root can reach it.
        command.args(is_root().then_some("--user=nobody"));
        command.arg(&name).current_dir(folder);
        let mut running = ChildProcess::start(command, folder, &name)?;
        let listens = async || super::listens(([127, 0, 0, 1], port).into()).await;
        super::serving("PgBouncer", &mut running, UP_WITHIN, listens).await?;
        Ok((running, port))
    }

    /// What `doyen.postgres.url` takes, at its own port or that of a proxy.
    #[must_use]
    pub fn url(&self, port: u16) -> String {
        format!("postgres://doyen@127.0.0.1:{port}/postgres")
    }

    /// Starts the server, killed before if it runs, on its data.
    ///
    /// # Errors
    /// It does not come up.
    pub async fn restart(&mut self) -> Result<()> {
        wait::until("PostgreSQL takes connections", UP_WITHIN, async || {
            // After a kill the data are in use until the last child has ended.
            let running = self.running.as_mut().map(ChildProcess::ended);
            if !matches!(running, Some(Ok(None))) {
                self.running = Some(self.launch()?);
            }
            self.sql("")
        })
        .await
    }

    /// Restarts the server with a certificate of this authority, and these rules as `pg_hba.conf`.
    ///
    /// # Errors
    /// The files cannot be written, or it does not come up.
    pub async fn use_tls(&mut self, authority: &Authority, rules: &str) -> Result<()> {
        let issued = authority.issue("postgres")?;
        for (from, name) in [
            (&*issued.certificate_file, "server.crt"),
            (&issued.key_file, "server.key"),
            (authority.ca_file(), "root.crt"),
        ] {
            let to = self.data().join(name);
            fs::copy(from, &to)?;
            fs::set_permissions(&to, fs::Permissions::from_mode(0o600))?;
            if is_root() {
                chown(&to, Some(NOBODY), Some(NOBODY))?;
            }
        }
        self.sql("ALTER SYSTEM SET ssl = on")?;
        self.sql("ALTER SYSTEM SET ssl_ca_file = 'root.crt'")?;
        fs::write(self.data().join("pg_hba.conf"), rules)?;
        self.kill();
        self.restart().await
    }

    /// Makes a role need this password. A missing role is created, and is no superuser.
    ///
    /// # Errors
    /// What `psql` says.
    pub fn set_password(&self, role: &str, password: &str) -> Result<()> {
        let file = self.data().join("pg_hba.conf");
        let rules = fs::read_to_string(&file)?;
        let rule = format!("host all {role} all scram-sha-256\n");
        if !rules.contains(&rule) {
            fs::write(file, rule + &rules)?;
        }
        self.sql(&format!(
            "DO $$ BEGIN CREATE ROLE {role} LOGIN; EXCEPTION WHEN duplicate_object THEN END $$;
            GRANT CREATE ON SCHEMA public TO {role}; SET password_encryption = 'scram-sha-256';
            ALTER ROLE {role} PASSWORD '{password}'; SELECT pg_reload_conf()"
        ))
    }

    /// Restarts the server with this `max_connections`.
    ///
    /// # Errors
    /// It does not come up.
    pub async fn set_max_connections(&mut self, count: u32) -> Result<()> {
        self.sql(&format!("ALTER SYSTEM SET max_connections = {count}"))?;
        self.kill();
        self.restart().await
    }

    /// Carries out some SQL.
    ///
    /// # Errors
    /// What `psql` says.
    pub fn sql(&self, text: &str) -> Result<()> {
        self.query(text).map(drop)
    }

    /// The rows of a query, one a line, with `|` between the values.
    ///
    /// # Errors
    /// What `psql` says.
    pub fn query(&self, text: &str) -> Result<String> {
        let mut psql = self.command("psql");
        psql.args(["--tuples-only", "--no-align"]);
        psql.args(["--no-psqlrc", "--set=ON_ERROR_STOP=1", "--command", text]);
        run(psql.arg(self.url(self.port)))
    }

    /// The records about transactions between two positions of the WAL.
    ///
    /// # Errors
    /// What `pg_waldump` says.
    pub fn dump_wal(&self, start: &str, end: &str) -> Result<String> {
        let mut dump = self.command("pg_waldump");
        dump.args(["--rmgr=Transaction", "--start", start, "--end", end]);
        run(dump.arg("--path").arg(self.data().join("pg_wal")))
    }

    /// What the server has logged.
    #[must_use]
    pub fn log(&self) -> String {
        self.running
            .as_ref()
            .map(ChildProcess::stderr)
            .unwrap_or_default()
    }

    /// Kills the server with SIGKILL; its children end by themselves.
    pub fn kill(&mut self) {
        self.running = None;
    }

    fn launch(&self) -> Result<ChildProcess> {
        let mut command = self.command("postgres");
        let port = self.port.to_string();
        command.arg("-D").arg(self.data());
        command.args(["-h", "127.0.0.1", "-k", "", "-p", &port]);
        ChildProcess::start(command, self.folder.path(), "server")
    }

    /// The folder of its data.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    fn command(&self, program: &str) -> Command {
        command(&self.initdb, program, self.folder.path())
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}
