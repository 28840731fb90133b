//! Opens a session on one host: look-up, TCP, TLS, login and settings. An error names its step.

use super::connect::text;
use super::problem::{FEWER_CONNECTIONS, Problem, cause_of, explain};
use super::silence;
use super::tls::{Stream, Tls};
use doyen_support::health::Cause;
use doyen_support::net::dial::{PASSWORD_ADDRESS_AGE_MAX, look_up_recent};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_postgres::config::{Host, LoadBalanceHosts};
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{Client, Config, Error, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

/// Carries a client's messages while it is polled.
pub(super) type Transport = tokio_postgres::Connection<Socket, Stream>;

/// How to log in to one host.
#[derive(Clone)]
pub(super) struct Login {
    pub(super) config: Config,
    pub(super) tls: Tls,
    /// For TCP, TLS and the login at one address.
    pub(super) timeout: Duration,
    /// For the first statement, which a pooler holds back until it has a session.
    pub(super) queue_timeout: Duration,
    pub(super) store_timeout: Duration,
}

impl Login {
    /// Takes the first address of the host that accepts writes, and keeps it for the next call.
    pub(super) async fn open(&mut self) -> Result<(Client, Transport), Problem> {
        let mut problems = Vec::new();
        for config in self.each_address().await? {
            match self.open_at(&config).await {
                Ok(session) => {
                    self.config = config;
                    return Ok(session);
                }
                Err(problem) => problems.push(problem),
            }
        }
        Err(Problem::most_specific(&problems))
    }

    async fn each_address(&self) -> Result<Vec<Config>, Problem> {
        let config = &self.config;
        let ([Host::Tcp(name)], []) = (config.get_hosts(), config.get_hostaddrs()) else {
            return Ok(vec![config.clone()]);
        };
        // A server can ask for the password in the clear.
        let age_max = match config.get_password() {
            Some(_) if !self.tls.checks_name => PASSWORD_ADDRESS_AGE_MAX,
            _ => Duration::MAX,
        };
        let found = look_up_recent(name, 0, age_max).await;
        let mut addresses = found.map_err(|error| Problem::new(Cause::ConnectFailing, error))?;
        if config.get_load_balance_hosts() == LoadBalanceHosts::Random {
            addresses.sort_by_cached_key(|_| uuid::Uuid::new_v4());
        }
        let configs = addresses.iter().map(|address| {
            let mut config = config.clone();
            config.hostaddr(address.ip());
            config
        });
        Ok(configs.collect())
    }

    async fn open_at(&self, config: &Config) -> Result<(Client, Transport), Problem> {
        let attempt = |mode| {
            let mut config = config.clone();
            config.ssl_mode(mode);
            self.log_in(config)
        };
        let outcome = match (attempt(self.tls.first).await, self.tls.second) {
            (Err(first), Some(second)) if first.is_about_tls() => {
                let outcome = attempt(second).await;
                outcome.map_err(|second| if second.is_about_tls() { first } else { second })
            }
            (outcome, _) => outcome,
        };
        let (client, mut transport) = outcome.map_err(|failure| failure.problem(self.timeout))?;
        let configured = timeout(self.queue_timeout, self.configure(&client, &mut transport)).await;
        match configured {
            Ok(Ok(true)) => Ok((client, transport)),
            Ok(Ok(false)) => {
                // Without its client, the transport closes the connection gracefully.
                drop(client);
                let _ = timeout(self.timeout, transport).await;
                let text = "the database does not allow writes";
                Err(Problem::new(Cause::ConnectFailing, text))
            }
            Ok(Err(error)) => {
                let text = format!("the first statement failed: {}", explain(&error));
                Err(Problem::new(cause_of(&error), text))
            }
            Err(_) => {
                let text = format!(
                    "a new client logs in and then waits, as behind a pooler that is paused or whose \
                     pool is full; raise PgBouncer's `default_pool_size`, {FEWER_CONNECTIONS}"
                );
                Err(Problem::new(Cause::NoConnectionLeft, text))
            }
        }
    }

    async fn log_in(&self, config: Config) -> Result<(Client, Transport), Failure> {
        let (step, reached) = watch::channel(Step::Connect);
        let inner = self.tls.connector.clone();
        let connecting = config.connect(StepTracker { inner, step }).boxed();
        let error = match timeout(self.timeout, connecting).await {
            Ok(Ok(session)) => return Ok(session),
            Ok(Err(error)) => Some(error),
            Err(_) => None,
        };
        let step = *reached.borrow();
        Err(Failure { step, error })
    }

    /// Applies the settings; returns whether the server accepts writes.
    async fn configure(&self, client: &Client, transport: &mut Transport) -> Result<bool, Error> {
        let statements = format!(
            "SHOW transaction_read_only; {}",
            settings(self.store_timeout)
        );
        let mut query = pin!(text(client, &statements));
        let read_only = tokio::select! {
            biased;
            value = &mut query => value?,
            // The server's last message says more than the end of the connection.
            Err(error) = transport => query.now_or_never().unwrap_or(Err(error))?,
        };
        Ok(read_only == "off")
    }
}

/// The session settings that the stores rely on, whatever the defaults of server, database or role
/// are. Settings that the server's version lacks are skipped.
fn settings(store_timeout: Duration) -> String {
    let lock_millis = store_timeout.as_millis().saturating_mul(2);
    let silence_seconds = silence::timeout(store_timeout).as_secs();
    format!(
        "SELECT set_config(name, value, false) FROM (VALUES
            -- A commit is durable before it is acknowledged, and waits for those before it.
            ('synchronous_commit',
                regexp_replace(current_setting('synchronous_commit'), '^(off|local)$', 'on')),
            ('default_transaction_isolation', 'read committed'),
            -- These would end the wait for a standby, and so publish an unreplicated commit.
            ('statement_timeout', '0'), ('transaction_timeout', '0'),
            ('client_min_messages', 'warning'),
            -- A refused commit is an error, after which the session goes on.
            ('exit_on_error', 'off'),
            -- An abandoned statement ends.
            ('lock_timeout', '{lock_millis}'),
            ('client_connection_check_interval', CASE WHEN version() ~ 'linux' THEN '500' ELSE '0' END),
            -- The session of a silent client ends.
            ('idle_session_timeout', '{silence_seconds}s'), ('tcp_user_timeout', '{silence_seconds}s'),
            ('tcp_keepalives_idle', '5'), ('tcp_keepalives_interval', '2')
        ) wanted (name, value) WHERE current_setting(name, true) IS NOT NULL"
    )
}

#[derive(Clone, Copy)]
enum Step {
    Connect,
    Tls,
    Login,
}

struct Failure {
    step: Step,
    /// `None` after a timeout.
    error: Option<Error>,
}

impl Failure {
    /// Whether the handshake failed, or `pg_hba.conf` has no entry for a connection of this kind.
    fn is_about_tls(&self) -> bool {
        self.error.as_ref().is_some_and(|error| match error.code() {
            Some(code) => *code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            // The library offers no other way to get the kind of an error.
            None => error.to_string().contains("TLS"),
        })
    }

    fn problem(&self, limit: Duration) -> Problem {
        let step = match self.step {
            Step::Connect => "connecting",
            Step::Tls => "the TLS handshake",
            Step::Login => "the login",
        };
        let (cause, reason) = match &self.error {
            Some(error) => (cause_of(error), explain(error)),
            None => (Cause::ConnectFailing, format!("timed out after {limit:?}")),
        };
        Problem::new(cause, format!("{step} failed: {reason}"))
    }
}

/// A TLS connector that records which step the library has reached. The library calls it once TCP
/// is connected, in every `sslmode`.
struct StepTracker<T> {
    inner: T,
    step: watch::Sender<Step>,
}

type Handshake = <MakeRustlsConnect as MakeTlsConnect<Socket>>::TlsConnect;

impl MakeTlsConnect<Socket> for StepTracker<MakeRustlsConnect> {
    type Stream = Stream;
    type TlsConnect = StepTracker<Handshake>;
    type Error = <MakeRustlsConnect as MakeTlsConnect<Socket>>::Error;

    fn make_tls_connect(&mut self, domain: &str) -> Result<Self::TlsConnect, Self::Error> {
        self.step.send_replace(Step::Login);
        let step = self.step.clone();
        MakeTlsConnect::<Socket>::make_tls_connect(&mut self.inner, domain)
            .map(|inner| StepTracker { inner, step })
    }
}

impl TlsConnect<Socket> for StepTracker<Handshake> {
    type Stream = Stream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Stream>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(async move {
            self.step.send_replace(Step::Tls);
            let stream = self.inner.connect(socket).await?;
            self.step.send_replace(Step::Login);
            Ok(stream)
        })
    }
}
