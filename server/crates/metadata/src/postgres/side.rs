//! A second connection for the commits of a busy process. A session that waits for a flush answers
//! no read and passes on no notification.
//!
//! Sites are sized for one connection a process, so this one is held only while many are free.
//!
//! That means: while at most half of each of PostgreSQL's limits is in use, and never behind
//! PgBouncer.

use super::Primary;
use super::connect::{Connection, text};
use super::login::Login;
use super::silence::Sweeps;
use super::write::{Method, Writer};
use anyhow::{bail, ensure};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

/// A process is busy if this many reads began during its commits within one of the intervals below.
const OVERLAPS_MIN: u64 = 10;
const OPEN_INTERVAL: Duration = Duration::from_millis(500);
const KEEP_INTERVAL: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const DRAIN_INTERVAL: Duration = Duration::from_millis(100);
/// Whether at most half of each limit is used. A pooler's limits are unknown; unlike a client, it
/// sets the application's name after the login.
const HAS_ROOM: &str = "
    SELECT (SELECT source = 'client' FROM pg_settings WHERE name = 'application_name')
        AND 2 * (count(*) + 1) <= current_setting('max_connections')::int
        AND 2 * (count(*) FILTER (WHERE usename = session_user) + 1)
            <= ALL (SELECT rolconnlimit FROM pg_roles WHERE rolname = session_user AND rolconnlimit >= 0)
        AND 2 * (count(*) FILTER (WHERE datname = current_database()) + 1)
            <= ALL (SELECT datconnlimit FROM pg_database WHERE datname = current_database() AND datconnlimit >= 0)
    FROM pg_stat_activity WHERE datname IS NOT NULL";

pub(super) struct SideConnection {
    main: Arc<Client>,
    host: String,
    login: Login,
    overlaps: watch::Sender<u64>,
    writer: watch::Sender<Option<Arc<Writer>>>,
}

impl SideConnection {
    pub(super) fn new(main: &Connection) -> Self {
        Self {
            main: Arc::clone(&main.client),
            host: main.host.clone(),
            login: main.login.clone(),
            overlaps: watch::Sender::default(),
            writer: watch::Sender::default(),
        }
    }

    /// Notes that a read began during a commit.
    pub(super) fn note_overlap(&self) {
        self.overlaps.send_modify(|count| *count += 1);
    }

    /// `None` while commits belong on the main connection.
    pub(super) fn writer(&self) -> Option<Arc<Writer>> {
        self.writer.borrow().clone()
    }

    /// Opens and closes the connection as needed. An idle process sets no timer.
    pub(super) async fn maintain(&self, primary: &Primary) -> Infallible {
        loop {
            // The sender is ours, so there is no error.
            let _ = self.overlaps.subscribe().changed().await;
            if self.is_busy_for(OPEN_INTERVAL).await
                && let Err(error) = self.hold(primary).await
            {
                tracing::debug!("commits share the connection of reads: {error:#}");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    async fn hold(&self, primary: &Primary) -> anyhow::Result<()> {
        ensure!(
            self.has_room().await,
            "few connections are known to be free"
        );
        let (mut connection, writer) = timeout(super::SETUP_TIMEOUT, self.open(primary)).await??;
        let writer = Arc::new(writer);
        self.writer.send_replace(Some(Arc::clone(&writer)));
        let needed =
            async { while self.is_busy_for(KEEP_INTERVAL).await && self.has_room().await {} };
        let failure = tokio::select! {
            biased;
            reason = &mut connection.task => Some(reason.unwrap_or_default()),
            () = needed => None,
        };
        self.writer.send_replace(None);
        if let Some(reason) = failure {
            bail!(reason);
        }
        // Batches in flight hold the writer.
        while Arc::strong_count(&writer) > 1 {
            sleep(DRAIN_INTERVAL).await;
        }
        Ok(())
    }

    async fn open(&self, primary: &Primary) -> anyhow::Result<(Connection, Writer)> {
        let login = self.login.clone();
        let connection = Connection::open(&self.host, login, None, Sweeps::OnRequest).await?;
        let client = Arc::clone(&connection.client);
        let run = text(&client, "SELECT doyen_run()").await?;
        ensure!(
            run.parse() == Ok(primary.run),
            "the address leads to another server"
        );
        connection.use_generic_plans().await?;
        let writer = Writer::prepare(client, Method::Batch, primary.clone()).await?;
        Ok((connection, writer))
    }

    async fn is_busy_for(&self, interval: Duration) -> bool {
        let before = *self.overlaps.borrow();
        sleep(interval).await;
        *self.overlaps.borrow() - before >= OVERLAPS_MIN
    }

    async fn has_room(&self) -> bool {
        let has_room = text(&self.main, HAS_ROOM).await;
        has_room.is_ok_and(|value| value == "t")
    }
}
