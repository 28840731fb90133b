//! Finds out whether PostgreSQL, or a pooler before it, has a connection left.

use super::PostgresOptions;
use super::connect::{each_host, explain, text};
use super::tls::Tls;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_postgres::config::TargetSessionAttrs;
use tokio_postgres::error::{DbError, SqlState};
use tokio_postgres::{Config, Error};

/// For the login, and for the first statement.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Another probe or a starting driver may hold the last connection for a moment.
const RETRIES: u32 = 2;
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
const ALTERNATIVE: &str =
    "or set `doyen.driver-access = servers`, so that contexts need no connection";

/// What one more client gets from a host.
enum Capacity {
    Free,
    /// An error that names a limit.
    Refused(String),
    /// A login, and then no answer: PgBouncer queues the clients beyond its pool.
    Queued,
    /// The host is a standby, or fails for another reason.
    Unknown,
}

/// The cause and the remedy, if one more client would get no connection. A pooler also queues its
/// clients while the database is down, so the caller must check that open connections work.
pub async fn exhaustion(options: &PostgresOptions) -> Option<String> {
    let config = options.with_password().ok()?;
    let tls = &Tls::of(&config).ok()?;
    let of_host = |(host, config)| async move { (host, probe(config, tls).await) };
    let hosts = each_host(&config).ok()?.into_iter();
    let mut probes: FuturesUnordered<_> = hosts.map(of_host).collect();
    let (mut found, mut is_free) = (None, false);
    while let Some((host, capacity)) = probes.next().await {
        is_free |= matches!(capacity, Capacity::Free);
        let cause = match capacity {
            Capacity::Free | Capacity::Unknown => continue,
            Capacity::Refused(cause) => cause,
            Capacity::Queued => format!(
                "a new client logs in and then waits, as behind a pooler whose pool is full; raise \
                 PgBouncer's `default_pool_size`, {ALTERNATIVE}"
            ),
        };
        found = Some(format!(
            "PostgreSQL at {host} has no connection left: {cause}"
        ));
    }
    found.filter(|_| !is_free)
}

async fn probe(mut config: Config, tls: &Tls) -> Capacity {
    // Otherwise the login includes a statement.
    config.target_session_attrs(TargetSessionAttrs::Any);
    for _ in 0..RETRIES {
        match probe_once(&config, tls).await {
            Capacity::Refused(_) => sleep(RETRY_INTERVAL).await,
            other => return other,
        }
    }
    probe_once(&config, tls).await
}

async fn probe_once(config: &Config, tls: &Tls) -> Capacity {
    let failed = |error: Error| match error.as_db_error().and_then(remedy) {
        Some(_) => Capacity::Refused(explain(&error)),
        None => Capacity::Unknown,
    };
    let (client, socket) = match timeout(TIMEOUT, tls.connect(config)).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => return failed(error),
        Err(_) => return Capacity::Unknown,
    };
    // Dropping the client closes the connection gracefully.
    let query = async move { text(&client, "SHOW transaction_read_only").await };
    match timeout(TIMEOUT, async { tokio::join!(query, socket).0 }).await {
        Ok(Ok(read_only)) if read_only == "off" => Capacity::Free,
        Ok(Ok(_)) => Capacity::Unknown,
        Ok(Err(error)) => failed(error),
        Err(_) => Capacity::Queued,
    }
}

/// The remedy, if this error reports a limit of connections.
pub(super) fn remedy(error: &DbError) -> Option<String> {
    // PostgreSQL has one code for its three limits, and translates messages. PgBouncer has no code
    // for its limit.
    let limit = if *error.code() == SqlState::TOO_MANY_CONNECTIONS {
        "`max_connections` or the `CONNECTION LIMIT` of the role or database"
    } else if error.message().contains("max_client_conn") {
        "PgBouncer's `max_client_conn`"
    } else if error.message().contains("client connections exceeded") {
        "PgBouncer's `max_db_client_connections` or `max_user_client_connections`"
    } else {
        return None;
    };
    Some(format!("raise {limit}, {ALTERNATIVE}"))
}
