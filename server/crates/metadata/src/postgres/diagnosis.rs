//! Finds out why a new client could not connect or commit. It only reads.

use super::PostgresOptions;
use super::connect::{CONNECT_TIMEOUT, logins, text, text_as_login};
use super::login::Login;
pub use super::problem::Problem;
use doyen_support::health::Cause;
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::Client;

/// Another probe or a starting driver may hold the last connection for a moment.
const RETRIES: u32 = 2;
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// A transaction is stuck if this many further samples find it in the same place.
const SAMPLES: u32 = 5;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) const STANDBY_MISSING: &str = "commits wait for a synchronous standby that does not \
    respond; start it, or remove it from `synchronous_standby_names`";
// These queries need no privilege: a role sees what its own sessions wait for, and of other sessions
// the process, the transaction and the locks.
const UNREPLICATED_COMMIT: &str = "
    SELECT backend_xid FROM pg_stat_activity
    WHERE wait_event = 'SyncRep' AND datname = current_database()
        AND now() - query_start > interval '1 s'
    ORDER BY query_start LIMIT 1";
const NO_STANDBY: &str = "
    SELECT true WHERE current_setting('synchronous_standby_names') <> ''
        AND NOT EXISTS (SELECT FROM pg_stat_replication)";

/// `store` is the id of the table `doyen_store`: the login's own search path may lack it.
fn blocker_query(store: u32) -> String {
    format!(
        "SELECT format('process %s (transaction %s)', pid, virtualtransaction)
        FROM pg_locks JOIN pg_stat_activity USING (pid) JOIN pg_class ON pg_class.oid = relation
        WHERE database = datid AND datname = current_database() AND granted
            AND relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = {store})
            AND (relname = 'doyen_store' AND mode LIKE 'Row%' AND backend_xid IS NOT NULL
                OR relname IN ('doyen_store', 'doyen_records', 'doyen_history')
                    AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock'))
            -- Not a commit of ours that is only slow, or waits itself.
            AND (application_name <> current_setting('application_name') OR wait_event_type = 'Client')
            AND cardinality(pg_blocking_pids(pid)) = 0
        ORDER BY pid LIMIT 1"
    )
}

/// `None` if a host of the URL is healthy. A pooler also queues its clients while the database is
/// down, so [`Cause::NoConnectionLeft`] holds only if open connections work.
pub async fn diagnose(options: &PostgresOptions) -> Option<Problem> {
    let config = match options.with_password() {
        Ok(config) => config,
        Err(error) => return Some(Problem::new(Cause::LoginRefused, error)),
    };
    let hosts = match logins(&config, options.store_call) {
        Ok(hosts) => hosts,
        Err(error) => return Some(Problem::new(Cause::ConnectFailing, error)),
    };
    let problems = join_all(hosts.into_iter().map(probe)).await;
    let problems: Vec<Problem> = problems.into_iter().collect::<Option<_>>()?;
    Some(Problem::most_specific(&problems))
}

async fn probe((host, mut login): (String, Login)) -> Option<Problem> {
    login.queue_timeout = *login
        .config
        .get_connect_timeout()
        .unwrap_or(&CONNECT_TIMEOUT);
    let started = Instant::now();
    let mut opened = login.open().await;
    for _ in 0..RETRIES {
        let is_full = matches!(&opened, Err(problem) if problem.cause == Cause::NoConnectionLeft);
        if is_full && started.elapsed() < login.queue_timeout {
            sleep(RETRY_INTERVAL).await;
            opened = login.open().await;
        }
    }
    let (client, transport) = match opened {
        Ok(session) => session,
        Err(problem) => return Some(problem.at(&host)),
    };
    // Dropping the client closes the connection gracefully.
    let inspection = async move { blockage(&client).await };
    let inspection = async { tokio::join!(inspection, transport).0 };
    let problem = timeout(INSPECTION_TIMEOUT, inspection).await.ok()??;
    Some(problem.at(&host))
}

/// The problem that blocks all commits, if any.
pub(super) async fn blockage(client: &Client) -> Option<Problem> {
    if waits_for_standby(client).await || lasting(client, NO_STANDBY).await.is_some() {
        return Some(Problem::new(Cause::StandbyMissing, STANDBY_MISSING));
    }
    let store = text(client, "SELECT to_regclass('doyen_store')::oid").await;
    let blocker = lasting(client, &blocker_query(store.ok()?.parse().ok()?)).await?;
    let text = format!("{blocker} holds a lock that every commit needs; end that transaction");
    Some(Problem::new(Cause::CommitsBlocked, text))
}

/// Whether a commit is stuck in the wait for a synchronous standby.
pub(super) async fn waits_for_standby(client: &Client) -> bool {
    lasting(client, UNREPLICATED_COMMIT).await.is_some()
}

/// The value of a query, if it has one and keeps it over all samples.
async fn lasting(client: &Client, query: &str) -> Option<String> {
    let first = text_as_login(client, query).await.ok();
    let first = first.filter(|value| !value.is_empty())?;
    for _ in 0..SAMPLES {
        sleep(SAMPLE_INTERVAL).await;
        if text_as_login(client, query).await.ok()? != first {
            return None;
        }
    }
    Some(first)
}
