//! Ends the sessions of clients that have fallen silent, and shows that this one has not.
//!
//! TCP finds a dead host, but a paused client or a pooler still answers its keepalives.
//! `idle_session_timeout` finds those between two statements. PostgreSQL has no timeout between the
//! messages of one statement, nor ours before the first, so there the other clients end the session.
//!
//! That frees a silent client's snapshot and its place in the queue of notifications. A write calls
//! a procedure that takes its locks once PostgreSQL has all the values, and commits without another
//! message, so a silent client holds no lock. A role that may not create or call the procedures
//! uses plain statements, which hold their locks until their last message.
//!
//! | the client is silent | its session is ended by |
//! | --- | --- |
//! | because its host is dead | TCP keepalives and `tcp_user_timeout` |
//! | between two statements | `idle_session_timeout`; PostgreSQL 13 lacks it, and keeps the session of a paused or pooled client |
//! | before its first statement, within one, or without reading | a server with the same role, database and `application_name`, within 10 s more |
//! | within a plain statement | a server, or a driver that waits for it, after a fifth of the timeout |
//! | during the login | `authentication_timeout`, or PgBouncer's `client_login_timeout` |
//!
//! PgBouncer needs timeouts of its own for a client that leaves a large response unread, or that
//! has sent no query yet and so has no session in PostgreSQL.

use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;
use tokio_postgres::Client;

const TIMEOUT_MIN: Duration = Duration::from_secs(10);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
const HEARTBEATS_PER_SWEEP: u32 = 3;

/// When a connection sweeps: it ends the sessions of silent clients.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sweeps {
    Regularly,
    /// The metadata store does so whenever it connects, as it does after a blocked operation.
    OnRequest,
}

/// How long a client may be silent.
pub(super) fn timeout(store_timeout: Duration) -> Duration {
    store_timeout.saturating_mul(3).max(TIMEOUT_MIN)
}

/// Sends heartbeats indefinitely.
pub(super) async fn keep_alive(
    client: &Client,
    sweeps: Sweeps,
    store_timeout: Duration,
) -> Infallible {
    loop {
        for _ in 0..HEARTBEATS_PER_SWEEP {
            sleep(HEARTBEAT_INTERVAL).await;
            // The transport reports a broken connection.
            let _ = client.batch_execute("SELECT").await;
        }
        if sweeps == Sweeps::Regularly {
            sweep(client, store_timeout).await;
        }
    }
}

/// Ends Doyen's silent sessions in this database. It must not end one that waits for a standby: that
/// would show an unreplicated commit to readers.
pub(super) async fn sweep(client: &Client, store_timeout: Duration) {
    let seconds = timeout(store_timeout).as_secs();
    let statement = format!(
        "SELECT string_agg(pid::text, ', ') FILTER (WHERE pg_terminate_backend(pid))
        FROM pg_stat_activity
        WHERE datname = current_database() AND usename = session_user
            AND (application_name = nullif(current_setting('application_name'), '')
                OR query LIKE 'SELECT %doyen_commit($1,%')
            -- One that has written blocks others: a plain statement commits only at its last message.
            AND now() - state_change > interval '{seconds} s' / CASE WHEN backend_xid IS NULL THEN 1 ELSE 5 END
            AND CASE wait_event
                WHEN 'ClientWrite' THEN true
                -- PgBouncer sets the name before it passes the first statement on.
                WHEN 'ClientRead' THEN state = 'active' OR query ~ '^$|^SET .*application_name='
                -- An older release leaves one at each attempt to connect while the standby is dead.
                WHEN 'object' THEN query LIKE 'NOTIFY doyen%'
            END"
    );
    match super::connect::text_as_login(client, &statement).await {
        Ok(pids) if pids.is_empty() => {}
        Ok(pids) => tracing::info!(pids, "ended the PostgreSQL sessions of silent clients"),
        Err(error) => tracing::debug!(%error, "cannot end the sessions of silent clients"),
    }
}
