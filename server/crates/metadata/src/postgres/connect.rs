//! Finds the primary among the hosts of the URL, and sets up a connection to it.
//!
//! All hosts are tried at once, and the one that accepts writes and was promoted last is taken. So
//! a process is on the new primary within about 3 s of a promotion, even if the old one hangs, plus
//! about 21 round trips for the connection. It never returns to a former primary that lacks commits
//! which it has seen.
//!
//! A late response alone closes no connection. A process reconnects if nothing is answered for a
//! second store timeout, if one response is missing for five, or if the server turns read-only.
//!
//! While a synchronous standby is dead, one batch of commits and up to four writes of binaries keep
//! waiting. If somebody cancels them, or the primary restarts, PostgreSQL shows commits that no
//! standby has. The writer then takes its outcome as unknown, and no new connection reads records
//! until the standby has caught up. A connection that is still open can read them.
//!
//! A pooler in transaction or statement mode is refused, because `LISTEN` and the settings need a
//! session. The attempt leaves those settings on sessions of the pool.

use super::diagnosis::{STANDBY_MISSING, waits_for_standby};
use super::login::{Login, Transport};
use super::problem::explain;
use super::silence::{self, Sweeps};
use super::tls::{Tls, own_options};
use anyhow::{anyhow, bail};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Change;
use futures_util::StreamExt;
use futures_util::stream::{FuturesUnordered, poll_fn};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, broadcast, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_postgres::config::Host;
use tokio_postgres::{AsyncMessage, Client, Config, Error, SimpleQueryMessage};

const SCHEMA: &str = include_str!("schema.sql");
const DEFAULT_PORT: u16 = 5432;
/// For TCP at one address, unless the URL has `connect_timeout`.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// For up to seven round trips of TCP, TLS and the login. The crate's own timeout covers only TCP,
/// which a host that hangs still completes. With several hosts, `connect_timeout` may be shorter.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(8);
/// While another host is slow or hangs, one that has failed is tried again: it may get promoted.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long the other hosts are waited for once one accepts writes: it may be a former primary.
const OTHER_HOSTS_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a host may leave TCP data unacknowledged, unless the URL has `tcp_user_timeout`.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long each step of the test of notifications may take.
const NOTIFICATION_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a synchronous standby may take to confirm [`BARRIER`].
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);
/// Returns once the synchronous standby has everything that is visible on the primary. A commit is
/// visible earlier if its wait was cancelled or the primary restarted, and a read would then
/// acknowledge it. The row lock is a write, and lets only one session wait for the standby.
const BARRIER: &str = "
    SELECT FROM doyen_store WHERE current_setting('synchronous_standby_names') <> '' FOR UPDATE";

/// An open connection to a server that accepts writes. It closes when `close` is dropped.
pub(super) struct Connection {
    pub(super) client: Arc<Client>,
    /// `HOST:PORT`, for messages.
    pub(super) host: String,
    /// Grows with each promotion of a standby; 0 if the server does not report it.
    pub(super) timeline: u32,
    /// Closes the connection, with this reason.
    pub(super) close: mpsc::Sender<String>,
    /// Drives the connection; returns why it ended.
    pub(super) task: JoinHandle<String>,
    pub(super) login: Login,
    /// The round trip of the first statement, capped at the store timeout.
    round_trip: Duration,
    test_notification: Arc<Notify>,
}

impl Connection {
    /// Tries all hosts at once. Of those that accept writes, takes the one that was promoted last,
    /// and among equals the first of the URL.
    pub(super) async fn to_primary(
        config: &Config,
        store_timeout: Duration,
        changes: Option<&broadcast::Sender<Change>>,
        sweeps: Sweeps,
    ) -> anyhow::Result<Self> {
        let hosts = logins(config, store_timeout)?;
        let attempt = async |index: usize, pause: Duration| {
            sleep(pause).await;
            let (host, login) = &hosts[index];
            let opened = Self::open(host, login.clone(), changes, sweeps).await;
            (index, opened.map_err(|error| anyhow!("{host}: {error}")))
        };
        let first_attempts = (0..hosts.len()).map(|index| attempt(index, Duration::ZERO));
        let mut attempts: FuturesUnordered<_> = first_attempts.collect();
        let mut errors = BTreeMap::new();
        let mut best = loop {
            match attempts.select_next_some().await {
                (index, Ok(connection)) => break (index, connection),
                (index, Err(error)) => {
                    errors.insert(index, error.to_string());
                    if errors.len() == hosts.len() {
                        bail!(Vec::from_iter(errors.into_values()).join("; "));
                    }
                    attempts.push(attempt(index, RETRY_INTERVAL));
                }
            }
        };
        let mut responded: BTreeSet<usize> = errors.into_keys().chain([best.0]).collect();
        let deadline = Instant::now() + OTHER_HOSTS_TIMEOUT;
        while responded.len() < hosts.len()
            && let Ok(Some((index, opened))) = timeout_at(deadline, attempts.next()).await
        {
            responded.insert(index);
            if let Ok(other) = opened
                && (other.timeline, best.0) > (best.1.timeline, index)
            {
                best = (index, other);
            }
        }
        Ok(best.1)
    }

    pub(super) async fn open(
        host: &str,
        mut login: Login,
        changes: Option<&broadcast::Sender<Change>>,
        sweeps: Sweeps,
    ) -> anyhow::Result<Self> {
        let (client, transport) = login.open().await?;
        let client = Arc::new(client);
        let (close, closed) = mpsc::channel(1);
        let test_notification = Arc::new(Notify::new());
        let notify = Arc::clone(&test_notification);
        let driving = drive(transport, closed, changes.cloned(), notify);
        let store_timeout = login.store_timeout;
        let shared = Arc::clone(&client);
        let task = tokio::spawn(async move {
            tokio::select! {
                biased;
                reason = driving => reason,
                never = silence::keep_alive(&shared, sweeps, store_timeout) => match never {},
            }
        });
        // The name of a WAL file begins with its timeline. Some hosted services lack the functions.
        let timeline = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)";
        let sent = Instant::now();
        let Ok(timeline) = timeout(login.timeout, text(&client, timeline)).await else {
            bail!(setup_timed_out(login.timeout));
        };
        let timeline = timeline.unwrap_or_default();
        Ok(Self {
            client,
            host: host.to_owned(),
            timeline: u32::from_str_radix(&timeline, 16).unwrap_or(0),
            close,
            task,
            login,
            round_trip: sent.elapsed().min(store_timeout),
            test_notification,
        })
    }

    /// A timeout in whole seconds for a step that takes `work` plus this many round trips.
    pub(super) fn allow(&self, work: Duration, round_trips: u32) -> Duration {
        Duration::from_secs((work + self.round_trip * round_trips).as_secs())
    }

    /// Refuses a server that cannot hold the store, creates what is missing, and listens for changes.
    pub(super) async fn prepare(&self) -> anyhow::Result<()> {
        let failed = |error: Error| anyhow!(explain(&error));
        let encoding = text(&self.client, "SHOW server_encoding").await;
        let encoding = encoding.map_err(failed)?;
        // SQL_ASCII stores any bytes unchanged.
        if !["UTF8", "SQL_ASCII"].contains(&encoding.as_str()) {
            bail!(
                "the database has the encoding {encoding}, which cannot hold every record; use one \
                 made with `createdb --encoding=UTF8 --template=template0`"
            );
        }
        silence::sweep(&self.client, self.login.store_timeout).await;
        if waits_for_standby(&self.client).await {
            bail!(STANDBY_MISSING);
        }
        self.client.batch_execute(SCHEMA).await.map_err(failed)?;
        let limit = self.allow(BARRIER_TIMEOUT, 1);
        let barrier = timeout(limit, self.client.batch_execute(BARRIER)).await;
        let barrier = barrier.map_err(|_| anyhow!(setup_timed_out(limit)))?;
        barrier.map_err(failed)?;
        if !self.receives_notifications().await.map_err(failed)? {
            bail!(
                "LISTEN receives no notifications, as behind a pooler in transaction or statement \
                 mode; connect directly, or set PgBouncer's `pool_mode = session`"
            );
        }
        let listen = "LISTEN doyen; LISTEN doyen_loss";
        self.client.batch_execute(listen).await.map_err(failed)
    }

    /// Makes the session plan each prepared statement once, with index lookups.
    pub(super) async fn use_generic_plans(&self) -> Result<(), Error> {
        let statements = "
            -- A pooler without a reset query passes on the statements of its previous client.
            DEALLOCATE ALL;
            SET plan_cache_mode = force_generic_plan;
            -- A plan for a small table stays in use while the table grows.
            SET enable_seqscan = off; SET enable_bitmapscan = off;
            -- The scan of doyen_store, which has no index, then seems to be worth these.
            SET jit = off; SET max_parallel_workers_per_gather = 0";
        self.client.batch_execute(statements).await
    }

    /// Whether a procedure exists, and this role may call it.
    pub(super) async fn can_call(&self, procedure: &'static str) -> Result<bool, Error> {
        let query = format!("SELECT has_function_privilege(to_regproc('{procedure}'), 'EXECUTE')");
        Ok(text(&self.client, &query).await? == "t")
    }

    /// Has a second connection send a notification. It cannot arrive through a pooler that lends us
    /// a session only for each transaction, and then our settings would not last either.
    async fn receives_notifications(&self) -> Result<bool, Error> {
        let mut login = self.login.clone();
        let second = timeout(self.allow(NOTIFICATION_TIMEOUT, 8), login.open()).await;
        // We may have taken the last free connection, which is no reason to refuse.
        let Ok(Ok((second, socket))) = second else {
            return Ok(true);
        };
        let channel = format!("doyen_{}", uuid::Uuid::new_v4().simple());
        let [listen, notify, unlisten] =
            ["LISTEN", "NOTIFY", "UNLISTEN"].map(|command| format!("{command} {channel}"));
        self.client.batch_execute(&listen).await?;
        let send = async move { second.batch_execute(&notify).await };
        let (sent, _) = tokio::join!(send, socket);
        sent?;
        let limit = self.allow(NOTIFICATION_TIMEOUT, 1);
        let arrived = timeout(limit, self.test_notification.notified()).await;
        self.client.batch_execute(&unlisten).await?;
        Ok(arrived.is_ok())
    }
}

/// The message for a server that falls silent after the login.
pub(super) fn setup_timed_out(limit: Duration) -> String {
    format!("setting up the session failed: timed out after {limit:?}")
}

/// `HOST:PORT` of each host of the URL, and how to log in there.
pub(super) fn logins(
    all: &Config,
    store_timeout: Duration,
) -> anyhow::Result<Vec<(String, Login)>> {
    let hosts = each_host(all)?;
    let tls = Tls::of(all)?;
    let mut limit = *all.get_connect_timeout().unwrap_or(&LOGIN_TIMEOUT);
    if hosts.len() == 1 {
        limit = limit.max(LOGIN_TIMEOUT);
    }
    let logins = hosts.into_iter().map(|(host, config)| {
        let login = Login {
            config,
            tls: tls.clone(),
            timeout: limit,
            queue_timeout: limit,
            store_timeout,
        };
        (host, login)
    });
    Ok(logins.collect())
}

/// `HOST:PORT` of each host of the URL, with a configuration for that host alone.
fn each_host(all: &Config) -> anyhow::Result<Vec<(String, Config)>> {
    let hosts = all.get_hosts();
    let addresses = all.get_hostaddrs();
    let ports = all.get_ports();
    let count = hosts.len().max(addresses.len());
    let fits = |length: usize| length == 0 || length == count;
    if count == 0 || !fits(hosts.len()) || !fits(addresses.len()) {
        bail!("the URL needs a host, and `hostaddr` for all hosts or for none");
    }
    if ports.len() > 1 && !fits(ports.len()) {
        bail!("the URL needs one port, or one for each host");
    }
    let of_host = |index: usize| {
        let mut config = without_hosts(all);
        let mut name = String::new();
        if let Some(address) = addresses.get(index) {
            name = address.to_string();
            config.hostaddr(*address);
        }
        match hosts.get(index) {
            Some(Host::Tcp(host)) => {
                name.clone_from(host);
                config.host(host);
            }
            Some(Host::Unix(folder)) => {
                name = folder.display().to_string();
                config.host_path(folder);
            }
            None => {}
        }
        let port = *ports.get(index).or(ports.first()).unwrap_or(&DEFAULT_PORT);
        config.port(port);
        (format!("{name}:{port}"), config)
    };
    Ok((0..count).map(of_host).collect())
}

/// The crate can add hosts to a configuration but not remove them.
fn without_hosts(all: &Config) -> Config {
    let mut config = Config::new();
    config
        .application_name(all.get_application_name().unwrap_or("doyen"))
        .ssl_mode(all.get_ssl_mode())
        .ssl_negotiation(all.get_ssl_negotiation())
        .channel_binding(all.get_channel_binding())
        .load_balance_hosts(all.get_load_balance_hosts())
        .keepalives(all.get_keepalives())
        .keepalives_idle(all.get_keepalives_idle())
        .connect_timeout(*all.get_connect_timeout().unwrap_or(&CONNECT_TIMEOUT))
        .tcp_user_timeout(*all.get_tcp_user_timeout().unwrap_or(&TCP_USER_TIMEOUT));
    if let Some(user) = all.get_user() {
        config.user(user);
    }
    if let Some(password) = all.get_password() {
        config.password(password);
    }
    if let Some(database) = all.get_dbname() {
        config.dbname(database);
    }
    if let Some(options) = own_options(all) {
        config.options(options);
    }
    if let Some(interval) = all.get_keepalives_interval() {
        config.keepalives_interval(interval);
    }
    if let Some(retries) = all.get_keepalives_retries() {
        config.keepalives_retries(retries);
    }
    config
}

/// The first value of a query. It prepares no statement, so it also works through any pooler.
pub(super) async fn text(client: &Client, query: &str) -> Result<String, Error> {
    let messages = client.simple_query(query).await?;
    let value = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    Ok(value.unwrap_or_default().to_owned())
}

/// Like [`text`], for a query of `pg_stat_activity`. After `ALTER ROLE login SET role = owner`, a
/// session could otherwise neither see nor end the other sessions of its login.
pub(super) async fn text_as_login(client: &Client, query: &str) -> Result<String, Error> {
    // The statements of one message are one transaction.
    text(client, &format!("SET LOCAL ROLE NONE; {query}")).await
}

/// Drives a connection and passes its notifications on; returns why it ended.
async fn drive(
    mut socket: Transport,
    mut closed: mpsc::Receiver<String>,
    changes: Option<broadcast::Sender<Change>>,
    test_notification: Arc<Notify>,
) -> String {
    let mut messages = poll_fn(|context| socket.poll_message(context));
    loop {
        let message = tokio::select! {
            biased;
            reason = closed.recv() => return reason.unwrap_or_default(),
            message = messages.next() => message,
        };
        match message {
            Some(Ok(AsyncMessage::Notification(event))) => match event.channel() {
                "doyen" => {
                    if let Some(changes) = &changes {
                        // An error only means that there is no watcher.
                        let _ = changes.send(Change::Record(Key::new(event.payload())));
                    }
                }
                "doyen_loss" => return super::history::LOSS_RECORDED.to_owned(),
                _ => test_notification.notify_one(),
            },
            // PostgreSQL reports success after this warning, which has no code of its own.
            Some(Ok(AsyncMessage::Notice(notice)))
                if notice.routine() == Some("SyncRepWaitForLSN") =>
            {
                return "the wait for the synchronous standby was cancelled".to_owned();
            }
            Some(Ok(_)) => {}
            Some(Err(error)) => return explain(&error),
            None => return "the connection was closed".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(url: &str) -> anyhow::Result<Vec<(String, Config)>> {
        each_host(&url.parse().unwrap())
    }

    #[test]
    fn each_host_keeps_url_parameters() {
        let rest = "db?options=-c%20search_path%3Djobs&connect_timeout=7&tcp_user_timeout=9\
                    &application_name=jobs&keepalives_retries=2";
        let found = hosts(&format!("postgres://me@a:1,b/{rest}")).unwrap();
        let alone = |host: &str| {
            let config = format!("postgres://me@{host}/{rest}").parse().unwrap();
            (host.to_owned(), config)
        };
        assert_eq!(found, [alone("a:1"), alone("b:5432")]);
    }

    #[test]
    fn ports_must_match_the_hosts() {
        assert_eq!(hosts("host=a,b port=7").unwrap()[1].0, "b:7");
        assert!(
            hosts("host=a,b,c port=7,8")
                .unwrap_err()
                .to_string()
                .contains("port")
        );
    }
}
